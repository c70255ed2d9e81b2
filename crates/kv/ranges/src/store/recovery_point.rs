//! A far node's recovery point: a timestamp up to which its replicas have every commit (protocol.md, rule 69).
//!
//! ```text
//!   far node                                     each other node
//!     ── timestamp, the ranges that it votes in ──► close it in those that it leads
//!     ◄──────── each term; a leader's log index ───
//!   each range has a leader's index, and a quorum in no later term
//!   wait for those indexes; store the point
//! ```
//!
//! One request covers all ranges of a node, and wakes none of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use keyspace::{Epoch, NodeId, RangeId, SpanSet, Timestamp};
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::range::{RangeDescriptor, ReplicaRole};
use rpc::{Request, Response};
use storage::{Batch, Durability};

use super::Store;
use crate::evaluate::{Evaluation, close};
use crate::recovery::RecoveryPoint;
use crate::replica::Replica;

/// The limit of each wait: for the other nodes, and for the log.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What one voter says of a range: its term, and its applied index if it leads.
type Standing = (u64, Option<u64>);

/// The result of one attempt to advance the recovery point.
pub struct RecoveryRound {
    pub has_advanced: bool,
    /// The lowest timestamp of an open transaction that closing it could abort.
    pub oldest_writer: Timestamp,
}

fn voters(range: &RangeDescriptor) -> impl Iterator<Item = NodeId> {
    range.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).map(|replica| replica.node)
}

/// The index at which the timestamp is closed. A later leader was elected after the quorum had responded, and so starts above it.
fn closed_index(range: &RangeDescriptor, standings: &[Standing]) -> Option<u64> {
    let (term, index) = standings.iter().filter_map(|(term, index)| Some((*term, (*index)?))).max()?;
    let knowing_no_later = standings.iter().filter(|(other, _)| *other <= term).count();
    (2 * knowing_no_later > voters(range).count()).then_some(index)
}

impl Store {
    pub fn replica_count(&self) -> usize {
        self.shared.all_replicas().len()
    }

    /// Responds to [`ClusterRequest::CloseRanges`].
    pub async fn close_ranges(&self, at: Timestamp, ranges: Vec<(RangeId, Epoch)>) -> Vec<Standing> {
        let shared = &self.shared;
        let close = async |(range, epoch): (RangeId, Epoch)| {
            let Some(replica) = shared.replica(range) else { return (u64::MAX, None) };
            let request = Evaluation { shared, replica, from: shared.node, epoch };
            match close::close_unconfirmed(&request, at).await {
                Some((term, index)) => (term, Some(index)),
                None => (request.replica.leadership.view().term, None),
            }
        };
        join_all(ranges.into_iter().map(close)).await
    }

    /// Tries to make `at`, which was issued before this call, the node's recovery point. `nodes` are the live ones, itself included.
    pub async fn advance_recovery_point(&self, at: Timestamp, nodes: &[NodeId]) -> RecoveryRound {
        let shared = &self.shared;
        let with_descriptor = |replica: Arc<Replica>| (replica.descriptor(), replica);
        let replicas =
            Vec::from_iter(shared.all_replicas().into_iter().filter(|it| it.has_state()).map(with_descriptor));
        let ask = async |node: NodeId| {
            let voted = replicas.iter().map(|(range, _)| range).filter(|range| voters(range).any(|it| it == node));
            let asked: Vec<(RangeId, Epoch)> = voted.map(|range| (range.id, range.epoch)).collect();
            let request = Request::Cluster(ClusterRequest::CloseRanges { at, ranges: asked.clone() });
            match shared.env.timeout(TIMEOUT, shared.network.call(node, request)).await? {
                Ok(Response::Cluster(Ok(ClusterReply::RangesClosed { ranges, oldest_writer }))) => {
                    Some((asked, ranges, oldest_writer))
                }
                _ => None,
            }
        };
        let (mut standings, mut oldest_writer) = (BTreeMap::<RangeId, Vec<Standing>>::new(), Timestamp::MAX);
        for (asked, said, oldest) in join_all(nodes.iter().map(|node| ask(*node))).await.into_iter().flatten() {
            asked.into_iter().zip(said).for_each(|((range, _), said)| standings.entry(range).or_default().push(said));
            oldest_writer = oldest_writer.min(oldest);
        }
        let catch_up = async {
            for (range, replica) in &replicas {
                let index = closed_index(range, standings.get(&range.id)?)?;
                if !env::sabotage("recovery_point_before_apply") {
                    replica.until_applied(index).await;
                }
            }
            let spans: SpanSet = replicas.iter().flat_map(|(range, _)| range.spans.iter().cloned()).collect();
            let mut batch = Batch::new();
            RecoveryPoint { at, spans }.put(&mut batch, shared.cluster_version());
            // The entries up to those indexes are synced in the log, so a point that survives a crash is still true.
            shared.engine.write(&batch, Durability::Logged).ok()
        };
        RecoveryRound { has_advanced: shared.env.timeout(TIMEOUT, catch_up).await.flatten().is_some(), oldest_writer }
    }
}

#[cfg(test)]
mod tests {
    use keyspace::{ReplicaId, Span};
    use rpc::range::ReplicaDescriptor;

    use super::*;

    #[test]
    fn a_deposed_leader_closes_nothing() {
        let voter = |id| ReplicaDescriptor { node: NodeId(id), replica: ReplicaId(id), role: ReplicaRole::Voter };
        let (id, epoch, spans) = (RangeId(2), Epoch { config: 1, span: 1 }, Span::all().into());
        let range = RangeDescriptor { id, epoch, spans, replicas: [1, 2, 3].map(voter).into() };
        assert_eq!(closed_index(&range, &[(4, Some(70)), (4, None)]), Some(70));
        assert_eq!(closed_index(&range, &[(4, Some(70))]), None);
        assert_eq!(closed_index(&range, &[(4, Some(70)), (5, None), (u64::MAX, None)]), None);
        assert_eq!(closed_index(&range, &[(4, Some(70)), (5, Some(72)), (5, None)]), Some(72));
    }
}
