//! The unit of the span cache: the newest version of every key in a small span.

use std::ops::Range;

use keyspace::{Key, Span, compare_keys};

use crate::SUFFIX_LEN;

/// The size up to which a leaf is loaded, or merged with an adjacent one. With its spare capacity it takes 8 KiB.
pub(super) const LEAF_BYTES: usize = 7_680;

/// The spare capacity of a new leaf, as a fraction of its size, so that the first rows that grow cause no reallocation.
const SPARE_DIVISOR: usize = 16;

/// A search first looks at this many entries on each side of the position that it expects.
const NEAR: usize = 8;

/// The number 1 in the fixed-point arithmetic of that expectation.
const WHOLE: u64 = 1 << 32;

/// The newest version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Newest<'a> {
    pub key: &'a [u8],
    pub suffix: [u8; SUFFIX_LEN],
    pub value: &'a [u8],
}

impl Newest<'_> {
    pub(super) fn bytes(&self) -> usize {
        self.key.len() + SUFFIX_LEN + self.value.len()
    }
}

/// The newest versions of all keys in a span. A key of the span that is not in the leaf has no version.
#[derive(Clone, Debug, Default)]
pub struct Leaf {
    pub(super) span: Span,
    /// Each entry is a key, a suffix and a value. Replaced entries leave gaps.
    data: Vec<u8>,
    /// In key order.
    slots: Vec<Slot>,
    /// The length of the prefix that all keys of the span share.
    shared: usize,
    /// For each slot, the bytes of its key after that prefix. Most steps of a search thus miss no cache line.
    abbreviations: Vec<u32>,
    /// The abbreviation of the span's start, and [`WHOLE`] divided by its distance to that of the end.
    lowest: u32,
    scale: u64,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    offset: u32,
    key_len: u32,
    len: u32,
}

#[inline]
fn abbreviate(key: &[u8], shared: usize) -> u32 {
    let rest = key.get(shared..).unwrap_or_default();
    u32::from_be_bytes(match *rest {
        [] => [0; 4],
        [a] => [a, 0, 0, 0],
        [a, b] => [a, b, 0, 0],
        [a, b, c] => [a, b, c, 0],
        [a, b, c, d, ..] => [a, b, c, d],
    })
}

fn room_for(bytes: usize) -> Vec<u8> {
    Vec::with_capacity(bytes + bytes / SPARE_DIVISOR)
}

impl Leaf {
    /// A leaf of entries in key order.
    pub(super) fn of<'e>(span: Span, entries: impl Iterator<Item = Newest<'e>> + Clone) -> Leaf {
        let (count, bytes) = entries.clone().fold((0, 0), |(count, bytes), entry| (count + 1, bytes + entry.bytes()));
        let mut leaf = Leaf { span, data: room_for(bytes), slots: Vec::with_capacity(count), ..Leaf::default() };
        entries.for_each(|entry| leaf.push(entry));
        leaf.abbreviated()
    }

    /// A copy of the entries.
    pub(super) fn copy_for(&self, span: Span) -> Leaf {
        let mut data = room_for(self.data.len());
        data.extend_from_slice(&self.data);
        Leaf { span, data, slots: self.slots.clone(), ..Leaf::default() }.abbreviated()
    }

    fn abbreviated(mut self) -> Leaf {
        self.shared = self.span.start.iter().zip(self.span.end.iter()).take_while(|(a, b)| a == b).count();
        self.abbreviations = self.slots.iter().map(|slot| abbreviate(self.key(slot), self.shared)).collect();
        self.lowest = abbreviate(&self.span.start, self.shared);
        self.scale = WHOLE / u64::from(abbreviate(&self.span.end, self.shared).saturating_sub(self.lowest).max(1));
        self
    }

    #[inline]
    fn key(&self, slot: &Slot) -> &[u8] {
        &self.data[slot.offset as usize..][..slot.key_len as usize]
    }

    pub(super) fn clear(&mut self) {
        self.data.clear();
        self.slots.clear();
    }

    pub fn span(&self) -> &Span {
        &self.span
    }

    #[inline]
    pub fn entry(&self, position: usize) -> Newest<'_> {
        let Slot { offset, key_len, len } = self.slots[position];
        let (key, rest) = self.data[offset as usize..][..len as usize].split_at(key_len as usize);
        let (suffix, value) = rest.split_first_chunk().expect("an entry has a suffix");
        Newest { key, suffix: *suffix, value }
    }

    /// The positions of the keys in `span`.
    pub fn within(&self, span: &Span) -> Range<usize> {
        let count_below = |bound: &Key| self.search(bound).unwrap_or_else(|position| position);
        let start = if span.start <= self.span.start { 0 } else { count_below(&span.start) };
        start..if span.end >= self.span.end { self.slots.len() } else { count_below(&span.end) }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Newest<'_>> + Clone {
        (0..self.slots.len()).map(|position| self.entry(position))
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<Newest<'_>> {
        self.search(key).ok().map(|position| self.entry(position))
    }

    /// The position of `key`, or else the one at which it belongs.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let mut ties = 0..self.slots.len();
        if key.starts_with(&self.span.start[..self.shared]) {
            let wanted = abbreviate(key, self.shared);
            ties.start = self.count_below(wanted);
            // Ties are rare, but in a leaf whose span is much wider than its keys, all of them may tie.
            let rest = &self.abbreviations[ties.start..];
            ties.end = match rest.get(1) == Some(&wanted) {
                true => ties.start + rest.partition_point(|own| *own == wanted),
                false => ties.start + usize::from(rest.first() == Some(&wanted)),
            };
        }
        let found = self.slots[ties.clone()].binary_search_by(|slot| compare_keys(self.key(slot), key));
        found.map(|position| ties.start + position).map_err(|position| ties.start + position)
    }

    /// The number of abbreviations below `wanted`.
    ///
    /// A leaf is seldom in the processor's caches, and a binary search waits for one cache line after another. Keys tend to be
    /// spread evenly over a leaf's span, so interpolation tells which lines will be needed, and they are loaded at once.
    #[inline]
    fn count_below(&self, wanted: u32) -> usize {
        let share = (u64::from(wanted.saturating_sub(self.lowest)) * self.scale).min(WHOLE);
        let part_of = |len: usize| (len as u64 * share / WHOLE) as usize;
        let (expected, offset) = (part_of(self.abbreviations.len()), part_of(self.data.len()));
        std::hint::black_box((self.slots.get(expected).map(|slot| slot.offset), self.data.get(offset).copied()));
        let all = &self.abbreviations[..];
        let (mut start, mut end) = (expected.saturating_sub(NEAR), all.len().min(expected + NEAR));
        if all[..start].last().is_some_and(|own| *own >= wanted) {
            (start, end) = (0, start);
        } else if all.get(end).is_some_and(|own| *own < wanted) {
            (start, end) = (end, all.len());
        }
        start + all[start..end].partition_point(|own| *own < wanted)
    }

    /// The size of the entries and of the gaps between them.
    pub(super) fn data_bytes(&self) -> usize {
        self.data.len()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.data.capacity()
            + self.slots.capacity() * size_of::<(Slot, u32)>()
            + self.span.start.len()
            + self.span.end.len()
    }

    /// Adds an entry above all others. Only a [copy](Leaf::copy_for) of the result can be searched.
    #[inline]
    pub(super) fn push(&mut self, entry: Newest<'_>) {
        let slot = self.append(entry);
        self.slots.push(slot);
    }

    /// Replaces or inserts an entry at the position that [`Leaf::search`] has returned.
    pub(super) fn put(&mut self, position: Result<usize, usize>, entry: Newest<'_>) {
        if let Some(slot) = position.ok().map(|at| &mut self.slots[at]).filter(|it| entry.bytes() <= it.len as usize) {
            let stored = &mut self.data[slot.offset as usize..][entry.key.len()..entry.bytes()];
            stored[..SUFFIX_LEN].copy_from_slice(&entry.suffix);
            stored[SUFFIX_LEN..].copy_from_slice(entry.value);
            slot.len = entry.bytes() as u32;
            return;
        }
        if self.data.spare_capacity_mut().len() < entry.bytes() {
            // Doubling would waste half of the cache.
            self.data.reserve_exact(entry.bytes() + self.data.len() / 4);
        }
        let slot = self.append(entry);
        match position {
            Ok(position) => self.slots[position] = slot,
            Err(position) => {
                self.slots.insert(position, slot);
                self.abbreviations.insert(position, abbreviate(entry.key, self.shared));
            }
        }
    }

    /// Closes the gaps. If the entries exceed [`LEAF_BYTES`], their upper half moves to the leaf that is returned.
    pub(super) fn repack(&mut self) -> Option<Leaf> {
        let (count, bytes) = (self.slots.len(), self.entries().map(|entry| entry.bytes()).sum::<usize>());
        if count < 2 || bytes <= LEAF_BYTES {
            *self = Leaf::of(self.span.clone(), self.entries());
            return None;
        }
        let middle = Key::from(self.entry(count / 2).key);
        let upper = Leaf::of(Span::new(middle.clone(), self.span.end.clone()), self.entries().skip(count / 2));
        *self = Leaf::of(Span::new(self.span.start.clone(), middle), self.entries().take(count / 2));
        Some(upper)
    }

    #[inline]
    fn append(&mut self, entry: Newest<'_>) -> Slot {
        let narrow = |number: usize| u32::try_from(number).expect("a leaf is smaller than 4 GiB");
        let slot =
            Slot { offset: narrow(self.data.len()), key_len: narrow(entry.key.len()), len: narrow(entry.bytes()) };
        self.data.extend_from_slice(entry.key);
        self.data.extend_from_slice(&entry.suffix);
        self.data.extend_from_slice(entry.value);
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_finds_keys_however_they_are_spread() {
        let spreads: [Vec<u16>; 5] = [
            Vec::new(),
            (100..1100).step_by(5).collect(),
            (100..200).collect(),
            (1000..1100).collect(),
            (10..33_u16).map(|root| root * root).collect(),
        ];
        for numbers in spreads {
            let keys: Vec<[u8; 2]> = numbers.iter().map(|number| number.to_be_bytes()).collect();
            let [start, end] = [100_u16, 1100].map(|bound| Key::from(&bound.to_be_bytes()[..]));
            let entries = keys.iter().map(|key| Newest { key: &key[..], suffix: [0; SUFFIX_LEN], value: &[] });
            let leaf = Leaf::of(Span::new(start, end), entries);
            for wanted in 0..1200_u16 {
                assert_eq!(leaf.search(&wanted.to_be_bytes()), numbers.binary_search(&wanted));
            }
        }
    }
}
