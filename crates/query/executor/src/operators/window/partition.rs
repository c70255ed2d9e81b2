//! One partition of a window at a time, with its peer groups. Rows are identified by their position in it.

use std::ops::Range;

use sqlstate::SqlResult;
use types::Datum;

use super::keyed::Keyed;
use crate::ordering::RowOrder;
use crate::spill::{Meter, Spool, SpooledRow};
use crate::{Batch, Context, Operator};

pub struct Partition {
    /// The last batch of the input, and its first row that is in no partition yet.
    batch: Batch,
    unread: usize,
    by_partition: RowOrder,
    by_order: RowOrder,
    first_order_key: Option<usize>,
    /// The input rows, each followed by the number of its peer group.
    rows: Spool,
    /// The first row of each peer group.
    group_starts: Spool,
    is_complete: bool,
}

impl Partition {
    pub fn new(input: &Keyed, meter: &Meter) -> Partition {
        Partition {
            batch: Batch::default(),
            unread: 0,
            by_partition: input.by_partition(),
            by_order: input.by_order(),
            first_order_key: input.first_order_key(),
            rows: Spool::new(meter),
            group_starts: Spool::new(meter),
            is_complete: false,
        }
    }

    /// See [`Operator::reset`].
    pub fn reset(&mut self) {
        (self.batch, self.unread) = (Batch::default(), 0);
        self.clear();
    }

    /// Moves on to the next partition.
    pub fn clear(&mut self) {
        self.rows.clear();
        self.group_starts.clear();
        self.is_complete = false;
    }

    /// Whether the last row has been read. Until then, all other methods describe the rows so far.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Whether [`Partition::extend`] would read another batch.
    pub fn needs_input(&self) -> bool {
        self.unread == self.batch.len()
    }

    /// Adds the partition's rows from one batch of `input`, which is sorted by its keys.
    pub async fn extend(&mut self, ctx: &Context, input: &mut dyn Operator) -> SqlResult<()> {
        if self.needs_input() {
            ctx.yield_if_due().await?;
            (self.batch, self.unread) = (input.next(ctx).await?.unwrap_or_default(), 0);
        }
        while self.unread < self.batch.len() {
            let row = self.batch.row(self.unread);
            let starts_group = match self.len().checked_sub(1).map(|last| self.rows.row(last)).transpose()? {
                Some(last) if self.by_partition.compare(&last, row).is_ne() => break,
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
        self.is_complete = self.batch.is_empty() || self.unread < self.batch.len();
        if self.needs_input() {
            // Free the consumed batch: no budget covers it, and a statement has one for each window function.
            (self.batch, self.unread) = (Batch::default(), 0);
        }
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn row(&self, row: usize) -> SqlResult<SpooledRow<'_>> {
        self.rows.row(row)
    }

    /// The value of the first ORDER BY key.
    pub fn order_key(&self, row: usize) -> SqlResult<Datum> {
        Ok(self.row(row)?[self.first_order_key.expect("the window has an ORDER BY")].clone())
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
