//! The buffer against a simple model: a list of all writes, searched from the end.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::MemoryScratch;

#[derive(Clone, Debug)]
enum Act {
    Put {
        key: u8,
        value: Option<u8>,
    },
    /// Writes of a batch, which may go to the backlog.
    PutPacked(Vec<(u8, Option<u8>)>),
    NextStatement,
    /// Rolls back this many commands from the running one.
    Undo {
        back: u64,
    },
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        8 => (0..24_u8, proptest::option::weighted(0.8, any::<u8>())).prop_map(|(key, value)| Act::Put { key, value }),
        3 => proptest::collection::vec((0..24_u8, any::<Option<u8>>()), 1..12).prop_map(Act::PutPacked),
        3 => Just(Act::NextStatement),
        1 => (0..4_u64).prop_map(|back| Act::Undo { back }),
    ];
    proptest::collection::vec(act, 0..120)
}

/// Buffers a write and keeps every earlier version.
fn put(buffer: &mut Buffer, key: Key, write: Write, command: CommandId) -> TxnResult<()> {
    buffer.put(key, write, command, command, &all_boundaries(command))
}

fn all_boundaries(command: CommandId) -> Boundaries {
    let mut boundaries = Boundaries::new();
    boundaries.savepoints.extend((1..=command.0).map(CommandId));
    boundaries
}

fn key(number: u8) -> Key {
    // Two indexes, so that there can be two tails.
    Key::from(vec![1, 9, 1, 1 + number / 12, number])
}

fn value(number: u8) -> Bytes {
    Bytes::from(vec![number; 3 + usize::from(number) * if number.is_multiple_of(8) { 100 } else { 1 }])
}

/// Every write in order: command, key, value.
type Model = Vec<(CommandId, u8, Option<u8>)>;

fn model_get(model: &Model, number: u8, below: CommandId) -> Option<Option<Bytes>> {
    let newest = model.iter().rev().find(|(command, key, _)| *key == number && *command < below);
    newest.map(|(_, _, written)| written.map(value))
}

fn check_lookups(buffer: &Buffer, model: &Model, below: CommandId) -> Result<(), TestCaseError> {
    for number in 0..24 {
        prop_assert_eq!(buffer.get(&key(number), below).unwrap(), model_get(model, number, below));
        prop_assert_eq!(buffer.writes(&key(number)).unwrap(), model.iter().any(|(_, key, _)| *key == number));
        let first = model.iter().find(|(command, key, _)| *key == number && *command >= below);
        prop_assert_eq!(buffer.first_author_since(&key(number), below).unwrap(), first.map(|(command, ..)| *command));
    }
    Ok(())
}

fn check(buffer: &mut Buffer, model: &Model, below: CommandId, span: &Span) -> Result<(), TestCaseError> {
    check_lookups(buffer, model, below)?;
    let expected: Vec<_> = (0..24)
        .filter(|number| span.contains(&key(*number)))
        .filter_map(|number| Some((key(number), model_get(model, number, below)?)))
        .collect();
    for reverse in [false, true] {
        for rows_max in [1, 3, 100] {
            let (mut found, mut rest) = (Vec::new(), Some(span.clone()));
            while let Some(span) = rest.take() {
                let page = buffer.page(&span, reverse, below, rows_max).unwrap();
                prop_assert!(page.entries.len() <= rows_max);
                found.extend(page.entries);
                rest = page.rest;
            }
            if reverse {
                found.reverse();
            }
            prop_assert_eq!(&found, &expected);
        }
    }
    if !expected.is_empty() {
        prop_assert!(buffer.may_show(span, below));
    }
    let later = model.iter().filter(|(command, number, _)| *command >= below && span.contains(&key(*number)));
    let mut newest = BTreeMap::new();
    for (_, number, written) in later {
        newest.insert(key(*number), written.map(value));
    }
    prop_assert_eq!(buffer.page_since(span, below, usize::MAX).unwrap().entries, Vec::from_iter(newest));
    Ok(())
}

proptest! {
    #[test]
    fn reads_as_a_list_of_writes_would(filled in proptest::collection::btree_set(0..24_u8, 0..4), acts in acts(), limit in prop_oneof![Just(1 << 20), 250..3000_usize], from in 0..24_u8, to in 0..26_u8, tail_keys_min in prop_oneof![0..3_usize, Just(usize::MAX)]) {
        let mut buffer = Buffer::new(limit, Some(Arc::new(MemoryScratch::default())), None);
        buffer.tail_keys_min = tail_keys_min;
        buffer.backlog_writes_min = 1;
        let mut now = CommandId(1);
        let first = |number: &u8| (key(*number), Write { value: Some(value(7)), changes_key: false, must_be_absent: false });
        buffer.fill(filled.iter().map(first).collect(), now).unwrap();
        let mut model: Model = filled.iter().map(|number| (now, *number, Some(7))).collect();
        for act in acts {
            match act {
                Act::Put { key: number, value: written } => {
                    let write = Write { value: written.map(value), changes_key: false, must_be_absent: false };
                    put(&mut buffer, key(number), write, now).unwrap();
                    model.push((now, number, written));
                }
                Act::PutPacked(writes) => {
                    for (number, written) in writes {
                        let write = Write { value: written.map(value), changes_key: false, must_be_absent: false };
                        buffer.put_packed(&key(number), write.packed(), now, now, &all_boundaries(now)).unwrap();
                        model.push((now, number, written));
                    }
                    [now, CommandId::MAX].into_iter().try_for_each(|below| check_lookups(&buffer, &model, below))?;
                }
                Act::NextStatement => now = CommandId(now.0 + 1),
                Act::Undo { back } => {
                    let from = CommandId(now.0.saturating_sub(back).max(1));
                    buffer.undo(from, now);
                    model.retain(|(command, _, _)| *command < from);
                    now = CommandId(now.0 + 1);
                }
            }
        }
        let span = Span::new(key(from.min(to)), key(from.max(to)));
        for below in [CommandId(now.0.saturating_sub(2)), now, CommandId::MAX] {
            check(&mut buffer, &model, below, &span)?;
            check(&mut buffer, &model, below, &Span::all())?;
        }
        let mut batch = Batch::new(usize::MAX);
        let rest = buffer.fill_batch(&Span::all(), &mut batch, |key, write| (key, write)).unwrap();
        let batch = batch.writes;
        prop_assert_eq!(rest, None);
        let newest: Vec<_> = batch.into_iter().map(|(key, write)| (key, write.value)).collect();
        prop_assert_eq!(newest, buffer.page(&Span::all(), false, CommandId::MAX, usize::MAX).unwrap().entries);
    }
}

fn write(value: Option<&'static str>, changes_key: bool, must_be_absent: bool) -> Write {
    Write { value: value.map(Bytes::from), changes_key, must_be_absent }
}

/// The flags of an earlier write survive when a later write replaces it, in memory or in a run.
#[test]
fn one_write_stands_for_all() {
    for limit in [1 << 20, 1] {
        let mut buffer = Buffer::new(limit, Some(Arc::new(MemoryScratch::default())), None);
        let k = Key::from("k");
        put(&mut buffer, k.clone(), write(Some("new"), false, true), CommandId(1)).unwrap();
        let twice = put(&mut buffer, k.clone(), write(Some("again"), false, true), CommandId(2));
        assert_eq!(twice, Err(TxnError::KeyExists { key: k.clone() }));
        put(&mut buffer, k.clone(), write(None, true, false), CommandId(3)).unwrap();
        put(&mut buffer, k.clone(), write(Some("back"), false, true), CommandId(4)).unwrap();
        let mut batch = Batch::new(usize::MAX);
        buffer.fill_batch(&Span::all(), &mut batch, |key, write| (key, write)).unwrap();
        let batch = batch.writes;
        assert_eq!(batch, [(k, write(Some("back"), true, true))]);
    }
}

#[test]
fn a_page_of_recent_writes_skips_older_runs() {
    let mut buffer = Buffer::new(1000, Some(Arc::new(MemoryScratch::default())), None);
    for number in (0..200).rev() {
        put(&mut buffer, key(number), write(Some("old"), false, false), CommandId(1)).unwrap();
    }
    put(&mut buffer, key(150), write(Some("new"), false, false), CommandId(2)).unwrap();
    let page = buffer.page_since(&Span::all(), CommandId(2), 100).unwrap();
    assert_eq!(page.entries, [(key(150), Some(Bytes::from("new")))]);
    assert!(page.rest.is_none());
}

#[test]
fn unreachable_versions_and_their_journal_entries_are_discarded() {
    let mut buffer = Buffer::new(1 << 20, None, None);
    for command in (1..10_000).map(CommandId) {
        let text = Bytes::from(command.0.to_string());
        let write = Write { value: Some(text), changes_key: false, must_be_absent: false };
        buffer.put(Key::from("counter"), write, command, command, &Boundaries::new()).unwrap();
    }
    assert!(buffer.keys[&Key::from("counter")].len() <= 3);
    assert!(buffer.journal.len() <= 2 * STALE_ENTRIES_MIN);
    assert_eq!(buffer.get(b"counter", CommandId(9999)).unwrap(), Some(Some(Bytes::from("9998"))));
}

#[test]
fn a_full_buffer_without_scratch_space_fails() {
    let budget = Budget::new(1 << 20);
    let fill = |buffer: &mut Buffer| -> TxnResult<u32> {
        for number in (0..20_000_u32).rev() {
            let key = Key::from(number.to_be_bytes().to_vec());
            put(buffer, key, write(Some("some value"), false, false), CommandId(1))?;
        }
        Ok(20_000)
    };
    let mut commit_separately = Buffer::new(1 << 30, None, Some(&budget));
    assert!(matches!(fill(&mut commit_separately), Err(TxnError::OutOfMemory { .. })));
    assert!(budget.used_bytes() <= budget.limit_bytes());
    // A buffer that can spill accepts writes even while another one holds the whole budget.
    let mut spills = Buffer::new(1 << 30, Some(Arc::new(MemoryScratch::default())), Some(&budget));
    assert_eq!(fill(&mut spills), Ok(20_000));
    assert!((1..8).contains(&spills.runs()) && spills.bytes() < 2 << 20);
}

#[test]
fn unordered_writes_of_a_large_statement_are_packed_and_then_sorted() {
    let mut buffer = Buffer::new(1 << 20, Some(Arc::new(MemoryScratch::default())), None);
    // They differ only after the bytes that the sort abbreviates.
    let long_key = |number: u32| Key::from([&key(0)[..], &[0; 16], &number.to_be_bytes()].concat());
    let (command, write) = (CommandId(1), write(Some("v"), false, false));
    for number in (0..10_000).map(|number| number * 7919 % 10_000) {
        buffer.put_packed(&long_key(number), write.packed(), command, command, &Boundaries::new()).unwrap();
    }
    assert_eq!(buffer.runs(), 0, "the map would have spilled twice");
    let page = buffer.page(&Span::all(), false, CommandId::MAX, usize::MAX).unwrap();
    assert!(page.entries.into_iter().map(|(key, _)| key).eq((0..10_000).map(long_key)));
}

#[tokio::test]
async fn a_parallel_spill_makes_one_run_of_the_newest_writes() {
    const WRITES: u32 = 40_000;
    let long_key = |number: u32| Key::from([&key(0)[..], &number.to_be_bytes()].concat());
    let command = CommandId(1);
    let add = |buffer: &mut Buffer, number: u32, value: &[u8]| {
        let write = PackedWrite { value: Some(value), ..PackedWrite::default() };
        buffer.put_packed(&long_key(number), write, command, command, &Boundaries::new()).unwrap();
    };
    // With few keys, some parts are empty.
    for (keys, changes_meanwhile) in [(15_000, false), (300, false), (15_000, true)] {
        let mut buffer = Buffer::new(8 << 20, Some(Arc::new(MemoryScratch::default())), None);
        let mut newest = BTreeMap::new();
        for write in 0..WRITES {
            let number = if keys == 300 && write > 5000 { 0 } else { write * 7919 % keys };
            add(&mut buffer, number, &write.to_be_bytes());
            newest.insert(long_key(number), Some(Bytes::copy_from_slice(&write.to_be_bytes())));
        }
        assert!(buffer.due_spill(false).is_none(), "the buffer has space for more");
        let spilled = buffer.due_spill(true).unwrap().run(&env::Env::os()).await.unwrap();
        if changes_meanwhile {
            add(&mut buffer, 0, b"late");
            newest.insert(long_key(0), Some(Bytes::from("late")));
        }
        buffer.finish_spill(spilled).unwrap();
        assert_eq!(buffer.backlog.is_some(), changes_meanwhile);
        assert!(buffer.runs() <= 3, "the tail, the map and the backlog");
        assert!(newest.iter().all(|(key, value)| buffer.get(key, CommandId::MAX).unwrap().as_ref() == Some(value)));
        assert_eq!(
            buffer.page(&Span::all(), false, CommandId::MAX, usize::MAX).unwrap().entries,
            Vec::from_iter(newest)
        );
    }
}
