//! Reads that complete the rows of another read, under the same snapshot.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, Timestamp};
use rpc::range::LockSpec;

use crate::state::Core;
use crate::{Reads, Scan, ScanSpec, Snapshot, TxnResult};

/// A handle on a transaction and one of its snapshots. A task that has only a [`Scan`] can get one.
pub struct SideReads {
    core: Arc<Core>,
    snapshot: Snapshot,
}

impl Reads<'_> {
    pub fn side_reads(self, snapshot: Snapshot) -> SideReads {
        SideReads { core: self.core().clone(), snapshot }
    }

    /// Reads at the snapshot without adding the keys to the read set, for derived data whose source the caller has added.
    pub async fn get_untracked(self, snapshot: Snapshot, keys: &[Key]) -> TxnResult<Vec<Option<Bytes>>> {
        self.core().get_untracked(snapshot, keys, None).await
    }

    /// A fresh timestamp for a constraint check whose reads must agree. The transaction commits above it. It is `None` in a
    /// read-only transaction, which checks at its snapshot, and in a speculative one, whose reads are validated together.
    pub async fn timestamp_for_check(self) -> TxnResult<Option<Timestamp>> {
        if self.core().modes.is_read_only() || self.txn.is_speculative() {
            Ok(None)
        } else {
            self.core().fresh_timestamp_for_check().await.map(Some)
        }
    }

    /// Like [`Reads::get_latest`] without a lock, at a [`Reads::timestamp_for_check`].
    pub async fn get_checked_at(
        self,
        snapshot: Snapshot,
        keys: &[Key],
        at: Timestamp,
    ) -> TxnResult<Vec<Option<Bytes>>> {
        self.core().get_untracked(snapshot, keys, Some(at)).await
    }
}

impl SideReads {
    pub fn of(scan: &Scan) -> SideReads {
        let (core, snapshot) = scan.origin();
        SideReads { core, snapshot }
    }

    /// Reads keys that are written once, and are created and deleted together with a row that the caller has read. That
    /// row stands for them in the read set. It may be newer than the snapshot, so absent keys are read again at the latest
    /// timestamp.
    pub async fn get_immutable(&self, keys: &[Key]) -> TxnResult<Vec<Option<Bytes>>> {
        let values = self.core.get_untracked(self.snapshot, keys, None).await?;
        if values.iter().all(Option::is_some) {
            return Ok(values);
        }
        let latest = self.core.get_many(self.snapshot.with_own_writes(), keys, None, true).await?;
        Ok(values.into_iter().zip(latest).map(|(value, latest)| value.or(latest)).collect())
    }

    /// See [`Reads::get`].
    pub async fn get(&self, keys: &[Key], lock: Option<LockSpec>) -> TxnResult<Vec<Option<Bytes>>> {
        self.core.get_many(self.snapshot, keys, lock, false).await
    }

    pub fn scan(&self, spec: ScanSpec) -> Scan {
        Scan::new(self.core.clone(), spec)
    }
}
