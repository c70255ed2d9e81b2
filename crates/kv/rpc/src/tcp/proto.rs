//! The code that is generated from `peer.proto`.

tonic::include_proto!("cairn.peer.v1");
