//! The transport between processes.
//!
//! ```text
//!   node 1                                         node 2
//!   Link(2, Requests) ══ one connection, for as long as both live ══► acceptor ─► Service
//!   Link(2, Log) …    ══ another connection for each lane         ══► acceptor ─► Service
//!   acceptor ◄══ the same the other way round                     ══  Link(1, …)
//! ```
//!
//! * [`link`](mod@link) is the client side. It connects on demand. Reconnecting backs off, and calls fail at once during the
//!   backoff.
//! * [`acceptor`] is the server side.
//! * On either side, [`calls`] sends requests, and [`requests`] runs those of the peer. When the connection ends, all waiting callers
//!   fail at once.
//! * [`greeting`] is the handshake, in which both sides exchange identities and versions.
//! * [`resolver`] looks up names.
//! * A link's connection is a [`plain`] stream, which both sides see as an [`inbox`] and an [`outbox`](mod@outbox).
//! * Discovery and [`snapshots`] use [`grpc`], on the same port.
//!
//! Each [`Lane`] of raft messages has its own connection, so that rows, log entries and snapshots never delay a heartbeat.
//! Timestamps have one too, because every transaction waits for one. One task at the peer decodes a connection's requests and
//! evaluates the brief ones, so other requests spread over several connections, but only under load: fewer make larger batches.
//!
//! Two kinds of connection are also a *return path*. Acknowledgements return on the connection of the appends, so TCP's own
//! acknowledgements travel with the data in both directions, instead of doubling the packets. The first connection for requests
//! of the node with the lower id also carries the other node's requests, which then share their writes with its responses.

mod acceptor;
mod calls;
mod claim;
mod greeting;
mod grpc;
mod inbox;
mod link;
mod outbox;
mod plain;
mod poll_set;
mod proto;
mod requests;
mod resolver;
mod snapshots;
mod socket;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::sync::{ReadMostly, RwLock};
use env::{Env, Place, Places, TaskPriority};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, future};
use keyspace::NodeId;
use security::Security;
use tokio::io::AsyncReadExt;

use crate::batch::Kind;
use crate::cluster::{ClusterRequest, ClusterResponse, NodeInfo};
use crate::network::is_open_to_strangers;
use crate::range::{RangeBody, RangeRequest};
use crate::{AskError, BoxFuture, Lane, Network, NetworkError, RaftEnvelope, Request, Response, Service, Transport};
use acceptor::ADMISSION_TIMEOUT;
use calls::{Connection, Reminders};
pub use claim::Claim;
use greeting::Identity;
use link::Link;
use outbox::{Counters, Flush};
use proto::Purpose;
use resolver::Resolver;
use snapshots::SnapshotStreams;
use socket::{Accepted, Socket};

/// Accepted connections whose protocol or plain greeting has not arrived yet. Beyond it the oldest is closed.
const ADMISSIONS_MAX: usize = 500;
/// The most connections to one peer for requests other than timestamps.
const REQUEST_LINKS: u8 = 8;
/// The pending calls on a connection from which the next connection is used.
const PENDING_CALLS_MAX: usize = 32;

/// The class of traffic on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Timestamps,
    /// The number is below [`REQUEST_LINKS`].
    Requests(u8),
    /// The reads of tasks of low priority, whose large responses must not delay others.
    LowPriority,
    /// The raft messages of [`Lane::Control`].
    Control,
    /// Those of [`Lane::Log`].
    Log,
}

impl Class {
    /// The class of the first connection that may carry a request of the running task.
    fn of(request: &Request) -> Class {
        match request {
            Request::Cluster(request) if request.is_for_timestamps() => Class::Timestamps,
            _ if TaskPriority::current() == TaskPriority::Low && keeps_priority(request) => Class::LowPriority,
            _ => Class::Requests(0),
        }
    }
}

/// Cheap to clone; every clone is the same node.
#[derive(Clone, Debug)]
pub struct TcpNetwork(Arc<Shared>);

struct Shared {
    env: Env,
    counters: Counters,
    security: Arc<Security>,
    resolver: Resolver,
    cluster: AtomicU64,
    node: AtomicU64,
    requires_floor: AtomicBool,
    service: ReadMostly<Option<Arc<dyn Service>>>,
    addresses: RwLock<BTreeMap<NodeId, String>>,
    links: RwLock<BTreeMap<(NodeId, Class), Arc<Link>>>,
    return_paths: RwLock<BTreeMap<(NodeId, Purpose), Arc<Connection>>>,
    reminders: Arc<Reminders>,
    snapshots: SnapshotStreams,
    last_claim: tokio::sync::watch::Sender<Option<Claim>>,
    closed: tokio::sync::watch::Sender<bool>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.identity())
    }
}

/// A future that serves peers until the network is closed.
pub type Listening = BoxFuture<'static, Result<(), io::Error>>;

impl TcpNetwork {
    pub fn new(env: Env, security: Arc<Security>) -> TcpNetwork {
        TcpNetwork::with_resolver(env.clone(), security, Resolver::new(env))
    }

    fn with_resolver(env: Env, security: Arc<Security>, resolver: Resolver) -> TcpNetwork {
        TcpNetwork(Arc::new(Shared {
            counters: Counters::register(&env),
            env,
            security,
            resolver,
            cluster: AtomicU64::new(0),
            node: AtomicU64::new(0),
            requires_floor: AtomicBool::new(false),
            service: ReadMostly::default(),
            addresses: RwLock::default(),
            links: RwLock::default(),
            return_paths: RwLock::default(),
            reminders: Arc::default(),
            snapshots: SnapshotStreams::default(),
            last_claim: tokio::sync::watch::Sender::new(None),
            closed: tokio::sync::watch::Sender::new(false),
        }))
    }

    /// Returns a future that serves the connections from `incoming`. The caller has authenticated them
    /// ([`Security::accept_peer`]), and should have set `TCP_NODELAY`.
    pub fn listen(&self, incoming: impl Stream<Item = Socket> + Send + 'static) -> Listening {
        let (shared, places) = (self.0.clone(), Places::new(ADMISSIONS_MAX));
        let for_grpc: BoxStream<'static, io::Result<Accepted>> = incoming
            .map(move |socket| shared.clone().accept(socket, places.take()))
            .buffer_unordered(usize::MAX)
            .filter_map(|accepted| future::ready(accepted.map(Ok)))
            .boxed();
        grpc::listen(self.0.clone(), for_grpc)
    }

    /// Waits until another cluster than `own` has looked for one of its nodes at this address. That needs no [`Service`].
    pub async fn until_claimed(&self, own: Option<u64>) -> Claim {
        let mut claims = self.0.last_claim.subscribe();
        let claim = claims.wait_for(|claim| claim.is_some_and(|claim| Some(claim.cluster) != own)).await;
        claim.ok().and_then(|claim| *claim).expect("the network outlives this call")
    }
}

impl Shared {
    /// Has a plain stream served, and returns any other connection.
    async fn accept(self: Arc<Self>, mut socket: Socket, place: Place) -> Option<Accepted> {
        let recognize = async {
            let first = socket.read_u8().await.ok()?;
            if first != plain::MAGIC[0] {
                return Some(Accepted::new(first, socket));
            }
            let _peer_is_gone = plain::accept(&self, socket).await;
            None
        };
        tokio::select! {
            biased;
            accepted = self.env.timeout(ADMISSION_TIMEOUT, recognize) => accepted.flatten(),
            () = place => None,
        }
    }

    fn send_raft(self: &Arc<Self>, to: NodeId, envelope: RaftEnvelope) {
        match envelope.lane {
            Lane::Acknowledgement if self.send_on_return_path(to, &envelope) => {}
            Lane::Control | Lane::Acknowledgement => self.link(to, Class::Control).send_raft(envelope),
            Lane::Log | Lane::DeferredLog => self.link(to, Class::Log).send_raft(envelope),
            Lane::Snapshot => self.snapshots.send(self, to, envelope),
        }
    }

    fn send_on_return_path(&self, to: NodeId, envelope: &RaftEnvelope) -> bool {
        let paths = self.return_paths.read();
        let path = paths.get(&(to, Purpose::Appends));
        path.is_some_and(|path| path.outbox.push(Kind::Raft, 0, envelope, path.version, Flush::Now).is_ok())
    }

    fn identity(&self) -> Identity {
        let cluster = self.cluster.load(Ordering::Acquire);
        let requires_floor = self.requires_floor.load(Ordering::Acquire);
        Identity { cluster, node: self.node(), requires_floor }
    }

    fn node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Acquire))
    }

    fn service(&self) -> Option<Arc<dyn Service>> {
        self.service.read().clone()
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.read().get(&node).cloned()
    }

    fn link(self: &Arc<Self>, to: NodeId, class: Class) -> Arc<Link> {
        if let Some(link) = self.links.read().get(&(to, class)) {
            return link.clone();
        }
        let mut links = self.links.write();
        links.entry((to, class)).or_insert_with(|| Arc::new(Link::new(self, to, class))).clone()
    }

    fn call_peer(self: &Arc<Self>, to: NodeId, request: Request) -> BoxFuture<'static, Result<Response, NetworkError>> {
        let class = Class::of(&request);
        let first = self.first_connection(to, class).filter(|first| first.load() < PENDING_CALLS_MAX);
        let connection = first.or_else(|| self.link_for(to, class).established());
        match connection.and_then(|connection| connection.send(&request).ok()) {
            Some(call) => {
                self.reminders.start(&self.env);
                Box::pin(call)
            }
            None => self.link_for(to, class).call(request),
        }
    }

    /// The established connection that the calls of a class prefer.
    fn first_connection(&self, to: NodeId, class: Class) -> Option<Arc<Connection>> {
        let may_return = class == Class::Requests(0) && to < self.node();
        let return_path = may_return.then(|| self.return_paths.read().get(&(to, Purpose::Requests)).cloned());
        // A return path that has ended is offered until the requests that came on it are done.
        return_path
            .flatten()
            .filter(|path| !path.outbox.is_closed())
            .or_else(|| self.links.read().get(&(to, class))?.established())
    }

    /// The first link that is not busy, or else the least busy one. If that is backing off, a link that is up takes its place. An
    /// idle one does not, because the caller would then wait for a dead peer.
    fn link_for(self: &Arc<Self>, to: NodeId, class: Class) -> Arc<Link> {
        if !matches!(class, Class::Requests(_)) {
            return self.link(to, class);
        }
        let links = || (0..REQUEST_LINKS).map(|number| self.link(to, Class::Requests(number)));
        let free = links().find(|link| link.pending_calls() < PENDING_CALLS_MAX);
        let chosen = free.or_else(|| links().min_by_key(|link| link.pending_calls())).expect("there is a link");
        if !chosen.is_backing_off() {
            return chosen;
        }
        links().filter(|link| link.is_up()).min_by_key(|link| link.pending_calls()).unwrap_or(chosen)
    }

    /// `peer` has connected to this node, so it is up: links to it stop backing off.
    fn greeted_by(&self, peer: NodeId) {
        let links = self.links.read();
        let to_peer = links.range((peer, Class::Timestamps)..).take_while(|((to, _), _)| *to == peer);
        to_peer.for_each(|(_, link)| link.end_backoff());
    }

    /// Ends when the network is closed.
    fn closed(&self) -> BoxFuture<'static, ()> {
        let mut closed = self.closed.subscribe();
        Box::pin(async move {
            // An error means that the network has been dropped.
            let _gone = closed.wait_for(|closed| *closed).await;
        })
    }
}

/// True if the request runs at the priority of its sender. The others take resources for which any transaction may wait.
fn keeps_priority(request: &Request) -> bool {
    matches!(request, Request::Range(RangeRequest { body: RangeBody::Read(_), .. }))
}

impl Network for TcpNetwork {
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        if to == self.0.node() {
            return match self.0.service() {
                Some(service) if TaskPriority::current() == TaskPriority::Low && !keeps_priority(&request) => {
                    Box::pin(async move { Ok(env::urgent(service.call(to, request)).await) })
                }
                Some(service) => Box::pin(async move { Ok(service.call(to, request).await) }),
                None => Box::pin(future::ready(Err(NetworkError::Unreachable(to)))),
            };
        }
        self.0.call_peer(to, request)
    }

    fn reminds_callers(&self, to: NodeId) -> bool {
        to != self.0.node()
    }

    fn is_connected(&self, to: NodeId) -> bool {
        self.0.first_connection(to, Class::Requests(0)).is_some()
    }

    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>) {
        if to == self.0.node() {
            if let Some(service) = self.0.service() {
                service.raft(to, envelopes);
            }
            return;
        }
        // The cork also keeps the writes out of the locks of links.
        env::cork::with_cork(|| envelopes.into_iter().for_each(|envelope| self.0.send_raft(to, envelope)));
    }
}

impl Transport for TcpNetwork {
    fn serve(&self, service: Arc<dyn Service>) {
        *self.0.service.write() = Some(service);
    }

    fn identify(&self, cluster: u64, node: NodeId) {
        self.0.cluster.store(cluster, Ordering::Release);
        self.0.node.store(node.0, Ordering::Release);
    }

    fn require_floor(&self, is_required: bool) {
        self.0.requires_floor.store(is_required, Ordering::Release);
    }

    fn learn(&self, nodes: &[NodeInfo]) {
        let mut addresses = self.0.addresses.write();
        for info in nodes {
            if addresses.get(&info.node) != Some(&info.rpc_address) {
                addresses.insert(info.node, info.rpc_address.clone());
            }
        }
    }

    fn keep_connected(&self, to: NodeId) {
        self.0.link(to, Class::Control).connect_if_idle();
    }

    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
        let address = address.to_owned();
        let request = Request::Cluster(request);
        assert!(is_open_to_strangers(&request), "only discovery requests are sent to an address");
        Box::pin(async move { grpc::ask(&self.0, address, request).await })
    }

    fn close(&self) {
        self.0.closed.send_replace(true);
        *self.0.service.write() = None;
        self.0.links.write().clear();
    }
}

#[cfg(test)]
mod tests;
