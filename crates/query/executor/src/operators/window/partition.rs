//! One partition of a window at a time, with its peer groups. Rows are identified by their position in it.

use std::ops::Range;

use functions::SortKey;
use sqlstate::SqlResult;
use types::Datum;

use crate::ordering::RowOrder;
use crate::spill::{Meter, Spool, SpooledRow};
use crate::{Batch, Context, Operator};

pub struct Partition {
    /// The last batch of the input, and its first row that is in no partition yet.
    batch: Batch,
    unread: usize,
    by_partition: RowOrder,
    by_order: RowOrder,
    first_order_key: usize,
    /// The input rows, each followed by the number of its peer group.
    rows: Spool,
    /// The first row of each peer group.
    group_starts: Spool,
}

impl Partition {
    /// The first `partition_keys` of `keys` are those of PARTITION BY. Their values follow `width` columns.
    pub fn new(keys: &[SortKey], partition_keys: usize, width: usize, meter: &Meter) -> Partition {
        let first_order_key = width + partition_keys;
        Partition {
            batch: Batch::default(),
            unread: 0,
            by_partition: RowOrder::at(keys[..partition_keys].iter().zip(width..)),
            by_order: RowOrder::at(keys[partition_keys..].iter().zip(first_order_key..)),
            first_order_key,
            rows: Spool::new(meter),
            group_starts: Spool::new(meter),
        }
    }

    /// Moves on to the next partition, which is empty at the end. The rows of `input` are sorted by their keys.
    pub async fn read_next(&mut self, ctx: &Context, input: &mut dyn Operator) -> SqlResult<()> {
        self.rows.clear();
        self.group_starts.clear();
        loop {
            if self.unread == self.batch.len() {
                ctx.yield_if_due().await?;
                let Some(batch) = input.next(ctx).await? else { return Ok(()) };
                (self.batch, self.unread) = (batch, 0);
            }
            let row = self.batch.row(self.unread);
            let starts_group = match self.len().checked_sub(1).map(|last| self.rows.row(last)).transpose()? {
                Some(last) if self.by_partition.compare(&last, row).is_ne() => return Ok(()),
                Some(last) => self.by_order.compare(&last, row).is_ne(),
                None => true,
            };
            if starts_group {
                self.group_starts.push(ctx, [Datum::Int8(self.rows.len() as i64)])?;
            }
            let group = Datum::Int8(self.group_starts.len() as i64 - 1);
            self.rows.push(ctx, self.batch.take_row(self.unread).chain([group]))?;
            self.unread += 1;
        }
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn row(&self, row: usize) -> SqlResult<SpooledRow<'_>> {
        self.rows.row(row)
    }

    /// The value of the first ORDER BY key.
    pub fn order_key(&self, row: usize) -> SqlResult<Datum> {
        Ok(self.row(row)?[self.first_order_key].clone())
    }

    pub fn group_count(&self) -> usize {
        self.group_starts.len()
    }

    /// The number of the row's peer group, from 0.
    pub fn group(&self, row: usize) -> SqlResult<usize> {
        self.row(row).map(|row| last_number(&row))
    }

    /// The first row of a peer group. The group after the last begins at the end.
    pub fn group_start(&self, group: usize) -> SqlResult<usize> {
        if group == self.group_count() {
            Ok(self.len())
        } else {
            self.group_starts.row(group).map(|row| last_number(&row))
        }
    }

    pub fn peers(&self, row: usize) -> SqlResult<Range<usize>> {
        let group = self.group(row)?;
        Ok(self.group_start(group)?..self.group_start(group + 1)?)
    }
}

fn last_number(row: &[Datum]) -> usize {
    match row.last() {
        Some(Datum::Int8(number)) => *number as usize,
        _ => unreachable!("the row ends with a number"),
    }
}
