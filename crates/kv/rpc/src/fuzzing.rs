//! The entry point for fuzzing the decoders of messages between nodes (docs/internals/testing.md). It may not panic.

use bytes::Bytes;

use crate::{batch, codec};

/// Reads the input as one message of each kind, and as a batch of them.
pub fn frames(input: &[u8]) {
    let mut frame = Bytes::copy_from_slice(input);
    decode(&frame);
    while let Ok(Some(message)) = batch::take_message(&mut frame) {
        decode(&message.body);
    }
}

fn decode(body: &Bytes) {
    let _ = codec::decode_request(body.clone());
    let _ = codec::decode_response(body.clone());
    let _ = codec::decode_raft(body.clone());
}
