//! Turns the bytes of a file into text, and splits that at any kind of line break.

use std::io::{BufRead, BufReader, Read};

use encoding_rs::Encoding;
use encoding_rs_rw::{DecodingReader, MalformedError};

use crate::Error;

/// Bounds the memory that a file without line breaks, or with an unclosed quote, can take.
pub(crate) const RECORD_BYTES_MAX: usize = 64 << 20;

pub(crate) const CHUNK_BYTES: usize = 64 << 10;

pub(crate) type Bytes = BufReader<Box<dyn Read + Send>>;

/// The input as UTF-8. A malformed sequence is an error, and is never replaced.
pub(crate) fn decoded(input: Bytes, encoding: &'static Encoding) -> Bytes {
    BufReader::with_capacity(CHUNK_BYTES, Box::new(DecodingReader::new(input, encoding.new_decoder())))
}

pub(crate) struct Lines {
    input: Bytes,
    encoding: &'static Encoding,
    line: Vec<u8>,
    /// The number of the line that was returned last.
    pub number: u64,
}

impl Lines {
    pub fn new(input: Bytes, encoding: &'static Encoding) -> Lines {
        Lines { input: decoded(input, encoding), encoding, line: Vec::new(), number: 0 }
    }

    /// The next line with its line break.
    pub fn next(&mut self) -> Result<Option<&str>, Error> {
        self.line.clear();
        while !matches!(self.line.last(), Some(b'\n' | b'\r')) && self.peek_byte()?.is_some() {
            let bytes = self.input.buffer();
            let length = bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')).map_or(bytes.len(), |at| at + 1);
            self.line.extend_from_slice(&bytes[..length]);
            self.input.consume(length);
            if self.line.len() > RECORD_BYTES_MAX {
                return Err(Error::Unreadable(format!("line {} is longer than 64 MiB", self.number + 1)));
            }
        }
        if self.line.is_empty() {
            return Ok(None);
        }
        self.number += 1;
        if self.line.ends_with(b"\r") && self.peek_byte()? == Some(b'\n') {
            self.line.push(b'\n');
            self.input.consume(1);
        }
        Ok(Some(str::from_utf8(&self.line).expect("the decoder writes UTF-8")))
    }

    /// The next byte of UTF-8, for a format whose lines may have any length.
    pub fn peek_byte(&mut self) -> Result<Option<u8>, Error> {
        match self.input.fill_buf() {
            Ok(bytes) => Ok(bytes.first().copied()),
            Err(error) if MalformedError::wrapped_in(&error).is_some() => {
                Err(Error::Encoding { line: self.number + 1, encoding: self.encoding.name() })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Passes the byte that [`Lines::peek_byte`] has returned.
    pub fn skip_byte(&mut self) {
        self.number += u64::from(self.input.buffer().starts_with(b"\n"));
        self.input.consume(1);
    }
}
