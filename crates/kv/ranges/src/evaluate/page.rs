//! Fills the response to a read from a snapshot of the engine, once no conflicting writer is left.

mod blocks;
mod decode;
mod fragment;
mod invariants;
mod layers;
mod row_filter;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use columnar::BlockPage;
use env::probe;
use keyspace::{Block, Key, PackedWrite, Span, Timestamp, TxnId};
use mvcc::{Direction, Limits, Row, Version, Visit};
use rpc::local::{LocalPage, LocalScan};
use rpc::range::{KeyValue, LockSpec, LockWait, ReadOp, ReadRequest, ReadResult, ScanOp};
use rpc::{KvError, KvResult};
use storage::Snapshot;

use self::decode::malformed;
pub use self::row_filter::{RowFilter, RowFilters, evaluation_error};
use super::fence::Fenced;
use super::{Evaluation, engine_error, layer};
use crate::replica::empty_spans::View;
use crate::replica::leadership::Ticket;

/// The intents that a reader does not wait for.
#[derive(Default)]
pub struct KnownIntents {
    /// Intents that the reader sees as versions: its own, and those of committed
    /// transactions. The snapshot has either the intent or the version that it became.
    pub visible: BTreeMap<Key, VisibleIntent>,
    /// Undecided intents that `SKIP LOCKED` passes over. The versions below them must not be returned.
    pub skipped: BTreeSet<Key>,
}

pub struct VisibleIntent {
    pub writer: TxnId,
    pub at: Timestamp,
    /// The encoded write, if it is part of a run.
    pub packed: Option<Bytes>,
}

impl KnownIntents {
    /// Makes the writes of a committed run visible within `span`.
    pub fn add_run(&mut self, rows: &Block, span: &Span, writer: TxnId, at: Timestamp) {
        let entries = rows.entries();
        for (key, write) in entries.within(span).map(|position| entries.get(position)) {
            self.visible.insert(key.into(), VisibleIntent { writer, at, packed: Some(rows.bytes().slice_ref(write)) });
        }
    }
}

/// The bytes that a row takes in a response besides its key and value.
pub const ROW_OVERHEAD: usize = 16;

/// The most bytes that one request scans. It bounds how long a selective program occupies a thread.
pub const VISITED_BYTES_MAX: usize = 1 << 20;

/// A read with the span that it will actually visit.
pub struct Narrowed<'r> {
    pub op: &'r ReadOp,
    pub span: Span,
}

/// A response being filled.
pub struct Page<'p> {
    request: &'p Evaluation<'p>,
    read: &'p ReadRequest,
    snapshot: &'p dyn Snapshot,
    /// `None` at a closed timestamp. Otherwise the rows are valid only if the ticket is confirmed afterwards.
    ticket: Option<Ticket>,
    empty: View<'p>,
    intents: KnownIntents,
    /// The size of the rows in the response. The next field counts all rows that its scans have read.
    bytes: usize,
    visited_bytes: usize,
}

impl Page<'_> {
    /// Reads at the leader. `intents` are those that the fence has found.
    pub fn read_fenced(
        fenced: &Fenced<'_>,
        ticket: &Ticket,
        read: &ReadRequest,
        intents: KnownIntents,
        reads: &[Narrowed<'_>],
        programs: &mut RowFilters,
    ) -> KvResult<Vec<ReadResult>> {
        let scans = reads.iter().any(|read| matches!(read.op, ReadOp::Scan(_)));
        let empty = if scans { fenced.empty_spans(ticket) } else { View::default() };
        let latest = fenced.latest();
        Page {
            request: fenced.request(),
            read,
            snapshot: &latest,
            ticket: Some(*ticket),
            empty,
            intents,
            bytes: 0,
            visited_bytes: 0,
        }
        .fill(reads, programs)
    }

    /// Reads blocks for a scan on the same node. `span` is fenced and has no intents. Only a leader has a `ticket`.
    pub fn read_blocks(
        request: &Evaluation<'_>,
        ticket: Option<Ticket>,
        LocalScan { scan, at, txn }: LocalScan<'_>,
        span: &Span,
        page: &mut BlockPage,
    ) -> KvResult<LocalPage> {
        let read = &ReadRequest { at, txn, reads: Vec::new(), lock: None, bytes_max: 0, layer: None };
        let (snapshot, empty, intents) = (&request.latest(), View::default(), KnownIntents::default());
        Page { request, read, snapshot, ticket, empty, intents, bytes: 0, visited_bytes: 0 }.hand_over(scan, span, page)
    }

    /// Reads at a timestamp that was closed before `snapshot` was taken.
    pub fn read_closed(
        request: &Evaluation<'_>,
        snapshot: &dyn Snapshot,
        read: &ReadRequest,
        intents: KnownIntents,
        reads: &[Narrowed<'_>],
        programs: &mut RowFilters,
    ) -> KvResult<Vec<ReadResult>> {
        let empty = View::default();
        Page { request, read, snapshot, ticket: None, empty, intents, bytes: 0, visited_bytes: 0 }.fill(reads, programs)
    }

    fn fill(mut self, reads: &[Narrowed<'_>], programs: &mut RowFilters) -> KvResult<Vec<ReadResult>> {
        let read = self.read;
        if let Some(others) = &read.layer {
            self.add_layers(others)?;
        }
        let mut results = Vec::with_capacity(reads.len());
        for (position, Narrowed { op, span }) in reads.iter().enumerate() {
            if self.is_full() {
                break;
            }
            let program = programs.at(position);
            results.push(match op {
                ReadOp::Get { key, .. } => self.get(key, program)?,
                ReadOp::Scan(scan) => self.scan(scan, span, program)?,
                ReadOp::Writer { key } => self.writer(key)?,
            });
        }
        if let Some(Narrowed { op: ReadOp::Get { key, .. }, .. }) = reads.first()
            && let Some(fragment) = programs.at(0).fragment()
        {
            self.reduce_gets(key, fragment, &mut results)?;
        }
        Ok(results)
    }

    fn is_full(&self) -> bool {
        self.read.bytes_max > 0 && self.bytes >= self.read.bytes_max || self.visited_bytes >= VISITED_BYTES_MAX
    }

    fn scan(&mut self, scan: &ScanOp, narrowed: &Span, program: &mut RowFilter) -> KvResult<ReadResult> {
        if scan.span.is_empty() {
            return Ok(ReadResult::default());
        }
        if self.read.layer.as_ref().is_some_and(|layer| layer.wants_deletions) {
            return self.scan_writes(scan, narrowed);
        }
        self.check_empty_spans(narrowed)?;
        let bytes_left = if self.read.bytes_max == 0 { 0 } else { (self.read.bytes_max - self.bytes).max(1) };
        let (narrowed, from_intents) = self.rows_with_intents(scan, narrowed, bytes_left)?;
        if let Some(fragment) = program.fragment() {
            return self.reduce(scan, &narrowed, from_intents, fragment);
        }
        let mut rows: Vec<KeyValue> = Vec::new();
        let (request, read, intents) = (self.request, self.read, &self.intents);
        let mut filtered = 0;
        let visit = |row: Row<'_>| {
            if intents.visible.contains_key(row.key) || intents.skipped.contains(row.key) {
                return Ok(Visit::Drop);
            }
            let stored = layer::translate(read, row.key, row.value).map_err(|error| Failure(malformed(error)))?;
            let Some(value) = program.pass(row.key, &stored).map_err(Failure)? else {
                filtered += 1;
                return Ok(Visit::Drop);
            };
            let row = KeyValue { key: Key::from(row.key), value, at: row.at };
            if skips(request, read, &row.key)? {
                return Ok(Visit::Drop);
            }
            let bytes = row_bytes(&row);
            rows.push(row);
            Ok(Visit::Take { bytes })
        };
        let walk = Walk { request, empty: &self.empty, snapshot: self.snapshot, at: read.at, bytes_max: bytes_left };
        let (mut resume, visited) = walk.page(scan, &narrowed, visit)?;
        let from_versions = rows.len();
        for row in from_intents.into_iter().filter(|row| resume.as_ref().is_none_or(|rest| !rest.contains(&row.key))) {
            match program.pass(&row.key, &row.value)? {
                Some(value) => rows.push(KeyValue { value, ..row }),
                None => filtered += 1,
            }
        }
        if rows.len() > from_versions {
            rows.sort_by(|a, b| if scan.reverse { b.key.cmp(&a.key) } else { a.key.cmp(&b.key) });
        }
        if scan.rows_max > 0 && rows.len() as u64 > scan.rows_max {
            resume = Some(split_before(&scan.span, &rows[scan.rows_max as usize].key, scan.reverse).1);
            rows.truncate(scan.rows_max as usize);
        }
        self.bytes += rows.iter().map(row_bytes).sum::<usize>();
        self.visited_bytes += visited;
        Ok(ReadResult { rows, resume, filtered })
    }

    /// The rows at the keys of `span` that have a visible intent, up to about `bytes_max` (0 means no limit), with the part of
    /// `span` that they cover.
    fn rows_with_intents(&self, scan: &ScanOp, span: &Span, bytes_max: usize) -> KvResult<(Span, Vec<KeyValue>)> {
        let mut keys: Vec<&Key> = self
            .intents
            .visible
            .range::<Key, _>(&span.start..)
            .map(|(key, _)| key)
            .take_while(|key| **key < span.end)
            .collect();
        if scan.reverse {
            keys.reverse();
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for key in keys {
            if bytes_max > 0 && bytes >= bytes_max {
                return Ok((split_before(span, key, scan.reverse).0, rows));
            }
            if let Some(version) = self.version(key)? {
                let row = KeyValue { key: key.clone(), value: version.value, at: version.at };
                bytes += row_bytes(&row);
                rows.push(row);
            }
        }
        Ok((span.clone(), rows))
    }

    /// The version of `key` that the reader sees, which may still be an intent.
    fn version(&self, key: &Key) -> KvResult<Option<Version>> {
        let Some(mut version) = self.stored_version(key)? else { return Ok(None) };
        // The rows of other layers are translated already. A second translation leaves them as they are.
        let translated = match layer::translate(self.read, key, &version.value).map_err(malformed)? {
            Cow::Owned(value) => Some(Bytes::from(value)),
            Cow::Borrowed(_) => None,
        };
        version.value = translated.unwrap_or(version.value);
        Ok(Some(version))
    }

    fn stored_version(&self, key: &Key) -> KvResult<Option<Version>> {
        if self.intents.skipped.contains(key) {
            return Ok(None);
        }
        let visible = self.intents.visible.get(key);
        if let Some(VisibleIntent { writer, at, packed: Some(write) }) = visible {
            let value = PackedWrite::decode(write).value.map(Bytes::copy_from_slice);
            return Ok(value.map(|value| Version { value, at: *at, writer: *writer }));
        }
        if let Some(&VisibleIntent { writer, at, .. }) = visible
            && let Some(intent) = mvcc::get_intent(self.snapshot, key).map_err(engine_error)?
            && intent.txn == writer
        {
            if self.read.txn != Some(writer) {
                probe!("read_the_intent_of_a_committed_transaction");
            }
            return Ok(intent.value.map(|value| Version { value, at, writer }));
        }
        mvcc::get(self.snapshot, key, self.read.at).map_err(engine_error)
    }

    fn get(&mut self, key: &Key, program: &mut RowFilter) -> KvResult<ReadResult> {
        let row = match self.version(key)? {
            Some(Version { value, at, .. }) if program.is_present() => {
                program.pass(key, &value)?.map(|value| (value, at))
            }
            version => version.map(|version| (version.value, version.at)),
        };
        Ok(self.single_row(key, row))
    }

    /// A row without a value, whose timestamp is the id of the transaction that wrote it.
    fn writer(&mut self, key: &Key) -> KvResult<ReadResult> {
        let row = self.version(key)?.map(|version| (Bytes::new(), version.writer.start()));
        Ok(self.single_row(key, row))
    }

    fn single_row(&mut self, key: &Key, row: Option<(Bytes, Timestamp)>) -> ReadResult {
        let row = row.map(|(value, at)| KeyValue { key: key.clone(), value, at });
        self.bytes += row.as_ref().map_or(0, row_bytes);
        ReadResult::of_key(row)
    }
}

/// Visits the stored rows of a page, for a response or for the gateway of this node.
pub struct Walk<'w> {
    pub request: &'w Evaluation<'w>,
    /// See [`scan_occupied`].
    pub empty: &'w View<'w>,
    pub snapshot: &'w dyn Snapshot,
    pub at: Timestamp,
    /// The limit on the rows that the visitor takes. 0 means no limit.
    pub bytes_max: usize,
}

impl Walk<'_> {
    /// Visits `span`, with which `scan` begins. Returns the rest of the scan and the size of the visited rows.
    pub fn page(
        self,
        scan: &ScanOp,
        span: &Span,
        mut visit: impl FnMut(Row<'_>) -> Result<Visit, Failure>,
    ) -> KvResult<(Option<Span>, usize)> {
        let (limits, mut visited) = (Limits { rows: scan.rows_max, bytes: self.bytes_max }, 0);
        let within_limit = |row: Row<'_>| {
            if visited >= VISITED_BYTES_MAX {
                return Ok(Visit::StopBefore);
            }
            visited += row.key.len() + row.value.len() + ROW_OVERHEAD;
            visit(row)
        };
        let rest = scan_occupied(self.empty, self.snapshot, span, self.at, direction(scan), limits, within_limit)?;
        let resume = rest_of(scan, span, rest);
        if let Some(rest) = resume.as_ref().filter(|_| !scan.reverse) {
            self.request.shared.reader.read_ahead(&self.request.replica, visited, rest);
        }
        Ok((resume, visited))
    }
}

/// Splits `span` into the part that a scan visits before `key`, and the rest.
pub fn split_before(span: &Span, key: &Key, reverse: bool) -> (Span, Span) {
    let boundary = if reverse { key.successor() } else { key.clone() };
    let (low, high) = (Span::new(span.start.clone(), boundary.clone()), Span::new(boundary, span.end.clone()));
    if reverse { (high, low) } else { (low, high) }
}

/// [`mvcc::scan`] that jumps over the spans known to be empty, and records those that it finds. `empty` must be older than
/// `snapshot`.
pub fn scan_occupied(
    empty: &View<'_>,
    snapshot: &dyn Snapshot,
    span: &Span,
    at: Timestamp,
    direction: Direction,
    limits: Limits,
    visit: impl FnMut(Row<'_>) -> Result<Visit, Failure>,
) -> KvResult<Option<Span>> {
    let parts = empty.occupied_parts(span, at, direction);
    let (rest, skipped) =
        mvcc::scan_parts(snapshot, span, parts, at, direction, limits, visit).map_err(|failure| failure.0)?;
    empty.record(skipped.deleted);
    Ok(rest)
}

pub fn direction(scan: &ScanOp) -> Direction {
    if scan.reverse { Direction::Reverse } else { Direction::Forward }
}

/// An error from a scan, of the engine or of the visitor.
pub struct Failure(pub KvError);

impl From<storage::Error> for Failure {
    fn from(error: storage::Error) -> Failure {
        Failure(engine_error(error))
    }
}

/// The resume span of a scan: the unvisited part of the narrowed span, and everything beyond it.
pub fn rest_of(scan: &ScanOp, narrowed: &Span, rest: Option<Span>) -> Option<Span> {
    let rest = match (rest, scan.reverse) {
        (Some(rest), false) => Span::new(rest.start, scan.span.end.clone()),
        (Some(rest), true) => Span::new(scan.span.start.clone(), rest.end),
        (None, false) => Span::new(narrowed.end.clone(), scan.span.end.clone()),
        (None, true) => Span::new(scan.span.start.clone(), narrowed.start.clone()),
    };
    (!rest.is_empty()).then_some(rest)
}

fn row_bytes(row: &KeyValue) -> usize {
    row.key.len() + row.value.len() + ROW_OVERHEAD
}

/// For SKIP LOCKED: locks the row, or returns true if it must be skipped. Another transaction's intent counts as a lock
/// (rule 23).
fn skips(request: &Evaluation<'_>, read: &ReadRequest, key: &Key) -> Result<bool, Failure> {
    let (Some(LockSpec { mode, wait: LockWait::SkipLocked, .. }), Some(txn)) = (read.lock, read.txn) else {
        return Ok(false);
    };
    if read.layer.is_some() {
        // Inherited rows may displace this one from the page, so it is locked with them afterwards.
        return Ok(false);
    }
    if request.replica.intents.get(key).is_some_and(|intent| intent.txn != txn)
        || request.replica.intents.foreign_lock(key, txn, mode).is_some()
    {
        return Ok(true);
    }
    Ok(!request.lock_unless_busy(txn, key, mode).map_err(Failure)?.is_ok())
}
