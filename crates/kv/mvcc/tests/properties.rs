//! Random histories against a model that keeps every version in a list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, SPLIT_KEY_BYTES_MAX, Span, SpanSet, Timestamp, TxnId};
use mvcc::{Cursor, Direction, Error, Intent, Limits, Record, Visit};
use proptest::prelude::*;
use storage::{Batch, CachedEngine, Durability, Engine, Family, MemoryDisk, MemoryEngine, NoFill, Snapshot};

/// By key, then by timestamp; `None` is a deletion.
type Model = BTreeMap<Key, BTreeMap<u64, Option<u8>>>;
type Row = (Key, u64, u8);

/// The keys are prefix-free, and have the bytes 0 and 255 at the positions where bounds could go wrong.
const KEYS: [&[u8]; 7] = [&[1, 0], &[1, 1, 0], &[1, 1, 0xff], &[1, 0xff], &[2, 0, 0], &[2, 0, 1], &[3]];

fn key() -> impl Strategy<Value = Key> {
    prop::sample::select(KEYS.to_vec()).prop_map(Key::from)
}

/// Span bounds: keys, successors, prefixes and their ends.
fn bound() -> impl Strategy<Value = Key> {
    let prefix = prop::sample::select(vec![&[1][..], &[1, 1], &[2], &[2, 0]]).prop_map(Key::from);
    prop_oneof![
        3 => key(),
        3 => key().prop_map(|key| key.successor()),
        1 => key().prop_map(|key| key.prefix_end()),
        1 => prefix.clone(),
        1 => prefix.prop_map(|prefix| prefix.prefix_end()),
        1 => Just(Key::MIN),
        1 => Just(Key::MAX),
    ]
}

fn span() -> impl Strategy<Value = Span> {
    (bound(), bound()).prop_map(|(a, b)| Span::new(a.clone().min(b.clone()), a.max(b)))
}

/// Some keys get many versions, so that scans seek instead of stepping.
fn history() -> impl Strategy<Value = Model> {
    let versions = prop_oneof![
        prop::collection::btree_map(1..40_u64, prop::option::weighted(0.7, any::<u8>()), 0..4),
        prop::collection::btree_map(1..40_u64, prop::option::weighted(0.7, any::<u8>()), 0..35),
    ];
    prop::collection::btree_map(key(), versions, 0..KEYS.len())
}

fn engine_of(model: &Model) -> MemoryEngine {
    let engine = MemoryEngine::open(&MemoryDisk::new());
    let mut batch = Batch::new();
    for (key, versions) in model {
        for (at, value) in versions {
            let value = value.map(|byte| [byte]);
            let value = value.as_ref().map(|value| &value[..]);
            mvcc::put_version(&mut batch, key, Timestamp(*at), TxnId(*at), value, false);
        }
    }
    engine.write(&batch, Durability::Logged).unwrap();
    engine
}

fn visible(model: &Model, span: &Span, at: u64) -> Vec<Row> {
    let rows = model.iter().filter(|(key, _)| span.contains(key)).filter_map(|(key, versions)| {
        let (at, value) = versions.range(..=at).next_back()?;
        Some((key.clone(), *at, (*value)?))
    });
    rows.collect()
}

fn scan(engine: &MemoryEngine, span: &Span, at: u64, direction: Direction, rows: u64) -> (Vec<Row>, Option<Span>) {
    let mut found = Vec::new();
    let rest =
        mvcc::scan::<Error>(&*engine.snapshot(), span, Timestamp(at), direction, Limits { rows, bytes: 0 }, |row| {
            found.push((Key::from(row.key), row.at.0, row.value[0]));
            Ok(Visit::Take { bytes: 1 })
        });
    (found, rest.unwrap())
}

proptest! {
    /// There are enough keys for a scan to abandon the cache when their newest versions are too new.
    #[test]
    fn cached_scans_agree_with_the_model(
        histories in prop::collection::vec(history(), 1..6),
        scans in prop::collection::vec((bound(), bound(), 0..42_u64, 0..9_u64, any::<[bool; 2]>()), 1..12),
    ) {
        let in_part = |part: usize, key: &Key| Key::from([&[part as u8 + 1], &key[..]].concat());
        let parts = histories.iter().enumerate();
        let model: Model = parts.flat_map(|(part, it)| it.iter().map(move |(key, it)| (in_part(part, key), it.clone()))).collect();
        let engine = CachedEngine::new(Arc::new(engine_of(&model)), 1 << 20, 0);
        for (start, end, at, rows, [is_forward, is_one_off]) in scans {
            let bound = |part, key: &Key| if key.is_empty() { Key::from(&[part as u8 + 1][..]) } else { in_part(part, key) };
            let span = Span::new(bound(0, &start), bound(histories.len() - 1, &end));
            let (mut found, mut rest) = (Vec::new(), Some(span.clone()));
            let direction = if is_forward { Direction::Forward } else { Direction::Reverse };
            while let Some(left) = rest {
                let visit = |row: mvcc::Row<'_>| {
                    found.insert(if is_forward { found.len() } else { 0 }, (Key::from(row.key), row.at.0, row.value[0]));
                    Ok::<_, Error>(Visit::Take { bytes: 1 })
                };
                let limits = Limits { rows, bytes: 0 };
                let latest = engine.latest();
                let view: &dyn Snapshot = if is_one_off { &NoFill(&latest) } else { &latest };
                let cached_bytes = engine.span_bytes();
                rest = mvcc::scan(view, &left, Timestamp(at), direction, limits, visit).unwrap();
                prop_assert!(!(is_one_off && is_forward) || engine.span_bytes() == cached_bytes);
            }
            prop_assert_eq!(found, visible(&model, &span, at));
        }
    }

    #[test]
    fn reads_agree_with_the_model(model in history(), span in span(), at in 0..42_u64, page in 1..4_u64) {
        let engine = engine_of(&model);
        let rows = visible(&model, &span, at);
        prop_assert_eq!(&scan(&engine, &span, at, Direction::Forward, 0).0, &rows);
        let reversed: Vec<_> = rows.iter().rev().cloned().collect();
        prop_assert_eq!(&scan(&engine, &span, at, Direction::Reverse, 0).0, &reversed);
        for (direction, expected) in [(Direction::Forward, &rows), (Direction::Reverse, &reversed)] {
            let (mut paged, mut rest) = (Vec::new(), Some(span.clone()));
            while let Some(span) = rest {
                let (rows, next) = scan(&engine, &span, at, direction, page);
                paged.extend(rows);
                rest = next;
            }
            prop_assert_eq!(&paged, expected);
        }
        for key in KEYS.map(Key::from) {
            let found = mvcc::get(&*engine.snapshot(), &key, Timestamp(at)).unwrap();
            let expected = visible(&model, &Span::point(key.clone()), at).pop();
            prop_assert_eq!(found.map(|found| (key, found.at.0, found.value[0])), expected);
        }
    }

    #[test]
    fn changes_agree_with_the_model(model in history(), span in span(), from in 0..42_u64, len in 0..10_u64) {
        let to = from + len;
        let mut expected: BTreeMap<Key, u64> = BTreeMap::new();
        for (key, versions) in model.iter().filter(|(key, _)| span.contains(key)) {
            if let Some((at, _)) = versions.range(from + 1..=to.max(from + 1)).next_back().filter(|(at, _)| **at <= to) {
                expected.insert(key.clone(), *at);
            }
        }
        let engine = engine_of(&model);
        let found = mvcc::changed_in(&*engine.snapshot(), &span, Timestamp(from), Timestamp(to)).unwrap();
        prop_assert_eq!(found.map(|(key, head)| (key, head.at.0)), expected.into_iter().next());
    }

    #[test]
    fn garbage_is_invisible_above_the_gc_threshold(model in history(), threshold in 0..42_u64, max in 1..6_u64, visited in 1..9_u64) {
        let engine = engine_of(&model);
        let checksum = |engine: &MemoryEngine| mvcc::checksum(&*engine.snapshot(), &Span::all().into(), Timestamp(threshold)).unwrap();
        let before = checksum(&engine);
        let (mut span, mut next_threshold) = (Some(Span::all()), None);
        while let Some(todo) = span {
            let collected = mvcc::collect_versions(&*engine.snapshot(), &todo, Timestamp(threshold), &mvcc::Pins::default(), max, visited).unwrap();
            engine.write(&collected.batch, Durability::Logged).unwrap();
            span = collected.resume;
            next_threshold = next_threshold.into_iter().chain(collected.next_threshold).min();
            if let Some(version) = collected.stopped_at {
                let older = mvcc::collect_replaced(&*engine.snapshot(), version, &mvcc::Pins::default(), max).unwrap();
                prop_assert!((1..=max).contains(&older.versions));
                engine.write(&older.batch, Durability::Logged).unwrap();
            }
            // Reads above the GC threshold are unchanged after every chunk.
            for at in threshold..42 {
                prop_assert_eq!(scan(&engine, &Span::all(), at, Direction::Forward, 0).0, visible(&model, &Span::all(), at));
            }
        }
        prop_assert_eq!(before, checksum(&engine), "the checksum does not see garbage");
        let left = engine.snapshot();
        let is_garbage_at = |threshold: &u64| {
            mvcc::collect_versions(&*left, &Span::all(), Timestamp(*threshold), &mvcc::Pins::default(), u64::MAX, u64::MAX).unwrap().versions > 0
        };
        prop_assert_eq!(next_threshold, (threshold..50).find(is_garbage_at).map(Timestamp));
        for (key, versions) in &model {
            let live_below = versions.range(..=threshold).next_back().is_some_and(|(_, value)| value.is_some());
            let expected = versions.range(threshold + 1..).count() + usize::from(live_below);
            prop_assert_eq!(versions.keys().filter(|at| written(&*left, key, **at)).count(), expected);
        }
    }

    #[test]
    fn a_copy_has_exactly_its_spans(
        model in history(),
        spans in prop::collection::vec(range_span(), 1..4),
        bytes in 1..200_usize,
    ) {
        let spans: SpanSet = spans.into_iter().collect();
        let engine = engine_of(&model);
        let snapshot = engine.snapshot();
        let target = engine_of(&model); // what was there before is cleared
        for span in &spans {
            let mut batch = Batch::new();
            mvcc::clear_span(span, &mut batch);
            target.write(&batch, Durability::Logged).unwrap();
            for at in 0..42 {
                prop_assert_eq!(scan(&target, span, at, Direction::Forward, 0).0, Vec::new());
            }
        }
        let mut cursor = Some(Cursor::start());
        while let Some(from) = cursor {
            let (chunk, next) = mvcc::export_chunk(&*snapshot, &spans, &from, bytes).unwrap();
            let mut batch = Batch::new();
            crate::import_chunk(&chunk, &spans, &mut batch).unwrap();
            target.write(&batch, Durability::Logged).unwrap();
            let mut bad = chunk.to_vec();
            let last = bad.len() - 1;
            bad[last] ^= 1;
            prop_assert!(matches!(crate::import_chunk(&bad, &spans, &mut Batch::new()), Err(Error::Corrupt(_))));
            cursor = next;
        }
        let checksum = |engine: &MemoryEngine| mvcc::checksum(&*engine.snapshot(), &Span::all().into(), Timestamp::ZERO).unwrap();
        prop_assert_eq!(checksum(&engine), checksum(&target));
    }

    #[test]
    fn a_split_key_leaves_whole_keys_on_both_sides(model in history(), span in span(), near in bound()) {
        let keys: BTreeSet<&Key> = model.iter().filter(|(key, versions)| span.contains(key) && !versions.is_empty()).map(|(key, _)| key).collect();
        let engine = engine_of(&model);
        let measured = mvcc::measure(&*engine.snapshot(), &span).unwrap();
        match measured.middle() {
            // A key, or the table or index that begins with one.
            Some(cut) => {
                prop_assert!(keys.iter().any(|key| **key >= cut && key.starts_with(&cut)) && keys.iter().any(|key| **key < cut));
                let (left, right) = (Span::new(span.start.clone(), cut.clone()), Span::new(cut, span.end.clone()));
                let sides = [left, right].map(|side| mvcc::measure(&*engine.snapshot(), &side).unwrap());
                prop_assert_eq!(sides.iter().map(|side| side.bytes).sum::<u64>(), measured.bytes);
                prop_assert_eq!(sides.iter().map(|side| side.versions).sum::<u64>(), measured.versions);
            }
            None => prop_assert!(keys.len() < 2),
        }
        let next = keys.iter().position(|key| **key >= near).filter(|place| *place > 0);
        let row = mvcc::row_at(&*engine.snapshot(), &span, &near).unwrap();
        prop_assert_eq!(row.as_ref(), next.and_then(|place| keys.iter().nth(place).copied()));
    }

    #[test]
    fn the_highest_timestamp_is_that_of_the_last_version(model in history()) {
        let highest = model.values().flat_map(|versions| versions.keys()).max().copied().unwrap_or(0);
        prop_assert_eq!(mvcc::highest_timestamp(&*engine_of(&model).snapshot()).unwrap(), Timestamp(highest));
    }

    #[test]
    fn collected_versions_are_counted(model in history(), threshold in 0..42_u64, max in 1..5_u64) {
        let engine = engine_of(&model);
        let mut expected = mvcc::measure(&*engine.snapshot(), &Span::all()).unwrap();
        let mut span = Some(Span::all());
        while let Some(todo) = span {
            let collected = mvcc::collect_versions(&*engine.snapshot(), &todo, Timestamp(threshold), &mvcc::Pins::default(), max, 10).unwrap();
            let keys: usize = collected.batch.operations().iter().map(|operation| match operation {
                storage::Operation::Delete { key, .. } => key.len(),
                _ => 0,
            }).sum();
            expected.bytes -= keys as u64 + collected.value_bytes;
            expected.versions -= collected.versions;
            engine.write(&collected.batch, Durability::Logged).unwrap();
            span = collected.resume;
        }
        let measured = mvcc::measure(&*engine.snapshot(), &Span::all()).unwrap();
        prop_assert_eq!((measured.bytes, measured.versions), (expected.bytes, expected.versions));
    }

    #[test]
    fn garbage_bytes_are_errors_and_never_panics(bytes: Vec<u8>, format in 0..3_u8) {
        let bytes = [&[format], &bytes[..]].concat();
        let _ = Intent::decode(&bytes);
        let _ = Record::decode(&bytes);
        let _ = crate::import_chunk(&bytes, &Span::all().into(), &mut Batch::new());
        let engine = MemoryEngine::open(&MemoryDisk::new());
        let mut batch = Batch::new();
        batch.put(Family::Data, [&[3][..], &(!5_u64).to_be_bytes()].concat(), bytes.clone());
        batch.put(Family::Data, [1, 2].to_vec(), bytes);
        engine.write(&batch, Durability::Logged).unwrap();
        let snapshot = engine.snapshot();
        let _ = mvcc::get(&*snapshot, &[3], Timestamp(9));
        let short = mvcc::changed_in(&*snapshot, &Span::all(), Timestamp(1), Timestamp(9));
        prop_assert!(matches!(short, Err(Error::Corrupt(_))), "a key too short for a timestamp: {:?}", short);
    }

    #[test]
    fn intents_round_trip(txn: u64, at: u64, attempt: u32, sequence: u32, anchor: Vec<u8>, value: Option<Vec<u8>>, changes_key: bool) {
        let intent = Intent { txn: TxnId(txn), at: Timestamp(at), anchor: anchor.into(), attempt, sequence, value: value.map(Bytes::from), changes_key, run_last: None, lock: None };
        let stored = intent.encode();
        prop_assert_eq!(Intent::decode(&stored).unwrap(), intent);
        prop_assert!(Intent::decode(&stored[..20]).is_err());
    }
}

#[test]
fn long_keys_are_split_at_a_prefix_unless_they_share_it() {
    let middle = |shared: usize| {
        let key = |byte: u8| Key::from([vec![7; shared], vec![byte; SPLIT_KEY_BYTES_MAX]].concat());
        let model = Model::from([1, 2].map(|byte| (key(byte), BTreeMap::from([(1, Some(0))]))));
        let engine = engine_of(&model);
        let by_size = mvcc::measure(&*engine.snapshot(), &Span::all()).unwrap().middle();
        let by_load = mvcc::row_at(&*engine.snapshot(), &Span::all(), &key(2)).unwrap();
        assert_eq!(by_load, by_size);
        by_size.map(|at| at.len())
    };
    assert_eq!(middle(SPLIT_KEY_BYTES_MAX - 1), Some(SPLIT_KEY_BYTES_MAX));
    assert_eq!(middle(SPLIT_KEY_BYTES_MAX), None);
}

#[test]
fn the_versions_of_a_long_key_are_removed_in_chunks_of_limited_size() {
    let key = Key::from(vec![7; 1 << 20]);
    let model = Model::from([(key, (1..=20).map(|at| (at, Some(0))).collect())]);
    let (engine, pins) = (engine_of(&model), mvcc::Pins::default());
    let snapshot = engine.snapshot();
    let first = mvcc::collect_versions(&*snapshot, &Span::all(), Timestamp(30), &pins, 1000, 1000).unwrap();
    let second = mvcc::collect_replaced(&*snapshot, first.stopped_at.unwrap(), &pins, 1000).unwrap();
    let third = mvcc::collect_replaced(&*snapshot, second.stopped_at.unwrap(), &pins, 1000).unwrap();
    assert_eq!([first.versions, second.versions, third.versions], [8, 8, 3]);
    let cleared = mvcc::clear_versions(&*snapshot, &Span::all(), 1000).unwrap();
    assert_eq!((cleared.versions, cleared.resume.is_some()), (8, true));
}

fn written(snapshot: &dyn storage::Snapshot, key: &Key, at: u64) -> bool {
    mvcc::version_by_writer(snapshot, key, TxnId(at)).unwrap().is_some()
}

/// Ranges are bounded by keys and prefixes, not by successors.
fn range_span() -> impl Strategy<Value = Span> {
    let bound = prop_oneof![4 => key(), 1 => Just(Key::MIN), 1 => Just(Key::MAX), 1 => Just(Key::from(&[2][..]))];
    (bound.clone(), bound).prop_map(|(a, b)| Span::new(a.clone().min(b.clone()), a.max(b)))
}
