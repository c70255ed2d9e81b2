//! The transaction coordinator, which runs on the gateway node.
//!
//! `sql` sees one ordered key-value map that it reads at a snapshot and changes atomically. This crate routes requests
//! to ranges, buffers writes until commit and merges them into reads, tracks the read set so that it can be refreshed,
//! and runs the commit protocol.
//!
//! It knows nothing about tables. It calls its user through [`SchemaGuard`], and the cluster through [`Oracle`],
//! [`Directory`] and [`rpc::Network`].
//!
//! ## One statement
//!
//! ```text
//! txn.begin_statement()          a new command; under READ COMMITTED also a fresh timestamp
//!   snapshot = txn.snapshot()    sees committed data and the writes of earlier commands
//!   txn.reads(), locks(), writes()
//!     txn.nested_snapshot()      a statement in a function or trigger also sees the writes made so far
//!   Err(StatementRestart)?       a locked row has a newer version: txn.restart_statement(), then retry
//! txn.commit()
//! ```
//!
//! ## Files
//!
//! | file | contents |
//! | --- | --- |
//! | `client.rs`, `options.rs`, `transaction.rs`, `snapshot.rs` | beginning a transaction; its statements, snapshots and savepoints |
//! | `read/`, `lock/`, `write/` | [`Reads`], [`Locks`] and [`BufferedWrites`] |
//! | `moving.rs`, `commit/`, `prepared.rs` | advancing the timestamp, the commit, and the decision of prepared transactions |
//! | `forward/`, `speculation/` | transactions that run at the leader of a row, or on this node's replicas |
//! | `branches.rs`, `changes.rs`, `export.rs`, `sequence.rs`, `splits.rs` | the other requests to ranges |
//! | `state/`, `buffer/` | the state of one transaction: its read set, its locks and its write buffer |
//! | `lazy.rs` | the parts of that state that most transactions never allocate |
//! | `shared.rs`, `route/` | the state of the node: the range cache, and sending requests to leaders |
//! | `readers.rs`, `load_control.rs` | the timestamps that garbage collection must spare; how many transactions run at once |
//! | `oracle.rs`, `announcer.rs`, `placement_guard.rs`, `scratch.rs` | the traits that the layers above implement |

mod client;
mod options;
mod registered_snapshot;
mod snapshot;
mod transaction;

mod commit;
mod lock;
mod moving;
mod prepared;
mod read;
mod write;

mod forward;
mod speculation;

mod branches;
mod changes;
mod export;
mod sequence;
mod splits;

mod buffer;
mod lazy;
mod state;

mod load_control;
mod metrics;
mod readers;
mod route;
mod shared;
mod unused_timestamp;

mod announcer;
mod oracle;
mod placement_guard;
mod scratch;

mod error;
mod sql_error;

// Re-exported so that `sql` need not depend on `rpc`.
pub use rpc::branch::{Base, Link, TypeOid};
pub use rpc::cluster::{IDS_PER_REQUEST_MAX, IdKind};
pub use rpc::local::{RowVisitor, ValueVisitor};
pub use rpc::prepared::{AdvisoryLock, PreparedTxn, TableLock};
pub use rpc::range::{
    Allocation, ChangesReply, ChangesRequest, ExportReply, ExportRequest, ExportedVersion, KeyChange, KeyValue,
    LockMode, LockSpec, LockWait, ScanOp, SequenceOptions, SequenceRequest, SequenceState, Waits,
};

pub use announcer::{Announced, ChangeAnnouncer};
pub use branches::Links;
pub use buffer::OwnPage;
pub use client::TxnClient;
pub use commit::footprint::CommitReport;
pub use error::{Conflict, TxnError, TxnResult};
pub use forward::{Forwarded, Forwarding, ProxyReply, ProxyTicket, WrittenRow};
pub use lock::Locks;
pub use lock::hold::{Keep, LockHandle, TxnSummary};
pub use lock::lease::{Lease, Renewal};
pub use options::{Isolation, TxnOptions};
pub use oracle::{CatalogTimestamp, GuardedTxn, Oracle, SchemaGuard};
pub use placement_guard::{CatalogWrites, PlacementGuard};
pub use prepared::{NotPrepared, Preparation};
pub use read::Reads;
pub use read::delegate::DelegatedRead;
pub use read::group::yield_now;
pub use read::point::ReducedRows;
pub use read::scan::{Scan, ScanSpec};
pub use read::side::SideReads;
pub use read::snapshot_reads::SnapshotReads;
pub use read::staleness::StaleSnapshot;
pub use read::untracked::Untracked;
pub use readers::ReadProtection;
pub use registered_snapshot::RegisteredSnapshot;
pub use route::Directory;
pub use route::touched_ranges::Footprint;
pub use scratch::{MemoryScratch, Scratch, ScratchFile};
pub use snapshot::{CommandId, Snapshot, WrittenBy};
pub use sql_error::without_values;
pub use state::owned::AheadRows;
pub use state::read_counts::ReadCounts;
pub use transaction::{ReadsNow, Savepoint, Transaction};
pub use unused_timestamp::UnusedTimestamp;
pub use write::BufferedWrites;
pub use write::slice_demand::WantedSlices;
