//! Scores as integers, which are cheaper to compare and can be kept in a heap.

/// Above the [`score_rank`] of every score.
pub const UNBOUNDED: u32 = u32::MAX;

/// A score as an integer in the same order. Both zeros have the same one.
#[inline(always)]
pub fn score_rank(score: f32) -> u32 {
    let bits = (score + 0.0).to_bits();
    (bits ^ ((bits.cast_signed() >> 31).cast_unsigned() | (1 << 31))).min(UNBOUNDED - 1)
}
