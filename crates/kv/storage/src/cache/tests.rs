//! The cached engine against the engine behind it, and what each cache keeps.

mod races;

use proptest::prelude::*;

use super::*;
use crate::{MemoryDisk, MemoryEngine};

/// The bytes for the span cache and for the row cache: each alone, and both too small.
const SIZES: [(usize, usize); 3] = [(1 << 20, 0), (0, 1 << 20), (40 << 10, 20 << 10)];

fn cached(disk: &MemoryDisk, (span_bytes, row_bytes): (usize, usize)) -> CachedEngine {
    CachedEngine::new(Arc::new(MemoryEngine::open(disk)), span_bytes, row_bytes)
}

/// Each hundred rows are an index.
fn key(row: u16) -> Key {
    let mut key = Vec::new();
    keyspace::encoding::put_uint(&mut key, 1000);
    keyspace::encoding::put_uint(&mut key, u64::from(row / 100));
    key.extend(row.to_be_bytes());
    key.into()
}

fn version(row: u16, suffix: u64) -> Vec<u8> {
    [&key(row)[..], &suffix.to_be_bytes()].concat()
}

fn put(rows: impl IntoIterator<Item = u16>, suffix: u64, bytes: usize) -> Batch {
    let mut batch = Batch::new();
    rows.into_iter().for_each(|row| batch.put(Family::Data, version(row, suffix), vec![bytes as u8; bytes]));
    batch
}

fn write(engine: &dyn Engine, batch: &Batch) {
    engine.write(batch, Durability::Unlogged).unwrap();
}

fn seek(engine: &dyn Engine, row: u16, suffix: u64) -> Found {
    engine.seek_suffix(&key(row), suffix.to_be_bytes()).unwrap()
}

fn scan(cache: &CachedEngine, span: &Span, is_forward: bool) -> Vec<(Key, Found)> {
    let (latest, mut left, mut rows) = (cache.latest(), span.clone(), Vec::new());
    let mut reader = latest.leaves(span).unwrap();
    while !left.is_empty() {
        let leaf = if is_forward { reader.at(&left.start) } else { reader.below(&left.end) }.unwrap();
        let entries = leaf.within(&left).map(|position| leaf.entry(position));
        rows.extend(entries.map(|it| (Key::from(it.key), Some((it.suffix, Bytes::copy_from_slice(it.value))))));
        if is_forward { left.start = leaf.span().end.clone() } else { left.end = leaf.span().start.clone() }
    }
    rows.sort();
    rows
}

#[derive(Clone, Debug)]
enum Step {
    Write(Batch),
    Ingest(Batch),
    Seek(u16, u64),
    Scan(Span, bool),
    ReleaseStale,
}

const ROWS: u16 = 200;

fn step() -> impl Strategy<Value = Step> {
    // A suffix that begins with a zero would sort below the successor of its key.
    let (row, suffix) = (|| 0..ROWS, || u64::MAX - 14..=u64::MAX);
    let bound = move || prop_oneof![row().prop_map(key), row().prop_map(|row| key(row).successor())];
    let bytes = prop_oneof![20 => 0..600_usize, 1 => Just(9000), 1 => Just(70_000)];
    let puts = (row(), 1..40_usize, 1..4_usize, suffix(), bytes).prop_map(|(first, count, gap, suffix, bytes)| {
        put((first..ROWS).step_by(gap).take(if bytes > 600 { 1 } else { count }), suffix, bytes)
    });
    let deletes = (row(), 1..20_u16, suffix()).prop_map(|(first, count, suffix)| {
        let mut batch = Batch::new();
        (first..first + count).for_each(|row| batch.delete(Family::Data, version(row, suffix)));
        batch
    });
    let cleared = (row(), 1..30_u16, suffix()).prop_map(|(first, count, suffix)| {
        let mut batch = Batch::new();
        batch.delete_range(Family::Data, version(first, suffix), key(first + count));
        batch
    });
    prop_oneof![
        6 => puts.clone().prop_map(Step::Write),
        2 => puts.prop_map(Step::Ingest),
        2 => deletes.prop_map(Step::Write),
        1 => cleared.prop_map(Step::Write),
        5 => (row(), suffix()).prop_map(|(row, suffix)| Step::Seek(row, suffix)),
        5 => (bound(), bound(), any::<bool>())
            .prop_map(|(a, b, is_forward)| Step::Scan(Span::new(a.clone().min(b.clone()), a.max(b)), is_forward)),
        1 => Just(Step::ReleaseStale),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn reads_agree_with_the_engine(steps in prop::collection::vec(step(), 1..80), sizes in prop::sample::select(&SIZES[..])) {
        let cache = cached(&MemoryDisk::new(), sizes);
        for step in steps {
            match step {
                Step::Write(batch) => write(&cache, &batch),
                Step::Ingest(batch) => cache.ingest(&batch.into()).unwrap(),
                Step::ReleaseStale => cache.release_stale(),
                Step::Seek(row, suffix) => {
                    prop_assert!(seek(&cache, row, suffix) == seek(&*cache.engine, row, suffix));
                    let latest = cache.latest();
                    let mut lookups = latest.lookups();
                    for row in [row, row + 1, row / 2] {
                        let found = lookups.seek_suffix(&key(row), suffix.to_be_bytes()).unwrap();
                        let found = found.map(|(suffix, value)| (suffix, Bytes::copy_from_slice(value)));
                        prop_assert!(found == seek(&*cache.engine, row, suffix));
                    }
                }
                Step::Scan(span, is_forward) => {
                    let rows = (0..ROWS).filter(|row| span.contains(&key(*row)));
                    let newest = rows.map(|row| (key(row), seek(&*cache.engine, row, 0)));
                    prop_assert!(newest.filter(|(_, found)| found.is_some()).eq(scan(&cache, &span, is_forward)));
                }
            }
            cache.spans.check_invariants();
            prop_assert!(cache.span_bytes() <= sizes.0);
        }
        prop_assert!((0..ROWS).all(|row| seek(&cache, row, 0) == seek(&*cache.engine, row, 0)));
    }
}

#[test]
fn a_cached_row_follows_its_writes_without_another_lookup() {
    for sizes in SIZES {
        let disk = MemoryDisk::new();
        let cache = cached(&disk, sizes);
        write(&cache, &put([1], 60, 5));
        (0..2).for_each(|_| drop(seek(&cache, 1, 0)));
        let (reads, mut batch) = (disk.reads(), put([1], 50, 8));
        batch.append(put([1], 30, 7));
        batch.append(put([1], 45, 9));
        batch.delete(Family::Data, version(1, 50));
        batch.delete_range(Family::Data, key(300), key(301));
        write(&cache, &batch);
        assert_eq!(seek(&cache, 1, 0), Some((30_u64.to_be_bytes(), vec![7; 7].into())));
        assert_eq!(disk.reads(), reads, "{sizes:?}");
    }
}

#[test]
fn a_range_deletion_may_start_at_a_long_key() {
    for len in [1000, 16 << 20] {
        let (cache, mut long) = (cached(&MemoryDisk::new(), SIZES[0]), key(1).to_vec());
        long.resize(len, 7);
        let (entry, mut batch) = ([&long[..], &[9; SUFFIX_LEN][..]].concat(), Batch::new());
        batch.put(Family::Data, entry.clone(), "value");
        write(&cache, &batch);
        assert!(cache.seek_suffix(&long, [0; SUFFIX_LEN]).unwrap().is_some());
        batch.clear();
        batch.delete_range(Family::Data, entry, key(2));
        write(&cache, &batch);
        assert_eq!(cache.seek_suffix(&long, [0; SUFFIX_LEN]).unwrap(), None);
    }
}

fn read_after_a_write_past_the_cache(sizes: (usize, usize), read: impl Fn(&CachedEngine)) {
    let cache = cached(&MemoryDisk::new(), sizes).with_checks(true);
    write(&cache, &put([1], u64::MAX, 5));
    (0..2).for_each(|_| read(&cache));
    write(&*cache.engine, &put([1], u64::MAX - 1, 5));
    (0..200).for_each(|_| read(&cache));
}

#[test]
#[should_panic(expected = "is stale")]
fn the_checks_find_a_stale_row() {
    read_after_a_write_past_the_cache(SIZES[1], |cache| drop(seek(cache, 1, 0)));
}

#[test]
#[should_panic(expected = "is stale")]
fn the_checks_find_a_stale_leaf() {
    read_after_a_write_past_the_cache(SIZES[0], |cache| drop(scan(cache, &Span::all(), true)));
}

#[test]
fn a_load_does_not_fill_the_cache() {
    let cache = cached(&MemoryDisk::new(), SIZES[0]);
    assert_eq!(scan(&cache, &Span::all(), true), []);
    cache.ingest(&put(0..1000, 1, 100).into()).unwrap();
    assert_eq!(cache.span_bytes(), 0);
}

#[test]
fn lookups_of_scattered_new_keys_load_no_rows_around_them() {
    let cache = cached(&MemoryDisk::new(), SIZES[0]);
    write(&cache, &put((1..6400).step_by(2), u64::MAX, 200));
    (0..6400).step_by(10).for_each(|row| assert_eq!(seek(&cache, row, 0), None));
    let rows = (1..6400).step_by(2).filter(|row| cache.has_cached(&key(*row))).count();
    assert_eq!(rows, 640_u32.div_ceil(MISSES_PER_GAP) as usize, "each gap ends with one row");
}

#[test]
fn ascending_new_keys_are_checked_in_the_cache() {
    let disk = MemoryDisk::new();
    let cache = cached(&disk, SIZES[0]);
    write(&cache, &put(0..10, u64::MAX, 5));
    assert_eq!(seek(&cache, 10, 0), None);
    let reads = disk.reads();
    for row in 10..100 {
        assert_eq!(seek(&cache, row, 0), None);
        write(&cache, &put([row], u64::MAX, 5));
    }
    assert_eq!(disk.reads(), reads);
}

#[test]
fn a_long_scan_leaves_the_hot_rows_cached() {
    let cache = cached(&MemoryDisk::new(), (100 << 10, 0));
    write(&cache, &put(0..5000, u64::MAX, 200));
    (0..2).for_each(|_| drop(seek(&cache, 0, 0)));
    assert_eq!(scan(&cache, &Span::new(key(100), Key::MAX), true).len(), 4900);
    assert_eq!([0, 200].map(|row| cache.has_cached(&key(row))), [true, false]);
}

/// Rows of 4,000 bytes take a leaf each.
#[test]
fn a_lookup_loads_the_following_rows_and_closes_gaps() {
    let cache = cached(&MemoryDisk::new(), SIZES[0]);
    write(&cache, &put(0..100, u64::MAX, 4000));
    let cached_after = |row: u16| {
        seek(&cache, row, 0);
        (0..100).filter(|row| cache.has_cached(&key(*row))).collect::<Vec<u16>>()
    };
    assert_eq!(cached_after(10), [10, 11, 12, 13]);
    assert_eq!(cached_after(19), [10, 11, 12, 13, 19, 20, 21, 22]);
    assert_eq!(cached_after(17), Vec::from_iter(10..23));
}

#[test]
fn a_short_scan_loads_the_following_rows_of_its_index() {
    for is_forward in [true, false] {
        let cache = cached(&MemoryDisk::new(), SIZES[0]);
        write(&cache, &put(0..200, u64::MAX, 5));
        assert_eq!(scan(&cache, &Span::new(key(10), key(12)), is_forward).len(), 2);
        assert_eq!([9, 12, 99, 100].map(|row| cache.has_cached(&key(row))), [false, true, true, false]);
    }
}

#[test]
fn scans_of_a_growing_span_leave_one_leaf() {
    let cache = cached(&MemoryDisk::new(), SIZES[0]);
    (1..500).for_each(|end| drop(scan(&cache, &Span::new(key(0), key(end)), true)));
    assert!(cache.spans.shards.read(&key(0), |leaves| leaves.end_of(&key(0)) >= Some(&key(499))));
}

#[test]
fn a_long_scan_that_reads_ahead_leaves_the_hot_rows_cached() {
    let cache = cached(&MemoryDisk::new(), SIZES[0]);
    write(&cache, &put(0..1000, u64::MAX, 4000));
    (0..2).for_each(|_| drop(seek(&cache, 0, 0)));
    let (latest, span) = (cache.latest(), Span::new(key(100), key(1000)));
    let mut reader = latest.leaves(&span).unwrap();
    for row in (100..1000).step_by(5) {
        assert_eq!(reader.read_ahead(key(row), 5).unwrap(), 5);
        (row..row + 5).for_each(|row| drop(reader.at(&key(row))));
    }
    assert_eq!([0, 200].map(|row| cache.has_cached(&key(row))), [true, false]);
}

#[test]
fn a_leaf_that_a_write_has_overtaken_is_not_cached() {
    let cache = cached(&MemoryDisk::new(), SIZES[0]);
    let (latest, span) = (cache.latest(), Span::new(key(0), key(50)));
    latest.writes_seen();
    write(&cache, &put([1], 9, 1));
    let open = cache.spans.write(&put([101], 9, 1));
    latest.leaves(&span).unwrap().at(&span.start).unwrap();
    scan(&cache, &Span::new(key(100), key(150)), true);
    drop(open);
    assert_eq!(cache.span_bytes(), 0);
}

#[test]
fn only_writes_that_may_be_in_its_span_void_a_load() {
    let is_cached_beside = |batches: Vec<Batch>| {
        let cache = cached(&MemoryDisk::new(), SIZES[0]);
        let (latest, span) = (cache.latest(), Span::new(key(210), key(220)));
        latest.writes_seen();
        batches.iter().for_each(|batch| write(&cache, batch));
        let _open = cache.spans.write(&put([205, 225], 9, 1));
        latest.leaves(&span).unwrap().at(&span.start).unwrap();
        cache.has_cached(&key(215))
    };
    assert!(is_cached_beside(vec![put([209, 221], 9, 1)]));
    assert!(is_cached_beside(vec![put((0..200).chain(300..400), 9, 1)]));
    assert!(!is_cached_beside(vec![put(0..400, 9, 1)]));
    assert!(!is_cached_beside((219..600).map(|row| put([row + u16::from(row > 219)], 9, 1)).collect()));
}

#[test]
fn shards_follow_the_cached_leaves() {
    let (cache, mut deletion) = (cached(&MemoryDisk::new(), SIZES[0]), Batch::new());
    write(&cache, &put([1, 201], u64::MAX, 5));
    [1, 201].into_iter().for_each(|row| drop(seek(&cache, row, 0)));
    assert_eq!(cache.spans.shards.count(), 2, "each index has its own");
    write(&cache, &put(2..100, u64::MAX, 4000));
    assert!(cache.spans.shards.count() > 5);
    deletion.delete_range(Family::Data, key(0), key(100));
    write(&cache, &deletion);
    cache.release_stale();
    cache.spans.check_invariants();
    assert_eq!((cache.spans.shards.count(), cache.has_cached(&key(201))), (1, true));
}

#[test]
fn each_switch_turns_off_its_part() {
    let cached_without = |off: &[Caching]| {
        let switches = off.iter().copied().fold(CacheSwitches::default(), CacheSwitches::without);
        let cache = cached(&MemoryDisk::new(), (1 << 20, 1 << 20)).with_switches(switches);
        write(&cache, &put(0..9, u64::MAX, 4000));
        assert_eq!(seek(&cache, 0, 0), seek(&*cache.engine, 0, 0));
        ((0..9).filter(|row| cache.has_cached(&key(*row))).count(), cache.span_bytes() > 0)
    };
    assert_eq!(cached_without(&[]), (4, true));
    assert_eq!(cached_without(&[Caching::NeighbourLeaves]), (1, true));
    assert_eq!(cached_without(&[Caching::SpanCache]), (1, false));
    assert_eq!(cached_without(&[Caching::SpanCache, Caching::RowCache]), (0, false));
}

/// A reader that has seen one part of a batch finds the rest, under concurrent reads and writes of the same row.
#[test]
fn a_row_is_never_older_than_what_was_seen_before_it() {
    const WRITES: u64 = 10_000;
    for sizes in SIZES {
        let cache = cached(&MemoryDisk::new(), sizes);
        let write = |number: u64| {
            let mut batch = put([1], u64::MAX - number, 5);
            batch.put(Family::Txns, "seen", number.to_be_bytes().to_vec());
            // This drops the leaf, so that loads race with writes.
            batch.delete_range(Family::Data, key(2), key(2 + u16::from(number.is_multiple_of(4))));
            write(&cache, &batch);
        };
        let read = || {
            let seen = cache.get(Family::Txns, b"seen").unwrap().expect("it is written first");
            let seen = u64::from_be_bytes(seen[..].try_into().unwrap());
            let found = u64::MAX - u64::from_be_bytes(seek(&cache, 1, 0).expect("the row exists").0);
            assert!(found >= seen, "{seen} was seen, then {found}");
            seen
        };
        write(0);
        std::thread::scope(|scope| {
            scope.spawn(|| (1..=WRITES).for_each(write));
            for _ in 0..3 {
                scope.spawn(|| while read() < WRITES {});
            }
        });
    }
}
