//! Entry points for fuzzing the decoders of client messages (docs/internals/testing.md). None may panic.

use bytes::BytesMut;

use crate::frontend::{Message, Received};
use crate::startup::StartupPacket;
use crate::transcode::Transcoder;
use crate::{frontend, scram};

/// Reads the input as startup packets, and as the first message of SCRAM.
pub fn startup(input: &[u8]) {
    let mut buffer = BytesMut::from(input);
    while let Ok(Some(packet)) = frontend::take_startup_frame(&mut buffer) {
        let _ = StartupPacket::decode(packet);
    }
    let _ = StartupPacket::decode(BytesMut::from(input));
    let _ = scram::first_message(input, &["SCRAM-SHA-256-PLUS", "SCRAM-SHA-256"]);
}

/// Reads the input as the messages of a session, in UTF-8 and in another client encoding.
pub fn messages(input: &[u8]) {
    frontend::execute_is_next(input);
    for encoding in ["UTF8", "WIN1252"] {
        let (mut buffer, mut transcoder) = (BytesMut::from(input), Transcoder::default());
        transcoder.observe("client_encoding", encoding, &mut Vec::new());
        let mut received = Received::default();
        while let Ok(true) = received.take_from(&mut buffer, input.len()) {
            if let Ok(Message::Bind(bind)) = transcoder.decode(received.kind, received.body(), &mut Vec::new()) {
                bind.parameters.to_list();
            }
        }
    }
}
