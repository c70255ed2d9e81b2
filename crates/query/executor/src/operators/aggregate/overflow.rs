//! The input rows that a full hash table of groups leaves for later.

use sqlstate::SqlResult;
use types::{Datum, SqlType};

use crate::ordering::{RowOrder, Sorter};
use crate::spill::{Meter, Partition, Partitioner};
use crate::{Batch, BoxOperator, Context};

/// The columns of a spilled row: those of the input, followed by the keys unless they are among them.
#[derive(Clone, Copy)]
pub struct SpilledColumns {
    pub input: usize,
    pub keys: usize,
}

pub struct Overflow {
    columns: SpilledColumns,
    /// The rows of groups that are not in the table.
    partitioner: Partitioner,
    /// The rows of suspended groups, followed by the number of their group.
    sorter: Sorter,
    unsorted: Batch,
}

impl Overflow {
    /// For an input that has been divided `level` times.
    pub fn new(ctx: &Context, meter: &Meter, columns: SpilledColumns, level: u64) -> SqlResult<Overflow> {
        Ok(Overflow {
            columns,
            partitioner: Partitioner::new(ctx, meter, level)?,
            sorter: Sorter::new(ctx, RowOrder::by_column(columns.input + columns.keys, SqlType::INT8), meter),
            unsorted: Batch::default(),
        })
    }

    pub fn add_to_new_group(&mut self, encoded_key: &[u8], row: &[Datum], key: &[Datum]) -> SqlResult<()> {
        self.partitioner.push(encoded_key, &[&row[..self.columns.input], &key[..self.columns.keys]])
    }

    pub fn add_to_suspended_group(&mut self, group: usize, row: &[Datum], key: &[Datum]) {
        let number = [Datum::Int8(group as i64)];
        self.unsorted.push_parts(&[&row[..self.columns.input], &key[..self.columns.keys], &number]);
    }

    /// Must be called after each batch.
    pub async fn end_batch(&mut self, ctx: &Context) -> SqlResult<()> {
        match std::mem::take(&mut self.unsorted).non_empty() {
            Some(rows) => self.sorter.push(ctx, rows).await,
            None => Ok(()),
        }
    }

    /// Appends the partitions to `pending`. Returns the rows of suspended groups, group after group.
    pub async fn finish(self, ctx: &Context, pending: &mut Vec<Partition>) -> SqlResult<BoxOperator> {
        pending.extend(self.partitioner.finish()?);
        Ok(Box::new(self.sorter.finish(ctx, self.columns.input + self.columns.keys).await?))
    }
}
