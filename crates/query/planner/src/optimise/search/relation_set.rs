//! Sets of the relations of one join graph.

use std::ops::{BitAnd, BitOr, Sub};

/// A bit for each relation: the high half, then the low one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RelationSet(u128, u128);

impl RelationSet {
    pub const CAPACITY: usize = 256;

    pub fn of(relation: usize) -> RelationSet {
        if relation < 128 { RelationSet(0, 1 << relation) } else { RelationSet(1 << (relation - 128), 0) }
    }

    pub fn from_mask(mask: u64) -> RelationSet {
        RelationSet(0, mask.into())
    }

    /// The first 64 relations.
    pub fn mask(self) -> u64 {
        self.1 as u64
    }

    pub fn is_empty(self) -> bool {
        self.0 | self.1 == 0
    }

    pub fn len(self) -> u32 {
        self.0.count_ones() + self.1.count_ones()
    }

    pub fn contains(self, relation: usize) -> bool {
        self.overlaps(RelationSet::of(relation))
    }

    pub fn overlaps(self, other: RelationSet) -> bool {
        !(self & other).is_empty()
    }

    pub fn is_within(self, other: RelationSet) -> bool {
        (self - other).is_empty()
    }

    pub fn first(self) -> Option<usize> {
        match self {
            RelationSet(0, 0) => None,
            RelationSet(high, 0) => Some(128 + high.trailing_zeros() as usize),
            RelationSet(_, low) => Some(low.trailing_zeros() as usize),
        }
    }

    /// The relation, if there is exactly one.
    pub fn single(self) -> Option<usize> {
        self.first().filter(|first| self == RelationSet::of(*first))
    }

    pub fn iter(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || self.first().inspect(|first| self = self - RelationSet::of(*first)))
    }
}

impl BitOr for RelationSet {
    type Output = RelationSet;

    fn bitor(self, other: RelationSet) -> RelationSet {
        RelationSet(self.0 | other.0, self.1 | other.1)
    }
}

impl BitAnd for RelationSet {
    type Output = RelationSet;

    fn bitand(self, other: RelationSet) -> RelationSet {
        RelationSet(self.0 & other.0, self.1 & other.1)
    }
}

impl Sub for RelationSet {
    type Output = RelationSet;

    fn sub(self, other: RelationSet) -> RelationSet {
        RelationSet(self.0 & !other.0, self.1 & !other.1)
    }
}

impl FromIterator<usize> for RelationSet {
    fn from_iter<I: IntoIterator<Item = usize>>(relations: I) -> RelationSet {
        relations.into_iter().map(RelationSet::of).fold(RelationSet::default(), BitOr::bitor)
    }
}
