//! The messages generated from `proto/monitor.proto` and `proto/timeline.proto`. A node also keeps its statistics in these types.

include!(concat!(env!("OUT_DIR"), "/cairn.monitor.v1.rs"));
