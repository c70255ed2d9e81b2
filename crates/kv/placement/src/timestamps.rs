//! The path of timestamps from the oracle to transactions.
//!
//! [`LocalOracle`] wraps this node's oracle: it persists bounds and proves leadership. Transactions use
//! [`TimestampClient`]. If the oracle is local and is a sole voter or has a lease, a timestamp costs a few
//! instructions. Otherwise one caller at a time sends its own request. The others share requests, of which one is in flight
//! at a time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::sync::{Mutex, MutexGuard};
use env::{Env, Mono, hesitate, moment, probe};
use keyspace::{SYSTEM_RANGE, Timestamp, TxnId};
use rpc::cluster::{ClusterReply, ClusterRequest, TimestampReply};
use rpc::fetch_log::FetchLog;
use rpc::{KvError, KvResult};
use tokio::sync::{Semaphore, oneshot};

use crate::cluster_clock::Reading;
use crate::oracle::{Dispenser, Oracle, Taken};
use crate::{LeaderClient, SystemRange, jumps};

/// The metadata key of the oracle's bound.
pub(crate) const BOUND: &str = "oracle/bound";

/// The oracle of this node, which serves while this node leads the system range.
pub struct LocalOracle {
    env: Env,
    range: Arc<dyn SystemRange>,
    oracle: Mutex<Oracle>,
    dispenser: Dispenser,
    /// False only while the oracle follows, which spares the other nodes its lock.
    may_serve: AtomicBool,
    /// The cluster's time, which replaces the local wall clock if that is wrong.
    time: Mutex<Reading>,
    extending: AtomicBool,
    /// Serializes the writes of the bound.
    persisting: tokio::sync::Mutex<()>,
}

impl LocalOracle {
    pub fn new(env: Env, range: Arc<dyn SystemRange>) -> LocalOracle {
        let oracle = Mutex::new(Oracle::new(env.knobs().oracle_window));
        LocalOracle {
            env,
            range,
            oracle,
            dispenser: Dispenser::default(),
            may_serve: AtomicBool::new(false),
            time: Mutex::default(),
            extending: AtomicBool::new(false),
            persisting: tokio::sync::Mutex::new(()),
        }
    }

    /// Starts a term of leadership. Returns once timestamps are served.
    pub(crate) async fn lead(&self, term: u64, time: Reading) -> KvResult<()> {
        self.follow();
        // An earlier leader may have stored a jump, but not the bound after it.
        let highest = self.range.number(BOUND)?.max(Timestamp::new(jumps::load(&*self.range)?.end_ms(), 0).0);
        let persisted = if env::sabotage("forget_the_bound") { 0 } else { highest };
        if persisted > 0 {
            probe!("oracle_moved");
        }
        *self.time.lock() = time;
        let (wall_ms, now) = self.clocks();
        let bound = {
            let mut oracle = self.lock();
            self.may_serve.store(true, Ordering::SeqCst);
            oracle.lead(term, persisted, wall_ms, now)
        };
        self.persist(term, bound).await
    }

    /// Sets the cluster's time. Timestamps follow it forward at once.
    pub(crate) fn set_time(&self, time: Reading) {
        *self.time.lock() = time;
    }

    pub(crate) fn own_clock(&self) -> Reading {
        Reading { unix_ms: self.env.wall_ms(), at: self.env.now() }
    }

    /// The corrected wall clock, and the monotonic one.
    fn clocks(&self) -> (u64, Mono) {
        let own = self.own_clock();
        (self.time.lock().correct(own), own.at)
    }

    pub fn follow(&self) {
        let mut oracle = self.lock();
        self.may_serve.store(false, Ordering::SeqCst);
        oracle.follow();
    }

    /// Takes timestamps without waiting. `None` if that needs the log or a quorum.
    pub fn try_take(self: &Arc<Self>, count: u32) -> Option<KvResult<TimestampReply>> {
        // The leadership is proven after the timestamps are taken, so that a leader which was elected before then is
        // noticed.
        match self.take(count) {
            Ok(Taken::Timestamps { term, reply, .. }) if self.range.leads_for_certain(term) => Some(Ok(reply)),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    }

    pub async fn timestamps(self: &Arc<Self>, count: u32) -> KvResult<TimestampReply> {
        loop {
            match self.take(count)? {
                Taken::Timestamps { term, reply, .. } => {
                    moment!(&self.env, "timestamps_taken");
                    hesitate!(&self.env, "hesitated_before_oracle_confirmation", 0.01);
                    if !env::sabotage("timestamps_without_quorum")
                        && let Err(error) = self.range.confirm(term).await
                    {
                        probe!("deposed_oracle_withheld_timestamps");
                        return Err(error);
                    }
                    return Ok(reply);
                }
                Taken::Exhausted { term, bound } => {
                    probe!("oracle_window_exhausted");
                    self.persist(term, bound).await?;
                }
                Taken::NotServing => return Err(self.not_leader()),
            }
        }
    }

    /// An upper bound of all issued timestamps, or zero while this node does not serve.
    pub fn next(&self) -> Timestamp {
        self.lock().next().unwrap_or_default()
    }

    pub fn announce(&self, txn: TxnId) -> KvResult<()> {
        if env::sabotage("announce_nothing") {
            return Ok(());
        }
        if self.lock().announce(txn, self.env.now()) { Ok(()) } else { Err(self.not_leader()) }
    }

    /// The oracle, which knows of all issued timestamps while it is locked.
    fn lock(&self) -> MutexGuard<'_, Oracle> {
        let mut oracle = self.oracle.lock();
        self.end_grant(&mut oracle);
        oracle
    }

    fn end_grant(&self, oracle: &mut Oracle) {
        if let Some((next, issued_at)) = self.dispenser.close() {
            oracle.resume(next, issued_at);
        }
    }

    fn take_granted(&self, count: u32, own: Reading) -> Option<Taken> {
        let (term, reply) = self.dispenser.take(count, own.unix_ms, own.at)?;
        Some(Taken::Timestamps { term, reply, extend: None })
    }

    /// Takes timestamps from the oracle itself, and renews the grant.
    fn take_locked(&self, count: u32, own: Reading) -> KvResult<Taken> {
        let mut oracle = self.oracle.lock();
        // The previous holder of the lock may have renewed it.
        if let Some(taken) = self.take_granted(count, own) {
            return Ok(taken);
        }
        self.end_grant(&mut oracle);
        let wall_ms = self.time.lock().correct(own);
        let taken = oracle.take(count, wall_ms, own.at, |raise_to| self.range.catalog_key(raise_to))?;
        if let (Taken::Timestamps { .. }, Some(grant)) = (taken, oracle.grant()) {
            self.dispenser.open(grant, own.unix_ms, own.at);
        }
        Ok(taken)
    }

    fn take(self: &Arc<Self>, count: u32) -> KvResult<Taken> {
        if !self.may_serve.load(Ordering::SeqCst) {
            return Ok(Taken::NotServing);
        }
        let own = self.own_clock();
        let taken = self.take_granted(count, own).map_or_else(|| self.take_locked(count, own), Ok)?;
        if let Taken::Timestamps { term, extend: Some(bound), .. } = taken
            && !self.extending.swap(true, Ordering::AcqRel)
        {
            let this = self.clone();
            self.env.spawn("oracle window", async move {
                if let Err(error) = this.persist(term, bound).await {
                    tracing::debug!(%error, "the oracle's bound was not raised");
                }
                this.extending.store(false, Ordering::Release);
            });
        }
        Ok(taken)
    }

    async fn persist(&self, term: u64, bound: u64) -> KvResult<()> {
        let _one_at_a_time = self.persisting.lock().await;
        self.record_jump(term, bound).await?;
        self.range.raise(term, BOUND, bound).await?;
        self.lock().bound_persisted(term, bound);
        Ok(())
    }

    /// Stores the time that the timestamps below the new `bound` leave out, if it is longer than an idle oracle explains.
    async fn record_jump(&self, term: u64, bound: u64) -> KvResult<()> {
        let (knobs, last) = (self.env.knobs(), self.range.number(BOUND)?);
        // The next timestamp is about one window below the bound.
        let to_ms = Timestamp(bound).unix_ms().saturating_sub(2 * knobs.oracle_window.as_millis() as u64);
        let from_ms = Timestamp(last).unix_ms() + 1;
        let length = Duration::from_millis(to_ms.saturating_sub(from_ms));
        if last == 0 || length < knobs.node_expiry || env::sabotage("age_while_off") {
            return Ok(());
        }
        let record = jumps::encode_with(jumps::load(&*self.range)?, from_ms, to_ms);
        self.range.put(term, jumps::JUMPS.into(), record).await?;
        tracing::info!(seconds = length.as_secs(), "timestamps jump to the clocks, after a downtime or a clock step");
        Ok(())
    }

    fn not_leader(&self) -> KvError {
        KvError::NotLeader { range: SYSTEM_RANGE, leader: self.range.leader_hint() }
    }
}

/// The source of timestamps for one node's transactions. Cheap to clone.
#[derive(Clone)]
pub struct TimestampClient(Arc<Shared>);

struct Shared {
    env: Env,
    local: Arc<LocalOracle>,
    leader: LeaderClient,
    /// Held by the caller that sends its own request, which saves it two task switches.
    unbatched: Semaphore,
    queue: Mutex<Queue>,
    log: Arc<FetchLog>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<oneshot::Sender<KvResult<TimestampReply>>>,
    in_flight: bool,
}

/// The most timestamps in one request, which is far more than a node has waiters.
const BATCH_MAX: usize = 8192;

impl TimestampClient {
    pub fn new(env: Env, local: Arc<LocalOracle>, leader: LeaderClient) -> TimestampClient {
        let (queue, log) = Default::default();
        TimestampClient(Arc::new(Shared { env, local, leader, unbatched: Semaphore::new(1), queue, log }))
    }

    /// The requests that this client has sent.
    pub fn log(&self) -> &Arc<FetchLog> {
        &self.0.log
    }

    /// A fresh timestamp, if this node's oracle can issue one without waiting.
    pub fn try_fresh(&self) -> Option<TimestampReply> {
        self.0.local.try_take(Timestamp::SPACING).and_then(|batch| share(&batch, 0).ok())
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
        match self.leader.ask(|| ClusterRequest::Timestamps { count }).await? {
            ClusterReply::Timestamps(reply) if reply.count == count => {
                self.log.finish(fetch, reply.first);
                self.log.note_response(self.env.now());
                Ok(reply)
            }
            _ => Err(KvError::OracleUnavailable),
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
