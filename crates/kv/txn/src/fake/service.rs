//! The nodes and ranges of the fake, its network, and fault injection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, SpanSet, Timestamp, TxnId};
use rpc::cluster::{ClusterReply, ClusterRequest, TimestampReply};
use rpc::range::{
    AdminReply, AdminRequest, Candidates, FollowerReadRequest, LockWait, RangeBody, RangeDescriptor, RangeReply,
    RangeRequest, RangeResponse, ReadOp, ReadRequest, ReplicaDescriptor, ReplicaRole, RunOutcome, SkipLockedRequest,
};
use rpc::{KvError, KvResult, Network, NetworkError, RaftEnvelope, Request, Response};
use tokio::sync::Notify;

use super::store::{Stop, Store};
use super::{Evaluator, FakeOracle, Shared};
use crate::{CatalogTimestamp, Directory, Oracle, TxnError, TxnResult};

/// The kinds of messages into which a fault can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Read,
    Refresh,
    ReleaseLocks,
    CommitOneRange,
    Prewrite,
    Ingest,
    CommitRecord,
    AbortRecord,
    Heartbeat,
    CheckKeys,
    Resolve,
    Forget,
    Sequence,
}

/// What happens to the next message of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The request is lost.
    LoseRequest,
    /// The request is executed, and its response is lost.
    LoseAnswer,
    /// The request is executed twice, and the first response is returned.
    Repeat,
    /// The request is executed twice, the second time much later.
    RepeatAfter(Duration),
    /// The request is delayed.
    Delay(Duration),
    /// The request arrives after the GC threshold has passed its timestamp.
    TooOld,
}

/// A whole cluster.
pub struct Fake {
    env: Env,
    oracle: Arc<FakeOracle>,
    store: Shared<Store>,
    map: Mutex<Map>,
    changed: Notify,
    faults: Mutex<VecDeque<(Step, Option<Key>, Fault)>>,
    /// The countdown to the request that fails; see [`Fake::fail_at`].
    until_failure: Mutex<Option<u64>>,
    traffic: Mutex<Vec<String>>,
    latency_us_max: AtomicU64,
}

struct Map {
    /// By lowest key.
    ranges: BTreeMap<Key, Range>,
    down: BTreeSet<NodeId>,
    nodes: u64,
}

#[derive(Clone)]
struct Range {
    descriptor: RangeDescriptor,
    leader: NodeId,
}

impl Fake {
    /// Creates a cluster whose ranges begin at `split_keys`. Every node has a replica of each, and the leaders are
    /// assigned round-robin.
    pub fn new(env: Env, nodes: u64, split_keys: impl IntoIterator<Item = Key>) -> Arc<Fake> {
        let starts: BTreeSet<Key> = std::iter::once(Key::MIN).chain(split_keys).collect();
        let ends = starts.iter().skip(1).cloned().chain([Key::MAX]);
        let replicas = |range: u64| {
            (1..=nodes).map(move |node| ReplicaDescriptor {
                node: NodeId(node),
                replica: ReplicaId(range * 10 + node),
                role: ReplicaRole::Voter,
            })
        };
        let range = |(number, (start, end)): (usize, (&Key, Key))| {
            let id = number as u64 + 1;
            let descriptor = RangeDescriptor {
                id: RangeId(id),
                epoch: Epoch { config: 1, span: 1 },
                spans: Span::new(start.clone(), end).into(),
                replicas: replicas(id).collect(),
            };
            (start.clone(), Range { descriptor, leader: NodeId(number as u64 % nodes + 1) })
        };
        let ranges = starts.iter().zip(ends).enumerate().map(range).collect();
        let oracle = Arc::new(FakeOracle::new(env.clone()));
        let store = Store::new(oracle.clone(), env.knobs().txn_expiry);
        Arc::new(Fake {
            env,
            oracle,
            store: Arc::new(Mutex::new(store)),
            map: Mutex::new(Map { ranges, down: BTreeSet::new(), nodes }),
            changed: Notify::new(),
            faults: Mutex::default(),
            until_failure: Mutex::default(),
            traffic: Mutex::default(),
            latency_us_max: AtomicU64::new(0),
        })
    }

    pub fn env(&self) -> Env {
        self.env.clone()
    }

    pub fn oracle(&self) -> Arc<FakeOracle> {
        self.oracle.clone()
    }

    pub fn network(self: &Arc<Self>, _from: NodeId) -> Arc<dyn Network> {
        Arc::new(FakeNetwork(self.clone()))
    }

    pub fn directory(self: &Arc<Self>) -> Arc<dyn Directory> {
        Arc::new(FakeDirectory(self.clone()))
    }

    /// Sets the evaluator for the push-down programs of scans.
    pub fn set_evaluator(&self, evaluator: Arc<dyn Evaluator>) {
        self.store.lock().evaluator = Some(evaluator);
    }

    // ---- faults ----

    /// Delays each request and each response by up to `latency_max`. The default is no delay, so a task runs without
    /// yielding unless it has to wait.
    pub fn set_latency(&self, latency_max: Duration) {
        self.latency_us_max.store(latency_max.as_micros() as u64, Ordering::Relaxed);
    }

    /// Injects `fault` into the next message of this kind. With `key`, only a message to that key's range counts.
    pub fn inject(&self, step: Step, key: Option<Key>, fault: Fault) {
        self.faults.lock().push_back((step, key, fault));
    }

    /// Makes the n-th request from now (1 is the next) fail permanently, as on a corrupt block. Lock releases do not
    /// count. `None` disables the fault. Returns the rest of the previous countdown.
    pub fn fail_at(&self, request: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut *self.until_failure.lock(), request)
    }

    /// A node that is down does not respond. Its ranges have no leader until the test chooses one.
    pub fn set_down(&self, node: NodeId, is_down: bool) {
        let mut map = self.map.lock();
        if is_down {
            map.down.insert(node);
        } else {
            map.down.remove(&node);
        }
        drop(map);
        self.changed.notify_waiters();
    }

    /// Makes `to` the leader of the range of `key`. The locks move along if the transfer is `planned`, and are lost
    /// otherwise.
    pub fn move_leader(&self, key: &Key, to: NodeId, planned: bool) {
        let spans = {
            let mut map = self.map.lock();
            let range = map.range_mut(key);
            range.leader = to;
            range.descriptor.spans.clone()
        };
        if !planned {
            self.store.lock().locks.lose(&spans);
        }
        self.changed.notify_waiters();
    }

    /// Splits the range that contains `at` at that key.
    pub fn split(&self, at: Key) {
        self.split_off(&Span::new(at, Key::MAX).into());
    }

    /// Makes the range that holds the lowest key of `spans` separate its keys in them from the others.
    pub fn split_off(&self, spans: &SpanSet) {
        let mut map = self.map.lock();
        let right = RangeId(map.ranges.values().map(|range| range.descriptor.id.0).max().unwrap_or(0) + 1);
        map.split(spans.start(), spans, right);
        drop(map);
        self.changed.notify_waiters();
    }

    /// Merges the ranges that hold two keys. Their locks stay.
    pub fn merge(&self, a: &Key, b: &Key) {
        let mut map = self.map.lock();
        let [a, b] = [a, b].map(|key| map.range(key).descriptor.spans.start().clone());
        if a != b {
            let right = map.ranges.remove((&a).max(&b)).expect("the range was just found").descriptor;
            let left = &mut map.range_mut((&a).min(&b)).descriptor;
            left.spans = left.spans.union(&right.spans);
            left.epoch.span = left.epoch.span.max(right.epoch.span) + 1;
        }
        drop(map);
        self.changed.notify_waiters();
    }

    // ---- inspection ----

    /// Versions, intents, records and locks, one per line.
    pub fn describe(&self) -> Vec<String> {
        let store = self.store.lock();
        let mut lines = store.describe();
        lines.extend(store.locks.describe().into_iter().map(|line| format!("lock {line}")));
        lines
    }

    /// The messages that arrived since the last call, as short lines.
    pub fn take_traffic(&self) -> Vec<String> {
        std::mem::take(&mut self.traffic.lock())
    }

    // ---- the network ----

    async fn call(self: Arc<Self>, to: NodeId, request: Request) -> Result<Response, NetworkError> {
        self.travel().await;
        let answer = match request {
            Request::Range(request) => self.deliver_in_steps(to, request).await,
            request @ Request::Cluster(_) => self.deliver(to, request).await,
        };
        self.travel().await;
        answer
    }

    /// Serves the requests that save a round trip as the separate steps that they stand for.
    async fn deliver_in_steps(self: &Arc<Self>, to: NodeId, request: RangeRequest) -> Result<Response, NetworkError> {
        let RangeRequest { range, epoch, body } = request;
        let deliver = |body| self.deliver(to, Request::Range(RangeRequest { range, epoch, body }));
        let key = match body {
            RangeBody::LockRow(read) => return deliver(RangeBody::Read(read)).await,
            RangeBody::FreshGet { key } | RangeBody::LatestGet { key } => key,
            body => return deliver(body).await,
        };
        let Ok(CatalogTimestamp { at, catalog, unsettled }) = self.oracle().fresh().await else {
            return Ok(Response::Range(Err(KvError::OracleUnavailable)));
        };
        let timestamp = TimestampReply { first: at, count: 1, catalog, unsettled };
        let reads = vec![ReadOp::Get { key, program: None }];
        let read = ReadRequest { at, txn: None, reads, lock: None, bytes_max: usize::MAX, layer: None };
        Ok(match deliver(RangeBody::Read(read)).await? {
            Response::Range(Ok(RangeReply::Read(reply))) => {
                let value = reply.results.into_iter().flat_map(|result| result.rows).next().map(|row| row.value);
                Response::Range(Ok(RangeReply::FreshValue { timestamp, value }))
            }
            failure => failure,
        })
    }

    async fn travel(&self) {
        let latency_us_max = self.latency_us_max.load(Ordering::Relaxed);
        if latency_us_max > 0 {
            self.env.sleep(Duration::from_micros(self.env.random_below(latency_us_max))).await;
        }
    }

    async fn deliver(self: &Arc<Self>, to: NodeId, request: Request) -> Result<Response, NetworkError> {
        if self.map.lock().down.contains(&to) {
            return Err(NetworkError::Unreachable(to));
        }
        let request = match request {
            Request::Range(request) => request,
            Request::Cluster(request) => return Ok(Response::Cluster(self.cluster(request).await)),
        };
        if self.meets_a_bad_block(&request) {
            return Ok(Response::Range(Err(KvError::Corrupt { what: "a simulated bad block".to_owned() })));
        }
        match self.fault_for(&request) {
            None => Ok(Response::Range(self.range(to, request).await)),
            Some(Fault::LoseRequest) => Err(self.silence(to).await),
            Some(Fault::LoseAnswer) => {
                let _lost = self.range(to, request).await;
                Err(self.silence(to).await)
            }
            Some(Fault::Repeat) => {
                let answer = self.range(to, request.clone()).await;
                let _again = self.range(to, request).await;
                Ok(Response::Range(answer))
            }
            Some(Fault::RepeatAfter(pause)) => {
                let answer = self.range(to, request.clone()).await;
                let this = self.clone();
                self.env.spawn("a message from the past", async move {
                    this.env.sleep(pause).await;
                    let _again = this.range(to, request).await;
                });
                Ok(Response::Range(answer))
            }
            Some(Fault::TooOld) => {
                Ok(Response::Range(Err(KvError::BelowGcThreshold { at: Timestamp::MAX, threshold: Timestamp::MAX })))
            }
            Some(Fault::Delay(pause)) => {
                self.env.sleep(pause).await;
                Ok(Response::Range(self.range(to, request).await))
            }
        }
    }

    fn meets_a_bad_block(&self, request: &RangeRequest) -> bool {
        // Releasing locks reads no stored data.
        let is_of_locks = matches!(request.body, RangeBody::ReleaseLocks(_) | RangeBody::KeepLocks(_));
        let mut until_failure = self.until_failure.lock();
        match until_failure.as_mut() {
            Some(left) if !is_of_locks => *left -= 1,
            _ => return false,
        }
        until_failure.take_if(|left| *left == 0).is_some()
    }

    /// Waits for the RPC timeout, as the sender of a lost message does.
    async fn silence(&self, from: NodeId) -> NetworkError {
        self.env.sleep(self.env.knobs().rpc_timeout).await;
        NetworkError::Timeout(from)
    }

    fn fault_for(&self, request: &RangeRequest) -> Option<Fault> {
        let step = step_of(&request.body)?;
        let map = self.map.lock();
        let mut faults = self.faults.lock();
        let is_meant = |(at, key, _): &(Step, Option<Key>, Fault)| {
            *at == step && key.as_ref().is_none_or(|key| map.range(key).descriptor.id == request.range)
        };
        let position = faults.iter().position(is_meant)?;
        faults.remove(position).map(|(_, _, fault)| fault)
    }

    // ---- the service ----

    async fn cluster(&self, request: ClusterRequest) -> KvResult<ClusterReply> {
        match request {
            ClusterRequest::Locate { key } => {
                let map = self.map.lock();
                let range = map.range(&key);
                Ok(ClusterReply::Located { descriptor: range.descriptor.clone(), leader: Some(range.leader) })
            }
            other => Err(KvError::NotSupported { what: format!("{other:?} by the fake") }),
        }
    }

    async fn range(&self, node: NodeId, request: RangeRequest) -> RangeResponse {
        if matches!(request.body, RangeBody::CommitColocated(_)) {
            return Err(KvError::Refused { why: "the ranges of the fake share no log".to_owned() });
        }
        let mut place = Place { fake: self, txn: None, key: None };
        let mut waits_until = None;
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let stop = match self.evaluate(node, &request) {
                Ok(reply) => {
                    self.note(&request, None);
                    self.changed.notify_waiters();
                    return Ok(reply);
                }
                Err(stop) => stop,
            };
            let pause = match stop {
                Stop::Fail(error) => {
                    self.note(&request, Some(&error));
                    self.changed.notify_waiters();
                    return Err(error);
                }
                Stop::Wait(pause) => pause,
                Stop::WaitForLock { key, holder } => {
                    let txn = txn_of(&request.body).expect("only transactions wait for locks");
                    place.stand_in(txn, key.clone());
                    if let Some(cycle) = self.store.lock().locks.cycle(txn) {
                        return Err(KvError::Deadlock { cycle });
                    }
                    let gives_way = is_blind_insert(&request.body, &key);
                    let limit = if gives_way { Some(BLIND_INSERT_WAIT) } else { lock_timeout(&request.body) };
                    let until = *waits_until.get_or_insert_with(|| limit.map(|limit| self.env.now() + limit));
                    let left = until.map_or(Duration::from_secs(3600), |until| until.since(self.env.now()));
                    if left.is_zero() && gives_way {
                        return Err(KvError::GaveWay { key, holder });
                    }
                    if left.is_zero() {
                        return Err(KvError::LockNotAvailable { key, holder, timed_out: true });
                    }
                    left
                }
            };
            if !pause.is_zero() {
                let _passed = self.env.timeout(pause, changed).await;
            }
        }
    }

    fn evaluate(&self, node: NodeId, request: &RangeRequest) -> Result<RangeReply, Stop> {
        let spans = self.authorize(node, request)?;
        if let RangeBody::Admin(admin) = &request.body {
            return self.administrate(request.range, admin).map_err(Stop::from);
        }
        let mut store = self.store.lock();
        store.now = self.env.now();
        match &request.body {
            RangeBody::Read(read) => store.read(read),
            RangeBody::Refresh(refresh) => store.refresh(refresh),
            RangeBody::ReleaseLocks(release) => {
                match &release.keys {
                    None => store.locks.end(release.txn, &spans),
                    Some(keys) => keys.iter().for_each(|key| store.locks.release(release.txn, key)),
                }
                release.weaken.iter().for_each(|(key, mode)| store.locks.weaken(release.txn, key, *mode));
                Ok(RangeReply::Released)
            }
            RangeBody::KeepLocks(keep) => {
                store.locks.keep_only(keep.txn, &keep.within, &keep.locks);
                Ok(RangeReply::Released)
            }
            RangeBody::CommitOneRange(commit) => store.commit_one_range(&spans, &commit.writes),
            RangeBody::Prewrite(prewrite) => store.prewrite(&spans, prewrite),
            RangeBody::Record(record) => store.record(&spans, record).map_err(Stop::from),
            RangeBody::Resolve(resolve) | RangeBody::ResolveLater(resolve) => Ok(store.resolve(&spans, resolve)),
            RangeBody::CheckKeys(check) => Ok(store.check_keys(check)),
            RangeBody::FollowerRead(follower_read) => store.read(&follower_read.read),
            RangeBody::SkipLocked(wanted) => store.lock_available(wanted),
            RangeBody::Sequence(sequence) => store.allocate(sequence),
            RangeBody::Export(export) => store.export(&spans, export),
            RangeBody::Changes(changes) => store.changes(&spans, changes),
            RangeBody::Ingest(ingest) => Ok(store.ingest(ingest)),
            // The coordinator then prewrites the keys one by one.
            RangeBody::PrewriteRun(_) => Ok(RangeReply::RunPrewritten(RunOutcome::Declined)),
            RangeBody::IntendInserts { txn, keys } | RangeBody::IntendDeletes { txn, keys } => {
                Ok(store.intend(*txn, keys))
            }
            RangeBody::Close(_) => {
                let what = "closing a range of the fake, whose followers have all that its leader has".to_owned();
                Err(Stop::from(KvError::NotSupported { what }))
            }
            RangeBody::Admin(_) => unreachable!("answered above"),
            other => Err(Stop::from(KvError::NotSupported { what: format!("{other:?} by the fake") })),
        }
    }

    /// Checks that `node` leads the range and that the request has the current epoch. Returns the range's spans.
    fn authorize(&self, node: NodeId, request: &RangeRequest) -> KvResult<SpanSet> {
        let map = self.map.lock();
        let range = map.ranges.values().find(|range| range.descriptor.id == request.range);
        let Some(range) = range else { return Err(KvError::RangeNotFound { range: request.range }) };
        if range.leader != node && !matches!(request.body, RangeBody::FollowerRead(_)) {
            return Err(KvError::NotLeader { range: request.range, leader: Some(range.leader) });
        }
        if range.descriptor.epoch != request.epoch {
            let current = map.ranges.values().map(|range| range.descriptor.clone()).collect();
            return Err(KvError::StaleEpoch { current });
        }
        let spans = range.descriptor.spans.clone();
        let is_inside = keys_of(&request.body).iter().all(|key| spans.contains(key))
            && spans_of(&request.body).iter().all(|span| span.is_empty() || spans.contains_span(span));
        assert!(is_inside, "{request:?} reaches out of {spans}");
        Ok(spans)
    }

    fn administrate(&self, range: RangeId, request: &AdminRequest) -> KvResult<RangeReply> {
        let mut map = self.map.lock();
        match request {
            AdminRequest::Describe => {}
            AdminRequest::Split { at, right, .. } => map.split(at, &Span::new(at.clone(), Key::MAX).into(), *right),
            AdminRequest::SplitOff { spans, right, .. } => map.split(spans.start(), spans, *right),
            other => return Err(KvError::NotSupported { what: format!("{other:?} by the fake") }),
        }
        let near = |other: &&Range| other.descriptor.id.0.abs_diff(range.0) <= 1 || other.descriptor.id >= range;
        let descriptors = map.ranges.values().filter(near).map(|range| range.descriptor.clone()).collect();
        Ok(RangeReply::Admin(AdminReply::Descriptors(descriptors)))
    }

    fn note(&self, request: &RangeRequest, error: Option<&KvError>) {
        let Some(step) = step_of(&request.body) else { return };
        let outcome = error.map_or(String::new(), |error| format!(": {error}"));
        self.traffic.lock().push(format!("{step:?} {}{outcome}", request.range));
    }
}

impl Map {
    fn range(&self, key: &Key) -> &Range {
        let mut before = self.ranges.range::<Key, _>(..=key).map(|(_, range)| range);
        before.rfind(|range| range.descriptor.spans.contains(key)).expect("ranges cover every key")
    }

    fn range_mut(&mut self, key: &Key) -> &mut Range {
        assert!(self.nodes > 0, "a cluster has nodes");
        let mut before = self.ranges.range_mut::<Key, _>(..=key).map(|(_, range)| range);
        before.rfind(|range| range.descriptor.spans.contains(key)).expect("ranges cover every key")
    }

    /// Separates the keys in `spans` from the other keys of the range that holds `key`.
    fn split(&mut self, key: &Key, spans: &SpanSet, right: RangeId) {
        let left = self.range_mut(key);
        let (inside, outside) = (left.descriptor.spans.intersection(spans), left.descriptor.spans.difference(spans));
        if inside.is_empty() || outside.is_empty() {
            return;
        }
        let (kept, given) = if inside.start() < outside.start() { (inside, outside) } else { (outside, inside) };
        left.descriptor.spans = kept;
        left.descriptor.epoch.span += 1;
        let descriptor = RangeDescriptor { id: right, spans: given, ..left.descriptor.clone() };
        let leader = left.leader;
        self.ranges.insert(descriptor.spans.start().clone(), Range { descriptor, leader });
    }
}

/// A position in a lock queue. Dropping it leaves the queue.
struct Place<'a> {
    fake: &'a Fake,
    txn: Option<TxnId>,
    key: Option<Key>,
}

impl Place<'_> {
    fn stand_in(&mut self, txn: TxnId, key: Key) {
        if self.key.as_ref() != Some(&key) {
            self.leave();
        }
        self.txn = Some(txn);
        self.key = Some(key);
    }

    fn leave(&mut self) {
        if let (Some(txn), Some(key)) = (self.txn, self.key.take()) {
            self.fake.store.lock().locks.leave_queue(&key, txn);
            self.fake.changed.notify_waiters();
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}

fn txn_of(body: &RangeBody) -> Option<TxnId> {
    match body {
        RangeBody::Read(read) => read.txn,
        RangeBody::CommitOneRange(commit) => Some(commit.writes.txn),
        RangeBody::Prewrite(prewrite) => Some(prewrite.writes.txn),
        _ => None,
    }
}

/// As in a real range, an insert that has not locked its key waits only this long at commit.
const BLIND_INSERT_WAIT: Duration = Duration::from_millis(200);

fn is_blind_insert(body: &RangeBody, key: &Key) -> bool {
    let writes = match body {
        RangeBody::CommitOneRange(commit) => &commit.writes,
        RangeBody::Prewrite(prewrite) => &prewrite.writes,
        _ => return false,
    };
    writes.mutations.iter().any(|mutation| mutation.key == *key && mutation.must_be_absent && mutation.seen.is_none())
}

fn lock_timeout(body: &RangeBody) -> Option<Duration> {
    match body {
        RangeBody::Read(read) => match read.lock?.wait {
            LockWait::Block { timeout } => timeout,
            LockWait::NoWait | LockWait::SkipLocked => None,
        },
        _ => None,
    }
}

fn step_of(body: &RangeBody) -> Option<Step> {
    use rpc::range::RecordOp;
    Some(match body {
        RangeBody::Read(_) | RangeBody::FollowerRead(_) | RangeBody::SkipLocked(_) => Step::Read,
        RangeBody::Sequence(_) => Step::Sequence,
        RangeBody::Refresh(_) => Step::Refresh,
        RangeBody::ReleaseLocks(_) | RangeBody::KeepLocks(_) => Step::ReleaseLocks,
        RangeBody::CommitOneRange(_) => Step::CommitOneRange,
        RangeBody::Prewrite(_) => Step::Prewrite,
        RangeBody::Ingest(_) => Step::Ingest,
        RangeBody::Resolve(_) | RangeBody::ResolveLater(_) => Step::Resolve,
        RangeBody::CheckKeys(_) => Step::CheckKeys,
        RangeBody::Record(record) => match record.op {
            RecordOp::Commit { .. } | RecordOp::CommitAndResolve { .. } => Step::CommitRecord,
            RecordOp::Abort => Step::AbortRecord,
            RecordOp::Heartbeat => Step::Heartbeat,
            RecordOp::Forget => Step::Forget,
            RecordOp::Query { .. } | RecordOp::Recover { .. } | RecordOp::Prepare | RecordOp::Conclude { .. } => {
                return None;
            }
        },
        _ => return None,
    })
}

fn keys_of(body: &RangeBody) -> Vec<Key> {
    match body {
        RangeBody::Read(read) | RangeBody::FollowerRead(FollowerReadRequest { read, .. }) => {
            let first = |op: &'_ ReadOp| match op {
                ReadOp::Get { key, .. } | ReadOp::Writer { key } => key.clone(),
                ReadOp::Scan(scan) => scan.span.start.clone(),
            };
            read.reads.iter().map(first).collect()
        }
        RangeBody::Refresh(refresh) => refresh.spans.iter().map(|span| span.start.clone()).collect(),
        RangeBody::CommitOneRange(commit) => {
            commit.writes.mutations.iter().map(|mutation| mutation.key.clone()).collect()
        }
        RangeBody::Prewrite(prewrite) => {
            prewrite.writes.mutations.iter().map(|mutation| mutation.key.clone()).collect()
        }
        RangeBody::SkipLocked(wanted) => match &wanted.candidates {
            Candidates::Scan(scan) => vec![scan.span.start.clone()],
            Candidates::Keys { keys, .. } => keys.clone(),
        },
        RangeBody::Sequence(sequence) => vec![sequence.key.clone()],
        RangeBody::Record(record) => vec![record.anchor.clone()],
        RangeBody::CheckKeys(check) => check.keys.clone(),
        RangeBody::ReleaseLocks(release) => release.keys.clone().unwrap_or_default(),
        RangeBody::KeepLocks(keep) => keep.within.iter().map(|span| span.start.clone()).collect(),
        _ => Vec::new(),
    }
}

fn spans_of(body: &RangeBody) -> Vec<&Span> {
    match body {
        RangeBody::Read(read) | RangeBody::FollowerRead(FollowerReadRequest { read, .. }) => read
            .reads
            .iter()
            .filter_map(|op| if let ReadOp::Scan(scan) = op { Some(&scan.span) } else { None })
            .collect(),
        RangeBody::SkipLocked(SkipLockedRequest { candidates: Candidates::Scan(scan), .. }) => vec![&scan.span],
        RangeBody::Refresh(refresh) => refresh.spans.iter().collect(),
        RangeBody::KeepLocks(keep) => keep.within.iter().collect(),
        _ => Vec::new(),
    }
}

struct FakeNetwork(Arc<Fake>);

impl Network for FakeNetwork {
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        Box::pin(self.0.clone().call(to, request))
    }

    fn send_raft(&self, _to: NodeId, _envelopes: Vec<RaftEnvelope>) {}
}

struct FakeDirectory(Arc<Fake>);

impl Directory for FakeDirectory {
    fn locate(&self, key: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
        let key = key.clone();
        Box::pin(async move {
            match self.0.cluster(ClusterRequest::Locate { key }).await {
                Ok(ClusterReply::Located { descriptor, leader }) => Ok((descriptor, leader)),
                Ok(other) => Err(TxnError::Corrupt { what: format!("{other:?}") }),
                Err(error) => Err(error.into()),
            }
        })
    }

    fn cluster_version(&self) -> u32 {
        keyspace::cluster_version::V10
    }
}
