//! # The engine of production: RocksDB
//!
//! One database with five column families, so that one write-ahead log orders them all and one flush cuts
//! them all at the same batch (`atomic_flush`). Logged batches go through the write-ahead log, unlogged
//! ones only into the memtables. How the settings serve the contract of [`Engine`](crate::Engine):
//!
//! | guarantee | setting |
//! | --- | --- |
//! | a batch is atomic over families and crashes | one database; atomic flush |
//! | a crash loses a suffix of the log, never a hole | point-in-time recovery; no recycling of log files |
//! | nothing of that was synced | numbers in the log and beside it ([`synced`]): else the store does not open |
//! | a sync is one fsync | `flush_wal(true)`; no manual flushing of the log |
//! | the first failure is the last | [`Poison`](poison::Poison): whatever fails to write or sync ends the engine |
//!
//! RocksDB tries to recover from failed background jobs by itself, and its Rust binding has no switch against that. So the
//! engine asks for the count of background errors at each sync and flush, and ends when there is one.
//!
//! Reading the newest version of a key is the hot path ([`Snapshot::seek_suffix`](crate::Snapshot::seek_suffix)). The
//! key without its suffix is RocksDB's prefix, with prefix Bloom filters in files and memtables, and a snapshot keeps
//! one prefix iterator for all its lookups. Scans use separate iterators with exact bounds and total order.

mod cursors;
mod directory;
mod engine;
mod log_file;
mod options;
mod poison;
mod snapshot;
mod synced;

pub use directory::{Identity, Member, StoreDirectory};
pub use engine::RocksEngine;
pub use options::RocksOptions;
