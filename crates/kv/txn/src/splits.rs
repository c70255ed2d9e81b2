//! The requests that split ranges.

use std::sync::Arc;

use env::BoxFuture;
use futures::future::try_join;
use keyspace::{Key, RangeId, ReplicaId, SpanSet};
use rpc::KvError;
use rpc::cluster::IdKind;
use rpc::leader::Backoff;
use rpc::range::{AdminRequest, RangeBody};

use crate::route::{Route, Sent};
use crate::{TxnClient, TxnResult};

impl TxnClient {
    /// Makes `at` the lowest key of a range (`ALTER TABLE … SPLIT AT`). The new range gets all keys of the old one from `at` on.
    pub fn split_at(&self, at: Key) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let mut backoff = Backoff::new();
            loop {
                let route = self.shared.router.route(&at, &mut backoff).await?;
                let is_done = if *route.spans().start() == at {
                    // The cached range may have been merged since, in which case this corrects the cache.
                    *self.describe(&at).await?.spans.start() == at
                } else {
                    let split = |right, right_replicas| AdminRequest::Split { at: at.clone(), right, right_replicas };
                    self.send_split(&route, &mut backoff, split).await?
                };
                if is_done {
                    return Ok(());
                }
            }
        })
    }

    /// Like [`TxnClient::split_at`], but the split is sticky: the ranges are not merged again when they are small.
    pub async fn split_and_keep_at(&self, at: Key) -> TxnResult<()> {
        self.split_at(at.clone()).await?;
        match self.ask(&at, RangeBody::Admin(AdminRequest::KeepApart)).await {
            // The leader runs a release without merges.
            Ok(_) | Err(KvError::NotSupported { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes every range that has keys both in and outside `spans` separate them.
    pub fn split_off(&self, spans: SpanSet) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let (mut left, mut backoff) = (spans.clone(), Backoff::new());
            while !left.is_empty() {
                let range = self.describe(left.start()).await?;
                if spans.contains_set(&range.spans) {
                    left = left.difference(&range.spans);
                    continue;
                }
                let route = self.shared.router.route(left.start(), &mut backoff).await?;
                let own = spans.intersection(route.spans());
                let split =
                    |right, right_replicas| AdminRequest::SplitOff { spans: own.clone(), right, right_replicas };
                if self.send_split(&route, &mut backoff, split).await? {
                    (left, backoff) = (left.difference(&own), Backoff::new());
                }
            }
            Ok(())
        })
    }

    /// Allocates the ids of a new range and sends the request. Returns false if it must be routed again.
    async fn send_split(
        &self,
        route: &Arc<Route>,
        backoff: &mut Backoff,
        split: impl Fn(RangeId, Vec<ReplicaId>) -> AdminRequest,
    ) -> TxnResult<bool> {
        let (oracle, router) = (&self.shared.oracle, &self.shared.router);
        let replicas = route.descriptor.replicas.len() as u32;
        let ids = try_join(oracle.allocate_ids(IdKind::Range, 1), oracle.allocate_ids(IdKind::Replica, replicas));
        let (right, first) = ids.await.map(|(right, first)| (RangeId(right), first))?;
        let request = || RangeBody::Admin(split(right, (first..first + u64::from(replicas)).map(ReplicaId).collect()));
        let Sent::Reply(reply) = router.send(route, backoff, request).await? else { return Ok(false) };
        router.learn_reply(&reply);
        Ok(true)
    }
}
