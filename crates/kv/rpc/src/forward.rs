//! The messages of `proto/forward.proto`: a write that another node runs for its gateway.

tonic::include_proto!("cairn.forward.v1");
