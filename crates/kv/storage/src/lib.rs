//! # Storage
//!
//! One [`Engine`] per node. It has the raft logs of all replicas, which are written ahead and synced, and the applied state: an
//! ordered map from bytes to bytes in four [`Family`]s, which is rebuilt from the logs after a crash.
//!
//! ```text
//!   propose ──► write(log changes, Logged) ──► sync ──► committed ──► write(Data…, Unlogged) ──► periodic flush
//!               a buffer                       segment files          RocksDB's memtables        RocksDB's files
//! ```
//!
//! ## Guarantees
//! * A [`Batch`] is atomic, across families and logs, also over a crash.
//! * After [`Engine::sync`] every *logged* batch written before the call survives a crash. Without it a
//!   crash keeps some prefix of the logged batches: a suffix is lost, never a hole.
//! * *Unlogged* batches survive a crash only up to some flush; all families end at the same batch. After
//!   [`Engine::flush`] everything written before the call survives.
//! * An unlogged batch may survive although earlier, unsynced batches that change only logs are lost.
//! * If the disk has damaged or lost synced batches, the store does not open ([`Error::Corrupt`]), because it would
//!   have lost acknowledged writes.
//! * The first failed write or fsync is fatal ([`Error::is_fatal`]): every later call fails, and the process must stop.
//!   It is never retried, because after a failed fsync the kernel may have dropped the dirty pages.
//!
//! Only this crate names RocksDB.

mod batch;
mod bounds;
mod cache;
mod cache_files;
mod encryption;
mod engine;
mod error;
mod family;
mod log;
mod log_store;
mod machine;
pub mod memory;
mod observed;
mod raftlog;
pub mod rocks;
mod sorted;

pub use batch::{Batch, Operation};
pub use bounds::{after_entries, entries_end};
pub use cache::{CachedEngine, Latest, Leaf, LeafReader, Lookups, Newest, NoFill};
pub use cache_files::{CacheFile, CacheFiles, Extent};
pub use encryption::{FileCipher, StoreKeys};
pub use engine::{DiskUsage, Durability, Effort, Engine, FreeSpace, Iter, Pressure, Snapshot, Stats};
pub use error::{Error, Result};
pub use family::{Family, SUFFIX_LEN};
pub use log_store::{LogChange, LogEntry, LogState, LogStore};
pub use machine::memory_bytes;
pub use memory::{MemoryDisk, MemoryEngine};
pub use observed::{ObservedEngine, WriteObserver};
pub use raftlog::RaftLog;
pub use rocks::{Identity, Member, RocksEngine, RocksOptions, StoreDirectory};
pub use sorted::SortedBatch;
