//! The one-range commit: one request, one round of consensus, no intents.

use env::BoxFuture;
use keyspace::{Key, Timestamp};
use rpc::KvError;
use rpc::leader::Backoff;
use rpc::range::{CheckKeysReply, CheckKeysRequest, Mutation, RangeBody, RangeReply};

use super::Commit;
use crate::error::unexpected;
use crate::route::Sent;
use crate::{TxnError, TxnResult};

impl Commit<'_> {
    /// Returns `None` if the keys need several requests or were rejected too often. Nothing has been or will be written
    /// then.
    pub(super) async fn in_one_range(&mut self, mutations: &mut Vec<Mutation>) -> TxnResult<Option<Timestamp>> {
        let router = &self.core.client.router;
        let mut backoff = Backoff::new();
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
            if !mutations.iter().all(|it| is_inside(&it.key)) || !locked.iter().all(|it| is_inside(&it.key)) {
                return Ok(None);
            }
            self.attempt += 1;
            self.core.client.metrics.commit_rounds.inc();
            let writes = self.writes(std::mem::take(mutations), locked);
            let sent = router.send_commit(&route, &mut backoff, &writes, &self.core.fast_paths).await;
            *mutations = writes.mutations;
            match sent {
                Ok(Sent::Reply(RangeReply::Committed { at })) => {
                    self.touched.get_mut().add(router, &route);
                    self.applied_in.push(route);
                    return Ok(Some(at));
                }
                Err(KvError::TxnCommitted { at }) => return Ok(Some(at)),
                Ok(Sent::Reply(other)) => return Err(unexpected(&other)),
                // If an earlier copy committed under the old descriptor, every key has a version of this transaction,
                // and the next request finds it (rule 7).
                Ok(Sent::Rerouted) => {}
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
                Err(error) => return self.after_failure(&first, error).await.map(Some),
            }
        }
    }

    /// A delayed copy could still commit, so a key is fenced before the failure is reported (rule 3).
    pub(super) fn after_failure<'a>(&'a self, key: &'a Key, error: KvError) -> BoxFuture<'a, TxnResult<Timestamp>> {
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
