//! A set of columns that fits in a register.

use std::ops::BitOr;

/// A superset of some positions in a table row. Positions that are equal modulo 64 share a bit.
#[derive(Clone, Copy)]
pub(super) struct ColumnMask(u64);

impl ColumnMask {
    pub const ALL: ColumnMask = ColumnMask(u64::MAX);

    pub fn of(positions: impl IntoIterator<Item = usize>) -> ColumnMask {
        ColumnMask(positions.into_iter().fold(0, |bits, position| bits | 1 << (position % 64)))
    }

    #[inline]
    pub fn may_contain(self, position: usize) -> bool {
        self.0 >> (position % 64) & 1 != 0
    }

    #[inline]
    pub fn may_overlap(self, other: ColumnMask) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for ColumnMask {
    type Output = ColumnMask;

    fn bitor(self, other: ColumnMask) -> ColumnMask {
        ColumnMask(self.0 | other.0)
    }
}
