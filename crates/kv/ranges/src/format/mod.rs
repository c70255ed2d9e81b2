//! The encodings of log entries and of a replica's state on disk.

pub mod codec;
pub mod command;
pub mod merging;
pub mod size;
pub mod state;
