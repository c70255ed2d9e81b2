//! The packed map against `BTreeMap` as its model.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{Leaf, PackedMap};
use crate::{Block, Key, Span};

/// Keys of different lengths that sort like the argument. A few are larger than a leaf.
fn key(number: u16) -> Key {
    let padding = if number % 701 == 700 { 20_000 } else { usize::from(number % 5) };
    [&number.to_be_bytes()[..], &vec![7; padding]].concat().into()
}

fn owned<'m>(entries: impl Iterator<Item = (&'m [u8], &'m u16)>) -> Vec<(Key, u16)> {
    entries.map(|(key, value)| (key.into(), *value)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn it_behaves_like_a_btree_map(steps in prop::collection::vec((0..8, 0..2000u16, 1..400u16, 1..5usize), 1..40)) {
        let (mut map, mut model) = (PackedMap::default(), BTreeMap::<Key, u16>::new());
        for (operation, first, count, stride) in steps {
            let keys: Vec<Key> = (first..first + count).step_by(stride).map(key).collect();
            match operation {
                0 | 1 => {
                    map.insert_all(&Block::of_monotonic_keys(keys.iter()).unwrap(), &count);
                    model.extend(keys.iter().map(|key| (key.clone(), count)));
                }
                2 | 3 => for (value, key) in (count..).zip(&keys) {
                    map.insert(key, &value);
                    model.insert(key.clone(), value);
                },
                4 => for value in 0..count {
                    map.insert(&keys[0], &value);
                    model.insert(keys[0].clone(), value);
                },
                5 => for key in &keys {
                    prop_assert_eq!(map.remove(key), model.remove(key));
                },
                6 => {
                    let keep = |value: &mut u16| std::mem::replace(value, *value / 2) % 3 != 1;
                    map.retain_values(keep);
                    model.retain(|_, value| keep(value));
                }
                _ => {
                    let right = (map.split_off(&keys[0]), model.split_off(&keys[0]));
                    if stride > 2 {
                        (map, model) = right;
                    }
                }
            }
            let expected = || model.iter().map(|(key, value)| (&key[..], value));
            let span = Span::new(key(count), key(count + first));
            prop_assert_eq!(map.len(), model.len());
            prop_assert_eq!(map.bytes(), map.leaves.values().map(Leaf::size).sum::<usize>());
            prop_assert!(map.iter_from(&[]).eq(expected()));
            prop_assert_eq!(owned(map.within(&span)), owned(expected().filter(|(key, _)| span.contains(key))));
            prop_assert!(map.with_values(|value| *value < count).eq(expected().filter(|(_, value)| **value < count)));
            let mut lookup = map.ascending_lookup();
            for key in (count..count + first).step_by(stride).map(key) {
                prop_assert_eq!((map.get(&key), lookup(&key)), (model.get(&key), model.get(&key)));
            }
        }
    }
}

#[test]
fn scattered_keys_share_leaves() {
    let mut map = PackedMap::default();
    (0..100_000u32).for_each(|number| map.insert(&number.wrapping_mul(2_654_435_761).to_be_bytes(), &(number % 3)));
    assert_eq!(map.len(), 100_000);
    assert!(map.leaves.values().all(|leaf| (64..=128).contains(&leaf.len()) && leaf.values().len() <= 3));
}
