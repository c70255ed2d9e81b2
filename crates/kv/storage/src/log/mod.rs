//! # The segmented log
//!
//! One append-only sequence of files holds the raft logs of all replicas of a node
//! (docs/internals/decisions/0030-segmented-log.md). An append only fills a buffer and updates an index in memory. The
//! thread that syncs does all file I/O: one write and one `fdatasync` for everything appended since the last sync.
//!
//! ```text
//!   0000000007.log   0000000008.log   0000000009.log                 buffer
//!   records … End    records … End    records … │ zeros              records
//!   ▲ purged once few of its entries are live   ▲ the position in SYNCED
//! ```
//!
//! It is also the write-ahead log of the rare logged writes to the column families, which makes them atomic with changes of
//! a raft log. Such a batch is synced *before* the engine applies it, and the engine stores the batch's position with it.
//! Recovery applies the batches after that position again.

mod files;
mod index;
mod purge;
mod record;
mod recovery;
mod writer;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::sync::{Mutex, MutexGuard};

use crate::encryption::Keyring;
use crate::log_store::missing_entry;
use crate::{Batch, Error, LogChange, LogEntry, LogState, LogStore, Result};
use files::segment_name;
pub use files::{Directory, File};
use index::{Index, LiveEntry};
pub use record::Position;
use record::Record;
pub use recovery::Recovered;
use writer::{SyncedMark, Writer};

#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// The size after which the next batch starts a new segment.
    pub segment_bytes: u64,
    /// The zeros that are written ahead of small batches.
    pub padding_bytes: usize,
}

/// Entries that are at most this far apart are read with one call.
const READ_GAP_MAX: u64 = 4 << 10;
/// A buffer that has grown beyond this is not kept.
const BUFFER_BYTES_KEPT: usize = 4 << 20;
/// The bytes of entries that a purge copies at a time.
const MOVE_BYTES: u64 = 1 << 20;
/// The entries of the index that a purge visits while it keeps appends out.
const PAGE_ENTRIES: usize = if cfg!(test) { 3 } else { 1024 };

pub struct SegmentedLog {
    directory: Box<dyn Directory>,
    keyring: Option<Arc<Keyring>>,
    options: LogOptions,
    /// Never held during I/O, so that an append does not wait for the disk.
    state: Mutex<State>,
    /// Held during I/O.
    output: Mutex<Output>,
    /// The end of the last batch that was applied to the column families. It is held from its append until then.
    applied: Mutex<Position>,
    purging: Mutex<()>,
    is_mark_due: AtomicBool,
}

struct State {
    keyring: Option<Arc<Keyring>>,
    index: Index,
    /// The end of the log, including the buffer.
    end: Position,
    /// The end of the part that was written to the files.
    written: Position,
    buffer: Buffer,
    segments: BTreeMap<u32, Arc<dyn File>>,
    /// The ends of the batches whose writes to the column families are not flushed. Their segments are needed.
    unflushed: VecDeque<Position>,
}

#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    /// The offsets in `bytes` at which a new segment starts.
    rolls: Vec<usize>,
}

struct Output {
    writer: Writer,
    spare: Buffer,
    /// The first failure. Nothing is written after it.
    failure: Option<Error>,
}

impl SegmentedLog {
    /// Continues a log that has no [loss](Recovered::loss). The column families include it up to `applied`, and `apply` gets
    /// the later batches that write to them.
    pub fn open(
        recovered: Recovered,
        options: LogOptions,
        applied: Position,
        apply: impl FnMut(&Batch, Position) -> Result<()>,
    ) -> Result<SegmentedLog> {
        let log = SegmentedLog::resume(recovered, options, applied, apply)?;
        log.reset_mark()?;
        Ok(log)
    }

    /// Like [`SegmentedLog::open`] for a log that has a loss. It keeps having one until [`SegmentedLog::reset_mark`].
    pub fn open_with_loss(
        recovered: Recovered,
        options: LogOptions,
        applied: Position,
        apply: impl FnMut(&Batch, Position) -> Result<()>,
    ) -> Result<SegmentedLog> {
        SyncedMark::open(&*recovered.directory)?.write_durably(Position::MAX)?;
        let log = SegmentedLog::resume(recovered, options, applied, apply)?;
        let mut state = log.state.lock();
        let first = state.first_segment();
        state.append([Record::Purged(first)], options);
        drop(state);
        Ok(log)
    }

    fn resume(
        mut recovered: Recovered,
        options: LogOptions,
        applied: Position,
        mut apply: impl FnMut(&Batch, Position) -> Result<()>,
    ) -> Result<SegmentedLog> {
        let file = recovered.repair()?;
        let Recovered { directory, keyring, index, segments, end, state_batches, .. } = recovered;
        let mut unflushed = VecDeque::new();
        for (position, batch) in state_batches.iter().filter(|(position, _)| *position > applied) {
            apply(batch, *position)?;
            unflushed.push_back(*position);
        }
        let writer = Writer::new(file, end, options.padding_bytes, None);
        Ok(SegmentedLog {
            directory,
            keyring: keyring.clone(),
            options,
            state: Mutex::new(State {
                keyring,
                index,
                end,
                written: end,
                buffer: Buffer::default(),
                segments,
                unflushed,
            }),
            output: Mutex::new(Output { writer, spare: Buffer::default(), failure: None }),
            applied: Mutex::new(end),
            purging: Mutex::new(()),
            is_mark_due: AtomicBool::new(false),
        })
    }

    /// Durably records that what is synced now is the complete log.
    pub fn reset_mark(&self) -> Result<()> {
        self.output.lock().writer.reset_mark(SyncedMark::open(&*self.directory)?)
    }

    /// Appends a batch. If it writes to the column families, it is synced and then passed to `apply` with its position.
    pub fn write(&self, batch: &Batch, apply: impl FnOnce(Position) -> Result<()>) -> Result<()> {
        let changes = batch.log_changes().iter().map(|(range, change)| Record::Change(*range, change.clone()));
        let records = changes.chain(batch.operations().iter().cloned().map(Record::State));
        if batch.operations().is_empty() {
            self.state.lock().append(records, self.options);
            return Ok(());
        }
        let mut applied = self.applied.lock();
        let end = {
            let state = &mut *self.state.lock();
            state.append(records, self.options);
            state.unflushed.push_back(state.end);
            state.end
        };
        self.sync()?;
        apply(end)?;
        *applied = end;
        Ok(())
    }

    /// Passes the buffer to the files without syncing them.
    pub fn write_out(&self) -> Result<()> {
        self.with_output(|_| Ok(()))
    }

    pub fn sync(&self) -> Result<()> {
        self.with_output(|writer| writer.sync(self.is_mark_due.swap(false, Ordering::Relaxed)))
    }

    /// Syncs the log, and calls `flush` to make the column families durable.
    pub fn flush(&self, flush: impl FnOnce() -> Result<()>) -> Result<()> {
        let applied = *self.applied.lock();
        self.sync()?;
        flush()?;
        self.state.lock().unflushed.retain(|end| *end > applied);
        Ok(())
    }

    /// Makes the next sync send the [`SyncedMark`] to the disk. Call it about once a second.
    pub fn write_mark_back_soon(&self) {
        self.is_mark_due.store(true, Ordering::Relaxed);
    }

    /// The end of the log, including what is not synced.
    pub fn end(&self) -> Position {
        self.state.lock().end
    }

    /// The ranges that have a log.
    pub fn ranges(&self) -> Vec<u64> {
        self.state.lock().index.ranges()
    }

    /// Deletes the oldest segments, if few of their entries are live.
    pub fn purge(&self) -> Result<()> {
        self.purge_at(self.options.segment_bytes)
    }

    /// Copies all that is live to new segments, and deletes the old ones. The column families must be flushed.
    pub fn rewrite(&self) -> Result<()> {
        const WORTH_ANY_COPY: u64 = 1 << 40;
        let first_new = {
            let mut state = self.state.lock();
            state.roll();
            state.end.segment
        };
        self.sync()?;
        self.purge_at(WORTH_ANY_COPY)?;
        assert_eq!(self.state.lock().first_segment(), first_new, "no old segment is left");
        Ok(())
    }

    /// Purges as if each deleted segment freed `segment_bytes`.
    fn purge_at(&self, segment_bytes: u64) -> Result<()> {
        let _one_at_a_time = self.purging.lock();
        let candidates = {
            let state = self.state.lock();
            let needed = state.unflushed.front().map_or(state.written, |end| state.written.min(*end));
            state.first_segment()..needed.segment
        };
        let plan = purge::plan(|| self.live_entries(), candidates, segment_bytes);
        let Some(purge::Purge { segments, moves }) = plan else { return Ok(()) };
        let stretch = |entry: &LiveEntry| (entry.location.segment, entry.location.offset / MOVE_BYTES);
        for some in moves.chunk_by(|one, next| stretch(one) == stretch(next)) {
            self.move_entries(some)?;
        }
        {
            let state = &mut *self.state.lock();
            let mut records = state.index.states_below(segments.end);
            records.push(Record::Purged(segments.end));
            state.append(records, self.options);
        }
        self.sync()?;
        for segment in segments {
            let _closed_outside_the_lock = self.state.lock().segments.remove(&segment);
            self.directory.remove(&segment_name(segment))?;
        }
        Ok(())
    }

    /// Walks the index a page at a time. It may miss entries that are appended meanwhile, but those are in no old segment.
    fn live_entries(&self) -> impl Iterator<Item = LiveEntry> {
        let mut from = (0, 0);
        let pages = std::iter::from_fn(move || {
            let state = self.state.lock();
            let page: Vec<LiveEntry> = state.index.live_entries(from).take(PAGE_ENTRIES).collect();
            MutexGuard::unlock_fair(state);
            from = page.last().map(|last| (last.range, last.index + 1))?;
            Some(page)
        });
        pages.flatten()
    }

    fn move_entries(&self, wanted: &[LiveEntry]) -> Result<()> {
        let files = self.state.lock().files_of(wanted);
        let entries = read_entries(&files, wanted, self.keyring.as_deref())?;
        let mut state = self.state.lock();
        // An entry may have been truncated or replaced meanwhile.
        let is_live = |old: &LiveEntry| state.index.location(old.range, old.index) == Some(old.location);
        let live = wanted.iter().zip(entries).filter(|(old, _)| is_live(old));
        let records: Vec<Record> = live.map(|(old, entry)| Record::Moved(old.range, entry)).collect();
        state.append(records, self.options);
        drop(state);
        self.write_out()
    }

    /// Writes the buffer, and then calls `then`.
    fn with_output(&self, then: impl FnOnce(&mut Writer) -> Result<()>) -> Result<()> {
        let Output { writer, spare, failure } = &mut *self.output.lock();
        failure.clone().map_or(Ok(()), Err)?;
        std::mem::swap(&mut self.state.lock().buffer, spare);
        let outcome = self.write_buffer(writer, spare).and_then(|()| then(writer));
        *failure = outcome.clone().err();
        outcome
    }

    fn write_buffer(&self, writer: &mut Writer, buffer: &mut Buffer) -> Result<()> {
        let mut from = 0;
        for roll in buffer.rolls.drain(..) {
            writer.write(&buffer.bytes[from..roll])?;
            writer.roll(|segment| {
                let file = self.directory.open(&segment_name(segment))?;
                self.state.lock().segments.insert(segment, file.clone());
                Ok(file)
            })?;
            from = roll;
        }
        if from < buffer.bytes.len() {
            writer.write(&buffer.bytes[from..])?;
        }
        buffer.bytes.clear();
        buffer.bytes.shrink_to(BUFFER_BYTES_KEPT);
        self.state.lock().written = writer.written();
        Ok(())
    }
}

impl LogStore for SegmentedLog {
    fn state(&self, range: u64) -> Result<LogState> {
        self.state.lock().index.state(range)
    }

    fn bytes_through(&self, range: u64, index: u64) -> u64 {
        self.state.lock().index.bytes_through(range, index)
    }

    fn entries(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        loop {
            let state = self.state.lock();
            let wanted = state.index.locate(range, indexes.clone(), bytes_max)?;
            let is_written = wanted.iter().all(|entry| entry.location.end() <= state.written);
            let files = state.files_of(&wanted);
            drop(state);
            if is_written {
                return read_entries(&files, &wanted, self.keyring.as_deref());
            }
            self.write_out()?;
        }
    }
}

impl State {
    /// Appends one atomic batch.
    fn append(&mut self, records: impl IntoIterator<Item = Record>, options: LogOptions) {
        let mut records = records.into_iter().peekable();
        if self.end.offset >= options.segment_bytes && records.peek().is_some() {
            self.roll();
        }
        while let Some(record) = records.next() {
            let location =
                record.encode(self.end, records.peek().is_none(), self.keyring.as_deref(), &mut self.buffer.bytes);
            self.end = location.end();
            self.index.apply(record, location);
        }
    }

    /// Continues in a new segment.
    fn roll(&mut self) {
        Record::End.encode(self.end, true, self.keyring.as_deref(), &mut self.buffer.bytes);
        self.buffer.rolls.push(self.buffer.bytes.len());
        self.end = Position::start_of(self.end.segment + 1);
    }

    fn first_segment(&self) -> u32 {
        *self.segments.keys().next().expect("the newest segment is never purged")
    }

    /// The files stay readable even if their segments are purged.
    fn files_of(&self, entries: &[LiveEntry]) -> BTreeMap<u32, Arc<dyn File>> {
        let runs = entries.chunk_by(|one, next| one.location.segment == next.location.segment);
        let segments = runs.map(|run| run[0].location.segment);
        segments.filter_map(|segment| Some((segment, self.segments.get(&segment)?.clone()))).collect()
    }
}

fn read_entries(
    files: &BTreeMap<u32, Arc<dyn File>>,
    wanted: &[LiveEntry],
    keyring: Option<&Keyring>,
) -> Result<Vec<LogEntry>> {
    let are_close = |one: &LiveEntry, next: &LiveEntry| {
        let gap = next.location.offset.checked_sub(one.location.end().offset);
        one.location.segment == next.location.segment && gap.is_some_and(|gap| gap <= READ_GAP_MAX)
    };
    let (mut entries, mut bytes) = (Vec::with_capacity(wanted.len()), Vec::new());
    for run in wanted.chunk_by(are_close) {
        let (first, last) = (run[0], run[run.len() - 1]);
        let file = files.get(&first.location.segment).ok_or_else(|| missing_entry(first.range, first.index))?;
        bytes.resize((last.location.end().offset - first.location.offset) as usize, 0);
        file.read_at(first.location.offset, &mut bytes)?;
        for entry in run {
            entries.push(decode_entry(
                entry,
                &bytes[(entry.location.offset - first.location.offset) as usize..],
                keyring,
            )?);
        }
    }
    Ok(entries)
}

fn decode_entry(wanted: &LiveEntry, bytes: &[u8], keyring: Option<&Keyring>) -> Result<LogEntry> {
    let LiveEntry { range, index, location } = wanted;
    match Record::decode(location.start(), bytes, keyring).map(|decoded| decoded.record) {
        Some(Record::Change(_, LogChange::Append(entry)) | Record::Moved(_, entry)) => Ok(entry),
        _ => Err(Error::Corrupt(format!(
            "entry {index} of range {range} is damaged in {} at byte {}",
            segment_name(location.segment),
            location.offset
        ))),
    }
}

#[cfg(test)]
mod tests;
