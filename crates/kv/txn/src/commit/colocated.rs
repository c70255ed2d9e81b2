//! The colocated commit: one request for several ranges that have no replica but the one on this node (rule 52).

use env::{BoxFuture, buggify};
use keyspace::{Key, Timestamp};
use rpc::KvError;
use rpc::leader::Backoff;
use rpc::range::{ColocatedPart, ColocatedRequest, RangeBody, RangeReply};

use super::Commit;
use crate::TxnResult;
use crate::error::unexpected;
use crate::touched_ranges::TouchedRanges;

impl Commit<'_> {
    /// True if the range of the first written key qualifies, so that the other ranges are worth checking.
    pub(super) fn may_be_colocated(&self, first: &Key) -> bool {
        let client = &self.core.client;
        client.router.cached(first).is_some_and(|route| client.router.is_only_here(&route))
            && !buggify!(&client.env, "commit_is_not_colocated", 0.3)
    }

    /// Returns `None` if a range does not qualify, or the keys were rejected too often. Nothing has been or will be written
    /// then. The writes must fit into one request.
    pub(super) fn colocated<'c>(&'c mut self, first: &'c Key) -> BoxFuture<'c, TxnResult<Option<Timestamp>>> {
        Box::pin(async move {
            let (router, metrics) = (&self.core.client.router, &self.core.client.metrics);
            loop {
                let Some(locked) = self.only_lock_page()? else { return Ok(None) };
                let shares = self.divide(self.batch(&Key::MIN)?.0, locked, Backoff::new()).await?;
                if !shares.iter().all(|(route, ..)| router.is_only_here(route)) {
                    return Ok(None);
                }
                let (addressee, mut written, mut parts) = (shares[0].0.clone(), Vec::new(), Vec::new());
                let mut touched = TouchedRanges::default();
                for (route, share, _) in shares {
                    let (range, epoch) = (route.descriptor.id, route.descriptor.epoch);
                    touched.add(router, &route);
                    written.extend((!share.mutations.is_empty()).then_some(route));
                    parts.push(ColocatedPart { range, epoch, writes: self.writes(share.mutations, share.locked) });
                }
                let response =
                    router.call_here(&addressee, RangeBody::CommitColocated(ColocatedRequest { parts })).await;
                // The prewrites that follow bring the routes up to date.
                if matches!(response, Err(KvError::Refused { .. } | KvError::RangeNotFound { .. })) {
                    return Ok(None);
                }
                self.attempt += 1;
                metrics.commit_rounds.inc();
                match response {
                    Ok(RangeReply::Committed { at }) => {
                        *self.touched.get_mut() = touched;
                        self.applied_in.extend(written);
                        return Ok(Some(at));
                    }
                    Ok(other) => return Err(unexpected(&other)),
                    Err(refused @ (KvError::Pushed { .. } | KvError::WriteTooOld { .. })) => {
                        if !self.may_try_one_round() {
                            return self.fetch_timestamp(Some(refused)).await.map(|()| None);
                        }
                        self.move_on(Some(refused)).await?;
                    }
                    // The entries are written to all ranges or to none, so one key shows the outcome.
                    Err(error) => return self.after_failure(first, error).await.map(Some),
                }
            }
        })
    }
}
