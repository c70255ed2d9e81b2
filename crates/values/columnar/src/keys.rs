//! The keys of a block's rows, by which a patch finds their positions.

use keyspace::{Span, compare_keys};
use types::stored::{self, Malformed};

use crate::codec::{checked, whole};
use crate::column::{Encoded, Splice};

/// In the order of the scan.
#[derive(Default, PartialEq)]
pub struct BlockKeys {
    /// The bytes with which every key of the block's span begins.
    prefix: Vec<u8>,
    suffixes: Encoded,
    is_descending: bool,
}

impl BlockKeys {
    pub fn new(is_descending: bool) -> BlockKeys {
        BlockKeys { is_descending, ..BlockKeys::default() }
    }

    #[inline]
    pub fn push(&mut self, key: &[u8]) {
        debug_assert!(key.starts_with(&self.prefix), "the key is in the block's span");
        self.suffixes.push(|out| out.extend_from_slice(&key[self.prefix.len()..]));
    }

    /// A smaller copy of keys that are all in `span`, as any later ones must be.
    #[must_use]
    pub fn compressed(&self, span: &Span) -> BlockKeys {
        assert!(self.prefix.is_empty(), "the keys are whole");
        let prefix = span.start.iter().zip(span.end.iter()).take_while(|(a, b)| a == b).map(|(a, _)| *a).collect();
        let mut copy = BlockKeys { prefix, ..BlockKeys::new(self.is_descending) };
        (0..self.rows()).for_each(|row| copy.push(self.suffixes.get(row)));
        copy.suffixes.shrink_to_fit();
        copy
    }

    /// Only for ascending keys.
    pub fn to_bytes(&self) -> Vec<u8> {
        assert!(!self.is_descending, "the order is not recorded");
        let mut out = Vec::new();
        stored::put_body(&mut out, &self.prefix);
        self.suffixes.put_all(&mut out);
        out
    }

    /// There must be so many `rows`.
    pub fn from_bytes(bytes: &[u8], rows: usize) -> Result<BlockKeys, Malformed> {
        let take = |input: &mut &[u8]| {
            let prefix = stored::take_body(input)?.to_vec();
            Ok(BlockKeys { prefix, suffixes: Encoded::take_all(input)?, is_descending: false })
        };
        checked(whole(bytes, take)?, |keys| keys.rows() == rows)
    }

    pub fn rows(&self) -> usize {
        self.suffixes.len()
    }

    /// The size in memory.
    pub fn bytes(&self) -> usize {
        self.prefix.len() + self.suffixes.bytes()
    }

    pub fn get(&self, row: usize) -> Vec<u8> {
        [&self.prefix[..], self.suffixes.get(row)].concat()
    }

    pub fn try_for_each<E>(&self, mut visit: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let mut key = self.prefix.clone();
        (0..self.rows()).try_for_each(|row| {
            key.truncate(self.prefix.len());
            key.extend_from_slice(self.suffixes.get(row));
            visit(&key)
        })
    }

    /// The count of rows before `key`, which is in the block's span or its end, and whether the next row has that key.
    pub fn search(&self, key: &[u8]) -> (usize, bool) {
        let suffix = key.strip_prefix(&self.prefix[..]).expect("the key is in the block's span");
        let (mut low, mut high) = (0, self.rows());
        while low < high {
            let middle = low.midpoint(high);
            match compare_keys(self.suffixes.get(middle), suffix) {
                order if order.is_eq() => return (middle, true),
                order if order.is_lt() != self.is_descending => low = middle + 1,
                _ => high = middle,
            }
        }
        (low, false)
    }

    pub(crate) fn spliced<'k>(&self, splice: &Splice, new: impl Iterator<Item = &'k [u8]>) -> BlockKeys {
        let mut keys = BlockKeys { prefix: self.prefix.clone(), ..BlockKeys::new(self.is_descending) };
        new.for_each(|key| keys.push(key));
        BlockKeys { suffixes: splice.encoded(&self.suffixes, &keys.suffixes), ..keys }
    }
}
