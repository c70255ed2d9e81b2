//! The one-range commit, which writes final versions with one log entry.

use env::{hesitate, probe};
use keyspace::Timestamp;
use rpc::range::Writes;
use rpc::{KvError, KvResult};

use super::writes::versions;
use super::{Evaluation, WaitPolicy};
use crate::proposal::Held;
use crate::replica::leadership::Ticket;

/// Returns the commit timestamp. A retry waits for the in-flight first attempt and then finds its own versions (rule
/// 7).
pub async fn commit(request: &Evaluation<'_>, writes: &Writes) -> KvResult<Timestamp> {
    let bytes: usize = writes
        .mutations
        .iter()
        .map(|mutation| mutation.key.len() + mutation.value.as_ref().map_or(0, |value| value.len()))
        .sum();
    if bytes > request.shared.env.knobs().entry_bytes_max && writes.mutations.len() > 1 {
        return Err(KvError::TooLarge { bytes });
    }
    let mut own = request.replica.locks.own(writes.txn);
    loop {
        let ticket = request.admit().await?;
        request.check_mutations_inside(writes)?;
        // It has no intents, so it may wait in lock queues as a statement does.
        let cleared = match request.try_without_locks(writes) {
            Some(cleared) => Ok(cleared),
            None => Box::pin(request.acquire_write_locks(writes, WaitPolicy::Wait, &mut own)).await,
        };
        let cleared = match cleared {
            // The transaction has ended here, perhaps because it committed.
            Err(KvError::TxnAborted) => return Box::pin(ended(request, &ticket, writes)).await,
            Err(KvError::TxnCommitted { at }) => return Ok(at),
            // The lock table was replaced during the wait, so the lock is lost.
            Err(KvError::LockLost { .. }) if !request.replica.leadership.holds(&ticket) => continue,
            outcome => outcome?,
        };
        hesitate!(&request.shared.env, "hesitated_before_registering", 0.004);
        let in_flight_write = match request.register_write(writes, cleared).await {
            Ok(Some(in_flight_write)) => in_flight_write,
            Ok(None) => continue,
            Err(KvError::TxnAborted) => return Box::pin(ended(request, &ticket, writes)).await,
            Err(error) => return Err(error),
        };
        if !request.replica.leadership.holds(&ticket) {
            continue;
        }
        match request.check_writes(writes, |_| false, &mut own) {
            Ok(()) => {}
            Err(KvError::TxnCommitted { at }) => {
                probe!("repeated_one_range_commit");
                return Ok(at);
            }
            Err(error) => return Err(request.refuse(in_flight_write, writes.attempt, error)),
        }
        let batch = versions(writes);
        if batch.is_empty() {
            // Only locks are validated. Those that were held stay until they are released, and those that were
            // reacquired are released at once.
            if Box::pin(request.confirm(&ticket)).await {
                return Ok(writes.at);
            }
            continue;
        }
        request.check_disk_space(&writes.mutations)?;
        let ends = Some((request.replica.clone(), writes.txn));
        let held = Held { in_flight_write: Some(in_flight_write), ends, ..Held::default() };
        request.propose(&ticket, batch, held).await?;
        // Applying the entry has released all locks of the transaction.
        own.keep();
        return Ok(writes.at);
    }
}

async fn ended(request: &Evaluation<'_>, ticket: &Ticket, writes: &Writes) -> KvResult<Timestamp> {
    let committed = {
        let snapshot = request.shared.engine.snapshot();
        request.committed_before(&*snapshot, writes)?
    };
    if committed.is_none() {
        // The evidence of a commit may have been garbage-collected (rule 7).
        request.replica.check_gc_threshold(writes.txn.start())?;
    }
    match committed {
        Some(at) => Ok(at),
        None if request.confirm(ticket).await => Err(KvError::TxnAborted),
        None => Err(request.replica.not_leader()),
    }
}
