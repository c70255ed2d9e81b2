//! Operator commands (`CALL cairn.…`, `cairn node`, `cairn range`), executed by the leader of the system range or of
//! the range itself.

use std::collections::BTreeSet;
use std::time::Duration;

use keyspace::{NodeId, RangeId, ReplicaId, SYSTEM_RANGE};
use maintenance::collect_now::Collection;
use peers::Operation;
use rpc::KvError;
use rpc::cluster::{ClusterReply, ClusterRequest, ManualMove, NodeMode, NodeModeStatus, RangeSummary};
use rpc::range::{AdminReply, AdminRequest, RangeBody, RangeDescriptor, RangeReply};
use sql::{SqlError, SqlResult};

use crate::status::view::ClusterSight;

/// How long a leader may take to move.
const LEADER_MOVE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// A drain outlasts the few heartbeats after an election or a restart in which voters are not reported as caught up.
const DRAIN_CHECKS: u32 = 10;
const UNSAFE_DRAIN: &str = "Wait until the other nodes are ready and not drained. To accept the outage, use --force or cairn.force_drain_node.";

impl ClusterSight {
    pub(crate) async fn carry_out(&self, operation: Operation) -> SqlResult<String> {
        match operation {
            Operation::SplitRange { range } => self.split_range(RangeId(range)).await,
            Operation::MergeRange { range } => self.merge_range(RangeId(range)).await,
            Operation::CheckRange { range } => self.check_range(RangeId(range)).await,
            Operation::CollectGarbage { caller } => {
                let collection = Collection {
                    env: &self.env,
                    leader: self.placement.leader(),
                    network: &*self.network,
                    peers: &self.peers,
                    up_to: caller.start().before(),
                };
                collection.run().await
            }
            Operation::MoveLeader { range, node } => self.move_leader(RangeId(range), NodeId(node)).await,
            Operation::MoveReplica { range, from, to } => {
                let (range, from, to) = (RangeId(range), NodeId(from), NodeId(to));
                self.ask(ClusterRequest::Move { range, manual_move: ManualMove::Replica { from, to } }).await?;
                Ok(format!("the replica of {range} is moving from {from} to {to}"))
            }
            Operation::DrainNode { node, force } => self.drain(NodeId(node), force).await,
            Operation::DecommissionNode { node } => {
                self.others_must_serve(NodeId(node)).await?;
                self.set_mode(NodeId(node), NodeMode::Decommissioning).await?;
                Ok(format!("{} is being decommissioned: its replicas are moving to other nodes", NodeId(node)))
            }
            Operation::UndrainNode { node } => self.undrain(NodeId(node)).await,
            Operation::RecommissionNode { node } => self.activate(NodeId(node)).await,
        }
    }

    async fn drain(&self, node: NodeId, force: bool) -> SqlResult<String> {
        let refusal = |why: String| SqlError::new("55000", why).with_hint(UNSAFE_DRAIN);
        // A drain would replace that mode, and the node would count as a member again.
        if self.is_decommissioning(node).await? {
            return self.require_empty(node).await.map(|()| format!("{node} is decommissioned, and needs no drain"));
        }
        self.others_must_serve(node).await?;
        if !force {
            self.quorums.check_stop(node, DRAIN_CHECKS).await.map_err(refusal)?;
        }
        self.set_mode(node, NodeMode::Draining { life: Default::default() }).await?;
        // Of two concurrent drains, at least one sees the other now.
        if !force
            && self.quorums.drained().await != Ok(vec![node])
            && let Err(why) = self.quorums.check_stop(node, DRAIN_CHECKS).await
        {
            self.set_mode(node, NodeMode::Active).await?;
            return Err(refusal(why));
        }
        Ok(format!("{node} is being drained until its process ends"))
    }

    /// A script that drains and undrains each node in turn must not bring back one that was removed.
    async fn undrain(&self, node: NodeId) -> SqlResult<String> {
        if self.is_decommissioning(node).await? {
            return self.require_empty(node).await.map(|()| format!("{node} is decommissioned, and stays so"));
        }
        self.activate(node).await
    }

    async fn activate(&self, node: NodeId) -> SqlResult<String> {
        self.set_mode(node, NodeMode::Active).await?;
        // A node whose address another one has taken is decommissioned, whatever its own mode is.
        if self.is_decommissioning(node).await? {
            return Err(SqlError::new("55000", format!("{node} has been replaced by another node at its address")));
        }
        Ok(format!("{node} accepts sessions and replicas again"))
    }

    async fn is_decommissioning(&self, node: NodeId) -> SqlResult<bool> {
        Ok(self.node_modes().await?.iter().any(|it| (it.node, it.mode) == (node, NodeMode::Decommissioning)))
    }

    async fn require_empty(&self, node: NodeId) -> SqlResult<()> {
        let ranges = self.cluster_state().await?.ranges;
        if ranges.iter().flat_map(|range| &range.descriptor.replicas).all(|replica| replica.node != node) {
            return Ok(());
        }
        Err(SqlError::new("55000", format!("{node} is being decommissioned"))
            .with_hint("Wait until its replicas have moved, or recommission it first."))
    }

    async fn split_range(&self, range: RangeId) -> SqlResult<String> {
        if range == SYSTEM_RANGE {
            return Err(SqlError::not_supported("a split of the system range"));
        }
        let start = self.range(range).await?.descriptor.spans.start().clone();
        let measured = self.txn.ask(&start, RangeBody::Admin(AdminRequest::Measure)).await.map_err(failed)?;
        let RangeReply::Admin(AdminReply::Measured { bytes, middle, .. }) = measured else {
            return Err(SqlError::new("XX000", "unexpected kind of response from a range"));
        };
        let Some(at) = middle else {
            return Err(SqlError::new("55000", format!("{range} has fewer than two rows: there is nothing to split")));
        };
        if self.txn.is_constrained(&at)? {
            return Err(SqlError::not_supported("a manual split of a table with constraints")
                .with_detail("The bounds of ranges are stored outside the constraints."));
        }
        self.txn.split_and_keep_at(at.clone()).await?;
        self.placement.note(range, format!("split at {at}"), format!("an operator splits it, at {bytes} bytes"));
        Ok(format!("{range} is split at {at}"))
    }

    async fn merge_range(&self, range: RangeId) -> SqlResult<String> {
        let start = self.range(range).await?.descriptor.spans.start().clone();
        let (left, right) = self.merges.merge_with_next(&start).await.map_err(failed)?;
        self.placement.note(left.id, format!("merged with {}", right.id), "an operator merged them".to_owned());
        Ok(format!("{} was merged with {}", left.id, right.id))
    }

    /// Runs a consistency check, which reads the whole range on every replica.
    async fn check_range(&self, range: RangeId) -> SqlResult<String> {
        let RangeDescriptor { spans, replicas, .. } = self.range(range).await?.descriptor;
        let id = self.env.random_u64();
        let (agree, differ, silent) = loop {
            let request = RangeBody::Admin(AdminRequest::Compare { id });
            match self.txn.ask(spans.start(), request).await.map_err(failed)? {
                RangeReply::Admin(AdminReply::Compared { agree, differ, silent }) => break (agree, differ, silent),
                RangeReply::Admin(AdminReply::Comparing) => self.env.sleep(PAUSE).await,
                _ => return Err(SqlError::new("XX000", "unexpected kind of response from a range")),
            }
        };
        let nodes = |list: &[ReplicaId]| {
            let those = replicas.iter().filter(|known| list.contains(&known.replica));
            let nodes: BTreeSet<NodeId> = those.map(|known| known.node).collect();
            nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        let mut found = match agree.len() {
            1 => format!("{range} can be read on {}", nodes(&agree)),
            _ => format!("{range} is the same on {}", nodes(&agree)),
        };
        if !differ.is_empty() {
            found += &format!("; it differs on {}: quarantined there, and being replaced", nodes(&differ));
            let why = "its data differs from that of the majority".to_owned();
            self.placement.note(range, format!("the replica on {} is quarantined", nodes(&differ)), why);
        }
        if !silent.is_empty() {
            found += &format!("; no answer from {}", nodes(&silent));
        }
        Ok(found)
    }

    async fn move_leader(&self, range: RangeId, to: NodeId) -> SqlResult<String> {
        let deadline = self.env.now() + LEADER_MOVE;
        loop {
            self.ask(ClusterRequest::Move { range, manual_move: ManualMove::Leader { on: to } }).await?;
            for _look in 0..10 {
                if self.range(range).await?.leader == Some(to) {
                    return Ok(format!("{range} is led from {to}"));
                }
                self.env.sleep(PAUSE).await;
            }
            if self.env.now() >= deadline {
                let message = format!("the leader of {range} did not move to {to} within {} s", LEADER_MOVE.as_secs());
                return Err(SqlError::new("55000", message)
                    .with_hint("Its replica there may be behind; cairn.placement_log shows what was tried."));
            }
        }
    }

    async fn set_mode(&self, node: NodeId, mode: NodeMode) -> SqlResult<()> {
        self.ask(ClusterRequest::SetNodeMode { node, mode }).await.map(drop)
    }

    async fn node_modes(&self) -> SqlResult<Vec<NodeModeStatus>> {
        match self.ask(ClusterRequest::NodeModes).await? {
            ClusterReply::NodeModes { modes } => Ok(modes),
            _ => Err(SqlError::new("XX000", "unexpected kind of response from the system range")),
        }
    }

    /// The last serving node must keep serving.
    async fn others_must_serve(&self, node: NodeId) -> SqlResult<()> {
        let (cluster_state, modes) = (self.cluster_state().await?, self.node_modes().await?);
        let is_in_use = |other: NodeId| !modes.iter().any(|mode| mode.node == other);
        if cluster_state.nodes.iter().any(|info| info.live && info.node != node && is_in_use(info.node)) {
            return Ok(());
        }
        Err(SqlError::new("55000", format!("{node} is the only node in use"))
            .with_hint("Start another one with --join first."))
    }

    async fn range(&self, range: RangeId) -> SqlResult<RangeSummary> {
        let cluster_state = self.cluster_state().await?;
        let found = cluster_state.ranges.into_iter().find(|known| known.descriptor.id == range);
        found.ok_or_else(|| SqlError::new("42704", format!("{range} does not exist")))
    }

    async fn ask(&self, request: ClusterRequest) -> SqlResult<ClusterReply> {
        self.placement.leader().ask(|| request.clone()).await.map_err(failed)
    }
}

fn failed(error: KvError) -> SqlError {
    match error {
        KvError::Refused { why } => SqlError::new("55000", why),
        KvError::NotSupported { what } => SqlError::not_supported(what),
        KvError::Corrupt { what } => SqlError::new("XX001", what),
        other => SqlError::new("57P03", other.to_string()),
    }
}
