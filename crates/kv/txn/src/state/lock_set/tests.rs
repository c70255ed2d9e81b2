//! Packing a lock changes nothing that a commit or a rollback can observe.

use std::collections::VecDeque;

use keyspace::{Key, Span, Timestamp};
use proptest::prelude::*;
use rpc::range::{LockMode, LockTableId};

use super::{JOURNALED_KEYS_MAX, LockSet};
use crate::CommandId;

const MODES: [LockMode; 4] = [LockMode::KeyShare, LockMode::Share, LockMode::NoKeyUpdate, LockMode::Update];

fn key(number: u16) -> Key {
    number.to_be_bytes().to_vec().into()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn packed_locks_behave_like_single_ones(
        steps in prop::collection::vec((0..10u64, 0..500u16, 1..400u16, 1..4usize, 0..4usize), 1..30),
    ) {
        let (mut packed, mut single) = (LockSet::default(), LockSet::default());
        for (step, (operation, first, count, stride, mode)) in (0..).zip(steps) {
            let (command, earlier) = (CommandId(10 + step / 2), CommandId(10 + step / 2 - mode as u64));
            let keys: Vec<Key> = (first..first + count).step_by(stride).map(key).collect();
            match operation {
                0 => [&mut packed, &mut single].into_iter().for_each(|locks| locks.restart(earlier)),
                1 => [&mut packed, &mut single].into_iter().for_each(|locks| locks.forget(&keys[0])),
                2 | 3 => {
                    let (left, right) = (packed.undo(earlier), single.undo(earlier));
                    prop_assert!(left.released().eq(right.released()) && left.weakened().eq(right.weakened()));
                }
                _ => {
                    let (mode, seen, table) = (MODES[mode], Timestamp(step), LockTableId(if operation == 4 { 2 } else { 1 }));
                    let lost = keys.iter().find(|key| !single.grant(key, mode, seen, command, table));
                    prop_assert_eq!(packed.grant_page(keys.iter(), mode, seen, command, table), lost);
                }
            }
            prop_assert!(single.packed.is_empty());
            prop_assert_eq!((packed.len(), packed.list()), (single.len(), single.list()));
            prop_assert!(packed.counting(&Key::MIN).eq(single.counting(&Key::MIN)));
            let mut table_of = packed.tables();
            prop_assert!(keys.iter().all(|key| table_of(key) == single.table_of(key)));
        }
    }
}

#[test]
fn scattered_and_upgraded_locks_of_large_statements_are_packed() {
    let mut locks = LockSet::default();
    for (command, mode) in [(1, LockMode::NoKeyUpdate), (2, LockMode::Update)] {
        for number in 0..20_000u16 {
            assert!(locks.grant(
                &key(number.wrapping_mul(7919)),
                mode,
                Timestamp(1),
                CommandId(command),
                LockTableId(1)
            ));
        }
    }
    assert_eq!((locks.len(), locks.keys.len()), (20_000, JOURNALED_KEYS_MAX));
}

#[test]
fn the_known_locks_of_unanswered_spans_are_listed_in_pages() {
    let long = |number: u16| Key::from([&key(number)[..], &[1; 10_000][..]].concat());
    let mut locks = LockSet::default();
    for number in 0..300 {
        assert!(locks.grant(&long(number), LockMode::Update, Timestamp(1), CommandId(1), LockTableId(1)));
    }
    let spans = [(0, 10), (10, 20), (20, 300)].map(|(start, end)| Span::new(key(start), key(end)));
    let (mut spans, mut covered, mut listed, mut counts) = (VecDeque::from(spans), key(0), Vec::new(), Vec::new());
    while !spans.is_empty() {
        let (page, known) = locks.next_known(&mut spans);
        assert!(known.iter().all(|(key, _)| page.iter().any(|span| span.contains(key))));
        for span in page {
            assert!(span.start == covered, "the pages leave no gap");
            covered = span.end;
        }
        counts.push(known.len());
        listed.extend(known);
    }
    assert_eq!(counts, [20, 104, 104, 72]);
    assert!(covered == key(300) && listed == locks.list());
}
