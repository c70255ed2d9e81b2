//! Calls of a leader on this node that bypass the network and the retry loop.

use std::any::Any;
use std::sync::Arc;

use env::{FastPath, FastPaths};
use keyspace::{Epoch, Key, NodeId, RangeId, Span, Timestamp, TxnId};
use rpc::leader::Backoff;
use rpc::local::{
    CommitPart, Freshness, LocalGets, LocalPage, LocalRanges, LocalScan, LocalValue, RowVisitor, ValueVisitor,
};
use rpc::range::{
    Allocation, CommitRequest, GetRequest, RangeBody, RangeReply, ReadReply, ReadRequest, SequenceRequest,
};
use rpc::{KvError, KvResult};

use super::{Route, Router, Sent};

/// A range that this node leads, according to the range cache.
#[derive(Clone, Copy)]
pub(crate) struct LocalLeader<'r> {
    ranges: &'r dyn LocalRanges,
    pub range: RangeId,
    epoch: Epoch,
}

impl LocalLeader<'_> {
    pub fn get(self, get: &GetRequest) -> Option<LocalValue> {
        self.ranges.get(self.range, self.epoch, get)
    }

    pub fn allocate(self, wanted: &SequenceRequest) -> Option<Allocation> {
        self.ranges.allocate(self.range, self.epoch, wanted)
    }

    pub fn scan(self, scan: LocalScan<'_>, visit: RowVisitor<'_>) -> Option<LocalPage> {
        self.ranges.scan(self.range, self.epoch, scan, visit)
    }

    pub fn scan_blocks(self, scan: LocalScan<'_>, page: &mut dyn Any) -> Option<LocalPage> {
        self.ranges.scan_blocks(self.range, self.epoch, scan, page)
    }

    pub fn get_many(self, gets: LocalGets<'_>, visit: ValueVisitor<'_>) -> Option<usize> {
        self.ranges.get_many(self.range, self.epoch, gets, visit)
    }
}

/// A span that the leader has fenced, so that this node's replica can read it (protocol.md, rule 67).
pub(crate) struct FencedSpan {
    pub span: Span,
    pub at: Timestamp,
    range: RangeId,
    epoch: Epoch,
    index: u64,
}

impl Router {
    /// Has the leader fence the part of `span` that one range has, and waits for this node's replica. `None` if there is none, or
    /// it lags, or the leader refuses.
    pub async fn fence(&self, span: &Span, at: Timestamp, txn: Option<TxnId>) -> Option<FencedSpan> {
        let (ranges, mut backoff) = (self.local.as_deref()?, Backoff::new());
        loop {
            let (route, span) = self.route_scan(span, false, &mut backoff).await.ok()?;
            let (range, epoch) = (route.descriptor.id, route.descriptor.epoch);
            if self.may_inherit(&span.start) || route.descriptor.replicas.iter().all(|it| it.node != self.node) {
                return None;
            }
            let request = || RangeBody::Fence { span: span.clone(), at, txn };
            match self.send(&route, &mut backoff, request).await.ok()? {
                Sent::Reply(RangeReply::Closed { index, .. }) => {
                    return ranges.catch_up(range, index).await.then_some(FencedSpan { span, at, range, epoch, index });
                }
                Sent::Reply(_) => return None,
                Sent::Rerouted => {}
            }
        }
    }

    pub fn scan_fenced(&self, fenced: &FencedSpan, scan: LocalScan<'_>, page: &mut dyn Any) -> Option<LocalPage> {
        assert!(fenced.span.contains_span(&scan.scan.span) && fenced.at == scan.at, "the read is within its fence");
        self.local.as_deref()?.scan_fenced(fenced.range, fenced.epoch, fenced.index, scan, page)
    }

    /// The nodes that can run [`Router::fence`] for `key`, according to the range cache, in ascending order.
    pub fn replicas_of(&self, key: &Key) -> Vec<NodeId> {
        let route = self.cached(key).filter(|_| !self.may_inherit(key));
        let mut nodes = Vec::from_iter(route.iter().flat_map(|route| &route.descriptor.replicas).map(|it| it.node));
        nodes.sort_unstable();
        nodes
    }

    /// `None` unless this node leads the range of `key`, and the key has no base.
    pub fn local_leader(&self, key: &Key) -> Option<LocalLeader<'_>> {
        let ranges = self.local.as_deref().filter(|_| !self.may_inherit(key))?;
        let routes = self.routes.read();
        let descriptor = &routes.at(key).filter(|route| self.leads(route))?.descriptor;
        Some(LocalLeader { ranges, range: descriptor.id, epoch: descriptor.epoch })
    }

    /// Tries a follower read on this node. `None` means that the caller must ask the leader. For `further`, see
    /// [`CloseRequest`](rpc::range::CloseRequest).
    pub async fn read_here(&self, route: &Route, read: ReadRequest, further: Timestamp) -> Option<ReadReply> {
        let ranges = self.local.as_deref()?;
        if !self.inherits_nothing(&read).await {
            return None;
        }
        ranges.read_replica(read, Freshness::Closed { range: route.descriptor.id, further }).await.ok()
    }

    /// [`Router::send`] for a one-phase commit, whose first part is in the range of `route`. A leader on this node borrows the
    /// writes. Several parts cannot be sent anywhere else, so they are tried only once.
    pub async fn send_commit(
        &self,
        route: &Arc<Route>,
        backoff: &mut Backoff,
        parts: &[CommitPart],
        fast_paths: &FastPaths,
    ) -> KvResult<Sent> {
        let request = || RangeBody::CommitOneRange(CommitRequest { writes: parts[0].writes.clone() });
        let has_one_part = parts.len() == 1;
        match self.local.as_deref() {
            Some(ranges) if !has_one_part || self.leads(route) && fast_paths.take(FastPath::LocalCall) => {
                match ranges.commit(parts).await {
                    Ok(at) => return Ok(Sent::Reply(RangeReply::Committed { at })),
                    Err(error) if has_one_part && error.is_retryable() => backoff.note_failure(),
                    Err(error) => return Err(self.explain(error, &request)),
                }
            }
            None if !has_one_part => return Err(KvError::Refused { why: "this node has no replicas".to_owned() }),
            _ => {}
        }
        Box::pin(self.send(route, backoff, request)).await
    }
}
