//! The async shell of this node's [`Oracle`]: it persists bounds and proves leadership.
//!
//! One task for each term extends the bound, and computes it when it proposes it. Requests never write. One that finds the window
//! exhausted waits for that task, and leaves before its sender does. So a slow commit delays requests, but leaves no work behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::sync::{Mutex, MutexGuard};
use env::{Env, Mono, hesitate, moment, probe};
use keyspace::{SYSTEM_RANGE, Timestamp, TxnId};
use rpc::cluster::TimestampReply;
use rpc::leader::queue_briefly;
use rpc::{KvError, KvResult};
use tokio::sync::Notify;

use crate::cluster_clock::Reading;
use crate::oracle::{Dispenser, Extension, Oracle, Taken};
use crate::{SystemRange, jumps};

/// The metadata key of the oracle's bound.
pub(crate) const BOUND: &str = "oracle/bound";

/// The pause after a failed extension. A write can fail within a term, during a membership change or a leader transfer.
const EXTENSION_RETRY: Duration = Duration::from_millis(10);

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
    /// Wakes the task that extends the bound, when an extension is due or the term ends.
    extension_due: Notify,
    /// Wakes the requests that wait for a bound, when one is persisted or the term ends.
    extended: Notify,
    /// Used only by [`LocalOracle::queue_for_the_bound`].
    mutation_queue: tokio::sync::Mutex<()>,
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
            extension_due: Notify::new(),
            extended: Notify::new(),
            mutation_queue: tokio::sync::Mutex::new(()),
        }
    }

    /// Starts a term of leadership, with the timestamps from `floor` on. Returns once they are served.
    pub(crate) async fn lead(self: &Arc<Self>, term: u64, floor: Timestamp, time: Reading) -> KvResult<()> {
        self.follow();
        // An earlier leader may have stored a jump, but not the bound after it.
        let floor = floor.max(Timestamp::new(jumps::load(&*self.range)?.end_ms(), 0));
        let floor = if env::sabotage("forget_the_bound") { 0 } else { floor.0 };
        if floor > 0 {
            probe!("oracle_moved");
        }
        *self.time.lock() = time;
        let (wall_ms, now) = self.clocks();
        let bound = {
            let mut oracle = self.lock();
            self.may_serve.store(true, Ordering::SeqCst);
            oracle.lead(term, floor, wall_ms, now)
        };
        self.persist(term, bound).await?;
        if !env::sabotage("queue_for_the_bound") {
            self.env.spawn("oracle window", self.clone().keep_extending(term));
        }
        Ok(())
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

    /// See [`Oracle::follow`].
    pub fn follow(&self) -> Option<(u64, Timestamp)> {
        let ended = {
            let mut oracle = self.lock();
            self.may_serve.store(false, Ordering::SeqCst);
            oracle.follow()
        };
        self.extension_due.notify_waiters();
        self.extended.notify_waiters();
        ended
    }

    /// See [`Oracle::hand_over`].
    pub(crate) fn hand_over(&self, term: u64) -> Option<Timestamp> {
        self.lock().hand_over(term)
    }

    /// Stops the oracle, and lowers the bound to the next timestamp, so that the next leader need not wait for its clock.
    pub(crate) async fn release_window(&self) -> KvResult<()> {
        let ended = self.follow().filter(|_| !env::sabotage("start_ahead_of_the_clock"));
        let Some((term, next)) = ended else { return Ok(()) };
        self.range.put(term, BOUND.into(), next.0.to_be_bytes().to_vec().into()).await
    }

    /// Takes timestamps without waiting. `None` if that needs the log or a quorum.
    pub fn try_take(&self, count: u32) -> Option<KvResult<TimestampReply>> {
        // The leadership is proven after the timestamps are taken, so that a leader which was elected before then is
        // noticed.
        match self.take(count) {
            Ok(Taken::Timestamps { term, reply, .. }) if self.range.leads_for_certain(term) => Some(Ok(reply)),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    }

    pub async fn timestamps(&self, count: u32) -> KvResult<TimestampReply> {
        let taken = match self.take(count)? {
            Taken::Exhausted { .. } => Box::pin(self.take_when_extended(count)).await?,
            taken => taken,
        };
        let Taken::Timestamps { term, reply, .. } = taken else { return Err(self.not_leader()) };
        moment!(&self.env, "timestamps_taken");
        hesitate!(&self.env, "hesitated_before_oracle_confirmation", 0.01);
        if !env::sabotage("timestamps_without_quorum")
            && let Err(error) = self.range.confirm(term).await
        {
            probe!("deposed_oracle_withheld_timestamps");
            return Err(error);
        }
        Ok(reply)
    }

    /// An upper bound of all issued timestamps, or zero while this node does not serve.
    pub fn next(&self) -> Timestamp {
        self.lock().next().unwrap_or_default()
    }

    pub fn announce(&self, txn: TxnId) -> KvResult<()> {
        if env::sabotage("announce_nothing") {
            return Ok(());
        }
        let is_serving = self.lock().announce(txn, self.env.now(), |read_to| self.range.catalog_key(read_to))?;
        if is_serving { Ok(()) } else { Err(self.not_leader()) }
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

    fn take(&self, count: u32) -> KvResult<Taken> {
        if !self.may_serve.load(Ordering::SeqCst) {
            return Ok(Taken::NotServing);
        }
        let (own_micros, now) = (self.env.wall_micros(), self.env.now());
        self.take_granted(count, own_micros, now).map_or_else(|| self.take_locked(count, own_micros, now), Ok)
    }

    fn take_granted(&self, count: u32, own_micros: u64, now: Mono) -> Option<Taken> {
        let (term, reply) = self.dispenser.take(count, own_micros, now)?;
        Some(Taken::Timestamps { term, reply, extend: false })
    }

    /// Takes timestamps from the oracle itself, and renews the grant.
    fn take_locked(&self, count: u32, own_micros: u64, now: Mono) -> KvResult<Taken> {
        let mut oracle = self.oracle.lock();
        // The previous holder of the lock may have renewed it.
        if let Some(taken) = self.take_granted(count, own_micros, now) {
            return Ok(taken);
        }
        self.end_grant(&mut oracle);
        let own = Reading { unix_ms: own_micros / 1000, at: now };
        let wall_ms = self.time.lock().correct(own);
        let wall_micros = if wall_ms == own.unix_ms { own_micros } else { wall_ms.saturating_mul(1000) };
        let taken = oracle.take(count, wall_micros, now, |read_to| self.range.catalog_key(read_to))?;
        if let (Taken::Timestamps { .. }, Some(grant)) = (taken, oracle.grant()) {
            self.dispenser.open(grant, own.unix_ms, now);
        }
        if let Taken::Timestamps { extend: true, .. } | Taken::Exhausted { .. } = taken {
            self.extension_due.notify_waiters();
        }
        Ok(taken)
    }

    async fn take_when_extended(&self, count: u32) -> KvResult<Taken> {
        probe!("oracle_window_exhausted");
        if env::sabotage("queue_for_the_bound") {
            return self.queue_for_the_bound(count).await;
        }
        let wait = async {
            loop {
                let extended = self.extended.notified();
                match self.take(count) {
                    Ok(Taken::Exhausted { .. }) => extended.await,
                    taken => return taken,
                }
            }
        };
        queue_briefly(&self.env, SYSTEM_RANGE, "the timestamp oracle's log", wait).await?
    }

    /// A mutation: each request queues to persist a bound of its own. Once the queue is longer than the window, every bound is
    /// outdated when it commits, and its request queues again.
    async fn queue_for_the_bound(&self, count: u32) -> KvResult<Taken> {
        loop {
            let term = match self.take(count)? {
                Taken::Exhausted { term } => term,
                taken => return Ok(taken),
            };
            if let Some(Extension::Due(bound)) = self.extension(term) {
                let _turn = self.mutation_queue.lock().await;
                self.persist(term, bound).await?;
            }
        }
    }

    fn extension(&self, term: u64) -> Option<Extension> {
        let (wall_ms, now) = self.clocks();
        self.lock().extension(term, wall_ms, now)
    }

    /// Keeps the bound ahead of the clock until the term ends, also without requests. An idle time is then not mistaken for a jump,
    /// and the first request after it does not wait.
    async fn keep_extending(self: Arc<Self>, term: u64) {
        loop {
            let due = self.extension_due.notified();
            match self.extension(term) {
                None => return,
                Some(Extension::DueIn(time)) => {
                    self.env.timeout(time, due).await;
                }
                Some(Extension::Due(bound)) => {
                    if let Err(error) = self.persist(term, bound).await {
                        tracing::debug!(%error, "the oracle's bound was not raised");
                        self.env.sleep(EXTENSION_RETRY).await;
                    }
                }
            }
        }
    }

    async fn persist(&self, term: u64, bound: u64) -> KvResult<()> {
        let began = self.env.now();
        self.record_jump(term, bound).await?;
        self.range.raise(term, BOUND, bound).await?;
        self.lock().bound_persisted(term, bound, self.env.now().since(began));
        self.extended.notify_waiters();
        Ok(())
    }

    /// Stores the time that the timestamps below the new `bound` leave out, if it is longer than an election explains.
    async fn record_jump(&self, term: u64, bound: u64) -> KvResult<()> {
        let (knobs, last) = (self.env.knobs(), self.range.number(BOUND)?);
        // The next timestamp is at most one window below the bound.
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
