//! The log loop: one task drives all replicas of a node.
//!
//! ```text
//!   drain everything that has arrived: proposals, messages, ticks, finished syncs, confirmations
//!      │
//!      ▼ turn
//!   poll every replica that has something to do
//!      ├─ one write with the log entries of all of them, one sync ──► then: persisted, answers to peers
//!      ├─ messages that need no sync go out at once
//!      └─ one write with what a quorum has, then the answers to the proposers
//! ```
//!
//! * **Group commit.** While a sync runs, the loop keeps stepping, appending and applying. Everything appended
//!   meanwhile shares the next sync.
//! * **A sole voter's commit** costs one hop to this loop and one wake-up, because the loop syncs a few entries on its
//!   own thread. It applies first, so that no committed entry waits for the sync of later ones.
//! * **A write stall never stops heartbeats.** While the engine is stalled the loop applies nothing, and followers take no
//!   entries. Elections, leases and reads go on.
//! * **Missed ticks are dropped**, never delivered in a burst.
//! * The first error of the engine ends the loop and, through a callback, the node. Nothing is retried.
//! * Clocks are read conservatively: a lease starts before its request is sent, and a vote refusal after the leader's
//!   message has arrived (`lease_renewal.rs`, `consensus/refusal.rs`).
//! * A leader among several voters steps down if a sync takes longer than an election timeout.

mod apply;
mod catch_up;
mod early;
mod election;
mod flushes;
mod leader_transfer;
mod lease_renewal;
mod lifecycle;
mod messages;
mod node_heartbeats;
mod outbox;
mod peer;
mod removals;
mod replay;
mod sleep;
mod snapshot;
mod snapshot_sender;
mod sync_pipeline;
mod tick;
mod truncate;
mod turn;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::{BoxFuture, Mono};
use keyspace::{NodeId, RangeId};
use rpc::range::RangeDescriptor;
use tokio::sync::{mpsc, oneshot};

use crate::consensus::{Defect, Timing};
use crate::format::state::Identity;
use crate::input::Input;
use crate::proposal::Proposal;
use crate::shared::Shared;
use catch_up::CatchUp;
use early::EarlyMessages;
use flushes::Flushes;
pub use lifecycle::waiting_identity;
use node_heartbeats::NodeHeartbeats;
use outbox::Outbox;
use peer::Peer;
use removals::RemovalNotices;
use snapshot_sender::Transfers;
use sync_pipeline::{SyncGroup, SyncPipeline};

/// Schedules the replicas of a node. Each of its helper types has one job, and keeps its fields private.
pub struct LogLoop {
    shared: Arc<Shared>,
    inbox: mpsc::UnboundedReceiver<Input>,
    peers: BTreeMap<RangeId, Peer>,
    /// Replicas whose log cannot be opened.
    broken: BTreeMap<RangeId, Identity>,
    /// Ranges that were merged into others, with the descriptor to send to their remaining replicas.
    subsumed: BTreeMap<RangeId, RangeDescriptor>,
    /// Replicas to poll in the next turn.
    dirty: BTreeSet<RangeId>,
    /// Replicas that tick.
    awake: BTreeSet<RangeId>,
    /// Replicas with entries to apply.
    to_apply: BTreeSet<RangeId>,
    /// True while the engine takes no writes, as of the last tick.
    is_stalled: bool,

    outbox: Outbox,
    syncs: SyncPipeline,
    flushes: Flushes,
    heartbeats: NodeHeartbeats,
    /// The dead nodes without which some range has fallen asleep.
    slept_without: BTreeSet<NodeId>,
    catch_up: CatchUp,
    removals: RemovalNotices,
    transfers: Transfers,
    early: EarlyMessages,

    /// The timing that the replicas were last given.
    timing: Timing,
    ticks: u64,
    ticked_at: Mono,
    /// Set during an offline replay: the ranges whose replica stays even if its log removes it, because it is the last one.
    kept: Option<BTreeSet<RangeId>>,
    is_leaving: bool,
    /// An error that ends the loop before its next turn.
    fatal: Option<storage::Error>,
    stopping: Option<oneshot::Sender<()>>,
}

/// What woke the loop.
#[expect(
    clippy::large_enum_variant,
    reason = "it lives for one turn, on the stack; a box would be an allocation per input"
)]
enum Event {
    Tick,
    Synced(storage::Result<(Mono, SyncGroup)>),
    Input(Option<Input>),
}

/// The most inputs in one turn, so that ticks and syncs are not starved.
const INPUTS_PER_TURN: usize = 1024;
impl LogLoop {
    pub fn new(shared: Arc<Shared>, inbox: mpsc::UnboundedReceiver<Input>) -> LogLoop {
        let (incarnation, now) = (shared.env.random_u64(), shared.env.now());
        LogLoop {
            inbox,
            peers: BTreeMap::new(),
            broken: BTreeMap::new(),
            subsumed: BTreeMap::new(),
            dirty: BTreeSet::new(),
            awake: BTreeSet::new(),
            to_apply: BTreeSet::new(),
            is_stalled: false,
            outbox: Outbox::new(shared.node),
            syncs: SyncPipeline::default(),
            flushes: Flushes::default(),
            heartbeats: NodeHeartbeats::new(incarnation),
            slept_without: BTreeSet::new(),
            catch_up: CatchUp::new(now),
            removals: RemovalNotices::default(),
            transfers: Transfers::default(),
            early: EarlyMessages::default(),
            timing: shared.timing(),
            ticks: 0,
            ticked_at: now,
            kept: None,
            is_leaving: false,
            fatal: None,
            stopping: None,
            shared,
        }
    }

    /// Opens the replicas on disk. None of them counts as caught up yet.
    pub fn start(&mut self) -> storage::Result<()> {
        self.load()?;
        self.catch_up.restart(&self.shared, &self.peers);
        Ok(())
    }

    /// Runs until the node stops or its disk fails.
    pub async fn run(mut self) {
        let _stop_the_node = StopOnPanic(self.shared.clone());
        let outcome = self.drive().await;
        let stopping = self.stopping.take();
        *self.shared.moved_at.lock() = None;
        self.abandon();
        if let Err(error) = outcome {
            tracing::error!(%error, "the log loop ends: the disk failed");
            (self.shared.on_fatal)(error);
        }
        if let Some(stopping) = stopping {
            let _nobody_waits = stopping.send(());
        }
    }

    async fn drive(&mut self) -> storage::Result<()> {
        let tick = self.shared.env.knobs().raft_tick;
        let mut next_tick = self.shared.env.sleep(tick);
        loop {
            let event = match self.dirty.is_empty() {
                true => Some(self.next_event(&mut next_tick).await),
                false => self.ready_event(&mut next_tick).await,
            };
            let ticks = matches!(event, Some(Event::Tick));
            if let Some(event) = event {
                self.take_event(event)?;
            }
            self.drain();
            self.fatal.take().map_or(Ok(()), Err)?;
            self.turn()?;
            if ticks {
                // Measured from the end of the tick's work. Otherwise, with thousands of awake replicas, every turn
                // would start with a tick.
                next_tick = self.shared.env.sleep(tick);
            }
            if self.stopping.is_some() && self.dirty.is_empty() && self.syncs.running_since().is_none() {
                return self.shared.engine.flush();
            }
        }
    }

    async fn next_event(&mut self, next_tick: &mut BoxFuture<'static, ()>) -> Event {
        let Self { syncs, inbox, .. } = self;
        tokio::select! {
            biased;
            () = next_tick => Event::Tick,
            outcome = syncs.finished() => Event::Synced(outcome),
            input = inbox.recv() => Event::Input(input),
        }
    }

    /// Returns an event if one is ready.
    async fn ready_event(&mut self, next_tick: &mut BoxFuture<'static, ()>) -> Option<Event> {
        let Self { syncs, .. } = self;
        tokio::select! {
            biased;
            () = next_tick => Some(Event::Tick),
            outcome = syncs.finished() => Some(Event::Synced(outcome)),
            () = std::future::ready(()) => None,
        }
    }

    fn take_event(&mut self, event: Event) -> storage::Result<()> {
        match event {
            Event::Tick => {
                // The loop may never hit an error that a reader or a flush has met, because quarantined replicas write
                // nothing.
                self.shared.engine.health()?;
                self.tick();
            }
            Event::Synced(outcome) => {
                let (since, group) = outcome?;
                self.synced(since, group);
            }
            Event::Input(Some(input)) => self.take(input),
            // All senders are gone.
            Event::Input(None) => self.stopping = self.stopping.take().or_else(|| Some(oneshot::channel().0)),
        }
        Ok(())
    }

    fn drain(&mut self) {
        for _ in 0..INPUTS_PER_TURN {
            match self.inbox.try_recv() {
                Ok(input) => self.take(input),
                Err(_) => return,
            }
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Propose(proposal) => self.propose(proposal, Peer::propose),
            Input::ProposeSplit(proposal) => self.propose(proposal, Peer::propose_and_pause),
            Input::ProposeFreeze(proposal) => self.propose(proposal, Peer::propose_freeze),
            Input::ProposeMembers { proposal, steps } => {
                self.propose(proposal, |peer, proposal| peer.propose_members(proposal, &steps))
            }
            Input::Confirm { range, term, reply } => {
                self.mark_active(range);
                if let Some(peer) = self.touch(range) {
                    peer.confirm(term, reply);
                }
            }
            Input::Messages(envelopes) => {
                self.shared.messages_waiting.fetch_sub(envelopes.len(), Ordering::Relaxed);
                let now = self.shared.env.now();
                for envelope in envelopes {
                    self.receive(envelope, now);
                }
            }
            Input::LinkChanged { node, health } => self.link_changed(node, health),
            Input::BroadcastCommit(range) => {
                self.mark_active(range);
                self.broadcast_commit(range);
            }
            Input::Transfer { range, to } => {
                self.mark_active(range);
                if let Some(peer) = self.touch(range) {
                    peer.begin_transfer(to);
                }
            }
            Input::LowWaterSet { range, term, low_water } => {
                if let Some(peer) = self.touch(range)
                    && peer.consensus.is_leader()
                    && peer.consensus.term() == term
                {
                    peer.replica.recent_writes.begin(low_water);
                    peer.may_serve = Some(term);
                    peer.serve_if_possible();
                }
            }
            Input::Create { identity, applied, reply } => {
                let _nobody_waits = reply.send(self.create(identity, applied));
            }
            Input::Flushed { applied, outcome } => self.flushed(applied, outcome),
            Input::Installed { range, outcome } => self.installed(range, outcome),
            Input::ReadyForSnapshot { range, from, id, accept, outcome } => {
                self.offer_snapshot(range, from, id, *accept, outcome);
            }
            Input::SnapshotSent { range, to, id, arrived } => self.snapshot_sent(range, to, id, arrived),
            Input::Condemn { range, replica, why } => {
                let is_meant = |peer: &Peer| peer.replica.id == replica && peer.halted.is_none();
                if self.peers.get(&range).is_some_and(|peer| is_meant(peer) && peer.replica.can_be_spared()) {
                    self.quarantine(range, &Defect::Damaged(why));
                }
            }
            Input::Leave => self.announce_leaving(),
            Input::Stop(reply) => self.stopping = Some(reply),
        }
    }

    fn propose(&mut self, proposal: Proposal, how: impl FnOnce(&mut Peer, Proposal)) {
        let range = proposal.range;
        self.mark_active(range);
        match self.touch(range) {
            Some(peer) => how(peer, proposal),
            None => proposal.completion.failed(rpc::KvError::RangeNotFound { range }),
        }
    }

    /// Returns a replica and schedules it for the next turn.
    fn touch(&mut self, range: RangeId) -> Option<&mut Peer> {
        let peer = self.peers.get_mut(&range)?;
        self.dirty.insert(range);
        Some(peer)
    }

    fn mark_dirty(&mut self, range: RangeId) {
        self.dirty.insert(range);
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
