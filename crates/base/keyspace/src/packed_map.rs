//! An ordered map for millions of keys with few distinct values, such as the row locks of a large statement. An entry takes
//! little more memory than the bytes of its key, in whatever order the keys arrive.

mod leaf;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use self::leaf::Leaf;
use crate::{Block, Key, Span};

#[derive(Debug)]
pub struct PackedMap<V> {
    /// By their last keys. None is empty.
    leaves: BTreeMap<Key, Leaf<V>>,
    len: usize,
    bytes: usize,
}

impl<V> Default for PackedMap<V> {
    fn default() -> PackedMap<V> {
        PackedMap::new()
    }
}

impl<V> PackedMap<V> {
    pub const fn new() -> PackedMap<V> {
        PackedMap { leaves: BTreeMap::new(), len: 0, bytes: 0 }
    }
}

impl<V: Clone + PartialEq> PackedMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The memory that the entries take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<&V> {
        if self.is_empty() {
            return None;
        }
        let (_, leaf) = self.leaves.range::<[u8], _>((Included(key), Unbounded)).next()?;
        leaf.search(key).ok().map(|position| leaf.value(position))
    }

    /// The entries at and above `start`, in key order.
    pub fn iter_from<'m>(&'m self, start: &[u8]) -> impl Iterator<Item = (&'m [u8], &'m V)> + use<'m, V> {
        let leaves = self.leaves.range::<[u8], _>((Included(start), Unbounded));
        let mut skipped = leaves.clone().next().map_or(0, |(_, leaf)| leaf.count_below(start));
        leaves.flat_map(move |(_, leaf)| leaf.entries(std::mem::take(&mut skipped)..leaf.len()))
    }

    pub fn within<'m>(&'m self, span: &Span) -> impl Iterator<Item = (&'m [u8], &'m V)> + use<'m, V> {
        let end = span.end.clone();
        self.iter_from(&span.start).take_while(move |(key, _)| **key < *end)
    }

    /// The entries whose values satisfy `is_wanted`, in key order. Leaves without such a value are not read.
    pub fn with_values(&self, is_wanted: impl Fn(&V) -> bool + Copy) -> impl Iterator<Item = (&[u8], &V)> {
        let leaves = self.leaves.values().filter(move |leaf| leaf.values().iter().any(is_wanted));
        leaves.flat_map(|leaf| leaf.entries(0..leaf.len())).filter(move |(_, value)| is_wanted(value))
    }

    /// [`PackedMap::get`] for strictly ascending keys. It searches only when they skip an entry.
    pub fn ascending_lookup<'m>(&'m self) -> impl FnMut(&[u8]) -> Option<&'m V> {
        let mut rest = self.iter_from(&[]).peekable();
        move |key| {
            if rest.peek()?.0 < key {
                rest = self.iter_from(key).peekable();
            }
            rest.next_if(|(next, _)| *next == key).map(|(_, value)| value)
        }
    }

    /// Adds an entry, or replaces its value.
    pub fn insert(&mut self, key: &[u8], value: &V) {
        let mut leaf = match self.leaves.range_mut::<[u8], _>((Included(key), Unbounded)).next() {
            Some((_, leaf)) => {
                self.bytes -= leaf.size();
                self.len += usize::from(leaf.insert(key, value));
                self.bytes += leaf.size();
                if !leaf.is_overfull() {
                    return;
                }
                self.take_leaf(key).expect("the leaf was just found")
            }
            None => {
                let last = self.leaves.pop_last().inspect(|(_, leaf)| self.bytes -= leaf.size());
                let mut last = last.map_or_else(|| Leaf::of(std::iter::empty()), |(_, leaf)| leaf);
                self.len += usize::from(last.insert(key, value));
                last
            }
        };
        if leaf.is_overfull() {
            self.put_leaf(leaf.split_off(leaf.len() / 2));
        }
        self.put_leaf(leaf);
    }

    /// Gives all keys of a block the same value. That needs no search for each if the map has no entry between them.
    pub fn insert_all(&mut self, keys: &Block, value: &V) {
        let (span, entries) = (keys.span(), keys.entries());
        let mut keys = entries.iter().map(|(key, _)| key).peekable();
        if self.within(&span).next().is_some() {
            return keys.for_each(|key| self.insert(key, value));
        }
        self.split_leaf_at(&span.start);
        while keys.peek().is_some() {
            self.put_leaf(Leaf::filled(&mut keys, value));
        }
        self.len += entries.len();
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<V> {
        let (_, leaf) = self.leaves.range_mut::<[u8], _>((Included(key), Unbounded)).next()?;
        let position = leaf.search(key).ok()?;
        let value = leaf.remove(position);
        self.len -= 1;
        if position == leaf.len()
            && let Some(leaf) = self.take_leaf(key)
        {
            self.put_leaf(leaf);
        }
        Some(value)
    }

    /// Changes values, and removes the entries of those that `keep` rejects. One call of it may stand for any number of entries.
    pub fn retain_values(&mut self, mut keep: impl FnMut(&mut V) -> bool) {
        let has_shrunk = |_: &Key, leaf: &mut Leaf<V>| {
            self.bytes -= leaf.size();
            let removed = leaf.retain_values(&mut keep);
            self.bytes += if removed > 0 { 0 } else { leaf.size() };
            self.len -= removed;
            removed > 0
        };
        let shrunk: Vec<_> = self.leaves.extract_if(.., has_shrunk).filter(|(_, leaf)| leaf.len() > 0).collect();
        shrunk.into_iter().for_each(|(_, leaf)| self.put_leaf(leaf));
    }

    /// Splits off the entries at and above `at`.
    pub fn split_off(&mut self, at: &[u8]) -> PackedMap<V> {
        self.split_leaf_at(at);
        let leaves = self.leaves.split_off(at);
        let len = leaves.values().map(Leaf::len).sum();
        let bytes = leaves.values().map(Leaf::size).sum();
        self.len -= len;
        self.bytes -= bytes;
        PackedMap { leaves, len, bytes }
    }

    fn split_leaf_at(&mut self, key: &[u8]) {
        let Some(mut leaf) = self.take_leaf(key) else { return };
        if let position @ 1.. = leaf.count_below(key) {
            self.put_leaf(leaf.split_off(position));
        }
        self.put_leaf(leaf);
    }

    /// Takes out the first leaf that ends at or above `key`.
    fn take_leaf(&mut self, key: &[u8]) -> Option<Leaf<V>> {
        let last = self.leaves.range::<[u8], _>((Included(key), Unbounded)).next()?.0.clone();
        self.leaves.remove(&last).inspect(|leaf| self.bytes -= leaf.size())
    }

    fn put_leaf(&mut self, leaf: Leaf<V>) {
        if let Some(last) = leaf.len().checked_sub(1) {
            self.bytes += leaf.size();
            self.leaves.insert(leaf.key(last).into(), leaf);
        }
    }
}
