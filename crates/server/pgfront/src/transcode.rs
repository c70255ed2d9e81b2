//! Converts the strings in messages between UTF-8 and the session's `client_encoding`.
//!
//! Values in rows, parameters and COPY data are converted by their own readers and writers, because an untranslatable
//! character there must fail the statement. In names and messages it becomes a question mark.

use bytes::BufMut;
use sql::SqlResult;
use types::encoding::{Converter, Encoding};

use crate::backend::COLUMN_ATTRIBUTE_BYTES;
use crate::frontend::{self, HEADER_BYTES, Message};

#[derive(Default)]
pub(crate) struct Transcoder {
    converter: Converter,
    /// Converted messages that wait to be written.
    converted: Vec<u8>,
}

impl Transcoder {
    /// Follows a reported setting. The messages in `buffer` precede the change, so they keep the old encoding. Returns
    /// true if the encoding has changed, in which case they have left the buffer.
    pub fn observe(&mut self, name: &str, value: &str, buffer: &mut Vec<u8>) -> bool {
        if name != "client_encoding" {
            return false;
        }
        let converter = Encoding::named(value).and_then(|encoding| encoding.converter().ok()).unwrap_or_default();
        let has_changed = converter != self.converter;
        if has_changed {
            self.convert(buffer);
            self.converter = converter;
        }
        has_changed
    }

    /// The bytes to write for the messages in `buffer`.
    pub fn outgoing<'a>(&'a mut self, buffer: &'a mut Vec<u8>) -> &'a mut Vec<u8> {
        if self.converter.is_identity() && self.converted.is_empty() {
            return buffer;
        }
        self.convert(buffer);
        &mut self.converted
    }

    fn convert(&mut self, buffer: &mut Vec<u8>) {
        let messages = std::mem::take(buffer);
        let mut rest = &messages[..];
        while !self.converter.is_identity()
            && let Some(&[kind, a, b, c, d]) = rest.first_chunk::<HEADER_BYTES>()
        {
            let (message, following) = rest.split_at(1 + u32::from_be_bytes([a, b, c, d]) as usize);
            rest = following;
            let body = &message[HEADER_BYTES..];
            let body = match kind {
                b'E' | b'N' | b'S' => self.encode_strings(body, 0, 0),
                b'A' => self.encode_strings(body, size_of::<u32>(), 0),
                b'T' => self.encode_strings(body, size_of::<u16>(), COLUMN_ATTRIBUTE_BYTES),
                _ => {
                    self.converted.put_slice(message);
                    continue;
                }
            };
            self.converted.put_u8(kind);
            self.converted.put_u32((size_of::<u32>() + body.len()) as u32);
            self.converted.put_slice(&body);
        }
        self.converted.put_slice(rest);
    }

    /// Converts a body of `prefix` bytes and then strings, each followed by its terminator and `suffix` bytes.
    fn encode_strings(&self, body: &[u8], prefix: usize, suffix: usize) -> Vec<u8> {
        let (mut out, mut rest) = (body[..prefix].to_vec(), &body[prefix..]);
        while let Some(end) = rest.iter().position(|byte| *byte == 0) {
            self.converter.encode_lossy(&String::from_utf8_lossy(&rest[..end]), &mut out);
            out.extend_from_slice(&rest[end..=end + suffix]);
            rest = &rest[end + suffix + 1..];
        }
        out
    }

    /// Decodes a client's message. If it has to be converted, the result refers to the empty buffer `converted`.
    pub fn decode<'a>(&self, kind: u8, body: &'a [u8], converted: &'a mut Vec<u8>) -> SqlResult<Message<'a>> {
        if self.converter.is_identity() || !self.convert_request(kind, body, converted)? {
            return Ok(frontend::decode(kind, body)?);
        }
        Ok(frontend::decode(kind, converted)?)
    }

    /// Returns false for a message without strings. They come first, after one byte in Describe and Close.
    fn convert_request(&self, kind: u8, body: &[u8], out: &mut Vec<u8>) -> SqlResult<bool> {
        let (prefix, strings) = match kind {
            b'Q' | b'E' | b'f' => (0, 1),
            b'P' | b'B' => (0, 2),
            b'D' | b'C' => (body.len().min(1), 1),
            _ => return Ok(false),
        };
        out.extend_from_slice(&body[..prefix]);
        let mut rest = &body[prefix..];
        for _ in 0..strings {
            let Some(end) = rest.iter().position(|byte| *byte == 0) else { break };
            self.converter.decode(&rest[..end], true, out)?;
            out.push(0);
            rest = &rest[end + 1..];
        }
        out.extend_from_slice(rest);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend;

    #[test]
    fn messages_take_the_encoding_of_their_time() {
        let (mut transcoder, mut buffer) = (Transcoder::default(), Vec::new());
        backend::parameter_status(&mut buffer, "a", "é");
        transcoder.observe("client_encoding", "LATIN1", &mut buffer);
        backend::parameter_status(&mut buffer, "a", "é€");
        assert_eq!(&transcoder.outgoing(&mut buffer)[..], b"S\0\0\0\x09a\0\xc3\xa9\0S\0\0\0\x09a\0\xe9?\0");
    }

    #[test]
    fn only_the_strings_of_a_request_are_converted() {
        let mut transcoder = Transcoder::default();
        transcoder.observe("client_encoding", "WIN1252", &mut Vec::new());
        let parse = Message::Parse { name: "é", text: "€", types: &[[0, 0, 0, 0xe9]] };
        assert_eq!(transcoder.decode(b'P', b"\xe9\0\x80\0\0\x01\0\0\0\xe9", &mut Vec::new()).unwrap(), parse);
        let error = |kind, body: &[u8]| transcoder.decode(kind, body, &mut Vec::new()).unwrap_err();
        assert_eq!(error(b'Q', b"\x81\0").state(), sqlstate::UNTRANSLATABLE_CHARACTER);
        assert_eq!(error(b'D', b"").state(), sqlstate::PROTOCOL_VIOLATION);
    }
}
