//! The cluster versions that gate the SQL layer's messages and stored formats.

pub use keyspace::cluster_version::{V3, V5, V6, V8};
