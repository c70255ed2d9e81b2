//! A Bloom filter with ten bits and four probes per key, for about 1% false positives. The probes of a key are in one block, so they
//! cost one cache miss.

use std::hash::BuildHasher;

const BITS_PER_KEY: usize = 10;
const PROBES: u32 = 4;
const BLOCK_BITS: usize = 512;
const BLOCK_WORDS: usize = BLOCK_BITS / 64;

pub(super) struct Filter {
    bits: Vec<u64>,
}

impl Filter {
    pub fn for_keys(keys: usize) -> Filter {
        Filter { bits: vec![0; (keys * BITS_PER_KEY).div_ceil(BLOCK_BITS).max(1) * BLOCK_WORDS] }
    }

    pub fn bytes(&self) -> usize {
        size_of_val(&self.bits[..])
    }

    pub fn add(&mut self, key: &[u8]) {
        for (word, bit) in self.positions(key) {
            self.bits[word] |= bit;
        }
    }

    /// Adds the keys of a filter of the same size.
    pub fn add_all(&mut self, other: &Filter) {
        assert_eq!(self.bits.len(), other.bits.len(), "the size decides the positions of a key");
        self.bits.iter_mut().zip(&other.bits).for_each(|(own, other)| *own |= other);
    }

    pub fn may_hold(&self, key: &[u8]) -> bool {
        self.positions(key).all(|(word, bit)| self.bits[word] & bit != 0)
    }

    fn positions(&self, key: &[u8]) -> impl Iterator<Item = (usize, u64)> + use<> {
        let hash = foldhash::quality::FixedState::default().hash_one(key);
        // The high bits of the hash choose the block, and the low ones the bits in it.
        let block = ((u128::from(hash) * (self.bits.len() / BLOCK_WORDS) as u128) >> 64) as usize;
        (0..PROBES).map(move |probe| {
            let position = (hash >> (probe * BLOCK_BITS.ilog2())) as usize % BLOCK_BITS;
            (block * BLOCK_WORDS + position / 64, 1 << (position % 64))
        })
    }
}
