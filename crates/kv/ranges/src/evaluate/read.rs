//! Gets and scans at one timestamp, with or without locks (rules 12, 17, 20 and 23).
//! The order of the steps is that of `fence.rs`.

use env::{Mono, probe};
use keyspace::{Span, SpanSet, Timestamp, TxnId};
use mvcc::{Limits, Row, Visit};
use rpc::range::{LockSpec, LockTableId, LockWait, ReadOp, ReadReply, ReadRequest, ScanOp, Waits};
use rpc::{KvError, KvResult};
use storage::Snapshot;

use super::committed_runs::CommittedRuns;
use super::fence::Covered;
use super::lock::BRIEF_WAIT;
use super::locking_read::Locking;
use super::page::{
    KnownIntents, Narrowed, Page, ROW_OVERHEAD, RowFilter, RowFilters, VISITED_BYTES_MAX, VisibleIntent, direction,
    scan_occupied,
};
use super::prefetch::prefetch;
use super::recovery::Purpose;
use super::resolve::resolve_in_background;
use super::{Evaluation, Obstacle, layer};
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;

/// A scan with a row limit up to this is narrowed. A larger limit is just the page size of a long scan.
const NARROWED_ROWS_MAX: u64 = 256;
/// Among this many reads, the scans of one key prefix are not narrowed. They are short, and that would double their cost.
const LOOKUPS_MIN: usize = 16;
/// Intents in the span of one page. The work for a page then does not grow with the size of an unresolved transaction.
const PAGE_INTENTS_MAX: usize = 4000;

pub async fn read(request: &Evaluation<'_>, read: ReadRequest) -> KvResult<ReadReply> {
    if read.lock.is_some() && read.txn.is_none() {
        return Err(KvError::NotSupported { what: "a lock without a transaction".to_owned() });
    }
    let mut programs = RowFilters::of(&read.reads)?;
    let mut waited = false;
    let mut waits = Waits::default();
    let (mut passed_over, env) = (Vec::new(), &request.shared.env);
    let at_once = env.now() + BRIEF_WAIT;
    loop {
        let ticket = request.admit().await?;
        prefetch(request, &read).await;
        let mut reads = within_range(request, &ticket, &read, &mut programs)?;
        // Taken before the first lock, so that the commit notices if the table is lost meanwhile.
        let lock_table =
            read.lock.and(read.txn).map_or(LockTableId::NONE, |txn| within_table(request, txn, &mut reads));
        let runs = match read.lock.is_none() && request.replica.intents.has_runs() {
            true => Box::pin(CommittedRuns::load(request, &read, &mut reads)).await?,
            false => CommittedRuns::default(),
        };
        let fenced = request.fence(
            Read { at: read.at, reader: read.txn },
            reads.iter().map(|read| Covered::Span(&read.span)),
            || look(request, &read, &reads, &runs, &passed_over),
        );
        match fenced {
            Err(obstacle) => {
                let began = env.now();
                passed_over.extend(wait_out(request, &read, *obstacle, at_once).await?);
                waits.writers += env.now().since(began);
            }
            Ok((fenced, intents)) => {
                let mut results = Page::read_fenced(&fenced, &ticket, &read, intents, &reads, &mut programs)?;
                let mut newer = None;
                if let (Some(lock), Some(txn)) = (read.lock, read.txn) {
                    let mut locking = Locking::new(request, &read, lock, txn);
                    locking.lock_all(&reads, &mut results).await?;
                    waited |= locking.waited;
                    waits += locking.waits;
                    newer = locking.newer;
                }
                let overwritten_at = layer::overwritten_at(request, read.layer.as_deref(), read.at)?;
                if fenced.confirm(&ticket, read.oldest()).await? {
                    return Ok(ReadReply { results, newer, waited, waits, lock_table, overwritten_at });
                }
                probe!("read_reevaluated");
            }
        }
    }
}

/// Waits until the obstacle is gone. A non-blocking lock request waits only until `until` for an intent, whose
/// coordinator may have died. NOWAIT then fails, and SKIP LOCKED returns the transaction whose rows are to be skipped.
async fn wait_out(
    request: &Evaluation<'_>,
    read: &ReadRequest,
    obstacle: Obstacle,
    until: Mono,
) -> KvResult<Option<TxnId>> {
    let (key, holder) = match (&obstacle, read.lock) {
        (
            Obstacle::Intent { key, intent, .. },
            Some(LockSpec { wait: LockWait::NoWait | LockWait::SkipLocked, .. }),
        ) => (key.clone(), intent.txn),
        (_, None) => return request.wait_out_for(Purpose::ReadThrough, obstacle, read.txn).await.map(|()| None),
        _ => return request.wait_out(obstacle, read.txn).await.map(|()| None),
    };
    let env = &request.shared.env;
    match env.timeout(until.since(env.now()), request.wait_out(obstacle, read.txn)).await {
        Some(outcome) => outcome.map(|()| None),
        None if read.lock.is_some_and(|lock| lock.wait == LockWait::SkipLocked) => {
            probe!("passed_over_an_undecided_transaction");
            Ok(Some(holder))
        }
        None => Err(KvError::LockNotAvailable { key, holder, timed_out: false }),
    }
}

/// Checks that the reads are within the range. A scan with a row limit is narrowed to where it will end, so that it
/// does not raise the timestamp cache over keys that it never reads. The reads beyond the limit on that work are left out.
fn within_range<'r>(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    read: &'r ReadRequest,
    programs: &mut RowFilters,
) -> KvResult<Vec<Narrowed<'r>>> {
    let descriptor = request.replica.descriptor();
    let mut reads = Vec::with_capacity(read.reads.len());
    let (mut visited, skips_locked) = (0, read.lock.is_some_and(|lock| lock.wait == LockWait::SkipLocked));
    // Nothing is written at the timestamp of a base any more.
    let reads_base = layer::reads_base(read);
    let is_narrowed = |scan: &ScanOp| {
        let is_one_of_many_lookups = read.reads.len() >= LOOKUPS_MIN && scan.span.end == scan.span.start.prefix_end();
        is_short(scan) && !skips_locked && !is_one_of_many_lookups && !reads_base
    };
    for (position, op) in read.reads.iter().enumerate() {
        if visited >= VISITED_BYTES_MAX {
            break;
        }
        if !is_within(op, &descriptor.spans) {
            return Err(request.stale_epoch());
        }
        let span = match op {
            ReadOp::Scan(scan) => {
                let narrowing = is_narrowed(scan).then_some(programs.at(position));
                span_of_page(request, ticket, scan, read.at, read.bytes_max, narrowing, &mut visited)?
            }
            ReadOp::Get { .. } | ReadOp::Writer { .. } => span_of(op),
        };
        reads.push(Narrowed { op, span });
    }
    Ok(reads)
}

/// Returns the id of the lock table for the response. After a merge a transaction may have several, and the reads under the others
/// are left to later requests.
fn within_table(request: &Evaluation<'_>, txn: TxnId, reads: &mut Vec<Narrowed<'_>>) -> LockTableId {
    let ids = request.replica.locks.table_ids(txn);
    for Narrowed { op, span } in reads.iter_mut() {
        if let ReadOp::Scan(scan) = op {
            *span = ids.limit_span(std::mem::take(span), scan.reverse);
        }
    }
    let table = reads.first().map_or(ids.current, |read| ids.at(&read.span.start));
    let count = reads.iter().take_while(|read| ids.at(&read.span.start) == table).count();
    reads.truncate(count);
    table
}

pub fn is_within(op: &ReadOp, spans: &SpanSet) -> bool {
    match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => spans.contains(key),
        ReadOp::Scan(scan) => scan.span.is_empty() || spans.contains_span(&scan.span),
    }
}

pub fn span_of(op: &ReadOp) -> Span {
    match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => Span::point(key.clone()),
        ReadOp::Scan(scan) => scan.span.clone(),
    }
}

/// True if the scan's row limit is low enough for [narrowing](span_of_page).
pub fn is_short(scan: &ScanOp) -> bool {
    (1..=NARROWED_ROWS_MAX).contains(&scan.rows_max)
}

/// The part of a scan's span that its page may visit. With `narrowing`, that ends with the last of the rows that pass this filter.
pub fn span_of_page(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    scan: &ScanOp,
    at: Timestamp,
    bytes_max: usize,
    narrowing: Option<&mut RowFilter>,
    all_visited: &mut usize,
) -> KvResult<Span> {
    let span = match narrowing {
        Some(program) => narrow(request, ticket, scan, at, bytes_max, program, all_visited)?,
        None => scan.span.clone(),
    };
    Ok(request.replica.intents.limit_span(span, scan.reverse, PAGE_INTENTS_MAX))
}

/// Estimates where a scan or its page will end. The rows are read again for the response, within these bounds.
fn narrow(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    scan: &ScanOp,
    at: Timestamp,
    bytes_max: usize,
    program: &mut RowFilter,
    all_visited: &mut usize,
) -> KvResult<Span> {
    let empty = request.replica.empty_spans.view(ticket);
    let limits = Limits { rows: scan.rows_max, bytes: bytes_max };
    let mut visited = 0;
    let visit = |row: Row<'_>| {
        *all_visited += row.key.len() + row.value.len() + ROW_OVERHEAD;
        if !program.is_present() {
            return Ok(Visit::Take { bytes: row.key.len() + row.value.len() + ROW_OVERHEAD });
        }
        if visited >= VISITED_BYTES_MAX {
            return Ok(Visit::StopBefore);
        }
        visited += row.key.len() + row.value.len() + ROW_OVERHEAD;
        // An error is reported when the row is read for the response.
        match program.pass(row.key, row.value) {
            Ok(Some(value)) => Ok(Visit::Take { bytes: row.key.len() + value.len() + ROW_OVERHEAD }),
            Ok(None) | Err(_) => Ok(Visit::Drop),
        }
    };
    let rest = scan_occupied(&empty, &request.latest(), &scan.span, at, direction(scan), limits, visit)?;
    Ok(match rest {
        None => scan.span.clone(),
        Some(rest) if scan.reverse => Span::new(rest.end, scan.span.end.clone()),
        Some(rest) => Span::new(scan.span.start.clone(), rest.start),
    })
}

/// Returns the first writer that the read must wait for, or else the intents that it can deal with by itself.
fn look(
    request: &Evaluation<'_>,
    read: &ReadRequest,
    reads: &[Narrowed<'_>],
    runs: &CommittedRuns,
    passed_over: &[TxnId],
) -> Result<KnownIntents, Box<Obstacle>> {
    let (index, mut known) = (&request.replica.intents, KnownIntents::default());
    let mut ignored = passed_over.to_vec();
    let mut committed = Vec::new();
    for Narrowed { span, .. } in reads {
        while let Some(mut obstacle) = request.obstacle_besides(span, read.at, read.txn, &ignored) {
            let Obstacle::Intent { intent, until, .. } = &mut obstacle else { return Err(Box::new(obstacle)) };
            let Some(at) = request.shared.committed.at(intent.txn).filter(|_| read.lock.is_none()) else {
                // If the intents are resolved, one log entry does that for all keys of the request.
                *until = reads.iter().map(|read| &read.span.end).max().unwrap_or(until).clone();
                return Err(Box::new(obstacle));
            };
            ignored.push(intent.txn);
            committed.push((intent.txn, at));
            resolve_in_background(request, intent.txn, at);
        }
        for txn in passed_over {
            known.skipped.extend(index.of_txn(span, *txn, usize::MAX));
        }
        // Runs come before single intents, because one may be expanded meanwhile.
        for (txn, at) in committed.iter().filter(|(_, at)| *at <= read.at) {
            for (run, intent) in index.runs_in(span).into_iter().filter(|(run, _)| run.txn == *txn) {
                let Some(rows) = runs.rows_of(&run) else {
                    let (key, until) = (run.first.max(span.start.clone()), span.end.clone());
                    return Err(Box::new(Obstacle::Intent { key, intent, until }));
                };
                known.add_run(rows, span, *txn, *at);
            }
        }
        // The reader's own intents are visible at any timestamp.
        let own = read.txn.map(|txn| (txn, txn.start()));
        for (txn, at) in committed.iter().copied().filter(|(_, at)| *at <= read.at).chain(own) {
            known.visible.extend(
                index
                    .of_txn(span, txn, usize::MAX)
                    .into_iter()
                    .map(|key| (key, VisibleIntent { writer: txn, at, packed: None })),
            );
        }
    }
    Ok(known)
}

/// Reads at any replica (`follower.rs`, `peek.rs`), with neither the timestamp cache nor any wait.
pub fn read_final(
    request: &Evaluation<'_>,
    read: &ReadRequest,
    snapshot: &dyn Snapshot,
    intents: KnownIntents,
) -> KvResult<ReadReply> {
    let mut programs = RowFilters::of(&read.reads)?;
    let reads: Vec<Narrowed<'_>> = read.reads.iter().map(|op| Narrowed { op, span: span_of(op) }).collect();
    let results = Page::read_closed(request, snapshot, read, intents, &reads, &mut programs)?;
    Ok(ReadReply { results, ..ReadReply::default() })
}
