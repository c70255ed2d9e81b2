//! Sends the pieces of a scan to the replicas of their ranges.
//!
//! Each node gets the transforms of the pipeline once, with the tables of their joins. A piece is then one request, whose response has
//! its whole result. So a piece that fails on another node can simply run on this one, which also yields the statement's own errors
//! in their order.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use columnar::Transform;
use columnar::piece::{Output, Reduction, Work};
use columnar::program::Program;
use env::{Env, FastPath, Reservation, probe};
use foldhash::quality::FixedState;
use keyspace::{NodeId, Span};
use planner::plan::Scan;
use prost::Message as _;
use tokio::sync::OnceCell;

use super::proto::request::Step;
use super::proto::{self, Open, Request, Response};
use crate::Context;
use crate::peers::{Peers, Service};

/// The transforms that are sent have at most this size.
const WORK_BYTES_MAX: usize = 24 << 20;

/// A table is sent only for a scan with this many times its rows. Otherwise each node would spend more time on receiving it than
/// on probing it.
const SCANNED_PER_TABLE_ROW: usize = 4;

/// A node abandons a piece after this long.
pub(super) const PIECE_TIME_MAX: Duration = Duration::from_secs(2);

/// A scan whose pieces other nodes may run.
pub(super) struct SharedScan {
    /// See [`Work::program`].
    pub program: Program,
    pub rows: usize,
}

/// The pipeline of one scan on the other nodes. They forget it when this is dropped.
pub(super) struct Remote {
    env: Env,
    peers: Arc<dyn Peers>,
    id: u64,
    work: Work,
    /// The request that opens the pipeline.
    open: Vec<u8>,
    _memory: Reservation,
    nodes: BTreeMap<NodeId, Node>,
}

#[derive(Default)]
struct Node {
    is_open: OnceCell<bool>,
    is_asked: AtomicBool,
    /// It gets no more pieces, since they would probably fail too.
    has_failed: AtomicBool,
}

pub(super) struct RemotePiece {
    remote: Arc<Remote>,
    node: NodeId,
    piece: proto::Piece,
}

/// What another node has made of a piece.
pub(super) struct Fetched {
    pub outputs: Vec<Output>,
    /// The number of transforms that its rows have passed.
    pub passed: usize,
    pub time: Duration,
}

/// Whether a scan is worth spreading over the replicas of its ranges.
pub(in crate::operators) fn is_spread(ctx: &Context, scan: &Scan) -> bool {
    ctx.fast_paths().allow(FastPath::ReplicaScan, scan.bulk_rows())
        && !ctx.txn().reads().is_on_single_node()
        && ctx.shared.host.session().and_then(|session| session.distribution()).is_some()
}

impl Remote {
    /// `None` if no other node can help. `spans` are all that its pieces may read.
    pub fn new<'s>(
        ctx: &Context,
        scan: SharedScan,
        spans: impl Iterator<Item = &'s Span>,
        transforms: &[Arc<Transform>],
        reduction: Option<Reduction>,
    ) -> Option<Arc<Remote>> {
        let distribution = ctx.shared.host.session()?.distribution()?;
        let nodes = BTreeMap::from_iter(distribution.peers.available().into_iter().map(|node| (node, Node::default())));
        if nodes.is_empty() {
            return None;
        }
        let rows_max = if ctx.fast_paths().are_eager() { usize::MAX } else { scan.rows / SCANNED_PER_TABLE_ROW };
        let bytes_max = WORK_BYTES_MAX.min(ctx.shared.memory.available_bytes() / 4);
        let is_sent = |transform: &&Arc<Transform>| match &***transform {
            // An unread large value has a meaning only in its own statement.
            Transform::Join(join) => {
                join.table.row_count() <= rows_max && join.table.bytes() <= 2 * bytes_max && !ctx.has_met_large_values()
            }
            _ => true,
        };
        let sent = Vec::from_iter(transforms.iter().take_while(is_sent).cloned());
        let reduction = reduction.filter(|_| sent.len() == transforms.len());
        let mut work = Work { program: scan.program, transforms: sent, reduction };
        let read = ctx.txn().reads().delegate(ctx.snapshot(), spans);
        let open = Open {
            timestamp: read.at.0,
            reader: read.reader.map(|txn| txn.0),
            memory_bytes: ctx.shared.memory.limit_bytes() as u64,
            resource_group: distribution.resource_group.as_deref().unwrap_or_default().to_owned(),
            work: work.encode(bytes_max),
        };
        let (env, mut memory) = (ctx.shared.env.clone(), ctx.shared.memory.reservation());
        let id = env.random_u64();
        let open = Request { pipeline: id, step: Some(Step::Open(open)) }.encode_to_vec();
        memory.grow(open.len()).ok()?;
        Some(Arc::new(Remote { env, peers: distribution.peers, id, work, open, _memory: memory, nodes }))
    }

    /// The number of nodes that work on the pieces.
    pub fn node_count(&self) -> usize {
        1 + self.nodes.values().filter(|node| node.is_asked.load(Relaxed) && !node.has_failed.load(Relaxed)).count()
    }

    /// `None` if the piece is for this node.
    ///
    /// The choice depends on the keys, so that a repeated scan finds its columns cached. This node passes half of its pieces on,
    /// because it also builds the tables and merges the results.
    pub fn assign(self: &Arc<Self>, ctx: &Context, spans: &[Span], reduces: bool) -> Option<RemotePiece> {
        let (start, own) = (&spans.first()?.start, self.peers.own_node());
        let mut nodes = ctx.txn().reads().replicas_of(start);
        nodes.retain(|node| *node == own || self.nodes.get(node).is_some_and(|it| !it.has_failed.load(Relaxed)));
        let rank = |node: &NodeId| FixedState::default().hash_one((start, node));
        if rank(&own).is_multiple_of(2) {
            nodes.retain(|node| *node != own);
        }
        let node = nodes.into_iter().max_by_key(rank).filter(|node| *node != own)?;
        self.nodes[&node].is_asked.store(true, Relaxed);
        let spans = spans.iter().map(|span| proto::Span { start: span.start.to_vec(), end: span.end.to_vec() });
        Some(RemotePiece { remote: self.clone(), node, piece: proto::Piece { spans: spans.collect(), reduces } })
    }

    async fn request(&self, node: NodeId, request: &[u8]) -> Option<Response> {
        let timeout = PIECE_TIME_MAX + self.env.knobs().rpc_timeout;
        let response = Response::decode(self.peers.request(node, Service::Pieces, request, timeout).await?).ok()?;
        response.has_succeeded.then_some(response)
    }
}

impl RemotePiece {
    /// `None` if this node has to run the piece.
    pub async fn fetch(self) -> Option<Fetched> {
        let (remote, node) = (self.remote.clone(), self.node);
        let fetched = self.try_fetch().await;
        if fetched.is_some() {
            probe!("piece_ran_remotely");
        } else {
            probe!("remote_piece_repeated");
            remote.nodes[&node].has_failed.store(true, Relaxed);
        }
        fetched
    }

    async fn try_fetch(self) -> Option<Fetched> {
        let RemotePiece { remote, node, piece } = self;
        let open = || async { remote.request(node, &remote.open).await.is_some() };
        remote.nodes[&node].is_open.get_or_init(open).await.then_some(())?;
        let request = Request { pipeline: remote.id, step: Some(Step::Piece(piece)) }.encode_to_vec();
        let response = remote.request(node, &request).await?;
        let outputs = remote.work.decode_result(&response.result).ok()?;
        Some(Fetched { outputs, passed: remote.work.transforms.len(), time: Duration::from_micros(response.micros) })
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        for (node, _) in self.nodes.iter().filter(|(_, node)| node.is_asked.load(Relaxed)) {
            let (peers, node, timeout) = (self.peers.clone(), *node, self.env.knobs().rpc_timeout);
            let request = Request { pipeline: self.id, step: None }.encode_to_vec();
            // If this is lost, the node forgets the pipeline when it has been idle for some seconds.
            let close = async move { drop(peers.request(node, Service::Pieces, &request, timeout).await) };
            self.env.spawn("close a pipeline", close);
        }
    }
}
