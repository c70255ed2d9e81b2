//! Speculative transactions, which run on this node's replicas without a request (protocol.md, rule 71).
//!
//! ```text
//!   far node                                             proxy, near the leaders and the oracle
//!   begin under a spare id
//!   read what the replicas have applied; note digests
//!   buffer the writes; note the locks
//!     ── observations, writes ─────────────────────────► begin under that id, at a fresh timestamp
//!                                                        repeat the reads with their locks; compare
//!     ◄──────────────────────────────────── status ───   commit the writes
//! ```
//!
//! The replicas of different ranges lag differently, so the reads need not be a snapshot. They count only once an ordinary
//! transaction has had the same results. Whatever else needs a timestamp fails with [`TxnError::NeedsTimestamp`]. If the client
//! has seen nothing, the transaction is then retried as an ordinary one. An interactive one repeats its reads itself, and goes on.

pub(crate) mod own_commits;
mod proxy;
mod read;
mod replay;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use env::{BoxFuture, FastPath};
use futures::future::try_join_all;
use keyspace::{Key, TableId, Timestamp};
use rpc::range::{LockWait, SequenceOptions};

use self::replay::Replay;
use crate::forward::ids::SpareId;
use crate::state::observations::Observations;
use crate::state::{Core, Phase};
use crate::{
    CatalogTimestamp, ReadProtection, Transaction, TxnClient, TxnError, TxnOptions, TxnResult, UnusedTimestamp,
};

/// The ids that [`TxnClient::restock_ids`] adds. Each response of a proxy brings another one.
const RESTOCKED_IDS: usize = 32;

impl TxnClient {
    /// Records whether this node is in another region than the oracle.
    pub fn set_far(&self, is_far: bool) {
        self.shared.is_far.store(is_far, Relaxed);
    }

    /// True if requests to the oracle leave this node's region.
    #[inline]
    pub fn is_far(&self) -> bool {
        self.shared.is_far.load(Relaxed)
    }

    /// Fetches ids for the speculative transactions of the next few seconds, with one request. They stay usable while the result
    /// is kept.
    pub async fn restock_ids(&self) -> TxnResult<ReadProtection> {
        let (shared, requested) = (&self.shared, self.shared.env.now());
        let protection = shared.router.readers.protect_future();
        for timestamp in try_join_all((0..RESTOCKED_IDS).map(|_| shared.oracle.fresh())).await? {
            shared
                .spare_ids
                .put(SpareId { id: UnusedTimestamp::issued(timestamp).into(), requested }, shared.env.now());
        }
        Ok(protection)
    }

    /// Begins a speculative transaction. It takes no request if `unused` has just been fetched, or if a spare id has the catalog
    /// version `latest`. Unless it `is_interactive`, the caller can retry it, so it never waits for a lock that it has only noted.
    pub async fn begin_speculative(
        &self,
        unused: Option<UnusedTimestamp>,
        latest: Option<Timestamp>,
        is_interactive: bool,
        options: TxnOptions,
    ) -> TxnResult<Transaction> {
        assert!(options.as_of.is_none(), "a historical read needs no validation");
        let is_usable =
            |it: CatalogTimestamp| Some(it.catalog) == latest && !it.unsettled && self.shared.lease.covers(it.at);
        let (spare, protection) = self.take_id(unused, is_usable).await?;
        let mut core = Core::new(&self.shared, spare.id.get(), spare.id.timestamp(), options);
        (*core.is_speculative.get_mut(), core.has_spare_id) = (true, true);
        let wait = if is_interactive { LockWait::Block { timeout: None } } else { LockWait::NoWait };
        core.state.get_mut().observations = Some(Box::new(Observations::new(spare, wait)));
        Ok(Transaction::new(core.into(), Some(protection)))
    }
}

impl Transaction {
    /// True from [`TxnClient::begin_speculative`] until the reads are validated, or that has failed.
    #[inline]
    pub fn is_speculative(&self) -> bool {
        self.core().is_speculative()
    }

    /// Fails with [`TxnError::NeedsTimestamp`] in a speculative transaction. Call it before any effect outside the transaction.
    pub fn forbid_speculation(&self) -> TxnResult<()> {
        if self.is_speculative() { Err(TxnError::NeedsTimestamp) } else { Ok(()) }
    }

    /// Lets a speculative transaction use `value` as the next one of the sequence at `key`. The validation allocates it, and fails
    /// if it gets another one.
    pub fn predict_value(&self, key: &Key, options: SequenceOptions, value: i64) -> TxnResult<()> {
        self.core().observe(|observations| observations.add_prediction(key, options, value))
    }

    /// Makes a speculative transaction an ordinary one, between statements: it moves to a fresh timestamp, and repeats its reads
    /// and locks there. After an error or a cancellation it cannot commit.
    pub fn stop_speculating(&self) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let core = self.core();
            if !core.is_speculative.swap(false, Relaxed) {
                return Ok(());
            }
            let observed = core.state.lock().observations.as_ref().map(|it| (it.to_message(), it.wait()));
            let (observed, wait) = observed.expect("speculative reads are noted");
            let timestamp = core.fresh_timestamp().await?;
            core.state.lock().timestamps.move_to(timestamp);
            Replay(self).run(&observed, wait).await?;
            let state = &mut *core.state.lock();
            // The reads and locks stand for those of all earlier statements, so no restart or rollback may discard them.
            state.reads.begin_statement();
            state.locks.backdate();
            state.observations = None;
            Ok(())
        })
    }

    /// Ends a speculative transaction without a request if it has only read, and `is_current` holds for each storage that it
    /// has read. Returns true if it has.
    pub fn finish_if_current(&self, is_current: impl FnOnce(BTreeSet<TableId>) -> bool) -> bool {
        let core = self.core();
        let storages = core.state.lock().observations.as_ref().and_then(|it| it.storages_without_locks());
        let has_read = storages.as_ref().is_some_and(|storages| !storages.is_empty());
        if !self.is_speculative() || !storages.is_some_and(is_current) {
            return false;
        }
        let state = &mut *core.state.lock();
        if !state.buffer.is_empty() || !state.is_self_contained() {
            return false;
        }
        state.phase = Phase::Over;
        // Neither the client nor another node has seen the id.
        if let Some(observations) = state.observations.take() {
            core.client.spare_ids.put(observations.id, core.client.env.now());
        }
        core.is_speculative.store(false, Relaxed);
        core.client.metrics.commits_read_only.inc();
        if has_read {
            core.fast_paths.count(FastPath::GlobalRead);
        }
        true
    }
}
