//! Consistency checks, which compare the state of all replicas of a range.
//!
//! ```text
//!   leader:  metadata "compared" = id ──► log ──► every replica checksums its state at this entry, in the background
//!            Comparison { id } to each ◄── its checksum
//!            MarkDamaged to one that differs from a majority; several are removed through the log
//! ```
//!
//! A replica that differs, or cannot read its state, is quarantined permanently. A durable marker records that
//! ([`state`](crate::format::state)), the node reports it, and placement replaces the replica
//! (`placement/replicas.rs`).
//!
//! A replica of a release without consistency checks stores the metadata key like any other, and does not respond.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Backoff, probe};
use futures::future::join_all;
use keyspace::RangeId;
use rpc::range::{AdminReply, AdminRequest, RangeBody, RangeReply, RangeRequest, ReplicaDescriptor, ReplicaRole};
use rpc::{KvError, KvResult, Request, Response};

use super::Evaluation;
use crate::format::command::{Body, MetadataChange};
use crate::input::Input;
use crate::proposal::Held;
use crate::replica::Replica;
use crate::replica::checksums::{COMPARED, ChecksumRequest, Comparison};
use crate::shared::Shared;

/// How long a replica may take to compute its checksum.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The consecutive polls that a replica may leave unanswered, which take a few seconds.
const SILENCE_MAX: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The attempts to remove divergent replicas, and the pause between them. After that they stay until the next check.
const REMOVAL_TRIES: u32 = 40;
const REMOVAL_PAUSE: Duration = Duration::from_millis(250);
/// Starts a consistency check, or reports its progress.
pub async fn compare(request: &Evaluation<'_>, id: u64) -> KvResult<AdminReply> {
    request.admit().await?;
    match request.replica.comparisons.look(id) {
        Some(None) => return Ok(AdminReply::Comparing),
        Some(Some(outcome)) => {
            let Comparison { agree, differ, silent } = outcome?;
            return Ok(AdminReply::Compared { agree, differ, silent });
        }
        None => {}
    }
    let (shared, replica) = (request.shared.clone(), request.replica.clone());
    request.shared.env.spawn("comparison", async move {
        let outcome = Checker { shared: &shared }.compare_replicas(replica.range).await;
        replica.comparisons.end(id, outcome);
    });
    Ok(AdminReply::Comparing)
}

/// Runs a consistency check from the range's leader.
pub struct Checker<'c> {
    pub shared: &'c Arc<Shared>,
}

impl Checker<'_> {
    /// Compares the replicas of a range that is led here. Each of them reads the whole range.
    ///
    /// # Errors
    /// The errors of any write. `Corrupt` if replicas differ and no majority agrees, or if several differ and their
    /// removal is not confirmed.
    pub async fn compare_replicas(&self, range: RangeId) -> KvResult<Comparison> {
        let request = Evaluation::local(self.shared, range)?;
        let replica = request.replica.clone();
        let _turn = replica.comparisons.turn.lock().await;
        let ticket = request.admit().await?;
        let id = self.shared.env.random_u64();
        let value = Bytes::from(ChecksumRequest { id }.encode());
        let body = Body::Metadata { name: Bytes::from_static(COMPARED), change: MetadataChange::Put(value) };
        let encoded = body.encode(ticket.term, ticket.epoch);
        request.send_proposal(&ticket, encoded, Held::default(), Input::propose).await?;
        let replicas = request.replica.descriptor().replicas.clone();
        let ask = |replica: ReplicaDescriptor| async move { (replica, self.checksum_of(range, replica, id).await) };
        let responses = join_all(replicas.into_iter().map(ask)).await;
        let Some(comparison) = classify(&responses) else {
            return Err(KvError::Corrupt { what: format!("{range} differs from replica to replica: {responses:?}") });
        };
        let why = "its data differs from that of the other replicas";
        for (replica, _) in responses.iter().filter(|(replica, _)| comparison.differ.contains(&replica.replica)) {
            probe!("replica_checksum_differed");
            tracing::error!(%range, replica = %replica.replica, node = %replica.node, why, "a replica is damaged");
            if comparison.differ.len() == 1 {
                let mark_damaged = AdminRequest::MarkDamaged { replica: replica.replica, why: why.to_owned() };
                let _it_is_found_again_the_next_time = self.ask_replica(range, *replica, mark_damaged).await;
            }
        }
        if comparison.differ.len() > 1 {
            self.remove_divergent(&replica, &comparison).await?;
        }
        Ok(comparison)
    }

    /// Removes several divergent replicas through the log, under a leader with the correct data. Quarantining them at
    /// once could lose the quorum: a learner inherits the damage of its snapshot's sender, and may have been promoted
    /// since the check.
    async fn remove_divergent(&self, replica: &Replica, found: &Comparison) -> KvResult<()> {
        let range = replica.range;
        for _ in 0..REMOVAL_TRIES {
            let descriptor = replica.descriptor();
            let voters = || descriptor.replicas.iter().filter(|member| member.role == ReplicaRole::Voter);
            let Some(sound) = voters().find(|voter| found.agree.contains(&voter.replica)) else { break };
            match voters().find(|voter| Some(voter.node) == replica.leader()) {
                Some(leader) if found.agree.contains(&leader.replica) => {
                    let removal = AdminRequest::ChangeReplicas { add: Vec::new(), remove: found.differ.clone() };
                    if self.ask_replica(range, *leader, removal).await.is_ok() {
                        return Ok(());
                    }
                }
                Some(leader) => {
                    let transfer = AdminRequest::TransferLeader { to: sound.node };
                    let _the_next_try_shows = self.ask_replica(range, *leader, transfer).await;
                }
                None => {}
            }
            self.shared.env.sleep(REMOVAL_PAUSE).await;
        }
        let what = format!("several replicas of {range} differ and may still be in use; check it again");
        Err(KvError::Corrupt { what })
    }

    async fn checksum_of(&self, range: RangeId, replica: ReplicaDescriptor, id: u64) -> Option<u64> {
        let env = &self.shared.env;
        let deadline = env.now() + TIMEOUT;
        let (mut backoff, mut silence) = (Backoff::new(PAUSE_MIN, PAUSE_MAX), 0);
        while env.now() < deadline && silence < SILENCE_MAX {
            match self.ask_replica(range, replica, AdminRequest::Comparison { id }).await {
                Ok(AdminReply::Comparison { hash: Some(hash) }) => return Some(hash),
                Ok(_) => silence = 0,
                Err(_) => silence += 1,
            }
            env.sleep(backoff.next_pause()).await;
        }
        None
    }

    /// Sends a request to a specific replica, whether or not it is the leader.
    async fn ask_replica(&self, range: RangeId, to: ReplicaDescriptor, admin: AdminRequest) -> KvResult<AdminReply> {
        let epoch = self.shared.replica(range).ok_or(KvError::RangeNotFound { range })?.descriptor().epoch;
        let request = RangeRequest { range, epoch, body: RangeBody::Admin(admin) };
        let unavailable = |why: String| KvError::Unavailable { range, why };
        let call = self.shared.network.call(to.node, Request::Range(request));
        let response = match self.shared.env.timeout(self.shared.env.knobs().rpc_timeout, call).await {
            Some(Ok(Response::Range(response))) => response,
            Some(Ok(Response::Cluster(_))) => Err(unavailable("unexpected kind of response".to_owned())),
            Some(Err(error)) => Err(unavailable(error.to_string())),
            None => Err(unavailable(format!("{} did not answer in time", to.node))),
        };
        match response? {
            RangeReply::Admin(reply) => Ok(reply),
            other => Err(KvError::NotSupported { what: format!("unexpected response: {other:?}") }),
        }
    }
}

/// Classifies the replicas. `None` if they differ and no majority of the voters agrees.
fn classify(responses: &[(ReplicaDescriptor, Option<u64>)]) -> Option<Comparison> {
    let voters = || responses.iter().filter(|(replica, _)| replica.role == ReplicaRole::Voter);
    let count = |hash: u64| voters().filter(|(_, other)| *other == Some(hash)).count();
    let is_majority = |hash: &u64| count(*hash) * 2 > voters().count();
    let majority = voters().filter_map(|(_, hash)| *hash).find(is_majority);
    let mut known = responses.iter().filter_map(|(_, hash)| *hash);
    let first = known.next();
    if majority.is_none() && known.any(|hash| Some(hash) != first) {
        return None;
    }
    let mut comparison = Comparison::default();
    for (replica, hash) in responses {
        let list = match hash {
            None => &mut comparison.silent,
            Some(_) if majority.is_none() || *hash == majority || env::sabotage("keep_divergent_replicas") => {
                &mut comparison.agree
            }
            Some(_) => &mut comparison.differ,
        };
        list.push(replica.replica);
    }
    Some(comparison)
}

#[cfg(test)]
mod tests {
    use keyspace::{NodeId, ReplicaId};

    use super::*;

    #[test]
    fn a_majority_of_the_voters_is_right() {
        let classify = |voters: &[Option<u64>], learner: Option<u64>| {
            let describe = |(id, hash): (u64, Option<u64>), role| {
                (ReplicaDescriptor { node: NodeId(id), replica: ReplicaId(id), role }, hash)
            };
            let mut responses: Vec<_> =
                (1..).zip(voters).map(|(id, hash)| describe((id, *hash), ReplicaRole::Voter)).collect();
            responses.push(describe((9, learner), ReplicaRole::Learner));
            classify(&responses).map(|found| {
                let ids = |list: Vec<ReplicaId>| list.into_iter().map(|id| id.0).collect::<Vec<_>>();
                (ids(found.agree), ids(found.differ), ids(found.silent))
            })
        };
        assert_eq!(classify(&[Some(1), Some(1), Some(1)], Some(1)), Some((vec![1, 2, 3, 9], vec![], vec![])));
        assert_eq!(classify(&[Some(1), Some(2), Some(1)], Some(3)), Some((vec![1, 3], vec![2, 9], vec![])));
        assert_eq!(classify(&[Some(1), None, Some(1)], None), Some((vec![1, 3], vec![], vec![2, 9])));
        assert_eq!(classify(&[Some(1), None, None], None), Some((vec![1], vec![], vec![2, 3, 9])));
        assert_eq!(classify(&[Some(1), None, Some(2)], None), None, "there is no majority");
        assert_eq!(classify(&[Some(1), None, None], Some(2)), None);
    }
}
