//! An ordered map for entries that are searched far more often than they are added or removed.
//!
//! It has the interface of a `BTreeMap`, whose nodes are searched linearly. A bisection compares a third as many keys.

use std::borrow::Borrow;
use std::iter::Zip;
use std::ops::{Bound, Range, RangeBounds};
use std::slice::{Iter, IterMut};

use keyspace::Key;

pub(super) struct SortedMap<V> {
    keys: Vec<Key>,
    values: Vec<V>,
}

impl<V> SortedMap<V> {
    pub fn new() -> SortedMap<V> {
        SortedMap { keys: Vec::new(), values: Vec::new() }
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn keys(&self) -> Iter<'_, Key> {
        self.keys.iter()
    }

    pub fn values(&self) -> Iter<'_, V> {
        self.values.iter()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Key, &V)> {
        self.keys.iter().zip(&self.values)
    }

    pub fn first_key_value(&self) -> Option<(&Key, &V)> {
        self.keys.first().zip(self.values.first())
    }

    pub fn last_key_value(&self) -> Option<(&Key, &V)> {
        self.keys.last().zip(self.values.last())
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        self.keys.binary_search(key).ok().map(|position| &self.values[position])
    }

    #[inline]
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Zip<Iter<'_, Key>, Iter<'_, V>>
    where
        Key: Borrow<Q>,
    {
        let positions = self.positions::<Q>(&range);
        self.keys[positions.clone()].iter().zip(&self.values[positions])
    }

    #[inline]
    pub fn range_mut(&mut self, range: impl RangeBounds<Key>) -> Zip<Iter<'_, Key>, IterMut<'_, V>> {
        let positions = self.positions::<Key>(&range);
        self.keys[positions.clone()].iter().zip(&mut self.values[positions])
    }

    #[inline]
    fn positions<Q: Ord + ?Sized>(&self, range: &impl RangeBounds<Q>) -> Range<usize>
    where
        Key: Borrow<Q>,
    {
        let below = |bound: &Q| self.keys.partition_point(|key| Borrow::<Q>::borrow(key).cmp(bound).is_lt());
        let up_to = |bound: &Q| self.keys.partition_point(|key| Borrow::<Q>::borrow(key).cmp(bound).is_le());
        let start = match range.start_bound() {
            Bound::Included(bound) => below(bound),
            Bound::Excluded(bound) => up_to(bound),
            Bound::Unbounded => 0,
        };
        start..match range.end_bound() {
            Bound::Included(bound) => up_to(bound),
            Bound::Excluded(bound) => below(bound),
            Bound::Unbounded => self.len(),
        }
    }

    /// The key must be new.
    pub fn insert(&mut self, key: Key, value: V) {
        let position = self.keys.binary_search(&key).expect_err("the key is new");
        self.keys.insert(position, key);
        self.values.insert(position, value);
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let position = self.keys.binary_search(key).ok()?;
        self.keys.remove(position);
        Some(self.values.remove(position))
    }

    /// Removes and returns the entries from `key` on.
    pub fn split_off(&mut self, key: &Key) -> SortedMap<V> {
        let position = self.keys.partition_point(|own| own < key);
        let upper = SortedMap { keys: self.keys.split_off(position), values: self.values.split_off(position) };
        self.keys.shrink_to_fit();
        self.values.shrink_to_fit();
        upper
    }

    /// Takes the entries of a map whose keys are all higher.
    pub fn append(&mut self, upper: &mut SortedMap<V>) {
        assert!(self.keys.last().zip(upper.keys.first()).is_none_or(|(last, next)| last < next), "the keys ascend");
        self.keys.append(&mut upper.keys);
        self.values.append(&mut upper.values);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn ranges_are_those_of_a_btree_map() {
        let key = |number: u8| Key::from(&[number][..]);
        let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
        for number in [5, 1, 7, 3, 9] {
            map.insert(key(number), number);
            model.insert(key(number), number);
        }
        assert_eq!(map.remove(&key(7)), model.remove(&key(7)));
        let mut upper = map.split_off(&key(4));
        assert_eq!((map.len(), upper.len()), (2, 2));
        map.append(&mut upper);
        for bound in (0..11).flat_map(|number| [Bound::Included(key(number)), Bound::Excluded(key(number))]) {
            for range in [(bound.clone(), Bound::Unbounded), (Bound::Unbounded, bound)] {
                assert!(map.range::<Key, _>(range.clone()).eq(model.range::<Key, _>(range)));
            }
        }
    }
}
