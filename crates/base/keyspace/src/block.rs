//! Entries in key order, packed into one buffer. Large transactions keep, send and store their keys this way, at the cost
//! of eight bytes each and no allocation.
//!
//! ```text
//! block:   entry* │ offset of each entry 4* │ count 4          little-endian
//! entry:   key length 4 │ key │ value
//! ```

use std::ops::Range;

use bytes::Bytes;

use crate::{Key, Span, compare_keys};

const WORD: usize = 4;

type Word = [u8; WORD];

#[inline]
fn word(number: usize) -> Word {
    u32::try_from(number).expect("a block is smaller than 4 GiB").to_le_bytes()
}

#[inline]
fn number(word: Word) -> usize {
    u32::from_le_bytes(word) as usize
}

/// A block of at least one entry. It is cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Block {
    bytes: Bytes,
    /// Where the offsets begin.
    data_len: usize,
}

/// The entries of a block or of a builder.
#[derive(Clone, Copy)]
pub struct Entries<'a> {
    data: &'a [u8],
    offsets: &'a [Word],
}

#[derive(Default)]
pub struct BlockBuilder {
    data: Vec<u8>,
    offsets: Vec<Word>,
}

impl Block {
    /// `None` unless the bytes are a block of ascending keys.
    pub fn decode(bytes: Bytes) -> Option<Block> {
        let (rest, count) = bytes.split_last_chunk::<WORD>()?;
        let data_len = rest.len().checked_sub(number(*count).checked_mul(WORD)?)?;
        let block = Block { bytes, data_len };
        let (entries, mut previous) = (block.entries(), &[][..]);
        for position in 0..entries.len() {
            let (key, _) = entries.try_get(position).filter(|(key, _)| compare_keys(previous, key).is_lt())?;
            previous = key;
        }
        (!entries.is_empty()).then_some(block)
    }

    /// A block of keys without values. `None` if there are none, or unless they strictly ascend or strictly descend.
    pub fn of_monotonic_keys<'k>(keys: impl DoubleEndedIterator<Item = &'k Key> + Clone) -> Option<Block> {
        let mut builder = BlockBuilder::default();
        if keys.clone().is_sorted_by(|a, b| a < b) {
            keys.for_each(|key| builder.push(key, |_| {}));
        } else if keys.clone().is_sorted_by(|a, b| a > b) {
            keys.rev().for_each(|key| builder.push(key, |_| {}));
        }
        builder.finish()
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    #[inline]
    pub fn entries(&self) -> Entries<'_> {
        let (data, offsets) = self.bytes[..self.bytes.len() - WORD].split_at(self.data_len);
        Entries { data, offsets: offsets.as_chunks().0 }
    }

    /// A copy of the first key, which does not keep the block alive.
    pub fn first_key(&self) -> Key {
        self.entries().key(0).into()
    }

    pub fn last_key(&self) -> Key {
        let entries = self.entries();
        entries.key(entries.len() - 1).into()
    }

    /// The smallest span that contains all keys.
    pub fn span(&self) -> Span {
        Span::new(self.first_key(), self.last_key().successor())
    }

    /// The keys share the block's memory.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        let entries = self.entries();
        (0..entries.len()).map(move |position| {
            let key = entries.key(position);
            Key::inline(key, 0).unwrap_or_else(|| Key::new(self.bytes.slice_ref(key)))
        })
    }

    /// The entries below `key`, and the others.
    pub fn split(self, key: &[u8]) -> (Option<Block>, Option<Block>) {
        let entries = self.entries();
        match entries.count_below(key) {
            0 => (None, Some(self)),
            below if below == entries.len() => (Some(self), None),
            below => (entries.copy(0..below), entries.copy(below..entries.len())),
        }
    }
}

impl std::fmt::Debug for Block {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} entries in {}", self.entries().len(), self.span())
    }
}

impl<'a> Entries<'a> {
    #[inline]
    pub fn len(self) -> usize {
        self.offsets.len()
    }

    pub fn is_empty(self) -> bool {
        self.offsets.is_empty()
    }

    #[inline]
    fn try_get(self, position: usize) -> Option<(&'a [u8], &'a [u8])> {
        let end = self.offsets.get(position + 1).map_or(self.data.len(), |next| number(*next));
        let (key_len, entry) = self.data.get(number(*self.offsets.get(position)?)..end)?.split_first_chunk()?;
        entry.split_at_checked(number(*key_len))
    }

    /// The key and the value at a position.
    #[inline]
    pub fn get(self, position: usize) -> (&'a [u8], &'a [u8]) {
        self.try_get(position).expect("the position is within the block")
    }

    #[inline]
    pub fn key(self, position: usize) -> &'a [u8] {
        self.get(position).0
    }

    pub fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        (0..self.len()).map(move |position| self.get(position))
    }

    /// The count of keys below `key`.
    pub fn count_below(self, key: &[u8]) -> usize {
        self.partition_point(|own| compare_keys(own, key).is_lt())
    }

    /// The count of leading keys for which `is_before` holds. It must hold for no key after those.
    pub fn partition_point(self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            if is_before(self.key(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// The positions of the keys in `span`.
    pub fn within(self, span: &Span) -> Range<usize> {
        self.count_below(&span.start)..self.count_below(&span.end)
    }

    /// The value of `key`.
    pub fn find(self, key: &[u8]) -> Option<&'a [u8]> {
        self.try_get(self.count_below(key)).filter(|(found, _)| *found == key).map(|(_, value)| value)
    }

    fn copy(self, positions: Range<usize>) -> Option<Block> {
        let mut builder = BlockBuilder::default();
        for (key, value) in positions.map(|position| self.get(position)) {
            builder.push(key, |out| out.extend_from_slice(value));
        }
        builder.finish()
    }
}

impl BlockBuilder {
    /// A builder for a block of about this size.
    pub fn with_capacity(bytes: usize) -> BlockBuilder {
        BlockBuilder { data: Vec::with_capacity(bytes), offsets: Vec::new() }
    }

    /// Adds an entry above all others. `value` appends its value.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>)) {
        debug_assert!(self.last_key().is_none_or(|last| last < key), "a block is built in key order");
        self.offsets.push(word(self.data.len()));
        self.data.extend_from_slice(&word(key.len()));
        self.data.extend_from_slice(key);
        value(&mut self.data);
    }

    #[inline]
    pub fn entries(&self) -> Entries<'_> {
        Entries { data: &self.data, offsets: &self.offsets }
    }

    #[inline]
    pub fn last_key(&self) -> Option<&[u8]> {
        self.offsets.len().checked_sub(1).map(|last| self.entries().key(last))
    }

    /// The size that the block has so far.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.data.len() + (self.offsets.len() + 1) * WORD
    }

    /// `None` if no entry was added.
    pub fn finish(self) -> Option<Block> {
        let BlockBuilder { mut data, offsets } = self;
        let data_len = data.len();
        data.reserve_exact((offsets.len() + 1) * WORD);
        data.extend_from_slice(offsets.as_flattened());
        data.extend_from_slice(&word(offsets.len()));
        (!offsets.is_empty()).then(|| Block { bytes: data.into_boxed_slice().into(), data_len })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(keys: &[&str]) -> Option<Block> {
        let mut builder = BlockBuilder::default();
        keys.iter().for_each(|key| builder.push(key.as_bytes(), |out| out.extend(key.bytes().rev())));
        builder.finish()
    }

    #[test]
    fn entries_are_found_and_split() {
        let whole = block(&["ab", "cd", "ef"]).unwrap();
        assert_eq!(Block::decode(whole.bytes().clone()).as_ref(), Some(&whole));
        assert_eq!(["a", "cd", "g"].map(|key| whole.entries().find(key.as_bytes())), [None, Some(&b"dc"[..]), None]);
        assert_eq!(whole.clone().split(b"cd"), (block(&["ab"]), block(&["cd", "ef"])));
        assert_eq!(whole.clone().split(b"z"), (Some(whole), None));
    }

    #[test]
    fn only_keys_in_a_strict_order_make_a_block() {
        let keys_of = |keys: [&str; 3]| Some(Block::of_monotonic_keys(keys.map(Key::from).iter())?.keys().collect());
        let sorted = Some(["a", "b", "c"].map(Key::from).to_vec());
        let orders = [["a", "b", "c"], ["c", "b", "a"], ["a", "c", "b"], ["a", "a", "b"]];
        assert_eq!(orders.map(keys_of), [sorted.clone(), sorted, None, None]);
    }

    #[test]
    fn damaged_bytes_never_panic() {
        let bytes = block(&["ab", "cd"]).unwrap().bytes().to_vec();
        for position in 0..bytes.len() {
            for byte in [0, 1, 9, 255] {
                let mut damaged = bytes.clone();
                damaged[position] = byte;
                assert!(Block::decode(damaged.into()).is_none_or(|block| block.keys().is_sorted()));
            }
        }
        assert_eq!(Block::decode(vec![0; 4].into()), None);
    }
}
