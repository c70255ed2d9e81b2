//! The log loop and the Raft threads drive the replicas of a node.
//!
//! The Raft threads (`pool/`) carry the writes, each for a few replicas at a time. The log loop pauses them for whatever needs
//! all replicas: ticks, flushes, snapshots, and changes of ranges. Both work in turns:
//!
//! ```text
//!   drain everything that has arrived: proposals, messages, ticks, finished syncs, confirmations
//!      │
//!      ▼ turn
//!   poll every replica that has something to do
//!      ├─ one write with the log entries of all of them, one sync ──► then: persisted, responses to peers
//!      ├─ messages that need no sync go out at once
//!      └─ one write that applies the committed entries, then the responses to the proposers
//! ```
//!
//! ## An example
//!
//! A request has evaluated a write at the leader of a range with three voters, and sends it here as a proposal.
//!
//! 1. A thread claims the replica and polls raft, which returns the new entry. The thread writes it to the log, sends
//!    the appends, releases the replica and syncs the log.
//! 2. Each follower writes the entry to its own log. Its acknowledgement is held until its sync has finished.
//! 3. When the leader's sync ends, the thread's next turn reports the entry as persisted.
//! 4. With the first acknowledgement, two of three voters have the entry, and raft returns it as committed. The thread
//!    applies it to the engine, unregisters the in-flight write, and wakes the request.
//! 5. The followers learn the commit index from the next append or heartbeat, and apply the entry too.
//!
//! ## Rules
//!
//! * **Group commit.** While a sync runs, all threads keep stepping, appending and applying. Everything appended
//!   meanwhile shares the next sync.
//! * **A sole voter's commit** costs one hop to a Raft thread and one wake-up, because that thread syncs a few entries
//!   itself. It applies first, so that no committed entry waits for the sync of later ones.
//! * **A node that only follows** syncs inline too, and applies entries in groups. On a node that leads followers,
//!   a thread syncs only while it holds no replica, so that a slow disk does not stop the heartbeats.
//! * **All other disk work has other threads**: ingestion and changes of replicas (`state_writer.rs`), old entries for followers
//!   (`backfill.rs`) and the engine's status (`engine_status.rs`). No statement can occupy those threads.
//! * **A write stall never stops heartbeats.** While the engine is stalled the loop applies hardly anything, and followers
//!   take no entries (protocol.md, rule 44). Elections, leases, reads and the system range go on.
//! * **Missed ticks are dropped**, never delivered in a burst.
//! * The first error of the engine ends the loop and, through a callback, the node. Nothing is retried.
//! * Clocks are read conservatively: a lease starts before its request is sent, and a vote refusal after the leader's
//!   message has arrived (`lease_renewal.rs`, `consensus/refusal.rs`).
//! * A leader among several voters steps down if a sync takes longer than an election timeout.
//!
//! Followers learn that a write is committed from the next append or heartbeat, up to 200 ms later. No rule depends on when they
//! do. The leader broadcasts the commit index at once for every other kind of entry, for a follower that waits to read (rule 17),
//! and in a cluster with a primary region. Heartbeats and votes, appends, and snapshots travel on three connections, so appends
//! keep their order and never delay a heartbeat. A sole voter stores its commit index only with every 32nd small entry, because it
//! commits its whole log after a restart.

mod apply;
mod backfill;
mod catch_up;
mod changes;
mod colocated;
mod early;
mod election;
mod engine_status;
mod flushes;
mod job;
mod leader_transfer;
mod lease_renewal;
mod lifecycle;
mod log_size;
mod merge_locks;
mod messages;
mod node_ranking;
mod outbox;
mod peer;
mod peers;
mod pool;
mod range_set;
mod removals;
mod replicas;
mod sleep;
mod snapshot;
mod snapshot_install;
mod snapshot_sender;
mod state_writer;
mod stepper;
mod sync_pipeline;
mod tick;
mod truncate;
mod turn;

use std::collections::BTreeSet;
use std::sync::Arc;

use env::BoxFuture;
use keyspace::RangeId;
use storage::Batch;
use tokio::sync::{mpsc, oneshot};

use crate::consensus::Defect;
use crate::input::{Input, RaftInput};
use crate::knobs;
use crate::shared::{HOUSEKEEPING_TICKS, Shared};
use apply::Applier;
use backfill::{Backfill, Fetched};
use colocated::Colocated;
use engine_status::EngineMonitor;
use lifecycle::Lifecycle;
pub use lifecycle::waiting_identity;
use messages::Router;
use peer::Peer;
use pool::Pool;
use replicas::Replicas;
use sleep::Sleeper;
use snapshot::Receiver;
use snapshot_sender::Transfers;
use state_writer::Written;
use stepper::Stepper;
use tick::Ticker;
use turn::Turn;

/// Waits for events, and hands each to the part that handles it.
pub struct LogLoop {
    inbox: mpsc::UnboundedReceiver<Input>,
    /// It has no peers while the pool is running.
    replicas: Replicas,
    pool: Pool,
    lifecycle: Lifecycle,
    colocated: Colocated,
    applier: Applier,
    stepper: Stepper,
    sleeper: Sleeper,
    ticker: Ticker,
    transfers: Transfers,
    backfill: Backfill,
    monitor: EngineMonitor,
    stopping: Option<oneshot::Sender<()>>,
}

/// What woke the loop.
#[expect(
    clippy::large_enum_variant,
    reason = "it lives for one turn, on the stack; a box would be an allocation per input"
)]
enum Event {
    Tick,
    Synced(storage::Result<()>),
    Written(Written<Replicas>),
    Fetched(Vec<Fetched>),
    Monitored(storage::Result<()>),
    Input(Option<Input>),
}

impl LogLoop {
    pub fn new(shared: Arc<Shared>, inbox: mpsc::UnboundedReceiver<Input>) -> LogLoop {
        let now = shared.env.now();
        let replicas = Replicas::new(shared);
        LogLoop {
            inbox,
            ticker: Ticker::new(now),
            pool: Pool::new(&replicas),
            replicas,
            lifecycle: Lifecycle::default(),
            colocated: Colocated::default(),
            applier: Applier::default(),
            stepper: Stepper::new(now),
            sleeper: Sleeper::default(),
            transfers: Transfers::default(),
            backfill: Backfill::default(),
            monitor: EngineMonitor::default(),
            stopping: None,
        }
    }

    /// Opens the replicas on disk, and starts the Raft threads.
    pub fn start(&mut self) -> storage::Result<()> {
        lifecycle::load(&mut self.replicas)?;
        self.stepper.start(&self.replicas);
        self.pool.spawn_threads(&self.replicas);
        Ok(())
    }

    /// Applies all entries of a stopped store that are known to be committed, without any network traffic, and flushes.
    /// The replicas of the ranges in `kept` stay even
    /// if their logs remove them.
    pub(crate) fn replay(mut self, kept: BTreeSet<RangeId>) -> storage::Result<()> {
        self.lifecycle = Lifecycle::for_replay(kept);
        lifecycle::load(&mut self.replicas)?;
        self.run_until_idle()?;
        // A replica with an apply backlog has not campaigned yet. A sole voter commits the end of its log by
        // campaigning.
        let left = self.replicas.peers.iter().filter(|(_, peer)| peer.halted.is_none() && !peer.consensus.is_leader());
        let left: Vec<RangeId> = left.map(|(range, _)| *range).collect();
        left.into_iter().for_each(|range| self.replicas.campaign_if_alone(range));
        self.run_until_idle()?;
        self.replicas.abandon();
        self.replicas.shared.engine.flush()
    }

    /// Runs turns until there is nothing to do.
    fn run_until_idle(&mut self) -> storage::Result<()> {
        while !self.replicas.dirty.is_empty() || !self.replicas.writer.is_idle() {
            self.run_turn()?;
        }
        Ok(())
    }

    /// Runs until the node stops or its disk fails.
    pub async fn run(mut self) {
        let _stop_the_node = StopOnPanic(self.replicas.shared.clone());
        let outcome = self.drive().await;
        if self.pool.is_running() {
            let _fail_their_senders = self.pool.pause(&mut self.replicas).await;
        }
        let stopping = self.stopping.take();
        *self.replicas.shared.moved_at.lock() = None;
        self.replicas.abandon();
        if let Err(error) = outcome {
            tracing::error!(%error, "the log loop ends: the disk failed");
            (self.replicas.shared.on_fatal)(error);
        }
        if let Some(stopping) = stopping {
            let _nobody_waits = stopping.send(());
        }
    }

    async fn drive(&mut self) -> storage::Result<()> {
        let tick = self.replicas.shared.env.knobs().raft_tick;
        let mut next_tick = self.replicas.shared.env.sleep(tick);
        loop {
            let event = self.next_event(&mut next_tick).await;
            let ticks = matches!(event, Some(Event::Tick));
            if self.pool.is_running() {
                if let Some(event @ (Event::Synced(_) | Event::Monitored(_))) = event {
                    self.take_event(event)?;
                    continue;
                }
                let inputs = self.pool.pause(&mut self.replicas).await?;
                self.transfers.take_requests(&mut self.replicas);
                inputs.into_iter().for_each(|input| self.take(Input::Raft(input)));
            }
            if let Some(event) = event {
                self.take_event(event)?;
            }
            self.drain();
            self.run_turn()?;
            self.hand_over()?;
            if ticks {
                // Measured from the end of the tick's work. Otherwise, with thousands of awake replicas, every turn
                // would start with a tick.
                next_tick = self.replicas.shared.env.sleep(tick);
            }
            if self.stopping.is_some()
                && self.replicas.dirty.is_empty()
                && self.replicas.syncs.running_since().is_none()
                && !self.replicas.syncs.has_work()
                && self.replicas.writer.is_idle()
            {
                return self.replicas.shared.engine.flush();
            }
        }
    }

    /// Lends the replicas to the Raft threads, unless the log loop needs them in every turn for now.
    fn hand_over(&mut self) -> storage::Result<()> {
        // Most turns leave replicas that need one more poll, which is not worth waking a thread for.
        if self.may_lend() && (self.pool.end_bypass() || !self.replicas.dirty.is_empty()) {
            self.drain();
            self.run_turn()?;
        }
        if self.may_lend() {
            self.pool.resume(&mut self.replicas);
        } else {
            for input in self.pool.bypass() {
                self.take(Input::Raft(input));
            }
        }
        Ok(())
    }

    fn may_lend(&self) -> bool {
        self.replicas.shared.env.knobs().raft_threads > 0
            && self.replicas.to_apply.is_empty()
            && self.backfill.is_idle()
            && !self.applier.is_stalled()
            && !self.stepper.is_leaving()
            && self.stopping.is_none()
    }

    fn run_turn(&mut self) -> storage::Result<()> {
        self.lifecycle.check_health()?;
        self.turn().deliver_synced();
        let mut log = Batch::new();
        self.turn().poll_all(&mut log)?;
        self.transfers.take_requests(&mut self.replicas);
        let flush = truncate::truncate_logs(&mut self.replicas, &mut log)?;
        self.turn().append(&log)?;
        self.turn().start_sync_job();
        if let Some(flush) = flush {
            if !flush.frees_space && !self.lifecycle.is_replaying() {
                truncate::reclaim_space(&self.replicas);
            }
            for waiter in flush.waiters {
                let _nobody_waits = waiter.send(());
            }
        }
        for range in self.applier.apply(&mut self.replicas, &mut self.lifecycle)? {
            self.stepper.deliver_held(&mut self.replicas, range);
        }
        self.turn().sync_inline()?;
        self.turn().start_sync_job();
        let replicas = &mut self.replicas;
        if self.lifecycle.is_replaying() {
            for callback in replicas.writer.write_inline(&*replicas.shared.engine)? {
                callback(replicas);
            }
            // The replicas that have waited for these writes.
            replicas.dirty.extend(replicas.to_apply.iter().copied());
            return Ok(());
        }
        // Started last, so that its changes to a log follow those of this turn.
        replicas.writer.start(&replicas.shared.env, &replicas.shared.engine);
        self.backfill.take_requests(replicas);
        self.backfill.fetch(replicas);
        truncate::flush_if_due(replicas);
        Ok(())
    }

    /// Waits for an event, unless a replica is to be polled. Syncs follow each other without a pause, so they come after the rarer jobs.
    async fn next_event(&mut self, next_tick: &mut BoxFuture<'static, ()>) -> Option<Event> {
        let Self { replicas: Replicas { syncs, writer, dirty, .. }, backfill, monitor, inbox, pool, .. } = self;
        let has_work = !pool.is_running() && (!dirty.is_empty() || syncs.has_work());
        tokio::select! {
            biased;
            () = next_tick => Some(Event::Tick),
            outcome = monitor.finished() => Some(Event::Monitored(outcome)),
            written = writer.finished() => Some(Event::Written(written)),
            fetched = backfill.fetched() => Some(Event::Fetched(fetched)),
            outcome = syncs.job_finished() => Some(Event::Synced(outcome)),
            () = std::future::ready(()), if has_work => None,
            input = inbox.recv() => Some(Event::Input(input)),
        }
    }

    fn take_event(&mut self, event: Event) -> storage::Result<()> {
        match event {
            Event::Tick => self.tick(),
            Event::Monitored(outcome) => {
                outcome?;
                let is_low = self.replicas.shared.disk_space.low().is_some();
                self.replicas.flushes.note_disk(self.monitor.status.space_for_flush, is_low);
            }
            Event::Written(callbacks) => callbacks?.into_iter().for_each(|callback| callback(&mut self.replicas)),
            Event::Fetched(fetched) => self.backfill.send(&mut self.replicas, fetched),
            Event::Synced(outcome) => {
                outcome?;
                self.replicas.syncs.end(&self.replicas.shared);
                if self.pool.is_running() {
                    self.pool.note_synced();
                }
            }
            Event::Input(Some(input)) => self.take(input),
            // All senders are gone.
            Event::Input(None) => self.stopping = self.stopping.take().or_else(|| Some(oneshot::channel().0)),
        }
        Ok(())
    }

    fn drain(&mut self) {
        for _ in 0..knobs::INPUTS_PER_TURN.get() {
            match self.inbox.try_recv() {
                Ok(input) => self.take(input),
                Err(_) => return,
            }
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::ProposeSplit(proposal) => self.replicas.propose(proposal, Peer::propose_and_pause),
            Input::ProposeFreeze { proposal, locks_to } => {
                let may_move = locks_to.is_some_and(|left| merge_locks::may_move_to(&self.replicas, left));
                self.replicas.propose(proposal, |peer, proposal| peer.propose_freeze(proposal, may_move))
            }
            Input::ProposeMembers { proposal, steps } => {
                self.replicas.propose(proposal, |peer, proposal| peer.propose_members(proposal, &steps))
            }
            Input::Messages(envelopes) | Input::Raft(RaftInput::Messages(envelopes)) => {
                self.replicas.shared.inflow.release(&envelopes);
                let now = self.replicas.shared.env.now();
                for envelope in envelopes {
                    self.router().receive(envelope, now);
                }
            }
            Input::Raft(input) => self.turn().take(input),
            Input::LinkChanged { node, health } => self.replicas.link_changed(node, health),
            Input::Transfer { range, to } => {
                self.replicas.mark_active(range);
                let is_node_slow = self.replicas.shared.disk_speed.is_slow(self.replicas.shared.node);
                if !merge_locks::are_expected(&self.replicas, range)
                    && let Some(peer) = self.replicas.touch(range)
                {
                    peer.begin_transfer(to, is_node_slow);
                }
            }
            Input::LowWaterSet { range, term, low_water } => {
                if let Some(peer) = self.replicas.touch(range)
                    && peer.consensus.is_leader()
                    && peer.consensus.term() == term
                {
                    peer.replica.recent_writes.begin(low_water);
                    peer.may_serve = Some(term);
                    peer.serve_if_possible();
                }
            }
            Input::Create { identity, applied, reply } => {
                let created = self.lifecycle.create(&mut self.replicas, identity, applied);
                self.replicas.writer.after_queued(|_| drop(reply.send(created)));
            }
            Input::FreeLogs(waiter) => {
                let flush = self.replicas.flushes.request();
                flush.frees_space = true;
                flush.waiters.push(waiter);
            }
            // The next turn applies the entries that had to wait.
            Input::Wake => {}
            Input::Failed(error) => self.lifecycle.fail(error),
            Input::Flushed { applied, outcome } => truncate::flushed(&mut self.replicas, applied, outcome),
            Input::Installed { range, outcome } => snapshot::installed(&mut self.replicas, range, outcome),
            Input::ReadyForSnapshot { range, from, id, accept } => {
                Receiver { replicas: &mut self.replicas, stepper: &mut self.stepper }
                    .offer_snapshot(range, from, id, *accept);
            }
            Input::SnapshotSent { range, to, id, arrived } => {
                self.transfers.snapshot_sent(&mut self.replicas, range, to, id, arrived)
            }
            Input::MarkDamaged { range, replica, why } => {
                let is_meant = |peer: &Peer| peer.replica.id == replica && peer.halted.is_none();
                if self.replicas.peers.get(&range).is_some_and(|peer| is_meant(peer) && peer.replica.can_be_spared()) {
                    self.replicas.quarantine(range, &Defect::Damaged(why));
                }
            }
            Input::Removed { replica, descriptor } => {
                lifecycle::retire(&mut self.replicas, descriptor.id, replica, None, &descriptor)
            }
            Input::Leave => self.stepper.announce_leaving(&mut self.replicas),
            Input::Stop(reply) => self.stopping = Some(reply),
        }
    }

    fn tick(&mut self) {
        let has_pool = self.may_lend();
        let replicas = &mut self.replicas;
        let now = replicas.shared.env.now();
        self.applier.check_write_stall(&replicas.shared, self.monitor.status.is_stalled);
        let stalls = [self.applier.stalled_since(), replicas.writer.running_since()];
        replicas.shared.disk_speed.set_stall(stalls.into_iter().flatten().min());
        self.pool.to_apply = apply::schedule_postponed(replicas, has_pool);
        self.ticker.tick(replicas, now);
        self.monitor.tick(&replicas.shared, replicas.ticks);
        if replicas.ticks.is_multiple_of(HOUSEKEEPING_TICKS) {
            self.lifecycle.run_maintenance(replicas);
            self.sleeper.wake_for_returned_nodes(replicas);
            snapshot::drop_abandoned_parts(replicas, now);
        }
        self.stepper.tick(replicas, now);
        self.sleeper.exchange_heartbeats(replicas);
        replicas.send();
    }

    fn turn(&mut self) -> Turn<'_> {
        let Self { replicas, lifecycle, colocated, applier, .. } = self;
        Turn { replicas, colocated, is_stalled: applier.is_stalled(), is_replaying: lifecycle.is_replaying() }
    }

    fn router(&mut self) -> Router<'_> {
        let Self { replicas, lifecycle, applier, stepper, sleeper, transfers, .. } = self;
        Router { replicas, lifecycle, stepper, sleeper, transfers, is_stalled: applier.is_stalled() }
    }
}

/// Stops the node if the loop panics, since no write could be acknowledged any more.
struct StopOnPanic(Arc<Shared>);

impl Drop for StopOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.0.on_fatal)(storage::Error::Unusable("the log loop met an impossible state".to_owned()));
        }
    }
}
