//! The interfaces between a node and the network.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use keyspace::{NodeId, RangeId, ReplicaId};

use crate::cluster::{ClusterRequest, ClusterResponse, NodeInfo};
use crate::range::{RangeRequest, RangeResponse};
use crate::{AskError, NetworkError};

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A request from one node to another.
#[derive(Clone, Debug)]
pub enum Request {
    Range(RangeRequest),
    Cluster(ClusterRequest),
}

#[derive(Clone, Debug)]
pub enum Response {
    Range(RangeResponse),
    Cluster(ClusterResponse),
}

/// A message between two replicas of one range, which only `ranges` interprets. It may be lost, duplicated or
/// reordered.
#[derive(Clone, Debug)]
pub struct RaftEnvelope {
    pub range: RangeId,
    pub from: (NodeId, ReplicaId),
    pub to: (NodeId, ReplicaId),
    /// An encoded `raft` message.
    pub message: Bytes,
    /// Chosen by the sender and not transmitted: a received envelope has the default.
    pub lane: Lane,
}

/// Raft messages of one lane keep their order, and never queue behind those of another lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Heartbeats and votes: small, and urgent.
    #[default]
    Control,
    /// The responses to appends. They may share the connection of [`Lane::Control`].
    Acknowledgement,
    /// Appends of any size. A follower rejects an append that has overtaken an earlier one.
    Log,
    /// Appends that no commit waits for. They keep their order with those of [`Lane::Log`], but may be held for some
    /// milliseconds, so that the follower receives, syncs and acknowledges many at once.
    DeferredLog,
    /// Parts of snapshots.
    Snapshot,
}

/// The state of the link that carries [`Lane::Log`] to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkHealth {
    /// Messages were dropped, or may have been.
    Lossy,
    /// The link takes messages again.
    Restored,
}

/// Sends to any node, this one included.
pub trait Network: Send + Sync + 'static {
    /// Sends a request and waits for the response. It fails at once for a node that is known to be dead. Otherwise the
    /// caller must set a timeout.
    ///
    /// Dropping the future does not cancel the request, unless it is a call to this node.
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>>;

    /// True if a call to the node wakes its caller within a quarter of a second even without a response. The caller then
    /// needs no timer for a [`prompt_response`].
    fn reminds_callers(&self, _to: NodeId) -> bool {
        false
    }

    /// False if a call to another node would first have to connect, and so may well fail.
    fn is_connected(&self, _to: NodeId) -> bool {
        true
    }

    /// Sends raft messages without waiting. They may be lost.
    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>);
}

/// Waits for the response to a call, for as long as that needs no timer. After `None` the call is still pending.
pub fn prompt_response<F: Future + Unpin>(
    network: &dyn Network,
    to: NodeId,
    call: &mut F,
) -> impl Future<Output = Option<F::Output>> {
    let mut may_wait = network.reminds_callers(to);
    std::future::poll_fn(move |cx| match Pin::new(&mut *call).poll(cx) {
        Poll::Ready(response) => Poll::Ready(Some(response)),
        Poll::Pending if std::mem::take(&mut may_wait) => Poll::Pending,
        Poll::Pending => Poll::Ready(None),
    })
}

/// The management interface of a network: this node's identity, its service, and the addresses of its peers.
pub trait Transport: Network {
    /// Sets the service that handles incoming messages.
    fn serve(&self, service: Arc<dyn Service>);

    /// Identifies this process as `node` of `cluster`. Before that it can only send and serve [`Transport::ask`].
    fn identify(&self, cluster: u64, node: NodeId);

    /// Sets whether peers are refused whose build has a lower floor, as that of the previous release. It applies to later
    /// handshakes, and no peer can connect before [`Transport::serve`].
    fn require_floor(&self, is_required: bool);

    /// Updates the addresses and the liveness of nodes.
    fn learn(&self, nodes: &[NodeInfo]);

    /// Opens the connection for raft's heartbeats to another node, unless it is open. Transports without connections do nothing.
    fn keep_connected(&self, _to: NodeId) {}

    /// Sends `Hello`, `Join` or `ClusterState` to an address, before node ids are known.
    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>>;

    /// Closes all connections and drops the service. Later calls fail.
    fn close(&self);
}

/// The handler of a node's incoming messages.
pub trait Service: Send + Sync + 'static {
    /// `from` is node 0 for a process that belongs to no cluster yet. The transport lets it send only `Hello`, `Join`
    /// and `ClusterState`.
    fn call(&self, from: NodeId, request: Request) -> BoxFuture<'_, Response>;

    /// Must not block and not call back into the network.
    fn raft(&self, from: NodeId, envelopes: Vec<RaftEnvelope>);

    /// A future to wait for before these messages are delivered and their stream is read further, if the node is behind.
    fn raft_capacity(&self, _envelopes: &[RaftEnvelope]) -> Option<BoxFuture<'_, ()>> {
        None
    }

    /// The highest generation of a peer's directory that this node has seen. The handshake tells the peer.
    fn generation_of(&self, _peer: NodeId) -> u64 {
        0
    }

    /// Decides whether a connection with `peer` may carry messages. `seen` is its [`Service::generation_of`] this node, unless
    /// its build has none. The error is a message for operators.
    fn check_generation(&self, _peer: NodeId, _seen: Option<u64>) -> Result<(), String> {
        Ok(())
    }

    /// Called when the link to `to` changes, by transports that can tell. Must not block or call back into the network.
    fn raft_link_changed(&self, _to: NodeId, _health: LinkHealth) {}
}

/// True if a process outside the cluster may send this request.
pub(crate) fn is_open_to_strangers(request: &Request) -> bool {
    matches!(
        request,
        Request::Cluster(ClusterRequest::Hello { .. } | ClusterRequest::Join(_) | ClusterRequest::ClusterState)
    )
}
