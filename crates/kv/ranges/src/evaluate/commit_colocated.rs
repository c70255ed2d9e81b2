//! The colocated commit: final versions in several ranges, whose entries share one write to this node's log (rule 52).
//!
//! Each range takes the steps of a one-range commit, and all finish one step before any begins the next. The keys are
//! registered as in flight in all ranges or in none, so a commit that waits holds only locks.
//!
//! This commit cannot serve replicated ranges with one leader: followers acknowledge each range by itself, so a new
//! leader could lack one of the entries. If a replica is quarantined in the turn that appends them, the node stops.

use std::pin::pin;

use env::{hesitate, probe};
use keyspace::Timestamp;
use rpc::range::{ColocatedPart, ColocatedRequest, Writes};
use rpc::{KvError, KvResult};
use tokio::sync::oneshot;

use super::writes::{Registration, versions};
use super::{Evaluation, WaitPolicy, cost};
use crate::input::{Input, RaftInput};
use crate::proposal::{Completion, Held, Proposal};
use crate::replica::in_flight::InFlightWrite;
use crate::replica::leadership::Ticket;
use crate::replica::locks::OwnLocks;

/// One range's share of the commit.
struct Part<'p> {
    request: Evaluation<'p>,
    writes: Writes,
}

/// A part whose keys are in flight.
struct Registered {
    ticket: Ticket,
    in_flight_write: InFlightWrite,
}

/// Returns the commit timestamp.
pub async fn commit(first: &Evaluation<'_>, commit: ColocatedRequest) -> KvResult<Timestamp> {
    let part = |ColocatedPart { range, epoch, writes }| {
        let replica = first.shared.replica(range).ok_or_else(|| refused(KvError::RangeNotFound { range }))?;
        let request = Evaluation { replica, epoch, shared: first.shared, from: first.from };
        cost::note_writes(&request, &writes, None);
        Ok(Part { request, writes })
    };
    let parts = commit.parts.into_iter().map(part).collect::<KvResult<Vec<Part<'_>>>>()?;
    let at = parts.first().ok_or_else(|| refused("it has no ranges"))?.writes.at;
    let mut locks: Vec<_> = parts.iter().map(|part| part.request.replica.locks.own(part.writes.txn)).collect();
    let registered = prepare(&parts, &mut locks).await;
    propose(first, &parts, registered.map_err(|error| if error.is_retryable() { refused(error) } else { error })?)
        .await?;
    // Applying an entry has released all locks of the transaction in its range.
    parts.iter().zip(locks).filter(|(part, _)| !part.writes.mutations.is_empty()).for_each(|(_, own)| own.keep());
    Ok(at)
}

/// Locks, registers and validates the keys of all parts.
async fn prepare(parts: &[Part<'_>], locks: &mut [OwnLocks<'_>]) -> KvResult<Vec<Registered>> {
    let registered = loop {
        if let Some(registered) = register(parts, locks).await? {
            break registered;
        }
    };
    let checked = parts.iter().zip(locks).try_for_each(|(Part { request, writes }, own)| {
        request.check_writes(writes, |_| false, own)?;
        request.check_disk_space(&writes.mutations)
    });
    if let Err(error) = checked {
        // After a push all ranges keep a reservation, or the next timestamp would be pushed in another one.
        for (part, Registered { in_flight_write, .. }) in parts.iter().zip(registered) {
            part.request.refuse(in_flight_write, part.writes.attempt, error.clone());
        }
        return Err(error);
    }
    match parts.iter().zip(&registered).find(|(part, it)| !part.request.replica.leadership.holds(&it.ticket)) {
        Some((part, _)) => Err(part.request.replica.not_leader()),
        None => Ok(registered),
    }
}

/// `None` if the caller must try again.
async fn register(parts: &[Part<'_>], locks: &mut [OwnLocks<'_>]) -> KvResult<Option<Vec<Registered>>> {
    let mut locked = Vec::with_capacity(parts.len());
    for (Part { request, writes }, own) in parts.iter().zip(locks) {
        let ticket = request.admit().await?;
        if !ticket.sole_voter {
            return Err(refused("a range has other voters"));
        }
        request.check_mutations_inside(writes)?;
        let cleared = match request.try_without_locks(writes) {
            Some(cleared) => Ok(cleared),
            None => request.acquire_write_locks(writes, WaitPolicy::Wait, own).await,
        };
        match cleared {
            // The lock table was replaced during the wait.
            Err(KvError::LockLost { .. }) if !request.replica.leadership.holds(&ticket) => return Ok(None),
            cleared => locked.push((ticket, cleared?)),
        }
        hesitate!(&request.shared.env, "hesitated_before_registering", 0.004);
    }
    let mut registered = Vec::with_capacity(parts.len());
    for (Part { request, writes }, (ticket, cleared)) in parts.iter().zip(locked) {
        match request.try_register_write(writes, cleared)? {
            Registration::Done(in_flight_write) if request.replica.leadership.holds(&ticket) => {
                registered.push(Registered { ticket, in_flight_write });
            }
            Registration::Done(_) | Registration::Outdated => return Ok(None),
            Registration::Blocked(waiting) => {
                drop(registered);
                request.await_writer(waiting).await;
                return Ok(None);
            }
        }
    }
    Ok(Some(registered))
}

/// Sends the entries through the log, and waits until all are applied. A part that only validates locks has none.
async fn propose(first: &Evaluation<'_>, parts: &[Part<'_>], registered: Vec<Registered>) -> KvResult<()> {
    let (mut proposals, mut outcomes) = (Vec::with_capacity(parts.len()), Vec::with_capacity(parts.len()));
    for (Part { request, writes }, Registered { ticket, in_flight_write }) in parts.iter().zip(registered) {
        if writes.mutations.is_empty() {
            continue;
        }
        let ends = Some((request.replica.clone(), writes.txn));
        let mut held = Held { in_flight_write: Some(in_flight_write), ends, ..Held::default() };
        let encoded = request.encode_writes(&ticket, versions(writes), &mut held)?;
        let (range, (reply, outcome)) = (request.replica.range, oneshot::channel());
        let completion = Completion { held, reply };
        proposals.push(Proposal { range, term: ticket.term, epoch: ticket.epoch, encoded, completion });
        outcomes.push((range, outcome));
    }
    let (shared, bytes) = (first.shared, proposals.iter().map(|proposal| proposal.encoded.len()).sum());
    hesitate!(&shared.env, "hesitated_before_proposing", 0.002);
    let proposal = pin!(async move {
        shared.send(Input::Raft(RaftInput::ProposeTogether(proposals))).map_err(refused)?;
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

fn refused(why: impl ToString) -> KvError {
    probe!("colocated_commit_refused");
    KvError::Refused { why: why.to_string() }
}
