//! The blocks of these tests have only keys, and each write inserts or deletes one.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use columnar::{BlockKeys, Patch};
use env::Knobs;
use keyspace::TxnId;
use mvcc::{Direction, Limits, Row, Visit};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use storage::{MemoryDisk, MemoryEngine, ObservedEngine};

use super::block::OVERHEAD_BYTES;
use super::*;

/// The first byte of a key names its block.
const BLOCKS: u8 = 3;
const KEYS_PER_BLOCK: u8 = 40;

struct Store {
    cache: Arc<ColumnCache>,
    engine: ObservedEngine<ColumnCache>,
    decoded: AtomicU64,
}

fn span_of(block: u8) -> Span {
    Span::new(vec![block].into(), vec![block + 1].into())
}

impl Store {
    fn open(disk: &MemoryDisk, column_cache_bytes: usize, column_file_bytes: Option<u64>) -> Store {
        let knobs = Knobs { column_cache_bytes, column_file_bytes, ..Knobs::default() };
        let (env, engine) = (Env::new(Arc::new(env::Os::new()), knobs), Arc::new(MemoryEngine::open(disk)));
        let cache = Arc::new(ColumnCache::open(&env, engine.clone(), engine.cache_files()).unwrap());
        Store { engine: ObservedEngine { engine, observer: cache.clone() }, cache, decoded: AtomicU64::new(0) }
    }

    fn write(&self, key: [u8; 2], at: u64, exists: bool) {
        let mut batch = Batch::new();
        mvcc::put_version(&mut batch, &key, Timestamp(at), TxnId(at), exists.then_some(&[]), false);
        self.engine.write(&batch, Durability::Unlogged).unwrap();
    }

    fn scan(&self, span: &Span, at: Timestamp) -> (BlockKeys, Vec<(Key, Timestamp)>) {
        let mut keys = BlockKeys::new(false);
        let visit = |row: Row<'_>| {
            keys.push(row.key);
            Ok::<_, mvcc::Error>(Visit::Drop)
        };
        let (snapshot, limits) = (self.engine.snapshot(), Limits::default());
        let (_, skipped) =
            mvcc::scan_parts(&*snapshot, span, [span.clone()], at, Direction::Forward, limits, visit).unwrap();
        (keys, skipped.newer)
    }

    /// Takes the steps of a scan, and checks its keys against the engine.
    fn read(&self, block: u8, at: u64, writes_file: bool) {
        let (span, at) = (span_of(block), Timestamp(at));
        let found = self.cache.get(Partition::Stored, &span, at, &[]).found;
        let (entry, block) = found.and_then(|found| self.patched(&found, at)).unwrap_or_else(|| {
            self.decoded.fetch_add(1, SeqCst);
            let watch = self.cache.watch(&span);
            let (keys, newer) = self.scan(&span, at);
            let block = SpanBlock::new(&span, Version { at, writes: watch.writes }, Arc::new(keys), Vec::new(), false);
            (self.cache.insert(Partition::Stored, &watch, &block, &newer).unwrap(), block)
        });
        assert!(*block.keys.clone().unwrap() == self.scan(&span, at).0, "{span:?} at {at}");
        if let Some(entry) = entry.filter(|_| writes_file) {
            self.cache.write_file(entry, &block).unwrap();
        }
        self.cache.check_invariants();
    }

    fn patched(&self, found: &Found, at: Timestamp) -> Option<(Option<u64>, SpanBlock)> {
        let (block, changed) = match (&found.block.keys, &found.file) {
            (None, Some((_, changed))) => {
                (self.cache.load(found, Parts { wanted: &[], others: &[], keys: true }).unwrap()?, changed.as_ref()?)
            }
            _ => (found.block.clone(), found.changed.as_ref()?),
        };
        let snapshot = self.engine.snapshot();
        let row = |key: &'_ Key| mvcc::get(&*snapshot, key, at).unwrap().map(|_| &[][..]);
        let rows = Vec::from_iter(changed.iter().map(|key| (&key[..], row(key))));
        let keys = Patch::new(block.keys.as_ref()?, 0..block.rows, &rows).keys();
        let patched = SpanBlock::new(&block.span, Version { at, writes: found.writes }, keys, Vec::new(), false);
        self.cache.update(Partition::Stored, found.entry, &patched).unwrap();
        Some((Some(found.entry), patched))
    }

    fn records(&self) -> usize {
        let (snapshot, mut count) = (self.engine.snapshot(), 0);
        let mut records = snapshot.iter(Family::Local, b"a", b"z");
        records.seek(b"a").unwrap();
        while records.valid() {
            count += 1;
            records.next().unwrap();
        }
        count
    }
}

fn random_key(random: &mut SmallRng) -> [u8; 2] {
    [random.random_range(1..=BLOCKS), random.random_range(1..=KEYS_PER_BLOCK)]
}

#[tokio::test]
async fn blocks_have_the_rows_of_the_engine_through_crashes_and_lost_files() {
    let (mut reads, mut decoded) = (0, 0);
    for seed in 0..40 {
        let (disk, mut random) = (MemoryDisk::new(), SmallRng::seed_from_u64(seed));
        let (memory, quota) = ([4 << 10, 1 << 20][seed as usize % 2], [None, None, Some(8 << 10)][seed as usize % 3]);
        let mut store = Store::open(&disk, memory, quota);
        for now in 100..600 {
            let (key, past) = (random_key(&mut random), now - random.random_range(0..30));
            match random.random_range(0..100) {
                0..50 => store.write(key, now, random.random()),
                // The intent of a committed transaction is resolved below the timestamps of earlier readers.
                50..55 => store.write(key, past, random.random()),
                55..94 => {
                    store.read(key[0], if random.random_ratio(1, 4) { past } else { now }, random.random_ratio(1, 3));
                    reads += 1;
                }
                94 => disk.cache_files.list().into_iter().take(1).for_each(|id| disk.cache_files.remove(id)),
                95 => {
                    let mut batch = Batch::new();
                    mvcc::clear_span(&Span::new(key.to_vec().into(), span_of(key[0]).end), &mut batch);
                    store.engine.write(&batch, Durability::Unlogged).unwrap();
                }
                96..98 => store.engine.flush().unwrap(),
                _ => {
                    decoded += store.decoded.load(SeqCst);
                    disk.crash(&mut |bound| random.random_range(0..bound));
                    store = Store::open(&disk, memory, quota);
                }
            }
        }
        decoded += store.decoded.load(SeqCst);
    }
    assert!(decoded < reads / 2, "{decoded} of {reads} reads have missed the cache");
}

#[tokio::test]
async fn threads_read_while_another_writes() {
    let (disk, now) = (MemoryDisk::new(), AtomicU64::new(1));
    let store = Store::open(&disk, 1 << 20, None);
    std::thread::scope(|scope| {
        for seed in 0..3 {
            let (store, now, mut random) = (&store, &now, SmallRng::seed_from_u64(seed));
            scope.spawn(move || {
                for _ in 0..3000 {
                    let (key, at) = (random_key(&mut random), now.load(SeqCst));
                    if seed == 0 {
                        store.write(key, at + 1, random.random());
                        now.store(at + 1, SeqCst);
                    } else {
                        store.read(key[0], at, random.random_ratio(1, 4));
                    }
                }
            });
        }
    });
    store.engine.flush().unwrap();
    let store = Store::open(&disk, 1 << 20, None);
    (1..=BLOCKS).for_each(|block| store.read(block, now.load(SeqCst), false));
}

#[tokio::test]
async fn a_hot_row_costs_one_mark_and_nothing_is_left_behind() {
    let disk = MemoryDisk::new();
    let store = Store::open(&disk, 1 << 20, None);
    (1..=BLOCKS).for_each(|block| store.read(block, 1, true));
    (2..100).for_each(|at| store.write([1, 1], at, true));
    (1..=KEYS_PER_BLOCK).for_each(|key| store.write([2, key], 2, true));
    store.cache.fit_disk(None).unwrap();
    // The second block has had too many changes.
    assert_eq!((store.records(), disk.cache_files.list().len()), (3, 2));
    store.engine.flush().unwrap();
    let store = Store::open(&disk, 0, None);
    assert_eq!((store.records(), disk.cache_files.list().len()), (0, 0));
}

#[tokio::test]
async fn files_keep_to_their_quota_and_give_way_on_a_full_disk() {
    let disk = MemoryDisk::new();
    let store = Store::open(&disk, 1 << 20, Some(8 << 10));
    store.read(1, 1, true);
    store.read(2, 1, true);
    let first = BTreeSet::from_iter(disk.cache_files.list());
    store.read(3, 1, true);
    assert_eq!((first.len(), &BTreeSet::from_iter(disk.cache_files.list())), (2, &first), "files in use stay");
    store.cache.fit_disk(Some(FreeSpace { free_bytes: 1 << 30, total_bytes: 1 << 30 })).unwrap();
    assert_eq!(disk.cache_files.list().len(), 2, "a small disk has a small reserve");
    store.cache.fit_disk(Some(FreeSpace { free_bytes: 1 << 20, total_bytes: 1 << 40 })).unwrap();
    assert_eq!((store.records(), disk.cache_files.list().len()), (0, 0));
}

#[tokio::test]
async fn a_column_that_no_scan_has_wanted_is_evicted_first() {
    let column = |is_wanted: bool| {
        let values = columnar::Block::of_rows(1, std::iter::empty()).unwrap().columns.remove(0);
        CachedColumn::new(ColumnSource::default(), values, is_wanted)
    };
    let store = Store::open(&MemoryDisk::new(), 2 * OVERHEAD_BYTES + column(true).bytes() + 10, Some(0));
    let version = Version { at: Timestamp(1), writes: 0 };
    for (span, is_wanted) in [(span_of(1), true), (span_of(2), false)] {
        let block = SpanBlock::new(&span, version, Arc::default(), vec![column(is_wanted)], false);
        store.cache.insert(Partition::Stored, &store.cache.watch(&span), &block, &[]).unwrap();
    }
    let columns =
        |block| store.cache.get(Partition::Stored, &span_of(block), version.at, &[]).found.unwrap().block.columns;
    assert_eq!([1, 2].map(|block| columns(block).len()), [1, 0]);
}
