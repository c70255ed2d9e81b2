//! # Versions, intents and transaction records
//!
//! Multi-version storage, as pure functions over a storage [`Snapshot`] and [`Batch`]. This crate knows the layout in
//! the engine. The concurrency rules are in `ranges`.
//!
//! ```text
//!   Family::Data      key ++ !timestamp (8 bytes)  →  version: flags, writer, value      newest first
//!   Family::Intents   key                          →  intent: a write of an undecided transaction
//!   Family::Txns      anchor key ++ id (8 bytes)   →  record: pending, staging, committed, aborted
//! ```
//!
//! ## One key over time
//! A version carries both its commit timestamp and its writer's id, which is the start timestamp. A reader at `@25`
//! seeks to `key ++ !25`, and sees the first entry with that key:
//!
//! ```text
//!   time     version              get @5   @15   @25   @35
//!   @30      deleted by txn28                           none
//!   @20      "b"     by txn12                     "b"
//!   @10      "a"     by txn10            "a"
//!                                 none
//! ```
//!
//! ## What a reader sees
//! A reader must see every transaction that commits at or below its timestamp, and some of those have written no version
//! yet. Three layers therefore decide the value of a key. The first that has one wins:
//!
//! ```text
//!   txn/buffer        the transaction's own write, if its snapshot includes the command that made it
//!   ranges/evaluate   an intent at or below the timestamp, if its transaction has committed there
//!   mvcc              the newest version at or below the timestamp
//! ```
//!
//! Suppose that the key above also has the intent `"c"@40` of txn38. A reader at `@35` ignores it, because a commit
//! timestamp can only rise. A reader at `@45` cannot, because txn38's client may already have been told of the commit. It
//! waits until the record is decided, and then sees `"c"` if txn38 has committed at or below `@45`, and otherwise no row.
//!
//! That result is final. The reader has raised the key's timestamp cache to `@45` first, so a writer that arrives later
//! commits above it (`ranges/evaluate/fence.rs`).
//!
//! ## Bounds
//! Stored keys are prefix-free and not empty (see `keyspace`), so the versions of a key are adjacent. A bound of a span
//! is a key, a prefix of keys, the end of a prefix, or the successor of a key. Since `key ++ 00` sorts *among* the
//! versions of `key`, bounds need converting: see [`storage::entries_end`].
//!
//! ## Guarantees
//! Everything that is read back is checked: a wrong version byte, unknown flag or short value is
//! [`Error::Corrupt`] and never a panic.
//!
//! [`Snapshot`]: storage::Snapshot
//! [`Batch`]: storage::Batch

mod changes;
mod checksum;
mod codec;
mod deleted;
mod durable_lock;
mod export;
mod garbage;
mod intent;
mod pins;
mod read;
mod record;
mod run;
mod scan;
mod size;
mod transfer;
mod undo;
mod version;

pub use changes::{ChangePage, Interval, read_changes};
pub use checksum::checksum;
pub use deleted::DeletedRun;
pub use durable_lock::DurableLock;
pub use export::{History, HistoryPage, last_written_keys, read_history, written_keys};
pub use garbage::{
    Collected, CollectedRecords, clear_versions, clear_versions_at_once, collect_records, collect_replaced,
    collect_versions,
};
pub use intent::{Intent, Intents, get_intent, put_intent, remove_intent, resolve_intent};
pub use pins::Pins;
pub use read::{changed_in, get, get_in_place, head_at, is_vacant, key_changed_since, newest, version_by_writer};
pub use record::{Record, get_record, put_record, records, remove_record};
pub use run::{admits_run, expand_run, run_versions};
pub use scan::{Direction, Limits, NEWER_KEYS_MAX, Row, Skipped, Visit, scan, scan_parts};
pub use size::{Measured, approximate_bytes, highest_timestamp, last_commit, measure, measure_spans, row_at};
pub use storage::{Error, Result};
pub use transfer::{ChunkEntry, Cursor, clear_span, export_chunk, read_chunk};
pub use undo::undo_commits_above;
pub use version::{Version, VersionHead, put_version, split_data_key, written_rows, written_versions};
