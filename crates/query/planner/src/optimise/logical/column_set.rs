//! Sets of column ids.

use smallvec::SmallVec;

/// A bit set that needs no allocation for statements with up to 128 columns.
#[derive(Clone, Debug, Default)]
pub struct ColumnSet(SmallVec<[u64; 2]>);

impl ColumnSet {
    pub fn contains(&self, id: usize) -> bool {
        self.0.get(id / 64).is_some_and(|word| word >> (id % 64) & 1 == 1)
    }

    pub fn overlaps(&self, other: &ColumnSet) -> bool {
        self.0.iter().zip(&other.0).any(|(word, other)| word & other != 0)
    }

    /// Returns whether the id is new.
    pub fn insert(&mut self, id: usize) -> bool {
        let is_new = !self.contains(id);
        self.0.resize(self.0.len().max(id / 64 + 1), 0);
        self.0[id / 64] |= 1 << (id % 64);
        is_new
    }

    /// Returns whether the sets were disjoint.
    pub fn insert_all(&mut self, other: &ColumnSet) -> bool {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        let mut common = 0;
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            common |= *word & other;
            *word |= other;
        }
        common == 0
    }
}

impl Extend<usize> for ColumnSet {
    fn extend<I: IntoIterator<Item = usize>>(&mut self, ids: I) {
        for id in ids {
            self.insert(id);
        }
    }
}

impl FromIterator<usize> for ColumnSet {
    fn from_iter<I: IntoIterator<Item = usize>>(ids: I) -> ColumnSet {
        let mut set = ColumnSet::default();
        set.extend(ids);
        set
    }
}
