//! Operational faults: nodes join, are drained and decommissioned, and lose their disks.
//!
//! Three replicas survive the loss of one, so a seed has at most one permanent loss: a disk, a block or a row.

use std::sync::atomic::Ordering;
use std::time::Duration;

use keyspace::{IndexId, NodeId, TableId, Timestamp, TxnId, index_span};
use rpc::cluster::{ClusterReply, ClusterRequest, ClusterState, NodeMode};
use storage::Batch;
use storage::memory::Faults as DiskFaults;

use super::Saboteur;
use crate::Random;
use crate::cluster::DISK_BYTES;

/// A table that no workload reads, so only a consistency check can notice a row in it.
const UNREAD_TABLE: TableId = TableId(999_999);

impl Saboteur {
    /// Stops the node gracefully, and starts it again.
    pub(super) async fn restart(&self, node: usize, random: &mut Random) {
        if let Some(running) = self.cluster.node(node) {
            let Some(gateway) = self.cluster.gateways().get(node) else { return };
            let host = gateway.host.clone();
            // Its process ends even if the caller has stopped waiting.
            let stop = async move {
                running.stop().await;
                host.crash();
            };
            gateway.run(stop).await;
        }
        self.crash(&[node], random).await;
    }

    pub(super) async fn drain(&self, node: usize, random: &mut Random) {
        let Some(id) = self.cluster.id(node) else { return };
        self.set_mode(id, NodeMode::Draining { life: Timestamp::ZERO }).await;
        self.last(random, 500, 4_000).await;
        if random.chance(0.5) { self.restart(node, random).await } else { self.set_mode(id, NodeMode::Active).await }
    }

    /// As soon as the node is reported empty, its disk is wiped and a new node joins. If that takes too long, it is
    /// recommissioned in the middle of the moves.
    pub(super) async fn decommission(&self, node: usize, random: &mut Random) {
        let Some(id) = self.cluster.id(node) else { return };
        self.set_mode(id, NodeMode::Decommissioning).await;
        let is_empty = |cluster_state: ClusterState| {
            cluster_state.ranges.iter().flat_map(|range| &range.descriptor.replicas).all(|replica| replica.node != id)
        };
        for _ in 0..random.between(10, 100) {
            self.last(random, 200, 200).await;
            if self.cluster.cluster_state().is_some_and(is_empty) && self.take_the_loss() {
                return self.replace(node, random).await;
            }
        }
        self.set_mode(id, NodeMode::Active).await;
    }

    pub(super) async fn lose_disk(&self, node: usize, random: &mut Random) {
        let id = self.cluster.id(node);
        self.replace(node, random).await;
        if let Some(id) = id {
            self.set_mode(id, NodeMode::Decommissioning).await;
        }
    }

    async fn replace(&self, node: usize, random: &mut Random) {
        self.cluster.wipe(node);
        self.last(random, 0, 3_000).await;
        self.cluster.revive(node);
    }

    pub(super) fn spoil_a_block(&self, node: usize, random: &mut Random) {
        let faults = DiskFaults { corrupt_read: Some(random.between(1, 200)), ..DiskFaults::default() };
        self.cluster.set_disk_faults(node, faults);
    }

    pub(super) fn add_a_stray_row(&self, node: usize) {
        let (mut batch, key) = (Batch::new(), index_span(UNREAD_TABLE, IndexId::PRIMARY).start);
        mvcc::put_version(&mut batch, &key, Timestamp(1), TxnId(1), Some(b"stray"), false);
        self.cluster.write_behind_its_back(node, &batch);
    }

    /// Another program fills the disk for a while.
    pub(super) async fn low_disk(&self, node: usize, random: &mut Random) {
        self.cluster.set_free_bytes(node, random.below(DISK_BYTES / 16));
        self.last(random, 1_500, 8_000).await;
        self.cluster.set_free_bytes(node, DISK_BYTES);
    }

    /// Starves the process of processor time.
    pub(super) async fn starve(&self, node: usize, random: &mut Random) {
        let until = self.world.elapsed() + Duration::from_millis(random.between(1_000, 8_000));
        let wait_ms_max = random.between(50, 1_500);
        while self.world.elapsed() < until {
            self.cluster.pause(node);
            self.last(random, 10, wait_ms_max).await;
            self.cluster.resume(node);
            self.last(random, 1, 10).await;
        }
    }

    pub(super) async fn long_steps(&self, node: usize, random: &mut Random) {
        let (share, longest) =
            (random.between(1, 30) as f64 / 1_000.0, Duration::from_millis(random.between(50, 3_000)));
        self.cluster.set_long_steps(node, Some((share, longest)));
        self.last(random, 1_000, 8_000).await;
        self.cluster.set_long_steps(node, None);
    }

    pub(super) async fn new_address(&self, node: usize, random: &mut Random) {
        let nodes = if random.chance(0.25) { (0..self.cluster.len()).collect() } else { vec![node] };
        nodes.iter().for_each(|node| self.cluster.change_address(*node));
        self.crash(&nodes, random).await;
    }

    /// Claims the one permanent loss that a run may have. Returns false if it is not allowed now.
    pub(super) fn take_the_loss(&self) -> bool {
        self.may_lose.swap(false, Ordering::Relaxed)
    }

    /// The operator's cleanup after the faults: running nodes serve again, and those that lost their disks are
    /// decommissioned.
    pub async fn expire_drains(&self) {
        let Some(ClusterReply::NodeModes { modes }) = self.ask(ClusterRequest::NodeModes).await else { return };
        let lost = self.cluster.lost();
        for status in modes.iter().filter(|status| !lost.contains(&status.node)) {
            self.set_mode(status.node, NodeMode::Active).await;
        }
        for node in lost {
            if !modes.iter().any(|status| (status.node, status.mode) == (node, NodeMode::Decommissioning)) {
                self.set_mode(node, NodeMode::Decommissioning).await;
            }
        }
    }

    async fn set_mode(&self, node: NodeId, mode: NodeMode) {
        let _may_be_lost = self.ask(ClusterRequest::SetNodeMode { node, mode }).await;
    }

    /// Sends a request to the leader of the system range, through any node that accepts clients.
    pub(crate) async fn ask(&self, request: ClusterRequest) -> Option<ClusterReply> {
        let (node, running) = self.cluster.nodes().find(|(node, _)| self.cluster.gateways().get(*node).is_some())?;
        let leader = running.placement().leader().clone();
        self.cluster.run_on(node, async move { leader.ask(|| request.clone()).await.ok() }).await?
    }
}
