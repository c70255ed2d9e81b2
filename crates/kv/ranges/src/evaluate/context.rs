//! The steps that all kinds of requests share: admission, finding conflicting writers, confirming leadership, proposing.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::{buggify, hesitate, moment, probe};
use keyspace::{Epoch, Key, NodeId, RangeId, Span, Timestamp, TxnId};
use rpc::cluster::TimestampReply;
use rpc::leader::queue_briefly;
use rpc::range::{Mutation, RangeDescriptor};
use rpc::{KvError, KvResult};
use storage::{Batch, Latest};
use tokio::sync::oneshot;

use crate::format::command::Body;
use crate::input::{Input, RaftInput};
use crate::proposal::{Completion, Held, Proposal};
use crate::replica::Replica;
use crate::replica::in_flight::Waiting;
use crate::replica::intents::IntentHead;
use crate::replica::leadership::Ticket;
use crate::shared::{Shared, stopping};

/// A request being evaluated.
#[derive(Clone)]
pub struct Evaluation<'a> {
    pub shared: &'a Arc<Shared>,
    pub replica: Arc<Replica>,
    pub from: NodeId,
    /// The epoch that the sender used.
    pub epoch: Epoch,
}

/// A conflicting write that a read must wait for.
pub enum Obstacle {
    /// An in-flight write that may commit at or below the read timestamp.
    InFlightWrite(Waiting),
    /// Another transaction's intent. The request will read the keys up to `until`, so intents there are resolved with
    /// it.
    Intent { key: Key, intent: IntentHead, until: Key },
}

/// Which transactions a request may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Any, without a time limit. Deadlocks are detected.
    Wait,
    /// Only younger ones, in the commit phase (rule 10).
    WaitDie,
    /// None (NOWAIT, SKIP LOCKED).
    None,
}

/// The most other ranges that are described to a sender with a stale descriptor.
const NEIGHBOURS_MAX: usize = 4;

/// How long a request waits for a new leader on this node to be ready.
const READY_WAIT: Duration = Duration::from_secs(1);

impl<'a> Evaluation<'a> {
    /// A request that this node makes of its own replica, under the current epoch.
    pub fn local(shared: &'a Arc<Shared>, range: RangeId) -> KvResult<Evaluation<'a>> {
        let replica = shared.replica(range).ok_or(KvError::RangeNotFound { range })?;
        let epoch = replica.descriptor().epoch;
        Ok(Evaluation { shared, replica, from: shared.node, epoch })
    }

    /// The engine's current state, through its caches. Only garbage collection can change what a request reads once it has
    /// waited for writers, so the GC threshold must be checked after reading.
    pub fn latest(&self) -> Latest<'a> {
        self.shared.reader.latest()
    }

    /// A timestamp that the oracle issues after this call began.
    pub async fn fresh_timestamp(&self) -> KvResult<TimestampReply> {
        let fresh = match self.shared.cluster.get() {
            Some(cluster) => cluster.fresh_timestamp().await,
            None => Err(KvError::OracleUnavailable),
        };
        fresh.map_err(|error| KvError::Unavailable { range: self.replica.range, why: error.to_string() })
    }

    /// Waits for a mutex whose every holder does slow work. A request of this node waits without a limit, because its sender
    /// drops it instead of abandoning it.
    pub async fn queue_for<F: Future>(&self, awaited: &str, turn: F) -> KvResult<F::Output> {
        if self.from == self.shared.node || env::sabotage("serve_abandoned_requests") {
            return Ok(turn.await);
        }
        queue_briefly(&self.shared.env, self.replica.range, awaited, turn).await
    }

    // ---- admission ----

    /// Returns a ticket if this replica may serve the request. Waits briefly for a new leader to become ready.
    pub async fn admit(&self) -> KvResult<Ticket> {
        match self.replica.leadership.ticket() {
            Some(ticket) => self.check_epoch(ticket),
            // Boxed, because the future of every request would contain it.
            None => Box::pin(self.await_ticket()).await,
        }
    }

    async fn await_ticket(&self) -> KvResult<Ticket> {
        if let Some(defect) = self.replica.defect() {
            // The sender should try the other replicas.
            let is_alone = self.replica.descriptor().replicas.len() < 2;
            let unavailable = || KvError::Unavailable { range: self.replica.range, why: defect };
            return Err(if is_alone { unavailable() } else { self.replica.not_leader() });
        }
        probe!("waited_for_new_leader");
        let mut view = self.replica.leadership.subscribe();
        let ready = async {
            while view.borrow_and_update().elected {
                if let Some(ticket) = self.replica.leadership.ticket() {
                    return Some(ticket);
                }
                if view.changed().await.is_err() {
                    return None;
                }
            }
            None
        };
        match self.shared.env.timeout(READY_WAIT, ready).await.flatten() {
            Some(ticket) => self.check_epoch(ticket),
            None => Err(self.replica.not_leader()),
        }
    }

    fn check_epoch(&self, ticket: Ticket) -> KvResult<Ticket> {
        if ticket.epoch == self.epoch {
            return Ok(ticket);
        }
        probe!("request_with_stale_epoch");
        Err(self.stale_epoch())
    }

    /// The error for an old epoch, with our descriptor and those of the ranges that follow our first spans, which may hold the rest
    /// of the sender's keys.
    pub fn stale_epoch(&self) -> KvError {
        let ours = self.replica.descriptor();
        let mut current: Vec<RangeDescriptor> = vec![(*ours).clone()];
        current.extend(self.shared.descriptors_at(ours.spans.iter().map(|span| &span.end), NEIGHBOURS_MAX));
        KvError::StaleEpoch { current }
    }

    /// The span of the range that contains `key`. It fails like [`Evaluation::check_keys_inside`].
    pub fn span_at(&self, key: &Key) -> KvResult<Span> {
        self.replica.descriptor().spans.span_at(key).cloned().ok_or_else(|| self.stale_epoch())
    }

    /// Fails unless one span of the range contains all of `span` (rule 64).
    pub fn check_span_inside(&self, span: &Span) -> KvResult<()> {
        if self.replica.descriptor().spans.contains_span(span) { Ok(()) } else { Err(self.stale_epoch()) }
    }

    /// Fails if a key is outside the range, which means that the sender has a stale descriptor.
    pub fn check_keys_inside<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> KvResult<()> {
        if self.replica.contains_all(keys) { Ok(()) } else { Err(self.stale_epoch()) }
    }

    /// After a read, checks that the ticket is still valid and that no other leader can exist, by the lease or else by
    /// a quorum. If it returns false, the request must be evaluated again.
    pub async fn confirm(&self, ticket: &Ticket) -> bool {
        let leadership = &self.replica.leadership;
        if !ticket.sole_voter && !env::sabotage("read_without_quorum") {
            // The process may be paused between the read and the lease check.
            if buggify!(&self.shared.env, "hesitated_before_lease_check", 0.002) {
                moment!(&self.shared.env, "read_and_not_confirmed");
                self.shared.env.hesitate().await;
            }
            if !leadership.is_leased(|| self.shared.env.lease_time()) && !self.ask_quorum(ticket.term).await {
                return false;
            }
        }
        leadership.holds(ticket)
    }

    pub async fn ask_quorum(&self, term: u64) -> bool {
        let (reply, confirmed) = oneshot::channel();
        let asked = self.shared.send(Input::Raft(RaftInput::Confirm { range: self.replica.range, term, reply }));
        asked.is_ok() && confirmed.await.unwrap_or(false)
    }

    // ---- obstacles ----

    /// The first in-flight write or foreign intent in `span` at or below `at`. `None` is reliable only if the timestamp
    /// cache was raised before.
    pub fn obstacle(&self, span: &Span, at: Timestamp, reader: Option<TxnId>) -> Option<Obstacle> {
        self.obstacle_besides(span, at, reader, &[])
    }

    /// Like [`Evaluation::obstacle`], but ignores the intents of the transactions in `besides`.
    pub fn obstacle_besides(
        &self,
        span: &Span,
        at: Timestamp,
        reader: Option<TxnId>,
        besides: &[TxnId],
    ) -> Option<Obstacle> {
        let now = || self.shared.env.now();
        let in_flight_write = match span.as_point() {
            Some(key) => self.replica.in_flight.below(key, at, reader, now),
            None => self.replica.in_flight.below_in(span, at, reader, now),
        };
        in_flight_write.map(Obstacle::InFlightWrite).or_else(|| self.foreign_intent_in(span, at, reader, besides))
    }

    /// Like [`Evaluation::obstacle`], for a refresh.
    pub fn obstacle_to_refresh(&self, span: &Span, at: Timestamp, txn: TxnId) -> Option<Obstacle> {
        let in_flight_write = self.replica.in_flight.below_refresh(span, at, txn, || self.shared.env.now());
        in_flight_write.map(Obstacle::InFlightWrite).or_else(|| self.foreign_intent_in(span, at, Some(txn), &[]))
    }

    fn foreign_intent_in(
        &self,
        span: &Span,
        at: Timestamp,
        reader: Option<TxnId>,
        besides: &[TxnId],
    ) -> Option<Obstacle> {
        if env::sabotage("read_past_intents") {
            return None;
        }
        self.replica.intents.foreign_in(span, at, reader, besides).map(|(key, intent)| Obstacle::Intent {
            key,
            intent,
            until: span.end.clone(),
        })
    }

    /// Waits until the write is applied or rejected, or until a rejected writer's reservation expires.
    pub async fn await_writer(&self, waiting: Waiting) {
        let Waiting { until, changed, .. } = waiting;
        self.shared.deferred.hurry(self.replica.range);
        match until {
            None => {
                let _changed = changed.await;
            }
            Some(until) => {
                probe!("reader_waited_for_reservation");
                let _changed = self.shared.env.timeout(until.since(self.shared.env.now()), changed).await;
            }
        }
    }

    /// Rejects the write if disks are too full. It is checked last, so that the retry of a completed write succeeds.
    pub fn check_disk_space(&self, mutations: &[Mutation]) -> KvResult<()> {
        match self.shared.disk_space.refusal(&self.replica.descriptor()) {
            Some(why) if mutations.iter().any(|mutation| mutation.value.is_some()) => Err(KvError::DiskFull { why }),
            _ => Ok(()),
        }
    }

    // ---- proposals ----

    /// Sends a command through the log and waits until it is applied.
    pub async fn propose(&self, ticket: &Ticket, writes: Batch, held: Held) -> KvResult<()> {
        let mut held = held;
        if env::sabotage("withdraw_before_applied") {
            drop(held.in_flight_write.take());
        }
        hesitate!(&self.shared.env, "hesitated_before_proposing", 0.002);
        let encoded = self.encode_writes(ticket, writes, &mut held)?;
        let bytes = encoded.len();
        self.when_admitted(bytes, pin!(self.send_proposal(ticket, encoded, held, Input::propose))).await
    }

    /// Runs the proposal of an entry of `bytes` under [admission control](crate::admission).
    pub async fn when_admitted<T>(&self, bytes: usize, proposal: impl Future<Output = T> + Unpin) -> T {
        let Shared { admission, env, engine, .. } = &**self.shared;
        admission.admit(env, &self.replica.admission, bytes, || engine.is_behind(), proposal).await
    }

    /// Encodes the command for `writes`, and leaves them in `held` for the apply. It also keeps their keys out of the cache of
    /// empty spans for as long as `held` lives.
    pub fn encode_writes(&self, ticket: &Ticket, writes: Batch, held: &mut Held) -> KvResult<Vec<u8>> {
        let rows = mvcc::written_rows(&writes);
        held.pending = (!rows.is_empty()).then(|| self.replica.empty_spans.begin_write(rows));
        let body = Body::Writes(writes);
        let encoded = body.encode(ticket.term, ticket.epoch);
        held.writes = body.into_writes();
        let bytes_max = (self.shared.env.knobs().entry_bytes_max * LARGE_ENTRY).min(ENTRY_BYTES_MAX);
        if encoded.len() > bytes_max {
            return Err(KvError::TooLarge { bytes: encoded.len() });
        }
        Ok(encoded)
    }

    pub async fn send_proposal(
        &self,
        ticket: &Ticket,
        encoded: Vec<u8>,
        held: Held,
        input: impl FnOnce(Proposal) -> Input,
    ) -> KvResult<()> {
        self.send_evaluated((ticket.term, ticket.epoch), encoded, held, input).await
    }

    /// `under` is the term and the epoch under which the command was evaluated.
    pub async fn send_evaluated(
        &self,
        under: (u64, Epoch),
        encoded: Vec<u8>,
        held: Held,
        input: impl FnOnce(Proposal) -> Input,
    ) -> KvResult<()> {
        self.submit(under, encoded, held, |proposal| self.shared.send(input(proposal))).await
    }

    /// Gives the proposal to `send`, and waits for its outcome.
    pub async fn submit(
        &self,
        under: (u64, Epoch),
        encoded: Vec<u8>,
        held: Held,
        send: impl FnOnce(Proposal) -> KvResult<()>,
    ) -> KvResult<()> {
        let (reply, applied) = oneshot::channel();
        let (range, (term, epoch)) = (self.replica.range, under);
        let proposal = Proposal { range, term, epoch, encoded, completion: Completion { held, reply } };
        send(proposal)?;
        match applied.await {
            Ok(Err(KvError::StaleEpoch { .. })) => Err(self.stale_epoch()),
            Ok(outcome) => outcome,
            // The log loop ended while it held the proposal.
            Err(_) => Err(stopping()),
        }
    }
}

/// A single large value may exceed the normal entry size by this factor.
const LARGE_ENTRY: usize = 64;

/// An entry must fit into a message of 64 MiB together with raft's headers, or it could be appended and never replicated.
const ENTRY_BYTES_MAX: usize = 63 << 20;

/// Converts an error of the engine for the client.
pub fn engine_error(error: storage::Error) -> KvError {
    match error {
        storage::Error::Corrupt(what) => KvError::Corrupt { what },
        storage::Error::Disk(why) | storage::Error::DiskFull(why) | storage::Error::Unusable(why) => {
            KvError::Stopping { why }
        }
    }
}
