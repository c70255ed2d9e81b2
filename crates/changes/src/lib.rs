//! Change streams: logical replication in and out, and change feeds.

mod lsn;

pub use lsn::Lsn;
