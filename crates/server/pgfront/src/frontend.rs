//! What clients send, decoded strictly: inside the message's own length, with every count checked and every
//! string valid UTF-8.

use bytes::{Buf, Bytes, BytesMut};
use sql::SqlError;
use types::NAME_BYTES_MAX;
use types::encoding::utf8_text;

/// PostgreSQL's limits: the startup packet, and messages that have no reason to be long.
const STARTUP_BYTES_MAX: usize = 10_000;
const SHORT_BYTES_MAX: usize = 10_000;

/// 08P01, or 22021 for invalid text. A bad type or length ends the connection; a malformed body fails only its message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProtocolViolation {
    pub state: &'static str,
    pub message: String,
}

impl ProtocolViolation {
    pub fn new(message: impl Into<String>) -> ProtocolViolation {
        ProtocolViolation { state: sqlstate::PROTOCOL_VIOLATION, message: message.into() }
    }
}

impl From<ProtocolViolation> for SqlError {
    fn from(violation: ProtocolViolation) -> SqlError {
        SqlError::new(violation.state, violation.message)
    }
}

/// A message with its type byte.
#[derive(Debug)]
pub(crate) struct Frame {
    pub kind: u8,
    pub body: Bytes,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Message {
    Query {
        text: String,
    },
    Parse {
        name: String,
        text: String,
        types: Vec<u32>,
    },
    Bind(Bind),
    Describe {
        portal: bool,
        name: String,
    },
    Execute {
        portal: String,
        rows_max: u32,
    },
    Close {
        portal: bool,
        name: String,
    },
    Flush,
    Sync,
    Terminate,
    CopyData(Bytes),
    CopyDone,
    CopyFail {
        message: String,
    },
    Password(Bytes),
    /// The fast-path function call, which libpq's large object functions send.
    FunctionCall(FunctionCall),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FunctionCall {
    pub function: u32,
    pub argument_formats: Vec<i16>,
    pub arguments: Vec<Option<Bytes>>,
    pub result_format: i16,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Bind {
    pub portal: String,
    pub statement: String,
    pub parameter_formats: Vec<i16>,
    pub parameters: Vec<Option<Bytes>>,
    pub result_formats: Vec<i16>,
}

/// Removes the next complete message from `input`.
pub(crate) fn take_frame(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Frame>, ProtocolViolation> {
    let Some((&kind, rest)) = input.split_first() else { return Ok(None) };
    let limit = limit_of(kind, bytes_max)?;
    let Some(length) = rest.first_chunk::<4>() else { return Ok(None) };
    let length = i32::from_be_bytes(*length);
    let body_len = match usize::try_from(length) {
        Ok(length) if length >= 4 && length - 4 <= limit => length - 4,
        _ => {
            return Err(ProtocolViolation::new(format!(
                "invalid message length {length} for type '{}'",
                kind.escape_ascii()
            )));
        }
    };
    if input.len() < 5 + body_len {
        return Ok(None);
    }
    input.advance(5);
    let body = input.split_to(body_len).freeze();
    // A large message must not pin its buffer for the life of the connection.
    if body_len > input.len().max(1 << 20) {
        *input = BytesMut::from(&input[..]);
    }
    Ok(Some(Frame { kind, body }))
}

/// True if `input` begins with a complete Execute, preceded only by Bind and Describe.
pub(crate) fn execute_is_next(mut input: &[u8]) -> bool {
    while let Some((&kind, rest)) = input.split_first() {
        let length = rest.first_chunk::<4>().map(|length| u32::from_be_bytes(*length) as usize);
        match (kind, length.and_then(|length| rest.get(length..))) {
            (b'E', Some(_)) => return true,
            (b'B' | b'D', Some(following)) => input = following,
            _ => break,
        }
    }
    false
}

/// The body of a startup message: after the length, before any type byte exists.
pub(crate) fn take_startup_frame(input: &mut BytesMut) -> Result<Option<BytesMut>, ProtocolViolation> {
    let Some(length) = input.first_chunk::<4>() else { return Ok(None) };
    let length = i32::from_be_bytes(*length);
    let body_len = match usize::try_from(length) {
        Ok(length) if (8..=STARTUP_BYTES_MAX).contains(&length) => length - 4,
        _ => return Err(ProtocolViolation::new("invalid length of startup packet")),
    };
    if input.len() < 4 + body_len {
        return Ok(None);
    }
    input.advance(4);
    Ok(Some(input.split_to(body_len)))
}

fn limit_of(kind: u8, bytes_max: usize) -> Result<usize, ProtocolViolation> {
    match kind {
        b'Q' | b'P' | b'B' | b'd' | b'F' => Ok(bytes_max),
        b'D' | b'E' | b'C' | b'H' | b'S' | b'X' | b'c' | b'f' => Ok(SHORT_BYTES_MAX),
        b'p' => Ok(65_535),
        _ => Err(ProtocolViolation::new(format!("invalid frontend message type {kind}"))),
    }
}

pub(crate) fn decode(frame: Frame) -> Result<Message, ProtocolViolation> {
    let mut body = Body(frame.body);
    let message = match frame.kind {
        b'Q' => Message::Query { text: body.string()? },
        b'P' => Message::Parse { name: body.statement_name()?, text: body.string()?, types: body.list(4, Body::u32)? },
        b'B' => Message::Bind(body.bind()?),
        b'D' => body.portal_or_statement().map(|(portal, name)| Message::Describe { portal, name })?,
        b'C' => body.portal_or_statement().map(|(portal, name)| Message::Close { portal, name })?,
        b'E' => Message::Execute { portal: body.string()?, rows_max: u32::try_from(body.i32()?).unwrap_or(0) },
        b'H' => Message::Flush,
        b'S' => Message::Sync,
        b'X' => return Ok(Message::Terminate),
        b'd' => return Ok(Message::CopyData(body.0)),
        b'c' => Message::CopyDone,
        b'f' => Message::CopyFail { message: body.string()? },
        b'p' => return Ok(Message::Password(body.0)),
        b'F' => Message::FunctionCall(FunctionCall {
            function: body.u32()?,
            argument_formats: body.list(2, Body::i16)?,
            arguments: body.list(4, Body::parameter)?,
            result_format: body.i16()?,
        }),
        kind => return Err(ProtocolViolation::new(format!("invalid frontend message type {kind}"))),
    };
    if !body.0.is_empty() {
        return Err(ProtocolViolation::new("invalid message format"));
    }
    Ok(message)
}

/// The unread part of a message.
struct Body(Bytes);

impl Body {
    fn need(&self, bytes: usize) -> Result<(), ProtocolViolation> {
        if self.0.len() < bytes { Err(ProtocolViolation::new("insufficient data left in message")) } else { Ok(()) }
    }

    fn string(&mut self) -> Result<String, ProtocolViolation> {
        let Some(end) = self.0.iter().position(|byte| *byte == 0) else {
            return Err(ProtocolViolation::new("invalid string in message"));
        };
        let text = self.0.split_to(end);
        self.0.advance(1);
        let invalid = |error: SqlError| ProtocolViolation {
            state: sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            message: error.0.message,
        };
        utf8_text(&text).map(str::to_owned).map_err(invalid)
    }

    /// It is truncated like an identifier, so that EXECUTE and DEALLOCATE find the statement.
    fn statement_name(&mut self) -> Result<String, ProtocolViolation> {
        let mut name = self.string()?;
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        Ok(name)
    }

    fn u16(&mut self) -> Result<u16, ProtocolViolation> {
        self.need(2)?;
        Ok(self.0.get_u16())
    }

    fn i16(&mut self) -> Result<i16, ProtocolViolation> {
        self.need(2)?;
        Ok(self.0.get_i16())
    }

    fn i32(&mut self) -> Result<i32, ProtocolViolation> {
        self.need(4)?;
        Ok(self.0.get_i32())
    }

    fn u32(&mut self) -> Result<u32, ProtocolViolation> {
        self.need(4)?;
        Ok(self.0.get_u32())
    }

    /// A count and as many elements of at least `bytes_min` each.
    fn list<T>(
        &mut self,
        bytes_min: usize,
        element: fn(&mut Body) -> Result<T, ProtocolViolation>,
    ) -> Result<Vec<T>, ProtocolViolation> {
        let count = usize::from(self.u16()?);
        self.need(count * bytes_min)?;
        (0..count).map(|_| element(self)).collect()
    }

    fn parameter(&mut self) -> Result<Option<Bytes>, ProtocolViolation> {
        match self.i32()? {
            -1 => Ok(None),
            length => {
                let length = usize::try_from(length).map_err(|_| ProtocolViolation::new("invalid parameter length"))?;
                self.need(length)?;
                Ok(Some(self.0.split_to(length)))
            }
        }
    }

    fn bind(&mut self) -> Result<Bind, ProtocolViolation> {
        let (portal, statement) = (self.string()?, self.statement_name()?);
        let parameter_formats = self.list(2, Body::i16)?;
        let parameters = self.list(4, Body::parameter)?;
        let result_formats = self.list(2, Body::i16)?;
        if parameter_formats.len() > 1 && parameter_formats.len() != parameters.len() {
            return Err(ProtocolViolation::new(format!(
                "bind message has {} parameter formats but {} parameters",
                parameter_formats.len(),
                parameters.len()
            )));
        }
        Ok(Bind { portal, statement, parameter_formats, parameters, result_formats })
    }

    /// True for a portal, and the name.
    fn portal_or_statement(&mut self) -> Result<(bool, String), ProtocolViolation> {
        self.need(1)?;
        match self.0.get_u8() {
            b'P' => Ok((true, self.string()?)),
            b'S' => Ok((false, self.statement_name()?)),
            other => Err(ProtocolViolation::new(format!("invalid message subtype {other}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, body: &[u8]) -> BytesMut {
        let mut out = BytesMut::from(&[kind][..]);
        out.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
        out.extend_from_slice(body);
        out
    }

    fn decoded(kind: u8, body: &[u8]) -> Result<Message, ProtocolViolation> {
        decode(take_frame(&mut frame(kind, body), 1000)?.expect("a whole message"))
    }

    #[test]
    fn a_message_in_pieces_is_waited_for() {
        let whole = frame(b'Q', b"select 1\0");
        for cut in 0..whole.len() {
            assert!(take_frame(&mut BytesMut::from(&whole[..cut]), 1000).unwrap().is_none());
        }
        assert_eq!(decoded(b'Q', b"select 1\0"), Ok(Message::Query { text: "select 1".into() }));
    }

    #[test]
    fn invalid_lengths_are_refused_at_once() {
        for length in [i32::MIN, -1, 0, 3, 1005, i32::MAX] {
            let mut input = BytesMut::from(&b"Q"[..]);
            input.extend_from_slice(&length.to_be_bytes());
            assert!(take_frame(&mut input, 1000).is_err(), "{length}");
        }
        assert!(take_frame(&mut BytesMut::from(&b"\x01"[..]), 1000).is_err());
        assert!(take_startup_frame(&mut BytesMut::from(&[0x7f, 0xff, 0xff, 0xff][..])).is_err());
    }

    #[test]
    fn bodies_are_decoded_within_themselves() {
        assert!(decoded(b'Q', b"no end").is_err());
        assert!(decoded(b'Q', b"text\0more").is_err());
        assert!(decoded(b'B', b"\0\0").is_err());
        assert!(decoded(b'B', b"\0\0\xff\xff").is_err());
        assert!(decoded(b'B', b"\0\0\0\0\0\x01\0\0\0\x09x\0\0").is_err());
        assert!(decoded(b'D', b"Z\0").is_err());
        assert_eq!(decoded(b'Q', b"\xff\0").unwrap_err().state, "22021");
    }

    #[test]
    fn an_execute_is_next_only_when_it_has_arrived_whole() {
        let (bind, execute) = (frame(b'B', &[0; 8]), frame(b'E', &[0; 5]));
        let input = [&bind[..], &frame(b'D', b"P\0"), &execute].concat();
        assert!(execute_is_next(&input));
        assert!((0..input.len()).all(|end| !execute_is_next(&input[..end])));
        assert!(!execute_is_next(&[&bind[..], &frame(b'S', &[]), &execute].concat()));
    }

    #[test]
    fn bind_with_null_and_formats() {
        let body = b"p\0s\0\0\x01\0\x01\0\x02\xff\xff\xff\xff\0\0\0\x01x\0\x01\0\0";
        let expected = Bind {
            portal: "p".into(),
            statement: "s".into(),
            parameter_formats: vec![1],
            parameters: vec![None, Some(Bytes::from_static(b"x"))],
            result_formats: vec![0],
        };
        assert_eq!(decoded(b'B', body), Ok(Message::Bind(expected)));
    }
}
