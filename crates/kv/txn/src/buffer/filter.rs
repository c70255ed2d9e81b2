//! A Bloom filter with ten bits and four probes per key, for about 1% false positives.

use std::hash::BuildHasher;

const BITS_PER_KEY: usize = 10;
const PROBES: u64 = 4;

pub(super) struct Filter {
    bits: Vec<u64>,
}

impl Filter {
    pub fn for_keys(keys: usize) -> Filter {
        Filter { bits: vec![0; (keys * BITS_PER_KEY).div_ceil(64).max(1)] }
    }

    pub fn bytes(&self) -> usize {
        size_of_val(&self.bits[..])
    }

    pub fn add(&mut self, key: &[u8]) {
        for (word, bit) in self.positions(key) {
            self.bits[word] |= bit;
        }
    }

    pub fn may_hold(&self, key: &[u8]) -> bool {
        self.positions(key).all(|(word, bit)| self.bits[word] & bit != 0)
    }

    fn positions(&self, key: &[u8]) -> impl Iterator<Item = (usize, u64)> + use<> {
        let hash = foldhash::quality::FixedState::default().hash_one(key);
        let (step, count) = (hash.rotate_left(32) | 1, self.bits.len() as u128 * 64);
        (0..PROBES).map(move |probe| {
            let position = ((u128::from(hash.wrapping_add(step.wrapping_mul(probe))) * count) >> 64) as usize;
            (position / 64, 1 << (position % 64))
        })
    }
}
