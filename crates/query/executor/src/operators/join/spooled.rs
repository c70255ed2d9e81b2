//! A right input that neither fits into memory nor can be partitioned, because it has no keys or few different ones.
//!
//! Its rows are read from a file for each left row that has one of those keys. Most of them are candidates for that row anyway.

use std::ops::Range;

use sqlstate::SqlResult;
use types::Datum;
use types::key_index::KeyIndex;

use super::probe::Candidates;
use super::spec::JoinSpec;
use crate::batch::BATCH_BYTES;
use crate::hash_key::has_null;
use crate::spill::{LastBlock, Spool, WorkMemory};
use crate::{BATCH_ROWS, Batch, Context, Operator};

pub struct SpooledTable {
    /// Each row begins with the number of its key, or with NULL if it equals no key.
    rows: Spool,
    last_block: LastBlock,
    keys: KeyIndex,
    /// By the number of a key: the rows from its first to its last.
    extents: Vec<Range<usize>>,
    /// The number of the key that was looked up last.
    wanted: usize,
    /// For RIGHT and FULL joins: whether each row has been returned.
    returned: Vec<bool>,
    /// The next row to check for having had no match.
    unmatched_from: usize,
    memory: WorkMemory,
}

impl SpooledTable {
    /// Reads the right input, of which the rows `read` have been consumed.
    pub async fn read(
        ctx: &Context,
        spec: &JoinSpec,
        read: Batch,
        right: &mut dyn Operator,
    ) -> SqlResult<SpooledTable> {
        let mut table = SpooledTable {
            rows: Spool::new(&spec.meter),
            last_block: LastBlock::default(),
            keys: KeyIndex::new(spec.key_types()),
            extents: Vec::new(),
            wanted: 0,
            returned: Vec::new(),
            unmatched_from: 0,
            memory: WorkMemory::new(ctx, &spec.meter),
        };
        let mut read = read.into_iter();
        while let Some(batch) = read.next_batch(BATCH_ROWS) {
            table.append(ctx, spec, batch).await?;
        }
        drop(read);
        while let Some(batch) = right.next(ctx).await? {
            table.append(ctx, spec, batch).await?;
        }
        Ok(table)
    }

    async fn append(&mut self, ctx: &Context, spec: &JoinSpec, mut rows: Batch) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let keys = spec.evaluator.batch(ctx, &spec.right_keys, &rows).await?;
        for (index, key) in keys.iter().enumerate() {
            let number = if has_null(key) { Datum::Null } else { Datum::Int8(self.extend_key(key) as i64) };
            self.rows.push(ctx, std::iter::once(number).chain(rows.take_row(index)))?;
        }
        if spec.returns_unmatched() {
            self.returned.resize(self.rows.len(), false);
        }
        self.memory.require(self.keys.bytes() + size_of_val(&self.extents[..]) + self.returned.len())
    }

    /// Adds the next row to the extent of `key`, and returns the number of the key.
    fn extend_key(&mut self, key: &[Datum]) -> usize {
        let (row, (number, is_new)) = (self.rows.len(), self.keys.insert(key));
        self.extents.extend(is_new.then_some(row..row));
        self.extents[number].end = row + 1;
        number
    }

    /// The next rows that matched no left row, null-extended on the left.
    pub fn unmatched(&mut self, left_width: usize) -> SqlResult<Option<Batch>> {
        let (mut batch, mut bytes) = (Batch::default(), 0);
        while !batch.is_full() && bytes < BATCH_BYTES && self.unmatched_from < self.returned.len() {
            if !self.returned[self.unmatched_from] {
                let row = &self.rows.row_near(self.unmatched_from, &mut self.last_block)?[1..];
                bytes += row.iter().map(Datum::heap_bytes).sum::<usize>();
                batch.push(std::iter::repeat_n(Datum::Null, left_width).chain(row.iter().cloned()));
            }
            self.unmatched_from += 1;
        }
        Ok(batch.non_empty())
    }
}

impl Candidates for SpooledTable {
    fn first_candidate(&mut self, key: &[Datum]) -> Option<usize> {
        self.wanted = self.keys.find(key)?;
        Some(self.extents[self.wanted].start)
    }

    fn candidate_after(&self, row: usize) -> Option<usize> {
        Some(row + 1).filter(|next| *next < self.extents[self.wanted].end)
    }

    fn values(&mut self, row: usize) -> SqlResult<Option<&[Datum]>> {
        Ok(match self.rows.row_near(row, &mut self.last_block)? {
            [Datum::Int8(number), values @ ..] if *number as usize == self.wanted => Some(values),
            _ => None,
        })
    }

    fn mark_returned(&mut self, row: usize) {
        if let Some(is_returned) = self.returned.get_mut(row) {
            *is_returned = true;
        }
    }
}
