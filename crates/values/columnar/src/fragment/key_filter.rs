//! A superset of the values of a join key, with which a scan of the join's other input drops rows that cannot match.

use std::sync::Arc;

use types::stored::{self, Malformed};
use types::word::Kind;
use types::{Datum, SqlType};

use crate::{RowIndex, Vector};

/// With this many bits for each key, under one percent of other values pass.
const BITS_PER_KEY: u64 = 128;

/// The filter travels with each request.
const BITS_MAX: u64 = 1 << 22;

/// 2^64 divided by the golden ratio.
pub(super) const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The keys' minimum and maximum, and a bitmap. If that has a bit for each value between them, the filter is exact.
/// Otherwise its length is a power of two, and values are hashed. NULL never passes.
#[derive(Clone, Debug)]
pub struct KeyFilter {
    min: i64,
    max: i64,
    /// Empty if it would reject too few values.
    bits: Arc<[u8]>,
}

impl KeyFilter {
    /// Whether two values of this type are equal exactly if their [words](KeyFilter::word) are.
    pub fn serves(ty: SqlType) -> bool {
        use SqlType as T;
        matches!(ty.base(), T::INT2 | T::INT4 | T::INT8 | T::DATE | T::TIMESTAMP | T::TIMESTAMPTZ)
    }

    /// `None` for NULL.
    #[inline]
    pub fn word(value: &Datum) -> Option<i64> {
        Kind::split(value).map(|(_, word)| word)
    }

    pub fn of(words: &[i64]) -> KeyFilter {
        let (min, max) = words.iter().fold((i64::MAX, i64::MIN), |(min, max), word| (min.min(*word), max.max(*word)));
        let affordable = (words.len() as u64 * BITS_PER_KEY).next_power_of_two().min(BITS_MAX);
        let mut bits = vec![0_u8; max.abs_diff(min).saturating_add(1).min(affordable).div_ceil(8) as usize];
        let position = bit_positions(min, max, bits.len());
        words.iter().map(|word| position(*word)).for_each(|bit| bits[bit / 8] |= 1 << (bit % 8));
        let set: usize = bits.iter().map(|byte| byte.count_ones() as usize).sum();
        if set * 4 > bits.len() * 8 * 3 {
            bits.clear();
        }
        KeyFilter { min, max, bits: bits.into() }
    }

    /// The `rows` whose `keys` may be in the set.
    pub(super) fn select(&self, keys: Vector, rows: &[RowIndex]) -> Vec<RowIndex> {
        let Ok(keys) = keys.into_words(rows.len()) else { return rows.to_vec() };
        let (min, max, bits) = (self.min, self.max, &*self.bits);
        let position = bit_positions(min, max, bits.len());
        keys.select(rows, |word| {
            let bit = position(word);
            (min <= word) & (word <= max) & bits.get(bit / 8).is_none_or(|byte| byte >> (bit % 8) & 1 != 0)
        })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        stored::put_int(out, self.min);
        stored::put_int(out, self.max);
        stored::put_body(out, &self.bits);
    }

    pub(super) fn take(input: &mut &[u8]) -> Result<KeyFilter, Malformed> {
        let (min, max) = (stored::take_int(input)?, stored::take_int(input)?);
        Ok(KeyFilter { min, max, bits: stored::take_body(input)?.into() })
    }
}

/// Maps the words from `min` to `max` to the bits of so many bytes.
fn bit_positions(min: i64, max: i64, bytes: usize) -> impl Fn(i64) -> usize {
    let bits = bytes.max(1) as u64 * 8;
    let (factor, shift) = if max.abs_diff(min) < bits { (1, 0) } else { (SPREAD, u64::BITS - bits.ilog2()) };
    move |word| (word.wrapping_sub(min).cast_unsigned().wrapping_mul(factor) >> shift) as usize
}
