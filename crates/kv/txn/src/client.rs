//! [`TxnClient`], which begins transactions. A node has one, which all its sessions share.

use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, Budget, Env, PinnedMemory};
use keyspace::{Key, NodeId, RangeId, SpanSet, Timestamp, TxnId};
use rpc::leader::Backoff;
use rpc::local::LocalRanges;
use rpc::range::{
    AdminReply, AdminRequest, GetMode, GetRequest, RangeBody, RangeDescriptor, RangeReply, ReadOp, ReadRequest,
};
use rpc::{KvResult, Network};

use crate::error::unexpected;
use crate::load_control::LoadControl;
use crate::lock::lease::Lease;
use crate::lock::lockers::Lockers;
use crate::metrics::Metrics;
use crate::options::{Isolation, TxnOptions};
use crate::oracle::{CatalogTimestamp, Oracle};
use crate::readers::ReadProtection;
use crate::route::{Directory, Router, Sent};
use crate::scratch::Scratch;
use crate::shared::Client;
use crate::state::Core;
use crate::{Transaction, TxnError, TxnResult, UnusedTimestamp};

/// A node's entry point to transactions. It is cheap to clone.
#[derive(Clone)]
pub struct TxnClient {
    pub(crate) shared: Arc<Client>,
}

impl TxnClient {
    pub fn new(
        env: Env,
        node: NodeId,
        network: Arc<dyn Network>,
        oracle: Arc<dyn Oracle>,
        directory: Arc<dyn Directory>,
    ) -> TxnClient {
        let metrics = Arc::new(Metrics::new(env.metrics()));
        let router = Router::new(env.clone(), node, network, directory, metrics.clone());
        let lockers = Lockers::default();
        let load_control = Arc::new(LoadControl::new(env.clone(), metrics.begins_delayed.clone()));
        let client = Client {
            env,
            oracle,
            router,
            metrics,
            lockers,
            lease: Arc::default(),
            change_announcer: Mutex::default(),
            placement: Default::default(),
            spare_ids: Default::default(),
            received_ids: Default::default(),
            is_far: Default::default(),
            own_commits: Mutex::default(),
            recent: Mutex::default(),
            inserters: Mutex::default(),
            slice_demand: Mutex::default(),
            load_control,
            scratch: None,
            budget: None,
            pinned_memory: PinnedMemory::default(),
        };
        TxnClient { shared: Arc::new(client) }
    }

    pub(crate) fn of(shared: Arc<Client>) -> TxnClient {
        TxnClient { shared }
    }

    /// Lets transactions call the replicas of this node directly.
    pub fn with_local_ranges(mut self, ranges: Arc<dyn LocalRanges>) -> TxnClient {
        self.before_use().router.local = Some(ranges);
        self
    }

    /// Sets where write buffers spill when they exceed [`env::Knobs::write_buffer_bytes`]. Without it such a
    /// transaction fails with [`TxnError::OutOfMemory`].
    pub fn with_scratch(mut self, scratch: Arc<dyn Scratch>) -> TxnClient {
        self.before_use().scratch = Some(scratch);
        self
    }

    /// The scratch space, for other components that spill.
    pub fn scratch(&self) -> Option<Arc<dyn Scratch>> {
        self.shared.scratch.clone()
    }

    /// Sets where the row locks of all transactions are counted.
    pub fn with_pinned_memory(mut self, memory: PinnedMemory) -> TxnClient {
        self.before_use().pinned_memory = memory;
        self
    }

    pub fn pinned_memory(&self) -> &PinnedMemory {
        &self.shared.pinned_memory
    }

    /// Sets the memory budget that the write buffers of all transactions share.
    pub fn with_budget(mut self, budget: Budget) -> TxnClient {
        self.before_use().budget = Some(budget);
        self
    }

    /// Resolves the intents of a decided transaction whose coordinator has died, so that its record can be collected. Returns
    /// false if a range does not respond.
    pub async fn finish_abandoned(&self, txn: TxnId, anchor: &Key, commit_at: Option<Timestamp>) -> bool {
        crate::commit::resolve::finish_abandoned(&self.shared, txn, anchor, commit_at).await
    }

    pub fn lease(&self) -> &Arc<Lease> {
        &self.shared.lease
    }

    fn before_use(&mut self) -> &mut Client {
        Arc::get_mut(&mut self.shared).expect("a client is set up before it is cloned or begins a transaction")
    }

    pub async fn begin(&self, options: TxnOptions) -> TxnResult<Transaction> {
        self.begin_at(self.unused_timestamp().await?, options)
    }

    /// Begins a client's transaction block. Under heavy contention it may first queue behind other blocks.
    pub async fn begin_block(&self, options: TxnOptions) -> TxnResult<Transaction> {
        if options.isolation != Isolation::Serializable || options.read_only || options.as_of.is_some() {
            return self.begin(options).await;
        }
        let slot = self.shared.load_control.admit().await;
        let txn = self.begin(options).await?;
        txn.core().state.lock().slot = Some(slot);
        Ok(txn)
    }

    /// The open transaction blocks that load control has admitted.
    pub fn admitted_blocks(&self) -> usize {
        self.shared.load_control.running()
    }

    /// Begins a transaction at a timestamp, which becomes its id. The timestamp must have been fetched after the client asked
    /// for the transaction.
    pub fn begin_at(&self, unused: UnusedTimestamp, options: TxnOptions) -> TxnResult<Transaction> {
        let fresh = unused.get();
        let timestamp = match options.as_of {
            None => fresh,
            Some(at) if at < fresh.at => CatalogTimestamp { at, catalog: Timestamp::ZERO, unsettled: true },
            Some(at) => {
                return Err(TxnError::NotSupported { what: format!("reading at {at}, which is in the future") });
            }
        };
        let as_of = options.as_of.filter(|_| options.reads_for.is_none());
        let settled = as_of.and_then(|at| Some(self.shared.settled_before(fresh.at)).filter(|settled| at <= *settled));
        Ok(self.open(fresh.at.into(), timestamp, settled, options))
    }

    pub(crate) fn open(
        &self,
        id: TxnId,
        timestamp: CatalogTimestamp,
        settled: Option<Timestamp>,
        options: TxnOptions,
    ) -> Transaction {
        let mut core = Core::new(&self.shared, id, timestamp, options);
        core.settled = settled;
        Transaction::new(Arc::new(core), Some(self.protect_reads(timestamp.at)))
    }

    /// Keeps the GC threshold below `at`, for a timestamp that is used outside a transaction. A fresh timestamp is safe until
    /// the next heartbeat without this.
    pub fn protect_reads(&self, at: Timestamp) -> ReadProtection {
        self.shared.router.readers.protect(at)
    }

    /// Lets the GC threshold rise to the present, except for running reads. Returns the present.
    pub async fn advance_read_horizon(&self) -> TxnResult<Timestamp> {
        let now = self.shared.oracle.fresh().await?.at;
        self.shared.router.readers.advance_horizon(now);
        Ok(now)
    }

    /// The lowest timestamp at which this node may read. Call it once for each heartbeat.
    pub fn report_oldest_read(&self) -> Timestamp {
        self.shared.router.readers.report()
    }

    /// Turns [`TxnError::SnapshotTooOld`] into a serialization failure if this node has protected the timestamp. The cluster
    /// has then declared the node dead, and a retry succeeds.
    pub fn classify(&self, error: TxnError) -> TxnError {
        self.shared.classify(error)
    }

    /// Sets the text in [`TxnError::DiskFull`] that tells the operator what holds back garbage collection.
    pub fn set_space_holders(&self, holders: String) {
        *self.shared.router.space_holders.write() = holders;
    }

    /// Fetches a fresh timestamp, for reads.
    pub async fn timestamp(&self) -> TxnResult<CatalogTimestamp> {
        self.shared.fresh().await
    }

    /// Fetches a fresh timestamp, for [`TxnClient::begin_at`].
    pub async fn unused_timestamp(&self) -> TxnResult<UnusedTimestamp> {
        self.shared.fresh().await.map(UnusedTimestamp::issued)
    }

    /// A fresh timestamp, if the oracle is on this node.
    pub fn local_timestamp(&self) -> Option<UnusedTimestamp> {
        self.shared.try_fresh().map(UnusedTimestamp::issued)
    }

    /// Reads the newest version of one key with one request, to its leader (protocol.md, rules 45 and 63).
    pub(crate) async fn read_latest(&self, key: &Key) -> TxnResult<Option<Bytes>> {
        let _protection = self.shared.router.readers.protect_future();
        match self.ask(key, RangeBody::Get(GetRequest::new(key.clone(), GetMode::Latest))).await? {
            RangeReply::LatestValue { value } | RangeReply::FreshValue { value, .. } => Ok(value),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one key at `at`, without creating any transaction state.
    pub async fn read_one(&self, at: Timestamp, key: &Key) -> TxnResult<Option<Bytes>> {
        let _protection = self.protect_reads(at);
        let reads = vec![ReadOp::Get { key: key.clone(), program: None }];
        let read = ReadRequest { at, txn: None, reads, lock: None, bytes_max: 0, layer: None };
        match self.ask(key, RangeBody::Read(read)).await? {
            RangeReply::Read(reply) => {
                self.shared.metrics.commits_read_only.inc();
                Ok(reply.into_value())
            }
            other => Err(unexpected(&other)),
        }
    }

    /// True if `txn`, a transaction of this node, is still open and may hold locks.
    pub fn may_hold_locks(&self, txn: TxnId) -> bool {
        self.shared.lockers.contains(txn)
    }

    /// See [`Directory::cluster_version`].
    pub fn cluster_version(&self) -> u32 {
        self.shared.router.cluster_version()
    }

    pub fn oracle(&self) -> &dyn Oracle {
        &*self.shared.oracle
    }

    /// Sends a request that concerns only `key` to the leader of its range, with the usual routing and retries.
    pub fn ask<'a>(&'a self, key: &'a Key, body: RangeBody) -> BoxFuture<'a, KvResult<RangeReply>> {
        Box::pin(async move {
            let router = &self.shared.router;
            let mut backoff = Backoff::new();
            loop {
                let route = router.route(key, &mut backoff).await?;
                if let Sent::Reply(reply) = router.send(&route, &mut backoff, || body.clone()).await? {
                    return Ok(reply);
                }
            }
        })
    }

    /// The current descriptor of the range that holds `key`, from its leader.
    pub fn describe<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, KvResult<RangeDescriptor>> {
        Box::pin(async move {
            let router = &self.shared.router;
            let mut backoff = Backoff::new();
            loop {
                let route = router.route(key, &mut backoff).await?;
                let describe = || RangeBody::Admin(AdminRequest::Describe);
                let Sent::Reply(reply) = router.send(&route, &mut backoff, describe).await? else { continue };
                router.learn_reply(&reply);
                if let RangeReply::Admin(AdminReply::Descriptors(now)) = reply
                    && let Some(found) = now.into_iter().find(|descriptor| descriptor.spans.contains(key))
                {
                    return Ok(found);
                }
            }
        })
    }

    /// The spans of a range, if it is in the range cache. For error messages.
    pub fn spans_of(&self, range: RangeId) -> Option<SpanSet> {
        self.shared.router.spans_of(range)
    }

    /// The spans of the range that holds `key`, if it is in the range cache. They may be stale.
    pub fn cached_spans(&self, key: &[u8]) -> Option<SpanSet> {
        self.shared.router.cached(key).map(|route| route.spans().clone())
    }

    /// Asks the leader of the range that holds `key` to transfer leadership to its voter on `to` (`ALTER RANGE … MOVE
    /// LEADER TO`). The transfer happens only if that voter catches up.
    pub async fn move_leader(&self, key: &Key, to: NodeId) -> TxnResult<()> {
        self.ask(key, RangeBody::Admin(AdminRequest::TransferLeader { to })).await?;
        Ok(())
    }
}
