//! The right input of a join, in memory.

use std::hash::BuildHasher;

use columnar::KeyFilter;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, SqlType};

use super::probe::Candidates;
use crate::hash_key::has_null;
use crate::{BATCH_ROWS, Batch, Context};

/// Ends a chain.
const NONE: usize = usize::MAX;

/// Integer keys index an array if that has at most this many slots for each row.
const SLOTS_PER_ROW_MAX: u64 = 4;

/// The memory for each row with an integer key: its entry in the list of words, and later its slots in the index.
const WORD_BYTES: usize = 48;

pub struct JoinTable {
    rows: Batch,
    row_bytes: usize,
    index: Index,
    /// By row: the next row with the same key.
    next: Vec<usize>,
    /// For RIGHT and FULL joins: whether each row has been returned.
    returned: Option<Vec<bool>>,
    /// The next row to check for having had no match.
    unmatched_from: usize,
}

/// Finds the first row with a key.
enum Index {
    /// By the number of a key: its first and its last row. A nested-loop join has one key, without columns.
    General {
        keys: KeyIndex,
        chains: Vec<(usize, usize)>,
    },
    /// The key is one [word](KeyFilter::word). The keys and their rows are listed here until [`JoinTable::finish`] converts
    /// the list to `Dense` or `Sparse`.
    Words(Vec<(i64, usize)>),
    Dense {
        min: i64,
        firsts: Vec<usize>,
    },
    Sparse(HashTable<(i64, usize)>),
}

fn hash(word: i64) -> u64 {
    FixedState::default().hash_one(word)
}

impl JoinTable {
    pub fn new(key_types: Vec<SqlType>, returns_unmatched: bool) -> JoinTable {
        let index = match key_types[..] {
            [ty] if KeyFilter::serves(ty) => Index::Words(Vec::new()),
            _ => Index::General { keys: KeyIndex::new(key_types), chains: Vec::new() },
        };
        let returned = returns_unmatched.then(Vec::new);
        JoinTable { rows: Batch::default(), row_bytes: 0, index, next: Vec::new(), returned, unmatched_from: 0 }
    }

    pub fn rows(&self) -> &Batch {
        &self.rows
    }

    pub fn into_rows(self) -> Batch {
        self.rows
    }

    pub fn bytes(&self) -> usize {
        let index = match &self.index {
            Index::General { keys, chains } => keys.bytes() + size_of_val(&chains[..]),
            _ => self.next.len() * WORD_BYTES,
        };
        self.row_bytes + index + size_of_val(&self.next[..])
    }

    /// Adds rows with their keys. A key with a NULL equals no other, so its row is kept only to be returned unmatched.
    pub fn append(&mut self, mut rows: Batch, keys: &Batch) {
        let keeps_all = self.returned.is_some();
        let mut kept = Vec::with_capacity(rows.len());
        for key in keys.iter() {
            let (row, can_match) = (self.next.len(), !has_null(key));
            kept.push(can_match || keeps_all);
            self.next.extend((can_match || keeps_all).then_some(NONE));
            match &mut self.index {
                _ if !can_match => {}
                Index::Words(words) => words.extend(KeyFilter::word(&key[0]).map(|word| (word, row))),
                Index::General { keys, chains } => match keys.insert(key) {
                    (_, true) => chains.push((row, row)),
                    (chain, false) => self.next[std::mem::replace(&mut chains[chain].1, row)] = row,
                },
                Index::Dense { .. } | Index::Sparse(_) => unreachable!("no row is added to a finished table"),
            }
        }
        rows.retain(&kept);
        self.row_bytes += rows.bytes();
        self.rows.append(rows);
        self.returned.iter_mut().for_each(|returned| returned.resize(self.next.len(), false));
    }

    /// Must be called between the last row and the first search.
    pub async fn finish(&mut self, ctx: &Context) -> SqlResult<()> {
        let Index::Words(words) = &mut self.index else { return Ok(()) };
        let words = std::mem::take(words);
        let (min, max) =
            words.iter().fold((i64::MAX, i64::MIN), |(min, max), (word, _)| (min.min(*word), max.max(*word)));
        self.index = match max.abs_diff(min) {
            range if range < SLOTS_PER_ROW_MAX * words.len() as u64 => {
                Index::Dense { min, firsts: vec![NONE; range as usize + 1] }
            }
            _ => Index::Sparse(HashTable::with_capacity(words.len())),
        };
        // Rows are prepended in reverse order, so each chain is in the order of the input.
        for chunk in words.rchunks(16 * BATCH_ROWS) {
            for (word, row) in chunk.iter().rev() {
                self.next[*row] = std::mem::replace(self.index.first_of(*word), *row);
            }
            ctx.yield_if_due().await?;
        }
        Ok(())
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

impl Candidates for JoinTable {
    #[inline]
    fn first_candidate(&mut self, key: &[Datum]) -> Option<usize> {
        match &mut self.index {
            Index::General { keys, chains } => keys.find(key).map(|chain| chains[chain].0),
            Index::Dense { min, firsts } => {
                let slot = usize::try_from(KeyFilter::word(&key[0])?.checked_sub(*min)?).ok()?;
                firsts.get(slot).copied().filter(|first| *first != NONE)
            }
            Index::Sparse(firsts) => {
                let word = KeyFilter::word(&key[0])?;
                firsts.find(hash(word), |(own, _)| *own == word).map(|(_, first)| *first)
            }
            Index::Words(_) => unreachable!("only a finished table is searched"),
        }
    }

    fn candidate_after(&self, row: usize) -> Option<usize> {
        Some(self.next[row]).filter(|next| *next != NONE)
    }

    #[inline]
    fn values(&mut self, row: usize) -> SqlResult<Option<&[Datum]>> {
        Ok(Some(self.rows.row(row)))
    }

    fn mark_returned(&mut self, row: usize) {
        self.returned.iter_mut().for_each(|returned| returned[row] = true);
    }
}

impl Index {
    /// The slot for the first row with this word.
    #[inline]
    fn first_of(&mut self, word: i64) -> &mut usize {
        match self {
            Index::Dense { min, firsts } => &mut firsts[word.abs_diff(*min) as usize],
            Index::Sparse(firsts) => {
                let entry = firsts.entry(hash(word), |(own, _)| *own == word, |(own, _)| hash(*own));
                &mut entry.or_insert((word, NONE)).into_mut().1
            }
            Index::General { .. } | Index::Words(_) => unreachable!("the index has no slots"),
        }
    }
}
