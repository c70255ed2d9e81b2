//! Splits the ranges that this node leads when they are too large or too busy. The system range is never split.
//!
//! * **By size**: above `Knobs::range_bytes_max`, into equal parts below that. The size is exact, because the leader measures
//!   a range after each split (`ranges/format/size.rs`) and again before it splits it.
//! * **By load**: above `Knobs::range_load_max` keys per second for `Knobs::range_load_seconds`, at a key that halves
//!   the sampled load (`ranges/replica/load.rs`). This needs another voter that could lead one side, since two ranges
//!   on one node are no faster than one. For the same reason a range is not split while its load comes from its leader's own
//!   node: both sides would be led there.
//!
//! The range's leader decides, and gets the new ids from the system range's leader. A failed split is decided again.
//! The load is also reported to placement, which balances leaders by it, and to the console's heatmap.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Mono, probe};
use keyspace::{Key, NodeId, RangeId, SYSTEM_RANGE};
use placement::Placement;
use ranges::Store;
use ranges::replica::load::{Window, halves, halving_key};
use rpc::KvResult;
use rpc::cluster::{ClusterRequest, Demand, ReplicaStatus};
use rpc::range::ReplicaRole;
use tokio::sync::watch;
use txn::TxnClient;

use crate::timeline::Traffic;

pub struct Splits {
    pub env: Env,
    pub store: Store,
    pub txn: TxnClient,
    pub placement: Placement,
    pub traffic: Arc<Traffic>,
}

/// The state kept for a range that this node leads.
#[derive(Default)]
struct Seen {
    /// The span version under which its size is known to be exact.
    counted: Option<u64>,
    /// It was too large at this many bytes, and could not be split because it is one row.
    stuck_bytes: Option<u64>,
    /// When its load was last sampled.
    load_since: Option<Mono>,
    /// Requests that have not been reported to placement.
    untold: u64,
    /// The same by gateway, for a range whose leader could move.
    untold_by_gateway: BTreeMap<NodeId, u64>,
    /// The most recent windows, as long as each of them was above the load threshold.
    busy: VecDeque<Window>,
}

/// The growth, in percent, after which a range that could not be split is measured again.
const STUCK_GROWTH_PERCENT: u64 = 25;
/// Time over which requests are counted.
const LOAD_WINDOW: Duration = Duration::from_secs(1);

fn voters(status: &ReplicaStatus) -> usize {
    status.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).count()
}

impl Splits {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut seen: BTreeMap<RangeId, Seen> = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(LOAD_WINDOW) => {}
            }
            let led = self.store.leading();
            seen.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
            for status in led {
                let range = status.descriptor.id;
                let outcome = self.consider(&status, seen.entry(range).or_default()).await;
                if let Err(error) = outcome {
                    tracing::debug!(%range, %error, "the split check failed, and will be retried");
                }
            }
            self.tell_loads(&mut seen).await;
        }
    }

    /// A lost report is not repeated, because it would look like a burst.
    async fn tell_loads(&self, seen: &mut BTreeMap<RangeId, Seen>) {
        let used = seen.iter_mut().filter(|(_, seen)| seen.untold > 0);
        let counted: Vec<_> = used.map(|(range, seen)| (*range, std::mem::take(&mut seen.untold))).collect();
        if !counted.is_empty() {
            self.placement.leader().tell(ClusterRequest::Loads { counted }).await;
        }
        let mut counted = Vec::new();
        for (range, seen) in seen {
            let gateways = std::mem::take(&mut seen.untold_by_gateway).into_iter();
            counted.extend(gateways.map(|(gateway, keys)| Demand { range: *range, gateway, keys }));
        }
        if !counted.is_empty() {
            self.placement.leader().tell(ClusterRequest::Demand { counted }).await;
        }
    }

    async fn consider(&self, status: &ReplicaStatus, seen: &mut Seen) -> KvResult<()> {
        let range = status.descriptor.id;
        let mut bytes = status.size_bytes;
        let span = status.descriptor.epoch.span;
        if seen.counted != Some(span) {
            if !self.store.is_counted(range)? {
                bytes = self.store.measure(range).await?.bytes;
            }
            seen.counted = Some(span);
        }
        if range == SYSTEM_RANGE {
            return Ok(());
        }
        self.note_load(status, seen);
        if bytes > self.env.knobs().range_bytes_max.get() {
            self.split_by_size(range, seen, bytes).await?;
        } else if seen.busy.len() >= self.env.knobs().range_load_seconds && voters(status) > 1 {
            self.split_by_load(range, seen).await?;
        }
        Ok(())
    }

    fn note_load(&self, status: &ReplicaStatus, seen: &mut Seen) {
        let (window, now) = (self.store.take_load(status.descriptor.id), self.env.now());
        // The first window has an unknown length, and may have been counted as a follower.
        let Some(since) = seen.load_since.replace(now) else { return };
        self.traffic.record_load(&status.descriptor.span.start, &window);
        seen.untold += window.requests;
        if voters(status) > 1 {
            seen.untold_by_gateway.clone_from(&window.gateways);
        }
        let this_node = status.descriptor.replicas.iter().find(|replica| replica.replica == status.replica);
        let local = this_node.and_then(|replica| window.gateways.get(&replica.node)).copied().unwrap_or(0);
        let is_local = local * 100 >= window.requests * placement::FOLLOWED_PERCENT;
        let seconds = now.since(since).as_secs_f64().max(LOAD_WINDOW.as_secs_f64());
        if is_local || window.requests as f64 / seconds <= self.env.knobs().range_load_max.get() as f64 {
            seen.busy.clear();
            return;
        }
        seen.busy.push_back(window);
        if seen.busy.len() > self.env.knobs().range_load_seconds {
            seen.busy.pop_front();
        }
    }

    async fn split_by_size(&self, range: RangeId, seen: &mut Seen, bytes: u64) -> KvResult<()> {
        if seen.stuck_bytes.is_some_and(|stuck| bytes < stuck / 100 * (100 + STUCK_GROWTH_PERCENT)) {
            return Ok(());
        }
        let (measured, limit) = (self.store.measure(range).await?, self.env.knobs().range_bytes_max.get());
        let keys = measured.split_keys(limit);
        if keys.is_empty() && measured.bytes > limit {
            probe!("large_range_has_one_row");
            seen.stuck_bytes = Some(measured.bytes);
        }
        for at in keys {
            if !self.split(range, at, format!("it has {} bytes, more than {limit}", measured.bytes)).await {
                break;
            }
            probe!("split_by_size");
        }
        Ok(())
    }

    async fn split_by_load(&self, range: RangeId, seen: &mut Seen) -> KvResult<()> {
        let requests: u64 = seen.busy.iter().map(|window| window.requests).sum();
        let why = format!("it serves {} keys a second", requests / seen.busy.len().max(1) as u64);
        let last = seen.busy.back().map(|window| window.samples.clone()).unwrap_or_default();
        let samples: Vec<_> = seen.busy.drain(..).flat_map(|window| window.samples).collect();
        let Some(key) = halving_key(&samples) else { return Ok(()) };
        // With increasing keys, all future load would be on the right side.
        if !halves(&last, &key) {
            probe!("load_split_skipped_for_sequential_keys");
            return Ok(());
        }
        // A requested key need not be a row boundary, so the range is split at the next row.
        let Some(at) = self.store.row_at(range, &key)? else { return Ok(()) };
        if self.split(range, at, why).await {
            probe!("split_by_load");
        }
        Ok(())
    }

    async fn split(&self, range: RangeId, at: Key, why: String) -> bool {
        match self.txn.split_at(at.clone()).await {
            Ok(()) => {
                tracing::info!(%range, %at, why, "a range was split");
                self.placement.note(range, format!("split at {at}"), why);
                true
            }
            Err(error) => {
                tracing::debug!(%range, %at, why, %error, "a range was not split");
                false
            }
        }
    }
}
