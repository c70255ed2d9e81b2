//! The messages generated from `proto/rewrite.proto`.

include!(concat!(env!("OUT_DIR"), "/cairn.rewrite.v1.rs"));
