//! Moves leaders, and splits and merges ranges. Each change is complete when its call returns, and no gateway has learned of it.

use std::sync::Arc;
use std::time::Duration;

use keyspace::{Key, NodeId, Span, SpanSet, Timestamp};
use rpc::KvResult;
use rpc::range::{AdminReply, AdminRequest, MergeStep, RangeBody, RangeDescriptor, RangeReply, RangeRequest};
use txn::TxnClient;

use crate::Cluster;

const PAUSE: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Cluster {
    /// Waits until the range of `key` is served, and returns its leader.
    pub async fn leader(&self, key: &Key) -> NodeId {
        let mut pause = PAUSE;
        loop {
            if let (_, Some(leader)) = self.range_of(key) {
                return leader;
            }
            self.env().sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// Transfers the leadership of the range of `key`. The locks move along.
    pub async fn move_leader(&self, key: &Key, to: NodeId) {
        while self.leader(key).await != to {
            let (range, leader) = self.range_of(key);
            let _retried = self.ask(leader.unwrap_or(to), &range, AdminRequest::TransferLeader { to }).await;
            self.env().sleep(PAUSE).await;
        }
    }

    /// Restarts the leader of the range of `key`, so that its locks are lost, and makes `to` the leader.
    pub async fn crash_leader(self: &Arc<Self>, key: &Key, to: NodeId) {
        self.restart(self.leader(key).await);
        self.move_leader(key, to).await;
    }

    /// Splits the range that contains `at` at that key.
    pub async fn split(&self, at: Key) {
        self.operator().split_at(at.clone()).await.expect("the range splits");
        self.leader(&at).await;
    }

    /// Makes the ranges separate their keys in `spans` from the others.
    pub async fn split_off(&self, spans: SpanSet) {
        self.operator().split_off(spans).await.expect("the ranges split");
    }

    /// Merges the ranges that hold two keys, in the steps of `node/maintenance/merges.rs`.
    pub async fn merge(&self, a: &Key, b: &Key) {
        let mut ranges = [a, b].map(|key| self.range_of(key).0);
        ranges.sort_by(|a, b| a.spans.start().cmp(b.spans.start()));
        let [left, right] = ranges;
        if left.id == right.id {
            return;
        }
        let (left_start, right_start) = (left.spans.start().clone(), right.spans.start().clone());
        let leader = self.leader(&left_start).await;
        self.move_leader(&right_start, leader).await;
        let step = async |node, range: &RangeDescriptor, step: MergeStep| loop {
            match self.ask(node, range, AdminRequest::Merge(step.clone())).await {
                Ok(reply) => return reply,
                Err(error) => assert!(error.is_routing() || matches!(step, MergeStep::Settle { .. }), "{error}"),
            }
            self.env().sleep(PAUSE).await;
        };
        let (attempt, epoch) = (self.env().random_u64(), right.epoch);
        step(leader, &left, MergeStep::Begin { right: right_start, right_epoch: epoch, attempt }).await;
        let freeze = MergeStep::Freeze { left: left.id, left_start, epoch, quiet: None, attempt };
        let AdminReply::Descriptors(mut frozen) = step(leader, &right, freeze).await else { panic!("no descriptor") };
        let right = frozen.remove(0);
        for replica in &right.replicas {
            step(replica.node, &right, MergeStep::Settle { epoch: right.epoch }).await;
        }
        step(leader, &left, MergeStep::Subsume { right, low_water: self.oracle().issue().first, attempt }).await;
    }

    /// Raises the GC threshold of a cluster of one range, which then refuses all reads below it.
    pub async fn raise_gc_threshold(&self, threshold: Timestamp) {
        let request = AdminRequest::RaiseGcThreshold { within: Span::all(), threshold };
        self.operator().ask(&Key::MIN, RangeBody::Admin(request)).await.expect("the threshold rises");
    }

    fn operator(&self) -> TxnClient {
        self.client(NodeId(1))
    }

    async fn ask(&self, node: NodeId, range: &RangeDescriptor, request: AdminRequest) -> KvResult<AdminReply> {
        let request = RangeRequest { range: range.id, epoch: range.epoch, body: RangeBody::Admin(request) };
        match self.node(node).store.handle(node, request).await? {
            RangeReply::Admin(reply) => Ok(reply),
            other => panic!("{other:?}"),
        }
    }
}
