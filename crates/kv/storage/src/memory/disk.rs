//! The state that survives a crash: the log's files, the flushed column families with the batches written since, and the
//! scheduled faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;

use super::files::MemoryDirectory;
use crate::log::{LogOptions, Position, Recovered, SegmentedLog};
use crate::log_store::copy_log;
use crate::{Batch, CacheFiles, Error, Family, FreeSpace, LogChange, Operation, Result};

/// The entries of all families, indexed by [`family_index`].
pub(super) type Entries = [BTreeMap<Bytes, Bytes>; Family::ALL.len()];

pub(super) fn family_index(family: Family) -> usize {
    family as usize - 1
}

/// Tiny, so that every test and simulation rolls and purges segments.
const LOG_OPTIONS: LogOptions = LogOptions { segment_bytes: 8 << 10, padding_bytes: 512 };

/// A disk in memory; clones share it. Outlives the engines that are opened on it.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<DiskState>>,
    pub cache_files: CacheFiles,
}

/// Scheduled faults. The call that counts one down to zero fails, and the engine is dead from then on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// The n-th sync or flush from now fails (1 is the next).
    pub fail_sync: Option<u64>,
    /// The n-th write from now finds no space.
    pub full_at_write: Option<u64>,
    /// The n-th point read or cursor step from now finds a bad checksum. That alone is not fatal.
    pub corrupt_read: Option<u64>,
    /// The engine reports a write stall. Writes succeed regardless.
    pub is_stalled: bool,
}

#[derive(Default)]
struct DiskState {
    files: MemoryDirectory,
    base: Flushed,
    /// The batches since the last flush.
    tail: Vec<(Batch, Origin)>,
    /// Incremented by each crash and each open, which invalidates older handles.
    generation: u64,
    faults: Faults,
    reads: u64,
    /// The changes of logs that the observer has not seen. `None` if it needs the complete logs.
    unseen: Option<Vec<(u64, LogChange)>>,
    free_space: Option<FreeSpace>,
}

/// How a batch has reached the column families.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Logged(Position),
    Unlogged,
    Ingested,
}

#[derive(Clone, Default)]
struct Flushed {
    entries: Entries,
    /// The position up to which the entries include the log.
    applied: Position,
}

/// The changes of a disk's raft logs since the last call of [`MemoryDisk::look`], each with its range.
#[derive(Debug, PartialEq, Eq)]
pub enum LogChanges {
    /// They recreate the logs from nothing. Earlier entries may be gone.
    Everything(Vec<(u64, LogChange)>),
    Written(Vec<(u64, LogChange)>),
}

impl MemoryDisk {
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// Simulates a power loss. `random_below(n)` returns an integer in `0..n`, and determines the outcome.
    pub fn crash(&self, random_below: &mut dyn FnMut(u64) -> u64) {
        let state = &mut *self.state.lock();
        // In half of the crashes no background flush has happened. Otherwise unlogged batches would rarely be lost.
        let flush_cut = if random_below(2) == 0 { 0 } else { random_below(state.tail.len() as u64 + 1) };
        let mut lost: Vec<Batch> = Vec::new();
        for (batch, origin) in state.tail.split_off(flush_cut as usize) {
            let may_be_a_file = matches!(origin, Origin::Ingested) && !lost.iter().any(|lost| overlaps(&batch, lost));
            if may_be_a_file && random_below(4) > 0 {
                state.tail.push((batch, origin));
            } else {
                lost.push(batch);
            }
        }
        state.fold_tail();
        state.files = state.files.after_crash(random_below);
        state.generation += 1;
        (state.faults, state.unseen) = (Faults::default(), None);
    }

    /// Erases the whole store, as if the disk were replaced.
    pub fn wipe(&self) {
        let mut state = self.state.lock();
        *state = DiskState { generation: state.generation + 1, free_space: state.free_space, ..DiskState::default() };
    }

    /// A copy of the disk as a running process sees it now, for inspection.
    pub fn fork(&self) -> MemoryDisk {
        let state = self.state.lock();
        let (files, base, tail) = (state.files.fork(), state.base.clone(), state.tail.clone());
        MemoryDisk {
            state: Arc::new(Mutex::new(DiskState { files, base, tail, ..DiskState::default() })),
            cache_files: CacheFiles::default(),
        }
    }

    /// The changes to the raft logs that the single observer has not seen. That is everything at the first call and
    /// after a crash, and otherwise the changes since the last call.
    pub fn look(&self) -> Result<LogChanges> {
        let mut state = self.state.lock();
        if let Some(written) = state.unseen.replace(Vec::new()) {
            return Ok(LogChanges::Written(written));
        }
        let log = open_log(state.files.fork(), &mut Flushed::default())?;
        let mut all = Vec::new();
        for range in log.ranges() {
            copy_log(&log, range, |changes| {
                all.extend(changes.into_iter().map(|change| (range, change)));
                Ok(())
            })?;
        }
        Ok(LogChanges::Everything(all))
    }

    /// True if the log's files, a key or a value has these bytes, whether or not they are durable or in use.
    pub fn contains(&self, needle: &[u8]) -> bool {
        let state = self.state.lock();
        let has = |bytes: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
        let mut unflushed = state.tail.iter().flat_map(|(batch, _)| batch.operations());
        state.files.any_content(has)
            || state.base.entries.iter().flatten().any(|(key, value)| has(key) || has(value))
            || unflushed.any(|it| matches!(it, Operation::Put { key, value, .. } if has(key) || has(value)))
    }

    /// Sets the free space that the disk reports, which is unlimited by default. Writes succeed regardless.
    pub fn set_free_space(&self, free_space: FreeSpace) {
        self.state.lock().free_space = Some(free_space);
    }

    pub(super) fn free_space(&self) -> Option<FreeSpace> {
        self.state.lock().free_space
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.state.lock().faults.is_stalled
    }

    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().faults = faults;
    }

    /// The count of point reads and iterator steps so far, for tests that bound the work of a request.
    pub fn reads(&self) -> u64 {
        self.state.lock().reads
    }

    /// Opens the disk, which invalidates older handles. Returns the generation, the log and the column families.
    pub(super) fn open(&self) -> Result<(u64, SegmentedLog, Entries)> {
        let state = &mut *self.state.lock();
        state.fold_tail(); // an orderly end: nothing was lost
        state.generation += 1;
        state.files = state.files.fork();
        let log = open_log(state.files.clone(), &mut state.base)?;
        Ok((state.generation, log, state.base.entries.clone()))
    }

    /// Counts a write, which is about to change these logs.
    pub(super) fn begin_write(&self, generation: u64, changes: &[(u64, LogChange)]) -> Result<()> {
        let mut state = self.state.lock();
        state.check(generation)?;
        if count_down(&mut state.faults.full_at_write) {
            return Err(Error::DiskFull("no space left on the simulated disk".to_owned()));
        }
        if let Some(unseen) = &mut state.unseen {
            unseen.extend_from_slice(changes);
        }
        Ok(())
    }

    /// Writes to the column families.
    pub(super) fn write(&self, generation: u64, batch: &Batch, origin: Origin) -> Result<()> {
        let mut state = self.state.lock();
        state.check(generation)?;
        state.tail.push((batch.clone(), origin));
        Ok(())
    }

    /// Counts a sync or flush that is about to happen.
    pub(super) fn begin_sync(&self, generation: u64) -> Result<()> {
        let mut state = self.state.lock();
        state.check(generation)?;
        if count_down(&mut state.faults.fail_sync) {
            return Err(Error::Disk("a simulated failed fsync".to_owned()));
        }
        Ok(())
    }

    pub(super) fn flush(&self, generation: u64) -> Result<()> {
        let mut state = self.state.lock();
        state.check(generation)?;
        state.fold_tail();
        Ok(())
    }

    /// Fails if the handle is from before a crash. Its files are no longer the disk's then.
    pub(super) fn check(&self, generation: u64) -> Result<()> {
        self.state.lock().check(generation)
    }

    /// Counts a read that is about to happen.
    pub(super) fn read(&self, generation: u64) -> Result<()> {
        let mut state = self.state.lock();
        state.check(generation)?;
        state.reads += 1;
        if count_down(&mut state.faults.corrupt_read) {
            return Err(Error::Corrupt("a simulated bad checksum".to_owned()));
        }
        Ok(())
    }
}

impl DiskState {
    fn check(&self, generation: u64) -> Result<()> {
        if generation == self.generation { Ok(()) } else { Err(Error::Disk("the machine crashed".to_owned())) }
    }

    fn fold_tail(&mut self) {
        for (batch, origin) in std::mem::take(&mut self.tail) {
            self.base.apply(&batch, origin);
        }
    }
}

impl Flushed {
    fn apply(&mut self, batch: &Batch, origin: Origin) {
        for operation in batch.operations() {
            operation.apply(&mut self.entries[family_index(operation.family())]);
        }
        if let Origin::Logged(position) = origin {
            self.applied = position;
        }
    }
}

/// True if `other` writes between the first and the last key of `sorted`. RocksDB takes no file that overlaps a memtable.
fn overlaps(sorted: &Batch, other: &Batch) -> bool {
    let Some((first, last)) = sorted.operations().first().zip(sorted.operations().last()) else { return false };
    let (first, last) = (bounds(first).0, bounds(last).1);
    let data = other.operations().iter().filter(|operation| operation.family() == Family::Data);
    data.map(bounds).any(|(low, high)| low <= last && first <= high)
}

fn bounds(operation: &Operation) -> (&Bytes, &Bytes) {
    match operation {
        Operation::Put { key, .. } | Operation::Delete { key, .. } => (key, key),
        Operation::DeleteRange { start, end, .. } => (start, end),
    }
}

/// Recovers the log, and brings `base` up to date with it.
fn open_log(files: MemoryDirectory, base: &mut Flushed) -> Result<SegmentedLog> {
    let recovered = Recovered::read(Box::new(files))?;
    recovered.loss(base.applied).map_or(Ok(()), |why| Err(Error::Corrupt(why)))?;
    SegmentedLog::open(recovered, LOG_OPTIONS, base.applied, |batch, position| {
        base.apply(batch, Origin::Logged(position));
        Ok(())
    })
}

/// Decrements the counter. Returns true if it has reached zero with this call.
fn count_down(counter: &mut Option<u64>) -> bool {
    match counter {
        Some(0 | 1) => {
            *counter = None;
            true
        }
        Some(left) => {
            *left -= 1;
            false
        }
        None => false,
    }
}
