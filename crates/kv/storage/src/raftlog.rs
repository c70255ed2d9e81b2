//! # The raft log of one range
//!
//! A handle that keeps the bounds of the log and its newest entries in memory, over the engine's [`LogStore`](crate::LogStore).
//!
//! * Methods that change the log put the change into a [`Batch`] and update the memory at once. One batch may gather the
//!   changes of many ranges. Nothing is durable before the caller has written it as `Logged` and synced.
//! * The newest entries stay in memory until [`RaftLog::shrink_cache`] evicts them. Entries whose batch is not written
//!   yet must not be evicted.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::log_store::{ReadBudget, missing_entry};
use crate::{Batch, Engine, LogChange, LogEntry, LogState, Result};

/// The most entries, and bytes of them, that are read into memory when a log is opened.
const CACHED_AT_OPEN: u64 = 256;
const CACHE_BYTES_AT_OPEN: usize = 1 << 20;

pub struct RaftLog {
    engine: Arc<dyn Engine>,
    range: u64,
    /// Index and term of the entry before the first.
    begin: (u64, u64),
    last: u64,
    /// The index and the term of the first entry of each term. Raft looks up terms for every message, which must not
    /// wait for the disk.
    terms: Vec<(u64, u64)>,
    /// The newest entries, contiguous, ending at `last`.
    cache: VecDeque<LogEntry>,
    cache_bytes: usize,
    hard_state: Option<Bytes>,
}

impl RaftLog {
    /// Loads the log of `range`; an unknown range has an empty one.
    pub fn open(engine: Arc<dyn Engine>, range: u64) -> Result<RaftLog> {
        let LogState { hard_state, begin, last } = engine.logs().state(range)?;
        let mut log = RaftLog { begin, last, hard_state, ..RaftLog::empty(engine, range) };
        for index in (begin.0.max(last.saturating_sub(CACHED_AT_OPEN)) + 1..=last).rev() {
            let entry = log.read(index)?;
            log.cache_bytes += entry.data.len();
            log.cache.push_front(entry);
            if log.cache_bytes >= CACHE_BYTES_AT_OPEN {
                break;
            }
        }
        if let Some(term) = log.cache.back().map(|entry| entry.term) {
            log.find_terms(begin, (last, term))?;
        }
        log.check_invariants();
        Ok(log)
    }

    /// The log of a range that has none, or whose log the caller [erases](RaftLog::erase) first.
    pub fn empty(engine: Arc<dyn Engine>, range: u64) -> RaftLog {
        let cache = VecDeque::new();
        RaftLog { engine, range, begin: (0, 0), last: 0, terms: Vec::new(), cache, cache_bytes: 0, hard_state: None }
    }

    /// The first index that can be read; `last_index() + 1` if the log is empty.
    pub fn first_index(&self) -> u64 {
        self.begin.0 + 1
    }

    /// The last index, or the truncation index if the log is empty.
    pub fn last_index(&self) -> u64 {
        self.last
    }

    /// The term of an entry, including the last truncated one. `None` outside the log.
    pub fn term(&self, index: u64) -> Result<Option<u64>> {
        Ok((self.begin.0..=self.last).contains(&index).then(|| self.term_within(index)))
    }

    pub fn range(&self) -> u64 {
        self.range
    }

    /// The entries from this index on are in memory.
    pub fn first_cached_index(&self) -> u64 {
        self.last + 1 - self.cache.len() as u64
    }

    pub fn hard_state(&self) -> Option<&Bytes> {
        self.hard_state.as_ref()
    }

    /// The entries of `range` in order, until their data exceeds `bytes_max`, and at least one. The range must be
    /// within the log.
    pub fn entries(&self, range: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        assert!(self.first_index() <= range.start, "an entry that was cut off is not asked for");
        assert!(range.end <= self.last + 1, "an entry that does not exist is not asked for");
        let cache_start = self.first_cached_index();
        let on_disk = range.start..range.end.min(cache_start);
        let mut entries = Vec::new();
        if !on_disk.is_empty() {
            entries = self.engine.logs().entries(self.range, on_disk.clone(), bytes_max)?;
            if (entries.len() as u64) < on_disk.end - on_disk.start {
                return Ok(entries);
            }
        }
        let mut budget = ReadBudget::new(bytes_max);
        entries.retain(|entry| budget.admits(entry.data.len()));
        entries.extend(self.cached_within(range.start.max(cache_start)..range.end, budget).cloned());
        Ok(entries)
    }

    /// Like [`RaftLog::entries`] without copies. `None` unless the entries are in memory.
    pub fn cached_entries(&self, range: Range<u64>, bytes_max: u64) -> Option<impl Iterator<Item = &LogEntry>> {
        assert!(range.end <= self.last + 1, "an entry that does not exist is not asked for");
        (range.start >= self.first_cached_index()).then(|| self.cached_within(range, ReadBudget::new(bytes_max)))
    }

    fn cached_within(&self, range: Range<u64>, mut budget: ReadBudget) -> impl Iterator<Item = &LogEntry> {
        let cache_start = self.first_cached_index();
        let entries = range.map(move |index| &self.cache[(index - cache_start) as usize]);
        entries.take_while(move |entry| budget.admits(entry.data.len()))
    }

    /// Appends contiguous entries that start at most one past the last index. Existing entries from that index on are
    /// replaced.
    pub fn append(&mut self, entries: &[LogEntry], batch: &mut Batch) {
        let Some(first) = entries.first() else { return };
        assert!(first.index > self.begin.0, "what was cut off is committed and never replaced");
        assert!(first.index <= self.last + 1, "entries are appended without a gap");
        self.truncate_cache_from(first.index);
        self.terms.retain(|(start, _)| *start < first.index);
        self.last = first.index - 1;
        for entry in entries {
            assert!(entry.index == self.last + 1, "entries are contiguous");
            batch.change_log(self.range, LogChange::Append(entry.clone()));
            self.cache_bytes += entry.data.len();
            self.cache.push_back(entry.clone());
            self.end_with(entry);
        }
        self.check_invariants();
    }

    pub fn set_hard_state(&mut self, bytes: Bytes, batch: &mut Batch) {
        batch.change_log(self.range, LogChange::HardState(bytes.clone()));
        self.hard_state = Some(bytes);
    }

    /// Truncates the log up to `through`, which must be applied and flushed. It is idempotent.
    pub fn truncate_prefix(&mut self, through: u64, batch: &mut Batch) -> Result<()> {
        if through <= self.begin.0 {
            return Ok(());
        }
        assert!(through <= self.last, "only what exists is cut off");
        let term = self.term(through)?.expect("an index within the log has a term");
        batch.change_log(self.range, LogChange::Truncate { index: through, term });
        self.begin = (through, term);
        self.terms.retain(|(start, _)| *start > through);
        while self.cache.front().is_some_and(|entry| entry.index <= through) {
            self.pop_cached();
        }
        self.check_invariants();
        Ok(())
    }

    /// Empties the log so that it starts after `index`, for a snapshot at that index.
    pub fn reset(&mut self, index: u64, term: u64, batch: &mut Batch) {
        batch.change_log(self.range, LogChange::Reset { index, term });
        self.begin = (index, term);
        self.last = index;
        self.terms.clear();
        self.cache.clear();
        self.cache_bytes = 0;
        self.check_invariants();
    }

    /// Erases the log and its hard state, because the replica is removed from this node.
    pub fn destroy(self, batch: &mut Batch) {
        RaftLog::erase(self.range, batch);
    }

    /// Like [`RaftLog::destroy`], for a log that cannot be opened.
    pub fn erase(range: u64, batch: &mut Batch) {
        batch.change_log(range, LogChange::Erase);
    }

    /// Forgets cached entries up to `through`. Their batch must have been written.
    pub fn shrink_cache(&mut self, through: u64) {
        while self.cache.front().is_some_and(|entry| entry.index <= through) {
            self.pop_cached();
        }
    }

    /// True if the entry exists, but not in memory.
    pub fn must_be_read(&self, index: u64) -> bool {
        (self.first_index()..=self.last).contains(&index) && self.cached(index).is_none()
    }

    /// Bytes of data of the entries in memory.
    pub fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    fn end_with(&mut self, entry: &LogEntry) {
        self.last = entry.index;
        if entry.term != self.term_within(entry.index) {
            self.terms.push((entry.index, entry.term));
        }
    }

    fn term_within(&self, index: u64) -> u64 {
        self.terms.iter().rfind(|(start, _)| *start <= index).map_or(self.begin.1, |(_, term)| *term)
    }

    /// Finds the changes of the term between two entries by bisection, since terms never decrease. Each is an index and a term.
    fn find_terms(&mut self, low: (u64, u64), high: (u64, u64)) -> Result<()> {
        if low.1 == high.1 {
            return Ok(());
        }
        if low.0 + 1 == high.0 {
            self.terms.push(high);
            return Ok(());
        }
        let index = low.0.midpoint(high.0);
        let term = match self.cached(index) {
            Some(entry) => entry.term,
            None => self.read(index)?.term,
        };
        self.find_terms(low, (index, term))?;
        self.find_terms((index, term), high)
    }

    fn cached(&self, index: u64) -> Option<&LogEntry> {
        let start = self.cache.front()?.index;
        self.cache.get(usize::try_from(index.checked_sub(start)?).ok()?)
    }

    fn pop_cached(&mut self) {
        if let Some(entry) = self.cache.pop_front() {
            self.cache_bytes -= entry.data.len();
        }
    }

    fn truncate_cache_from(&mut self, index: u64) {
        while self.cache.back().is_some_and(|entry| entry.index >= index) {
            let entry = self.cache.pop_back().expect("it was just looked at");
            self.cache_bytes -= entry.data.len();
        }
    }

    fn read(&self, index: u64) -> Result<LogEntry> {
        let mut entries = self.engine.logs().entries(self.range, index..index + 1, 0)?;
        entries.pop().ok_or_else(|| missing_entry(self.range, index))
    }

    fn check_invariants(&self) {
        assert!(self.begin.0 <= self.last, "a log does not end before it begins");
        if let (Some(front), Some(back)) = (self.cache.front(), self.cache.back()) {
            assert!(front.index > self.begin.0, "nothing that was cut off is cached");
            assert!(back.index == self.last, "the cache ends where the log ends");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, MemoryDisk, MemoryEngine};

    fn entry(index: u64, term: u64, data: &str) -> LogEntry {
        LogEntry { index, term, kind: 0, data: Bytes::copy_from_slice(data.as_bytes()) }
    }

    fn data_of(entries: &[LogEntry]) -> Vec<&str> {
        entries.iter().map(|entry| std::str::from_utf8(&entry.data).unwrap()).collect()
    }

    fn open(disk: &MemoryDisk) -> (Arc<MemoryEngine>, Result<RaftLog>) {
        let engine = Arc::new(MemoryEngine::open(disk));
        let log = RaftLog::open(engine.clone(), 7);
        (engine, log)
    }

    /// A log with the entries 1a, 2b and 3c, all in term 1.
    fn filled(disk: &MemoryDisk) -> (Arc<MemoryEngine>, RaftLog) {
        let (engine, log) = open(disk);
        let mut log = log.unwrap();
        let mut batch = Batch::new();
        log.append(&[entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")], &mut batch);
        log.set_hard_state(Bytes::from_static(b"vote"), &mut batch);
        engine.write(&batch, Durability::Logged).unwrap();
        engine.sync().unwrap();
        (engine, log)
    }

    #[test]
    fn a_synced_log_survives_a_crash() {
        let disk = MemoryDisk::new();
        let (engine, mut log) = filled(&disk);
        let mut unsynced = Batch::new();
        log.append(&[entry(4, 1, "d")], &mut unsynced);
        engine.write(&unsynced, Durability::Logged).unwrap();
        disk.crash(&mut |_| 0); // the unluckiest choice
        let log = open(&disk).1.unwrap();
        assert_eq!((log.first_index(), log.last_index()), (1, 3));
        assert_eq!(data_of(&log.entries(1..4, u64::MAX).unwrap()), ["a", "b", "c"]);
        assert_eq!(log.hard_state().unwrap(), "vote");
    }

    #[test]
    fn a_later_term_replaces_the_tail_also_on_disk() {
        let disk = MemoryDisk::new();
        let (engine, mut log) = filled(&disk);
        let mut batch = Batch::new();
        log.append(&[entry(2, 2, "B")], &mut batch);
        engine.write(&batch, Durability::Logged).unwrap();
        let reopened = open(&disk).1.unwrap();
        for log in [&log, &reopened] {
            assert_eq!(log.last_index(), 2);
            assert_eq!(log.term(2).unwrap(), Some(2));
            assert_eq!(log.term(3).unwrap(), None);
            assert_eq!(data_of(&log.entries(1..3, u64::MAX).unwrap()), ["a", "B"]);
        }
    }

    #[test]
    fn terms_are_known_without_the_disk() {
        let disk = MemoryDisk::new();
        let (engine, mut log) = filled(&disk);
        let mut batch = Batch::new();
        log.append(&[entry(4, 3, "d"), entry(5, 3, "e")], &mut batch);
        log.append(&[entry(3, 2, "C"), entry(4, 2, "D")], &mut batch);
        engine.write(&batch, Durability::Logged).unwrap();
        log.shrink_cache(4);
        assert_eq!([3, 4, 5].map(|index| log.term(index).unwrap()), [Some(2), Some(2), None]);
        assert_eq!(disk.reads(), 0);
        assert_eq!((log.term(2).unwrap(), disk.reads()), (Some(1), 0));

        let mut batch = Batch::new();
        log.append(&(5..1000).map(|index| entry(index, 2 + index / 300, "")).collect::<Vec<_>>(), &mut batch);
        engine.write(&batch, Durability::Logged).unwrap();
        let (reopened, reads) = (open(&disk).1.unwrap(), disk.reads());
        assert!((3..1000).all(|index| reopened.term(index).unwrap() == Some(2 + index / 300)));
        assert_eq!(disk.reads(), reads);
    }

    #[test]
    fn a_truncated_log_remembers_the_term_before_its_first_entry() {
        let disk = MemoryDisk::new();
        let (engine, mut log) = filled(&disk);
        let mut batch = Batch::new();
        log.truncate_prefix(2, &mut batch).unwrap();
        engine.write(&batch, Durability::Logged).unwrap();
        let reopened = open(&disk).1.unwrap();
        for log in [&log, &reopened] {
            assert_eq!((log.first_index(), log.last_index()), (3, 3));
            assert_eq!((log.term(1).unwrap(), log.term(2).unwrap()), (None, Some(1)));
        }
        let mut batch = Batch::new();
        let mut log = reopened;
        log.reset(10, 4, &mut batch);
        assert_eq!((log.first_index(), log.last_index(), log.term(10).unwrap()), (11, 10, Some(4)));
    }

    #[test]
    fn entries_come_from_cache_and_disk_within_the_budget() {
        let disk = MemoryDisk::new();
        let (_engine, mut log) = filled(&disk);
        for cached_from in [0, 1, 2, 3] {
            log.shrink_cache(cached_from);
            assert_eq!(data_of(&log.entries(1..4, u64::MAX).unwrap()), ["a", "b", "c"]);
            assert_eq!(data_of(&log.entries(2..4, 0).unwrap()), ["b"]);
            assert_eq!(data_of(&log.entries(1..4, 2).unwrap()), ["a", "b"]);
            assert_eq!(log.term(1).unwrap(), Some(1));
        }
        assert_eq!(log.cache_bytes(), 0);
    }

    #[test]
    fn the_logs_of_ranges_are_independent() {
        let disk = MemoryDisk::new();
        let (engine, log) = filled(&disk);
        let mut other = RaftLog::open(engine.clone(), 8).unwrap();
        assert_eq!(other.last_index(), 0);
        let mut batch = Batch::new();
        other.append(&[entry(1, 9, "x")], &mut batch);
        log.destroy(&mut batch);
        engine.write(&batch, Durability::Logged).unwrap();
        assert_eq!(open(&disk).1.unwrap().last_index(), 0);
        assert_eq!(RaftLog::open(Arc::new(MemoryEngine::open(&disk)), 8).unwrap().last_index(), 1);
    }
}
