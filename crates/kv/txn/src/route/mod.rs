//! The router: finds the range of a key and sends requests to its leader.
//!
//! The range cache maps spans to descriptors and their last known leaders. It is filled from the [`Directory`] and
//! corrected by the ranges, which reject a request with an old epoch or to a follower and return the current state. A
//! stale entry therefore only costs a retry.
//!
//! [`Router::send`] sends one request to one range, and retries for up to [`env::Knobs::range_unavailable`]. If the
//! range has split or moved, it returns [`Sent::Rerouted`] and the caller divides the work again. [`Router::scatter`]
//! does that for lists of keys or spans. A range may own several spans, and the keys between them belong to other ranges. So a
//! request may list keys or spans from all of them, but a scan goes span by span.
//!
//! A request to a replica on this node goes through the same [`Network`], as a plain function call. Point reads and one-phase
//! commits first try a shorter way (`local.rs`).
//!
//! A request that concerns the inherited rows of a branch goes through `merge.rs`.

mod base_scan;
mod cache;
mod forward;
pub(crate) mod forward_window;
pub(crate) mod hull;
mod inherit;
mod links;
mod local;
mod merge;
mod overwritten;
mod search;
pub(crate) mod touched_ranges;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::sync::{ReadMostly, RwLock};
use env::{BoxFuture, Env};
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::cluster_version::FLOOR;
use keyspace::{Epoch, Key, NodeId, RangeId, Span, SpanSet};
use rpc::leader::{Backoff, call_leader};
use rpc::local::LocalRanges;
use rpc::range::{AdminReply, RangeBody, RangeDescriptor, RangeReply};
use rpc::{KvError, KvResult, Network};
use smallvec::SmallVec;

pub(crate) use self::local::{FencedSpan, LocalLeader};
use crate::TxnResult;
use crate::metrics::Metrics;
use crate::readers::Readers;
use crate::route::forward_window::ForwardWindow;
use crate::route::hull::hull;
use cache::RangeCache;
use links::LinkCache;
use overwritten::OverwrittenSpans;
use search::RangeSearch;

/// The most bytes of keys in one request, unless it has only one key. It is far below the limit of a message.
const REQUEST_KEY_BYTES_MAX: usize = 8 << 20;

/// An upper estimate of what the encoding of a request adds to each key or span.
const KEY_OVERHEAD_BYTES: usize = 16;

/// The source of range descriptors. `node` supplies `placement`'s directory. Results may be stale.
pub trait Directory: Send + Sync + 'static {
    fn locate(&self, key: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>>;

    /// The leader of the range according to a replica on this node.
    fn leader_here(&self, _range: RangeId) -> Option<NodeId> {
        None
    }

    /// True if this node is applying its logs after a crash. Requests wait for that, because a replica cannot lead
    /// before it ends.
    fn is_replaying(&self) -> bool {
        false
    }

    /// The cluster version as far as this node knows it. Requests that a later version adds must not be sent.
    fn cluster_version(&self) -> u32 {
        FLOOR
    }
}

/// What the range cache knows of a range. All spans of the range share it.
#[derive(Debug)]
pub(crate) struct Route {
    pub descriptor: RangeDescriptor,
    leader: AtomicU64,
    /// The last leader that this node's replica was seen to know.
    local_leader: AtomicU64,
}

const LEADER_UNKNOWN: u64 = u64::MAX;

impl Route {
    fn new(descriptor: RangeDescriptor, leader: Option<NodeId>) -> Route {
        let leader = AtomicU64::new(leader.map_or(LEADER_UNKNOWN, |node| node.0));
        Route { descriptor, leader, local_leader: AtomicU64::new(LEADER_UNKNOWN) }
    }

    pub fn spans(&self) -> &SpanSet {
        &self.descriptor.spans
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.spans().contains(key)
    }

    /// The span that holds `key`, by which the route was found.
    pub fn span_at(&self, key: &[u8]) -> &Span {
        self.spans().span_at(key).expect("a route holds the key by which it was found")
    }

    /// The part of `span` that a scan reads first, and by which the route was found.
    pub fn first_part(&self, span: &Span, reverse: bool) -> Span {
        if span.is_empty() {
            return span.clone();
        }
        let own = if reverse { self.spans().span_before(&span.end) } else { self.spans().span_at(&span.start) };
        own.expect("a route holds the keys by which it was found").intersection(span)
    }

    /// Spans that contain `keys`, which are in this range, and no key of another range.
    pub fn hulls<'k>(&self, keys: impl Iterator<Item = &'k Key> + Clone) -> SmallVec<[Span; 1]> {
        match hull(keys.clone()) {
            Some(all) if !self.spans().contains_span(&all) => self
                .spans()
                .within(&all)
                .filter_map(|part| hull(keys.clone().filter(|key| part.contains(key))))
                .collect(),
            all => all.into_iter().collect(),
        }
    }

    /// Equal for routes with the same descriptor, and ordered by the lowest key.
    pub fn identity(&self) -> (&Key, RangeId, Epoch) {
        (self.spans().start(), self.descriptor.id, self.descriptor.epoch)
    }

    fn leader(&self) -> Option<NodeId> {
        let leader = self.leader.load(Ordering::Relaxed);
        (leader != LEADER_UNKNOWN).then_some(NodeId(leader))
    }

    /// Records the leader that this node's replica knows. The cache adopts it only if the replica has just switched to
    /// it from the cached leader, because a replica that merely disagrees may be stale.
    fn note_local_leader(&self, leader: NodeId) {
        let before = self.local_leader.load(Ordering::Relaxed);
        if before != leader.0 {
            self.local_leader.store(leader.0, Ordering::Relaxed);
            if self.leader() == Some(NodeId(before)) {
                self.set_leader(Some(leader));
            }
        }
    }

    fn set_leader(&self, leader: Option<NodeId>) {
        let leader = leader.map_or(LEADER_UNKNOWN, |node| node.0);
        if self.leader.load(Ordering::Relaxed) != leader {
            self.leader.store(leader, Ordering::Relaxed);
        }
    }
}

/// How a request to one range ended.
pub(crate) enum Sent {
    Reply(RangeReply),
    /// The range has changed and the cache is updated. The request was not executed under the new descriptor, but an
    /// earlier copy may have been under the old one.
    Rerouted,
}

pub(crate) struct Router {
    env: Env,
    node: NodeId,
    network: Arc<dyn Network>,
    pub local: Option<Arc<dyn LocalRanges>>,
    directory: Arc<dyn Directory>,
    routes: ReadMostly<RangeCache>,
    metrics: Arc<Metrics>,
    /// True once a range was seen to have a replica on another node.
    has_peers: AtomicBool,
    pub forward_window: ForwardWindow,
    links: LinkCache,
    overwritten: OverwrittenSpans,
    pub readers: Readers,
    /// The text in [`KvError::DiskFull`] that says what holds back garbage collection.
    pub space_holders: RwLock<String>,
}

impl Router {
    pub fn new(
        env: Env,
        node: NodeId,
        network: Arc<dyn Network>,
        directory: Arc<dyn Directory>,
        metrics: Arc<Metrics>,
    ) -> Router {
        let (local, routes, has_peers, links, overwritten, readers, space_holders) = Default::default();
        Router {
            env,
            node,
            network,
            local,
            directory,
            routes,
            metrics,
            has_peers,
            forward_window: ForwardWindow::default(),
            links,
            overwritten,
            readers,
            space_holders,
        }
    }

    pub fn cluster_version(&self) -> u32 {
        self.directory.cluster_version()
    }

    // ---- the cache ----

    pub fn cached(&self, key: &[u8]) -> Option<Arc<Route>> {
        self.routes.read().at(key).cloned()
    }

    /// The cached range that holds the keys just below `end`.
    pub fn cached_before(&self, end: &Key) -> Option<Arc<Route>> {
        self.routes.read().before(end).cloned()
    }

    /// The range that holds `key`.
    pub async fn route(&self, key: &Key, backoff: &mut Backoff) -> KvResult<Arc<Route>> {
        loop {
            if let Some(route) = self.cached(key) {
                return Ok(route);
            }
            self.ask_directory(key, backoff).await?;
        }
    }

    /// The range that holds the keys just below `end`.
    async fn route_before(&self, end: &Key, backoff: &mut Backoff) -> KvResult<Arc<Route>> {
        if let Some(route) = self.cached_before(end) {
            return Ok(route);
        }
        let mut key = just_below(end);
        loop {
            let route = self.route(&key, backoff).await?;
            key = route.span_at(&key).end.clone();
            if key >= *end {
                return Ok(route);
            }
        }
    }

    /// The range in which a scan of `span` begins, and the part of `span` that it can read with one request.
    pub async fn route_scan(&self, span: &Span, reverse: bool, backoff: &mut Backoff) -> KvResult<(Arc<Route>, Span)> {
        let route = match reverse {
            true => self.route_before(&span.end, backoff).await?,
            false => self.route(&span.start, backoff).await?,
        };
        let part = route.first_part(span, reverse);
        Ok((route, part))
    }

    fn ask_directory<'a>(&'a self, key: &'a Key, backoff: &'a mut Backoff) -> BoxFuture<'a, KvResult<()>> {
        Box::pin(async move {
            loop {
                let why = match self.directory.locate(key).await {
                    Ok((descriptor, leader)) if descriptor.spans.contains(key) => {
                        let epoch = descriptor.epoch;
                        self.learn(descriptor, leader);
                        if self.cached(key).is_some() {
                            return Ok(());
                        }
                        // The cache has a newer descriptor of that range without this key, and the directory does not know
                        // the key's new range yet.
                        format!("the directory has not heard of a split and answers epoch {epoch} for {key}")
                    }
                    Ok((descriptor, _)) => format!("the directory answered {} for {key}", descriptor.spans),
                    Err(error) => format!("the directory does not know where {key} is: {error}"),
                };
                if !backoff.pause(&self.env).await {
                    if !self.directory.is_replaying() {
                        return Err(KvError::Unavailable { range: RangeId(0), why });
                    }
                    backoff.reset();
                }
            }
        })
    }

    /// Caches a descriptor, as far as the cache has no later one.
    pub fn learn(&self, descriptor: RangeDescriptor, leader: Option<NodeId>) {
        if descriptor.replicas.iter().any(|replica| replica.node != self.node) {
            self.has_peers.store(true, Ordering::Relaxed);
        }
        self.routes.write().learn(descriptor, leader);
    }

    /// Caches the descriptors in the response to an administrative request.
    pub fn learn_reply(&self, reply: &RangeReply) {
        if let RangeReply::Admin(AdminReply::Descriptors(descriptors)) = reply {
            for descriptor in descriptors {
                self.learn(descriptor.clone(), None);
            }
        }
    }

    fn forget(&self, route: &Arc<Route>) {
        self.routes.write().remove(route);
    }

    // ---- one request to one range ----

    /// Sends the request that `make` builds to the range's leader, and retries routing errors. After
    /// [`KvError::Unavailable`] the request may have been executed.
    pub async fn send(
        &self,
        route: &Arc<Route>,
        backoff: &mut Backoff,
        make: impl Fn() -> RangeBody,
    ) -> KvResult<Sent> {
        let mut search = RangeSearch::new(self, route, make);
        search.first = Some((search.make)());
        let outcome = if search.first.as_ref().is_some_and(|body| self.needs_merge(body)) {
            let merged = self.send_merged(route, backoff, search.first.take().expect("the request was just made"));
            merged.await
        } else {
            call_leader(&self.env, &*self.network, &mut search, backoff).await
        };
        let reply = outcome.map_err(|error| self.explain(error, &search.make))?;
        Ok(reply.map_or(Sent::Rerouted, Sent::Reply))
    }

    /// Adds what only the gateway knows to a range's error.
    #[cold]
    fn explain(&self, error: KvError, request: &dyn Fn() -> RangeBody) -> KvError {
        use RangeBody::{ClaimWithParents, Get, Ingest, Read, Refresh, SkipLocked};
        match error {
            KvError::DiskFull { why } => {
                KvError::DiskFull { why: format!("{why} {}", self.space_holders.read()).trim_end().to_owned() }
            }
            // The node was declared dead, so a retry succeeds. A commit must first determine its outcome.
            KvError::BelowGcThreshold { at, .. }
                if self.readers.has_covered(at)
                    && matches!(
                        request(),
                        Read(_) | Get(_) | ClaimWithParents { .. } | Refresh(_) | SkipLocked(_) | Ingest(_)
                    ) =>
            {
                KvError::TxnAborted
            }
            error => error,
        }
    }

    /// True if this node has a replica that is not known to be the leader.
    pub fn follows(&self, route: &Route) -> bool {
        route.descriptor.replicas.iter().any(|replica| replica.node == self.node) && route.leader() != Some(self.node)
    }

    /// True if this node is known to lead the range.
    pub fn leads(&self, route: &Route) -> bool {
        route.leader() == Some(self.node)
    }

    /// True if the range's only replica is on this node.
    pub fn is_only_here(&self, route: &Route) -> bool {
        matches!(route.descriptor.replicas[..], [only] if only.node == self.node)
    }

    /// The spans of a range, if it is cached.
    pub fn spans_of(&self, range: RangeId) -> Option<SpanSet> {
        self.routes.read().of_range(range).map(|route| route.spans().clone())
    }

    fn is_outdated(&self, route: &Route) -> bool {
        self.cached(route.spans().start()).is_none_or(|cached| cached.descriptor != route.descriptor)
    }

    // ---- one request to many ranges ----

    /// Sends each range one request for its share of `items`, in parallel. `items` must be in key order. Returns each
    /// response with its share, in any order. A share whose range has changed is divided again. A share of many
    /// megabytes takes several requests.
    pub async fn scatter<T: Shardable>(
        &self,
        items: Vec<T>,
        make: impl Fn(&[T]) -> RangeBody + Sync,
    ) -> Vec<(Vec<T>, KvResult<RangeReply>)> {
        let make = &make;
        let mut responses = Vec::new();
        let mut open = FuturesUnordered::new();
        let mut to_do = Some((items, Backoff::new()));
        loop {
            if let Some((items, mut backoff)) = to_do.take() {
                match self.divide(items, &mut backoff).await {
                    Ok(shares) => open.extend(shares.into_iter().flat_map(split_by_size).map(|(route, share)| {
                        let mut backoff = backoff.clone();
                        async move {
                            let sent = self.send(&route, &mut backoff, || make(&share)).await;
                            (share, backoff, sent)
                        }
                    })),
                    Err((rest, error)) => responses.push((rest, Err(error))),
                }
            }
            match open.next().await {
                Some((share, _, Ok(Sent::Reply(reply)))) => responses.push((share, Ok(reply))),
                Some((share, backoff, Ok(Sent::Rerouted))) => to_do = Some((share, backoff)),
                Some((share, _, Err(error))) => responses.push((share, Err(error))),
                None => return responses,
            }
        }
    }

    /// Divides ordered `items` into one share for each range. The items of a share stay in order.
    pub async fn divide<T: Shardable>(
        &self,
        items: Vec<T>,
        backoff: &mut Backoff,
    ) -> Result<Vec<(Arc<Route>, Vec<T>)>, (Vec<T>, KvError)> {
        let mut shares: Vec<(Arc<Route>, Vec<T>)> = Vec::new();
        let mut items = items.into_iter();
        let mut next = items.next();
        while let Some(item) = next.take() {
            if let Some((route, share)) = shares.last_mut()
                && let Some(span) = route.spans().span_at(item.start())
            {
                let (head, tail) = item.cut(&span.end);
                share.push(head);
                next = tail.or_else(|| items.next());
                continue;
            }
            match self.route(item.start(), backoff).await {
                Ok(route) => shares.push((route, Vec::new())),
                Err(error) => {
                    let unsent = shares.into_iter().flat_map(|(_, share)| share);
                    return Err((unsent.chain([item]).chain(items).collect(), error));
                }
            }
            next = Some(item);
        }
        if shares.iter().any(|(route, _)| route.spans().len() > 1) {
            join_shares(&mut shares);
        }
        Ok(shares)
    }
}

/// Joins the shares of each range, and orders the ranges by their lowest keys.
fn join_shares<T>(shares: &mut Vec<(Arc<Route>, Vec<T>)>) {
    shares.sort_by(|a, b| a.0.identity().cmp(&b.0.identity()));
    shares.dedup_by(|next, kept| {
        let is_same_range = next.0.identity() == kept.0.identity();
        if is_same_range {
            kept.1.append(&mut next.1);
        }
        is_same_range
    });
}

/// How many of `items` go into the next request. The first one always does.
fn count_in_request<T: Shardable>(items: &[T]) -> usize {
    let mut bytes = 0;
    let too_many = items.iter().position(|item| {
        bytes += item.key_bytes() + KEY_OVERHEAD_BYTES;
        bytes > REQUEST_KEY_BYTES_MAX
    });
    too_many.map_or(items.len(), |count| count.max(1))
}

/// Divides the share of one range into those of single requests.
fn split_by_size<T: Shardable>((route, mut share): (Arc<Route>, Vec<T>)) -> impl Iterator<Item = (Arc<Route>, Vec<T>)> {
    std::iter::from_fn(move || {
        if share.is_empty() {
            return None;
        }
        let count = count_in_request(&share);
        let rest = share.split_off(count);
        Some((route.clone(), std::mem::replace(&mut share, rest)))
    })
}

/// A request item that can be divided among ranges.
pub(crate) trait Shardable: Sized + Send + Sync {
    fn start(&self) -> &Key;
    /// The length of the item's keys.
    fn key_bytes(&self) -> usize {
        self.start().len()
    }
    /// Splits the item into the part before `end` and the rest. `start` must be before `end`.
    fn cut(self, end: &Key) -> (Self, Option<Self>);
}

impl Shardable for Key {
    fn start(&self) -> &Key {
        self
    }

    fn cut(self, _end: &Key) -> (Key, Option<Key>) {
        (self, None)
    }
}

impl Shardable for Span {
    fn start(&self) -> &Key {
        &self.start
    }

    fn key_bytes(&self) -> usize {
        self.start.len() + self.end.len()
    }

    fn cut(self, end: &Key) -> (Span, Option<Span>) {
        if self.end <= *end {
            return (self, None);
        }
        let tail = Span::new(end.clone(), self.end);
        (Span::new(self.start, end.clone()), Some(tail))
    }
}

/// A key just below `end`. Few keys, if any, sort between the two.
fn just_below(end: &Key) -> Key {
    let mut bytes = end.to_vec();
    match bytes.last_mut() {
        None => return Key::MIN,
        Some(0) => {
            bytes.pop();
            return bytes.into();
        }
        Some(last) => *last -= 1,
    }
    bytes.extend_from_slice(&[0xff; 16]);
    bytes.into()
}

#[cfg(test)]
mod tests {
    use keyspace::ReplicaId;
    use rpc::range::{AdminRequest, ReplicaDescriptor, ReplicaRole};
    use rpc::{NetworkError, RaftEnvelope, Request, Response};

    use super::*;
    use crate::TxnError;

    struct Nowhere;

    impl Network for Nowhere {
        fn call(&self, to: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
            Box::pin(std::future::ready(Err(NetworkError::Unreachable(to))))
        }

        fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
    }

    impl Directory for Nowhere {
        fn locate(&self, _: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
            let why = "no node listens".to_owned();
            Box::pin(std::future::ready(Err(TxnError::Unavailable { why, range: None })))
        }
    }

    /// Node 1 is stalled. A replica on this node knows that node 2 is the leader.
    struct OneStandsStill;

    impl Network for OneStandsStill {
        fn call(&self, to: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
            Box::pin(async move {
                match to {
                    NodeId(1) => std::future::pending().await,
                    _ => Ok(Response::Range(Ok(RangeReply::Admin(AdminReply::Done)))),
                }
            })
        }

        fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
    }

    impl Directory for OneStandsStill {
        fn locate(&self, key: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
            Nowhere.locate(key)
        }

        fn leader_here(&self, _: RangeId) -> Option<NodeId> {
            Some(NodeId(2))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_node_is_abandoned_for_the_new_leader() {
        let env = kv_cluster::env();
        let metrics = Arc::new(Metrics::new(env.metrics()));
        let router = Router::new(env.clone(), NodeId(3), Arc::new(OneStandsStill), Arc::new(OneStandsStill), metrics);
        let mut range = descriptor(2, 2, ("a", "m"));
        range.replicas.push(ReplicaDescriptor { node: NodeId(2), ..range.replicas[0] });
        router.learn(range, Some(NodeId(1)));
        let (route, began) = (router.cached(b"b").unwrap(), env.now());
        let describe = || RangeBody::Admin(AdminRequest::Describe);
        let sent = router.send(&route, &mut Backoff::new(), describe).await;
        assert!(matches!(sent, Ok(Sent::Reply(_))));
        assert!(env.now().since(began) < env.knobs().rpc_timeout / 2);

        // It is not tried at all if the local replica has followed it before.
        route.note_local_leader(NodeId(1));
        assert_eq!(route.leader(), Some(NodeId(1)));
        let mut backoff = Backoff::new();
        assert!(matches!(router.send(&route, &mut backoff, describe).await, Ok(Sent::Reply(_))));
        assert_eq!(backoff.failures(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn long_keys_of_one_range_take_several_requests() {
        let env = kv_cluster::env();
        let metrics = Arc::new(Metrics::new(env.metrics()));
        let router = Router::new(env, NodeId(3), Arc::new(OneStandsStill), Arc::new(OneStandsStill), metrics);
        let mut range = descriptor(2, 2, ("a", "m"));
        range.replicas[0].node = NodeId(2);
        router.learn(range, Some(NodeId(2)));
        let key = |mebibytes: usize| Key::from(vec![b'b'; mebibytes << 20]);
        let describe = |_: &[Key]| RangeBody::Admin(AdminRequest::Describe);
        let responses = router.scatter(vec![key(1), key(2), key(3), key(4), key(9)], describe).await;
        let mut counts: Vec<usize> = responses.iter().map(|(share, _)| share.len()).collect();
        counts.sort_unstable();
        assert_eq!(counts, [1, 1, 3]);
    }

    /// Node 1 believes that it is the leader, under a stale epoch.
    struct OneIsDeposed;

    impl Network for OneIsDeposed {
        fn call(&self, to: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
            let current = vec![descriptor(2, 1, ("a", "m")), descriptor(5, 1, ("m", "z"))];
            let response = match to {
                NodeId(1) => Err(KvError::StaleEpoch { current }),
                _ => Ok(RangeReply::Admin(AdminReply::Done)),
            };
            Box::pin(std::future::ready(Ok(Response::Range(response))))
        }

        fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
    }

    #[tokio::test(start_paused = true)]
    async fn a_deposed_leader_is_abandoned_although_it_returns_descriptors() {
        let env = kv_cluster::env();
        let metrics = Arc::new(Metrics::new(env.metrics()));
        let router = Router::new(env, NodeId(1), Arc::new(OneIsDeposed), Arc::new(Nowhere), metrics);
        let mut range = descriptor(2, 2, ("a", "g"));
        range.replicas.push(ReplicaDescriptor { node: NodeId(2), ..range.replicas[0] });
        router.learn(range, Some(NodeId(1)));
        let describe = || RangeBody::Admin(AdminRequest::Describe);
        let sent = router.send(&router.cached(b"b").unwrap(), &mut Backoff::new(), describe).await;
        assert!(matches!(sent, Ok(Sent::Reply(_))), "the caller would come back with the same route");
    }

    /// No request fits into a message.
    struct RejectsTheSize;

    impl Network for RejectsTheSize {
        fn call(&self, _: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
            Box::pin(std::future::ready(Err(NetworkError::TooLarge { bytes: 70 << 20 })))
        }

        fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_is_too_large_is_not_retried() {
        let env = kv_cluster::env();
        let metrics = Arc::new(Metrics::new(env.metrics()));
        let router = Router::new(env, NodeId(2), Arc::new(RejectsTheSize), Arc::new(Nowhere), metrics);
        router.learn(descriptor(2, 1, ("a", "m")), Some(NodeId(1)));
        let (describe, mut backoff) = (|| RangeBody::Admin(AdminRequest::Describe), Backoff::new());
        let sent = router.send(&router.cached(b"b").unwrap(), &mut backoff, describe).await;
        assert_eq!(sent.err().map(TxnError::from), Some(TxnError::TooLarge { bytes: 70 << 20 }));
        assert_eq!(backoff.failures(), 0);
    }

    /// A sole voter that replays its log, and then leads.
    struct Replays {
        env: Env,
        until: env::Mono,
    }

    impl Network for Replays {
        fn call(&self, _: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
            let response = match self.is_replaying() {
                true => Err(KvError::NotLeader { range: RangeId(2), leader: None }),
                false => Ok(RangeReply::Admin(AdminReply::Done)),
            };
            Box::pin(std::future::ready(Ok(Response::Range(response))))
        }

        fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
    }

    impl Directory for Replays {
        fn locate(&self, key: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
            Nowhere.locate(key)
        }

        fn is_replaying(&self) -> bool {
            self.env.now() < self.until
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_outlasts_its_deadline_only_during_a_replay() {
        for knows_of_replay in [false, true] {
            let env = kv_cluster::env();
            let node = Arc::new(Replays { env: env.clone(), until: env.now() + env.knobs().range_unavailable * 5 / 2 });
            let directory: Arc<dyn Directory> = if knows_of_replay { node.clone() } else { Arc::new(Nowhere) };
            let metrics = Arc::new(Metrics::new(env.metrics()));
            let router = Router::new(env, NodeId(1), node, directory, metrics);
            router.learn(descriptor(2, 1, ("a", "m")), None);
            let describe = || RangeBody::Admin(AdminRequest::Describe);
            let sent = router.send(&router.cached(b"b").unwrap(), &mut Backoff::new(), describe).await;
            let expected = (!knows_of_replay).then_some("r2 is unavailable: it has not elected a leader yet");
            assert_eq!(sent.err().map(|error| error.to_string()).as_deref(), expected);
        }
    }

    fn descriptor(id: u64, version: u64, span: (&str, &str)) -> RangeDescriptor {
        let replica = ReplicaDescriptor { node: NodeId(1), replica: ReplicaId(id), role: ReplicaRole::Voter };
        RangeDescriptor {
            id: RangeId(id),
            epoch: Epoch { config: 1, span: version },
            spans: Span::new(span.0.into(), span.1.into()).into(),
            replicas: vec![replica],
        }
    }

    /// A node that has missed the merge still reports the subsumed range.
    #[test]
    fn a_range_that_was_taken_in_does_not_come_back() {
        let env = kv_cluster::env();
        let metrics = Arc::new(Metrics::new(env.metrics()));
        let router = Router::new(env, NodeId(1), Arc::new(Nowhere), Arc::new(Nowhere), metrics);
        let at = |key: &str| router.cached(key.as_bytes()).map(|route| route.descriptor.id.0);
        router.learn(descriptor(2, 2, ("a", "m")), None);
        router.learn(descriptor(5, 3, ("m", "z")), None);
        router.learn(descriptor(2, 4, ("a", "z")), None);
        router.learn(descriptor(5, 3, ("m", "z")), None);
        assert_eq!((at("b"), at("n")), (Some(2), Some(2)));
        // A later split at the same key creates a new range.
        router.learn(descriptor(6, 5, ("m", "z")), None);
        assert_eq!((at("b"), at("n")), (None, Some(6)));
        router.learn(descriptor(2, 5, ("a", "m")), None);
        assert_eq!((at("b"), at("n")), (Some(2), Some(6)));
    }
}
