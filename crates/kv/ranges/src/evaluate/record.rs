//! Transaction records: compare-and-set at the leader of the anchor's range.

use std::time::Duration;

use env::{buggify, probe};
use keyspace::{Key, Timestamp, TxnId};
use mvcc::Record;
use rpc::range::{RecordOp, RecordRequest, ResolveKeys, ResolveRequest, TxnRecord, TxnState};
use rpc::{KvError, KvResult};
use storage::Batch;

use super::lock::CHECK_INTERVAL;
use super::{Evaluation, Urgency, engine_error, recovery, resolve};
use crate::proposal::Held;
use crate::replica::leadership::Ticket;

pub async fn record(request: &Evaluation<'_>, record: RecordRequest) -> KvResult<TxnRecord> {
    let RecordRequest { txn, anchor, op } = record;
    let expiry_chance = match op {
        RecordOp::Abort => Some(0.3),
        RecordOp::CommitAndResolve { is_acknowledged: false, .. } => Some(0.05),
        _ => None,
    };
    if expiry_chance.is_some_and(|chance| buggify!(&request.shared.env, "txn_expires_before_its_decision", chance)) {
        Box::pin(expire_first(request, txn, &anchor)).await;
    }
    match op {
        RecordOp::Query { wait } => query(request, txn, &anchor, wait).await,
        RecordOp::Heartbeat => {
            request.replica.records.record_heartbeat(txn, request.shared.env.now());
            change(request, txn, &anchor, |record| match record {
                None => Verdict::Write(Record::Pending),
                Some(_) => Verdict::Keep,
            })
            .await
        }
        RecordOp::Commit { at, attempt } => change(request, txn, &anchor, |record| commit(record, at, attempt)).await,
        RecordOp::CommitAndResolve { at, attempt, keys, is_acknowledged } => {
            let urgency = if is_acknowledged { Urgency::Later } else { Urgency::Now };
            let decide = |record: Option<&Record>| commit(record, at, attempt);
            let record = change_and_resolve(request, txn, &anchor, &keys, urgency, decide).await?;
            let commit_at = match record.state {
                TxnState::Committed { at } => Some(at),
                _ if env::sabotage("resolve_beside_any_record") => Some(at),
                _ => return Ok(record),
            };
            // Intents are left if the record was committed before, or another write of their keys was in flight.
            resolve::resolve(request, ResolveRequest { txn, commit_at, keys: ResolveKeys::These(keys) }, urgency)
                .await?;
            Ok(record)
        }
        RecordOp::Prepare => {
            change(request, txn, &anchor, |record| match record {
                None | Some(Record::Pending) => Verdict::Write(Record::Prepared),
                Some(_) => Verdict::Keep,
            })
            .await
        }
        RecordOp::Conclude { commit_at } => {
            change(request, txn, &anchor, |record| match (record, commit_at) {
                (Some(Record::Prepared), Some(at)) => Verdict::Write(Record::Committed { at, resolved: true }),
                (Some(Record::Prepared), None) => Verdict::Write(Record::Aborted),
                _ => Verdict::Keep,
            })
            .await
        }
        RecordOp::Abort => {
            change(request, txn, &anchor, |record| match record {
                None | Some(Record::Pending | Record::Staging { .. }) => Verdict::Write(Record::Aborted),
                Some(Record::Prepared | Record::Committed { .. } | Record::Aborted) => Verdict::Keep,
            })
            .await
        }
        RecordOp::Recover { commit, at, attempt } => {
            change(request, txn, &anchor, |record| match record {
                Some(Record::Staging { at: staged_at, attempt: staged, .. })
                    if (*staged_at, *staged) == (at, attempt) =>
                {
                    Verdict::Write(if commit { Record::Committed { at, resolved: false } } else { Record::Aborted })
                }
                _ => Verdict::Keep,
            })
            .await
        }
        RecordOp::Forget => {
            change_and_resolve(request, txn, &anchor, &[], Urgency::Later, |record| match record {
                Some(Record::Committed { at, resolved: false }) => {
                    Verdict::Write(Record::Committed { at: *at, resolved: true })
                }
                _ => Verdict::Keep,
            })
            .await
        }
    }
}

/// In a simulation: lets a waiter at the anchor's intent find the transaction expired, just before its coordinator decides it.
async fn expire_first(request: &Evaluation<'_>, txn: TxnId, anchor: &Key) {
    let env = &request.shared.env;
    // A prewrite may still be on its way.
    env.sleep(STAGED_WAIT).await;
    if request.replica.intents.get(anchor).is_some_and(|intent| intent.txn == txn) {
        request.replica.records.note_gone(txn, env.now());
        let _the_coordinator_goes_on = recovery::recover_if_expired(request, txn, anchor).await;
    }
}

enum Verdict {
    Keep,
    Write(Record),
}

fn commit(record: Option<&Record>, at: Timestamp, attempt: u32) -> Verdict {
    match record {
        None | Some(Record::Pending) => {}
        Some(Record::Staging { at: staged_at, attempt: staged, .. }) if (*staged_at, *staged) == (at, attempt) => {}
        // The coordinator has switched to two rounds, so the staged timestamp is abandoned (rule 4).
        Some(Record::Staging { attempt: staged, .. }) if *staged < attempt => probe!("record_committed_above_staging"),
        Some(_) => return Verdict::Keep,
    }
    Verdict::Write(Record::Committed { at, resolved: false })
}

/// Reads, changes and writes the record under its latch. Returns the resulting record.
async fn change(
    request: &Evaluation<'_>,
    txn: TxnId,
    anchor: &Key,
    decide: impl Fn(Option<&Record>) -> Verdict,
) -> KvResult<TxnRecord> {
    change_and_resolve(request, txn, anchor, &[], Urgency::Now, decide).await
}

/// Like [`change`]. An entry that commits the record also resolves the intents at `keys`, if that needs no wait (rule 60).
async fn change_and_resolve(
    request: &Evaluation<'_>,
    txn: TxnId,
    anchor: &Key,
    keys: &[Key],
    urgency: Urgency,
    decide: impl Fn(Option<&Record>) -> Verdict,
) -> KvResult<TxnRecord> {
    loop {
        let ticket = request.admit().await?;
        request.check_keys_inside(keys.iter().chain([anchor]))?;
        let latch = request.replica.records.latch(txn).await;
        let record = read(request, txn, anchor)?;
        match decide(record.as_ref()) {
            Verdict::Keep => {
                if request.confirm(&ticket).await {
                    return Ok(to_rpc(record));
                }
            }
            Verdict::Write(changed) => {
                // A record that may have been garbage-collected is not created again, because its outcome is unknown
                // here.
                if record.is_none() {
                    request.replica.check_gc_threshold(txn.start())?;
                    if let (Record::Aborted, Some(at)) = (&changed, committed_without_a_record(request, txn, anchor)?) {
                        probe!("one_range_commit_not_aborted");
                        return Ok(TxnRecord { state: TxnState::Committed { at } });
                    }
                }
                let resolution = match changed {
                    Record::Committed { at, .. } if !keys.is_empty() => {
                        resolve::prepare(request, txn, Some(at), keys).await?.ok()
                    }
                    _ => None,
                };
                let (mut batch, held) = resolution.unwrap_or_default();
                mvcc::put_record(&mut batch, anchor, txn, &changed);
                request
                    .propose_finish(&ticket, (txn, keys), batch, Held { latch: Some(latch), ..held }, urgency)
                    .await?;
                return Ok(to_rpc(Some(changed)));
            }
        }
    }
}

/// How long to wait for a decision that needs only one more log entry.
const STAGED_WAIT: Duration = Duration::from_millis(50);

/// Waits for a decision while the transaction is alive, and returns "pending" if none comes. An expired transaction is
/// aborted, unless it is staging: that record is returned to the caller for recovery.
async fn query(request: &Evaluation<'_>, txn: TxnId, anchor: &Key, wait: Duration) -> KvResult<TxnRecord> {
    let env = &request.shared.env;
    let began = env.now();
    loop {
        let ticket = request.admit().await?;
        request.check_keys_inside([anchor])?;
        let changed = request.replica.records.watch(txn);
        let record = read(request, txn, anchor)?;
        if !request.confirm(&ticket).await {
            continue;
        }
        if record.as_ref().is_some_and(Record::is_decided) || record == Some(Record::Prepared) {
            return Ok(to_rpc(record));
        }
        request.shared.deferred.hurry(request.replica.range);
        if record.is_none() && request.replica.check_gc_threshold(txn.start()).is_err() {
            if is_lost(request, &ticket, txn, anchor).await? {
                probe!("intent_below_gc_threshold");
                return Ok(TxnRecord { state: TxnState::Aborted });
            }
            continue;
        }
        let expiry = env.knobs().txn_expiry;
        let silence = request.replica.records.silence(txn, env.now());
        if silence >= expiry {
            if let Some(Record::Staging { .. }) = record {
                return Ok(to_rpc(record));
            }
            probe!("aborted_an_expired_transaction");
            return abort_expired(request, &ticket, txn, anchor).await;
        }
        // A transaction with a Pending record has run for long, so a short stall of its node must not abort it.
        if !matches!(record, Some(Record::Pending)) {
            check_coordinator(request, txn);
        }
        // A staged transaction has almost always committed, and its client may know that. The record follows shortly.
        let is_staged = matches!(record, Some(Record::Staging { .. }));
        let wait = if is_staged { wait.max(STAGED_WAIT) } else { wait };
        let left = (began + wait).since(env.now());
        if left.is_zero() {
            let state = if record.is_none() { TxnState::Missing } else { TxnState::Pending };
            return Ok(TxnRecord { state });
        }
        let _decided_or_time_to_look = env.timeout(left.min(expiry - silence).min(CHECK_INTERVAL), changed).await;
    }
}

/// Looks for the coordinator in the background, and lets the transaction expire at once if no node claims it (rule 47). An expiry is
/// safe at any time.
fn check_coordinator(request: &Evaluation<'_>, txn: TxnId) {
    let (shared, records, now) = (request.shared, &request.replica.records, request.shared.env.now());
    if !records.is_due_for_check(txn, now, CHECK_INTERVAL) {
        return;
    }
    let (records, Some(cluster)) = (records.clone(), shared.cluster.get().cloned()) else { return };
    shared.env.spawn("look for a coordinator", async move {
        if !cluster.has_coordinator(txn).await {
            records.note_gone(txn, now);
        }
    });
}

/// Handles an intent of a transaction that is below the GC threshold and has no record. No write below the threshold is
/// accepted, and a Committed record is collected only when no intent is left (rule 16), so the transaction never
/// commits. A write that was accepted before the threshold rose holds the latch until it is applied. Returns false if
/// the record must be read again.
async fn is_lost(request: &Evaluation<'_>, ticket: &Ticket, txn: TxnId, anchor: &Key) -> KvResult<bool> {
    let latch = request.replica.records.latch(txn).await;
    let is_missing = read(request, txn, anchor)?.is_none();
    drop(latch);
    Ok(is_missing && request.confirm(ticket).await)
}

/// Writes the abort first, so that a late prewrite or staging finds it.
async fn abort_expired(request: &Evaluation<'_>, ticket: &Ticket, txn: TxnId, anchor: &Key) -> KvResult<TxnRecord> {
    let latch = request.replica.records.latch(txn).await;
    let record = read(request, txn, anchor)?;
    match record {
        None | Some(Record::Pending) => {}
        // A decision is final, so leadership need not be confirmed.
        Some(Record::Committed { .. } | Record::Aborted) => return Ok(to_rpc(record)),
        // It was just staged or prepared, so it is alive.
        Some(Record::Staging { .. } | Record::Prepared) => return Ok(TxnRecord { state: TxnState::Pending }),
    }
    let mut batch = Batch::new();
    mvcc::put_record(&mut batch, anchor, txn, &Record::Aborted);
    let held = Held { latch: Some(latch), ..Held::default() };
    request.propose(ticket, batch, held).await?;
    Ok(TxnRecord { state: TxnState::Aborted })
}

/// Checks whether the transaction committed in one range, without a record, and its client missed the response (rule
/// 7).
fn committed_without_a_record(request: &Evaluation<'_>, txn: TxnId, anchor: &Key) -> KvResult<Option<Timestamp>> {
    let snapshot = request.shared.engine.snapshot();
    Ok(mvcc::version_by_writer(&*snapshot, anchor, txn).map_err(engine_error)?.map(|version| version.at))
}

pub fn read(request: &Evaluation<'_>, txn: TxnId, anchor: &Key) -> Result<Option<Record>, KvError> {
    mvcc::get_record(&request.latest(), anchor, txn).map_err(engine_error)
}

fn to_rpc(record: Option<Record>) -> TxnRecord {
    let state = match record {
        None => TxnState::Missing,
        Some(Record::Pending) => TxnState::Pending,
        Some(Record::Prepared) => TxnState::Prepared,
        Some(Record::Staging { at, attempt, keys }) => TxnState::Staging { at, attempt, keys },
        Some(Record::Committed { at, .. }) => TxnState::Committed { at },
        Some(Record::Aborted) => TxnState::Aborted,
    };
    TxnRecord { state }
}
