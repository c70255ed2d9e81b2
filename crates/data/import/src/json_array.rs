//! Splits a JSON array into its elements, one at a time, so that the array may have any size.
//!
//! `serde_json` finds the end of each value. Only the punctuation between the values is read here, because a visitor would
//! push all elements to its caller, while an import pulls one row at a time.

use std::collections::BTreeMap;
use std::io::{self, Read};

use serde::de::IgnoredAny;
use serde_json::Deserializer;

use crate::text::{Lines, RECORD_BYTES_MAX};
use crate::{Error, json};

/// An object with more members before its array is no wrapper of rows.
const SIBLINGS_MAX: usize = 1_000;

/// The first three bytes of a file apart from white space. `[]` is therefore a whole file.
pub(crate) fn opening(mut lines: Lines) -> Result<Vec<u8>, Error> {
    let mut opening = Vec::new();
    while opening.len() < 3
        && let Some(byte) = peek(&mut lines)?
    {
        opening.push(byte);
        lines.skip_byte();
    }
    Ok(opening)
}

pub(crate) struct Elements {
    lines: Lines,
    count: u64,
    is_closed: bool,
    /// The other members of the object that has the array, as far as they have been read. `None` if the array is the file.
    siblings: Option<BTreeMap<String, String>>,
}

impl Elements {
    /// The file begins with a bracket.
    pub fn of_file(mut lines: Lines) -> Result<Elements, Error> {
        take(&mut lines, b'[').map(|_| Elements { lines, count: 0, is_closed: false, siblings: None })
    }

    /// `None` unless the file begins with an object whose member `name` is an array.
    pub fn of_member(mut lines: Lines, name: &str) -> Result<Option<Elements>, Error> {
        let mut siblings = BTreeMap::new();
        let mut find = || {
            while siblings.len() < SIBLINGS_MAX && take(&mut lines, if siblings.is_empty() { b'{' } else { b',' })? {
                let key = key(&mut lines)?;
                if key == name && take(&mut lines, b'[')? {
                    return Ok(true);
                }
                siblings.insert(key, value(&mut lines)?);
            }
            Ok(false)
        };
        match find() {
            Ok(true) => Ok(Some(Elements { lines, count: 0, is_closed: false, siblings: Some(siblings) })),
            Ok(false) | Err(Error::Unreadable(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The JSON text of another member. Those that follow the array are known after its last element.
    pub fn sibling(&self, name: &str) -> Option<&str> {
        self.siblings.as_ref()?.get(name).map(String::as_str)
    }

    /// The line and the text of the next element. Where the elements share lines, their position serves as the line.
    pub fn next_element(&mut self) -> Result<Option<(u64, String)>, Error> {
        if self.is_closed {
            return Ok(None);
        }
        let is_separated = self.count == 0 || take(&mut self.lines, b',')?;
        let next = peek(&mut self.lines)?;
        let line = (self.lines.number + 1).max(self.count + 1);
        match next {
            Some(b']') => self.close().map(|()| None),
            None => Err(problem(&self.lines, "the JSON array is not closed")),
            Some(_) if !is_separated => Err(problem(&self.lines, "a comma is missing in the JSON array")),
            Some(_) => {
                self.count += 1;
                Ok(Some((line, value(&mut self.lines)?)))
            }
        }
    }

    /// Reads from the closing bracket to the end of the file.
    fn close(&mut self) -> Result<(), Error> {
        let lines = &mut self.lines;
        lines.skip_byte();
        self.is_closed = true;
        if let Some(siblings) = &mut self.siblings {
            while take(lines, b',')? {
                siblings.insert(key(lines)?, value(lines)?);
            }
            if !take(lines, b'}')? {
                return Err(problem(lines, "the JSON object is not closed"));
            }
        }
        peek(lines)?.map_or(Ok(()), |_| Err(problem(lines, "text follows the end of the JSON document")))
    }
}

fn problem(lines: &Lines, what: &str) -> Error {
    Error::Unreadable(format!("line {}: {what}", lines.number + 1))
}

/// The next byte that is not white space.
fn peek(lines: &mut Lines) -> Result<Option<u8>, Error> {
    while lines.peek_byte()?.is_some_and(|byte| byte.is_ascii_whitespace()) {
        lines.skip_byte();
    }
    lines.peek_byte()
}

/// Passes the punctuation if it comes next.
fn take(lines: &mut Lines, punctuation: u8) -> Result<bool, Error> {
    let is_next = peek(lines)? == Some(punctuation);
    if is_next {
        lines.skip_byte();
    }
    Ok(is_next)
}

/// Reads the key of a member, and its colon.
fn key(lines: &mut Lines) -> Result<String, Error> {
    match json::string(&value(lines)?) {
        Some(key) if take(lines, b':')? => Ok(key),
        _ => Err(problem(lines, "it is not valid JSON")),
    }
}

/// The next value, as the file spells it.
fn value(lines: &mut Lines) -> Result<String, Error> {
    peek(lines)?;
    let mut recorder = Recorder { lines, bytes: Vec::new(), is_ahead: false };
    let mut values = Deserializer::from_reader(&mut recorder).into_iter::<IgnoredAny>();
    let (parsed, length) = (values.next(), values.byte_offset());
    let Recorder { lines, mut bytes, is_ahead } = recorder;
    match parsed {
        Some(Ok(_)) => {}
        Some(Err(error)) if error.is_io() => return Err(io::Error::from(error).downcast().unwrap_or_else(Error::Io)),
        Some(Err(error)) if !error.is_eof() => return Err(problem(lines, "it is not valid JSON")),
        Some(Err(_)) | None => return Err(problem(lines, "the JSON document is not closed")),
    }
    if is_ahead && bytes.len() == length {
        lines.skip_byte();
    }
    bytes.truncate(length);
    Ok(String::from_utf8(bytes).expect("a JSON value ends with an ASCII character"))
}

/// Keeps the bytes that the parser reads. The parser looks one byte beyond a number, so each is passed only at the next read.
struct Recorder<'a> {
    lines: &'a mut Lines,
    bytes: Vec<u8>,
    /// The last of the bytes has not been passed.
    is_ahead: bool,
}

impl Read for Recorder<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if std::mem::take(&mut self.is_ahead) {
            self.lines.skip_byte();
        }
        if self.bytes.len() > RECORD_BYTES_MAX {
            return Err(io::Error::other(problem(self.lines, "a JSON value is longer than 64 MiB")));
        }
        let Some((byte, first)) = self.lines.peek_byte().map_err(io::Error::other)?.zip(buffer.first_mut()) else {
            return Ok(0);
        };
        (*first, self.is_ahead) = (byte, true);
        self.bytes.push(byte);
        Ok(1)
    }
}
