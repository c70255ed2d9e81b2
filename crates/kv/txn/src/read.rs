//! The reads of a transaction, which merge its own writes into the rows of the ranges.
//!
//! | file | contents |
//! | --- | --- |
//! | `point.rs`, `scan.rs`, `ahead.rs` | point reads, scans and their prefetching |
//! | `local.rs`, `in_place.rs` | reads at a leader on this node, without a request |
//! | `together.rs`, `group.rs` | concurrent reads that share their requests |
//! | `side.rs`, `delegate.rs` | reads that complete another one, and those that other nodes make |
//! | `snapshot_reads.rs`, `untracked.rs` | reads that need not stay valid |
//! | `undated.rs`, `staleness.rs`, `recent_snapshot.rs` | transactions that need no timestamp of their own |

pub(crate) mod ahead;
pub(crate) mod delegate;
pub(crate) mod group;
mod in_place;
mod local;
pub(crate) mod point;
pub(crate) mod recent_snapshot;
pub(crate) mod scan;
pub(crate) mod side;
pub(crate) mod snapshot_reads;
pub(crate) mod staleness;
mod together;
mod undated;
pub(crate) mod untracked;

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, Span, TxnId};
use rpc::range::LockSpec;

use self::point::ReducedRows;
use self::scan::{Scan, ScanSpec};
use crate::state::Core;
use crate::{Isolation, ReadCounts, Snapshot, Transaction, TxnResult};

/// Reads rows for a transaction, and keeps its read set.
#[derive(Clone, Copy)]
pub struct Reads<'t> {
    txn: &'t Transaction,
}

impl Transaction {
    #[inline]
    pub fn reads(&self) -> Reads<'_> {
        Reads { txn: self }
    }
}

impl<'t> Reads<'t> {
    /// Reads the values of `keys`, with one request per range. `lock` also locks the keys that exist, or with
    /// [`LockSpec::absent_too`] all of them.
    pub async fn get(self, snapshot: Snapshot, keys: &[Key], lock: Option<LockSpec>) -> TxnResult<Vec<Option<Bytes>>> {
        self.core().get_many(snapshot, keys, lock, false).await
    }

    /// Like [`Reads::get`] without a lock, but the ranges may run a plan fragment over the rows instead of sending them.
    ///
    /// Each request begins with a further get that carries the fragment, and whose row is the result. A node of the previous
    /// release finds no row for that get, and sends all others.
    pub async fn get_reduced(self, snapshot: Snapshot, keys: &[Key], fragment: &Bytes) -> TxnResult<ReducedRows> {
        self.core().get_reduced(snapshot, keys, fragment).await
    }

    /// Like [`Reads::get`] for a constraint check: it reads the latest committed versions, and `snapshot` only selects
    /// the own writes. The keys do not enter the read set, and the transaction commits above what it saw (rules 20 and 21).
    pub async fn get_latest(
        self,
        snapshot: Snapshot,
        keys: &[Key],
        lock: Option<LockSpec>,
    ) -> TxnResult<Vec<Option<Bytes>>> {
        self.core().get_many(snapshot, keys, lock, true).await
    }

    /// The transaction that wrote each row, or `None` where `snapshot` sees no row.
    pub async fn row_writers(self, snapshot: Snapshot, keys: &[Key]) -> TxnResult<Vec<Option<TxnId>>> {
        self.core().writers(snapshot, keys).await
    }

    /// Opens a scan, which merges the transaction's own writes into the rows of the ranges.
    pub fn scan(self, spec: ScanSpec) -> Scan {
        Scan::new(self.core().clone(), spec)
    }

    /// Makes the commit fail, at every isolation level, if another transaction writes to `span` above the top-level
    /// statement's timestamp. For schema changes that read rows, such as an index backfill. A rollback to an earlier
    /// savepoint removes the pin, except under SERIALIZABLE, where it counts as a read.
    pub fn pin(self, span: Span) {
        let state = &mut *self.core().state.lock();
        // The only other writers of an owned span are the transactions that write it ahead for this commit.
        if !state.owned.contains_span(&span) {
            state.reads.keep_provisional();
            if self.core().modes.isolation() == Isolation::Serializable {
                state.reads.add_span(span.clone());
            }
            state.dependencies.pin(state.commands.current(), state.timestamps.read().at, span);
        }
    }

    /// The cost of all reads so far.
    pub fn counts(self) -> ReadCounts {
        self.core().state.lock().counters.reads_sent
    }

    /// Under SERIALIZABLE, fails with `Serialization` if the read set has changed by now. Call it before reporting a
    /// constraint violation, which may contradict what the transaction has read.
    pub async fn check(self) -> TxnResult<()> {
        if self.core().modes.isolation() != Isolation::Serializable {
            return Ok(());
        }
        self.txn.forbid_speculation()?;
        let now = self.core().client.fresh().await?;
        self.core().refresh(now.at).await
    }

    #[inline]
    fn core(self) -> &'t Arc<Core> {
        self.txn.core()
    }
}
