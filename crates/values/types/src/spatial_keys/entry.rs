//! The encoding of a bounding box as a key.

use std::cmp::Ordering;

use super::bounds::{AXES, bounds_of, position};
use crate::Datum;

const BITS_PER_CLASS: u32 = 2;

/// The key of NULL, which comes last among the nearest neighbours.
pub(super) const NULL: u8 = AXES as u8 + 1;

/// Positions. They are zero on the axes that a group lacks.
pub(super) type Corner = [u64; AXES];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub dimensions: u8,
    pub class: u8,
}

/// A box of positions in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(super) group: Group,
    pub(super) low: Corner,
    pub(super) high: Corner,
}

pub fn key_of(value: &Datum) -> Vec<u8> {
    if value.is_null() {
        return vec![NULL];
    }
    let bounds = bounds_of(value);
    let corner =
        |side: usize| -> Corner { std::array::from_fn(|axis| bounds.get(axis).map_or(0, |it| position(it[side]))) };
    let (low, high) = (corner(0), corner(1));
    let longest = (0..AXES).map(|axis| high[axis] - low[axis]).fold(0, u64::max);
    let class = (u64::BITS - longest.leading_zeros()).div_ceil(BITS_PER_CLASS) as u8;
    let mut key = Group { dimensions: bounds.len() as u8, class }.key(low);
    if class > 0 {
        key.extend(high[..bounds.len()].iter().flat_map(|position| position.to_be_bytes()));
    }
    key
}

impl Entry {
    /// Reads a result of [`key_of`], which other bytes may follow. `None` for NULL and for a malformed key.
    pub fn of_key(key: &[u8]) -> Option<Entry> {
        let (&[dimensions, class], rest) = key.split_first_chunk::<2>().filter(|(group, _)| group[0] < NULL)?;
        let (axes, mut low) = (usize::from(dimensions), Corner::default());
        let (interleaved, rest) = rest.split_at_checked(8 * axes)?;
        for bytes in interleaved.chunks_exact(axes.max(1)) {
            let word = bytes.iter().fold(0, |word, byte| (word << 8) | u32::from(*byte));
            (0..axes)
                .for_each(|axis| low[axis] = (low[axis] << 8) | u64::from(gather(word >> (axes - 1 - axis), axes)));
        }
        let mut high = low;
        if class > 0 {
            let (upper, _) = rest.get(..8 * axes)?.as_chunks::<8>();
            high.iter_mut().zip(upper).for_each(|(position, bytes)| *position = u64::from_be_bytes(*bytes));
        }
        Some(Entry { group: Group { dimensions, class }, low, high })
    }

    /// Whether no halving can separate the two.
    pub fn shares_cell_with(&self, other: &Entry) -> bool {
        (self.group, self.low) == (other.group, other.low)
    }
}

impl Group {
    pub fn axes(self) -> std::ops::Range<usize> {
        0..usize::from(self.dimensions)
    }

    pub fn side_max(self) -> u64 {
        1_u64.checked_shl(BITS_PER_CLASS * u32::from(self.class)).map_or(u64::MAX, |limit| limit - 1)
    }

    /// The beginning of the keys with this lower corner.
    pub fn key(self, corner: Corner) -> Vec<u8> {
        let (axes, mut key) = (self.axes().len(), Vec::with_capacity(2 + 16 * AXES));
        key.extend([self.dimensions, self.class]);
        for at in 0..size_of::<u64>() {
            let word = (0..axes).fold(0, |word, axis| (word << 1) | spread(corner[axis].to_be_bytes()[at], axes));
            key.extend_from_slice(&word.to_be_bytes()[size_of::<u32>() - axes..]);
        }
        key
    }
}

/// For each number of axes, where the bits of a byte are after its halves, its quarters and its single bits have moved apart.
const SPREAD_MASKS: [[u32; 4]; AXES] =
    [[0xff; 4], [0xff, 0x0f0f, 0x3333, 0x5555], [0xff, 0x00_f00f, 0x0c_30c3, 0x24_9249]];

/// Moves bit `n` to bit `n * axes`.
fn spread(byte: u8, axes: usize) -> u32 {
    (0..3).fold(byte.into(), |word, step| {
        (word | (word << ((axes - 1) * (4 >> step)))) & SPREAD_MASKS[axes - 1][step + 1]
    })
}

/// The inverse of [`spread`]. It ignores the bits in between.
fn gather(word: u32, axes: usize) -> u8 {
    let masks = SPREAD_MASKS[axes - 1];
    (0..3).rev().fold(word & masks[3], |word, step| (word | (word >> ((axes - 1) * (4 >> step)))) & masks[step]) as u8
}

/// How many times the smallest aligned cell with both corners can be halved.
pub(super) fn level(a: Corner, b: Corner) -> usize {
    let axis = leading_axis(a, b);
    (a[axis] ^ b[axis]).checked_ilog2().map_or(0, |bit| AXES * bit as usize + AXES - axis)
}

/// The axis of the first interleaved bit in which two corners differ.
pub(super) fn leading_axis(a: Corner, b: Corner) -> usize {
    (0..AXES).min_by_key(|axis| (a[*axis] ^ b[*axis]).leading_zeros()).unwrap_or(0)
}

pub(super) fn z_order(a: Corner, b: Corner) -> Ordering {
    let axis = leading_axis(a, b);
    a[axis].cmp(&b[axis])
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_key_interleaves_the_bits_of_its_corner(mut corner: Corner, axes in 0..=AXES) {
            corner[axes..].fill(0);
            let group = Group { dimensions: axes as u8, class: 0 };
            let key = group.key(corner);
            assert_eq!(key.len(), 2 + 8 * axes);
            for bit in 0..64 * axes {
                assert_eq!(u64::from((key[2 + bit / 8] >> (7 - bit % 8)) & 1), (corner[bit % axes] >> (63 - bit / axes)) & 1);
            }
            assert_eq!(Entry::of_key(&key), Some(Entry { group, low: corner, high: corner }));
        }
    }
}
