//! Filling the response to a read from a snapshot of the engine, once no writer is in the way.

mod fragment;
mod invariants;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use columnar::fragment::Fragment;
use columnar::program::{Program, Runner};
use env::probe;
use keyspace::{Key, Span, Timestamp, TxnId};
use mvcc::{Direction, Limits, Row, Version, Visit};
use rpc::range::{KeyValue, LockSpec, LockWait, ReadOp, ReadRequest, ReadResult, ScanOp};
use rpc::{KvError, KvResult};
use sqlstate::SqlError;
use storage::Snapshot;

use super::fence::Fenced;
use super::prefetch::read_ahead;
use super::{Evaluation, engine_error};
use crate::replica::empty_spans::View;
use crate::replica::leadership::Ticket;

/// The intents that a reader does not wait for.
#[derive(Default)]
pub struct KnownIntents {
    /// Intents that the reader sees as versions, each with its transaction and timestamp: its own, and those of committed
    /// transactions. The snapshot has either the intent or the version that it became.
    pub visible: BTreeMap<Key, (TxnId, Timestamp)>,
    /// Undecided intents that `SKIP LOCKED` passes over. The versions below them must not be returned.
    pub skipped: BTreeSet<Key>,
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
    empty: View<'p>,
    intents: KnownIntents,
    bytes: usize,
}

impl Page<'_> {
    /// Reads at the leader. `intents` are those that the fence has found.
    pub fn read_fenced(
        fenced: &Fenced<'_>,
        ticket: &Ticket,
        read: &ReadRequest,
        intents: KnownIntents,
        reads: &[Narrowed<'_>],
        programs: &mut [RowFilter],
    ) -> KvResult<Vec<ReadResult>> {
        let scans = reads.iter().any(|read| matches!(read.op, ReadOp::Scan(_)));
        let empty = if scans { fenced.empty_spans(ticket) } else { View::default() };
        let latest = fenced.latest();
        Page { request: fenced.request(), read, snapshot: &latest, empty, intents, bytes: 0 }.fill(reads, programs)
    }

    /// Reads at a timestamp that was closed before `snapshot` was taken.
    pub fn read_closed(
        request: &Evaluation<'_>,
        snapshot: &dyn Snapshot,
        read: &ReadRequest,
        reads: &[Narrowed<'_>],
        programs: &mut [RowFilter],
    ) -> KvResult<Vec<ReadResult>> {
        let (empty, intents) = (View::default(), KnownIntents::default());
        Page { request, read, snapshot, empty, intents, bytes: 0 }.fill(reads, programs)
    }

    fn fill(mut self, reads: &[Narrowed<'_>], programs: &mut [RowFilter]) -> KvResult<Vec<ReadResult>> {
        let mut results = Vec::with_capacity(reads.len());
        for (Narrowed { op, span }, program) in reads.iter().zip(programs) {
            if self.is_full() {
                break;
            }
            results.push(match op {
                ReadOp::Get { key, .. } => self.get(key, program)?,
                ReadOp::Scan(scan) => self.scan(scan, span, program)?,
                ReadOp::Writer { key } => self.writer(key)?,
            });
        }
        Ok(results)
    }

    fn is_full(&self) -> bool {
        self.read.bytes_max > 0 && self.bytes >= self.read.bytes_max
    }

    fn scan(&mut self, scan: &ScanOp, narrowed: &Span, program: &mut RowFilter) -> KvResult<ReadResult> {
        if scan.span.is_empty() {
            return Ok(ReadResult::default());
        }
        self.check_empty_spans(narrowed)?;
        let bytes_left = if self.read.bytes_max == 0 { 0 } else { (self.read.bytes_max - self.bytes).max(1) };
        let (narrowed, from_intents) = self.rows_with_intents(scan, narrowed, bytes_left)?;
        if let Some(Pushed::Fragment(fragment)) = &program.pushed {
            return self.reduce(scan, &narrowed, from_intents, fragment);
        }
        let limits = Limits { rows: scan.rows_max, bytes: bytes_left };
        let mut rows: Vec<KeyValue> = Vec::new();
        let (request, read, intents) = (self.request, self.read, &self.intents);
        let mut visited = 0;
        let visit = |row: Row<'_>| {
            if visited >= VISITED_BYTES_MAX {
                return Ok(Visit::StopBefore);
            }
            visited += row.key.len() + row.value.len() + ROW_OVERHEAD;
            if intents.visible.contains_key(row.key) || intents.skipped.contains(row.key) {
                return Ok(Visit::Drop);
            }
            let Some(value) = program.pass(row.key, row.value).map_err(Failure)? else { return Ok(Visit::Drop) };
            let row = KeyValue { key: Key::from(row.key), value, at: row.at };
            if skips(request, read, &row.key)? {
                return Ok(Visit::Drop);
            }
            let bytes = row_bytes(&row);
            rows.push(row);
            Ok(Visit::Take { bytes })
        };
        let rest = scan_occupied(&self.empty, self.snapshot, &narrowed, self.read.at, direction(scan), limits, visit)?;
        let mut resume = rest_of(scan, &narrowed, rest);
        if let Some(rest) = resume.as_ref().filter(|_| !scan.reverse) {
            read_ahead(request, visited, rest);
        }
        let from_versions = rows.len();
        for row in from_intents.into_iter().filter(|row| resume.as_ref().is_none_or(|rest| !rest.contains(&row.key))) {
            rows.extend(program.pass(&row.key, &row.value)?.map(|value| KeyValue { value, ..row }));
        }
        if rows.len() > from_versions {
            rows.sort_by(|a, b| if scan.reverse { b.key.cmp(&a.key) } else { a.key.cmp(&b.key) });
        }
        if scan.rows_max > 0 && rows.len() as u64 > scan.rows_max {
            resume = Some(split_before(&scan.span, &rows[scan.rows_max as usize].key, scan.reverse).1);
            rows.truncate(scan.rows_max as usize);
        }
        self.bytes += rows.iter().map(row_bytes).sum::<usize>();
        Ok(ReadResult { rows, resume })
    }

    /// The rows at the keys of `span` that have a visible intent, up to about `bytes_max` (0 means no limit), with the part of
    /// `span` that they cover.
    fn rows_with_intents(&self, scan: &ScanOp, span: &Span, bytes_max: usize) -> KvResult<(Span, Vec<KeyValue>)> {
        let mut keys: Vec<&Key> = self.intents.visible.keys().filter(|key| span.contains(key)).collect();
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
        if self.intents.skipped.contains(key) {
            return Ok(None);
        }
        if let Some((writer, at)) = self.intents.visible.get(key).copied()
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

/// Splits `span` into the part that a scan visits before `key`, and the rest.
fn split_before(span: &Span, key: &Key, reverse: bool) -> (Span, Span) {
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
    let parts = empty.occupied_parts(span, at);
    let (rest, runs) =
        mvcc::scan_parts(snapshot, span, parts, at, direction, limits, visit).map_err(|failure| failure.0)?;
    empty.record(runs);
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
fn rest_of(scan: &ScanOp, narrowed: &Span, rest: Option<Span>) -> Option<Span> {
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
    if request.replica.intents.get(key).is_some_and(|intent| intent.txn != txn) {
        return Ok(true);
    }
    Ok(!request.lock_unless_busy(txn, key, mode).map_err(Failure)?.is_ok())
}

/// The push-down program or the fragment of one read, if it has one.
pub struct RowFilter {
    pushed: Option<Pushed>,
    tuple: Vec<u8>,
    values: Values,
}

/// Copies the values of a response into shared buffers, which is cheaper than an allocation for each.
#[derive(Default)]
struct Values {
    buffer: BytesMut,
    total_bytes: usize,
}

impl Values {
    /// A value that is kept keeps this much memory alive.
    const BUFFER_BYTES_MAX: usize = 8 << 10;

    #[inline]
    fn copy(&mut self, value: &[u8]) -> Bytes {
        let earlier_bytes = self.total_bytes;
        self.total_bytes += value.len();
        if self.buffer.capacity() < value.len() {
            let bytes = (2 * earlier_bytes).min(Values::BUFFER_BYTES_MAX);
            if bytes < 8 * value.len() {
                return Bytes::copy_from_slice(value);
            }
            self.buffer = BytesMut::with_capacity(bytes);
        }
        self.buffer.extend_from_slice(value);
        self.buffer.split().freeze()
    }
}

enum Pushed {
    Program(Box<Runner>),
    Fragment(Box<Fragment>),
}

impl RowFilter {
    pub fn of(op: &ReadOp) -> KvResult<RowFilter> {
        RowFilter::new(match op {
            ReadOp::Get { program, .. } | ReadOp::Scan(ScanOp { program, .. }) => program.as_ref(),
            ReadOp::Writer { .. } => None,
        })
    }

    pub fn new(program: Option<&Bytes>) -> KvResult<RowFilter> {
        let pushed = program.map(|bytes| Pushed::decode(bytes)).transpose()?;
        Ok(RowFilter { pushed, tuple: Vec::new(), values: Values::default() })
    }

    pub fn is_present(&self) -> bool {
        self.pushed.is_some()
    }

    /// The value to return for a row, or `None` if the program filters it out. A fragment returns no row by itself.
    pub fn pass(&mut self, key: &[u8], value: &[u8]) -> KvResult<Option<Bytes>> {
        let runner = match &mut self.pushed {
            None => return Ok(Some(self.values.copy(value))),
            Some(Pushed::Fragment(_)) => return Ok(None),
            Some(Pushed::Program(runner)) => runner,
        };
        self.tuple.clear();
        let passes = runner.run(key, value, &mut self.tuple).map_err(evaluation_error)?;
        Ok(passes.then(|| self.values.copy(&self.tuple)))
    }
}

impl Pushed {
    fn decode(bytes: &[u8]) -> KvResult<Pushed> {
        let refused = |what: &str| KvError::NotSupported { what: what.to_owned() };
        let malformed = |_| refused("a push-down program that cannot be read");
        if let Some(fragment) = Fragment::decode(bytes).map_err(malformed)? {
            return Ok(Pushed::Fragment(Box::new(fragment)));
        }
        let program = Program::decode(bytes).map_err(malformed)?;
        Ok(Pushed::Program(Box::new(Runner::new(
            program.ok_or_else(|| refused("push-down programs of this version"))?,
        ))))
    }
}

pub fn evaluation_error(error: SqlError) -> KvError {
    KvError::Evaluation { error: error.encode().into() }
}
