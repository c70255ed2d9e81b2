//! Counts the forms in which equal values occur, such as `1.0` and `1.00`, so that a result shows one that is present.

use std::collections::btree_map::{BTreeMap, Entry};

use sqlstate::SqlResult;
use types::stored;

use super::consistency::require_consistent;

/// The count of each stored form. None is zero, and only a delta has negative ones.
#[derive(Default)]
pub(super) struct Spellings(BTreeMap<Vec<u8>, i64>);

impl Spellings {
    pub fn add(&mut self, spelling: Vec<u8>, weight: i64) {
        match self.0.entry(spelling) {
            Entry::Occupied(entry) if *entry.get() == -weight => _ = entry.remove(),
            entry => *entry.or_default() += weight,
        }
    }

    /// Fails if the delta removes more than is present.
    pub fn apply(&mut self, delta: Spellings) -> SqlResult<()> {
        delta.0.into_iter().for_each(|(spelling, weight)| self.add(spelling, weight));
        require_consistent(self.0.values().all(|count| *count > 0))
    }

    /// The spelling that stands for all.
    pub fn first(&self) -> Option<&[u8]> {
        self.0.keys().next().map(Vec::as_slice)
    }

    pub fn are_several(&self) -> bool {
        self.0.len() > 1
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `None` if there are none.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        stored::put_uint(&mut out, self.0.len() as u64);
        for (spelling, count) in &self.0 {
            stored::put_body(&mut out, spelling);
            stored::put_int(&mut out, *count);
        }
        (!self.is_empty()).then_some(out)
    }

    pub fn take(input: &mut &[u8]) -> SqlResult<Spellings> {
        let mut counts = BTreeMap::new();
        for _ in 0..stored::take_count(input)? {
            counts.insert(stored::take_body(input)?.to_vec(), stored::take_int(input)?);
        }
        Ok(Spellings(counts))
    }
}
