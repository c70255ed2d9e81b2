//! A few consecutive entries of a map: their keys in one buffer, and their values dictionary-encoded.

use std::ops::Range;

use crate::{Key, compare_keys};

/// A leaf is split at either limit, which bounds the bytes that an insertion moves.
const KEYS_MAX: usize = 128;
const BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Leaf<V> {
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<u32>,
    /// The position of each key's value in `values`.
    codes: Vec<u8>,
    /// The distinct values, some of which may no longer be used.
    values: Vec<V>,
}

impl<V: Clone + PartialEq> Leaf<V> {
    /// The keys must ascend.
    pub fn of<'e>(entries: impl Iterator<Item = (&'e [u8], &'e V)>) -> Leaf<V>
    where
        V: 'e,
    {
        let (ends, codes) = (Vec::with_capacity(KEYS_MAX), Vec::with_capacity(KEYS_MAX));
        let mut leaf = Leaf { bytes: Vec::with_capacity(16 * KEYS_MAX), ends, codes, values: Vec::with_capacity(1) };
        for (key, value) in entries {
            let code = leaf.code_of(value);
            leaf.bytes.extend_from_slice(key);
            leaf.ends.push(leaf.bytes.len() as u32);
            leaf.codes.push(code);
        }
        leaf.bytes.shrink_to_fit();
        leaf
    }

    /// Takes as many keys as fit.
    pub fn filled<'e>(keys: &mut impl Iterator<Item = &'e [u8]>, value: &'e V) -> Leaf<V> {
        let mut bytes = 0;
        let next = || if bytes < BYTES_MAX { keys.next().inspect(|key| bytes += key.len()) } else { None };
        Leaf::of(std::iter::from_fn(next).take(KEYS_MAX).map(|key| (key, value)))
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Its memory, with its entry in a half-full node of the map.
    pub fn size(&self) -> usize {
        2 * size_of::<(Key, Leaf<V>)>()
            + self.bytes.capacity()
            + self.ends.capacity() * size_of::<u32>()
            + self.codes.capacity()
            + self.values.capacity() * size_of::<V>()
    }

    pub fn is_overfull(&self) -> bool {
        self.len() > KEYS_MAX || self.len() > 1 && self.bytes.len() > BYTES_MAX
    }

    fn start(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    pub fn key(&self, position: usize) -> &[u8] {
        &self.bytes[self.start(position)..self.ends[position] as usize]
    }

    pub fn value(&self, position: usize) -> &V {
        &self.values[usize::from(self.codes[position])]
    }

    pub fn values(&self) -> &[V] {
        &self.values
    }

    pub fn entries(&self, positions: Range<usize>) -> impl Iterator<Item = (&[u8], &V)> {
        positions.map(|position| (self.key(position), self.value(position)))
    }

    pub fn count_below(&self, key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            if compare_keys(self.key(middle), key).is_lt() { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Like `slice::binary_search`.
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let position = self.count_below(key);
        if position < self.len() && self.key(position) == key { Ok(position) } else { Err(position) }
    }

    fn code_of(&mut self, value: &V) -> u8 {
        let code = self.values.iter().rposition(|known| known == value).unwrap_or_else(|| {
            self.values.push(value.clone());
            self.values.len() - 1
        });
        u8::try_from(code).expect("unused values are dropped in time")
    }

    /// Returns true if the key is new.
    pub fn insert(&mut self, key: &[u8], value: &V) -> bool {
        if self.values.len() > usize::from(u8::MAX) {
            *self = Leaf::of(self.entries(0..self.len()));
        }
        let (code, found) = (self.code_of(value), self.search(key));
        match found {
            Ok(position) => self.codes[position] = code,
            Err(position) => {
                let start = self.start(position);
                self.bytes.splice(start..start, key.iter().copied());
                self.ends.insert(position, start as u32);
                self.ends[position..].iter_mut().for_each(|end| *end += key.len() as u32);
                self.codes.insert(position, code);
            }
        }
        found.is_err()
    }

    pub fn remove(&mut self, position: usize) -> V {
        let (value, extent) = (self.value(position).clone(), self.start(position)..self.ends.remove(position) as usize);
        self.ends[position..].iter_mut().for_each(|end| *end -= extent.len() as u32);
        self.bytes.drain(extent);
        self.codes.remove(position);
        value
    }

    pub fn split_off(&mut self, position: usize) -> Leaf<V> {
        let right = Leaf::of(self.entries(position..self.len()));
        *self = Leaf::of(self.entries(0..position));
        right
    }

    /// Returns the number of entries that were removed.
    pub fn retain_values(&mut self, keep: &mut impl FnMut(&mut V) -> bool) -> usize {
        let (mut is_kept, before) = ([true; 1 << u8::BITS], self.len());
        self.values.iter_mut().zip(&mut is_kept).for_each(|(value, is_kept)| *is_kept = keep(value));
        if is_kept[..self.values.len()].contains(&false) {
            let kept = (0..before).filter(|position| is_kept[usize::from(self.codes[*position])]);
            *self = Leaf::of(kept.map(|position| (self.key(position), self.value(position))));
        }
        before - self.len()
    }
}
