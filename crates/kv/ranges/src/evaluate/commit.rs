//! The one-phase commit, which writes final versions with one log entry in each of its ranges.
//!
//! It has one part, or several whose ranges have this node as their sole voter. Their entries then share one write to the node's
//! log (rule 52). All parts finish one step before any begins the next. The keys are registered as in flight in all ranges or in
//! none, so a commit that waits holds only locks.
//!
//! Replicated ranges cannot commit together even if they have one leader: followers acknowledge each range by itself, so a new
//! leader could lack one of the entries.

use std::pin::pin;

use env::{hesitate, probe};
use keyspace::Timestamp;
use rpc::range::{Mutation, Writes};
use rpc::{KvError, KvResult};
use smallvec::SmallVec;
use tokio::sync::oneshot;

use super::writes::{Registration, versions};
use super::{Evaluation, WaitPolicy};
use crate::input::{Input, RaftInput};
use crate::proposal::{Completion, Held, Proposal};
use crate::replica::in_flight::InFlightWrite;
use crate::replica::leadership::Ticket;
use crate::replica::locks::OwnLocks;

/// One range's share of the commit. Without mutations it only validates locks.
pub struct Part<'p> {
    pub request: Evaluation<'p>,
    pub writes: &'p Writes,
}

/// A part whose keys are in flight.
struct Registered {
    ticket: Ticket,
    in_flight_write: InFlightWrite,
}

/// One item for each part.
type PerPart<T> = SmallVec<[T; 1]>;

/// Returns the commit timestamp. A retry waits for the in-flight first attempt and then finds its own versions (rule 7).
pub async fn commit(parts: &[Part<'_>]) -> KvResult<Timestamp> {
    if let [only] = parts {
        check_size(only)?;
    }
    let mut locks: PerPart<_> = parts.iter().map(|part| part.request.replica.locks.own(part.writes.txn)).collect();
    let registered = loop {
        match prepare(parts, &mut locks).await {
            Ok(Some(registered)) => break registered,
            Ok(None) => {}
            Err(KvError::TxnCommitted { at }) => {
                probe!("repeated_one_range_commit");
                return Ok(at);
            }
            Err(error) if error.is_retryable() => return Err(unserved(parts.len(), error)),
            Err(error) => return Err(error),
        }
    };
    propose(parts, registered).await?;
    // Applying an entry has released all locks of the transaction in its range. In a part without one, the locks that were held
    // stay until they are released, and those that were reacquired are released at once.
    parts.iter().zip(locks).filter(|(part, _)| part.has_mutations()).for_each(|(_, own)| own.keep());
    Ok(parts[0].writes.at)
}

/// The error of a commit in `parts` ranges, one of which cannot serve it for this `reason`. Only a single part is routed again.
pub fn unserved(parts: usize, reason: KvError) -> KvError {
    if parts == 1 { reason } else { refused(reason) }
}

fn refused(why: impl ToString) -> KvError {
    probe!("colocated_commit_refused");
    KvError::Refused { why: why.to_string() }
}

fn check_size(Part { request, writes }: &Part<'_>) -> KvResult<()> {
    let size = |mutation: &Mutation| mutation.key.len() + mutation.value.as_ref().map_or(0, |value| value.len());
    let bytes: usize = writes.mutations.iter().map(size).sum();
    if bytes > request.shared.env.knobs().entry_bytes_max && writes.mutations.len() > 1 {
        return Err(KvError::TooLarge { bytes });
    }
    Ok(())
}

/// Locks, registers and validates the keys of all parts. `None` if the caller must try again.
async fn prepare(parts: &[Part<'_>], locks: &mut [OwnLocks<'_>]) -> KvResult<Option<PerPart<Registered>>> {
    let Some(registered) = register(parts, locks).await? else { return Ok(None) };
    let checked = parts.iter().zip(locks).try_for_each(|(part, own)| {
        part.request.check_writes(part.writes, |_| false, own)?;
        if part.has_mutations() { part.request.check_disk_space(&part.writes.mutations) } else { Ok(()) }
    });
    if let Err(error) = checked {
        // After a push all ranges keep a reservation, or the next timestamp would be pushed in another one.
        for (part, Registered { in_flight_write, .. }) in parts.iter().zip(registered) {
            part.request.refuse(in_flight_write, part.writes.attempt, error.clone());
        }
        return Err(error);
    }
    // An entry proves the leadership, and a part without one is a read.
    for (part, Registered { ticket, .. }) in parts.iter().zip(&registered) {
        if !part.has_mutations() && !Box::pin(part.request.confirm(ticket)).await {
            return Ok(None);
        }
    }
    Ok(Some(registered))
}

async fn register(parts: &[Part<'_>], locks: &mut [OwnLocks<'_>]) -> KvResult<Option<PerPart<Registered>>> {
    let mut locked = PerPart::new();
    for (part @ Part { request, writes }, own) in parts.iter().zip(locks) {
        let ticket = request.admit().await?;
        if parts.len() > 1 && !ticket.sole_voter {
            return Err(refused("a range has other voters"));
        }
        request.check_mutations_inside(writes)?;
        // It has no intents, so it may wait in lock queues as a statement does.
        let cleared = match request.try_without_locks(writes) {
            Some(cleared) => Ok(cleared),
            None => Box::pin(request.acquire_write_locks(writes, WaitPolicy::Wait, own)).await,
        };
        match cleared {
            Err(KvError::TxnAborted) => return Err(Box::pin(part.why_ended(&ticket)).await?),
            // The lock table was replaced during the wait, so the lock is lost.
            Err(KvError::LockLost { .. }) if !request.replica.leadership.holds(&ticket) => return Ok(None),
            cleared => locked.push((ticket, cleared?)),
        }
        hesitate!(&request.shared.env, "hesitated_before_registering", 0.004);
    }
    let mut registered = PerPart::new();
    for (part @ Part { request, writes }, (ticket, cleared)) in parts.iter().zip(locked) {
        match request.try_register_write(writes, cleared) {
            Ok(Registration::Done(in_flight_write)) if request.replica.leadership.holds(&ticket) => {
                registered.push(Registered { ticket, in_flight_write });
            }
            Ok(Registration::Done(_) | Registration::Outdated) => return Ok(None),
            Ok(Registration::Blocked(waiting)) => {
                drop(registered);
                Box::pin(request.await_writer(waiting)).await;
                return Ok(None);
            }
            Err(KvError::TxnAborted) => {
                drop(registered);
                return Err(Box::pin(part.why_ended(&ticket)).await?);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Some(registered))
}

/// Sends the entries through the log, and waits until all are applied.
async fn propose(parts: &[Part<'_>], mut registered: PerPart<Registered>) -> KvResult<()> {
    let [only] = parts else { return Box::pin(propose_together(parts, registered)).await };
    if !only.has_mutations() {
        return Ok(());
    }
    let Registered { ticket, in_flight_write } = registered.remove(0);
    only.request.propose(&ticket, versions(only.writes), only.held(in_flight_write)).await
}

async fn propose_together(parts: &[Part<'_>], registered: PerPart<Registered>) -> KvResult<()> {
    let (mut proposals, mut outcomes) = (Vec::with_capacity(parts.len()), Vec::with_capacity(parts.len()));
    for (part, Registered { ticket, in_flight_write }) in parts.iter().zip(registered) {
        if !part.has_mutations() {
            continue;
        }
        let mut held = part.held(in_flight_write);
        let encoded = part.request.encode_writes(&ticket, versions(part.writes), &mut held)?;
        let (range, (reply, outcome)) = (part.request.replica.range, oneshot::channel());
        let completion = Completion { held, reply };
        proposals.push(Proposal { range, term: ticket.term, epoch: ticket.epoch, encoded, completion });
        outcomes.push((range, outcome));
    }
    let (first, bytes) = (&parts[0].request, proposals.iter().map(|proposal| proposal.encoded.len()).sum());
    hesitate!(&first.shared.env, "hesitated_before_proposing", 0.002);
    let proposal = pin!(async move {
        first.shared.send(Input::Raft(RaftInput::ProposeTogether(proposals))).map_err(refused)?;
        for (range, outcome) in outcomes {
            match outcome.await {
                Ok(Ok(())) => {}
                Ok(Err(KvError::Refused { why })) => return Err(refused(why)),
                Ok(Err(_)) | Err(_) => return Err(KvError::Ambiguous { range }),
            }
        }
        Ok(())
    });
    first.when_admitted(bytes, proposal).await
}

impl Part<'_> {
    fn has_mutations(&self) -> bool {
        !self.writes.mutations.is_empty()
    }

    /// What the part's entry keeps until it is applied.
    fn held(&self, in_flight_write: InFlightWrite) -> Held {
        let ends = Some((self.request.replica.clone(), self.writes.txn));
        Held { in_flight_write: Some(in_flight_write), ends, ..Held::default() }
    }

    /// The outcome of a transaction that has ended in this range, perhaps because an earlier copy of the request has committed.
    async fn why_ended(&self, ticket: &Ticket) -> KvResult<KvError> {
        let Part { request, writes } = self;
        if let Some(at) = request.committed_before(&*request.shared.engine.snapshot(), writes)? {
            return Ok(KvError::TxnCommitted { at });
        }
        // The evidence of a commit may have been garbage-collected (rule 7).
        request.replica.check_gc_threshold(writes.txn.start())?;
        Ok(if request.confirm(ticket).await { KvError::TxnAborted } else { request.replica.not_leader() })
    }
}
