//! Maps and sets of the ranges that have work in a turn.
//!
//! They seldom hold more than a few, and are filled and emptied for each entry of the log. A sorted vector does that several times
//! faster than a B-tree.

use keyspace::RangeId;
use smallvec::SmallVec;

pub struct RangeMap<V>(Vec<(RangeId, V)>);

#[derive(Default)]
pub struct RangeSet(RangeMap<()>);

impl<V> Default for RangeMap<V> {
    fn default() -> RangeMap<V> {
        RangeMap(Vec::new())
    }
}

impl<V> RangeMap<V> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, range: RangeId) -> bool {
        self.search(range).is_ok()
    }

    pub fn get_mut(&mut self, range: RangeId) -> Option<&mut V> {
        self.search(range).ok().map(|position| &mut self.0[position].1)
    }

    pub fn get_or_insert_with(&mut self, range: RangeId, new: impl FnOnce() -> V) -> &mut V {
        let position = self.search(range).unwrap_or_else(|position| {
            self.0.insert(position, (range, new()));
            position
        });
        &mut self.0[position].1
    }

    pub fn remove(&mut self, range: RangeId) -> Option<V> {
        let position = self.search(range).ok()?;
        Some(self.0.remove(position).1)
    }

    pub fn keys(&self) -> impl Iterator<Item = &RangeId> {
        self.0.iter().map(|(range, _)| range)
    }

    pub fn drain(&mut self) -> impl Iterator<Item = (RangeId, V)> {
        self.0.drain(..)
    }

    fn search(&self, range: RangeId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&range, |(other, _)| *other)
    }
}

impl RangeSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, range: RangeId) -> bool {
        self.0.contains(range)
    }

    pub fn insert(&mut self, range: RangeId) {
        self.0.get_or_insert_with(range, || ());
    }

    /// Returns true if the range was in the set.
    pub fn remove(&mut self, range: RangeId) -> bool {
        self.0.remove(range).is_some()
    }

    pub fn retain(&mut self, mut is_kept: impl FnMut(RangeId) -> bool) {
        self.0.0.retain(|(range, ())| is_kept(*range));
    }

    pub fn iter(&self) -> impl Iterator<Item = &RangeId> {
        self.0.keys()
    }

    /// The ranges from `first` on, and then those before it.
    pub fn rotation(&self, first: RangeId) -> impl Iterator<Item = RangeId> {
        let (before, after) = self.0.0.split_at(self.0.search(first).unwrap_or_else(|position| position));
        after.iter().chain(before).map(|(range, ())| *range)
    }

    /// Empties the set, which keeps its memory, and returns the ranges in order.
    pub fn take(&mut self) -> SmallVec<[RangeId; 8]> {
        let mut ranges = SmallVec::new();
        self.iter().for_each(|range| ranges.push(*range));
        self.0.0.clear();
        ranges
    }

    /// Moves all ranges of `other` here.
    pub fn absorb(&mut self, other: &mut RangeSet) {
        other.iter().for_each(|range| self.insert(*range));
        other.0.0.clear();
    }
}

impl Extend<RangeId> for RangeSet {
    fn extend<I: IntoIterator<Item = RangeId>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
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
