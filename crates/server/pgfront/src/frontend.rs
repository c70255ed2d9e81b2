//! What clients send, decoded strictly: inside the message's own length, with every count checked and every
//! string valid UTF-8.

use std::ffi::CStr;

use bytes::{Buf, Bytes, BytesMut};
use smallvec::SmallVec;
use sql::SqlError;
use types::NAME_BYTES_MAX;
use types::encoding::utf8_text;

/// PostgreSQL's limits: the startup packet, and messages that have no reason to be long.
const STARTUP_BYTES_MAX: usize = 10_000;
const SHORT_BYTES_MAX: usize = 10_000;

/// The type byte and the length of a message.
pub(crate) const HEADER_BYTES: usize = 5;

/// A body up to this size is copied out of the input, which is cheaper than sharing that buffer.
pub(crate) const COPIED_BYTES_MAX: usize = 4 << 10;

/// The messages with which drivers follow a Bind of the unnamed portal. They are the same in every encoding.
pub(crate) const DESCRIBE_UNNAMED: &[u8; 7] = b"D\0\0\0\x06P\0";
pub(crate) const EXECUTE_UNNAMED: &[u8; 10] = b"E\0\0\0\x09\0\0\0\0\0";
pub(crate) const SYNC: &[u8; 5] = b"S\0\0\0\x04";

/// Holds the parameters, formats or types of most messages without an allocation.
pub(crate) type List<T> = SmallVec<[T; 16]>;

/// 08P01, or 22021 for invalid text. A bad type or length ends the connection; a malformed body fails only its message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProtocolViolation {
    pub state: &'static str,
    pub message: String,
}

impl ProtocolViolation {
    #[cold]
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

/// The message that a connection is handling. It is apart from the input, which a running statement may extend and consume.
#[derive(Default)]
pub(crate) struct Received {
    pub kind: u8,
    copied: Vec<u8>,
    shared: Option<Bytes>,
}

impl Received {
    /// Releases this message, and moves the next one out of `input`. Returns false if that is not complete.
    #[inline]
    pub fn take_from(&mut self, input: &mut BytesMut, bytes_max: usize) -> Result<bool, ProtocolViolation> {
        self.shared = None;
        if input.is_empty() { Ok(false) } else { self.take_message(input, bytes_max) }
    }

    fn take_message(&mut self, input: &mut BytesMut, bytes_max: usize) -> Result<bool, ProtocolViolation> {
        self.copied.clear();
        let Some((kind, body_len)) = complete_header(input, bytes_max)? else { return Ok(false) };
        self.kind = kind;
        if body_len > COPIED_BYTES_MAX {
            self.shared = Some(split_body(input, body_len));
        } else {
            self.copied.extend_from_slice(&input[HEADER_BYTES..][..body_len]);
            input.advance(HEADER_BYTES + body_len);
        }
        Ok(true)
    }

    pub fn body(&self) -> &[u8] {
        self.shared.as_deref().unwrap_or(&self.copied)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Message<'a> {
    Query {
        text: &'a str,
    },
    Parse {
        name: &'a str,
        text: &'a str,
        types: &'a [[u8; 4]],
    },
    Bind(Bind<'a>),
    Describe {
        portal: bool,
        name: &'a str,
    },
    Execute {
        portal: &'a str,
        rows_max: u32,
    },
    Close {
        portal: bool,
        name: &'a str,
    },
    Flush,
    Sync,
    Terminate,
    /// The whole body is the data.
    CopyData,
    CopyDone,
    CopyFail {
        message: &'a str,
    },
    Password,
    /// The fast-path function call, which libpq's large object functions send.
    FunctionCall(FunctionCall<'a>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FunctionCall<'a> {
    pub function: u32,
    pub argument_formats: Codes<'a>,
    pub arguments: Values<'a>,
    pub result_format: i16,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Bind<'a> {
    pub portal: &'a str,
    pub statement: &'a str,
    pub parameter_formats: Codes<'a>,
    pub parameters: Values<'a>,
    pub result_formats: Codes<'a>,
}

/// A list of format codes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Codes<'a>(&'a [[u8; 2]]);

impl Codes<'_> {
    #[inline]
    pub fn to_list(&self) -> List<i16> {
        let mut list = List::new();
        self.0.iter().for_each(|code| list.push(i16::from_be_bytes(*code)));
        list
    }
}

/// A list of values, each after its length. The lengths have been checked.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Values<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> Values<'a> {
    pub fn to_list(&self) -> List<Option<&'a [u8]>> {
        let mut list = List::new();
        self.append_to(&mut list);
        list
    }

    /// Spares the copy of a returned list.
    #[inline]
    pub fn append_to(&self, list: &mut List<Option<&'a [u8]>>) {
        let mut body = Body(self.bytes);
        (0..self.count).for_each(|_| list.push(body.value().expect("the list was decoded before")));
    }
}

/// Removes the next complete message from `input`.
pub(crate) fn take_frame(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Frame>, ProtocolViolation> {
    Ok(complete_header(input, bytes_max)?.map(|(kind, body_len)| Frame { kind, body: split_body(input, body_len) }))
}

/// The type and the length of the body of the first message, if it is complete.
fn complete_header(input: &[u8], bytes_max: usize) -> Result<Option<(u8, usize)>, ProtocolViolation> {
    let Some((&kind, rest)) = input.split_first() else { return Ok(None) };
    let limit = limit_of(kind, bytes_max)?;
    let Some(length) = rest.first_chunk::<4>() else { return Ok(None) };
    let length = i32::from_be_bytes(*length);
    match usize::try_from(length) {
        Ok(length) if length >= 4 && length - 4 <= limit => Ok((rest.len() >= length).then_some((kind, length - 4))),
        _ => Err(ProtocolViolation::new(format!("invalid message length {length} for type '{}'", kind.escape_ascii()))),
    }
}

fn split_body(input: &mut BytesMut, body_len: usize) -> Bytes {
    input.advance(HEADER_BYTES);
    let body = input.split_to(body_len).freeze();
    // A large message must not pin its buffer for the life of the connection.
    if body_len > input.len().max(1 << 20) {
        *input = BytesMut::from(&input[..]);
    }
    body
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

pub(crate) fn decode(kind: u8, body: &[u8]) -> Result<Message<'_>, ProtocolViolation> {
    let mut body = Body(body);
    let message = match kind {
        b'Q' => Message::Query { text: body.string()? },
        b'P' => Message::Parse { name: body.statement_name()?, text: body.string()?, types: body.list()? },
        b'B' => Message::Bind(body.bind()?),
        b'D' => body.portal_or_statement().map(|(portal, name)| Message::Describe { portal, name })?,
        b'C' => body.portal_or_statement().map(|(portal, name)| Message::Close { portal, name })?,
        b'E' => Message::Execute {
            portal: body.string()?,
            rows_max: u32::try_from(i32::from_be_bytes(body.array()?)).unwrap_or(0),
        },
        b'H' => Message::Flush,
        b'S' => Message::Sync,
        b'X' => return Ok(Message::Terminate),
        b'd' => return Ok(Message::CopyData),
        b'c' => Message::CopyDone,
        b'f' => Message::CopyFail { message: body.string()? },
        b'p' => return Ok(Message::Password),
        b'F' => Message::FunctionCall(FunctionCall {
            function: u32::from_be_bytes(body.array()?),
            argument_formats: Codes(body.list()?),
            arguments: body.values()?,
            result_format: i16::from_be_bytes(body.array()?),
        }),
        kind => return Err(ProtocolViolation::new(format!("invalid frontend message type {kind}"))),
    };
    if !body.0.is_empty() {
        return Err(ProtocolViolation::new("invalid message format"));
    }
    Ok(message)
}

/// The unread part of a message.
struct Body<'a>(&'a [u8]);

impl<'a> Body<'a> {
    fn take(&mut self, bytes: usize) -> Result<&'a [u8], ProtocolViolation> {
        self.0.split_off(..bytes).ok_or_else(|| ProtocolViolation::new("insufficient data left in message"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], ProtocolViolation> {
        Ok(self.take(N)?.try_into().expect("the slice has this length"))
    }

    fn count(&mut self) -> Result<usize, ProtocolViolation> {
        Ok(u16::from_be_bytes(self.array()?).into())
    }

    #[inline]
    fn string(&mut self) -> Result<&'a str, ProtocolViolation> {
        // Most names are empty.
        let [0, rest @ ..] = self.0 else { return self.longer_string() };
        self.0 = rest;
        Ok("")
    }

    fn longer_string(&mut self) -> Result<&'a str, ProtocolViolation> {
        let Ok(text) = CStr::from_bytes_until_nul(self.0).map(CStr::to_bytes) else {
            return Err(ProtocolViolation::new("invalid string in message"));
        };
        self.0 = &self.0[text.len() + 1..];
        let invalid = |error: SqlError| ProtocolViolation {
            state: sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            message: error.0.message,
        };
        std::str::from_utf8(text).or_else(|_| utf8_text(text).map_err(invalid))
    }

    /// It is truncated like an identifier, so that EXECUTE and DEALLOCATE find the statement.
    fn statement_name(&mut self) -> Result<&'a str, ProtocolViolation> {
        let name = self.string()?;
        Ok(&name[..name.floor_char_boundary(NAME_BYTES_MAX)])
    }

    /// A count and as many elements of `N` bytes.
    fn list<const N: usize>(&mut self) -> Result<&'a [[u8; N]], ProtocolViolation> {
        let count = self.count()?;
        Ok(self.take(count * N)?.as_chunks().0)
    }

    #[inline]
    fn value(&mut self) -> Result<Option<&'a [u8]>, ProtocolViolation> {
        match i32::from_be_bytes(self.array()?) {
            -1 => Ok(None),
            length => {
                let length = usize::try_from(length).map_err(|_| ProtocolViolation::new("invalid parameter length"))?;
                self.take(length).map(Some)
            }
        }
    }

    fn values(&mut self) -> Result<Values<'a>, ProtocolViolation> {
        let (count, start) = (self.count()?, self.0);
        (0..count).try_for_each(|_| self.value().map(drop))?;
        Ok(Values { count, bytes: &start[..start.len() - self.0.len()] })
    }

    fn bind(&mut self) -> Result<Bind<'a>, ProtocolViolation> {
        let (portal, statement) = (self.string()?, self.statement_name()?);
        let (parameter_formats, parameters, result_formats) =
            (Codes(self.list()?), self.values()?, Codes(self.list()?));
        let (formats, count) = (parameter_formats.0.len(), parameters.count);
        if formats > 1 && formats != count {
            let message = format!("bind message has {formats} parameter formats but {count} parameters");
            return Err(ProtocolViolation::new(message));
        }
        Ok(Bind { portal, statement, parameter_formats, parameters, result_formats })
    }

    /// True for a portal, and the name.
    fn portal_or_statement(&mut self) -> Result<(bool, &'a str), ProtocolViolation> {
        match self.array::<1>()? {
            [b'P'] => Ok((true, self.string()?)),
            [b'S'] => Ok((false, self.statement_name()?)),
            [other] => Err(ProtocolViolation::new(format!("invalid message subtype {other}"))),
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

    #[test]
    fn a_received_message_is_independent_of_the_input() {
        let bodies = [COPIED_BYTES_MAX + 1, 3, COPIED_BYTES_MAX, 0].map(|length| vec![length as u8; length]);
        let mut input: BytesMut = bodies.iter().flat_map(|body| frame(b'd', body)).collect();
        let mut received = Received::default();
        for body in &bodies {
            assert_eq!(received.take_from(&mut input, 1 << 20), Ok(true));
            input.reserve(1 << 16);
            assert_eq!((received.kind, received.body()), (b'd', &body[..]));
        }
        assert_eq!(received.take_from(&mut input, 1 << 20), Ok(false));
    }

    #[test]
    fn a_message_in_pieces_is_waited_for() {
        let whole = frame(b'Q', b"select 1\0");
        for cut in 0..whole.len() {
            assert!(take_frame(&mut BytesMut::from(&whole[..cut]), 1000).unwrap().is_none());
        }
        assert_eq!(decode(b'Q', b"select 1\0"), Ok(Message::Query { text: "select 1" }));
    }

    #[test]
    fn the_fixed_messages_are_what_their_names_say() {
        let fixed: [(&[u8], Message<'_>); 3] = [
            (DESCRIBE_UNNAMED, Message::Describe { portal: true, name: "" }),
            (EXECUTE_UNNAMED, Message::Execute { portal: "", rows_max: 0 }),
            (SYNC, Message::Sync),
        ];
        for (bytes, expected) in fixed {
            let mut input = BytesMut::from(bytes);
            let frame = take_frame(&mut input, 1000).unwrap().unwrap();
            assert_eq!((decode(frame.kind, &frame.body), input.len()), (Ok(expected), 0));
        }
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
        assert!(decode(b'Q', b"no end").is_err());
        assert!(decode(b'Q', b"text\0more").is_err());
        assert!(decode(b'B', b"\0\0").is_err());
        assert!(decode(b'B', b"\0\0\xff\xff").is_err());
        assert!(decode(b'B', b"\0\0\0\0\0\x01\0\0\0\x09x\0\0").is_err());
        assert!(decode(b'D', b"Z\0").is_err());
        assert_eq!(decode(b'Q', b"\xff\0").unwrap_err().state, "22021");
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
        let Ok(Message::Bind(bind)) = decode(b'B', body) else { panic!("the message is valid") };
        assert_eq!((bind.portal, bind.statement), ("p", "s"));
        assert_eq!(bind.parameter_formats.to_list()[..], [1]);
        assert_eq!(bind.parameters.to_list()[..], [None, Some(&b"x"[..])]);
        assert_eq!(bind.result_formats.to_list()[..], [0]);
    }
}
