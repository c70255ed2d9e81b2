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
        for bit in 0..64 * axes {
            low[bit % axes] = (low[bit % axes] << 1) | u64::from((interleaved[bit / 8] >> (7 - bit % 8)) & 1);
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
        let (axes, mut key) = (self.axes().len(), vec![self.dimensions, self.class]);
        key.resize(2 + 8 * axes, 0);
        for bit in 0..64 * axes {
            key[2 + bit / 8] |= (((corner[bit % axes] >> (63 - bit / axes)) & 1) as u8) << (7 - bit % 8);
        }
        key
    }
}

/// The axis of the first interleaved bit in which two corners differ.
pub(super) fn leading_axis(a: Corner, b: Corner) -> usize {
    (0..AXES).min_by_key(|axis| (a[*axis] ^ b[*axis]).leading_zeros()).unwrap_or(0)
}

pub(super) fn z_order(a: Corner, b: Corner) -> Ordering {
    let axis = leading_axis(a, b);
    a[axis].cmp(&b[axis])
}
