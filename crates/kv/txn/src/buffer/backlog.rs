//! The backlog: writes of a large statement that do not ascend, such as the entries of a secondary index.
//!
//! They are appended as they come and sorted once, which takes a fraction of the time and memory of the ordered map. The backlog
//! is newer than all other parts of the buffer. It is sorted into them before a scan needs it, and before another command writes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use env::FastPath;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use keyspace::{Key, PackedWrite, Span, compare_keys, index_prefix};

use super::run::{PackedVersion, Run};
use super::{Buffer, VERSION_BYTES, Version, Write};
use crate::scratch::Scratch;
use crate::{CommandId, TxnResult};

/// A backlog that would take more than this fraction of the buffer as a part of the map is spilled instead.
const SPILLED_DIVISOR: usize = 4;

/// The memory of a write besides its bytes: its extent, and its entry in the sort or in the hash table.
const WRITE_BYTES: usize = size_of::<Extent>() + size_of::<SortEntry>();

/// The first bytes of a key, and the position of its write in the backlog.
type SortEntry = ([u64; 2], usize);

pub(super) struct Backlog {
    pub command: CommandId,
    pub author: CommandId,
    /// Shared only with the jobs of a parallel spill.
    pub writes: Arc<Writes>,
    /// The prefixes of the indexes that were written.
    indexes: BTreeSet<Key>,
    /// Built only if keys are looked up, as for a unique index.
    lookup: RefCell<Lookup>,
}

/// The key and the packed value of each write, oldest first.
#[derive(Clone, Default)]
pub(super) struct Writes {
    data: Vec<u8>,
    extents: Vec<Extent>,
}

#[derive(Clone)]
struct Extent {
    start: usize,
    key_len: u32,
    write_len: u32,
}

#[derive(Default)]
struct Lookup {
    /// The hash of each key among the first `writes`, and the number of its newest write.
    newest: HashTable<(u64, usize)>,
    writes: usize,
}

fn hash(key: &[u8]) -> u64 {
    FixedState::default().hash_one(key)
}

impl Backlog {
    fn new(command: CommandId, author: CommandId) -> Backlog {
        let (writes, indexes, lookup) = Default::default();
        Backlog { command, author, writes, indexes, lookup }
    }

    pub fn bytes(&self) -> usize {
        self.writes.data.len() + self.writes.len() * WRITE_BYTES
    }

    /// The memory that its writes would take besides, as a part of the map.
    fn growth_in_map(&self) -> usize {
        self.writes.len() * (VERSION_BYTES - WRITE_BYTES)
    }

    #[inline]
    fn push(&mut self, index: &[u8], key: &[u8], write: PackedWrite<'_>) {
        let Writes { data, extents } = Arc::make_mut(&mut self.writes);
        // A batch writes one index after another.
        let continues_index =
            extents.last().is_some_and(|last| data[last.start..][..last.key_len as usize].starts_with(index));
        if !continues_index && !self.indexes.contains(index) {
            self.indexes.insert(index.into());
        }
        extents.push(Extent { start: data.len(), key_len: key.len() as u32, write_len: write.bytes() as u32 });
        data.extend_from_slice(key);
        write.encode(data);
    }

    /// True if a read of `span` below the command `below` may see one of the writes.
    pub fn may_show(&self, span: &Span, below: CommandId) -> bool {
        let last = || self.indexes.range::<Key, _>(..&span.end).next_back();
        self.command < below && last().is_some_and(|index| index.prefix_end() > span.start)
    }

    /// The newest write of `key`.
    pub fn get(&self, key: &[u8]) -> Option<PackedWrite<'_>> {
        index_prefix(key).filter(|index| self.indexes.contains(*index))?;
        let (Lookup { newest, writes: known }, writes) = (&mut *self.lookup.borrow_mut(), &*self.writes);
        for number in std::mem::replace(known, writes.len())..writes.len() {
            let (key, hashed) = (writes.key(number), hash(writes.key(number)));
            let is_same = |other: &(u64, usize)| other.0 == hashed && writes.key(other.1) == key;
            newest.entry(hashed, is_same, |other| other.0).insert((hashed, number));
        }
        let hashed = hash(key);
        newest.find(hashed, |other| other.0 == hashed && writes.key(other.1) == key).map(|found| writes.write(found.1))
    }

    /// Frees the hash table, whose memory a sort needs.
    pub fn drop_lookup(&self) {
        self.lookup.take();
    }

    pub fn spill(&self, scratch: &dyn Scratch) -> TxnResult<Run> {
        self.drop_lookup();
        self.writes.spill(&Span::all(), self.command, self.author, scratch)
    }
}

impl Writes {
    pub fn len(&self) -> usize {
        self.extents.len()
    }

    #[inline]
    pub fn key(&self, number: usize) -> &[u8] {
        let Extent { start, key_len, .. } = self.extents[number];
        &self.data[start..][..key_len as usize]
    }

    #[inline]
    fn write(&self, number: usize) -> PackedWrite<'_> {
        let Extent { start, key_len, write_len } = self.extents[number];
        PackedWrite::decode(&self.data[start + key_len as usize..][..write_len as usize])
    }

    /// Sorts the writes in `span` by key, and those of one key from the oldest to the newest.
    fn sorted(&self, span: &Span) -> Vec<SortEntry> {
        let (start, end) = (&span.start[..], &span.end[..]);
        let is_within = |key: &[u8]| compare_keys(start, key).is_le() && compare_keys(key, end).is_lt();
        let within = (0..self.len()).filter(|number| is_within(self.key(*number)));
        let mut entries: Vec<_> = within.map(|number| (abbreviation(self.key(number)), number)).collect();
        entries.sort_unstable_by_key(|([high, low], _)| u128::from(*high) << 64 | u128::from(*low));
        for ties in entries.chunk_by_mut(|a, b| a.0 == b.0) {
            ties.sort_unstable_by(|a, b| compare_keys(self.key(a.1), self.key(b.1)).then(a.1.cmp(&b.1)));
        }
        entries
    }

    /// The run of the writes in `span`. Its filter has the size for all writes.
    pub fn spill(&self, span: &Span, command: CommandId, author: CommandId, scratch: &dyn Scratch) -> TxnResult<Run> {
        let mut run = Run::with_filter(self.len());
        for writes in self.sorted(span).chunk_by(|a, b| a.0 == b.0 && self.key(a.1) == self.key(b.1)) {
            let version = |(_, number): &SortEntry| PackedVersion { command, author, write: self.write(*number) };
            run.push(self.key(writes[0].1), writes.iter().map(version));
            run.spill(scratch)?;
        }
        run.seal();
        run.spill(scratch).map(|()| run)
    }
}

fn abbreviation(key: &[u8]) -> [u64; 2] {
    let (mut first, len) = ([[0; 8]; 2], key.len().min(16));
    first.as_flattened_mut()[..len].copy_from_slice(&key[..len]);
    first.map(u64::from_be_bytes)
}

impl Buffer {
    /// Tries to add a write that no tail has taken to the backlog. Returns true if it has.
    ///
    /// A tail cannot take that key later either, since its last key only grows and the map does not shrink meanwhile.
    #[inline]
    pub(super) fn postpone(
        &mut self,
        key: &[u8],
        write: PackedWrite<'_>,
        command: CommandId,
        author: CommandId,
    ) -> bool {
        self.unordered = (command, if self.unordered.0 == command { self.unordered.1 + 1 } else { 1 });
        let is_due = self.unordered.1 > self.backlog_writes_min && self.is_large() && self.scratch.is_some();
        let Some(index) = (is_due || self.backlog.is_some()).then(|| index_prefix(key)).flatten() else { return false };
        self.count_use(FastPath::BufferBacklog);
        self.backlog.get_or_insert_with(|| Box::new(Backlog::new(command, author))).push(index, key, write);
        true
    }

    /// True if the backlog is too large to become a part of the map.
    pub(super) fn exceeds_map(&self, backlog: &Backlog) -> bool {
        backlog.growth_in_map() > self.limit_bytes / SPILLED_DIVISOR
    }

    /// Empties the backlog into the map, or into a run if it is large.
    pub fn sort_backlog(&mut self) -> TxnResult<()> {
        let Some(backlog) = &self.backlog else { return Ok(()) };
        let growth = if self.exceeds_map(backlog) { self.limit_bytes } else { backlog.growth_in_map() };
        self.unordered = Default::default();
        self.spill_if_full(growth)?;
        let Some(backlog) = self.backlog.take() else { return Ok(()) };
        backlog.drop_lookup();
        let Backlog { command, author, writes, .. } = *backlog;
        for (_, number) in writes.sorted(&Span::all()) {
            let write = Write::copy_of(writes.write(number));
            self.insert(writes.key(number).into(), Version { command, author, write }, None);
        }
        Ok(())
    }
}
