//! Reads the nodes' wall clocks for the oracle, and reports those that are wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{NodeId, Timestamp};
use rpc::KvResult;
use rpc::cluster::{ClusterReply, ClusterRequest};

use super::Shared;
use super::leading::Leading;
use crate::cluster_clock::{Reading, TOLERANCE_MS};
use crate::local_oracle::BOUND;

/// With a longer round trip, the moment at which the clock was read is too uncertain.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(TOLERANCE_MS / 2);

impl Shared {
    /// The time at which the oracle starts a term. The other voters are asked only if this node's clock would move the
    /// timestamps forward, so a failover in a busy cluster does not wait.
    pub(super) async fn starting_time(&self) -> KvResult<Reading> {
        let (own, bound_ms) = (self.oracle.own_clock(), Timestamp(self.range.number(BOUND)?).unix_ms());
        if bound_ms == 0 || env::sabotage("trust_the_own_wall_clock") {
            return Ok(own);
        }
        if own.unix_ms <= bound_ms {
            let earliest_ms = bound_ms.saturating_sub(self.env.knobs().oracle_window.as_millis() as u64);
            return Ok(Reading { unix_ms: own.unix_ms.max(earliest_ms), ..own });
        }
        let (last_known, voters) = (Reading { unix_ms: bound_ms, ..own }, self.range.voters());
        let mut responses: FuturesUnordered<_> = voters.iter().map(|voter| self.read_clock(*voter)).collect();
        let (mut readings, mut time) = (BTreeMap::new(), last_known);
        while !time.agrees_with(own)
            && let Some(response) = responses.next().await
        {
            readings.extend(response);
            time = last_known.median(voters.iter().map(|voter| readings.get(voter).copied()), self.env.now());
        }
        Ok(time)
    }

    /// Keeps the oracle at the voters' time until the term ends.
    pub(super) async fn follow_clocks(&self, leading: Arc<Leading>, mut time: Reading) {
        let (mut wrong, mut previous) = (BTreeSet::new(), time);
        while self.still_leads(&leading) {
            let (voters, readings) = self.read_clocks().await;
            if !self.still_leads(&leading) {
                return;
            }
            let median = time.median(voters.iter().map(|voter| readings.get(voter).copied()), self.env.now());
            // A step forward cannot be undone, so it counts only once a second round has seen it.
            if median.is_ahead_of(std::mem::replace(&mut previous, median)) {
                self.env.sleep(self.env.knobs().node_heartbeat).await;
                continue;
            }
            time = median;
            self.oracle.set_time(time);
            self.report_offsets(time, &readings, &mut wrong);
            self.until_next_round(time).await;
        }
    }

    /// The pause is short if this node's clock differs from `time`, because the other clocks may have stepped too.
    async fn until_next_round(&self, time: Reading) {
        let (knobs, began) = (self.env.knobs(), self.env.now());
        loop {
            self.env.sleep(knobs.node_heartbeat).await;
            if !time.agrees_with(self.oracle.own_clock()) || self.env.now().since(began) >= knobs.node_expiry {
                return;
            }
        }
    }

    /// The nodes whose clocks count, and the readings of all live nodes.
    async fn read_clocks(&self) -> (Vec<NodeId>, BTreeMap<NodeId, Reading>) {
        if env::sabotage("trust_the_own_wall_clock") {
            return (vec![self.node], BTreeMap::from([(self.node, self.oracle.own_clock())]));
        }
        let voters = self.range.voters();
        let nodes = self.peers.list().into_iter().filter(|info| info.live || voters.contains(&info.node));
        let readings = join_all(nodes.map(|info| self.read_clock(info.node))).await;
        (voters, readings.into_iter().flatten().collect())
    }

    async fn read_clock(&self, node: NodeId) -> Option<(NodeId, Reading)> {
        if node == self.node {
            return Some((node, self.oracle.own_clock()));
        }
        let sent_at = self.env.now();
        let response = self.env.timeout(ROUND_TRIP_MAX, self.ask_node(node, ClusterRequest::WallClock)).await?;
        let Ok(ClusterReply::WallClock { unix_ms }) = response else { return None };
        let at = self.env.now();
        // The timeout does not notice a pause of this process, so the round trip is measured too.
        (at.since(sent_at) <= ROUND_TRIP_MAX).then_some((node, Reading { unix_ms, at }))
    }

    /// `wrong` has the nodes that were reported before.
    fn report_offsets(&self, time: Reading, readings: &BTreeMap<NodeId, Reading>, wrong: &mut BTreeSet<NodeId>) {
        for (node, reading) in readings {
            if reading.agrees_with(time) {
                wrong.remove(node);
            } else if wrong.insert(*node) {
                let offset_ms = reading.distance_ms(time);
                tracing::warn!(%node, offset_ms, "the wall clock of a node differs from the cluster's time");
            }
        }
        let largest = readings.values().map(|reading| reading.distance_ms(time)).max();
        self.clock_offset_ms.store(largest.unwrap_or(0), Ordering::Relaxed);
    }
}
