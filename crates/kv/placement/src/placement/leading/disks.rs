//! The nodes' reports on their disks.

use std::collections::{BTreeMap, BTreeSet};

use env::Mono;
use keyspace::NodeId;
use rpc::cluster::{ClusterReply, ClusterResponse, NodeMode};
use rpc::disks::{DiskReport, SlowNode, Slowness};

use super::{Leading, State, not_a_member};
use crate::placement::Shared;

impl Leading {
    /// Records whether a node's disk is low, and returns all low disks.
    pub fn note_disk(&self, shared: &Shared, node: NodeId, free_bytes: Option<u64>) -> ClusterResponse {
        let mut state = self.state.lock();
        if state.registry.set_low_disk(node, free_bytes).ok_or_else(|| not_a_member(node))? {
            tracing::info!(%node, free_bytes, "the disk status of a node has changed");
            shared.update.notify_one();
        }
        Ok(ClusterReply::LowDisks { nodes: state.registry.low_disks(shared.env.now()).into_iter().collect() })
    }

    /// Like [`Leading::note_disk`], with the speeds of the disks.
    pub fn note_disk_report(&self, shared: &Shared, report: &DiskReport) -> ClusterResponse {
        self.note_disk(shared, report.node, report.free_bytes)?;
        let (mut state, now) = (self.state.lock(), shared.env.now());
        let (in_use, members) = state.nodes_in_use(now);
        let before = state.slow_nodes.list(&in_use, members, now);
        state.slow_nodes.note(report, &in_use, now);
        let slow = state.slow_nodes.list(&in_use, members, now);
        for SlowNode { node, slowness, .. } in slow.iter().filter(|it| before.iter().all(|old| old.node != it.node)) {
            tracing::warn!(%node, why = %slowness, "a node is slow: moving its leaders away");
            shared.update.notify_one();
        }
        Ok(ClusterReply::Disks { low: state.registry.low_disks(now).into_iter().collect(), slow })
    }
}

impl State {
    pub(super) fn slow(&self, now: Mono) -> BTreeMap<NodeId, Slowness> {
        if env::sabotage("lead_while_slow") {
            return BTreeMap::new();
        }
        let (in_use, members) = self.nodes_in_use(now);
        self.slow_nodes.list(&in_use, members, now).into_iter().map(|slow| (slow.node, slow.slowness)).collect()
    }

    /// The live nodes that are not draining, and the count of members that are not decommissioning.
    fn nodes_in_use(&self, now: Mono) -> (BTreeSet<NodeId>, usize) {
        let (nodes, modes) = (self.registry.list(now), self.registry.effective_modes(now));
        let in_use = nodes.iter().filter(|info| info.live && !modes.contains_key(&info.node)).map(|info| info.node);
        let leaving = modes.values().filter(|mode| **mode == NodeMode::Decommissioning).count();
        (in_use.collect(), nodes.len() - leaving)
    }
}
