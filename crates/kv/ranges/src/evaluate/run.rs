//! The writes of large commits, which arrive as sorted runs (rules 48 and 49).
//!
//! A run is in flight over its whole span, from its first key to its last. So it needs no work for each key in the lock
//! table, the intent index or the list of in-flight writes.

use std::pin::pin;

use bytes::Bytes;
use env::{hesitate, probe};
use keyspace::branch::INHERITED;
use keyspace::{Block, BlockBuilder, PackedWrite, Timestamp, TxnId};
use mvcc::Intent;
use rpc::range::{IngestRequest, PrewriteRunRequest, RunOutcome};
use rpc::{KvError, KvResult};
use storage::{Batch, Snapshot};

use super::{Evaluation, engine_error};
use crate::format::command::{Body, Run};
use crate::input::Input;
use crate::proposal::{Held, PreparedRun};
use crate::replica::in_flight::InFlightWrite;
use crate::replica::leadership::Ticket;

/// How often a prewrite waits for other writers in its span before it is declined.
const WAITS_MAX: u32 = 3;

/// Writes the versions of a run. Their span is unreachable, so they conflict with no lock and no read.
pub async fn ingest(request: &Evaluation<'_>, IngestRequest { at, run, is_inherited }: IngestRequest) -> KvResult<()> {
    let (rows, writer) = (decode(run)?, TxnId::from(at));
    let (first, last) = (rows.first_key(), rows.last_key());
    // Garbage collection must not run while inherited rows are in flight. The lock is taken first, so writers do not
    // wait for it.
    let _no_removal = if is_inherited { Some(request.replica.counting.lock().await) } else { None };
    loop {
        let ticket = request.admit().await?;
        request.check_span_inside(&rows.span())?;
        let in_flight_write = match request.replica.in_flight.register_span(writer, at, &first, &last) {
            Ok(in_flight_write) => in_flight_write,
            Err(waiting) => {
                request.await_writer(waiting).await;
                continue;
            }
        };
        if is_inherited {
            return Box::pin(copy_inherited(request, &ticket, at, rows, in_flight_write)).await;
        }
        let is_repeated = mvcc::version_by_writer(&request.latest(), &first, writer).map_err(engine_error)?.is_some();
        request.replica.check_gc_threshold(at)?;
        if is_repeated {
            return Ok(());
        }
        check_disk_space(request, &rows)?;
        probe!("run_ingested");
        let run = Run { at, writer, rows, resolves_intent: false };
        return propose_run(request, &ticket, run, holding(in_flight_write)).await;
    }
}

/// Writes inherited rows below all versions of their keys. Deletions are kept until the GC threshold has passed `linked_at`, so a
/// delayed request cannot bring a row back.
async fn copy_inherited(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    linked_at: Timestamp,
    rows: Block,
    in_flight_write: InFlightWrite,
) -> KvResult<()> {
    let snapshot = request.shared.engine.snapshot();
    let rows = request.shared.env.blocking(move || uncopied(&*snapshot, rows)).await.map_err(engine_error)?;
    request.replica.check_gc_threshold(linked_at)?;
    let Some(rows) = rows else { return Ok(()) };
    check_disk_space(request, &rows)?;
    probe!("inherited_rows_copied");
    let run = Run { at: INHERITED, writer: INHERITED.into(), rows, resolves_intent: false };
    propose_run(request, ticket, run, holding(in_flight_write)).await
}

/// A job that is resumed divides the rows differently, and no version may count twice in the size of the range.
fn uncopied(snapshot: &dyn Snapshot, rows: Block) -> storage::Result<Option<Block>> {
    if mvcc::is_vacant(snapshot, &rows.first_key(), &rows.last_key())? {
        return Ok(Some(rows));
    }
    let mut rest = BlockBuilder::with_capacity(rows.bytes().len());
    for (key, write) in rows.entries().iter() {
        if mvcc::head_at(snapshot, key, INHERITED)?.is_none() {
            rest.push(key, |out| out.extend_from_slice(write));
        }
    }
    Ok(rest.finish())
}

/// Stores a run as one intent, unless there is any sign of a conflict.
pub async fn prewrite(request: &Evaluation<'_>, prewrite: PrewriteRunRequest) -> KvResult<RunOutcome> {
    let PrewriteRunRequest { txn, at, attempt, .. } = prewrite;
    let rows = decode(prewrite.run.clone())?;
    let (first, last, replica) = (rows.first_key(), rows.last_key(), &request.replica);
    for _ in 0..=WAITS_MAX {
        let ticket = request.admit().await?;
        request.check_span_inside(&rows.span())?;
        hesitate!(&request.shared.env, "hesitated_before_registering", 0.01);
        let in_flight_write = match replica.in_flight.register_span(txn, at, &first, &last) {
            Ok(in_flight_write) => in_flight_write,
            Err(waiting) => {
                request.await_writer(waiting).await;
                continue;
            }
        };
        if replica.intents.run_at(&first).is_some_and(|run| run.txn == txn && run.last == last) {
            // The outcome of the earlier copy of this request is not known.
            return Ok(RunOutcome::Pushed);
        }
        if !is_uncontended(request, &prewrite, &rows).await? {
            break;
        }
        check_disk_space(request, &rows)?;
        request.enter_undated_reads(rows.keys(), at);
        let is_pushed = replica.cache.obstructs_run(&rows, at, txn);
        let changes_key = writes(&rows).any(|write| write.changes_key || write.value.is_none());
        let (anchor, value, run_last) = (prewrite.anchor, Some(prewrite.run), Some(last));
        let mut batch = Batch::new();
        mvcc::put_intent(
            &mut batch,
            &first,
            &Intent { txn, at, anchor, attempt, sequence: 0, value, changes_key, run_last, lock: None },
        );
        request.propose(&ticket, batch, holding(in_flight_write)).await?;
        probe!("run_prewritten");
        return Ok(if is_pushed { RunOutcome::Pushed } else { RunOutcome::Accepted });
    }
    probe!("run_declined");
    Ok(RunOutcome::Declined)
}

/// True if the run, which is in flight, meets no intent, no foreign lock and no new version, and has kept its locks.
async fn is_uncontended(request: &Evaluation<'_>, prewrite: &PrewriteRunRequest, rows: &Block) -> KvResult<bool> {
    let (replica, span) = (&request.replica, rows.span());
    if replica.intents.foreign_in(&span, Timestamp::MAX, None, &[]).is_some()
        || replica.intents.foreign_lock_in(&span, prewrite.txn, keyspace::LockMode::Update).is_some()
        || !replica.locks.may_write_run(prewrite.txn, request.from, prewrite.lock_table, rows)
    {
        return Ok(false);
    }
    // A version at `at` itself is the transaction's own, which means that this request is a delayed copy.
    let since = prewrite.unchanged_since.min(prewrite.at.before());
    let is_unchanged = matches!(replica.recent_writes.changed_in(&[span], since, Timestamp::MAX), Some(None));
    let is_admitted = is_unchanged && !writes(rows).any(|write| write.must_be_absent) || {
        let (snapshot, rows) = (request.shared.engine.snapshot(), rows.clone());
        request.shared.env.blocking(move || mvcc::admits_run(&*snapshot, &rows, since)).await.map_err(engine_error)?
    };
    Ok(is_admitted && replica.check_gc_threshold(prewrite.txn.start()).is_ok())
}

/// Proposes the versions of a run, and waits until they are applied. The entry only names a run that an intent holds.
pub(super) async fn propose_run(request: &Evaluation<'_>, ticket: &Ticket, run: Run, held: Held) -> KvResult<()> {
    let shared = request.shared;
    hesitate!(&shared.env, "hesitated_before_proposing", 0.002);
    let pending = Some(request.replica.empty_spans.begin_run(run.rows.clone()));
    let (term, epoch, engine) = (ticket.term, ticket.epoch, shared.engine.clone());
    let permit = shared.admission.may_prepare_run();
    let (bytes, is_named) = (run.rows.bytes().len(), run.resolves_intent);
    if is_named {
        probe!("run_resolved_by_name");
    }
    let encode = move || {
        let prepared = permit.map(|permit| {
            let versions = engine.prepare(mvcc::run_versions(&run.rows, run.at, run.writer));
            Box::new(PreparedRun { run: run.clone(), versions, _permit: permit })
        });
        let body = match is_named {
            true => Body::NamedRun { at: run.at, writer: run.writer, first: run.rows.first_key() },
            false => Body::Run(run),
        };
        (body.encode(term, epoch), prepared)
    };
    let (encoded, prepared) = shared.env.blocking(encode).await;
    let held = Held { pending, prepared, ..held };
    request.when_admitted(bytes, pin!(request.send_proposal(ticket, encoded, held, Input::propose))).await
}

pub(super) fn holding(in_flight_write: InFlightWrite) -> Held {
    Held { in_flight_write: Some(in_flight_write), ..Held::default() }
}

fn decode(run: Bytes) -> KvResult<Block> {
    Block::decode(run).ok_or_else(|| KvError::NotSupported { what: "a run that cannot be read".to_owned() })
}

fn writes(rows: &Block) -> impl Iterator<Item = PackedWrite<'_>> {
    rows.entries().iter().map(|(_, write)| PackedWrite::decode(write))
}

/// Deletions are accepted on a full disk.
fn check_disk_space(request: &Evaluation<'_>, rows: &Block) -> KvResult<()> {
    match request.shared.disk_space.refusal(&request.replica.descriptor()) {
        Some(why) if writes(rows).any(|write| write.value.is_some()) => Err(KvError::DiskFull { why }),
        _ => Ok(()),
    }
}
