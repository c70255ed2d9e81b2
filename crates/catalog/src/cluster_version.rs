//! Cluster versions (`placement::version`) that gate the SQL layer's messages and stored formats.

/// The first cluster version that nodes of release 904027d do not support.
pub const V3: u32 = 3;

/// The first cluster version whose nodes enforce privileges and row-level security.
pub const V5: u32 = 5;
