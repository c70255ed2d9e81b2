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
//!   txn.scan / get / put …
//!     txn.nested_snapshot()      a statement in a function or trigger also sees the writes made so far
//!   Err(StatementRestart)?       a locked row has a newer version: txn.restart_statement(), then retry
//! txn.commit()
//! ```
//!
//! ## Files
//!
//! | file | contents |
//! | --- | --- |
//! | `client.rs`, `options.rs`, `transaction.rs`, `snapshot.rs` | the public interface |
//! | `shared.rs`, `state.rs`, `lazy.rs` | the state of the node, and of one transaction |
//! | `reuse.rs`, `emptied_list.rs` | passing that state's memory to the next transaction |
//! | `readers.rs` | the timestamps that garbage collection must spare |
//! | `load_control.rs` | how many transactions run at once under contention |
//! | `route/` | the range cache, sending requests to leaders, and merging a branch with its bases |
//! | `splits.rs` | splitting ranges |
//! | `branches.rs` | creating, measuring and detaching branches |
//! | `buffer/`, `scratch.rs` | the write buffer, in memory and spilled |
//! | `bulk.rs`, `implicit_locks.rs` | writes in batches, and inserts without explicit locks |
//! | `read.rs`, `scan.rs`, `read_ahead.rs` | point reads and scans |
//! | `local_read.rs`, `undated.rs` | point reads without a request, and without a timestamp |
//! | `together.rs`, `read_group.rs` | concurrent reads that share their requests |
//! | `forward.rs`, `forwarded_ids.rs`, `begin_with_lock.rs` | transactions that run or begin at the leader of a row |
//! | `speculation/`, `observations.rs`, `own_commits.rs` | transactions that read this node's replicas, and are validated later |
//! | `slices.rs`, `slice_demand.rs` | where a row goes whose key is free to choose |
//! | `staleness.rs`, `recent_snapshot.rs` | reads of bounded staleness |
//! | `delegate.rs` | reads that other nodes make for a transaction |
//! | `skip_locked.rs`, `sequence.rs` | job queues and sequences |
//! | `export.rs`, `changes.rs` | all versions of a span, for backups and change streams |
//! | `hold.rs` | locks on objects other than rows |
//! | `lease.rs` | whether the node's sessions still hold the locks that no commit validates |
//! | `read_set.rs`, `lock_set.rs`, `moving.rs` | what must stay valid when the timestamp advances |
//! | `snapshot_reads.rs`, `copies.rs` | the reads of schema changes that need not stay valid |
//! | `announce.rs`, `announcer.rs` | telling all nodes of a catalog change before it commits |
//! | `placement.rs`, `placement_guard.rs` | keeping constrained data on the nodes that may have it |
//! | `commit.rs`, `commit/`, `resolve.rs`, `release.rs` | commit, intent resolution and lock release |
//! | `footprint.rs`, `touched_ranges.rs` | the ranges and nodes that a commit touches |

mod client;
mod emptied_list;
mod lazy;
mod options;
mod readers;
mod registered_snapshot;
mod reuse;
mod shared;
mod snapshot;
mod splits;
mod state;
mod transaction;
mod vacancies;

mod begin_with_lock;
mod forward;
mod forwarded_ids;
mod observations;
mod own_commits;
mod recent_snapshot;
mod slice_demand;
mod slices;
mod speculation;
mod staleness;
mod undated;

mod announcer;
mod load_control;
mod oracle;
mod route;
mod unused_timestamp;

mod buffer;
mod bulk;
mod scratch;

mod branches;
mod changes;
mod delegate;
mod export;
mod local_read;
mod lock_row;
mod read;
mod read_ahead;
mod read_counts;
mod read_group;
mod scan;
mod sequence;
mod side_reads;
mod skip_locked;
mod together;
mod weak_locks;

mod copies;
mod hold;
mod implicit_locks;
mod in_place;
mod inserts;
mod lease;
mod lock_set;
mod lockers;
mod lost_locks;
mod moving;
mod owned;
mod read_set;
mod snapshot_reads;

mod announce;
mod commit;
mod commit_order;
mod footprint;
mod hull;
mod placement;
mod placement_guard;
mod prepared;
mod release;
mod resolve;
mod touched_ranges;

mod error;
mod metrics;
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
pub use delegate::DelegatedRead;
pub use error::{Conflict, TxnError, TxnResult};
pub use footprint::CommitReport;
pub use forward::{Forwarded, Forwarding, ProxyReply, ProxyTicket, WrittenRow};
pub use hold::{Keep, LockHandle, TxnSummary};
pub use lease::{Lease, Renewal};
pub use options::{Isolation, TxnOptions};
pub use oracle::{CatalogTimestamp, GuardedTxn, Oracle, SchemaGuard};
pub use owned::AheadRows;
pub use placement_guard::{CatalogWrites, PlacementGuard};
pub use prepared::{NotPrepared, Preparation};
pub use read::ReducedRows;
pub use read_counts::ReadCounts;
pub use read_group::yield_now;
pub use readers::ReadProtection;
pub use registered_snapshot::RegisteredSnapshot;
pub use route::Directory;
pub use scan::{Scan, ScanSpec};
pub use scratch::{MemoryScratch, Scratch, ScratchFile};
pub use side_reads::SideReads;
pub use skip_locked::Untracked;
pub use slice_demand::WantedSlices;
pub use snapshot::{CommandId, Snapshot, WrittenBy};
pub use snapshot_reads::SnapshotReads;
pub use sql_error::without_values;
pub use staleness::StaleSnapshot;
pub use touched_ranges::Footprint;
pub use transaction::{ReadsNow, Savepoint, Transaction};
pub use unused_timestamp::UnusedTimestamp;
