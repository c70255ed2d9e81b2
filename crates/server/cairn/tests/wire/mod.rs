//! A raw client of PostgreSQL's protocol, which can send what no correct client would, and reads the server's response.
#![expect(clippy::disallowed_types, reason = "a test is its own host")]
#![allow(dead_code, reason = "each test uses a part")]

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

/// Longer than anything here may take, debug builds on a busy machine included.
const TIMEOUT: Duration = Duration::from_secs(120);

pub struct Wire {
    stream: TcpStream,
    input: Vec<u8>,
    /// The body of BackendKeyData.
    backend_key: Vec<u8>,
}

/// The messages that arrived until the server was ready again, or closed the connection.
#[derive(Debug, Default)]
pub struct Replies {
    /// SQLSTATE and message of each error.
    pub errors: Vec<(String, String)>,
    pub rows: usize,
    /// The first column of the first row.
    pub first: Option<String>,
    pub closed: bool,
}

impl Replies {
    pub fn state(&self) -> &str {
        self.errors.first().map_or("", |(state, _)| state)
    }
}

impl Wire {
    /// A connection on which nothing has been sent.
    pub fn connect(address: &str) -> Wire {
        let stream = TcpStream::connect(address).expect("the port is open");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out can be set");
        stream.set_write_timeout(Some(TIMEOUT)).expect("a time-out can be set");
        Wire { stream, input: Vec::new(), backend_key: Vec::new() }
    }

    /// A session of root that is ready for a query.
    pub fn session(address: &str) -> Wire {
        let mut wire = Wire::connect(address);
        wire.send(&startup(b"user\0root\0database\0cairn\0\0"));
        let replies = wire.until_ready();
        assert!(replies.errors.is_empty() && !replies.closed, "{replies:?}");
        wire
    }

    /// The other side may have closed at any byte.
    pub fn send(&mut self, bytes: &[u8]) {
        let _closed = self.stream.write_all(bytes);
    }

    pub fn message(&mut self, kind: u8, body: &[u8]) {
        self.send(&message(kind, body));
    }

    pub fn query(&mut self, text: &str) -> Replies {
        self.send(&query(text));
        self.until_ready()
    }

    /// The same connection, to read from while the other one sends.
    pub fn reader(&self) -> Wire {
        let stream = self.stream.try_clone().expect("a socket can be cloned");
        Wire { stream, input: Vec::new(), backend_key: self.backend_key.clone() }
    }

    /// The CancelRequest for this session.
    pub fn cancel_request(&self) -> Vec<u8> {
        [&[0, 0, 0, 16, 4, 210, 22, 46][..], &self.backend_key].concat()
    }

    /// Sends messages, and returns the [summaries](Wire::summary) of the responses up to ReadyForQuery.
    pub fn exchange(&mut self, messages: &[Vec<u8>]) -> String {
        self.send(&messages.concat());
        let mut summaries = Vec::new();
        loop {
            let summary = self.summary();
            let is_last = summary.starts_with("Z:") || summary == "closed";
            summaries.push(summary);
            if is_last {
                return summaries.join(" ");
            }
        }
    }

    /// The type of the next message, with its SQLSTATE, tag, status, only column or payload.
    pub fn summary(&mut self) -> String {
        let Some((kind, body)) = self.next() else { return "closed".to_owned() };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end_matches('\0').replace('\0', ":");
        let detail = match kind {
            b'E' => field(&body, b'C'),
            b'C' | b'Z' => text(&body),
            b'D' => text(&body[6..]),
            b'A' | b'V' => text(&body[4..]),
            _ => return char::from(kind).to_string(),
        };
        format!("{}:{detail}", char::from(kind))
    }

    /// Nothing more will be sent.
    pub fn finish(&mut self) {
        let _closed = self.stream.shutdown(Shutdown::Write);
    }

    /// A message of the server, or `None` when it has closed the connection.
    pub fn next(&mut self) -> Option<(u8, Vec<u8>)> {
        let head = self.take(5)?;
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        Some((head[0], self.take(length - 4)?))
    }

    pub fn until_ready(&mut self) -> Replies {
        let mut replies = Replies::default();
        loop {
            match self.next() {
                None => {
                    replies.closed = true;
                    return replies;
                }
                Some((b'Z', _)) => return replies,
                Some((b'K', body)) => self.backend_key = body,
                Some((b'E', body)) => replies.errors.push((field(&body, b'C'), field(&body, b'M'))),
                Some((b'D', body)) => {
                    replies.rows += 1;
                    if replies.rows == 1
                        && let Some(length) = body.get(2..).and_then(|rest| rest.first_chunk::<4>())
                    {
                        let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0);
                        replies.first = Some(String::from_utf8_lossy(&body[6..6 + length]).into_owned());
                    }
                }
                Some(_) => {}
            }
        }
    }

    /// True if the server has begun to respond, or does so within `limit`.
    pub fn has_answer(&mut self, limit: Duration) -> bool {
        if !self.input.is_empty() {
            return true;
        }
        self.stream.set_read_timeout(Some(limit)).expect("a time-out can be set");
        let mut buffer = [0; 4096];
        let read = self.stream.read(&mut buffer).unwrap_or(0);
        self.input.extend_from_slice(&buffer[..read]);
        self.stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out can be set");
        read > 0
    }

    /// True if the server closes the connection within `limit`.
    pub fn is_closed_within(&mut self, limit: Duration) -> bool {
        self.stream.set_read_timeout(Some(limit.max(Duration::from_millis(1)))).expect("a time-out can be set");
        loop {
            match self.stream.read(&mut [0; 4096]) {
                Ok(0) => return true,
                Ok(_) => {}
                Err(error) => return !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
            }
        }
    }

    fn take(&mut self, count: usize) -> Option<Vec<u8>> {
        let mut buffer = [0; 64 << 10];
        while self.input.len() < count {
            match self.stream.read(&mut buffer) {
                Ok(0) => return None,
                Ok(read) => self.input.extend_from_slice(&buffer[..read]),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    panic!("the server does not answer within {TIMEOUT:?}")
                }
                // A read with a timeout is not restarted after a signal, such as the SIGCHLD of another test.
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return None,
            }
        }
        let rest = self.input.split_off(count);
        Some(std::mem::replace(&mut self.input, rest))
    }
}

pub fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 4).expect("messages of tests fit");
    [&[kind][..], &length.to_be_bytes(), body].concat()
}

/// A startup packet of protocol 3.0 with these names and values.
pub fn startup(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 8).expect("packets of tests fit");
    [&length.to_be_bytes()[..], &[0, 3, 0, 0], body].concat()
}

/// Parse without a name; `types` are OIDs.
pub fn parse(text: &str, types: &[u32]) -> Vec<u8> {
    let count = u16::try_from(types.len()).expect("few").to_be_bytes();
    let types: Vec<u8> = types.iter().flat_map(|oid| oid.to_be_bytes()).collect();
    message(b'P', &[&[0], text.as_bytes(), &[0], &count, &types].concat())
}

/// Bind of the unnamed statement to the unnamed portal: all parts as they are.
pub fn bind(formats: &[i16], parameters: &[Option<&[u8]>], result_formats: &[i16]) -> Vec<u8> {
    let counted = |list: &[i16]| {
        let count = u16::try_from(list.len()).expect("few").to_be_bytes();
        [&count[..], &list.iter().flat_map(|format| format.to_be_bytes()).collect::<Vec<_>>()].concat()
    };
    let mut body = vec![0, 0];
    body.extend(counted(formats));
    body.extend(u16::try_from(parameters.len()).expect("few").to_be_bytes());
    for parameter in parameters {
        match parameter {
            Some(bytes) => {
                body.extend(u32::try_from(bytes.len()).expect("small").to_be_bytes());
                body.extend_from_slice(bytes);
            }
            None => body.extend((-1_i32).to_be_bytes()),
        }
    }
    body.extend(counted(result_formats));
    message(b'B', &body)
}

pub fn execute() -> Vec<u8> {
    execute_rows(0)
}

/// Execute of the unnamed portal with a row limit.
pub fn execute_rows(limit: u8) -> Vec<u8> {
    message(b'E', &[0, 0, 0, 0, limit])
}

pub fn query(text: &str) -> Vec<u8> {
    message(b'Q', &[text.as_bytes(), &[0]].concat())
}

pub fn sync() -> Vec<u8> {
    message(b'S', &[])
}

/// A field of an ErrorResponse.
fn field(body: &[u8], code: u8) -> String {
    let mut fields = body.split(|byte| *byte == 0);
    let found = fields.find(|field| field.first() == Some(&code));
    found.map_or_else(String::new, |field| String::from_utf8_lossy(&field[1..]).into_owned())
}
