//! The messages generated from `proto/sessions.proto` and `proto/rewrite.proto`.

include!(concat!(env!("OUT_DIR"), "/cairn.sessions.v1.rs"));
include!(concat!(env!("OUT_DIR"), "/cairn.rewrite.v1.rs"));
