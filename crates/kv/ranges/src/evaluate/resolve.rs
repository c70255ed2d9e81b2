//! Intent resolution: turning the intents of a decided transaction into versions, or removing them.

use std::sync::Arc;
use std::time::Duration;

use env::{hesitate, moment};
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::KvResult;
use rpc::range::{ResolveKeys, ResolveRequest};
use storage::{Batch, Snapshot};

use super::{Evaluation, Urgency, engine_error, run_intent};
use crate::proposal::Held;
use crate::replica::in_flight::Waiting;
use crate::replica::intents::IntentHead;
use crate::replica::timestamp_cache::Read;

/// The time within which the intent index catches up with the engine.
pub(super) const INTENT_INDEX_LAG: Duration = Duration::from_millis(1);

/// How long the coordinator of a committed transaction may make no progress before a leader resolves its intents.
const COORDINATOR_GRACE: Duration = Duration::from_secs(2);

/// Keys resolved with one log entry at most.
const KEYS_MAX: usize = 1000;
/// More intents than this are read on another thread, so that they do not hold up other requests.
const INLINE_KEYS_MAX: usize = 32;

pub async fn resolve(request: &Evaluation<'_>, resolve: ResolveRequest, urgency: Urgency) -> KvResult<()> {
    let ResolveRequest { txn, commit_at, keys } = resolve;
    hesitate!(&request.shared.env, "hesitated_before_resolving", 0.01);
    if let Some(at) = commit_at {
        request.shared.committed.learn(txn, at);
    }
    match keys {
        ResolveKeys::These(keys) => {
            release_locks(request, txn, commit_at).await?;
            for keys in keys.chunks(KEYS_MAX) {
                resolve_keys(request, txn, commit_at, keys, urgency).await?;
            }
        }
        ResolveKeys::Within(span) => loop {
            let ticket = request.admit().await?;
            release_locks(request, txn, commit_at).await?;
            // Runs first, because one may be expanded meanwhile.
            if let Some(run) = request.replica.intents.run_of_txn(&span, txn) {
                run_intent::resolve(request, &run, commit_at).await?;
                continue;
            }
            let keys = request.replica.intents.of_txn(&span, txn, KEYS_MAX);
            // A newer leader may have written intents that this one does not know.
            if keys.is_empty() && request.confirm(&ticket).await {
                break;
            }
            resolve_keys(request, txn, commit_at, &keys, urgency).await?;
        },
    }
    moment!(&request.shared.env, "intents_resolved");
    // The transaction is decided, so its locks are released even if it had no intent left here.
    request.replica.locks.end(txn);
    request.replica.intents.end_passing(txn);
    request.replica.in_flight.withdraw_refused(txn, request.shared.env.now());
    Ok(())
}

/// Removes the transaction's durable locks. They count as reads at its commit timestamp from now on, so that the writers that
/// they have kept out commit above it (rule 57).
async fn release_locks(request: &Evaluation<'_>, txn: TxnId, commit_at: Option<Timestamp>) -> KvResult<()> {
    while request.replica.intents.has_locks() {
        let (ticket, mut batch) = (request.admit().await?, Batch::new());
        for (_, lock) in request.replica.intents.locks(KEYS_MAX, |holder, _| holder == txn) {
            if let Some(at) = commit_at.filter(|_| !env::sabotage("forget_reads_of_prepared")) {
                request.replica.cache.raise(&lock.span, Read { at, reader: Some(txn) });
            }
            mvcc::remove_intent(&mut batch, &lock.key(txn));
        }
        if batch.is_empty() {
            break;
        }
        request.propose(&ticket, batch, Held::default()).await?;
    }
    Ok(())
}

/// A reader has met intents of a committed transaction. They are resolved here in case its coordinator has died.
pub fn resolve_in_background(request: &Evaluation<'_>, txn: TxnId, commit_at: Timestamp) {
    if !request.replica.intents.begin_cleanup() {
        return;
    }
    let (shared, replica) = (Arc::downgrade(request.shared), request.replica.clone());
    let env = request.shared.env.clone();
    request.shared.env.spawn("resolve leftover intents", async move {
        let span = Span::all();
        let first_left = || (replica.intents.run_of_txn(&span, txn), replica.intents.of_txn(&span, txn, 1).pop());
        let mut first = first_left();
        while first != (None, None) {
            env.sleep(COORDINATOR_GRACE).await;
            let before = std::mem::replace(&mut first, first_left());
            if first == before {
                break;
            }
        }
        if let Some(shared) = shared.upgrade()
            && first != (None, None)
            && let Ok(request) = Evaluation::local(&shared, replica.range)
        {
            let all = ResolveRequest { txn, commit_at: Some(commit_at), keys: ResolveKeys::Within(span.clone()) };
            let _the_next_reader_retries = resolve(&request, all, Urgency::Now).await;
        }
        replica.intents.end_cleanup();
    });
}

/// Resolves the keys that still have an intent, with as many log entries as needed.
async fn resolve_keys(
    request: &Evaluation<'_>,
    txn: TxnId,
    commit_at: Option<Timestamp>,
    keys: &[Key],
    urgency: Urgency,
) -> KvResult<()> {
    loop {
        let ticket = request.admit().await?;
        request.check_keys_inside(keys)?;
        let is_own = |intent: IntentHead| intent.txn == txn && intent.run_last.is_none();
        let left = keys.iter().filter(|key| request.replica.intents.get(key).is_some_and(is_own));
        let left: Vec<Key> = left.cloned().collect();
        if left.is_empty() {
            // A newer leader may have written intents that this one does not know.
            if request.confirm(&ticket).await {
                return Ok(());
            }
            continue;
        }
        match prepare(request, txn, commit_at, &left).await? {
            Err(waiting) => request.await_writer(waiting).await,
            Ok((batch, held)) if batch.is_empty() => {
                // The index lags behind the engine, where these intents are already gone.
                drop(held);
                request.shared.env.sleep(INTENT_INDEX_LAG).await;
            }
            Ok((batch, held)) => request.propose_finish(&ticket, (txn, &left), batch, held, urgency).await?,
        }
    }
}

/// Evaluates one entry that resolves intents at `keys`, or returns the wait for another writer of them.
///
/// The keys are registered as an in-flight write, so that no prewrite lands between reading an intent and removing it. The
/// write has the highest timestamp and so blocks no reader: readers find the intent in the index until its version exists.
pub(super) async fn prepare(
    request: &Evaluation<'_>,
    txn: TxnId,
    commit_at: Option<Timestamp>,
    keys: &[Key],
) -> KvResult<Result<(Batch, Held), Waiting>> {
    let written = keys.iter().map(|key| (key.clone(), true)).collect();
    let in_flight_write = match request.replica.in_flight.register_write(txn, Timestamp::MAX, written, usize::MAX) {
        Ok(in_flight_write) => in_flight_write,
        Err(waiting) => return Ok(Err(waiting)),
    };
    let bytes_max = request.shared.env.knobs().entry_bytes_max;
    let batch = if keys.len() <= INLINE_KEYS_MAX && !request.shared.reader.needs_prefetch() {
        resolution(&request.latest(), keys, txn, commit_at, bytes_max)
    } else {
        let (snapshot, keys) = (request.shared.engine.snapshot(), keys.to_vec());
        request.shared.env.blocking(move || resolution(&*snapshot, &keys, txn, commit_at, bytes_max)).await
    };
    // The locks are released with the first resolved intents, so that a leader transfer does not carry them along.
    let ends = Some((request.replica.clone(), txn));
    Ok(Ok((batch.map_err(engine_error)?, Held { in_flight_write: Some(in_flight_write), ends, ..Held::default() })))
}

/// The writes that resolve the intents at `keys`, up to about `bytes_max`.
fn resolution(
    snapshot: &dyn Snapshot,
    keys: &[Key],
    txn: TxnId,
    commit_at: Option<Timestamp>,
    bytes_max: usize,
) -> storage::Result<Batch> {
    let mut batch = Batch::new();
    for key in keys {
        if batch.bytes() >= bytes_max {
            break;
        }
        mvcc::resolve_intent(snapshot, &mut batch, key, txn, commit_at)?;
    }
    Ok(batch)
}
