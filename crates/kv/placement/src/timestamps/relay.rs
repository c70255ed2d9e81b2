//! Relays, through which the nodes of a large cluster share their requests for timestamps (protocol.md, rule 18).
//!
//! ```text
//!   node ── RelayTimestamps ──► the relay of its group ── TimestampsFor ──► oracle
//! ```
//!
//! N nodes form about √N groups, each within one region. The members of a group take turns as its relay. A relay sends its next
//! request when the last one is answered, or after [`knobs::RELAY_PACE`]. So a busy oracle gets about √N requests in that time,
//! however many transactions begin.

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, probe};
use keyspace::{Locality, NodeId, Timestamp};
use rpc::cluster::{ClusterReply, ClusterRequest, TimestampReply};
use rpc::{KvError, KvResult};
use tokio::sync::oneshot;

use super::TIMESTAMPS_MAX;
use crate::{LeaderClient, knobs};

/// How long a member is the relay of its group, by the time in the timestamps.
const TURN: Duration = Duration::from_secs(1);

/// The members of the group of `node`, among these nodes in ascending order. It is empty if `node` is alone or not among them.
pub fn group_of(node: NodeId, nodes: &[NodeId], localities: &[(NodeId, Locality)]) -> Vec<NodeId> {
    let region = |node: NodeId| localities.iter().find(|(known, _)| *known == node).and_then(|(_, it)| it.region());
    let own = region(node);
    let near: Vec<NodeId> = nodes.iter().copied().filter(|other| region(*other) == own).collect();
    let Some(place) = near.iter().position(|other| *other == node) else { return Vec::new() };
    let groups = (near.len() / nodes.len().isqrt()).max(1);
    let group: Vec<NodeId> = near.into_iter().skip(place % groups).step_by(groups).collect();
    if group.len() > 1 { group } else { Vec::new() }
}

/// The member whose turn it is at the time of `latest`.
pub fn relay_at(group: &[NodeId], latest: Timestamp) -> Option<NodeId> {
    let turn = latest.unix_ms() / TURN.as_millis() as u64;
    group.get(turn.checked_rem(group.len() as u64)? as usize).copied()
}

/// This node as a relay.
pub struct Relay {
    env: Env,
    leader: LeaderClient,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Asker>,
    is_served: bool,
}

struct Asker {
    node: NodeId,
    count: u32,
    reply: oneshot::Sender<KvResult<TimestampReply>>,
}

impl Relay {
    pub fn new(env: Env, leader: LeaderClient) -> Relay {
        Relay { env, leader, queue: Mutex::default() }
    }

    /// Up to [`TIMESTAMPS_MAX`] consecutive timestamps that are issued after this call began.
    pub async fn fetch(self: &Arc<Self>, node: NodeId, count: u32) -> KvResult<TimestampReply> {
        let (reply, response) = oneshot::channel();
        let starts = {
            let mut queue = self.queue.lock();
            queue.waiting.push(Asker { node, count, reply });
            !std::mem::replace(&mut queue.is_served, true)
        };
        if starts {
            self.env.spawn("timestamp relay", self.clone().serve());
        }
        response.await.unwrap_or(Err(KvError::OracleUnavailable))
    }

    async fn serve(self: Arc<Self>) {
        while let Some(askers) = self.next_batch() {
            let mut request = Box::pin(self.clone().request(askers));
            if self.env.timeout(knobs::RELAY_PACE.get(), &mut request).await.is_none() {
                self.env.spawn("slow timestamp request", request);
            }
        }
    }

    /// `None` ends the task that serves the queue.
    fn next_batch(&self) -> Option<Vec<Asker>> {
        let (mut queue, mut total) = (self.queue.lock(), 0);
        let fitting = queue.waiting.iter().take_while(|asker| {
            total += asker.count;
            total <= TIMESTAMPS_MAX
        });
        let count = fitting.count();
        queue.is_served = count > 0;
        queue.is_served.then(|| queue.waiting.drain(..count).collect())
    }

    async fn request(self: Arc<Self>, mut askers: Vec<Asker>) {
        let for_latecomer = if env::sabotage("relay_to_latecomers") { Timestamp::SPACING } else { 0 };
        let count = askers.iter().map(|asker| asker.count).sum::<u32>() + for_latecomer;
        let nodes: Vec<NodeId> = askers.iter().map(|asker| asker.node).collect();
        let request = || ClusterRequest::TimestampsFor { count, nodes: nodes.clone() };
        // The nodes do not wait longer. They search for a new oracle themselves.
        let mut batch = match self.leader.ask_within(super::RELAY_TIMEOUT, request).await {
            Ok(ClusterReply::Timestamps(batch)) if batch.count == count => batch,
            _ => return,
        };
        probe!("timestamps_relayed");
        if for_latecomer > 0 {
            askers.extend(self.queue.lock().waiting.pop_if(|asker| asker.count == for_latecomer));
        }
        for Asker { count, reply, .. } in askers {
            let _gave_up = reply.send(Ok(TimestampReply { count, ..batch }));
            batch.first.0 += u64::from(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn groups(count: u64, localities: &[(NodeId, Locality)]) -> BTreeSet<Vec<u64>> {
        let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let group = |node: &NodeId| group_of(*node, &nodes, localities).iter().map(|member| member.0).collect();
        nodes.iter().map(group).collect()
    }

    #[test]
    fn groups_are_of_even_size_and_within_a_region() {
        let sizes: Vec<usize> = groups(50, &[]).iter().map(Vec::len).collect();
        assert_eq!(sizes, [8, 7, 7, 7, 7, 7, 7]);
        let regions = [(1, "us"), (2, "us"), (3, "ap")];
        let localities = regions.map(|(node, region)| (NodeId(node), format!("region={region}").parse().unwrap()));
        assert_eq!(groups(9, &localities), [vec![], vec![1, 2], vec![4, 6, 8], vec![5, 7, 9]].into());
    }

    #[test]
    fn the_members_take_turns() {
        let relays = [0, 999, 1_000, 2_000].map(|ms| relay_at(&[NodeId(4), NodeId(6)], Timestamp::new(ms, 0)));
        assert_eq!(relays.map(|relay| relay.unwrap().0), [4, 4, 6, 4]);
        assert_eq!(relay_at(&[], Timestamp::ZERO), None);
    }
}
