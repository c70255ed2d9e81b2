//! Garbage collection of versions and transaction records (protocol.md, rule 16).
//!
//! The caller supplies the GC threshold, which is below every timestamp that may still be read. It goes through the log
//! first, so that every replica rejects requests below it. Versions are then removed by ordinary commands, which keeps
//! the replicas identical.
//!
//! A transaction that began at or below the threshold can no longer commit, so its record is removed too once no intent
//! needs it. If its coordinator has died, the caller finishes it first ([`abandoned`]).

use std::sync::Arc;

use bytes::Bytes;
use env::Priority;
use keyspace::{Key, Span, SpanSet, Timestamp, TxnId};
use mvcc::{Pins, Record};
use rpc::{KvError, KvResult};
use storage::{Batch, Operation, Snapshot};

use super::{Evaluation, engine_error, record, recovery, size};
use crate::format::command::{Body, MetadataChange};
use crate::input::Input;
use crate::proposal::Held;
use crate::replica::leadership::Ticket;

/// The most versions that one command removes, and the most entries that are visited for it.
pub const VERSIONS_PER_COMMAND: u64 = 2_000;
const VISITED_PER_COMMAND: u64 = 50_000;
const RECORDS_PER_COMMAND: usize = 10_000;

/// The most abandoned transactions that one pass finishes. Each costs a request to every range.
const ABANDONED_PER_PASS: usize = 64;

/// The metadata key under which a leader leaves the result of its last pass.
pub const LAST_PASS: &[u8] = b"collected";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Collected {
    pub versions: u64,
    pub records: u64,
    pub left: Forecast,
}

/// A decided transaction whose coordinator has not resolved its intents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Abandoned {
    pub txn: TxnId,
    pub anchor: Key,
    /// `None` if it is aborted.
    pub commit_at: Option<Timestamp>,
}

/// The versions and records of a range that become garbage as the GC threshold rises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The threshold at which the first becomes garbage.
    pub first: Option<Timestamp>,
    /// The threshold at which the last version does.
    pub last: Timestamp,
    pub versions: u64,
}

impl Forecast {
    /// About how many versions are garbage at `threshold`, if they were written at a steady rate. `None` if nothing is.
    pub fn garbage_at(&self, threshold: Timestamp) -> Option<u64> {
        let first = self.first.filter(|first| *first <= threshold)?;
        if threshold >= self.last {
            return Some(self.versions);
        }
        Some((self.versions as f64 * (threshold.0 - first.0) as f64 / (self.last.0 - first.0) as f64) as u64)
    }

    fn add(&mut self, found: &mvcc::Collected) {
        self.begins_at(found.next_threshold);
        self.last = self.last.max(found.last_threshold);
        self.versions += found.future_versions;
    }

    fn begins_at(&mut self, threshold: Option<Timestamp>) {
        self.first = self.first.into_iter().chain(threshold).min();
    }
}

/// The future garbage of the range, or `None` if it has some at `threshold`. It writes nothing, so a sleeping range stays
/// asleep.
pub async fn forecast(request: &Evaluation<'_>, threshold: Timestamp, pins: &Arc<Pins>) -> KvResult<Option<Forecast>> {
    let (spans, mut forecast) = (request.replica.descriptor().spans.clone(), Forecast::default());
    for span in &spans {
        let mut left = Some(span.clone());
        while let Some(todo) = left {
            let (snapshot, pins) = (request.shared.engine.snapshot(), pins.clone());
            let search = move || mvcc::collect_versions(&*snapshot, &todo, threshold, &pins, 1, VISITED_PER_COMMAND);
            let found = request.shared.env.blocking_at(Priority::Background, search).await.map_err(engine_error)?;
            if found.versions > 0 {
                return Ok(None);
            }
            forecast.add(&found);
            left = found.resume;
        }
    }
    let mut chunks = RecordChunks::new(spans, threshold);
    while let Some(found) = chunks.next_chunk(request)? {
        if !found.batch.is_empty() {
            return Ok(None);
        }
        forecast.begins_at(found.next_threshold);
    }
    Ok(Some(forecast))
}

/// Visits the records of a range in chunks, each from a snapshot of its own.
struct RecordChunks {
    spans: SpanSet,
    threshold: Timestamp,
    /// The position of the current span, and the key at which it is resumed.
    position: usize,
    resume: Option<Vec<u8>>,
}

impl RecordChunks {
    fn new(spans: SpanSet, threshold: Timestamp) -> RecordChunks {
        RecordChunks { spans, threshold, position: 0, resume: None }
    }

    fn next_chunk(&mut self, request: &Evaluation<'_>) -> KvResult<Option<mvcc::CollectedRecords>> {
        let Some(span) = self.spans.as_slice().get(self.position) else { return Ok(None) };
        let (snapshot, from) = (request.shared.engine.snapshot(), self.resume.as_deref().unwrap_or(&span.start[..]));
        let found = mvcc::collect_records(&*snapshot, span, from, self.threshold, RECORDS_PER_COMMAND);
        let mut found = found.map_err(engine_error)?;
        self.resume = found.resume.take();
        self.position += usize::from(self.resume.is_none());
        Ok(Some(found))
    }
}

/// Raises the GC threshold and removes the garbage below it.
pub async fn collect_garbage(request: &Evaluation<'_>, threshold: Timestamp, pins: &Arc<Pins>) -> KvResult<Collected> {
    let ticket = request.admit().await?;
    raise_gc_threshold(request, &ticket, threshold).await?;
    let (spans, mut collected) = (request.replica.descriptor().spans.clone(), Collected::default());
    for span in &spans {
        let mut left = Some(span.clone());
        while let Some(span) = left {
            left = collect_some(request, &ticket, &span, threshold, pins.clone(), &mut collected).await?;
        }
    }
    let mut chunks = RecordChunks::new(spans, threshold);
    while let Some(found) = chunks.next_chunk(request)? {
        collected.left.begins_at(found.next_threshold);
        collected.records += found.batch.operations().len() as u64;
        propose(request, &ticket, found.batch).await?;
    }
    if collected.records > 0 {
        env::probe!("records_collected");
    }
    Ok(collected)
}

/// Some of the transactions at or below `threshold` whose records cannot be collected yet. It recovers the undecided ones.
pub async fn abandoned(request: &Evaluation<'_>, threshold: Timestamp) -> KvResult<Vec<Abandoned>> {
    let mut chunks = RecordChunks::new(request.replica.descriptor().spans.clone(), threshold);
    let mut unfinished = Vec::new();
    while unfinished.len() < ABANDONED_PER_PASS
        && let Some(found) = chunks.next_chunk(request)?
    {
        unfinished.extend(found.abandoned);
    }
    unfinished.truncate(ABANDONED_PER_PASS);
    let recoveries = unfinished.iter().map(|(anchor, txn)| recovery::recover_if_expired(request, *txn, anchor));
    futures::future::try_join_all(recoveries).await?;
    let mut decided = Vec::new();
    for (anchor, txn) in unfinished {
        // Intents are resolved only after the record has the decision (rule 2).
        let commit_at = match record::read(request, txn, &anchor)? {
            Some(Record::Committed { at, resolved: false }) => Some(at),
            Some(Record::Aborted) => None,
            _ => continue,
        };
        decided.push(Abandoned { txn, anchor, commit_at });
    }
    Ok(decided)
}

/// Replicates the GC threshold. Every later writer sees it, under any leader.
pub async fn raise_gc_threshold(request: &Evaluation<'_>, ticket: &Ticket, threshold: Timestamp) -> KvResult<()> {
    if request.replica.gc_threshold() >= threshold {
        return Ok(());
    }
    let encoded = Body::GcThreshold(threshold).encode(ticket.term, ticket.epoch);
    request.send_proposal(ticket, encoded, Held::default(), Input::propose).await
}

/// See [`AdminRequest::RaiseGcThreshold`](rpc::range::AdminRequest::RaiseGcThreshold).
pub async fn raise_within(request: &Evaluation<'_>, within: &Span, threshold: Timestamp) -> KvResult<()> {
    let ticket = request.admit().await?;
    // The command is a no-op if the span changes after the ticket was issued.
    if request.replica.merging().is_some() || !within.contains_span(&request.replica.descriptor().spans.hull()) {
        return Err(KvError::Refused { why: "the range may have keys with a lower GC threshold".to_owned() });
    }
    raise_gc_threshold(request, &ticket, threshold).await
}

/// True if at least `versions` or `bytes` of a span are garbage at `threshold`.
pub async fn exceeds(
    request: &Evaluation<'_>,
    span: Span,
    threshold: Timestamp,
    pins: &Arc<Pins>,
    versions: u64,
    bytes: u64,
) -> KvResult<bool> {
    let (mut found_versions, mut found_bytes, mut left) = (0, 0, Some(span));
    while found_versions < versions && found_bytes < bytes {
        let Some(todo) = left else { return Ok(false) };
        let (snapshot, pins) = (request.shared.engine.snapshot(), pins.clone());
        let search = move || mvcc::collect_versions(&*snapshot, &todo, threshold, &pins, versions, VISITED_PER_COMMAND);
        let found = request.shared.env.blocking_at(Priority::Background, search).await.map_err(engine_error)?;
        // The batch is full of long keys. The next chunk would begin at the same key, and count its versions again.
        if found.is_full() {
            break;
        }
        (found_versions, found_bytes, left) =
            (found_versions + found.versions, found_bytes + found.value_bytes, found.resume);
    }
    Ok(true)
}

pub async fn store_pass(request: &Evaluation<'_>, pass: Bytes) -> KvResult<()> {
    let ticket = request.admit().await?;
    let body = Body::Metadata { name: Bytes::from_static(LAST_PASS), change: MetadataChange::Put(pass) };
    request.send_proposal(&ticket, body.encode(ticket.term, ticket.epoch), Held::default(), Input::propose).await
}

async fn collect_some(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    span: &Span,
    threshold: Timestamp,
    pins: Arc<Pins>,
    collected: &mut Collected,
) -> KvResult<Option<Span>> {
    let (span, kept) = (span.clone(), pins.clone());
    let search = move |engine: &dyn Snapshot| {
        mvcc::collect_versions(engine, &span, threshold, &kept, VERSIONS_PER_COMMAND, VISITED_PER_COMMAND)
    };
    let found = remove(request, ticket, Priority::Background, search).await?;
    collected.versions += found.versions;
    collected.left.add(&found);
    if found.versions > 0 {
        env::probe!("versions_collected");
    }
    let mut stopped_at = found.stopped_at;
    while let Some(version) = stopped_at {
        let kept = pins.clone();
        let search = move |engine: &dyn Snapshot| mvcc::collect_replaced(engine, version, &kept, VERSIONS_PER_COMMAND);
        let older = remove(request, ticket, Priority::Background, search).await?;
        collected.versions += older.versions;
        stopped_at = older.stopped_at;
    }
    Ok(found.resume)
}

/// Removes the versions that `search` finds. Calls are serialized, so that no version is subtracted from the range's
/// size twice.
pub async fn remove(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    priority: Priority,
    search: impl FnOnce(&dyn Snapshot) -> storage::Result<mvcc::Collected> + Send + 'static,
) -> KvResult<mvcc::Collected> {
    let _one_difference_at_a_time = request.replica.counting.lock().await;
    let snapshot = request.shared.engine.snapshot();
    let mut found = request.shared.env.blocking_at(priority, move || search(&*snapshot)).await.map_err(engine_error)?;
    if found.versions > 0 {
        let batch = std::mem::take(&mut found.batch);
        // Replicas subtract the versions that a command deletes one by one. The correction covers the others.
        let named = batch.operations().iter().filter(|operation| matches!(operation, Operation::Delete { .. })).count();
        let correction = size::note_removed(request, ticket, found.value_bytes, found.versions - named as u64);
        // Both entries share one round of replication.
        let (removed, corrected) = futures::future::join(propose(request, ticket, batch), correction).await;
        removed.and(corrected)?;
    }
    Ok(found)
}

async fn propose(request: &Evaluation<'_>, ticket: &Ticket, batch: Batch) -> KvResult<()> {
    if batch.is_empty() { Ok(()) } else { request.propose(ticket, batch, Held::default()).await }
}
