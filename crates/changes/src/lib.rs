//! Change streams: logical replication in and out, and change feeds.

mod lsn;
pub mod subscribe;

pub use lsn::Lsn;
