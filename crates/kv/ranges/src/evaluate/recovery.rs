//! Handling another transaction's intent: query its record, wait for or recover the transaction, and resolve the
//! intent. A dead coordinator never blocks a request permanently.
//!
//! ```text
//!   Query at the anchor ──► committed / aborted ──► resolve here, and continue
//!                       ├─► pending, alive       ──► query again (the anchor responds once it is decided)
//!                       ├─► pending, expired     ──► the anchor has aborted it: resolve
//!                       ├─► prepared             ──► read the decision at the anchor; if there is none, pass or wait
//!                       └─► staging, expired     ──► check every listed key; verdict by compare-and-set
//! ```

use std::time::Duration;

use env::{Mono, hesitate, moment, probe};
use futures::future::join_all;
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::prepared::PreparedTxn;
use rpc::range::{
    CheckKeysReply, CheckKeysRequest, LockMode, RangeBody, RangeReply, ReadOp, ReadRequest, RecordOp, RecordRequest,
    ResolveKeys, ResolveRequest, TxnRecord, TxnState,
};
use rpc::{BoxFuture, KvError, KvResult};

use super::{Evaluation, Obstacle, Urgency, WaitPolicy, run_intent};
use crate::replica::intents::IntentHead;
use crate::replica::locks::Wait;

/// How long one query may wait at the record for a decision.
const QUERY_WAIT: Duration = Duration::from_secs(1);
/// The most intents that are resolved together when a request meets one of them.
const RESOLVE_BATCH_MAX: usize = 4000;
/// The first and the longest pause between two polls of a prepared transaction.
const PREPARED_PAUSE_MIN: Duration = Duration::from_millis(1);
const PREPARED_PAUSE_MAX: Duration = Duration::from_millis(200);
/// After this many RPC timeouts, the sender of a request has repeated or abandoned it. The leader is told of neither.
const ABANDONED_AFTER: u32 = 5;

/// Why a request settles an intent. That decides what it does about a prepared transaction, which may stay undecided for days.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A read ignores a prepared intent, since the transaction will commit above it.
    Read,
    /// Like `Read`, for one that takes committed intents for versions, and so needs no resolution.
    ReadThrough,
    /// A statement waits as for any lock.
    Lock,
    /// A commit cannot be cancelled, so it fails after about half a second.
    Commit,
}

impl Evaluation<'_> {
    /// Waits until the obstacle no longer blocks a read at a timestamp that has been issued.
    pub async fn wait_out(&self, obstacle: Obstacle, waiter: Option<TxnId>) -> KvResult<()> {
        self.wait_out_for(Purpose::Read, obstacle, waiter).await
    }

    pub async fn wait_out_for(&self, purpose: Purpose, obstacle: Obstacle, waiter: Option<TxnId>) -> KvResult<()> {
        match obstacle {
            Obstacle::InFlightWrite(waiting) => {
                probe!("reader_waited_for_in_flight_write");
                self.await_writer(waiting).await;
                Ok(())
            }
            Obstacle::Intent { key, intent, until } => {
                probe!("reader_waited_for_intent");
                settle_for(self, &key, &until, intent, waiter, WaitPolicy::Wait, purpose).await
            }
        }
    }
}

/// Returns when `key` no longer has an intent of that transaction. Its other intents below `until` are resolved too.
/// An undecided run is expanded, since it may not have the key.
///
/// # Errors
/// `GaveWay` if the wait policy forbids waiting, `Deadlock` if the wait is chosen as a victim, those of
/// [`check_still_wanted`], or an error from reaching the record.
pub fn settle<'r>(
    request: &'r Evaluation<'_>,
    key: &'r Key,
    until: &'r Key,
    intent: IntentHead,
    waiter: Option<TxnId>,
    wait_policy: WaitPolicy,
) -> BoxFuture<'r, KvResult<()>> {
    settle_for(request, key, until, intent, waiter, wait_policy, Purpose::Lock)
}

/// Like [`settle`], which is for a lock.
pub fn settle_for<'r>(
    request: &'r Evaluation<'_>,
    key: &'r Key,
    until: &'r Key,
    intent: IntentHead,
    waiter: Option<TxnId>,
    wait_policy: WaitPolicy,
    purpose: Purpose,
) -> BoxFuture<'r, KvResult<()>> {
    Box::pin(async move {
        let (mut pause, began) = (PREPARED_PAUSE_MIN, request.shared.env.now());
        let gives_way = match wait_policy {
            WaitPolicy::Wait => false,
            // Wait-die: only the older transaction waits, so no cycle can form.
            WaitPolicy::WaitDie => waiter.is_some_and(|waiter| waiter > intent.txn),
            WaitPolicy::None => true,
        };
        // Usually the transaction is already decided, so the first query adds no waits-for edge.
        let (mut wait, mut edge): (_, Option<Wait>) = (Duration::ZERO, None);
        loop {
            if !request.replica.intents.still_has(key, &intent) {
                return Ok(());
            }
            let outcome = txn_outcome(request, intent.txn, &intent.anchor, wait);
            let outcome = match &mut edge {
                None => outcome.await?,
                Some(edge) => tokio::select! {
                    biased;
                    outcome = outcome => outcome?,
                    deadlock = edge.broken() => return Err(deadlock),
                },
            };
            if let (TxnOutcome::Prepared { undecided_at }, Purpose::Read | Purpose::ReadThrough) = (&outcome, purpose) {
                probe!("read_past_a_prepared_transaction");
                let at = if env::sabotage("pass_prepared_for_ever") { Timestamp::MAX.before() } else { *undecided_at };
                request.replica.intents.let_pass(intent.txn, at);
                return Ok(());
            }
            if let Some(run) = request.replica.intents.run_at(key).filter(|run| run.txn == intent.txn) {
                match outcome {
                    TxnOutcome::Committed(at) => run_intent::resolve(request, &run, Some(at)).await?,
                    TxnOutcome::Aborted => run_intent::resolve(request, &run, None).await?,
                    TxnOutcome::Undecided | TxnOutcome::Prepared { .. } => run_intent::expand(request, &run).await?,
                }
                continue;
            }
            match outcome {
                _ if purpose == Purpose::ReadThrough && request.shared.committed.at(intent.txn).is_some() => {
                    return Ok(());
                }
                TxnOutcome::Committed(at) => return clean(request, key, until, intent.txn, Some(at)).await,
                TxnOutcome::Aborted => return clean(request, key, until, intent.txn, None).await,
                TxnOutcome::Undecided if gives_way => {
                    probe!("wait_die_aborted");
                    return Err(KvError::GaveWay { key: key.clone(), holder: intent.txn });
                }
                TxnOutcome::Undecided => {}
                // It waits for no other transaction, so wait-die does not apply.
                TxnOutcome::Prepared { .. } => {
                    let is_late = purpose == Purpose::Commit && pause == PREPARED_PAUSE_MAX;
                    if is_late || wait_policy == WaitPolicy::None {
                        return Err(KvError::GaveWay { key: key.clone(), holder: intent.txn });
                    }
                    if purpose == Purpose::Lock {
                        check_still_wanted(request, waiter, began)?;
                    }
                    request.shared.env.sleep(pause).await;
                    pause = (pause * 3 / 2).min(PREPARED_PAUSE_MAX);
                }
            }
            wait = QUERY_WAIT;
            if let Some(waiter) = waiter.filter(|_| edge.is_none()) {
                let wanted = Some((key.clone(), LockMode::Update));
                edge = Some(request.shared.deadlocks.wait_for(request.replica.range, waiter, intent.txn, wanted)?);
            }
        }
    })
}

/// Resolves new intents as soon as their transaction is decided, for the requests that have queued for their locks before. Its
/// coordinator may defer that, and a waiter looks for an intent only now and then.
pub fn settle_for_waiters(request: &Evaluation<'_>, txn: TxnId, anchor: Key, keys: Vec<Key>) {
    probe!("settled_for_waiters");
    let (shared, replica, epoch) = (request.shared.clone(), request.replica.clone(), request.epoch);
    request.shared.env.spawn("settle intents for waiters", async move {
        let request = Evaluation { shared: &shared, replica, from: shared.node, epoch };
        let commit_at = match txn_outcome(&request, txn, &anchor, QUERY_WAIT).await {
            Ok(TxnOutcome::Committed(at)) => Some(at),
            Ok(TxnOutcome::Aborted) => None,
            Ok(TxnOutcome::Undecided | TxnOutcome::Prepared { .. }) | Err(_) => return,
        };
        let resolve = ResolveRequest { txn, commit_at, keys: ResolveKeys::These(keys) };
        let _the_waiters_retry = super::resolve::resolve(&request, resolve, Urgency::Now).await;
    });
}

/// Ends a wait for a prepared transaction once no sender expects its response. Otherwise every copy of a request would poll the
/// system range until the decision. A request of this node needs no check, because its sender drops it.
///
/// # Errors
/// `TxnAborted` if the waiter has ended, and `Unavailable` if the request is so old that its sender has timed out.
fn check_still_wanted(request: &Evaluation<'_>, waiter: Option<TxnId>, began: Mono) -> KvResult<()> {
    let Evaluation { shared, replica, from, .. } = request;
    if *from == shared.node {
        return Ok(());
    }
    if waiter.is_some_and(|waiter| replica.locks.is_over(waiter, *from)) {
        return Err(KvError::TxnAborted);
    }
    if shared.env.now().since(began) >= shared.env.knobs().rpc_timeout * ABANDONED_AFTER {
        return Err(KvError::Unavailable {
            range: replica.range,
            why: "a prepared transaction is undecided".to_owned(),
        });
    }
    Ok(())
}

/// True if the intent's transaction has committed. It does not wait for a decision.
pub async fn has_committed(request: &Evaluation<'_>, intent: &IntentHead) -> KvResult<bool> {
    Ok(matches!(txn_outcome(request, intent.txn, &intent.anchor, Duration::ZERO).await?, TxnOutcome::Committed(_)))
}

/// Recovers a transaction, unless its coordinator still sends heartbeats.
pub async fn recover_if_expired(request: &Evaluation<'_>, txn: TxnId, anchor: &Key) -> KvResult<()> {
    let env = &request.shared.env;
    // The record's leader may start the expiry clock only at the first query.
    let deadline = env.now() + env.knobs().txn_expiry + QUERY_WAIT;
    while env.now() < deadline && matches!(txn_outcome(request, txn, anchor, QUERY_WAIT).await?, TxnOutcome::Undecided)
    {
    }
    Ok(())
}

enum TxnOutcome {
    Committed(Timestamp),
    Aborted,
    Undecided,
    /// It is prepared, and will not commit at or below this fresh timestamp.
    Prepared {
        undecided_at: Timestamp,
    },
}

/// The transaction's outcome according to its record, after recovery if necessary.
async fn txn_outcome(request: &Evaluation<'_>, txn: TxnId, anchor: &Key, wait: Duration) -> KvResult<TxnOutcome> {
    if let Some(at) = request.shared.committed.at(txn) {
        return Ok(TxnOutcome::Committed(at));
    }
    let mut record = ask_record(request, txn, anchor, RecordOp::Query { wait }).await?;
    loop {
        match record.state {
            TxnState::Committed { at } => {
                request.shared.committed.learn(txn, at);
                return Ok(TxnOutcome::Committed(at));
            }
            TxnState::Aborted => return Ok(TxnOutcome::Aborted),
            TxnState::Missing | TxnState::Pending => return Ok(TxnOutcome::Undecided),
            TxnState::Prepared => return Box::pin(read_decision(request, anchor)).await,
            TxnState::Staging { at, attempt, keys } => {
                probe!("recovered_a_staging_transaction");
                let commit = all_present(request, txn, at, &keys).await?;
                moment!(&request.shared.env, "recovering");
                hesitate!(&request.shared.env, "hesitated_in_recovery", 0.05);
                if commit {
                    probe!("recovered_as_committed")
                } else {
                    probe!("recovered_as_aborted")
                }
                record = ask_record(request, txn, anchor, RecordOp::Recover { commit, at, attempt }).await?;
                if matches!(record.state, TxnState::Staging { attempt: now, .. } if now != attempt) {
                    // It was staged again meanwhile, so its coordinator is alive.
                    return Ok(TxnOutcome::Undecided);
                }
            }
        }
    }
}

/// The read pushes a decision that is being made above its timestamp (rule 58). A decision is deleted only when no intent is left.
async fn read_decision(request: &Evaluation<'_>, anchor: &Key) -> KvResult<TxnOutcome> {
    let (at, bytes_max) = (request.fresh_timestamp().await?.first, request.shared.env.knobs().scan_page_bytes);
    let reads = vec![ReadOp::Get { key: anchor.clone(), program: None }];
    let read = RangeBody::Read(ReadRequest { at, txn: None, reads, lock: None, bytes_max, layer: None });
    let row = match ask(request, anchor, read).await? {
        RangeReply::Read(mut reply) => reply.results.pop().and_then(|mut result| result.rows.pop()),
        other => return Err(unexpected(&other)),
    };
    let Some(row) = row else { return Ok(TxnOutcome::Prepared { undecided_at: at }) };
    let in_other_range = |error: KvError| KvError::Unavailable { range: request.replica.range, why: error.to_string() };
    let is_committed = PreparedTxn::from_row(&row.value).map_err(in_other_range)?.is_committed;
    Ok(if is_committed { TxnOutcome::Committed(row.at) } else { TxnOutcome::Aborted })
}

async fn ask_record(request: &Evaluation<'_>, txn: TxnId, anchor: &Key, op: RecordOp) -> KvResult<TxnRecord> {
    let body = RangeBody::Record(RecordRequest { txn, anchor: anchor.clone(), op });
    match ask(request, anchor, body).await? {
        RangeReply::Record(record) => Ok(record),
        other => Err(unexpected(&other)),
    }
}

/// True if all staged intents exist. Each range fences an absent key before it responds (rule 1).
async fn all_present(request: &Evaluation<'_>, txn: TxnId, at: Timestamp, keys: &[Key]) -> KvResult<bool> {
    let checks = keys.iter().map(|key| async move {
        let check = CheckKeysRequest { txn, at, keys: vec![key.clone()] };
        match ask(request, key, RangeBody::CheckKeys(check)).await {
            Ok(RangeReply::Checked(CheckKeysReply::AllPresent | CheckKeysReply::Committed { .. })) => Ok(true),
            Ok(RangeReply::Checked(CheckKeysReply::Absent { .. })) => Ok(false),
            // The leader has no trace of the transaction, and may have collected a version. A version exists only after
            // the record says Committed (rule 2), and then our verdict has no effect, since it requires a Staging
            // record. A delayed write cannot land below the threshold either.
            Err(KvError::BelowGcThreshold { .. }) => {
                probe!("recovered_below_gc_threshold");
                Ok(false)
            }
            Ok(other) => Err(unexpected(&other)),
            Err(error) => Err(error),
        }
    });
    let responses: Vec<KvResult<bool>> = join_all(checks).await;
    // One absent key decides, whatever the other results are.
    if responses.iter().any(|response| matches!(response, Ok(false))) {
        return Ok(false);
    }
    responses.into_iter().collect::<KvResult<Vec<bool>>>().map(|_| true)
}

async fn ask(request: &Evaluation<'_>, key: &Key, body: RangeBody) -> KvResult<RangeReply> {
    let Some(cluster) = request.shared.cluster.get() else {
        return Err(KvError::Unavailable {
            range: request.replica.range,
            why: "this node is still starting".to_owned(),
        });
    };
    let range = request.replica.range;
    cluster.ask(key.clone(), body).await.map_err(|error| match error {
        // The damage is in another range, so this replica must not be quarantined.
        KvError::Corrupt { what } => KvError::Unavailable { range, why: what },
        other => other,
    })
}

/// Resolves the transaction's intents from `key` to `until`. The others are left to its coordinator or to other
/// readers.
async fn clean(
    request: &Evaluation<'_>,
    key: &Key,
    until: &Key,
    txn: TxnId,
    commit_at: Option<Timestamp>,
) -> KvResult<()> {
    let mut keys = request.replica.intents.of_txn(&Span::new(key.clone(), until.clone()), txn, RESOLVE_BATCH_MAX);
    keys.retain(|key| request.replica.contains(key));
    let resolve = ResolveRequest { txn, commit_at, keys: ResolveKeys::These(keys) };
    super::resolve::resolve(request, resolve, Urgency::Now).await
}

fn unexpected(reply: &RangeReply) -> KvError {
    KvError::NotSupported { what: format!("unexpected response: {reply:?}") }
}
