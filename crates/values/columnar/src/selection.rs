//! Lists of row positions.

use std::sync::Arc;

use types::simd::accelerated;

/// The position of a row in its column.
pub type RowIndex = u32;

/// Positions in any order, which may repeat. Columns with the same origin share one.
pub type Selection = Arc<Vec<RowIndex>>;

/// For each byte, the positions of its set bits.
static SET_BITS: [[RowIndex; 8]; 256] = {
    let (mut table, mut at) = ([[0; 8]; 256], 0_usize);
    while at < 256 * 8 {
        let (byte, bit) = (at / 8, at % 8);
        if byte >> bit & 1 == 1 {
            table[byte][(byte & ((1 << bit) - 1)).count_ones() as usize] = bit as RowIndex;
        }
        at += 1;
    }
    table
};

/// The positions of the flags that are true. The flags are computed in a loop of their own, which can use SIMD.
#[inline]
pub(crate) fn positions(flags: impl ExactSizeIterator<Item = bool>) -> Vec<RowIndex> {
    let mut bytes = vec![0; flags.len().next_multiple_of(8)];
    accelerated(
        #[inline(always)]
        || bytes.iter_mut().zip(flags).for_each(|(byte, flag)| *byte = u8::from(flag)),
    );
    positions_of_ones(bytes.as_chunks().0)
}

/// Takes eight flags at a time, and has no branch that depends on them.
fn positions_of_ones(flags: &[[u8; 8]]) -> Vec<RowIndex> {
    // Multiplying by this moves the lowest bit of each byte into the top byte.
    const COLLECT: u64 = 0x0102_0408_1020_4080;
    accelerated(
        #[inline(always)]
        || {
            let total = flags.iter().map(|eight| u64::from_le_bytes(*eight).count_ones() as usize).sum();
            let (mut kept, mut count) = (vec![0; total + 8], 0);
            for (number, eight) in flags.iter().enumerate().take_while(|_| total > 0) {
                let mask = u64::from_le_bytes(*eight).wrapping_mul(COLLECT) >> 56;
                let set = kept[count..count + 8].iter_mut().zip(&SET_BITS[mask as usize]);
                set.for_each(|(position, bit)| *position = number as RowIndex * 8 + bit);
                count += mask.count_ones() as usize;
            }
            kept.truncate(total);
            kept
        },
    )
}

#[inline]
pub(crate) fn gather<T: Copy>(items: &[T], rows: &[RowIndex]) -> Vec<T> {
    rows.iter().map(|row| items[*row as usize]).collect()
}

/// Converts the items at `rows`, or all of them.
#[inline]
pub(crate) fn convert<T: Copy, U>(items: &[T], rows: Option<&[RowIndex]>, convert: impl Fn(T) -> U) -> Vec<U> {
    match rows {
        None => items.iter().map(|item| convert(*item)).collect(),
        Some(rows) => rows.iter().map(|row| convert(items[*row as usize])).collect(),
    }
}

/// The positions within `rows`, or within all items, of those that pass `test`.
#[inline]
pub(crate) fn matching<T: Copy>(items: &[T], rows: Option<&[RowIndex]>, test: impl Fn(T) -> bool) -> Vec<RowIndex> {
    match rows {
        None => positions(items.iter().map(|item| test(*item))),
        Some(rows) => positions(rows.iter().map(|row| test(items[*row as usize]))),
    }
}

/// The positions below `len` that are not among `rows`.
pub(crate) fn complement(rows: &[RowIndex], len: usize) -> Vec<RowIndex> {
    let mut is_left = vec![true; len];
    rows.iter().for_each(|row| is_left[*row as usize] = false);
    positions(is_left.into_iter())
}
