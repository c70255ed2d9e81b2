//! The right input of a join, in memory.

use expr::{Datum, SqlType};

use crate::Batch;
use crate::hash_key::{KeyIndex, has_null};

/// Ends a chain.
const NONE: usize = usize::MAX;

pub struct JoinTable {
    rows: Batch,
    row_bytes: usize,
    /// Without columns in a nested-loop join, whose rows all have the same key.
    index: KeyIndex,
    /// By key: its first and its last row. By row: the next row with the same key.
    chains: Vec<(usize, usize)>,
    next: Vec<usize>,
    /// For RIGHT and FULL joins: whether each row has been returned.
    returned: Option<Vec<bool>>,
    /// The next row to check for having had no match.
    unmatched_from: usize,
}

impl JoinTable {
    pub fn new(key_types: Vec<SqlType>, returns_unmatched: bool) -> JoinTable {
        JoinTable {
            rows: Batch::default(),
            row_bytes: 0,
            index: KeyIndex::new(key_types),
            chains: Vec::new(),
            next: Vec::new(),
            returned: returns_unmatched.then(Vec::new),
            unmatched_from: 0,
        }
    }

    pub fn rows(&self) -> &Batch {
        &self.rows
    }

    pub fn into_rows(self) -> Batch {
        self.rows
    }

    pub fn bytes(&self) -> usize {
        self.row_bytes + self.index.bytes() + size_of_val(&self.chains[..]) + size_of_val(&self.next[..])
    }

    /// Adds rows with their keys. A key with a NULL equals no other, so its row is kept only to be returned unmatched.
    pub fn append(&mut self, mut rows: Batch, keys: &Batch) {
        let keeps_all = self.returned.is_some();
        let mut kept = Vec::with_capacity(rows.len());
        for key in keys.iter() {
            let (row, can_match) = (self.next.len(), !has_null(key));
            kept.push(can_match || keeps_all);
            self.next.extend((can_match || keeps_all).then_some(NONE));
            match can_match.then(|| self.index.insert(key)) {
                Some((_, true)) => self.chains.push((row, row)),
                Some((chain, false)) => self.next[std::mem::replace(&mut self.chains[chain].1, row)] = row,
                None => {}
            }
        }
        rows.retain(&kept);
        self.row_bytes += rows.bytes();
        self.rows.append(rows);
        self.returned.iter_mut().for_each(|returned| returned.resize(self.next.len(), false));
    }

    pub fn first_candidate(&mut self, key: &[Datum]) -> Option<usize> {
        self.index.find(key).map(|chain| self.chains[chain].0)
    }

    pub fn candidate_after(&self, row: usize) -> Option<usize> {
        Some(self.next[row]).filter(|next| *next != NONE)
    }

    pub fn mark_returned(&mut self, row: usize) {
        self.returned.iter_mut().for_each(|returned| returned[row] = true);
    }

    /// The next rows that matched no left row, null-extended on the left.
    pub fn unmatched(&mut self, left_width: usize) -> Option<Batch> {
        let (returned, mut batch) = (self.returned.as_ref()?, Batch::default());
        while !batch.is_full() && self.unmatched_from < returned.len() {
            if !returned[self.unmatched_from] {
                batch.push(std::iter::repeat_n(Datum::Null, left_width).chain(self.rows.take_row(self.unmatched_from)));
            }
            self.unmatched_from += 1;
        }
        batch.non_empty()
    }
}
