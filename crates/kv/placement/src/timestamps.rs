//! The path of timestamps from the oracle to transactions.
//!
//! If the oracle is local and is a sole voter or has a lease, a timestamp costs a few instructions. Otherwise one caller at a time
//! sends its own request. The others share requests, of which one is in flight at a time. In a large cluster, a busy node sends them
//! through a [`relay`].

mod relay;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono, buggify};
use keyspace::{Locality, NodeId, Timestamp, TxnId};
use rpc::cluster::{ClusterReply, ClusterRequest, TimestampReply};
use rpc::fetch_log::FetchLog;
use rpc::{KvError, KvResult};
use tokio::sync::{Semaphore, oneshot};

use self::relay::Relay;
use crate::{LeaderClient, LocalOracle, knobs};

/// The source of timestamps for one node's transactions. Cheap to clone.
#[derive(Clone)]
pub struct TimestampClient(Arc<Shared>);

struct Shared {
    env: Env,
    node: NodeId,
    local: Arc<LocalOracle>,
    leader: LeaderClient,
    relay: Arc<Relay>,
    route: Mutex<Route>,
    /// Held by the caller that sends its own request, which saves it two task switches.
    unbatched: Semaphore,
    queue: Mutex<Queue>,
    log: Arc<FetchLog>,
    /// When the first request since the last success began, or [`ANSWERED`].
    unanswered_since: AtomicU64,
}

const ANSWERED: u64 = u64::MAX;

#[derive(Default)]
struct Queue {
    waiting: VecDeque<oneshot::Sender<KvResult<TimestampReply>>>,
    in_flight: bool,
}

/// What decides whether a request goes through a relay.
#[derive(Default)]
struct Route {
    /// Empty in a small cluster.
    group: Vec<NodeId>,
    /// A recent timestamp.
    latest: Timestamp,
    /// A relay has failed, and requests go to the oracle until this time.
    direct_until: Mono,
}

/// The most timestamps in one response.
pub(crate) const TIMESTAMPS_MAX: u32 = 1 << 20;
/// How long a node waits for its relay.
const RELAY_TIMEOUT: Duration = Duration::from_millis(250);
/// After this time without a timestamp, a request goes to the oracle. So few of them would not share a relay's.
const QUIET: Duration = Duration::from_millis(100);

/// The most timestamps in one request, which is far more than a node has waiters.
const BATCH_MAX: usize = 8192;

impl TimestampClient {
    pub fn new(env: Env, node: NodeId, local: Arc<LocalOracle>, leader: LeaderClient) -> TimestampClient {
        TimestampClient(Arc::new(Shared {
            relay: Arc::new(Relay::new(env.clone(), leader.clone())),
            route: Mutex::default(),
            unbatched: Semaphore::new(knobs::UNBATCHED_TIMESTAMPS.get()),
            queue: Mutex::default(),
            log: Arc::default(),
            unanswered_since: AtomicU64::new(ANSWERED),
            env,
            node,
            local,
            leader,
        }))
    }

    /// Finds this node's group among the `live` nodes, which ascend. The cluster must have version 10.
    pub fn choose_relays(&self, mut live: Vec<NodeId>, localities: &[(NodeId, Locality)]) {
        let Shared { env, node, leader, route, .. } = &*self.0;
        let is_large = live.len() > knobs::NODES_WITHOUT_RELAYS.get() || buggify!(env, "few_nodes_use_relays", 0.8);
        live.retain(|other| is_large && Some(*other) != leader.leader());
        route.lock().group = relay::group_of(*node, &live, localities);
    }

    /// Serves [`ClusterRequest::RelayTimestamps`].
    pub(crate) async fn relay(&self, from: NodeId, count: u32) -> KvResult<TimestampReply> {
        self.0.relay.fetch(from, count).await
    }

    /// The requests that this client has sent.
    pub fn log(&self) -> &Arc<FetchLog> {
        &self.0.log
    }

    /// How long this node has been asking for timestamps without getting any.
    pub fn unanswered_for(&self) -> Duration {
        match self.0.unanswered_since.load(Relaxed) {
            ANSWERED => Duration::ZERO,
            since => self.0.env.now().since(Mono(since)),
        }
    }

    /// A fresh timestamp, if this node's oracle can issue one without waiting.
    pub fn try_fresh(&self) -> Option<TimestampReply> {
        let reply = share(&self.0.local.try_take(Timestamp::SPACING)?, 0).ok()?;
        self.0.note_answer();
        Some(reply)
    }

    /// A timestamp that is issued after this call began.
    pub async fn fresh(&self) -> KvResult<TimestampReply> {
        if let Some(reply) = self.try_fresh() {
            return Ok(reply);
        }
        if let Ok(_permit) = self.0.unbatched.try_acquire() {
            return share(&Box::pin(self.0.fetch(1)).await, 0);
        }
        let (send, receive) = oneshot::channel();
        let starts = {
            let mut queue = self.0.queue.lock();
            queue.waiting.push_back(send);
            !std::mem::replace(&mut queue.in_flight, true)
        };
        if starts {
            let shared = self.0.clone();
            self.0.env.spawn("timestamps", async move { shared.fetch_while_asked().await });
        }
        receive.await.unwrap_or(Err(KvError::OracleUnavailable))
    }

    /// Makes the oracle skip at least `count` timestamps.
    pub async fn skip(&self, count: usize) -> KvResult<()> {
        let mut callers = count.div_ceil(Timestamp::SPACING as usize);
        while callers > 0 {
            self.0.fetch(callers.min(BATCH_MAX) as u32).await?;
            callers = callers.saturating_sub(BATCH_MAX);
        }
        Ok(())
    }

    /// Tells the oracle that a schema change is about to fetch its commit timestamp (rule 31).
    pub async fn announce_catalog_change(&self, txn: TxnId) -> KvResult<()> {
        match self.0.local.announce(txn) {
            Ok(()) => Ok(()),
            Err(_) => self.0.leader.ask(|| ClusterRequest::AnnounceCatalogChange { txn }).await.map(drop),
        }
    }
}

impl Shared {
    /// Sends one request at a time, for all callers that are waiting when it is sent.
    async fn fetch_while_asked(&self) {
        loop {
            let mut asked: Vec<_> = {
                let mut queue = self.queue.lock();
                queue.waiting.retain(|asker| !asker.is_closed());
                let count = queue.waiting.len().min(BATCH_MAX);
                if count == 0 {
                    queue.in_flight = false;
                    return;
                }
                queue.waiting.drain(..count).collect()
            };
            let count = u32::try_from(asked.len()).expect("a batch is small");
            let for_latecomers = u32::from(env::sabotage("share_a_batch_with_latecomers"));
            let batch = self.fetch(count + for_latecomers).await;
            if for_latecomers > 0 {
                asked.extend(self.queue.lock().waiting.pop_front());
            }
            for (place, asker) in asked.into_iter().enumerate() {
                let _gave_up = asker.send(share(&batch, place));
            }
        }
    }

    /// Fetches the timestamps for `callers`, with the space between them.
    async fn fetch(&self, callers: u32) -> KvResult<TimestampReply> {
        let (count, fetch) = (callers * Timestamp::SPACING, self.log.begin());
        self.unanswered_since.fetch_min(self.env.now().0, Relaxed);
        let relayed = match self.next_relay() {
            Some(relay) => Box::pin(self.ask_relay(relay, count)).await,
            None => None,
        };
        let reply = match relayed {
            Some(reply) => reply,
            None => self.leader.ask(|| ClusterRequest::Timestamps { count }).await?,
        };
        match reply {
            ClusterReply::Timestamps(reply) if reply.count == count => {
                self.log.finish(fetch, reply.first);
                self.log.note_response(self.env.now());
                self.route.lock().latest = reply.first;
                self.note_answer();
                Ok(reply)
            }
            _ => Err(KvError::OracleUnavailable),
        }
    }

    fn next_relay(&self) -> Option<NodeId> {
        let route = self.route.lock();
        let (relay, now) = (relay::relay_at(&route.group, route.latest)?, self.env.now());
        (now >= route.direct_until && now.since(self.log.last_response()?) < QUIET).then_some(relay)
    }

    /// `None` if the relay has failed. Relays are then avoided for as long as a dead one could still count as live.
    async fn ask_relay(&self, relay: NodeId, count: u32) -> Option<ClusterReply> {
        let request = self.leader.ask_node(relay, ClusterRequest::RelayTimestamps { count });
        let reply = self.env.timeout(RELAY_TIMEOUT, request).await.flatten();
        if reply.is_none() {
            self.route.lock().direct_until = self.env.now() + self.env.knobs().node_expiry;
        }
        reply
    }

    /// It writes only after a request, so that the callers of a local oracle do not contend for the cache line.
    fn note_answer(&self) {
        if self.unanswered_since.load(Relaxed) != ANSWERED {
            self.unanswered_since.store(ANSWERED, Relaxed);
        }
    }
}

/// The timestamp for the waiter at this position of the batch.
fn share(batch: &KvResult<TimestampReply>, place: usize) -> KvResult<TimestampReply> {
    let batch = batch.as_ref().map_err(KvError::clone)?;
    Ok(TimestampReply {
        first: Timestamp(batch.first.0 + place as u64 * u64::from(Timestamp::SPACING)),
        count: 1,
        ..*batch
    })
}

impl std::fmt::Debug for TimestampClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TimestampClient")
    }
}
