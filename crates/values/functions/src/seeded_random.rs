//! The sequence of `random()` after `setseed`.

use sqlstate::{SqlError, SqlResult};

/// A session's generator, once it is seeded. It is PostgreSQL's, xoroshiro128**, so a seed gives the same numbers.
#[derive(Clone, Copy, Default)]
pub struct SeededRandom(Option<[u64; 2]>);

impl SeededRandom {
    pub fn set_seed(&mut self, seed: f64) -> SqlResult<()> {
        if !(-1.0..=1.0).contains(&seed) {
            let message = format!("setseed parameter {seed} is out of allowed range [-1,1]");
            return Err(SqlError::invalid_parameter(message));
        }
        let mut counter = (((1_i64 << 52) - 1) as f64 * seed) as i64 as u64;
        self.0 = Some([split_mix(&mut counter), split_mix(&mut counter)]);
        Ok(())
    }

    /// `None` without a seed.
    pub fn next_u64(&mut self) -> Option<u64> {
        let [first, second] = self.0?;
        let mixed = first ^ second;
        self.0 = Some([first.rotate_left(24) ^ mixed ^ (mixed << 16), mixed.rotate_left(37)]);
        Some(first.wrapping_mul(5).rotate_left(7).wrapping_mul(9))
    }
}

/// SplitMix64, which expands a seed into the generator's state.
fn split_mix(counter: &mut u64) -> u64 {
    *counter = counter.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let value = (*counter ^ (*counter >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    value ^ (value >> 31)
}
