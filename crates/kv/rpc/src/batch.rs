//! The framing of messages between processes.
//!
//! ```text
//! batch   = message …
//! message = u32 length of what follows · u8 kind · u64 id · body        little-endian
//! ```
//!
//! A plain stream is one endless batch, and each frame of a stream of snapshots holds one.
//!
//! The id matches a response to its request. [`crate::codec`] describes the body of a request, response or raft
//! message. The body of a refusal is a text that says why the request could not be decoded.

use bytes::{Buf, Bytes};

use crate::RaftEnvelope;
use crate::codec::{self, DecodeError};

/// The size limit of one message.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// A raft message may be this much larger, so that a log entry of the largest size fits with its headers.
const RAFT_HEADER_BYTES: usize = 512;

/// Most messages are smaller, so they are encoded without growing the batch.
const SMALL_MESSAGE_BYTES: usize = 512;

const HEADER_BYTES: usize = 4 + 1 + 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Request = 1,
    Response = 2,
    Refusal = 3,
    Raft = 4,
    /// Shows that the sender is alive. It has no body and no response, and only plain streams carry it.
    Ping = 5,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Message {
    pub kind: Kind,
    pub id: u64,
    pub body: Bytes,
}

/// Appends a message to a batch, and returns its size. The error is the size of a message that is too large.
pub fn put_message(batch: &mut Vec<u8>, kind: Kind, id: u64, body: impl FnOnce(&mut Vec<u8>)) -> Result<usize, usize> {
    let start = batch.len();
    batch.reserve(SMALL_MESSAGE_BYTES);
    batch.extend_from_slice(&[0; 4]);
    batch.push(kind as u8);
    batch.extend_from_slice(&id.to_le_bytes());
    body(batch);
    let bytes = batch.len() - start;
    if bytes > MESSAGE_BYTES_MAX + if kind == Kind::Raft { RAFT_HEADER_BYTES } else { 0 } {
        batch.truncate(start);
        return Err(bytes);
    }
    let len = u32::try_from(bytes - 4).expect("the longest message is below 4 GiB");
    batch[start..start + 4].copy_from_slice(&len.to_le_bytes());
    Ok(bytes)
}

/// The size of the message that begins with `start`. `None` if its length has not arrived yet.
pub fn message_bytes(start: &[u8]) -> Result<Option<usize>, DecodeError> {
    match start.first_chunk::<4>().map(|len| u32::from_le_bytes(*len) as usize) {
        Some(len) if len > MESSAGE_BYTES_MAX + RAFT_HEADER_BYTES => Err(DecodeError::Invalid("a message is too large")),
        len => Ok(len.map(|len| 4 + len)),
    }
}

/// Splits the first message off a batch. `None` at its end.
pub fn take_message(batch: &mut Bytes) -> Result<Option<Message>, DecodeError> {
    if batch.is_empty() {
        return Ok(None);
    }
    if batch.len() < HEADER_BYTES {
        return Err(DecodeError::Truncated);
    }
    let len = batch.get_u32_le() as usize;
    if len < HEADER_BYTES - 4 || len > batch.len() {
        return Err(DecodeError::Truncated);
    }
    let mut message = batch.split_to(len);
    let kind = match message.get_u8() {
        1 => Kind::Request,
        2 => Kind::Response,
        3 => Kind::Refusal,
        4 => Kind::Raft,
        5 => Kind::Ping,
        tag => return Err(DecodeError::UnknownVariant { of: "Kind", tag }),
    };
    let id = message.get_u64_le();
    Ok(Some(Message { kind, id, body: message }))
}

/// Removes and decodes `messages`, which must all be raft messages.
pub fn take_envelopes(messages: &mut Vec<Message>) -> Result<Vec<RaftEnvelope>, DecodeError> {
    let decode = |message: Message| match message.kind {
        Kind::Raft => codec::decode_raft(message.body),
        _ => Err(DecodeError::Invalid("a raft message was expected")),
    };
    messages.drain(..).map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_raft_message_has_space_for_the_headers_of_the_largest_entry() {
        let (mut batch, bytes) = (Vec::new(), MESSAGE_BYTES_MAX + 200);
        let mut put = |kind| put_message(&mut batch, kind, 0, |batch| batch.resize(bytes, 0));
        assert_eq!([Kind::Request, Kind::Raft].map(&mut put), [Err(bytes), Ok(bytes)]);
        assert_eq!(message_bytes(&batch), Ok(Some(bytes)));
        assert!(message_bytes(&[0xff; 4]).is_err());
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            let mut batch = Bytes::from(bytes);
            while let Ok(Some(_)) = take_message(&mut batch) {}
        }
    }
}
