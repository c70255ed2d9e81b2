//! The oracle, the router and the budgets that all transactions of a node use.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use env::sync::Mutex;
use env::{Budget, Env, PinnedMemory};
use keyspace::{Key, Slices, Timestamp, TxnId};

use crate::announcer::ChangeAnnouncer;
use crate::buffer::Buffer;
use crate::forward::ids::{ReceivedIds, SpareIds};
use crate::load_control::LoadControl;
use crate::lock::lease::Lease;
use crate::lock::lockers::Lockers;
use crate::metrics::Metrics;
use crate::oracle::{CatalogTimestamp, Oracle};
use crate::placement_guard::GuardSlot;
use crate::read::recent_snapshot::RecentSnapshot;
use crate::route::Router;
use crate::scratch::Scratch;
use crate::speculation::own_commits::OwnCommits;
use crate::state::Core;
use crate::write::slice_demand::SliceDemand;
use crate::{Conflict, TxnError, TxnResult};

/// The state that all transactions of a node share.
pub(crate) struct Client {
    pub env: Env,
    pub oracle: Arc<dyn Oracle>,
    pub router: Router,
    pub metrics: Arc<Metrics>,
    pub lockers: Lockers,
    pub lease: Arc<Lease>,
    pub change_announcer: Mutex<Option<Weak<dyn ChangeAnnouncer>>>,
    pub placement: GuardSlot,
    pub spare_ids: SpareIds,
    pub received_ids: ReceivedIds,
    /// See [`TxnClient::set_far`](crate::TxnClient::set_far).
    pub is_far: AtomicBool,
    pub own_commits: Mutex<OwnCommits>,
    pub recent: Mutex<RecentSnapshot>,
    /// The transactions that may hold implicit locks.
    pub inserters: Mutex<BTreeMap<TxnId, Weak<Core>>>,
    pub slice_demand: Mutex<BTreeMap<Slices, SliceDemand>>,
    pub load_control: Arc<LoadControl>,
    pub scratch: Option<Arc<dyn Scratch>>,
    pub budget: Option<Budget>,
    pub pinned_memory: PinnedMemory,
}

impl Client {
    /// Fetches a fresh timestamp.
    pub async fn fresh(&self) -> TxnResult<CatalogTimestamp> {
        self.metrics.timestamps.inc();
        match self.oracle.try_fresh() {
            Some(fresh) => Ok(fresh),
            None => {
                let _protection = self.router.readers.protect_future();
                self.oracle.fresh().await
            }
        }
    }

    /// A fresh timestamp, if the oracle is on this node.
    pub fn try_fresh(&self) -> Option<CatalogTimestamp> {
        let fresh = self.oracle.try_fresh()?;
        self.metrics.timestamps.inc();
        Some(fresh)
    }

    /// See [`TxnClient::classify`](crate::TxnClient::classify).
    pub fn classify(&self, error: TxnError) -> TxnError {
        match error {
            TxnError::SnapshotTooOld { at, .. } if self.router.readers.has_covered(at) => {
                TxnError::serialization(Conflict::Aborted, None, None)
            }
            error => error,
        }
    }

    /// The newest timestamp that is old enough for follower reads: few transactions still commit at or below it.
    pub fn settled_before(&self, now: Timestamp) -> Timestamp {
        let age_ms = self.env.knobs().follower_read_age.as_millis() as u64;
        Timestamp::new(now.unix_ms().saturating_sub(age_ms), 0)
    }

    /// Lets the speculative reads of a far node wait for these keys.
    pub fn note_own_commit(&self, txn: TxnId, keys: impl Iterator<Item = Key>) {
        if self.is_far.load(Ordering::Relaxed) {
            self.own_commits.lock().add(txn, keys, self.env.now());
        }
    }

    pub fn buffer(&self) -> Buffer {
        Buffer::new(self.env.knobs().write_buffer_bytes, self.scratch.clone(), self.budget.as_ref())
    }
}
