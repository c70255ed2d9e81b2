//! The write buffer, which holds the writes of a transaction until it commits.
//!
//! It is an ordered map from keys to versions. A key has one version for each command that wrote it, as long as a snapshot
//! or a savepoint can tell that version from the next. The commit sends the newest version of each key.
//!
//! Keys that a large transaction writes in ascending order go to a [`tail`] instead, and the others of a large statement to the
//! [`backlog`]. At a size limit all these are spilled as sorted [`run`]s and start empty, so a transaction can write more than fits
//! in memory. Reads merge the runs, the tails, the map and the backlog, from old to new. Entries of runs never change: a rollback
//! records an interval of commands to ignore.

mod backlog;
mod emptied;
mod filter;
mod merge;
mod parallel_spill;
mod run;
mod tail;

use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use bytes::Bytes;
use env::{Budget, FastPath, FastPaths, Reservation};
use keyspace::{Key, PackedWrite, SmallMap, Span};
use smallvec::SmallVec;

use self::backlog::Backlog;
use self::emptied::EmptiedSpans;
use self::run::{PackedVersion, Run};
use self::tail::Tail;
use crate::scratch::Scratch;
use crate::snapshot::Boundaries;
use crate::{CommandId, TxnError, TxnResult};

/// A buffered write to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Write {
    /// `None` for a deletion.
    pub value: Option<Bytes>,
    pub changes_key: bool,
    pub must_be_absent: bool,
}

impl Write {
    fn copy_of(PackedWrite { value, changes_key, must_be_absent, .. }: PackedWrite<'_>) -> Write {
        Write { value: value.map(keyspace::shared_copy), changes_key, must_be_absent }
    }

    /// Combines this write with an earlier one to the same key.
    fn over(mut self, earlier: &Write) -> Write {
        self.changes_key |= earlier.changes_key;
        self.must_be_absent = earlier.must_be_absent;
        self
    }

    fn packed(&self) -> PackedWrite<'_> {
        let Write { ref value, changes_key, must_be_absent } = *self;
        PackedWrite { value: value.as_deref(), changes_key, must_be_absent, is_locked: false }
    }
}

#[derive(Clone, Debug)]
struct Version {
    /// The transaction's current command at the time of the write, which decides visibility.
    command: CommandId,
    /// The command in the snapshot of the writing statement. It is below `command` once a nested statement has run. A
    /// version that replaces others keeps the first author.
    author: CommandId,
    write: Write,
}

impl Version {
    fn packed(&self) -> PackedVersion<'_> {
        PackedVersion { command: self.command, author: self.author, write: self.write.packed() }
    }
}

/// Oldest first; command ids ascend.
type Versions = SmallVec<[Version; 1]>;

/// The memory overhead of one version: map node, version, journal entry and allocator metadata.
const VERSION_BYTES: usize = 200;

/// The journal is rebuilt when it has this many entries for discarded versions, and more of those than of others.
const STALE_ENTRIES_MIN: usize = 1024;

/// The unit in which memory is reserved from the shared budget.
const RESERVE_BYTES: usize = 64 << 10;

/// What a buffer may hold without charging the shared budget. When others have used the budget up, small transactions
/// still succeed and large ones do not spill after every write.
const UNCHARGED_BYTES: usize = 1 << 20;

pub(crate) struct Buffer {
    keys: SmallMap<Key, Versions>,
    /// Every write in `keys` in order, so that a rollback visits only the keys that it affects.
    journal: Vec<(CommandId, Key)>,
    /// The entries of `journal` whose versions have been discarded.
    stale_entries: usize,
    /// Memory that `keys` and `journal` take.
    bytes: usize,
    /// The memory that spills have freed.
    spilled_bytes: usize,
    limit_bytes: usize,
    reserved: Option<Reservation>,
    scratch: Option<Arc<dyn Scratch>>,
    /// Oldest first.
    runs: Vec<Run>,
    tails: Vec<Tail>,
    /// Memory that `tails` take.
    tail_bytes: usize,
    /// The size of `keys` from which ascending writes go to tails.
    tail_keys_min: usize,
    has_tails: bool,
    /// `None` instead of an empty backlog.
    backlog: Option<Box<Backlog>>,
    /// The last command with writes that no tail took, their count, and the count from which a backlog begins.
    unordered: (CommandId, usize),
    backlog_writes_min: usize,
    /// `None` if the buffer has neither tails nor a backlog.
    fast_paths: Option<FastPaths>,
    /// The commands in `runs` and `tails` that were rolled back, as ordered, disjoint, inclusive intervals.
    undone: Vec<(CommandId, CommandId)>,
    pub emptied: EmptiedSpans,
    /// The number of writes so far, including those that were replaced or rolled back.
    pub write_count: usize,
    /// How many of those required their keys to be absent.
    pub insert_count: usize,
}

/// A page of own writes, in scan order.
#[derive(Debug, Default)]
pub struct OwnPage {
    pub entries: Vec<(Key, Option<Bytes>)>,
    /// The part of the span that the entries do not cover.
    pub rest: Option<Span>,
}

impl Buffer {
    pub fn new(limit_bytes: usize, scratch: Option<Arc<dyn Scratch>>, budget: Option<&Budget>) -> Buffer {
        Buffer {
            keys: SmallMap::default(),
            journal: Vec::new(),
            stale_entries: 0,
            bytes: 0,
            spilled_bytes: 0,
            limit_bytes,
            reserved: budget.map(Budget::reservation),
            scratch,
            runs: Vec::new(),
            tails: Vec::new(),
            tail_bytes: 0,
            tail_keys_min: FastPath::BufferTail.threshold(),
            has_tails: true,
            backlog: None,
            unordered: Default::default(),
            backlog_writes_min: FastPath::BufferBacklog.threshold(),
            fast_paths: Some(FastPaths::ALWAYS_ON),
            undone: Vec::new(),
            emptied: EmptiedSpans::default(),
            write_count: 0,
            insert_count: 0,
        }
    }

    /// The buffer keeps the present mode, because a backlog relies on a constant threshold for tails.
    pub fn set_fast_paths(&mut self, fast_paths: &FastPaths) {
        self.has_tails = fast_paths.is_enabled(FastPath::BufferTail);
        self.tail_keys_min = if fast_paths.are_eager() { 1 } else { FastPath::BufferTail.threshold() };
        self.backlog_writes_min = fast_paths.threshold(FastPath::BufferBacklog).unwrap_or(usize::MAX);
        self.fast_paths = (self.has_tails || self.backlog_writes_min < usize::MAX).then(|| fast_paths.clone());
    }

    fn count_use(&self, path: FastPath) {
        if let Some(fast_paths) = &self.fast_paths {
            fast_paths.count(path);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.runs.is_empty() && self.tails.is_empty() && self.backlog.is_none()
    }

    /// The lowest written key at or above `from`. It ignores the runs, the tails and the backlog of a large transaction.
    pub fn first_mapped_key(&self, from: &Key) -> Option<Key> {
        self.keys.range::<Key, _>(from..).next().map(|(key, _)| key.clone())
    }

    /// The memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.unspilled_bytes() + self.runs.iter().map(Run::bytes).sum::<usize>()
    }

    #[inline]
    fn unspilled_bytes(&self) -> usize {
        self.bytes + self.tail_bytes + self.backlog.as_deref().map_or(0, Backlog::bytes)
    }

    pub fn spilled_bytes(&self) -> usize {
        self.spilled_bytes
    }

    pub fn runs(&self) -> usize {
        self.runs.len()
    }

    // ---- writing ----

    /// Buffers a write, and discards the older versions of the key that `boundaries` do not need.
    pub fn put(
        &mut self,
        key: Key,
        write: Write,
        command: CommandId,
        author: CommandId,
        boundaries: &Boundaries,
    ) -> TxnResult<()> {
        self.sort_backlog()?;
        if write.must_be_absent && self.get(&key, CommandId::MAX)?.flatten().is_some() {
            return Err(TxnError::KeyExists { key });
        }
        self.spill_if_full(version_bytes(&key, &write))?;
        self.write_count += 1;
        self.insert_count += usize::from(write.must_be_absent);
        self.emptied.note_write(&key, write.value.is_none(), command);
        if !self.append(&key, write.packed(), command, author) {
            self.insert(key, Version { command, author, write }, Some(boundaries));
        }
        Ok(())
    }

    /// Like [`Buffer::put`], but it copies the write, and does not look for an earlier one that a new key would collide with.
    #[inline]
    pub fn put_packed(
        &mut self,
        key: &[u8],
        write: PackedWrite<'_>,
        command: CommandId,
        author: CommandId,
        boundaries: &Boundaries,
    ) -> TxnResult<()> {
        if self.backlog.as_ref().is_some_and(|backlog| (backlog.command, backlog.author) != (command, author)) {
            self.sort_backlog()?;
        }
        self.spill_if_full(key.len() + write.bytes() + VERSION_BYTES)?;
        self.write_count += 1;
        self.insert_count += usize::from(write.must_be_absent);
        self.emptied.note_write(key, write.value.is_none(), command);
        if !self.append(key, write, command, author) && !self.postpone(key, write, command, author) {
            self.insert(key.into(), Version { command, author, write: Write::copy_of(write) }, Some(boundaries));
        }
        Ok(())
    }

    /// Without `boundaries`, all older versions are kept.
    fn insert(&mut self, key: Key, Version { command, author, write }: Version, boundaries: Option<&Boundaries>) {
        let versions = self.keys.get_or_default(key.clone());
        let write = match versions.last() {
            Some(last) => write.over(&last.write),
            None => write,
        };
        self.bytes += version_bytes(&key, &write);
        match versions.last_mut() {
            Some(last) if last.command == command => {
                self.bytes -= version_bytes(&key, &last.write);
                last.write = write;
            }
            _ => {
                assert!(versions.last().is_none_or(|last| last.command < command), "command ids only grow");
                while let [.., older, newer] = &mut versions[..]
                    && boundaries.is_some_and(|boundaries| !boundaries.separates(older.command, newer.command))
                {
                    newer.author = older.author;
                    let discarded = versions.remove(versions.len() - 2);
                    self.bytes -= version_bytes(&key, &discarded.write);
                    self.stale_entries += 1;
                }
                versions.push(Version { command, author, write });
                self.journal.push((command, key));
            }
        }
        if self.stale_entries > STALE_ENTRIES_MIN.max(self.journal.len() / 2) {
            self.compact_journal();
        }
    }

    fn compact_journal(&mut self) {
        let keys = &self.keys;
        let has = |versions: &Versions, command: &CommandId| {
            versions.binary_search_by_key(command, |version| version.command).is_ok()
        };
        self.journal.retain(|(command, key)| keys.get(key).is_some_and(|versions| has(versions, command)));
        self.stale_entries = 0;
    }

    /// Fills an empty buffer from writes in key order, without a search for each key.
    pub fn fill(&mut self, writes: Vec<(Key, Write)>, command: CommandId) -> TxnResult<()> {
        assert!(self.is_empty(), "only an empty buffer is filled");
        let bytes = writes.iter().map(|(key, write)| version_bytes(key, write)).sum();
        self.spill_if_full(bytes)?;
        self.bytes = bytes;
        self.write_count += writes.len();
        self.insert_count += writes.iter().filter(|(_, write)| write.must_be_absent).count();
        writes.iter().for_each(|(key, write)| self.emptied.note_write(key, write.value.is_none(), command));
        self.journal = writes.iter().map(|(key, _)| (command, key.clone())).collect();
        let versions = |write| SmallVec::from_buf([Version { command, author: command, write }]);
        self.keys = writes.into_iter().map(|(key, write)| (key, versions(write))).collect();
        Ok(())
    }

    /// Spills the buffer if `bytes` more would exceed its limit.
    fn spill_if_full(&mut self, bytes: usize) -> TxnResult<()> {
        let wanted = self.unspilled_bytes().saturating_add(bytes);
        let fits = wanted <= self.limit_bytes && self.reserve(wanted).is_ok();
        // A single write is in memory already, whatever its size; the next one spills it.
        if fits || self.keys.is_empty() && self.tails.is_empty() && self.backlog.is_none() {
            return Ok(());
        }
        let Some(scratch) = self.scratch.clone() else {
            return Err(TxnError::OutOfMemory {
                why: format!("the transaction's writes do not fit into {} bytes", self.limit_bytes),
            });
        };
        self.spill(&*scratch, None)
    }

    fn reserve(&mut self, wanted: usize) -> Result<(), env::BudgetExceeded> {
        let wanted = wanted.saturating_sub(UNCHARGED_BYTES);
        match &mut self.reserved {
            Some(reserved) if wanted > reserved.bytes() => {
                let missing = wanted - reserved.bytes();
                reserved.grow(missing.next_multiple_of(RESERVE_BYTES)).or_else(|_| reserved.grow(missing))
            }
            _ => Ok(()),
        }
    }

    /// `of_backlog` is the backlog's run, if that is written already.
    fn spill(&mut self, scratch: &dyn Scratch, of_backlog: Option<Run>) -> TxnResult<()> {
        tracing::debug!(bytes = self.unspilled_bytes(), "spilling a write buffer");
        self.spilled_bytes += self.unspilled_bytes();
        for Tail { mut run, .. } in self.tails.drain(..) {
            run.seal();
            self.runs.push(run);
        }
        self.tail_bytes = 0;
        self.runs.iter_mut().try_for_each(|run| run.spill(scratch))?;
        if !self.keys.is_empty() {
            self.runs.push(self.spill_map(scratch)?);
        }
        self.keys.clear();
        self.journal.clear();
        self.stale_entries = 0;
        self.bytes = 0;
        if let Some(backlog) = &self.backlog {
            self.runs.push(of_backlog.map_or_else(|| backlog.spill(scratch), Ok)?);
        }
        self.backlog = None;
        if let Some(reserved) = &mut self.reserved {
            reserved.clear();
        }
        Ok(())
    }

    fn spill_map(&self, scratch: &dyn Scratch) -> TxnResult<Run> {
        let mut run = Run::with_filter(self.keys.len());
        for (key, versions) in &self.keys {
            run.push(key, versions.iter().map(Version::packed));
            run.spill(scratch)?;
        }
        run.seal();
        run.spill(scratch).map(|()| run)
    }

    /// Forgets every write at or above `from`, the running command being `to`.
    pub fn undo(&mut self, from: CommandId, to: CommandId) {
        self.emptied.undo(from);
        self.backlog.take_if(|backlog| backlog.command >= from);
        let kept = self.journal.iter().rposition(|(command, _)| *command < from).map_or(0, |last| last + 1);
        for (_, key) in self.journal.drain(kept..).rev() {
            let Some(versions) = self.keys.get_mut(&key) else { continue };
            while versions.last().is_some_and(|version| version.command >= from) {
                let version = versions.pop().expect("it has a last version");
                self.bytes -= version_bytes(&key, &version.write);
            }
            if versions.is_empty() {
                self.keys.remove(&key);
            }
        }
        self.runs.retain(|run| run.first_command < from);
        self.tails.retain(|tail| tail.run.first_command < from);
        self.tail_bytes = self.tails.iter().map(|tail| tail.run.bytes()).sum();
        if self.all_runs().next().is_none() {
            self.undone.clear();
        } else if self.all_runs().any(|run| run.last_command >= from) {
            self.undone.truncate(self.undone.partition_point(|(first, _)| *first < from));
            self.undone.push((from, to));
        }
    }

    // ---- reading ----

    /// True if a read of `span` below the command `below` may see an own write. False positives are possible.
    pub fn may_show(&self, span: &Span, below: CommandId) -> bool {
        if span.is_empty() || !self.shows_anything(below) {
            return false;
        }
        let in_runs = self.all_runs().any(|run| run.overlaps(span));
        in_runs || self.keys.range::<Key, _>(&span.start..&span.end).next().is_some() || self.needs_backlog(span, below)
    }

    fn needs_backlog(&self, span: &Span, below: CommandId) -> bool {
        self.backlog.as_ref().is_some_and(|backlog| backlog.may_show(span, below))
    }

    /// True if any write has a command below `below`. It is cheap, so that a statement's own writes do not slow its
    /// scans.
    pub fn shows_anything(&self, below: CommandId) -> bool {
        self.journal.first().is_some_and(|(command, _)| *command < below)
            || self.all_runs().any(|run| run.first_command < below)
            || self.backlog.as_ref().is_some_and(|backlog| backlog.command < below)
    }

    pub fn writes(&self, key: &[u8]) -> TxnResult<bool> {
        Ok(self.in_backlog(key, CommandId::MAX).is_some()
            || self.in_map(key, CommandId::MAX).is_some()
            || self.in_runs(key, CommandId::MAX, |_| ())?.is_some())
    }

    /// The newest own write of `key` by a command below `below`. `Some(None)` is a deletion.
    pub fn get(&self, key: &[u8], below: CommandId) -> TxnResult<Option<Option<Bytes>>> {
        if let Some(write) = self.in_backlog(key, below) {
            return Ok(Some(Write::copy_of(write).value));
        }
        match self.in_map(key, below) {
            Some(write) => Ok(Some(write.value.clone())),
            None => self.in_runs(key, below, |write| write.value.map(Bytes::copy_from_slice)),
        }
    }

    fn in_backlog(&self, key: &[u8], below: CommandId) -> Option<PackedWrite<'_>> {
        self.backlog.as_ref().filter(|backlog| backlog.command < below)?.get(key)
    }

    fn in_map(&self, key: &[u8], below: CommandId) -> Option<&Write> {
        let versions = if self.is_beyond_tail(key) { None } else { self.keys.get(key) };
        versions?.iter().rev().find(|version| version.command < below).map(|version| &version.write)
    }

    fn in_runs<T>(&self, key: &[u8], below: CommandId, read: impl Fn(PackedWrite<'_>) -> T) -> TxnResult<Option<T>> {
        for run in self.all_runs().rev() {
            let newest = run.get(key, |versions| {
                let visible = versions.filter(|version| version.command < below && self.counts(version.command));
                visible.last().map(|version| read(version.write))
            })?;
            if newest.is_some() {
                return Ok(newest);
            }
        }
        Ok(None)
    }

    /// The author of the first write of `key` at or above `since`.
    pub fn first_author_since(&self, key: &[u8], since: CommandId) -> TxnResult<Option<CommandId>> {
        for run in self.all_runs().filter(|run| run.last_command >= since) {
            let author = run.get(key, |mut versions| {
                versions.find(|it| it.command >= since && self.counts(it.command)).map(|first| first.author)
            })?;
            if author.is_some() {
                return Ok(author);
            }
        }
        let first = self.keys.get(key).and_then(|versions| versions.iter().find(|version| version.command >= since));
        let in_backlog = || self.backlog.as_ref().filter(|it| it.command >= since && it.get(key).is_some());
        Ok(first.map(|version| version.author).or_else(|| Some(in_backlog()?.author)))
    }

    /// Own writes in `span` that are visible below `below`, at most `rows_max` of them.
    pub fn page(&mut self, span: &Span, reverse: bool, below: CommandId, rows_max: usize) -> TxnResult<OwnPage> {
        self.recent_page(span, reverse, CommandId::default(), below, rows_max)
    }

    /// The newest writes of the keys in `span` that were written at or above `since`. It examines up to `keys_max` keys.
    pub fn page_since(&mut self, span: &Span, since: CommandId, keys_max: usize) -> TxnResult<OwnPage> {
        let mut page = self.recent_page(span, false, since, CommandId::MAX, keys_max)?;
        for entry in std::mem::take(&mut page.entries) {
            if self.first_author_since(&entry.0, since)?.is_some() {
                page.entries.push(entry);
            }
        }
        Ok(page)
    }

    /// Like [`Buffer::page`] without the runs whose commands are all below `since`.
    fn recent_page(
        &mut self,
        span: &Span,
        reverse: bool,
        since: CommandId,
        below: CommandId,
        rows_max: usize,
    ) -> TxnResult<OwnPage> {
        let mut page = OwnPage::default();
        if !self.may_show(span, below) {
            return Ok(page);
        }
        if self.needs_backlog(span, below) {
            self.sort_backlog()?;
        }
        self.visit_recent(span, reverse, since, below, |written| {
            if page.entries.len() < rows_max {
                page.entries.push((written.to_key(), written.to_value()));
                return Continue(());
            }
            let last = &page.entries[rows_max - 1].0;
            page.rest = Some(if reverse {
                Span::new(span.start.clone(), last.clone())
            } else {
                Span::new(last.successor(), span.end.clone())
            });
            Break(())
        })?;
        Ok(page)
    }

    /// True if `span` may have a write at or above `since`. False positives are possible.
    pub fn may_have_writes_since(&self, span: &Span, since: CommandId) -> bool {
        let mut in_map = self.keys.range::<Key, _>(&span.start..&span.end).filter_map(|(_, versions)| versions.last());
        self.all_runs().any(|run| run.last_command >= since && run.overlaps(span))
            || self.needs_backlog(span, CommandId::MAX)
            || in_map.any(|version| version.command >= since)
    }

    /// Like [`Buffer::page`] for all of `span`. `None` if that exceeds `bytes_max`.
    pub fn packed(
        &mut self,
        span: &Span,
        below: CommandId,
        bytes_max: usize,
    ) -> TxnResult<Option<keyspace::BlockBuilder>> {
        if self.needs_backlog(span, below) {
            self.sort_backlog()?;
        }
        let (mut block, mut fits) = (keyspace::BlockBuilder::default(), true);
        self.visit(span, false, below, |written| {
            fits = block.bytes() + written.key.len() + written.write.bytes() <= bytes_max;
            if !fits {
                return Break(());
            }
            block.push(written.key, |out| written.write.encode(out));
            Continue(())
        })?;
        Ok(fits.then_some(block))
    }

    /// Adds the newest write of each key in `span` to the batch, in key order, until it is full. Returns the key to
    /// resume at.
    pub fn fill_batch<T>(
        &self,
        span: &Span,
        batch: &mut Batch<T>,
        mut form: impl FnMut(Key, Write) -> T,
    ) -> TxnResult<Option<Key>> {
        let mut rest = None;
        self.visit(span, false, CommandId::MAX, |written| {
            let PackedWrite { value, changes_key, must_be_absent, .. } = written.write;
            let size = written.key.len() + value.map_or(0, <[u8]>::len) + MUTATION_BYTES;
            if size > batch.bytes_left && !batch.writes.is_empty() {
                rest = Some(written.to_key());
                return Break(());
            }
            batch.bytes_left = batch.bytes_left.saturating_sub(size);
            batch.writes.push(form(written.to_key(), Write { value: written.to_value(), changes_key, must_be_absent }));
            Continue(())
        })?;
        Ok(rest)
    }

    /// The spilled runs and the tails, oldest first.
    fn all_runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs.iter().chain(self.tails.iter().map(|tail| &tail.run))
    }

    /// False for a command in a run that was rolled back.
    #[inline]
    fn counts(&self, command: CommandId) -> bool {
        let after = self.undone.partition_point(|(first, _)| *first <= command);
        self.undone[..after].last().is_none_or(|(_, last)| *last < command)
    }
}

/// The writes of one request. The first write is accepted whatever its size.
pub(crate) struct Batch<T> {
    pub writes: Vec<T>,
    bytes_left: usize,
}

impl<T> Batch<T> {
    pub fn new(bytes_max: usize) -> Batch<T> {
        Batch { writes: Vec::new(), bytes_left: bytes_max }
    }
}

/// Bytes of a mutation on the wire and in the log, besides key and value.
const MUTATION_BYTES: usize = 64;

fn version_bytes(key: &Key, write: &Write) -> usize {
    key.len() + write.value.as_ref().map_or(0, Bytes::len) + VERSION_BYTES
}

#[cfg(test)]
mod tests;
