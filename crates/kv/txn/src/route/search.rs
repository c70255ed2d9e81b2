//! How the router looks for the leader of a range among its voters, and what it learns from failures.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use keyspace::{NodeId, RangeId};
use rpc::cluster::ClusterRequest;
use rpc::leader::{Failure, LeaderSearch, Next, call_once};
use rpc::range::{AdminRequest, RangeBody, RangeReply, RangeRequest, ReplicaRole};
use rpc::{KvError, KvResult, NetworkError, Request, Response};

use super::{Route, Router};

/// A request that waits for a lock has a longer timeout, because each copy of it joins the lock's queue. A leader
/// ends a wait for a prepared transaction one timeout later (`ranges/evaluate/recovery.rs`).
const LOCK_WAIT_FACTOR: u32 = 4;

/// How often any other request may time out at a responsive leader: a minute of waiting for other transactions.
const TIMEOUTS_MAX: u32 = 30;

pub(super) struct RangeSearch<'r, F> {
    router: &'r Router,
    route: &'r Arc<Route>,
    pub make: F,
    /// A request that was made before its first attempt.
    pub first: Option<RangeBody>,
    /// True if the request may wait for a lock, which has no time limit.
    waits_for_locks: bool,
    timeouts: u32,
}

impl<'r, F: Fn() -> RangeBody> RangeSearch<'r, F> {
    pub fn new(router: &'r Router, route: &'r Arc<Route>, make: F) -> RangeSearch<'r, F> {
        RangeSearch { router, route, make, first: None, waits_for_locks: false, timeouts: 0 }
    }

    fn voters(&self) -> impl Iterator<Item = NodeId> {
        let replicas = self.route.descriptor.replicas.iter();
        replicas.filter(|replica| replica.role == ReplicaRole::Voter).map(|replica| replica.node)
    }

    /// After a timeout: true if the leader is responsive, so that the request is presumably waiting for another transaction.
    async fn is_waiting_at(&mut self, node: NodeId) -> bool {
        self.timeouts += 1;
        if !self.waits_for_locks && self.timeouts > TIMEOUTS_MAX {
            return false;
        }
        let Router { env, network, .. } = self.router;
        let mut probe = RangeSearch::new(self.router, self.route, || RangeBody::Admin(AdminRequest::Describe));
        matches!(call_once(env, &**network, &mut probe, node).await, Ok(Ok(_)))
    }

    /// Names the unreachable voters if the range has no quorum without them.
    async fn missing_quorum(&self) -> Option<String> {
        let voters: Vec<NodeId> = self.voters().collect();
        let reachable = join_all(voters.iter().map(|node| self.is_reachable(*node))).await;
        let missing = voters.iter().zip(reachable).filter(|(_, is_reachable)| !is_reachable);
        let missing: Vec<String> = missing.map(|(node, _)| node.to_string()).collect();
        let has_quorum = voters.len() - missing.len() > voters.len() / 2;
        (!has_quorum && !missing.is_empty())
            .then(|| format!("no answer from {}, and without them it has no quorum", missing.join(", ")))
    }

    async fn is_reachable(&self, node: NodeId) -> bool {
        let Router { env, network, .. } = self.router;
        let hello = ClusterRequest::Hello { cluster: None, protocol: 0, address: String::new() };
        let call = network.call(node, Request::Cluster(hello));
        node == self.router.node || matches!(env.timeout(env.knobs().rpc_timeout, call).await, Some(Ok(_)))
    }
}

impl<F: Fn() -> RangeBody> LeaderSearch for RangeSearch<'_, F> {
    type Reply = RangeReply;

    fn range(&self) -> RangeId {
        self.route.descriptor.id
    }

    /// The cached leader, or else the voters in turn, starting with this node.
    fn candidate(&self, failures: u32) -> KvResult<NodeId> {
        // A stalled leader sends no redirect, so the first request to each of its ranges would wait for it.
        if self.route.leader() != Some(self.router.node)
            && let Some(leader) = self.local_hint()
        {
            self.route.note_local_leader(leader);
        }
        let next_voter = || {
            let first = self.voters().position(|node| node == self.router.node).unwrap_or(0);
            self.voters().nth((first + failures as usize).checked_rem(self.voters().count())?)
        };
        let known = if failures == 0 { self.router.leader_of(self.route) } else { self.route.leader() };
        Ok(known.or_else(next_voter).unwrap_or(self.router.node))
    }

    fn request(&mut self) -> Request {
        let body = self.first.take().unwrap_or_else(&self.make);
        self.waits_for_locks = match &body {
            RangeBody::Read(read) => read.lock.is_some(),
            RangeBody::Get(get) => get.lock().is_some(),
            RangeBody::ClaimWithParents { .. } => true,
            _ => false,
        };
        Request::Range(RangeRequest { range: self.range(), epoch: self.route.descriptor.epoch, body })
    }

    fn reply(response: Response) -> Option<KvResult<RangeReply>> {
        match response {
            Response::Range(reply) => Some(reply),
            Response::Cluster(_) => None,
        }
    }

    /// A request to this node is a function call, which cannot get lost.
    fn timeout(&self, node: NodeId) -> Option<Duration> {
        let factor = if self.waits_for_locks { LOCK_WAIT_FACTOR } else { 1 };
        (node != self.router.node).then(|| self.router.env.knobs().rpc_timeout * factor)
    }

    fn local_hint(&self) -> Option<NodeId> {
        self.router.directory.leader_here(self.range())
    }

    fn on_success(&self, node: NodeId) {
        self.route.set_leader(Some(node));
    }

    async fn on_failure(&mut self, node: NodeId, failure: &Failure) -> Next {
        let (router, route) = (self.router, self.route);
        match failure {
            Failure::Node(KvError::NotLeader { .. }) => {
                router.metrics.route_corrections.inc();
            }
            Failure::Node(KvError::StaleEpoch { current }) => {
                router.metrics.route_corrections.inc();
                current.iter().for_each(|descriptor| router.learn(descriptor.clone(), None));
                // Otherwise the node is behind, and retrying without a pause would spin.
                if router.is_outdated(route) {
                    return Next::Reroute;
                }
            }
            Failure::Node(KvError::RangeNotFound { .. }) => {
                router.metrics.route_corrections.inc();
                router.forget(route);
            }
            Failure::Node(KvError::Ambiguous { .. } | KvError::Unavailable { .. }) => return Next::Retry,
            Failure::Network(NetworkError::Timeout(_)) if Box::pin(self.is_waiting_at(node)).await => {
                return Next::Resend;
            }
            Failure::Node(_) | Failure::Network(_) => {}
        }
        route.set_leader(failure.redirect(node));
        Next::Retry
    }

    /// After each unsuccessful round through the replicas, asks the directory whether the range has moved.
    async fn has_moved(&self, failures: u32) -> bool {
        let (router, route) = (self.router, self.route);
        router.metrics.route_retries.inc();
        let round = route.descriptor.replicas.len().max(1) as u32;
        if failures.is_multiple_of(round)
            && !router.is_outdated(route)
            && let Ok((descriptor, leader)) = router.directory.locate(route.spans().start()).await
        {
            router.learn(descriptor, leader);
        }
        router.is_outdated(route)
    }

    fn is_recovering(&self) -> bool {
        self.router.directory.is_replaying()
    }

    async fn unavailable(&self, last: Failure) -> KvError {
        let why = Box::pin(self.missing_quorum()).await.unwrap_or_else(|| match last {
            Failure::Node(KvError::NotLeader { leader: Some(leader), .. }) => {
                format!("its leader {leader} does not respond")
            }
            Failure::Node(KvError::NotLeader { leader: None, .. }) => "it has not elected a leader yet".to_owned(),
            Failure::Node(KvError::RangeNotFound { .. } | KvError::StaleEpoch { .. }) => {
                "its replicas have not caught up with a split, merge or move yet".to_owned()
            }
            other => other.to_string(),
        });
        KvError::Unavailable { range: self.range(), why }
    }
}
