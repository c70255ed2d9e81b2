//! An ordered map for entries that are searched far more often than they are added or removed.

use std::slice::Iter;

use keyspace::{Key, compare_keys};

pub(super) struct SortedMap<V> {
    /// The leading bytes of each key, by which a bisection mostly finds its way.
    abbreviations: Vec<u128>,
    keys: Vec<Key>,
    values: Vec<V>,
}

#[inline]
fn abbreviate(key: &[u8]) -> u128 {
    let mut bytes = [0; size_of::<u128>()];
    let len = key.len().min(bytes.len());
    bytes[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(bytes)
}

impl<V> SortedMap<V> {
    pub fn new() -> SortedMap<V> {
        SortedMap { abbreviations: Vec::new(), keys: Vec::new(), values: Vec::new() }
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
        self.search(key).ok().map(|position| &self.values[position])
    }

    /// The last entry at or below `key`.
    #[inline]
    pub fn floor(&self, key: &[u8]) -> Option<(&Key, &V)> {
        self.entry(self.count_up_to(key).checked_sub(1)?)
    }

    #[inline]
    pub fn floor_mut(&mut self, key: &[u8]) -> Option<(&Key, &mut V)> {
        let position = self.count_up_to(key).checked_sub(1)?;
        Some((&self.keys[position], &mut self.values[position]))
    }

    /// The last entry below `key`.
    pub fn below(&self, key: &[u8]) -> Option<(&Key, &V)> {
        self.entry(self.search(key).unwrap_or_else(|position| position).checked_sub(1)?)
    }

    /// The first entry above `key`.
    pub fn above(&self, key: &[u8]) -> Option<(&Key, &V)> {
        self.entry(self.count_up_to(key))
    }

    #[inline]
    fn entry(&self, position: usize) -> Option<(&Key, &V)> {
        self.keys.get(position).zip(self.values.get(position))
    }

    #[inline]
    fn count_up_to(&self, key: &[u8]) -> usize {
        self.search(key).map_or_else(|position| position, |position| position + 1)
    }

    /// The position of `key`, or else the one at which it belongs.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let wanted = abbreviate(key);
        let start = self.abbreviations.partition_point(|own| *own < wanted);
        if self.abbreviations.get(start) != Some(&wanted) {
            return Err(start);
        }
        let found = self.keys[start..].binary_search_by(|own| compare_keys(own, key));
        found.map(|position| start + position).map_err(|position| start + position)
    }

    /// The key must be new.
    pub fn insert(&mut self, key: Key, value: V) {
        let position = self.search(&key).expect_err("the key is new");
        self.abbreviations.insert(position, abbreviate(&key));
        self.keys.insert(position, key);
        self.values.insert(position, value);
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let position = self.search(key).ok()?;
        self.abbreviations.remove(position);
        self.keys.remove(position);
        Some(self.values.remove(position))
    }

    /// Removes and returns the entries from `key` on.
    pub fn split_off(&mut self, key: &Key) -> SortedMap<V> {
        fn upper<T>(list: &mut Vec<T>, position: usize) -> Vec<T> {
            let upper = list.split_off(position);
            list.shrink_to_fit();
            upper
        }
        let position = self.search(key).unwrap_or_else(|position| position);
        SortedMap {
            abbreviations: upper(&mut self.abbreviations, position),
            keys: upper(&mut self.keys, position),
            values: upper(&mut self.values, position),
        }
    }

    /// Takes the entries of a map whose keys are all higher.
    pub fn append(&mut self, upper: &mut SortedMap<V>) {
        assert!(self.keys.last().zip(upper.keys.first()).is_none_or(|(last, next)| last < next), "the keys ascend");
        self.abbreviations.append(&mut upper.abbreviations);
        self.keys.append(&mut upper.keys);
        self.values.append(&mut upper.values);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn neighbours_are_those_of_a_btree_map() {
        for shared in [0, 15, 16, 30] {
            let key =
                |number: u8| Key::from([vec![7; shared], vec![number / 2], vec![0; usize::from(number % 2)]].concat());
            let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
            for number in [5, 1, 7, 4, 9] {
                map.insert(key(number), number);
                model.insert(key(number), number);
            }
            assert_eq!(map.remove(&key(7)), model.remove(&key(7)));
            let mut upper = map.split_off(&key(5));
            assert_eq!((map.len(), upper.len()), (2, 2));
            map.append(&mut upper);
            for key in (0..11).map(key) {
                assert_eq!(map.floor(&key), model.iter().rfind(|(own, _)| **own <= key));
                assert_eq!(map.below(&key), model.iter().rfind(|(own, _)| **own < key));
                assert_eq!(map.above(&key), model.iter().find(|(own, _)| **own > key));
            }
        }
    }
}
