//! A long outage of one node, in a cluster that is otherwise healthy.
//!
//! Other faults end within seconds, and a returning node hides whatever was waiting for it. Here the cluster must first serve
//! beside a slow node (`slowdown.rs`), recover from a slowdown of all nodes (`congestion.rs`), and then do without one:
//!
//! 1. A leader fails. If there is a spare node, that happens in the middle of a replica move.
//! 2. The cluster changes. Survivors restart at new addresses, and with two spare nodes a range replaces all its replicas.
//! 3. The node returns and must rejoin the cluster, or it is gone permanently.
//!
//! After each step every range must accept a write, and every running node must get a timestamp, within [`LIMIT`].

mod congestion;
mod slowdown;

use std::time::Duration;

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::cluster::{ClusterRequest, ManualMove};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};

use crate::faults::Saboteur;
use crate::invariant::{check_majority_serves, write_to_range};
use crate::workload::OracleWatch;
use crate::world::spawn;
use crate::{Random, SimCluster, World};

/// It allows for some elections, and for an interrupted merge, which keeps a range frozen for up to 8 s.
const LIMIT: Duration = Duration::from_secs(15);
/// The time for a restarted node to find the cluster and catch up.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than leaders repeat the notice of a removal.
const REMOVAL_NOTICE_EXPIRY: Duration = Duration::from_secs(32);
const POLL: Duration = Duration::from_millis(100);
/// The pause between the writes to a range whose replica moves, and the most writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
const WRITES_MAX: usize = 600;

pub struct Outage<'r> {
    pub world: &'r World,
    pub cluster: &'r SimCluster,
    pub saboteur: &'r Saboteur,
    pub oracle: &'r OracleWatch,
    pub random: Random,
}

impl Outage<'_> {
    /// The cluster must be whole, and have three nodes or more. Returns `None` if it ends early, at a violation.
    pub async fn run(mut self) -> Option<()> {
        let spare_nodes = self.cluster.len() - 3;
        let range = self.choose_range();
        if spare_nodes > 0 {
            self.begin_a_move(range).await;
        }
        let failed = self.leader_of(range).map_or(0, |(node, _)| node);
        let survivors: Vec<usize> = (0..self.cluster.len()).filter(|node| *node != failed).collect();
        self.fail(failed, &survivors);
        self.check_service().await?;

        let moving = [0, 1, survivors.len()][self.random.below(3) as usize];
        for node in &survivors[..moving] {
            self.cluster.change_address(*node);
            self.restart(*node).await?;
        }
        if self.random.chance(0.3) {
            self.cluster.scrap(failed);
            return Some(());
        }
        if spare_nodes > 1 {
            self.replace_all_replicas(range, self.cluster.id(failed)).await;
        }
        self.cluster.network().heal();
        self.restart(failed).await
    }

    fn choose_range(&mut self) -> RangeId {
        let ranges = self.cluster.cluster_state().unwrap_or_default().ranges;
        let any = self.random.pick(&ranges).map(|range| range.descriptor.id);
        any.filter(|_| self.random.chance(0.6)).unwrap_or(SYSTEM_RANGE)
    }

    /// Either the process ends, and connections are refused, or the whole machine falls silent.
    fn fail(&mut self, node: usize, survivors: &[usize]) {
        self.world.milestone(format!("the outage of node {} begins", node + 1));
        self.cluster.crash(node);
        if self.random.chance(0.5) {
            for survivor in survivors {
                self.cluster.network().cut(self.cluster.address(*survivor), self.cluster.address(node));
            }
        }
    }

    /// Returns just after the leader has applied a membership change. Followers hear of that together with later entries.
    async fn begin_a_move(&mut self, range: RangeId) {
        let Some((leader, before)) = self.leader_of(range) else { return };
        let Some(follower) = before.replicas.iter().find(|it| Some(it.node) != self.cluster.id(leader)) else { return };
        self.request_move(&before, follower.node).await;
        self.cluster.network().set_bursts(Some(8 * WRITE_INTERVAL));
        // The first change adds a learner, and the second exchanges the voters.
        let wanted = before.epoch.config + self.random.between(1, 2);
        for _ in 0..WRITES_MAX {
            let is_applied = self.leader_of(range).is_some_and(|(_, now)| now.epoch.config >= wanted);
            let (cluster, key) = (self.cluster.clone(), before.spans.start().clone());
            spawn(async move {
                write_to_range(&cluster, &key).await;
            });
            self.world.sleep(WRITE_INTERVAL).await;
            if is_applied {
                break;
            }
        }
        self.cluster.network().set_bursts(None);
    }

    /// Moves the range until it has no replica that the failed node knows. It stops early if placement decides
    /// otherwise.
    async fn replace_all_replicas(&self, range: RangeId, failed: Option<NodeId>) {
        let Some((_, before)) = self.leader_of(range) else { return };
        let is_old = |it: &&ReplicaDescriptor| before.replicas.iter().any(|old| old.replica == it.replica);
        for _ in 0..30 {
            if let Some((_, now)) = self.leader_of(range) {
                let old = now.replicas.iter().filter(is_old);
                let Some(next) = old.min_by_key(|it| (it.role != ReplicaRole::Voter, Some(it.node) != failed)) else {
                    self.world.milestone(format!("{range} has replaced all its replicas"));
                    return self.world.sleep(REMOVAL_NOTICE_EXPIRY).await;
                };
                self.request_move(&now, next.node).await;
            }
            self.world.sleep(10 * POLL).await;
        }
    }

    /// Asks for a move to a running node that has no voter of the range, and prefers one that has a learner.
    async fn request_move(&self, range: &RangeDescriptor, from: NodeId) {
        let role_on = |node: &NodeId| range.replicas.iter().find(|it| it.node == *node).map(|it| it.role);
        let free =
            self.cluster.nodes().map(|(_, node)| node.id()).filter(|node| role_on(node) != Some(ReplicaRole::Voter));
        if let Some(to) = free.min_by_key(|node| role_on(node).is_none()) {
            self.saboteur
                .ask(ClusterRequest::Move { range: range.id, manual_move: ManualMove::Replica { from, to } })
                .await;
        }
    }

    async fn restart(&self, node: usize) -> Option<()> {
        self.cluster.crash(node);
        self.cluster.revive(node);
        let deadline = self.world.elapsed() + REJOIN_TIMEOUT;
        while self.cluster.gateways().get(node).is_none() {
            if self.world.elapsed() > deadline {
                self.world.violation(
                    "rejoins",
                    format!("node {} does not become ready: {}", node + 1, self.cluster.describe()),
                );
                return None;
            }
            self.world.sleep(POLL).await;
        }
        self.check_service().await
    }

    async fn check_service(&self) -> Option<()> {
        check_majority_serves(self.world, self.cluster, LIMIT).await;
        self.check_timestamps().await
    }

    async fn check_timestamps(&self) -> Option<()> {
        for node in 0..self.cluster.len() {
            let Some(gateway) = self.cluster.gateways().get(node) else { continue };
            let began = self.world.elapsed();
            if !self.oracle.fetch(node, &gateway).await || self.world.elapsed() - began > LIMIT {
                self.world.violation("majority_serves", format!("node {} gets no timestamp", node + 1));
            }
        }
        self.world.violations().is_empty().then_some(())
    }

    fn leader_of(&self, range: RangeId) -> Option<(usize, RangeDescriptor)> {
        let statuses = self.cluster.nodes().filter_map(|(number, node)| Some((number, node.store().status(range)?)));
        let leaders = statuses.filter(|(_, status)| status.is_leader);
        leaders.max_by_key(|(_, status)| status.term).map(|(number, status)| (number, status.descriptor))
    }
}
