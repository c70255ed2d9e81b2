//! Whether load balancers and rolling restarts may rely on this node, and the log of lost quorums.

use std::collections::BTreeSet;
use std::time::Duration;

use keyspace::{NodeId, RangeId};
use monitor::proto::EventKind;
use rpc::cluster::RangeSummary;
use rpc::disks::Slowness;

use super::Node;
use crate::quorum::{Replication, has_majority, name_ranges, voters};
use crate::status::missing;

/// Tracks whether the leaders have seen this process catch up. The store cannot tell by itself: it knows neither the
/// replicas that it has yet to receive, nor how far behind one is that needs a snapshot.
pub(super) struct Arrival {
    is_complete: bool,
    /// The ranges in which this node's voter has been behind at every check, since the first one or since it had no state. A burst
    /// of writes does not add any.
    behind: Option<BTreeSet<RangeId>>,
}

impl Arrival {
    /// A node that `is_new` has missed nothing, because its replicas become voters only when they have caught up.
    pub fn new(is_new: bool) -> Arrival {
        Arrival { is_complete: false, behind: is_new.then(BTreeSet::new) }
    }
}

impl Node {
    /// Stricter than [`Node::ready`]: the node also reaches a quorum of the system range, gets timestamps, has its data, and
    /// is not slow. An ordinary election changes none of that.
    pub async fn health(&self) -> Result<(), String> {
        self.ready()?;
        self.0.quorums.check_system_range().await?;
        if let Some(silence) = self.oracle_silence().await {
            return Err(format!("the timestamp oracle has not responded for {} s", silence.as_secs()));
        }
        match self.0.store.replicas_catching_up() {
            0 => self.check_arrival().await?,
            count => return Err(format!("replicas on this node that have not caught up with a leader yet: {count}")),
        }
        // A slow node turns clients away only while the others have every quorum, and so are ready in its place.
        match self.slowness() {
            Some(slowness) if self.may_stop().await.is_ok() => Err(format!("this node is slow: {slowness}")),
            Some(_) | None => Ok(()),
        }
    }

    /// How long this node has got no timestamp, if that is longer than an election takes. Even an idle node asks for one every few
    /// seconds, to poll for jobs.
    pub(super) async fn oracle_silence(&self) -> Option<Duration> {
        let (env, timestamps) = (&self.0.env, self.0.placement.timestamps());
        let silence = || Some(timestamps.unanswered_for()).filter(|silence| *silence >= env.knobs().node_expiry);
        silence()?;
        // The oracle may have come back since the last request.
        env.timeout(env.knobs().node_heartbeat, timestamps.fresh()).await;
        silence()
    }

    /// Why this node counts as slow, if it does.
    pub(super) fn slowness(&self) -> Option<Slowness> {
        let slow_nodes = self.0.contact.slow_nodes(self.0.env.now());
        slow_nodes.iter().find(|slow| slow.node == self.id()).map(|slow| slow.slowness)
    }

    /// Fails if a range would have no quorum without this node.
    pub async fn may_stop(&self) -> Result<(), String> {
        self.0.quorums.check_stop(self.id(), 1).await
    }

    async fn check_arrival(&self) -> Result<(), String> {
        if self.0.arrival.lock().is_complete {
            return Ok(());
        }
        let Replication { state, lagging } = self.0.quorums.replication().await?;
        let at_this_address = state.nodes.iter().filter(|info| info.rpc_address == self.info().rpc_address);
        let replaced: Vec<NodeId> = at_this_address.map(|info| info.node).filter(|node| *node != self.id()).collect();
        // A range that has lost its majority with those nodes cannot be repaired by waiting. Nor can this node replace them
        // where it votes beside them, as it does if it has only taken over their address.
        let awaits_repair = |range: &&RangeSummary| {
            voters(range).any(|voter| replaced.contains(&voter))
                && voters(range).all(|voter| voter != self.id())
                && has_majority(range, |voter| !replaced.contains(&voter))
        };
        let unrepaired: BTreeSet<RangeId> =
            state.ranges.iter().filter(awaits_repair).map(|it| it.descriptor.id).collect();
        if !unrepaired.is_empty() {
            return Err(format!(
                "the previous node at this address is not replaced yet in {}",
                name_ranges(&unrepaired)
            ));
        }
        let mut now_behind: BTreeSet<RangeId> =
            lagging.into_iter().filter(|(_, node)| *node == self.id()).map(|(range, _)| range).collect();
        // A leader counts a snapshot as soon as it is accepted, so the store is asked after the leader. This also finds the
        // ranges that were split off since the first check.
        let own = state.ranges.iter().filter(|range| voters(range).any(|voter| voter == self.id()));
        let without_state: Vec<RangeId> =
            own.map(|range| range.descriptor.id).filter(|range| !self.0.store.has_state(*range)).collect();
        now_behind.extend(&without_state);
        for (damaged, _, _) in self.0.store.defects() {
            now_behind.remove(&damaged);
        }
        let mut arrival = self.0.arrival.lock();
        let behind = arrival.behind.get_or_insert_with(|| now_behind.clone());
        behind.extend(without_state);
        behind.retain(|range| now_behind.contains(range));
        if !behind.is_empty() {
            return Err(format!("this node has not caught up yet in {}", name_ranges(behind)));
        }
        arrival.is_complete = true;
        Ok(())
    }

    /// Completes the arrival even if no client asks for it, runs the health checks, and logs when a quorum is lost or back.
    pub(super) async fn watch_health(self) {
        let watch = async {
            self.until_ready().await;
            let mut was_lost = false;
            loop {
                self.0.env.sleep(2 * self.0.env.knobs().node_heartbeat).await;
                let lost = self.lost_quorum();
                match &lost {
                    Some(why) if !was_lost => {
                        tracing::error!(why, "a quorum is lost");
                        self.0.sql.monitor.events.record(EventKind::Health, true, &format!("A quorum is lost: {why}."));
                    }
                    None if was_lost => {
                        tracing::info!("this node no longer sees a lost quorum");
                        self.0.sql.monitor.events.record(EventKind::Health, false, "The quorum is back.");
                    }
                    Some(_) | None => {}
                }
                was_lost = lost.is_some();
                if self.hears_leader() && self.0.store.replicas_catching_up() == 0 {
                    let _checked_again = self.check_arrival().await;
                }
            }
        };
        let check = async {
            self.until_ready().await;
            self.0.checks.run().await;
        };
        let mut stopping = self.0.stopping.subscribe();
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = watch => {}
            () = check => {}
        }
    }

    /// Only the leader of the system range reports on the other ranges.
    fn lost_quorum(&self) -> Option<String> {
        if self.has_lost_quorum() {
            return Some(
                "the system range does not respond: most of its voters are down, or this node is cut off".into(),
            );
        }
        if self.0.peers.list().iter().all(|info| info.live) {
            return None;
        }
        let state = self.0.placement.cluster_state()?;
        let lost = state.ranges.iter().filter(|range| !missing(range, &state.nodes).is_empty());
        let lost: BTreeSet<RangeId> = lost.map(|range| range.descriptor.id).collect();
        (!lost.is_empty()).then(|| format!("most voters of {} are down", name_ranges(&lost)))
    }
}
