//! Executing placement decisions and breaking deadlocks, by requests to nodes and ranges.

use std::sync::Arc;
use std::time::Duration;

use keyspace::{NodeId, ReplicaId};
use rpc::cluster::{ClusterReply, ClusterRequest, IdKind, WaitEdge};
use rpc::range::{
    AdminReply, AdminRequest, RangeBody, RangeDescriptor, RangeReply, RangeRequest, ReplicaDescriptor, ReplicaRole,
};
use rpc::{KvError, KvResult, NetworkError, Request, Response};

use super::Shared;
use super::leading::Leading;
use crate::directory::Entry;
use crate::{Action, Cycle, Decision};

/// A change of replicas waits for a quorum under the new configuration.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Shared {
    pub(super) async fn carry_out(&self, leading: &Leading, decision: Decision) -> KvResult<()> {
        let outcome = self.attempt(leading, &decision).await;
        let failure = outcome.as_ref().err().map(|error| error.to_string());
        if self.remember(decision.range, decision.action.to_string(), decision.why.clone(), failure.clone()) {
            match failure {
                None => tracing::info!(%decision, "placement"),
                Some(why) => tracing::debug!(%decision, why, "placement failed, and will be planned again"),
            }
        }
        outcome
    }

    /// Tells draining and decommissioning nodes to reject new sessions for the next few seconds.
    pub(super) async fn reject_new_sessions(&self, leading: &Leading) {
        let tell = async |node: NodeId| {
            if let Ok(ClusterReply::SessionsRefused { open }) =
                self.ask_node(node, ClusterRequest::RefuseSessions).await
            {
                leading.note_sessions(node, open);
            }
        };
        let _one_at_a_time = leading.session_orders.lock().await;
        futures::future::join_all(leading.refusing(self.env.now()).into_iter().map(tell)).await;
    }

    /// Tells a node that is in service again to accept sessions at once. If that fails, its refusal expires by itself.
    pub(super) async fn accept_new_sessions(&self, leading: &Leading, node: NodeId) {
        let tell = async {
            let _one_at_a_time = leading.session_orders.lock().await;
            if !leading.refusing(self.env.now()).contains(&node) {
                let _expires_otherwise = self.ask_node(node, ClusterRequest::AcceptSessions).await;
            }
        };
        // The operator's request must not time out because of a silent node.
        let _told = self.env.timeout(self.env.knobs().rpc_timeout / 2, tell).await;
    }

    /// Tells a node of removals that it has missed. The peers that its replicas know may all have moved since.
    pub(super) fn notify_removed(self: &Arc<Self>, node: NodeId, replicas: Vec<(ReplicaId, RangeDescriptor)>) {
        if replicas.is_empty() || env::sabotage("learn_removals_from_old_peers") {
            return;
        }
        let shared = self.clone();
        self.env.spawn("removed replicas", async move {
            let _repeated_after_its_next_report =
                shared.ask_node(node, ClusterRequest::RemovedReplicas { replicas }).await;
        });
    }

    async fn attempt(&self, leading: &Leading, decision: &Decision) -> KvResult<()> {
        let entry = leading.range(decision.range).ok_or(KvError::RangeNotFound { range: decision.range })?;
        let admin = match &decision.action {
            Action::AddLearner { node, .. } => {
                let replica = ReplicaId(leading.allocate(self, IdKind::Replica, 1).await?);
                let learner = ReplicaDescriptor { node: *node, replica, role: ReplicaRole::Learner };
                AdminRequest::ChangeReplicas { add: vec![learner], remove: vec![] }
            }
            Action::Change { promote, demote, remove } => {
                let with_role = |role| move |replica: &ReplicaDescriptor| ReplicaDescriptor { role, ..*replica };
                let voters = promote.iter().map(with_role(ReplicaRole::Voter));
                AdminRequest::ChangeReplicas {
                    add: voters.chain(demote.iter().map(with_role(ReplicaRole::Learner))).collect(),
                    remove: remove.iter().map(|replica| replica.replica).collect(),
                }
            }
            Action::TransferLeader { to } => AdminRequest::TransferLeader { to: *to },
        };
        let is_membership = matches!(admin, AdminRequest::ChangeReplicas { .. });
        let new = match (&decision.action, &admin) {
            (Action::AddLearner { .. }, AdminRequest::ChangeReplicas { add, .. }) => add.first().copied(),
            _ => None,
        };
        let ask = |descriptor, admin| self.ask_range(leading, descriptor, decision.leader, admin);
        let known = entry.descriptor;
        match ask(known.clone(), admin.clone()).await {
            // A stalled leader may not have applied a change that its followers have reported.
            Err(KvError::StaleEpoch { mut current }) if !is_membership && is_behind(&current, &known) => {
                ask(current.swap_remove(0), admin).await?;
            }
            outcome => outcome?,
        }
        if is_membership {
            // Both kinds of response carry the current descriptor, which the next decision needs.
            match ask(known, AdminRequest::Describe).await {
                Ok(()) | Err(KvError::StaleEpoch { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        // Create the replica only after the range lists it. One that never became a member would be left behind, and
        // one with an older descriptor would conclude from lagging followers that it was removed.
        if let Some(new) = new
            && let Some(Entry { descriptor, .. }) = leading.range(decision.range)
            && descriptor.replicas.contains(&new)
        {
            let create = ClusterRequest::CreateReplica { range: descriptor, replica: new.replica };
            let _its_leader_does_it_too = self.ask_node(new.node, create).await;
        }
        Ok(())
    }

    /// Sends a request to the range's leader, and updates the directory from the response.
    async fn ask_range(
        &self,
        leading: &Leading,
        range: RangeDescriptor,
        leader: NodeId,
        admin: AdminRequest,
    ) -> KvResult<()> {
        let request = RangeRequest { range: range.id, epoch: range.epoch, body: RangeBody::Admin(admin) };
        match self.call(leader, Request::Range(request), CHANGE_TIMEOUT).await? {
            Response::Range(Ok(RangeReply::Admin(AdminReply::Descriptors(now)))) => leading.observe(self, now).await,
            Response::Range(Ok(_)) => Ok(()),
            Response::Range(Err(KvError::StaleEpoch { current })) => {
                leading.observe(self, current.clone()).await?;
                Err(KvError::StaleEpoch { current })
            }
            Response::Range(Err(error)) => Err(error),
            Response::Cluster(_) => Err(KvError::NotSupported { what: "unexpected kind of response".into() }),
        }
    }

    /// Confirms each cycle at its nodes, and aborts the wait of its youngest transaction unless a queue can be reordered.
    pub(super) async fn break_deadlocks(&self, leading: &Leading) {
        for cycle in leading.deadlocks(self.env.now()) {
            if self.stands(&cycle).await
                && let Some(cycle) = self.hard_cycle(cycle).await
            {
                let (node, edge) = cycle.victim().clone();
                let breaking = ClusterRequest::BreakWait { edge: edge.clone(), cycle: cycle.txns() };
                let outcome = self.ask_node(node, breaking).await;
                tracing::info!(victim = %edge.waiter, cycle = ?cycle.txns(), ?outcome, "deadlock");
            }
        }
    }

    /// The deadlock among the members of `cycle` that remains in any order of the lock queues. Waits that only a queue keeps
    /// in the cycle bypass it.
    async fn hard_cycle(&self, cycle: Cycle) -> Option<Cycle> {
        let members = &cycle.txns();
        let hard_edge = |(node, edge): (NodeId, WaitEdge)| async move {
            match self.ask_node(node, ClusterRequest::BypassQueue { edge, cycle: members.clone() }).await {
                Ok(ClusterReply::Waits { mut edges }) => edges.pop().map(|edge| (node, edge)),
                _ => None,
            }
        };
        let edges = futures::future::join_all(cycle.0.into_iter().map(hard_edge)).await;
        Cycle::among(&Vec::from_iter(edges.into_iter().flatten()))
    }

    async fn stands(&self, cycle: &Cycle) -> bool {
        let confirm = |(node, edge): &(NodeId, WaitEdge)| {
            let (node, edge) = (*node, edge.clone());
            async move {
                let reply = self.ask_node(node, ClusterRequest::StandingWaits { edges: vec![edge.clone()] }).await;
                matches!(reply, Ok(ClusterReply::Waits { edges }) if edges.contains(&edge))
            }
        };
        let confirmed = futures::future::join_all(cycle.0.iter().map(confirm)).await;
        confirmed.into_iter().all(|stands| stands)
    }

    pub(super) async fn ask_node(&self, node: NodeId, request: ClusterRequest) -> KvResult<ClusterReply> {
        match self.call(node, Request::Cluster(request), self.env.knobs().rpc_timeout).await? {
            Response::Cluster(response) => response,
            Response::Range(_) => Err(KvError::NotSupported { what: "unexpected kind of response".into() }),
        }
    }

    async fn call(&self, node: NodeId, request: Request, limit: Duration) -> KvResult<Response> {
        let response = self.env.timeout(limit, self.network.call(node, request)).await;
        response
            .unwrap_or(Err(NetworkError::Timeout(node)))
            .map_err(|error| KvError::Unavailable { range: keyspace::SYSTEM_RANGE, why: error.to_string() })
    }
}

/// True if the first descriptor of a response is an older one of this range.
fn is_behind(current: &[RangeDescriptor], known: &RangeDescriptor) -> bool {
    current.first().is_some_and(|own| own.id == known.id && own.epoch < known.epoch)
}
