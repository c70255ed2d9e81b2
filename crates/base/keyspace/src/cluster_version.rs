//! Cluster versions. A stored or wire format is used only once the version that adds it is active, so that every node reads it.
//!
//! `placement::version` lists what each version adds, and raises the active one.

pub const V8: u32 = 8;
pub const V10: u32 = 10;

/// The version of the previous release, and the lowest at which this build runs. Older data is converted to it.
pub const FLOOR: u32 = 9;
