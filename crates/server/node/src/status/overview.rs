//! The status for the console's first page. Its size does not grow with the number of ranges.

use rpc::cluster::{NodeInfo, RangeSummary};
use rpc::range::ReplicaRole;
use serde_json::{Value, json};

use super::{StatusInput, missing};

/// With more ranges the page shows counts instead of each replica.
const MAPPED_RANGES_MAX: usize = 120;

impl StatusInput<'_> {
    pub fn overview(&self) -> Value {
        let (nodes, ranges) = (&self.cluster_state.nodes, &self.cluster_state.ranges);
        let is_dead = |node| !nodes.iter().any(|info| info.node == node && info.live);
        let has_dead_replica = |range: &&RangeSummary| range.descriptor.replicas.iter().any(|it| is_dead(it.node));
        let unavailable = ranges.iter().filter(|range| !missing(range, nodes).is_empty()).count();
        let mapped = if ranges.len() <= MAPPED_RANGES_MAX { &ranges[..] } else { &[] };
        json!({
            "summary": self.summary(),
            "has_quorum": self.has_quorum(),
            "has_timestamps": self.oracle_silence.is_none(),
            "problems": self.problem_rows(),
            "node": self.node.0,
            "nodes": nodes.iter().map(|info| self.node_overview(info)).collect::<Vec<_>>(),
            "ranges": ranges.len(),
            "unavailable": unavailable,
            "degraded": ranges.iter().filter(has_dead_replica).count().saturating_sub(unavailable),
            "size_bytes": ranges.iter().map(|range| range.size_bytes).sum::<u64>(),
            "placement": mapped.iter().map(placement).collect::<Vec<_>>(),
        })
    }

    fn node_overview(&self, info: &NodeInfo) -> Value {
        let is_held = |range: &&RangeSummary| range.descriptor.replicas.iter().any(|it| it.node == info.node);
        let mut row = self.node_row(info);
        row["size_bytes"] =
            self.cluster_state.ranges.iter().filter(is_held).map(|range| range.size_bytes).sum::<u64>().into();
        row
    }
}

/// Where the replicas of a range are.
pub fn placement(range: &RangeSummary) -> Value {
    let with_role = |role: ReplicaRole| -> Vec<u64> {
        range.descriptor.replicas.iter().filter(|it| it.role == role).map(|it| it.node.0).collect()
    };
    json!({
        "range": range.descriptor.id.0,
        "leader": range.leader.map(|node| node.0),
        "voters": with_role(ReplicaRole::Voter),
        "learners": with_role(ReplicaRole::Learner),
        "size_bytes": range.size_bytes,
    })
}
