//! The blocks of the column cache with their changes and files, within its memory.
//!
//! Memory is freed column by column: first those that no scan has asked for, and then the least recently used. A block that has a
//! file is forgotten only when no column is left in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use columnar::ColumnSource;
use env::Mono;
use keyspace::{Epoch, Key, RangeId, Span, Timestamp};
use storage::{Batch, entries_end};

use super::block::{CachedColumn, SpanBlock, Version};
use super::changes::{Changes, patched_max};
use super::file::BlockFile;

/// A set of blocks that are disjoint.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Partition {
    /// The rows as the engine has them.
    Stored,
    /// The base of a branch. `wanted_type` is one of that branch's type OIDs if the rows are translated.
    Base {
        range: RangeId,
        at: Timestamp,
        /// The term and the epoch under which a leader has read the rows.
        leadership: Option<(u64, Epoch)>,
        wanted_type: Option<u32>,
    },
}

/// The partition of a block and the start of its span.
type BlockId = (Partition, Key);

pub(super) struct Entry {
    pub id: u64,
    pub block: SpanBlock,
    pub changes: Changes,
    pub file: Option<Arc<BlockFile>>,
    /// It is later than those of the columns, so the entry is evicted after them.
    last_use: Use,
    /// The default until a scan uses it.
    pub used_at: Mono,
}

/// A position in the order of eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Use {
    class: Class,
    /// The sequence number of the last use, or 0 until it is cached.
    number: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Unwanted,
    Wanted,
    EntryWithFile,
}

/// The last use of each entry and of each column.
#[derive(Default)]
struct Uses {
    in_order: BTreeMap<Use, BlockId>,
    latest: u64,
}

#[derive(Default)]
pub(super) struct Entries {
    by_start: BTreeMap<Partition, BTreeMap<Key, Entry>>,
    uses: Uses,
    bytes: usize,
    capacity_bytes: usize,
    file_bytes: u64,
    pub records: Records,
}

/// What the engine and the disk have yet to learn.
#[derive(Default)]
pub(super) struct Records {
    /// Changes of manifests and marks.
    pub batch: Batch,
    pub obsolete_files: Vec<u64>,
}

impl Records {
    pub fn detach_file(&mut self, entry: &mut Entry) {
        if let Some(file) = entry.file.take() {
            file.delete_records(&mut self.batch, entry.changes.take_marks());
            self.obsolete_files.push(file.id);
        }
    }
}

impl Use {
    pub fn of_new_column(is_wanted: bool) -> Use {
        Use { class: if is_wanted { Class::Wanted } else { Class::Unwanted }, number: 0 }
    }
}

impl Uses {
    fn add(&mut self, id: &BlockId, class: Class) -> Use {
        self.latest += 1;
        let new = Use { class, number: self.latest };
        self.in_order.insert(new, id.clone());
        new
    }

    fn renew(&mut self, last_use: &mut Use, class: Class) {
        let id = self.in_order.remove(last_use).expect("every last use is recorded");
        *last_use = self.add(&id, class);
    }
}

impl Entry {
    pub fn new(id: u64, block: SpanBlock, changes: Changes, file: Option<Arc<BlockFile>>) -> Entry {
        Entry { id, block, changes, file, last_use: Use::of_new_column(true), used_at: Mono::default() }
    }

    fn bytes(&self) -> usize {
        self.block.bytes() + self.changes.bytes() + self.file.as_ref().map_or(0, |file| file.memory_bytes())
    }

    pub fn disk_bytes(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.disk_bytes())
    }

    fn class(&self) -> Class {
        if self.file.is_some() { Class::EntryWithFile } else { Class::Wanted }
    }

    /// See [`Changes::since`]. It is `None` too if the keys are too many.
    pub fn changed_since(&self, version: Version, at: Timestamp, span: &Span) -> Option<Vec<Key>> {
        self.changes.since(version, at, span).filter(|keys| keys.len() <= patched_max(self.block.rows))
    }

    /// Leaves to the file what memory need not have.
    fn trim(&mut self) {
        match &self.file {
            Some(file) if self.block.columns.is_empty() => self.block = file.without_contents(&self.block),
            Some(file) if file.version == self.block.version => self.block.keys = None,
            _ => {}
        }
    }
}

impl Entries {
    pub fn new(capacity_bytes: usize, batch: Batch) -> Entries {
        Entries { capacity_bytes, records: Records { batch, obsolete_files: Vec::new() }, ..Entries::default() }
    }

    pub fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub fn has_free_memory(&self) -> bool {
        self.bytes < self.capacity_bytes / 4 * 3
    }

    pub fn has_stored(&self) -> bool {
        self.by_start.contains_key(&Partition::Stored)
    }

    pub fn stored_at(&mut self, key: &[u8]) -> Option<&Entry> {
        entry_at(self.by_start.get_mut(&Partition::Stored)?, key).map(|entry| &*entry)
    }

    /// Whether a block ends where `span` starts, and the start of the next one within it.
    pub fn neighbours(&self, partition: Partition, span: &Span) -> (bool, Option<Key>) {
        let Some(entries) = self.by_start.get(&partition) else { return (false, None) };
        let previous = entries.range::<Key, _>(..&span.start).next_back();
        let next = entries.range::<Key, _>((Excluded(&span.start), Excluded(&span.end))).next();
        (previous.is_some_and(|(_, entry)| entry.block.span.end == span.start), next.map(|(start, _)| start.clone()))
    }

    /// The starts of the stored blocks that may have keys of the versions in `start..end`.
    pub fn overlapping<'e>(&'e self, start: &'e [u8], end: &'e [u8]) -> impl Iterator<Item = &'e Key> {
        let entries = self.by_start.get(&Partition::Stored).into_iter();
        let below_end = entries.flat_map(move |entries| entries.range::<[u8], _>((Unbounded, Excluded(end))).rev());
        below_end.take_while(move |(_, entry)| overlaps(&entry.block.span, start, end)).map(|(start, _)| start)
    }

    /// The entry that has `key`. It counts as used, with its `wanted` columns.
    pub fn use_at(&mut self, partition: Partition, key: &[u8], wanted: &[ColumnSource], now: Mono) -> Option<&Entry> {
        let entry = entry_at(self.by_start.get_mut(&partition)?, key)?;
        let used = entry.block.columns.iter_mut().filter(|column| wanted.contains(&column.source));
        used.for_each(|column| self.uses.renew(&mut column.last_use, Class::Wanted));
        let class = entry.class();
        self.uses.renew(&mut entry.last_use, class);
        entry.used_at = now;
        Some(entry)
    }

    /// Adds a write to the changes of its block, if it has one. Fails with the start of that block if they have no room for it.
    pub fn note(&mut self, key: &[u8], write: Version) -> Result<(), Key> {
        let stored = self.by_start.get_mut(&Partition::Stored).and_then(|entries| entry_at(entries, key));
        let Some(entry) = stored else { return Ok(()) };
        let bytes = entry.changes.bytes();
        if !entry.changes.note(key, write) {
            return Err(entry.block.span.start.clone());
        }
        if let Some(file) = &entry.file
            && let Some(up_to) = entry.changes.renew_mark(key)
            && !env::sabotage("column_file_without_marks")
        {
            file.put_mark(&mut self.records.batch, key, up_to);
        }
        self.bytes += entry.changes.bytes() - bytes;
        self.fit_memory();
        Ok(())
    }

    /// Removes the least recently used block that has a file, if the time of that use lets it go.
    pub fn evict_file(&mut self, may_go: impl Fn(Mono) -> bool) -> bool {
        let mut with_files = self.uses.in_order.range(Use { class: Class::EntryWithFile, number: 0 }..);
        let oldest = with_files.next().map(|(_, id)| id.clone());
        let oldest = oldest.filter(|(_, start)| self.stored_at(start).is_some_and(|entry| may_go(entry.used_at)));
        oldest.inspect(|id| self.remove(id)).is_some()
    }

    /// Makes those of these files obsolete that belong to no block.
    pub fn discard_unknown(&mut self, files: impl Iterator<Item = u64>) {
        let entries = self.by_start.values().flat_map(BTreeMap::values);
        let known: BTreeSet<u64> = entries.filter_map(|entry| Some(entry.file.as_ref()?.id)).collect();
        self.records.obsolete_files.extend(files.filter(|id| !known.contains(id)));
    }

    /// Keeps an entry in place of those that overlap it.
    pub fn add(&mut self, partition: Partition, entry: Entry) {
        let (entries, span) = (self.by_start.get(&partition).into_iter(), &entry.block.span);
        let below_end = entries.flat_map(|entries| entries.range::<Key, _>(..&span.end).rev());
        let overlapping = below_end.take_while(|(_, other)| other.block.span.end > span.start);
        for start in Vec::from_iter(overlapping.map(|(start, _)| start.clone())) {
            self.remove(&(partition, start));
        }
        self.put(partition, entry);
        self.fit_memory();
    }

    /// Changes an entry, if it exists, and then accounts for it again.
    pub fn edit(&mut self, id: &BlockId, change: impl FnOnce(&mut Entry, &mut Records)) {
        if let Some(mut entry) = self.take(id) {
            change(&mut entry, &mut self.records);
            self.put(id.0, entry);
            self.fit_memory();
        }
    }

    pub fn remove(&mut self, id: &BlockId) {
        if let Some(mut entry) = self.take(id) {
            self.records.detach_file(&mut entry);
        }
    }

    fn take(&mut self, (partition, start): &BlockId) -> Option<Entry> {
        let entries = self.by_start.get_mut(partition)?;
        let entry = entries.remove(start)?;
        if entries.is_empty() {
            self.by_start.remove(partition);
        }
        (self.bytes, self.file_bytes) = (self.bytes - entry.bytes(), self.file_bytes - entry.disk_bytes());
        for last_use in entry.block.columns.iter().map(|column| column.last_use).chain([entry.last_use]) {
            self.uses.in_order.remove(&last_use);
        }
        Some(entry)
    }

    /// The columns are new, or come from a block of the same span.
    fn put(&mut self, partition: Partition, mut entry: Entry) {
        entry.trim();
        let id = (partition, entry.block.span.start.clone());
        for CachedColumn { last_use, .. } in &mut entry.block.columns {
            if last_use.number == 0 {
                *last_use = self.uses.add(&id, last_use.class);
            } else {
                let other = self.uses.in_order.insert(*last_use, id.clone());
                assert!(other.is_none(), "a use belongs to one span");
            }
        }
        entry.last_use = self.uses.add(&id, entry.class());
        (self.bytes, self.file_bytes) = (self.bytes + entry.bytes(), self.file_bytes + entry.disk_bytes());
        self.by_start.entry(partition).or_default().insert(id.1, entry);
    }

    fn fit_memory(&mut self) {
        while self.bytes > self.capacity_bytes {
            let (oldest, id) = self.uses.in_order.pop_first().expect("the cache is not empty");
            let entry = self.by_start.get_mut(&id.0).and_then(|entries| entries.get_mut(&id.1));
            let entry = entry.expect("only cached blocks have uses");
            let Some(position) = entry.block.columns.iter().position(|column| column.last_use == oldest) else {
                self.remove(&id);
                continue;
            };
            self.bytes -= entry.bytes();
            entry.block.columns.swap_remove(position);
            entry.trim();
            self.bytes += entry.bytes();
        }
    }

    pub fn check_invariants(&self) {
        for entries in self.by_start.values() {
            let mut pairs = entries.values().zip(entries.keys().skip(1));
            assert!(pairs.all(|(entry, next)| entry.block.span.end <= *next), "the blocks of a partition are disjoint");
        }
        let entries = || self.by_start.values().flat_map(BTreeMap::values);
        for Entry { block, changes, file, last_use, .. } in entries() {
            assert!(block.columns.iter().all(|column| column.last_use < *last_use), "a block outlives its columns");
            let is_in_file = file.as_ref().is_some_and(|file| file.version == block.version);
            assert!(block.keys.is_some() || is_in_file || changes.are_lost(), "the keys of a block can be had");
            assert!(file.iter().all(|file| changes.reach(file.version)), "the changes reach back to the file");
        }
        let parts: usize = entries().map(|entry| 1 + entry.block.columns.len()).sum();
        assert_eq!(self.uses.in_order.len(), parts, "everything can be evicted");
        assert_eq!(self.bytes, entries().map(Entry::bytes).sum::<usize>());
        assert_eq!(self.file_bytes, entries().map(Entry::disk_bytes).sum::<u64>());
    }
}

fn entry_at<'e>(entries: &'e mut BTreeMap<Key, Entry>, key: &[u8]) -> Option<&'e mut Entry> {
    let (_, entry) = entries.range_mut::<[u8], _>((Unbounded, Included(key))).next_back()?;
    (*key < *entry.block.span.end).then_some(entry)
}

/// True if `span` may have the key of a version in `start..end`.
pub(super) fn overlaps(span: &Span, start: &[u8], end: &[u8]) -> bool {
    *span.start < *end && *entries_end(&span.end) > *start
}
