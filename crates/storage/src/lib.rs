//! # What a node keeps on disk
//!
//! One [`Engine`] per node: an ordered map from bytes to bytes in five [`Family`]s, of which one (the
//! raft log) is written ahead and synced, and four (the applied state) are rebuilt from it after a crash.
//!
//! ```text
//!   propose ──► write(Log, Logged) ──► sync ──► committed ──► write(Data…, Unlogged) ──► flush, now and then
//!               the write-ahead log     fsync                  memory only until a flush
//! ```
//!
//! ## Guarantees
//! * A [`Batch`] is atomic, across families, also over a crash.
//! * After [`Engine::sync`] every *logged* batch written before the call survives a crash. Without it a
//!   crash keeps some prefix of the logged batches: a suffix is lost, never a hole.
//! * *Unlogged* batches survive a crash only up to some flush; all families are cut at the same batch.
//!   After [`Engine::flush`] everything written before the call survives.
//! * If the disk has damaged or lost synced batches, the store does not open ([`Error::Corrupt`]), because it would
//!   have lost acknowledged writes.
//! * The first failed write or fsync is fatal ([`Error::is_fatal`]): every later call fails, and the process must stop.
//!   It is never retried, because after a failed fsync the kernel may have dropped the dirty pages.
//!
//! Only this crate names RocksDB.

mod batch;
mod engine;
mod error;
mod latest;
pub mod memory;
pub mod raftlog;
pub mod rocks;
mod row_cache;

pub use batch::{Batch, Operation};
pub use engine::{DiskUsage, Durability, Engine, Family, FreeSpace, Iter, SUFFIX_LEN, Snapshot};
pub use error::{Error, Result};
pub use latest::Latest;
pub use memory::{MemoryDisk, MemoryEngine};
pub use raftlog::{LogEntry, RaftLog};
pub use rocks::{Identity, Member, RocksEngine, RocksOptions, StoreDirectory};
pub use row_cache::RowCache;
