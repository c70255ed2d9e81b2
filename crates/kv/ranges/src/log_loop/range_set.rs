//! The ranges that have work in a turn: a few for each entry of the log, and all of a node's after a restart.

use keyspace::{RangeId, SmallMap};
use smallvec::SmallVec;

#[derive(Default)]
pub struct RangeSet(SmallMap<RangeId, ()>);

impl RangeSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, range: RangeId) -> bool {
        self.0.contains_key(&range)
    }

    pub fn insert(&mut self, range: RangeId) {
        self.0.get_or_default(range);
    }

    /// Returns true if the range was in the set.
    pub fn remove(&mut self, range: RangeId) -> bool {
        self.0.remove(&range).is_some()
    }

    pub fn retain(&mut self, mut is_kept: impl FnMut(RangeId) -> bool) {
        self.0.retain(|range, _| is_kept(*range));
    }

    pub fn iter(&self) -> impl Iterator<Item = &RangeId> {
        self.0.iter().map(|(range, _)| range)
    }

    /// The ranges from `first` on, and then those before it.
    pub fn rotation(&self, first: RangeId) -> impl Iterator<Item = RangeId> {
        self.0.range::<RangeId, _>(first..).chain(self.0.range::<RangeId, _>(..first)).map(|(range, _)| *range)
    }

    /// Empties the set, and returns the ranges in order.
    pub fn take(&mut self) -> SmallVec<[RangeId; 8]> {
        let mut ranges = SmallVec::new();
        self.iter().for_each(|range| ranges.push(*range));
        self.0.clear();
        ranges
    }

    /// Moves all ranges of `other` here.
    pub fn absorb(&mut self, other: &mut RangeSet) {
        self.extend(other.iter().copied());
        other.0.clear();
    }
}

impl Extend<RangeId> for RangeSet {
    fn extend<I: IntoIterator<Item = RangeId>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

/// Removes the entries of `map` in order.
pub fn drain<V>(map: &mut SmallMap<RangeId, V>) -> impl Iterator<Item = (RangeId, V)> {
    std::iter::from_fn(move || {
        let range = *map.iter().next()?.0;
        Some((range, map.remove(&range)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_has_each_range_once_and_in_order() {
        let (mut set, mut other) = (RangeSet::default(), RangeSet::default());
        set.extend([7, 3, 9, 3].map(RangeId));
        other.extend([5, 7, 1].map(RangeId));
        set.absorb(&mut other);
        assert!(other.is_empty());
        assert!(set.rotation(RangeId(4)).eq([5, 7, 9, 1, 3].map(RangeId)));
        assert!(set.rotation(RangeId(7)).eq([7, 9, 1, 3, 5].map(RangeId)));
        assert_eq!([9, 3, 4].map(|range| set.remove(RangeId(range))), [true, true, false]);
        assert_eq!(set.take()[..], [1, 5, 7].map(RangeId));
        assert!(set.is_empty());
    }
}
