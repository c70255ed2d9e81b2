//! Coalesces small unlogged batches into one write to RocksDB.
//!
//! A write has a fixed cost, and each batch of applied entries overwrites its range's applied index. A combined write has only the last
//! operation on each key. Its keys are sorted, which makes the memtable's insertions of neighbours cheap.
//!
//! Callers cannot observe the delay. A lookup of a queued key drains the queue first, and so do snapshots, flushes and all other writes.
//! RocksDB gets whole batches in one atomic write, so any flush still ends at a batch.

use std::hash::BuildHasher;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

use env::sync::Mutex;
use foldhash::fast::FixedState;

use crate::{Batch, Family, Operation, Result, SUFFIX_LEN};

/// The queue is drained when it has this many operations or bytes. That bounds the work that one reader may have to do.
const OPERATIONS_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 10;
const FILTER_WORDS: usize = 64;

/// A put, or a delete if it has no value.
pub(super) type Write<'b> = (Family, &'b [u8], Option<&'b [u8]>);

/// The destination of coalesced writes.
pub(super) trait Memtables {
    /// Writes atomically. The keys and values have at most `bytes`.
    fn write_all<'b>(&self, writes: impl Iterator<Item = Write<'b>>, bytes: usize) -> Result<()>;
}

pub(super) struct Coalescer {
    /// It stays locked while it is drained.
    queue: Mutex<Queue>,
    /// This and the filter change under the lock, and are cleared only after RocksDB has the writes.
    has_writes: AtomicBool,
    /// A bit for the hash of each queued key.
    filter: [AtomicU64; FILTER_WORDS],
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
}

/// An operation, whose value follows its key in [`Queue::bytes`].
#[derive(Clone, Copy)]
struct Slot {
    family: Family,
    is_put: bool,
    start: u32,
    key_end: u32,
    end: u32,
}

impl Slot {
    fn key(self, bytes: &[u8]) -> (Family, &[u8]) {
        (self.family, &bytes[self.start as usize..self.key_end as usize])
    }

    fn write(self, bytes: &[u8]) -> Write<'_> {
        (self.family, self.key(bytes).1, self.is_put.then(|| &bytes[self.key_end as usize..self.end as usize]))
    }
}

impl Default for Coalescer {
    fn default() -> Coalescer {
        let filter = [const { AtomicU64::new(0) }; FILTER_WORDS];
        Coalescer { queue: Mutex::default(), has_writes: AtomicBool::new(false), filter }
    }
}

impl Coalescer {
    /// True if the batch may be queued. Larger ones gain little, and several threads can write them at once.
    pub fn accepts(batch: &Batch) -> bool {
        let operations = batch.operations();
        operations.len() <= OPERATIONS_MAX / 2
            && batch.bytes() <= BYTES_MAX / 2
            && !operations.iter().any(|operation| matches!(operation, Operation::DeleteRange { .. }))
    }

    /// Queues a batch that it [accepts](Coalescer::accepts).
    pub fn add(&self, batch: &Batch, to: &impl Memtables) -> Result<()> {
        let queue = &mut *self.queue.lock();
        self.has_writes.store(true, Release);
        for operation in batch.operations() {
            let (family, key, value) = match operation {
                Operation::Put { family, key, value } => (*family, key, Some(&value[..])),
                Operation::Delete { family, key } => (*family, key, None),
                Operation::DeleteRange { .. } => unreachable!("a range deletion is not queued"),
            };
            let (word, bit) = self.filter_bit(row_of(family, key));
            word.store(word.load(Relaxed) | bit, Release);
            // An applied index replaces its predecessor at once, which leaves the slots to the rows.
            let is_same = |slot: &Slot| slot.family == family && slot.key(&queue.bytes).1 == &key[..];
            if family == Family::Local
                && let Some(earlier) = queue.slots.iter().rposition(is_same)
            {
                queue.slots.remove(earlier);
            }
            let start = queue.bytes.len() as u32;
            queue.bytes.extend_from_slice(key);
            queue.bytes.extend_from_slice(value.unwrap_or_default());
            let (key_end, end) = (start + key.len() as u32, queue.bytes.len() as u32);
            queue.slots.push(Slot { family, is_put: value.is_some(), start, key_end, end });
        }
        let is_full = queue.slots.len() >= OPERATIONS_MAX || queue.bytes.len() >= BYTES_MAX;
        if is_full { self.write(queue, to) } else { Ok(()) }
    }

    /// Writes all batches that were queued before this call.
    pub fn drain(&self, to: &impl Memtables) -> Result<()> {
        self.write(&mut self.queue.lock(), to)
    }

    /// True if RocksDB has all batches that were queued before this call.
    pub fn is_empty(&self) -> bool {
        !self.has_writes.load(Acquire)
    }

    /// False if RocksDB has all such writes of `row`, which is a key as [`row_of`] returns it.
    pub fn may_have(&self, row: &[u8]) -> bool {
        let (word, bit) = self.filter_bit(row);
        word.load(Acquire) & bit != 0
    }

    /// A failed write stays queued, so that no later read misses it silently.
    fn write(&self, Queue { bytes, slots }: &mut Queue, to: &impl Memtables) -> Result<()> {
        if !slots.is_empty() {
            // The sort is stable, so the last operation on a key ends its group.
            slots.sort_by(|one, other| one.key(bytes).cmp(&other.key(bytes)));
            let groups = slots.chunk_by(|one, other| one.key(bytes) == other.key(bytes));
            to.write_all(groups.map(|group| group[group.len() - 1].write(bytes)), bytes.len())?;
            slots.clear();
            bytes.clear();
            self.filter.iter().for_each(|word| word.store(0, Release));
        }
        self.has_writes.store(false, Release);
        Ok(())
    }

    fn filter_bit(&self, row: &[u8]) -> (&AtomicU64, u64) {
        let hash = FixedState::default().hash_one(row);
        (&self.filter[hash as usize / 64 % FILTER_WORDS], 1 << (hash % 64))
    }
}

/// A key without the suffix of a version, because one lookup reads all versions.
pub(super) fn row_of(family: Family, key: &[u8]) -> &[u8] {
    if family == Family::Data { &key[..key.len().saturating_sub(SUFFIX_LEN)] } else { key }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::Error;

    /// The writes that have arrived, each as `key=value` or `key`.
    #[derive(Default)]
    struct Recorder(RefCell<Vec<Vec<String>>>);

    impl Memtables for Recorder {
        fn write_all<'b>(&self, writes: impl Iterator<Item = Write<'b>>, _bytes: usize) -> Result<()> {
            let describe = |(_, key, value): Write<'_>| match value {
                Some(value) => format!("{}={}", key.escape_ascii(), value.escape_ascii()),
                None => key.escape_ascii().to_string(),
            };
            self.0.borrow_mut().push(writes.map(describe).collect());
            Ok(())
        }
    }

    /// A version of a row, and an applied index.
    fn applied(row: usize) -> Batch {
        let mut batch = Batch::new();
        batch.put(Family::Data, format!("{row:03}@version"), "row");
        batch.put(Family::Local, "applied", row.to_string());
        batch
    }

    #[test]
    fn a_write_has_the_last_operation_on_each_key_in_key_order() {
        let (coalescer, recorder) = (Coalescer::default(), Recorder::default());
        let (mut intent, mut resolution) = (Batch::new(), Batch::new());
        intent.put(Family::Intents, "applied", "intent");
        resolution.delete(Family::Intents, "applied");
        for batch in [applied(7), intent, applied(3), resolution] {
            coalescer.add(&batch, &recorder).unwrap();
        }
        (0..2).for_each(|_| coalescer.drain(&recorder).unwrap());
        assert_eq!(recorder.0.take(), [["003@version=row", "007@version=row", "applied", "applied=3"]]);
    }

    #[test]
    fn many_batches_share_a_write_and_an_applied_index() {
        let (coalescer, recorder) = (Coalescer::default(), Recorder::default());
        (0..OPERATIONS_MAX).for_each(|row| coalescer.add(&applied(row), &recorder).unwrap());
        let lengths: Vec<usize> = recorder.0.take().iter().map(Vec::len).collect();
        assert_eq!(lengths, [OPERATIONS_MAX]);
    }

    #[test]
    fn only_a_queued_row_needs_a_drain() {
        let coalescer = Coalescer::default();
        coalescer.add(&applied(1), &Recorder::default()).unwrap();
        assert_eq!([b"001", b"002"].map(|row| coalescer.may_have(row)), [true, false]);
    }

    type Entries = BTreeMap<(Family, Vec<u8>), Vec<u8>>;

    #[derive(Default)]
    struct Model {
        entries: Mutex<Entries>,
        is_failing: AtomicBool,
    }

    impl Memtables for Model {
        fn write_all<'b>(&self, writes: impl Iterator<Item = Write<'b>>, _bytes: usize) -> Result<()> {
            if self.is_failing.load(Relaxed) {
                return Err(Error::Disk("the test has failed a write".to_owned()));
            }
            let mut entries = self.entries.lock();
            for (family, key, value) in writes {
                match value {
                    Some(value) => entries.insert((family, key.to_vec()), value.to_vec()),
                    None => entries.remove(&(family, key.to_vec())),
                };
            }
            Ok(())
        }
    }

    /// Each operation has a family, a row, a version, and the length of its value unless it deletes.
    fn any_operations() -> impl Strategy<Value = Vec<(usize, u8, u8, Option<usize>)>> {
        let operation = (0..Family::ALL.len(), 0..12_u8, 0..2_u8, proptest::option::weighted(0.8, 0..700_usize));
        proptest::collection::vec(operation, 0..10)
    }

    proptest! {
        #[test]
        fn it_is_equivalent_to_writing_each_batch_at_once(
            steps in proptest::collection::vec((any_operations(), 0..25_u8), 0..80),
        ) {
            let (coalescer, stored, expected) = (Coalescer::default(), Model::default(), Model::default());
            let mut written = Entries::new();
            for (number, (operations, action)) in steps.into_iter().enumerate() {
                let mut batch = Batch::new();
                for (family, row, version, len) in operations {
                    let (family, key) = (Family::ALL[family], [&[row][..], &[version; SUFFIX_LEN][..]].concat());
                    let value = len.map(|len| vec![number as u8; len]);
                    expected.write_all([(family, &key[..], value.as_deref())].into_iter(), 0).unwrap();
                    match value {
                        Some(value) => batch.put(family, key, value),
                        None => batch.delete(family, key),
                    }
                }
                assert!(Coalescer::accepts(&batch));
                let is_failing = action == 0 || action == 2;
                stored.is_failing.store(is_failing, Relaxed);
                let mut outcome = coalescer.add(&batch, &stored);
                if action < 2 {
                    outcome = coalescer.drain(&stored);
                    assert_eq!(coalescer.is_empty(), outcome.is_ok());
                }
                assert!(outcome.is_ok() || is_failing);
                let (stored, expected) = (stored.entries.lock(), expected.entries.lock());
                if coalescer.is_empty() {
                    written.clone_from(&expected);
                }
                assert!(*stored == written, "the memtables change only by all queued batches at once");
                for entry @ (family, key) in stored.keys().chain(expected.keys()) {
                    assert!(coalescer.may_have(row_of(*family, key)) || stored.get(entry) == expected.get(entry));
                }
            }
        }
    }

    #[test]
    fn concurrent_readers_find_every_earlier_batch() {
        let (coalescer, stored) = (&Coalescer::default(), &Model::default());
        std::thread::scope(|scope| {
            for thread in 0..4 {
                scope.spawn(move || {
                    for row in thread * 2000_usize..(thread + 1) * 2000 {
                        coalescer.add(&applied(row), stored).unwrap();
                        let key = format!("{row:03}@version").into_bytes();
                        if row % 7 == 0 {
                            if coalescer.may_have(row_of(Family::Data, &key)) && !coalescer.is_empty() {
                                coalescer.drain(stored).unwrap();
                            }
                            assert!(stored.entries.lock().contains_key(&(Family::Data, key)));
                        }
                    }
                });
            }
        });
    }
}
