//! Allocating values of a sequence (rule 37).
//!
//! The stored state of a sequence is an ordinary version, and an upper bound of all values handed out. The leader
//! counts in memory below a bound that it has stored itself, as long as that version is the newest. Any other write
//! (`setval`, another leader) therefore voids the counter, with no further protocol.
//!
//! The leader reserves by demand, and writes the exact state back when it is idle and before a split, a transfer or a
//! shutdown. So only a crash under load leaves a gap, of at most 256 values. Gateways cache no blocks, because
//! applications rely on values that increase across the cluster.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::range::{Allocation, LockTableId, Mutation, SequenceRequest, SequenceState, Writes};
use rpc::{KvError, KvResult};
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::{Evaluation, Obstacle, WaitPolicy, commit, engine_error, point, recovery};
use crate::replica::Replica;
use crate::replica::sequences::{Counter, Reservation, SharedCounter, waiting_for};
use crate::shared::{Shared, stopping};

/// A counter that is unused for a whole period is written back and freed.
const PERIOD: Duration = Duration::from_millis(200);

/// How long a split or a leader transfer waits for counters to be written back.
const WRITE_BACK_TIMEOUT: Duration = Duration::from_millis(200);

pub async fn allocate(request: &Evaluation<'_>, sequence: SequenceRequest) -> KvResult<Allocation> {
    let SequenceRequest { key, options, count } = &sequence;
    loop {
        let ticket = request.admit().await?;
        request.check_keys_inside([key])?;
        // From here on the engine has every bound that was acknowledged before this request arrived. Confirming first
        // means that no value is taken and then discarded.
        if !request.confirm(&ticket).await {
            continue;
        }
        let mut counter = request.queue_for("a sequence", counter_of(request, key, *count).lock_owned()).await?;
        while let Some(obstacle) = request.obstacle(&Span::point(key.clone()), Timestamp::MAX, None) {
            match obstacle {
                Obstacle::InFlightWrite(waiting) => request.await_writer(waiting).await,
                Obstacle::Intent { intent, until, .. } => {
                    recovery::settle(request, key, &until, intent, None, WaitPolicy::Wait).await?
                }
            }
        }
        let (version, stored) = newest_state(request, &sequence)?;
        if !request.replica.leadership.holds(&ticket) {
            continue;
        }
        counter.note_request();
        counter
            .reservation
            .take_if(|reservation| reservation.version != version && !env::sabotage("count_below_a_stale_bound"));
        if let Some(allocation) = counter.reservation.as_mut().and_then(|reserved| reserved.allocate(options, *count)) {
            return Ok(allocation);
        }
        let state = counter.reservation.map_or(stored, |reservation| reservation.state);
        let allocation = state.allocate(options, *count);
        if allocation.count == 0 {
            return Ok(allocation);
        }
        let bound = state.allocate(options, count.saturating_add(counter.lookahead(*count, waiting_for(&counter))));
        let left = bound.count - allocation.count;
        let wanted = Reservation { version, options: *options, state: allocation.state, left };
        if reserve(request, key.clone(), counter, wanted, bound.state).await? {
            return Ok(allocation);
        }
    }
}

/// [`allocate`] from the leader's reservation, at a sole voter or under a lease. `None`, without an effect, if that would have
/// to wait or to store a bound.
pub fn allocate_at_once(request: &Evaluation<'_>, sequence: &SequenceRequest) -> Option<Allocation> {
    let (SequenceRequest { key, options, count }, leadership) = (sequence, &request.replica.leadership);
    let ticket = point::ticket_at_once(request).filter(|_| point::is_ready(request, key))?;
    if !ticket.sole_voter && !leadership.is_leased(|| request.shared.env.lease_time()) {
        return None;
    }
    let counter = request.replica.sequences.get(key)?;
    let mut counter = counter.try_lock().ok()?;
    if point::has_writer(request, key, Timestamp::MAX, None) {
        return None;
    }
    let (version, _) = newest_state(request, sequence).ok().filter(|_| leadership.holds(&ticket))?;
    let allocation = counter.reservation.as_mut().filter(|it| it.version == version)?.allocate(options, *count)?;
    counter.note_request();
    Some(allocation)
}

/// Stores `bound` over the version of `wanted`, and gives the counter that reservation. Returns false if the key has a newer version.
/// It has a task of its own, because a cancelled request would otherwise lose all the reserved values.
async fn reserve(
    request: &Evaluation<'_>,
    key: Key,
    mut counter: OwnedMutexGuard<Counter>,
    wanted: Reservation,
    bound: SequenceState,
) -> KvResult<bool> {
    let (shared, replica, epoch) = (request.shared.clone(), request.replica.clone(), request.epoch);
    let (reply, reserved) = oneshot::channel();
    request.shared.env.spawn("sequence bound", async move {
        let request = Evaluation { shared: &shared, replica, from: shared.node, epoch };
        // If the outcome of the write is unknown, the old reservation must not be used again.
        counter.reservation = None;
        let stored = store(&request, &key, bound, wanted.version).await;
        if let Ok(Some(version)) = stored {
            counter.reservation = Some(Reservation { version, ..wanted });
        }
        let _request_was_cancelled = reply.send(stored.map(|version| version.is_some()));
    });
    reserved.await.unwrap_or_else(|_| Err(stopping()))
}

/// Stores the exact state of the replica's sequences, so that their next leader continues without a gap.
pub(crate) async fn write_back_all(shared: &Arc<Shared>, replica: &Arc<Replica>) {
    let counters = replica.sequences.all();
    if counters.is_empty() {
        return;
    }
    let each = counters.into_iter().map(|(key, counter)| async move {
        write_back(shared, replica, &key, &mut *counter.lock().await).await;
    });
    let _may_leave_gaps = shared.env.timeout(WRITE_BACK_TIMEOUT, join_all(each)).await;
}

/// A request that only reads the state creates no counter.
fn counter_of(request: &Evaluation<'_>, key: &Key, count: u64) -> SharedCounter {
    let sequences = &request.replica.sequences;
    if count == 0 {
        return sequences.get(key).unwrap_or_default();
    }
    let (counter, is_new) = sequences.get_or_create(key);
    if is_new {
        let (shared, replica) = (Arc::downgrade(request.shared), request.replica.clone());
        request.shared.env.spawn("sequence counter", expire(shared, replica, Key::from(&key[..]), counter.clone()));
    }
    counter
}

/// Ends the counter's periods until it is idle, then frees it.
async fn expire(shared: Weak<Shared>, replica: Arc<Replica>, key: Key, counter: SharedCounter) {
    while let Some(period) = shared.upgrade().map(|shared| shared.env.sleep(PERIOD)) {
        period.await;
        let mut counter = counter.lock().await;
        if counter.end_period() {
            if let Some(shared) = shared.upgrade() {
                write_back(&shared, &replica, &key, &mut counter).await;
            }
            replica.sequences.remove(&key);
            return;
        }
    }
}

/// Releases the reserved values and resets the counter. A failure only leaves a gap.
async fn write_back(shared: &Arc<Shared>, replica: &Arc<Replica>, key: &Key, counter: &mut Counter) {
    let Some(reservation) = std::mem::take(counter).reservation.filter(|reservation| reservation.left > 0) else {
        return;
    };
    let request = Evaluation { shared, replica: replica.clone(), from: shared.node, epoch: replica.descriptor().epoch };
    if let Err(error) = store(&request, key, reservation.state, reservation.version).await {
        tracing::debug!(%key, %error, "unused values of a sequence were not returned");
    }
}

/// The stored state and the timestamp of its version.
fn newest_state(request: &Evaluation<'_>, sequence: &SequenceRequest) -> KvResult<(Timestamp, SequenceState)> {
    let stored = mvcc::get(&request.latest(), &sequence.key, Timestamp::MAX).map_err(engine_error)?;
    let state = SequenceState::load(stored.as_ref().map(|version| &version.value[..]), &sequence.options)?;
    Ok((stored.map_or(Timestamp::ZERO, |version| version.at), state))
}

/// Commits `state` unless the key has a version above `expected`. Returns the timestamp of the new version.
async fn store(
    request: &Evaluation<'_>,
    key: &Key,
    state: SequenceState,
    expected: Timestamp,
) -> KvResult<Option<Timestamp>> {
    let mutation = Mutation {
        key: key.clone(),
        value: Some(state.encode()),
        changes_key: false,
        must_be_absent: false,
        lock_table: LockTableId::NONE,
        seen: None,
    };
    let mut at = request.fresh_timestamp().await?.first;
    let (txn, mut attempt) = (TxnId::from(at), 0);
    loop {
        attempt += 1;
        let mutations = vec![mutation.clone()];
        let writes = Writes { txn, at, snapshot: expected, mutations, locked: Vec::new(), attempt };
        match commit::commit(&[commit::Part { request: request.clone(), writes: &writes }]).await {
            Ok(version) => return Ok(Some(version)),
            Err(KvError::WriteTooOld { .. }) => return Ok(None),
            Err(KvError::Pushed { .. }) => at = request.fresh_timestamp().await?.first,
            Err(error) => return Err(error),
        }
    }
}
