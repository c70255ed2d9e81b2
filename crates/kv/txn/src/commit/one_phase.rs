//! The one-phase commit: one request, one round of consensus, no intents. It serves one range, or several that have no replica
//! but the one on this node (rule 52).

use std::sync::Arc;

use env::{BoxFuture, buggify};
use keyspace::{Key, Timestamp};
use rpc::KvError;
use rpc::leader::Backoff;
use rpc::local::CommitPart;
use rpc::range::{CheckKeysReply, CheckKeysRequest, LockedKey, Mutation, RangeBody, RangeReply};
use smallvec::{SmallVec, smallvec};

use super::Commit;
use crate::error::unexpected;
use crate::route::{Route, Sent};
use crate::{TxnError, TxnResult};

/// The mutations and the locks to validate in each range.
type Shares = SmallVec<[(Arc<Route>, Vec<Mutation>, Vec<LockedKey>); 1]>;

impl Commit<'_> {
    /// Returns `None` if the keys need several requests or were rejected too often. Nothing has been or will be written
    /// then.
    pub(super) async fn in_one_phase(&mut self, mutations: &mut Vec<Mutation>) -> TxnResult<Option<Timestamp>> {
        let (router, metrics) = (&self.core.client.router, &self.core.client.metrics);
        let mut backoff = Backoff::new();
        // A request to one range may be repeated, so its copies could meet a later attempt in several.
        let mut may_divide = true;
        loop {
            let first = mutations[0].key.clone();
            let route = match router.route(&first, &mut backoff).await {
                Ok(route) => route,
                // An earlier copy of the request may have been executed.
                Err(error) if backoff.failures() > 0 => {
                    return Err(TxnError::OutcomeUnknown { why: error.to_string() });
                }
                Err(error) => return Err(error.into()),
            };
            let Some(locked) = self.only_lock_page()? else { return Ok(None) };
            let is_inside = |key: &Key| route.spans().contains_key(key);
            let shares = if mutations.iter().all(|it| is_inside(&it.key)) && locked.iter().all(|it| is_inside(&it.key))
            {
                smallvec![(route, std::mem::take(mutations), locked)]
            } else if may_divide
                && router.is_only_here(&route)
                && let Some(shares) = self.colocated_shares(mutations.clone(), locked).await?
            {
                shares
            } else {
                return Ok(None);
            };
            self.attempt += 1;
            metrics.commit_rounds.inc();
            let part = |(route, mutations, locked): (Arc<Route>, _, _)| {
                let (range, epoch) = (route.descriptor.id, route.descriptor.epoch);
                (route, CommitPart { range, epoch, writes: self.writes(mutations, locked) })
            };
            let (routes, mut parts): (SmallVec<[_; 1]>, SmallVec<[_; 1]>) = shares.into_iter().map(part).unzip();
            may_divide &= parts.len() > 1;
            let sent = router.send_commit(&routes[0], &mut backoff, &parts, &self.core.fast_paths).await;
            if let Ok(Sent::Reply(RangeReply::Committed { .. })) = sent {
                for (route, part) in routes.into_iter().zip(&parts) {
                    self.touched.get_mut().add(router, &route);
                    self.applied_in.extend((!part.writes.mutations.is_empty()).then_some(route));
                }
            }
            if let [only] = &mut parts[..] {
                *mutations = std::mem::take(&mut only.writes.mutations);
            }
            match sent {
                Ok(Sent::Reply(RangeReply::Committed { at })) | Err(KvError::TxnCommitted { at }) => {
                    if parts.len() == 1 { &metrics.commits_one_range } else { &metrics.commits_colocated }.inc();
                    return Ok(Some(at));
                }
                Ok(Sent::Reply(other)) => return Err(unexpected(&other)),
                // If an earlier copy committed under the old descriptor, every key has a version of this transaction,
                // and the next request finds it (rule 7).
                Ok(Sent::Rerouted) => {}
                // No range has accepted the attempt. The prewrites that follow bring the routes up to date.
                Err(KvError::Refused { .. }) if parts.len() > 1 => {
                    self.attempt -= 1;
                    return Ok(None);
                }
                Err(refused @ (KvError::Pushed { .. } | KvError::WriteTooOld { .. })) => {
                    if !self.may_try_one_round() {
                        return Box::pin(self.fetch_timestamp(Some(refused))).await.map(|()| None);
                    }
                    self.move_on(Some(refused)).await?;
                    *mutations = self.batch(&Key::MIN)?.0;
                }
                // An earlier copy of the request may have committed before the GC threshold passed it (rule 7).
                Err(error @ KvError::BelowGcThreshold { .. }) if backoff.failures() > 0 => {
                    env::probe!("outcome_below_gc_threshold");
                    return Err(TxnError::OutcomeUnknown { why: error.to_string() });
                }
                // The entries are written to all ranges or to none, so one key shows the outcome.
                Err(error) => return self.after_failure(&first, error).await.map(Some),
            }
        }
    }

    /// Divides the commit among its ranges. `None` unless this node has their only replicas.
    fn colocated_shares(
        &self,
        mutations: Vec<Mutation>,
        locked: Vec<LockedKey>,
    ) -> BoxFuture<'_, TxnResult<Option<Shares>>> {
        Box::pin(async move {
            let client = &self.core.client;
            let shares = self.divide(mutations, locked, Backoff::new()).await?;
            let are_here = shares.iter().all(|(route, ..)| client.router.is_only_here(route))
                && !buggify!(&client.env, "commit_is_not_colocated", 0.3);
            Ok(are_here.then(|| shares.into_iter().map(|(route, it, _)| (route, it.mutations, it.locked)).collect()))
        })
    }

    /// A delayed copy could still commit, so a key is fenced before the failure is reported (rule 3).
    fn after_failure<'a>(&'a self, key: &'a Key, error: KvError) -> BoxFuture<'a, TxnResult<Timestamp>> {
        Box::pin(async move {
            match error {
                KvError::BelowGcThreshold { .. } | KvError::NotSupported { .. } => return Err(error.into()),
                // The router has already retried until its deadline.
                KvError::Unavailable { .. } => return Err(TxnError::OutcomeUnknown { why: error.to_string() }),
                _ => {}
            }
            if env::sabotage("tell_failure_at_once") {
                return Err(error.into());
            }
            let request = |keys: &[Key]| {
                RangeBody::CheckKeys(CheckKeysRequest { txn: self.core.id, at: self.timestamp.at, keys: keys.to_vec() })
            };
            let mut responses = self.core.client.router.scatter(vec![key.clone()], request).await;
            match responses.pop() {
                Some((_, Ok(RangeReply::Checked(CheckKeysReply::Absent { .. })))) => {
                    env::probe!("one_range_commit_was_fenced");
                    Err(error.into())
                }
                Some((_, Ok(RangeReply::Checked(CheckKeysReply::Committed { at })))) => Ok(at),
                Some((_, Ok(other))) => Err(unexpected(&other)),
                // A key that fits into no message fits into no log entry either.
                Some((_, Err(KvError::TooLarge { .. }))) => Err(error.into()),
                Some((_, Err(unknown))) => Err(TxnError::OutcomeUnknown { why: unknown.to_string() }),
                None => Err(TxnError::OutcomeUnknown { why: error.to_string() }),
            }
        })
    }
}
