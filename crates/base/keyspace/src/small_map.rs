//! An ordered map that usually has few entries, such as the writes of a transaction or the locks of a range.
//!
//! It is a sorted array until it outgrows [`ARRAY_LEN_MAX`], and then a B-tree until it is empty again. An array keeps its
//! memory when it is emptied. The methods are those of [`BTreeMap`].

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::ops::{Bound, Index, RangeBounds};

use crate::{Key, compare_keys};

const ARRAY_LEN_MAX: usize = 16;

#[derive(Debug)]
pub struct SmallMap<K, V>(Repr<K, V>);

#[derive(Debug)]
enum Repr<K, V> {
    Array(Vec<(K, V)>),
    Tree(BTreeMap<K, V>),
}

/// Some entries of a [`SmallMap`], in key order.
pub enum SmallMapRange<'m, K, V> {
    Array(std::slice::Iter<'m, (K, V)>),
    Tree(btree_map::Range<'m, K, V>),
}

impl<K, V> Default for SmallMap<K, V> {
    #[inline]
    fn default() -> SmallMap<K, V> {
        SmallMap(Repr::Array(Vec::new()))
    }
}

#[inline]
fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

/// A few tests for equality cost less than a binary search.
#[inline]
fn find<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Option<usize> {
    entries.iter().position(|(other, _)| other.borrow() == key)
}

impl<K: Ord, V> SmallMap<K, V> {
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Repr::Array(entries) => entries.len(),
            Repr::Tree(tree) => tree.len(),
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match &self.0 {
            Repr::Array(entries) => find(entries, key).map(|position| &entries[position].1),
            Repr::Tree(tree) => tree.get(key),
        }
    }

    #[inline]
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match &mut self.0 {
            Repr::Array(entries) => find(entries, key).map(|position| &mut entries[position].1),
            Repr::Tree(tree) => tree.get_mut(key),
        }
    }

    #[inline]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// The value of `key`, which is added with the default value if it is missing.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(key, V::default)
    }

    /// The value of `key`, which is added with the result of `new` if it is missing.
    #[inline]
    pub fn get_or_insert_with(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        if let Repr::Array(entries) = &mut self.0
            && entries.len() == ARRAY_LEN_MAX
        {
            self.0 = Repr::Tree(std::mem::take(entries).into_iter().collect());
        }
        match &mut self.0 {
            Repr::Array(entries) => {
                let position = search(entries, &key).unwrap_or_else(|position| {
                    entries.insert(position, (key, new()));
                    position
                });
                &mut entries[position].1
            }
            Repr::Tree(tree) => tree.entry(key).or_insert_with(new),
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match &mut self.0 {
            Repr::Array(entries) => find(entries, key).map(|position| entries.remove(position).1),
            Repr::Tree(tree) => {
                let value = tree.remove(key);
                if tree.is_empty() {
                    self.clear();
                }
                value
            }
        }
    }

    /// Lets `is_removed` change the value of `key`, if there is one, and removes the entry if it returns true.
    #[inline]
    pub fn remove_if(&mut self, key: &K, is_removed: impl FnOnce(&mut V) -> bool) {
        if let Repr::Array(entries) = &mut self.0 {
            if let Some(position) = find(entries, key)
                && is_removed(&mut entries[position].1)
            {
                entries.remove(position);
            }
        } else if self.get_mut(key).is_some_and(is_removed) {
            self.remove(key);
        }
    }

    pub fn retain(&mut self, mut is_kept: impl FnMut(&K, &mut V) -> bool) {
        match &mut self.0 {
            Repr::Array(entries) => entries.retain_mut(|(key, value)| is_kept(key, value)),
            Repr::Tree(tree) => {
                tree.retain(is_kept);
                if tree.is_empty() {
                    self.clear();
                }
            }
        }
    }

    #[inline]
    pub fn clear(&mut self) {
        match &mut self.0 {
            Repr::Array(entries) => entries.clear(),
            Repr::Tree(_) => *self = SmallMap::default(),
        }
    }

    #[inline]
    pub fn iter(&self) -> SmallMapRange<'_, K, V> {
        match &self.0 {
            Repr::Array(entries) => SmallMapRange::Array(entries.iter()),
            Repr::Tree(tree) => SmallMapRange::Tree(tree.range::<K, _>(..)),
        }
    }

    /// The start of `bounds` must not be above their end.
    #[inline]
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, bounds: R) -> SmallMapRange<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let entries = match &self.0 {
            Repr::Array(entries) => &entries[..],
            Repr::Tree(tree) => return SmallMapRange::Tree(tree.range(bounds)),
        };
        let count_below = |key: &Q| search(entries, key).unwrap_or_else(|position| position);
        let count_up_to = |key: &Q| search(entries, key).map_or_else(|position| position, |position| position + 1);
        let start = match bounds.start_bound() {
            Bound::Included(key) if entries.first().is_none_or(|(first, _)| key <= first.borrow()) => 0,
            Bound::Included(key) => count_below(key),
            Bound::Excluded(key) => count_up_to(key),
            Bound::Unbounded => 0,
        };
        let end = match bounds.end_bound() {
            Bound::Excluded(key) if entries.last().is_none_or(|(last, _)| last.borrow() < key) => entries.len(),
            Bound::Included(key) => count_up_to(key),
            Bound::Excluded(key) => count_below(key),
            Bound::Unbounded => entries.len(),
        };
        SmallMapRange::Array(entries[start..end].iter())
    }
}

impl<V> SmallMap<Key, V> {
    /// The value of the highest key at or below `key`.
    #[inline]
    pub fn at_or_below(&self, key: &[u8]) -> Option<&V> {
        match &self.0 {
            Repr::Array(entries) => {
                let count = entries.partition_point(|(other, _)| compare_keys(other, key).is_le());
                entries[..count].last().map(|(_, value)| value)
            }
            Repr::Tree(tree) => {
                tree.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back().map(|(_, value)| value)
            }
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> SmallMap<K, V> {
        let tree = BTreeMap::from_iter(entries);
        if tree.is_empty() { SmallMap::default() } else { SmallMap(Repr::Tree(tree)) }
    }
}

impl<K: Ord, V> Index<&K> for SmallMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<'m, K: Ord, V> IntoIterator for &'m SmallMap<K, V> {
    type Item = (&'m K, &'m V);
    type IntoIter = SmallMapRange<'m, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'m, K, V> Iterator for SmallMapRange<'m, K, V> {
    type Item = (&'m K, &'m V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            SmallMapRange::Array(entries) => entries.next().map(|(key, value)| (key, value)),
            SmallMapRange::Tree(entries) => entries.next(),
        }
    }
}

impl<K, V> DoubleEndedIterator for SmallMapRange<'_, K, V> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            SmallMapRange::Array(entries) => entries.next_back().map(|(key, value)| (key, value)),
            SmallMapRange::Tree(entries) => entries.next_back(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_array_and_a_tree_find_the_key_at_or_below() {
        let mut map = SmallMap::<Key, u8>::default();
        for last in (2..=4 * ARRAY_LEN_MAX as u8).step_by(2) {
            map.get_or_insert_with(Key::from(&[last][..]), || last);
            for byte in 0..=last + 2 {
                assert_eq!(map.at_or_below(&[byte]).copied(), (byte >= 2).then(|| last.min(byte - byte % 2)));
            }
        }
    }

    proptest! {
        #[test]
        fn it_behaves_like_a_b_tree(steps in proptest::collection::vec((0..40_u8, 0..30_u8, 0..30_u8), 0..200)) {
            let (mut map, mut tree) = (SmallMap::<u8, u32>::default(), BTreeMap::<u8, u32>::new());
            for (action, key, other) in steps {
                match action {
                    0 => {
                        map.retain(|it, _| *it < key / 4);
                        tree.retain(|it, _| *it < key / 4);
                    }
                    1..4 => {
                        map.remove_if(&key, |count| *count > 1);
                        tree.retain(|it, count| *it != key || *count <= 1);
                    }
                    4..10 => assert_eq!(map.remove(&key), tree.remove(&key)),
                    _ => {
                        *map.get_or_default(key) += 1;
                        *tree.entry(key).or_default() += 1;
                    }
                }
                let (low, high) = (key.min(other), key.max(other));
                assert_eq!((map.len(), map.get(&other)), (tree.len(), tree.get(&other)));
                assert!(map.iter().eq(&tree));
                assert!(map.range(low..high).rev().eq(tree.range(low..high).rev()));
                let above = (Bound::Excluded(low), Bound::Included(high));
                assert!(map.range::<u8, _>(above).eq(tree.range::<u8, _>(above)));
            }
        }
    }
}
