//! # The production engine: RocksDB and the segmented log
//!
//! One database holds the column families, so that a flush persists them all up to the same batch. It has no
//! write-ahead log of its own: logged batches go through the [segmented log](crate::log). This is how it meets the
//! contract of [`Engine`](crate::Engine):
//!
//! | guarantee | how |
//! | --- | --- |
//! | a batch is atomic over families and crashes | one database; atomic flush |
//! | a crash loses only a suffix of the log that was not synced | checksummed records and the synced mark; after any other loss the store does not open |
//! | a write never waits for compactions | RocksDB's stalls are off, and the caller asks `is_stalled` |
//! | the first failure is fatal | [`Poison`](poison::Poison): after a failed write or sync, every call fails |
//!
//! RocksDB tries to recover from failed background jobs by itself, and its Rust binding cannot disable that. So the
//! engine asks for the count of background errors at each flush and health check, and fails permanently if it is not
//! zero.
//!
//! Reading the newest version of a key is the hot path ([`Snapshot::seek_suffix`](crate::Snapshot::seek_suffix)). The
//! key without its suffix is RocksDB's prefix, with prefix Bloom filters in files and memtables, and a snapshot keeps
//! one prefix iterator for all its lookups. Scans use separate iterators with exact bounds and total order.

mod coalescer;
mod compaction_threads;
mod cursors;
mod deleted_spans;
mod directory;
mod disk_reads;
mod encrypted_env;
mod encrypted_files;
mod engine;
mod ingest;
mod log_directory;
mod open;
mod options;
mod poison;
mod small_files;
mod snapshot;
mod upgrade;

pub use directory::{Identity, Member, StoreDirectory};
pub use engine::RocksEngine;
pub use options::RocksOptions;
