//! The messages generated from `proto/sessions.proto`.

include!(concat!(env!("OUT_DIR"), "/cairn.sessions.v1.rs"));
