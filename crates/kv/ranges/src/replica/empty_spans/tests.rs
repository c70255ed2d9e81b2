//! Scans through the cache of empty spans, over an engine in memory.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;

use keyspace::TxnId;
use mvcc::{Direction, Limits, Visit};
use proptest::prelude::*;
use storage::{Batch, Durability, Engine, MemoryDisk, MemoryEngine, Snapshot};

use super::*;

const TERM: (u64, u64) = (1, 1);

fn key(number: u16) -> Key {
    let [high, low] = number.to_be_bytes();
    Key::from(vec![1, high, low])
}

struct Table {
    engine: MemoryEngine,
    cache: Arc<EmptySpans>,
    clock: AtomicU64,
}

impl Table {
    fn new() -> Table {
        Table { engine: MemoryEngine::open(&MemoryDisk::new()), cache: Arc::default(), clock: AtomicU64::new(0) }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.clock.load(SeqCst))
    }

    /// Inserts or deletes the keys.
    fn propose(&self, keys: std::ops::Range<u16>, is_insert: bool) -> (Batch, PendingWrite) {
        self.clock.fetch_add(1, SeqCst);
        let (mut batch, value) = (Batch::new(), is_insert.then_some(&b"row"[..]));
        keys.for_each(|number| mvcc::put_version(&mut batch, &key(number), self.now(), TxnId(1), value, false));
        let pending = self.cache.begin_write(mvcc::written_rows(&batch));
        (batch, pending)
    }

    fn apply(&self, (batch, _pending): (Batch, PendingWrite)) {
        self.engine.write(&batch, Durability::Logged).unwrap();
    }

    fn write(&self, keys: std::ops::Range<u16>, is_insert: bool) {
        self.apply(self.propose(keys, is_insert));
    }

    fn scan(&self, at: Timestamp, direction: Direction, rows: u64) -> Vec<Key> {
        let view = self.cache.view_for(TERM);
        scan_through(&view, &*self.engine.snapshot(), at, direction, rows)
    }

    /// The keys, deleted or not, that a scan at `at` still has to look at.
    fn keys_to_visit(&self, keys: std::ops::Range<u16>, at: Timestamp) -> usize {
        let parts: Vec<Span> = self.cache.view_for(TERM).occupied_parts(&Span::all(), at, Direction::Forward).collect();
        keys.filter(|number| parts.iter().any(|part| part.contains(&key(*number)))).count()
    }
}

fn scan_through(view: &View<'_>, snapshot: &dyn Snapshot, at: Timestamp, direction: Direction, rows: u64) -> Vec<Key> {
    let (span, mut found) = (Span::all(), Vec::new());
    let (parts, limits) = (view.occupied_parts(&span, at, direction), Limits { rows, bytes: 0 });
    let scanned = mvcc::scan_parts::<mvcc::Error>(snapshot, &span, parts, at, direction, limits, |row| {
        found.push(Key::from(row.key));
        Ok(Visit::Take { bytes: 0 })
    });
    view.record(scanned.unwrap().1.deleted);
    found
}

#[test]
fn the_second_scan_jumps_over_deleted_rows() {
    for direction in [Direction::Forward, Direction::Reverse] {
        let table = Table::new();
        table.write(0..201, true);
        let before = table.now();
        table.write(0..100, false);
        table.write(101..201, false);
        assert_eq!(table.scan(table.now(), direction, 1), [key(100)]);
        assert_eq!(table.keys_to_visit(0..201, table.now()), 101);
        assert_eq!(table.scan(before, direction, 0).len(), 201, "an older reader still sees them");
    }
}

#[test]
fn the_gaps_between_scattered_rows_are_all_remembered() {
    let table = Table::new();
    table.write(0..6_000, false);
    (0..6_000).step_by(20).for_each(|row| table.write(row..row + 1, true));
    assert_eq!(table.scan(table.now(), Direction::Reverse, 0).len(), 300);
    assert_eq!(table.keys_to_visit(0..6_000, table.now()), 300);
}

#[test]
fn long_keys_do_not_become_bounds_of_segments() {
    let long = |number: u16| Key::from([&key(number)[..], &[1; keyspace::TRACKED_KEY_BYTES_MAX][..]].concat());
    let table = Table::new();
    table.write(0..100, false);
    let (span, snapshot) = (Span::new(key(0), long(100)), table.engine.snapshot());
    let (at, limits) = (table.now(), Limits::default());
    let scanned =
        mvcc::scan_parts::<mvcc::Error>(&*snapshot, &span, [span.clone()], at, Direction::Forward, limits, |_| {
            Ok(Visit::Drop)
        });
    assert!(scanned.unwrap().1.deleted.is_empty());
    table.scan(at, Direction::Forward, 0);
    assert_eq!(table.keys_to_visit(0..100, at), 0);
    drop(table.cache.begin_write([long(50)].into()));
    assert_eq!(table.keys_to_visit(0..100, at), 100);
}

#[test]
fn a_full_cache_keeps_the_longest_runs() {
    let run = |number: u16, keys| {
        let span = Span::point(key(number));
        DeletedRun { deleted: span.clone(), span, since: Timestamp(1), keys }
    };
    let (table, full) = (Table::new(), SEGMENTS_MAX as u16);
    table.cache.view_for(TERM).record((0..full).map(|number| run(number, 20)).collect());
    table.cache.view_for(TERM).record(vec![run(full, 20), run(full + 1, 21)]);
    table.cache.view_for(TERM).check_invariants();
    assert_eq!(
        [0, 1, full, full + 1].map(|number| table.keys_to_visit(number..number + 1, Timestamp(1))),
        [1, 0, 1, 0]
    );
}

#[test]
fn a_queue_keeps_few_segments_and_few_keys_to_step_over() {
    let table = Table::new();
    for job in 0..3_000 {
        table.write(job..job + 1, true);
        assert_eq!(table.scan(Timestamp::MAX, Direction::Forward, 1), [key(job)]);
        table.write(job..job + 1, false);
        // Occasionally a job arrives late, in the middle of a span that is known to be empty.
        if job % 7 == 0 && job > 50 {
            table.write(job - 50..job - 49, true);
            assert_eq!(table.scan(Timestamp::MAX, Direction::Forward, 1), [key(job - 50)]);
            table.write(job - 50..job - 49, false);
        }
    }
    assert!(table.cache.state.lock().segments.len() <= 16);
    assert!(table.keys_to_visit(0..3_000, table.now()) <= 32);
    assert!(table.keys_to_visit(0..3_000, Timestamp(table.now().0 - 20)) <= 200);
}

#[test]
fn a_write_that_the_snapshot_lacks_is_not_covered() {
    let table = Table::new();
    table.write(0..100, false);
    let in_flight = table.propose(10..11, true);
    let view = table.cache.view_for(TERM);
    let snapshot = table.engine.snapshot();
    table.apply(in_flight);
    table.write(20..21, true);
    assert!(scan_through(&view, &*snapshot, Timestamp::MAX, Direction::Forward, 0).is_empty());
    assert_eq!(table.keys_to_visit(0..100, Timestamp::MAX), 2);
    assert_eq!(table.scan(Timestamp::MAX, Direction::Forward, 0), [key(10), key(20)]);
}

#[test]
fn scans_on_other_threads_never_hide_a_new_row() {
    let table = Table::new();
    table.write(0..100, false);
    let write = || {
        for row in (0..100).cycle().take(200) {
            let proposed = table.propose(row..row + 1, true);
            thread::yield_now();
            table.apply(proposed);
            assert_eq!(table.scan(Timestamp::MAX, Direction::Forward, 0), [key(row)]);
            table.write(row..row + 1, false);
            table.cache.clear();
        }
    };
    thread::scope(|scope| {
        let (writer, table) = (Arc::new(scope.spawn(write)), &table);
        for direction in [Direction::Forward, Direction::Reverse] {
            let writer = writer.clone();
            scope.spawn(move || {
                while !writer.is_finished() {
                    let (view, snapshot) = (table.cache.view_for(TERM), table.engine.snapshot());
                    thread::yield_now();
                    scan_through(&view, &*snapshot, Timestamp::MAX, direction, 0);
                    view.check_invariants();
                }
            });
        }
    });
}

#[test]
fn another_term_starts_without_spans() {
    let table = Table::new();
    table.write(0..100, false);
    table.scan(table.now(), Direction::Forward, 0);
    assert!(
        table.cache.view_for((2, 1)).occupied_parts(&Span::all(), table.now(), Direction::Forward).eq([Span::all()])
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn scans_find_the_same_rows_with_and_without_the_cache(
        steps in prop::collection::vec((0..120_u16, 1..50_u16, 0..3_u8, 0..6_u64, any::<bool>(), 0..4_u64), 1..60),
    ) {
        let table = Table::new();
        for (first, count, kind, age, reverse, rows) in steps {
            table.write(first..first + if kind == 0 { count % 4 } else { count }, kind == 0);
            let at = Timestamp(table.now().0.saturating_sub(age));
            let direction = if reverse { Direction::Reverse } else { Direction::Forward };
            let expected = scan_through(&View::default(), &*table.engine.snapshot(), at, direction, rows);
            prop_assert_eq!(table.scan(at, direction, rows), expected);
        }
    }
}
