//! Renders the cluster's health in one sentence, and the tables with the details, from this node's knowledge.

pub mod key_labels;
pub mod loads;
mod overview;
pub mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use background::health::Problem;
use keyspace::{Locality, NodeId, SYSTEM_RANGE};
use rpc::cluster::{ClusterState, NodeInfo, NodeMode, NodeModeStatus, RangeSummary};
use rpc::disks::SlowNode;
use rpc::range::ReplicaRole;
use serde_json::{Value, json};

pub use self::overview::placement;
use crate::status::key_labels::KeyLabels;

/// The input of the status page. `silence` is the time since the system range's leader last responded; `None` if never.
pub struct StatusInput<'a> {
    pub cluster_state: &'a ClusterState,
    /// The nodes that are draining or decommissioning.
    pub modes: &'a [NodeModeStatus],
    pub localities: &'a [(NodeId, Locality)],
    /// `cairn.survive = 'region'`.
    pub must_survive_region: bool,
    /// Nodes whose disks are nearly full, and the bytes that are free there.
    pub low_disks: &'a [(NodeId, u64)],
    pub slow_nodes: &'a [SlowNode],
    /// The nodes that use all their cores.
    pub saturated: &'a [NodeId],
    /// Sentences that name the holders of old row versions.
    pub history: Option<String>,
    /// What the health checks have found, ordered by check.
    pub problems: &'a [Problem],
    /// True if an offline recovery has excluded nodes.
    pub is_recovered: bool,
    pub silence: Option<Duration>,
    /// How long this node has got no timestamp, if that is longer than an election takes.
    pub oracle_silence: Option<Duration>,
    pub expiry: Duration,
    /// Why this node does not accept clients.
    pub not_ready: Option<String>,
    pub node: NodeId,
    /// The cluster version.
    pub version: u32,
}

/// Describes the disk of a node that is low on free space, and has `free_bytes`, or is slow.
pub fn disk_problem(node: NodeId, free_bytes: Option<u64>, slow_nodes: &[SlowNode]) -> Option<String> {
    let slow = || slow_nodes.iter().find(|slow| slow.node == node).map(|slow| format!("slow: {}", slow.slowness));
    free_bytes.map(|free| format!("nearly full: {} MiB free", free >> 20)).or_else(slow)
}

/// The nodes of a range's voters that do not respond, if without them it has no quorum.
pub fn missing(range: &RangeSummary, nodes: &[NodeInfo]) -> Vec<NodeId> {
    let is_live = |node: &NodeId| nodes.iter().any(|info| info.node == *node && info.live);
    let voters = range.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    let (live, missing): (Vec<NodeId>, Vec<NodeId>) = voters.map(|voter| voter.node).partition(is_live);
    if live.len() > missing.len() { Vec::new() } else { missing }
}

/// True if the range would not survive the loss of a voter, even with all of them up.
pub fn has_no_redundancy(range: &RangeSummary) -> bool {
    spare(range, |_| true) == 0
}

impl StatusInput<'_> {
    pub fn to_json(&self, labels: &KeyLabels<'_>) -> Value {
        // Ranges without a quorum come first.
        let mut ranges: Vec<&RangeSummary> = self.cluster_state.ranges.iter().collect();
        ranges.sort_by_cached_key(|range| missing(range, &self.cluster_state.nodes).is_empty());
        json!({
            "summary": self.summary(),
            "has_quorum": self.has_quorum(),
            "has_timestamps": self.oracle_silence.is_none(),
            "problems": self.problem_rows(),
            "node": self.node.0,
            "history": self.history,
            "cluster_version": self.version,
            "nodes": self.cluster_state.nodes.iter().map(|info| self.node_row(info)).collect::<Vec<_>>(),
            "ranges": ranges.into_iter().map(|range| self.range_row(range, labels)).collect::<Vec<_>>(),
        })
    }

    /// Whether the system range responds, and a majority of every range's voters.
    fn has_quorum(&self) -> bool {
        self.hears_system_range()
            && self.cluster_state.ranges.iter().all(|range| missing(range, &self.cluster_state.nodes).is_empty())
    }

    fn hears_system_range(&self) -> bool {
        self.silence.is_some_and(|silence| silence < self.expiry)
    }

    pub fn summary(&self) -> String {
        let dead = self.cluster_state.nodes.iter().filter(|info| !info.live);
        let dead = dead.map(|info| info.node.to_string()).collect::<Vec<_>>().join(", ");
        let is_live = |node: NodeId| self.cluster_state.nodes.iter().any(|info| info.node == node && info.live);
        let spares: Vec<i64> = self.cluster_state.ranges.iter().map(|range| spare(range, is_live)).collect();
        let fewest = spares.iter().copied().min().unwrap_or(0);
        if fewest < 0 {
            let (lost, all) = (spares.iter().filter(|spare| **spare < 0).count(), spares.len());
            let part = if lost < all { " in part" } else { "" };
            let missing: BTreeSet<NodeId> =
                self.cluster_state.ranges.iter().flat_map(|range| missing(range, &self.cluster_state.nodes)).collect();
            let missing = missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let responding = self.cluster_state.nodes.iter().filter(|info| info.live).count();
            let cut_off = match 2 * responding <= self.cluster_state.nodes.len() {
                true => format!(
                    " If they are running, the network is congested, or {} is cut off from them: ask one of them.",
                    self.node
                ),
                false => String::new(),
            };
            return format!(
                "Unavailable{part}: no answer from {missing}, and {lost} of {all} ranges have lost their quorum. Start {} of these nodes to go on.{cut_off} If they are permanently lost, read \"Loss of a majority\" in the manual, under \"Recovery\".",
                -fewest
            );
        }
        if !self.hears_system_range() {
            let since = match self.silence {
                Some(silence) => format!("for {} s", silence.as_secs()),
                None => "since it started".into(),
            };
            return format!("No quorum: {} has had no answer from the system range {since}.", self.node);
        }
        if let Some(silence) = self.oracle_silence {
            return format!(
                "Unavailable: {} has had no timestamp for {} s, although the system range has a quorum. Check the nodes' network, disks and processors for overload.",
                self.node,
                silence.as_secs()
            );
        }
        if let Some(why) = &self.not_ready {
            return format!("Not ready: {why}.");
        }
        let note = |info: &NodeInfo| {
            let stuck = self.modes.iter().find(|status| status.node == info.node)?.why_it_stays.as_ref();
            let stuck = stuck.map_or_else(String::new, |why| format!(", but its replicas cannot move: {why}"));
            Some(format!(" {} is {}{stuck}.", info.node, self.mode(info)?))
        };
        let mut modes: String = self.cluster_state.nodes.iter().filter_map(note).collect();
        if !self.saturated.is_empty() {
            let nodes = self.saturated.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            modes.push_str(&format!(" All cores of {nodes} are busy, so statements wait."));
        }
        if self.is_recovered && self.cluster_state.ranges.iter().any(has_no_redundancy) {
            modes.push_str(" Some ranges have had fewer than three voters since the recovery.");
        }
        let (regions, is_exposed) = match self.vital_regions(is_live).as_deref() {
            None => (String::new(), self.must_survive_region),
            Some([]) => (" Would survive the loss of any one region.".to_owned(), false),
            Some(vital) => {
                (format!(" Would not survive the loss of region {}.", vital.join(" or ")), self.must_survive_region)
            }
        };
        let health = match (dead.is_empty(), self.problems.is_empty() && modes.is_empty() && !is_exposed) {
            (true, true) => "Healthy".to_owned(),
            (true, false) => "Working".to_owned(),
            (false, _) => format!("Working without {dead}"),
        };
        // A node with a full disk rejects writes of rows.
        let takes_rows = |node: NodeId| is_live(node) && !self.low_disks.iter().any(|(low, _)| *low == node);
        let spare = self.cluster_state.ranges.iter().map(|range| spare(range, takes_rows)).min().unwrap_or(0);
        let input = match spare {
            ..0 => "Too few nodes have room for new rows.".to_owned(),
            0 if self.cluster_state.nodes.len() == 1 => {
                "One node: start others with --join to survive its loss.".to_owned()
            }
            0 => "Cannot lose a node without losing availability.".to_owned(),
            1 => "Can lose 1 more node without losing data or availability.".to_owned(),
            more => format!("Can lose {more} more nodes without losing data or availability."),
        };
        format!("{health}. {input}{regions}{}{modes}", self.problem_sentences())
    }

    /// The regions without whose nodes a range would have no quorum. `None` unless the cluster has several.
    fn vital_regions(&self, is_live: impl Fn(NodeId) -> bool) -> Option<Vec<&str>> {
        let is_member = |node: NodeId| self.cluster_state.nodes.iter().any(|info| info.node == node);
        let located = self.localities.iter().filter(|(node, _)| is_member(*node));
        let region_of: BTreeMap<NodeId, &str> = located.filter_map(|(node, it)| Some((*node, it.region()?))).collect();
        let regions: BTreeSet<&str> = region_of.values().copied().collect();
        let is_vital = |region: &&str| {
            let remains = |node: NodeId| is_live(node) && region_of.get(&node) != Some(region);
            self.cluster_state.ranges.iter().any(|range| spare(range, remains) < 0)
        };
        (regions.len() > 1).then(|| regions.iter().copied().filter(is_vital).collect())
    }

    /// The first problem of each check, so that many of one kind do not hide the others.
    fn problem_sentences(&self) -> String {
        let of_checks = self.problems.chunk_by(|a, b| a.check == b.check);
        let sentences = |same: &[Problem]| match same.len() - 1 {
            0 => format!(" {}", same[0].text),
            more => format!(" {} Problems of the same kind: {more} more.", same[0].text),
        };
        of_checks.map(sentences).collect()
    }

    fn problem_rows(&self) -> Vec<Value> {
        self.problems.iter().map(|problem| json!({ "check": problem.check.name(), "problem": problem.text })).collect()
    }

    /// The state of a live node that an operator has taken out of service.
    fn mode(&self, info: &NodeInfo) -> Option<&'static str> {
        let status = self.modes.iter().find(|status| status.node == info.node)?;
        let leads = || self.cluster_state.ranges.iter().any(|range| range.leader == Some(info.node));
        match status.mode {
            NodeMode::Draining { .. } if !info.live => None,
            NodeMode::Draining { .. } if status.sessions == Some(0) && !leads() => Some("drained"),
            NodeMode::Active => None,
            NodeMode::Draining { .. } => Some("draining"),
            NodeMode::Decommissioning if self.replicas_on(info.node) == 0 => info.live.then_some("decommissioned"),
            NodeMode::Decommissioning => Some("leaving"),
        }
    }

    fn replicas_on(&self, node: NodeId) -> usize {
        let holds = |range: &&RangeSummary| range.descriptor.replicas.iter().any(|replica| replica.node == node);
        self.cluster_state.ranges.iter().filter(holds).count()
    }

    fn node_row(&self, info: &NodeInfo) -> Value {
        let led = self.cluster_state.ranges.iter().filter(|range| range.leader == Some(info.node)).count();
        let locality = self.localities.iter().find(|(node, _)| *node == info.node).map(|(_, locality)| locality);
        let free_bytes = self.low_disks.iter().find(|(node, _)| *node == info.node).map(|(_, free)| *free);
        json!({
            "node": info.node.0,
            "state": if info.live { self.mode(info).unwrap_or("live") } else { "dead" },
            "silent_ms": info.silent_ms,
            "replicas": self.replicas_on(info.node),
            "leaders": led,
            "sql": info.sql_address,
            "rpc": info.rpc_address,
            "http": info.http_address,
            "locality": locality.filter(|locality| !locality.tiers.is_empty()).map(ToString::to_string),
            "disk": disk_problem(info.node, free_bytes, self.slow_nodes),
        })
    }

    fn range_row(&self, range: &RangeSummary, labels: &KeyLabels<'_>) -> Value {
        let with_role = |role: ReplicaRole| {
            let replicas = range.descriptor.replicas.iter().filter(|replica| replica.role == role);
            replicas.map(|replica| replica.node.0.to_string()).collect::<Vec<_>>().join(",")
        };
        let (start, end) = (range.descriptor.spans.main_start(), range.descriptor.spans.end());
        let missing: Vec<String> = missing(range, &self.cluster_state.nodes).iter().map(ToString::to_string).collect();
        json!({
            "range": range.descriptor.id.0,
            "kind": if range.descriptor.id == SYSTEM_RANGE { "system" } else { "user" },
            "start": start.to_string(),
            "end": end.to_string(),
            "start_name": labels.text(start),
            "end_name": labels.text(end),
            "table": labels.table_name(start),
            "leader": range.leader.map(|node| node.0),
            "voters": with_role(ReplicaRole::Voter),
            "learners": with_role(ReplicaRole::Learner),
            "missing": Some(missing.join(", ")).filter(|missing| !missing.is_empty()),
            "size_bytes": range.size_bytes,
            "epoch": range.descriptor.epoch.to_string(),
        })
    }
}

/// How many of the usable voters a range could lose; negative if they are no quorum.
fn spare(range: &RangeSummary, can: impl Fn(NodeId) -> bool) -> i64 {
    let voters = || range.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    let there = voters().filter(|voter| can(voter.node)).count() as i64;
    there - (voters().count() as i64 / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::testing;
    use keyspace::{RangeId, ReplicaId, Span, TableId};
    use rpc::range::{RangeDescriptor, ReplicaDescriptor};
    use types::Oid;

    fn cluster_state(live: &[bool], voters: &[u64]) -> ClusterState {
        let info = |(index, live): (usize, &bool)| NodeInfo {
            node: NodeId(index as u64 + 1),
            rpc_address: String::new(),
            sql_address: String::new(),
            http_address: String::new(),
            silent_ms: 0,
            live: *live,
        };
        let replica =
            |node: &u64| ReplicaDescriptor { node: NodeId(*node), replica: ReplicaId(*node), role: ReplicaRole::Voter };
        let descriptor = RangeDescriptor {
            id: RangeId(1),
            epoch: Default::default(),
            spans: Span::all().into(),
            replicas: voters.iter().map(replica).collect(),
        };
        let range = RangeSummary { descriptor, leader: None, size_bytes: 0, keys: 0 };
        ClusterState { nodes: live.iter().enumerate().map(info).collect(), ranges: vec![range] }
    }

    fn summary(live: &[bool], voters: &[u64], silence_ms: u64) -> String {
        summary_with(live, voters, silence_ms, &[])
    }

    fn summary_with(live: &[bool], voters: &[u64], silence_ms: u64, low: &[u64]) -> String {
        let low_disks: Vec<(NodeId, u64)> = low.iter().map(|node| (NodeId(*node), 100 << 20)).collect();
        let cluster_state = cluster_state(live, voters);
        let silence = Some(Duration::from_millis(silence_ms));
        StatusInput {
            cluster_state: &cluster_state,
            modes: &[],
            localities: &[],
            must_survive_region: false,
            low_disks: &low_disks,
            slow_nodes: &[],
            saturated: &[],
            problems: crate::checks::machines::full_disks(&low_disks).as_slice(),
            history: None,
            is_recovered: false,
            silence,
            oracle_silence: None,
            expiry: Duration::from_secs(5),
            not_ready: None,
            node: NodeId(1),
            version: 1,
        }
        .summary()
    }

    #[test]
    fn a_range_without_a_quorum_names_the_missing_nodes() {
        let mut cluster_state = cluster_state(&[true, false, false], &[1, 2, 3]);
        let whole = cluster_state.ranges[0].clone();
        cluster_state.ranges[0].descriptor.spans = keyspace::table_span(TableId(1_000)).into();
        cluster_state.ranges.insert(0, whole);
        cluster_state.ranges[0].descriptor.replicas.truncate(1);
        let catalog = testing::catalog(Oid(5), &[], vec![testing::table(Oid(1_000), Oid(2200), "t", &[])]);
        let (silence, expiry) = (Some(Duration::ZERO), Duration::from_secs(5));
        let input = StatusInput {
            cluster_state: &cluster_state,
            modes: &[],
            localities: &[],
            must_survive_region: false,
            low_disks: &[(NodeId(2), 100 << 20)],
            slow_nodes: &[],
            saturated: &[],
            problems: &[],
            history: None,
            is_recovered: false,
            silence,
            oracle_silence: None,
            expiry,
            not_ready: None,
            node: NodeId(1),
            version: 1,
        };
        let json = input.to_json(&KeyLabels::new(&catalog, None));
        assert_eq!(json["has_quorum"], false);
        let ranges = &json["ranges"];
        assert_eq!((&ranges[0]["missing"], &ranges[0]["table"]), (&json!("n2, n3"), &json!("t")), "it comes first");
        assert_eq!((&ranges[1]["missing"], &ranges[1]["table"]), (&Value::Null, &Value::Null));
        let disks = [&json["nodes"][0]["disk"], &json["nodes"][1]["disk"]];
        assert_eq!(disks, [&Value::Null, &json!("nearly full: 100 MiB free")]);

        let four = self::cluster_state(&[true; 4], &[1, 2, 3]);
        let mode = |node| NodeModeStatus { node, mode: NodeMode::Decommissioning, sessions: None, why_it_stays: None };
        let modes = [NodeId(3), NodeId(4)].map(mode);
        let leaving =
            StatusInput { cluster_state: &four, modes: &modes, history: None, not_ready: None, ..input }.summary();
        assert!(leaving.ends_with("n3 is leaving. n4 is decommissioned."), "{leaving}");
        let with_dead = self::cluster_state(&[true, true, false, false], &[1, 2, 3]);
        let leaving =
            StatusInput { cluster_state: &with_dead, modes: &modes, history: None, not_ready: None, ..input }.summary();
        assert!(leaving.ends_with("n3 is leaving."), "{leaving}");

        let busy = StatusInput {
            cluster_state: &four,
            low_disks: &[],
            saturated: &[NodeId(2)],
            history: None,
            not_ready: None,
            ..input
        }
        .summary();
        assert!(busy.starts_with("Working.") && busy.contains("All cores of n2 are busy"), "{busy}");

        let alone = self::cluster_state(&[true], &[1]);
        let recovered = StatusInput { cluster_state: &alone, low_disks: &[], is_recovered: true, ..input }.summary();
        assert!(recovered.starts_with("Working.") && recovered.ends_with("since the recovery."), "{recovered}");
    }

    #[test]
    fn full_disks_are_named() {
        let summary = |low: &[u64]| summary_with(&[true; 3], &[1, 2, 3], 0, low);
        assert_eq!(
            summary(&[3]),
            "Working. Cannot lose a node without losing availability. The disk of n3 is nearly full."
        );
        assert_eq!(
            summary(&[2, 3]),
            "Working. Too few nodes have room for new rows. The disks of n2, n3 are nearly full."
        );
    }

    #[test]
    fn one_sentence_first() {
        assert_eq!(summary(&[true], &[1], 0), "Healthy. One node: start others with --join to survive its loss.");
        assert_eq!(
            summary(&[true; 3], &[1, 2, 3], 0),
            "Healthy. Can lose 1 more node without losing data or availability."
        );
        assert_eq!(
            summary(&[true; 5], &[1, 2, 3, 4, 5], 0),
            "Healthy. Can lose 2 more nodes without losing data or availability."
        );
        assert_eq!(
            summary(&[true, true, false], &[1, 2, 3], 0),
            "Working without n3. Cannot lose a node without losing availability."
        );
        assert_eq!(
            summary(&[true, false, false], &[1, 2, 3], 0),
            "Unavailable: no answer from n2, n3, and 1 of 1 ranges have lost their quorum. Start 1 of these nodes to go on. If they are running, the network is congested, or n1 is cut off from them: ask one of them. If they are permanently lost, read \"Loss of a majority\" in the manual, under \"Recovery\"."
        );
        assert_eq!(
            summary(&[true; 3], &[1, 2, 3], 7000),
            "No quorum: n1 has had no answer from the system range for 7 s."
        );
    }
}
