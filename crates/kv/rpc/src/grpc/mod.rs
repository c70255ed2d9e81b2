//! The gRPC transport between processes.
//!
//! ```text
//!   node 1                                         node 2
//!   Link(2, Requests) ══ one stream, for as long as both live ══► Acceptor ─► Service
//!   Link(2, Raft(…))  ══ another connection for each lane     ══► Acceptor ─► Service
//!   Acceptor ◄══ the same the other way round                 ══  Link(1, …)
//! ```
//!
//! * [`link`](mod@link) is the client side. It connects on demand, sends batches and dispatches the responses. When the
//!   connection ends, all waiting callers fail at once. Reconnecting backs off, and calls fail at once during the
//!   backoff.
//! * [`acceptor`] is the server side.
//! * [`socket`] connects the gRPC library to sockets that may be encrypted.
//! * [`greeting`] is the handshake, in which both sides exchange identities and versions.
//!
//! Each [`Lane`] of raft messages has its own connection, so that rows, log entries and snapshots never delay a heartbeat.
//! Timestamps have one too, because every transaction waits for one. One task at the peer decodes a connection's requests and
//! evaluates the brief ones, so other requests spread over several connections, but only under load: fewer make larger batches.

mod acceptor;
mod greeting;
mod link;
mod socket;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use env::TaskPriority;
use env::sync::{ReadMostly, RwLock};
use futures::{Stream, StreamExt, future};
use keyspace::NodeId;
use security::Security;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Endpoint, Server};

use crate::batch::{FRAME_BYTES_MAX, MESSAGE_BYTES_MAX};
use crate::cluster::{ClusterRequest, ClusterResponse, NodeInfo};
use crate::network::is_open_to_strangers;
use crate::range::{RangeBody, RangeRequest};
use crate::{
    AskError, BoxFuture, Lane, Network, NetworkError, RaftEnvelope, Request, Response, Scheduler, Service, Transport,
    codec,
};
use acceptor::Acceptor;
use greeting::Identity;
use link::Link;
use proto::peer_client::PeerClient;
use proto::peer_server::PeerServer;

mod proto {
    tonic::include_proto!("cairn.peer.v1");
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The idle time after which a connection is pinged.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The time to wait for the ping's response before the connection is closed.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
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
    Raft(Lane),
}

/// Cheap to clone; every clone is the same node.
#[derive(Clone, Debug)]
pub struct GrpcNetwork(Arc<Shared>);

struct Shared {
    scheduler: Scheduler,
    security: Arc<Security>,
    cluster: AtomicU64,
    node: AtomicU64,
    requires_floor: AtomicBool,
    service: ReadMostly<Option<Arc<dyn Service>>>,
    addresses: RwLock<BTreeMap<NodeId, String>>,
    links: RwLock<BTreeMap<(NodeId, Class), Arc<Link>>>,
    closed: tokio::sync::watch::Sender<bool>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.identity())
    }
}

/// A future that serves peers until the network is closed.
pub type Listening = BoxFuture<'static, Result<(), io::Error>>;

impl GrpcNetwork {
    pub fn new(scheduler: Scheduler, security: Arc<Security>) -> GrpcNetwork {
        GrpcNetwork(Arc::new(Shared {
            scheduler,
            security,
            cluster: AtomicU64::new(0),
            node: AtomicU64::new(0),
            requires_floor: AtomicBool::new(false),
            service: ReadMostly::default(),
            addresses: RwLock::default(),
            links: RwLock::default(),
            closed: tokio::sync::watch::Sender::new(false),
        }))
    }

    /// Returns a future that serves the connections from `incoming`. The caller has authenticated them
    /// ([`Security::accept_peer`]), and should have set `TCP_NODELAY`.
    pub fn listen<S, IO>(&self, incoming: S) -> Listening
    where
        S: Stream<Item = IO> + Send + 'static,
        IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let acceptor = PeerServer::new(Acceptor::new(self.0.clone()))
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(usize::MAX);
        let shared = self.0.clone();
        Box::pin(async move {
            Server::builder()
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
                .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
                .add_service(acceptor)
                .serve_with_incoming_shutdown(incoming.map(socket::accepted), shared.closed())
                .await
                .map_err(io::Error::other)
        })
    }
}

impl Shared {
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

    /// The first link that is not busy, or else the least busy one. If that is backing off, a link that is up takes its place. An
    /// idle one does not, because the caller would then wait for a dead peer.
    fn link_for(self: &Arc<Self>, to: NodeId, request: &Request) -> Arc<Link> {
        if matches!(request, Request::Cluster(ClusterRequest::Timestamps { .. })) {
            return self.link(to, Class::Timestamps);
        }
        if TaskPriority::current() == TaskPriority::Low && keeps_priority(request) {
            return self.link(to, Class::LowPriority);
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
    matches!(request, Request::Range(RangeRequest { body: RangeBody::Read(_) | RangeBody::FollowerRead(_), .. }))
}

/// The configuration of a connection to `address`.
fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

impl Network for GrpcNetwork {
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
        Box::pin(async move { self.0.link_for(to, &request).call(request).await })
    }

    fn is_connected(&self, to: NodeId) -> bool {
        self.0.link(to, Class::Requests(0)).is_up()
    }

    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>) {
        if to == self.0.node() {
            if let Some(service) = self.0.service() {
                service.raft(to, envelopes);
            }
            return;
        }
        for envelope in envelopes {
            let lane = if envelope.lane == Lane::DeferredLog { Lane::Log } else { envelope.lane };
            self.0.link(to, Class::Raft(lane)).send_raft(envelope);
        }
    }
}

impl Transport for GrpcNetwork {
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

    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
        let address = address.to_owned();
        let request = Request::Cluster(request);
        assert!(is_open_to_strangers(&request), "only discovery requests are sent to an address");
        Box::pin(async move { ask(&self.0, address, request).await })
    }

    fn close(&self) {
        self.0.closed.send_replace(true);
        *self.0.service.write() = None;
        self.0.links.write().clear();
    }
}

async fn ask(shared: &Shared, address: String, request: Request) -> Result<ClusterResponse, AskError> {
    let no_answer = |why: String| AskError::NoAnswer { address: address.clone(), why };
    let refused = |why: String| AskError::Refused { address: address.clone(), why };
    let older_node = || AskError::OlderNode { address: address.clone() };
    let endpoint = endpoint(&address).map_err(|error| refused(reason(&error)))?;
    let channel = socket::connect(&endpoint, &address, shared.security.clone()).await;
    let channel = channel.map_err(|error| no_answer(reason(&error)))?;
    let mut client = PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let identity = shared.identity();
    let greeting = Some(identity.greeting(NodeId(0)));
    // A node rejects an unknown version before it executes the request, so retrying with an older one is safe.
    let mut outcome = None;
    for version in codec::versions_newest_first() {
        let question = proto::Question { greeting, request: codec::encode(&request, version) };
        let too_new = codec::DecodeError::UnknownVersion(version).to_string();
        if !outcome.insert(client.ask(question).await).as_ref().is_err_and(|status| status.message() == too_new) {
            break;
        }
    }
    let answer = outcome.expect("this build speaks a version").map_err(|status| match status.code() {
        tonic::Code::FailedPrecondition if greeting::is_from_older_peer(status.message()) => older_node(),
        tonic::Code::FailedPrecondition => refused(status.message().to_owned()),
        tonic::Code::Unavailable => no_answer(status.message().to_owned()),
        _ => refused(format!("no Cairn node answers there ({})", status.message())),
    })?;
    let proto::Answer { greeting, response } = answer.into_inner();
    if greeting.is_some_and(|greeting| identity.is_ahead_of(&greeting)) {
        return Err(older_node());
    }
    match codec::decode_response(response) {
        Ok(Response::Cluster(response)) => Ok(response),
        Ok(Response::Range(_)) => Err(refused("the response has an unexpected type".into())),
        Err(error) => Err(refused(error.to_string())),
    }
}

/// The innermost cause of an error. The outer ones only say "transport error".
fn reason(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

#[cfg(test)]
mod tests;
