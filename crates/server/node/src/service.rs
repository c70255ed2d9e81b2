//! The entry point of all requests to this node, including its own.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keyspace::{Key, NodeId};
use maintenance::collect_now::Steps;
use membership::{Generations, Greeters};
use placement::{Peers, Placement};
use ranges::Store;
use rpc::cluster::{ClusterReply, ClusterRequest, ClusterResponse};
use rpc::{BoxFuture, KvError, LinkHealth, Network, RaftEnvelope, Request, Response, Service, codec};
use timeline::{Collector, Traffic};

use crate::form::IN_SETUP;
use crate::relay::{self, Passed};

/// Serves the process's requests: only a few until it has found its cluster.
pub struct NodeService {
    /// The cluster and the node, which are known before the store is open.
    identity: OnceLock<(u64, NodeId)>,
    member: OnceLock<Membership>,
    pub greeters: Greeters,
    generations: Arc<Generations>,
}

pub struct Membership {
    pub cluster: u64,
    pub node: NodeId,
    pub store: Store,
    pub placement: Placement,
    pub peers: Peers,
    pub txn: txn::TxnClient,
    pub sql: Arc<gateway::Server>,
    pub proxies: sql::session::ProxySessions,
    pub traffic: Arc<Traffic>,
    pub timeline: Arc<Collector>,
    pub collection_steps: Arc<Steps>,
    /// The direct network, for relayed requests.
    pub network: Arc<dyn Network>,
    /// How long a draining node rejects sessions, unless the order is renewed.
    pub refusal: Duration,
    /// True while this node is alone in a cluster whose setup is pending.
    pub holds_joins: Arc<AtomicBool>,
}

impl NodeService {
    pub fn new(generations: Arc<Generations>) -> NodeService {
        NodeService { identity: OnceLock::new(), member: OnceLock::new(), greeters: Greeters::default(), generations }
    }

    /// From now on the process says that it belongs to a cluster, so that no node creates another one beside it.
    pub fn identify(&self, cluster: u64, node: NodeId) {
        assert_eq!(*self.identity.get_or_init(|| (cluster, node)), (cluster, node), "a process has one identity");
    }

    pub fn begin(&self, membership: Membership) {
        let first = self.member.set(membership).is_ok();
        assert!(first, "a process becomes a node once");
    }

    fn hello(&self) -> ClusterReply {
        let (cluster, node) = self.identity.get().copied().unzip();
        ClusterReply::Hello {
            cluster,
            node,
            protocol: u32::from(codec::VERSION),
            nodes: self.member.get().map_or_else(Vec::new, |member| member.peers.list()),
        }
    }
}

impl Service for NodeService {
    fn call(&self, from: NodeId, request: Request) -> BoxFuture<'_, Response> {
        let Some(member) = self.member.get() else {
            let answer = match request {
                Request::Cluster(ClusterRequest::Hello { .. }) => Response::Cluster(Ok(self.hello())),
                Request::Cluster(_) => Response::Cluster(Err(no_cluster_yet())),
                Request::Range(_) => Response::Range(Err(no_cluster_yet())),
            };
            return Box::pin(std::future::ready(answer));
        };
        if member.store.lost_nodes().contains(&from) {
            let refused = KvError::Refused { why: placement::recovery::refusal(from) };
            let answer = match request {
                Request::Range(_) => Response::Range(Err(refused)),
                Request::Cluster(_) => Response::Cluster(Err(refused)),
            };
            return Box::pin(std::future::ready(answer));
        }
        match request {
            Request::Range(request) => {
                Box::pin(async move { Response::Range(member.store.handle(from, request).await) })
            }
            Request::Cluster(ClusterRequest::Hello { cluster, address, .. }) => {
                if cluster == Some(member.cluster) {
                    self.greeters.lock().insert(from, address);
                }
                Box::pin(std::future::ready(Response::Cluster(Ok(self.hello()))))
            }
            Request::Cluster(ClusterRequest::Generation { own }) => {
                Box::pin(std::future::ready(Response::Cluster(Ok(self.generations.respond(from, own)))))
            }
            Request::Cluster(ClusterRequest::PassOn { from, to, request }) => Box::pin(async move {
                let passed = Passed { from, to, request };
                Response::Cluster(relay::pass_on(self, &*member.network, member.node, passed).await)
            }),
            Request::Cluster(request) => Box::pin(async move { Response::Cluster(member.answer(from, request).await) }),
        }
    }

    fn raft(&self, _from: NodeId, envelopes: Vec<RaftEnvelope>) {
        if let Some(member) = self.member.get() {
            member.store.raft(envelopes);
        }
    }

    fn raft_capacity(&self, envelopes: &[RaftEnvelope]) -> Option<BoxFuture<'_, ()>> {
        self.member.get()?.store.raft_capacity(envelopes)
    }

    fn generation_of(&self, peer: NodeId) -> u64 {
        self.generations.of(peer)
    }

    fn check_generation(&self, peer: NodeId, seen: Option<u64>) -> Result<(), String> {
        self.generations.check(peer, seen)
    }

    fn raft_link_changed(&self, to: NodeId, health: LinkHealth) {
        if let Some(member) = self.member.get() {
            member.store.raft_link_changed(to, health);
        }
    }
}

impl Membership {
    /// Handles a request for this node, or else for the system range's leader.
    async fn answer(&self, from: NodeId, request: ClusterRequest) -> ClusterResponse {
        match request {
            ClusterRequest::CreateReplica { range, replica } => {
                self.store.create_replica(range, replica).await?;
                Ok(ClusterReply::Done)
            }
            ClusterRequest::RemovedReplicas { replicas } => {
                replicas.into_iter().for_each(|(replica, descriptor)| self.store.learn_removal(replica, descriptor));
                Ok(ClusterReply::Done)
            }
            ClusterRequest::Waits => Ok(ClusterReply::Waits { edges: self.store.wait_edges() }),
            ClusterRequest::StandingWaits { edges } => {
                Ok(ClusterReply::Waits { edges: self.store.standing_waits(&edges) })
            }
            ClusterRequest::BypassQueue { edge, cycle } => {
                Ok(ClusterReply::Waits { edges: Vec::from_iter(self.store.hard_edge_or_bypass(edge, &cycle)) })
            }
            ClusterRequest::BreakWait { edge, cycle } => {
                let stood = self.store.break_wait(edge.waiter, edge.wait, cycle);
                Ok(ClusterReply::WaitBroken { stood })
            }
            ClusterRequest::ImplicitLocks { txn, keys } => {
                Ok(ClusterReply::ImplicitLocks { keys: self.txn.implicit_locks(txn, keys) })
            }
            ClusterRequest::CloseRanges { at, ranges } => {
                let ranges = Box::pin(self.store.close_ranges(at, ranges)).await;
                let oldest_writer = self.sql.sessions.oldest_fragile_timestamp_above(at);
                Ok(ClusterReply::RangesClosed { ranges, oldest_writer })
            }
            ClusterRequest::MayHoldLocks { txn } => {
                Ok(ClusterReply::MayHoldLocks { may: self.txn.may_hold_locks(txn) })
            }
            ClusterRequest::Sessions { question } if question.first() == Some(&timeline::FORMAT) => {
                Ok(ClusterReply::Sessions { answer: Box::pin(self.timeline.serve(&question[1..])).await })
            }
            ClusterRequest::Sessions { question } => {
                Ok(ClusterReply::Sessions { answer: self.sql.answer(question).await })
            }
            ClusterRequest::Forward(request) => {
                self.store.note_forwarded(from, &Key::new(request.first_key.clone()), request.range_requests());
                let run = self.proxies.runner(&request.statement);
                Ok(ClusterReply::Forwarded(self.txn.serve_forwarded(&request, run).await))
            }
            ClusterRequest::RefuseSessions => {
                self.sql.gate.refuse_sessions(self.refusal);
                Ok(ClusterReply::SessionsRefused { open: self.sql.session_count() as u64 })
            }
            ClusterRequest::AcceptSessions => {
                self.sql.gate.accept_sessions();
                Ok(ClusterReply::Done)
            }
            ClusterRequest::CollectionStep(step) => Ok(ClusterReply::CollectionStep(self.collection_steps.poll(step))),
            ClusterRequest::Traffic { after_ms } => {
                Ok(ClusterReply::Traffic { samples: self.traffic.own_samples(after_ms) })
            }
            ClusterRequest::Join(_) if self.holds_joins.load(Ordering::Acquire) => {
                Err(KvError::Unavailable { range: keyspace::SYSTEM_RANGE, why: IN_SETUP.into() })
            }
            other => self.placement.call(from, other).await,
        }
    }
}

fn no_cluster_yet() -> KvError {
    KvError::Unavailable { range: keyspace::SYSTEM_RANGE, why: "the process belongs to no cluster yet".into() }
}
