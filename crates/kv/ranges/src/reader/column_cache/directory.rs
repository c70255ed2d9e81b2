//! What readers and writers do to the blocks of the column cache.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use columnar::{BLOCK_ROWS_MAX, ColumnSource};
use env::Mono;
use keyspace::{Key, Span, Timestamp};

use super::block::{SpanBlock, Version};
use super::changes::Changes;
use super::entries::{Entries, Entry, Partition, overlaps};
use super::file::{BlockFile, FIRST_WRITES};

/// A file makes way for another only after this long without a use. A scan of more than the quota would otherwise replace every
/// file before it reads it again.
const IDLE_TIME: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct Lookup {
    /// The block that contains the start of the span.
    pub found: Option<Found>,
    /// Where the next block starts, if that is within the span.
    pub next_start: Option<Key>,
    /// A block ends where the span starts, which is the sign of a long scan.
    pub follows_block: bool,
    pub has_free_memory: bool,
    pub has_free_disk: bool,
}

pub struct Found {
    pub entry: u64,
    /// The part that is in memory, and the file. Each comes with the keys of the scan's span at which the reader's rows may
    /// differ, or `None` if these are unknown or too many.
    pub block: SpanBlock,
    pub changed: Option<Vec<Key>>,
    pub file: Option<(Arc<BlockFile>, Option<Vec<Key>>)>,
    /// The number of writes that those lists include.
    pub writes: u64,
}

pub(super) struct Directory {
    pub entries: Entries,
    /// The spans that are being decoded, by the ids that their entries will have.
    watches: BTreeMap<u64, (Span, Changes)>,
    last_id: u64,
    /// The number of versions that have been noted.
    writes: u64,
    quota_bytes: u64,
}

impl Directory {
    pub fn new(entries: Entries) -> Directory {
        Directory { entries, watches: BTreeMap::new(), last_id: 0, writes: FIRST_WRITES, quota_bytes: 0 }
    }

    pub fn recover(&mut self, block: SpanBlock, file: BlockFile, changes: Changes) {
        self.last_id += 1;
        self.entries.add(Partition::Stored, Entry::new(self.last_id, block, changes, Some(Arc::new(file))));
    }

    // ---- readers ----

    pub fn get(
        &mut self,
        partition: Partition,
        span: &Span,
        at: Timestamp,
        wanted: &[ColumnSource],
        now: Mono,
    ) -> Lookup {
        let (follows_block, next_start) = self.entries.neighbours(partition, span);
        let found = self.entries.use_at(partition, &span.start, wanted, now).map(|entry| Found {
            entry: entry.id,
            block: entry.block.clone(),
            changed: entry.changed_since(entry.block.version, at, span),
            file: entry.file.as_ref().map(|file| (file.clone(), entry.changed_since(file.version, at, span))),
            writes: self.writes,
        });
        let has_free_disk = self.entries.file_bytes() < self.quota_bytes / 4 * 3;
        Lookup { found, next_start, follows_block, has_free_memory: self.entries.has_free_memory(), has_free_disk }
    }

    /// Returns the id of the watch, and the number of writes before it.
    pub fn watch(&mut self, span: &Span) -> (u64, u64) {
        self.last_id += 1;
        let changes = Changes::new(Version { at: Timestamp::ZERO, writes: self.writes }, BLOCK_ROWS_MAX);
        self.watches.insert(self.last_id, (span.clone(), changes));
        (self.last_id, self.writes)
    }

    pub fn unwatch(&mut self, id: u64) {
        self.watches.remove(&id);
    }

    pub fn insert(
        &mut self,
        partition: Partition,
        watch: u64,
        block: SpanBlock,
        newer: &[(Key, Timestamp)],
    ) -> Option<u64> {
        let mut changes = Changes::new(block.version, block.rows);
        if partition == Partition::Stored {
            let (_, watched) = self.watches.get(&watch).filter(|(_, changes)| !changes.are_lost())?;
            let newer = newer.iter().filter(|(key, _)| block.span.contains(key));
            let newer = newer.map(|(key, at)| (key, Version { at: *at, ..block.version }));
            newer.chain(watched.within(&block.span)).all(|(key, write)| changes.note(key, write)).then_some(())?;
        }
        self.entries.add(partition, Entry::new(watch, block, changes, None));
        Some(watch)
    }

    pub fn update(&mut self, partition: Partition, entry: u64, block: SpanBlock) {
        self.entries.edit(&(partition, block.span.start.clone()), |own, _| {
            // Without its keys, a block is of use only beside its file.
            let is_whole = block.keys.is_some() || own.file.as_ref().is_some_and(|file| file.version == block.version);
            if own.id == entry && own.changes.reach(block.version) && is_whole {
                if own.file.is_none() {
                    own.changes.forget_up_to(block.version);
                }
                own.block = block;
            }
        });
    }

    // ---- files ----

    pub fn set_quota(&mut self, bytes: u64) {
        self.quota_bytes = bytes;
        while self.entries.file_bytes() > bytes && self.entries.evict_file(|_| true) {}
    }

    /// True if the quota allows a file for this block.
    pub fn make_room(&mut self, block: &SpanBlock, now: Mono) -> bool {
        let replaced = self.entries.stored_at(&block.span.start).map_or(0, |entry| entry.disk_bytes());
        let bytes = (block.bytes() as u64).saturating_sub(replaced);
        let is_idle = |used_at: Mono| used_at == Mono::default() || now.since(used_at) >= IDLE_TIME;
        while self.entries.file_bytes() + bytes > self.quota_bytes {
            if bytes > self.quota_bytes || !self.entries.evict_file(is_idle) {
                return false;
            }
        }
        true
    }

    /// Makes `block`, which `file` has, the block of its entry. No write of versions may be under way.
    pub fn set_file(&mut self, entry: u64, block: &SpanBlock, file: BlockFile, now: Mono) {
        let mut unused = Some(file);
        self.entries.edit(&(Partition::Stored, block.span.start.clone()), |own, records| {
            let Some(file) = unused.take_if(|_| own.id == entry && own.changes.reach(block.version)) else { return };
            records.detach_file(own);
            own.changes.forget_up_to(block.version);
            let (changed, horizon) = own.changes.beside_file(block.version);
            file.put_manifest(&mut records.batch, block, horizon);
            for key in changed {
                let up_to = own.changes.renew_mark(&key).expect("the key has no mark");
                file.put_mark(&mut records.batch, &key, up_to);
            }
            (own.block, own.file, own.used_at) = (block.clone(), Some(Arc::new(file)), now);
        });
        self.entries.records.obsolete_files.extend(unused.map(|file| file.id));
    }

    /// Forgets the block that starts at `start`, if it still has this file.
    pub fn remove_file(&mut self, start: &Key, file: u64) {
        if self.entries.stored_at(start).and_then(|entry| entry.file.as_ref()).is_some_and(|own| own.id == file) {
            self.entries.remove(&(Partition::Stored, start.clone()));
        }
    }

    // ---- writers ----

    pub fn is_empty(&self) -> bool {
        self.watches.is_empty() && !self.entries.has_stored()
    }

    /// Notes that the version with this key in the engine has been written or deleted.
    pub fn note(&mut self, version_key: &[u8]) {
        let Ok((key, at)) = mvcc::split_data_key(version_key) else { return };
        self.writes += 1;
        let write = Version { at, writes: self.writes };
        for (_, changes) in self.watches.values_mut().filter(|(span, _)| span.contains(key)) {
            if !changes.note(key, write) {
                changes.lose();
            }
        }
        let Some(start) = self.entries.note(key, write).err() else { return };
        // The entry stays, and tells the next scan that these rows change too often for a file.
        self.entries.edit(&(Partition::Stored, start), |entry, records| {
            records.detach_file(entry);
            entry.changes.lose();
            (entry.block.keys, entry.block.columns) = (None, Vec::new());
        });
    }

    /// True if a block or a watch may have keys of the versions in `start..end`.
    pub fn concerns(&self, start: &[u8], end: &[u8]) -> bool {
        self.watches.values().any(|(span, _)| overlaps(span, start, end))
            || self.entries.overlapping(start, end).next().is_some()
    }

    /// Notes that the versions in `start..end` have been deleted.
    pub fn note_cleared(&mut self, start: &[u8], end: &[u8]) {
        let watches = self.watches.values_mut().filter(|(span, _)| overlaps(span, start, end));
        watches.for_each(|(_, changes)| changes.lose());
        for start in Vec::from_iter(self.entries.overlapping(start, end).cloned()) {
            self.entries.remove(&(Partition::Stored, start));
        }
    }
}
