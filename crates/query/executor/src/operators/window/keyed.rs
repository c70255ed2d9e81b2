//! The input of one window function, with the values of its keys and in their order.

use functions::SortKey;
use sqlstate::SqlResult;

use crate::ordering::{RowOrder, SortKeys, Sorted, Sorter};
use crate::spill::Meter;
use crate::{BoxOperator, Context, NextBatch, Operator, PlanRef};

/// Appends the keys that are not columns to each row.
pub struct Keyed {
    /// `None` after it was sorted, unless it can run again.
    input: Option<BoxOperator>,
    keys: SortKeys,
    /// The number of leading keys that are those of PARTITION BY.
    partition_keys: usize,
    /// The columns of the input.
    pub width: usize,
    options: Options,
    sorted: Option<Sorted>,
}

pub struct Options {
    pub must_sort: bool,
    /// See [`may_reset`](crate::may_reset).
    pub may_reset: bool,
    pub meter: Meter,
}

impl Keyed {
    pub fn new(input: BoxOperator, width: usize, keys: Vec<SortKey>, partition_keys: usize, options: Options) -> Keyed {
        let keys = SortKeys::new(PlanRef::new(keys).map(|keys| keys.as_slice()), width);
        Keyed { input: Some(input), keys, partition_keys, width, options, sorted: None }
    }

    /// Rows are equal in this order if they are in the same partition.
    pub fn by_partition(&self) -> RowOrder {
        self.keys.order_of(0..self.partition_keys)
    }

    /// Rows of one partition are equal in this order if they are peers.
    pub fn by_order(&self) -> RowOrder {
        self.keys.order_of(self.partition_keys..self.keys.positions().len())
    }

    /// The column of the first ORDER BY key.
    pub fn first_order_key(&self) -> Option<usize> {
        self.keys.positions().get(self.partition_keys).copied()
    }

    async fn sort(&mut self, ctx: &Context) -> SqlResult<Sorted> {
        let mut sorter = Sorter::new(ctx, self.keys.order(), &self.options.meter);
        let input = self.input.as_mut().expect("the input has not been sorted");
        while let Some(batch) = input.next(ctx).await? {
            sorter.push(ctx, self.keys.extend(ctx, batch).await?).await?;
        }
        // Either way the input releases its memory.
        self.input.take_if(|input| !(self.options.may_reset && input.reset()));
        let width = self.keys.positions().iter().fold(self.width, |width, position| width.max(position + 1));
        sorter.finish(ctx, width).await
    }
}

impl Operator for Keyed {
    fn reset(&mut self) -> bool {
        self.sorted = None;
        self.keys.reset();
        self.options.may_reset && self.input.as_mut().is_some_and(|input| input.reset())
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.options.must_sort && self.sorted.is_none() {
                self.sorted = Some(Box::pin(self.sort(ctx)).await?);
            }
            if let Some(sorted) = &mut self.sorted {
                return sorted.next(ctx).await;
            }
            let input = self.input.as_mut().expect("the input is not sorted");
            let Some(batch) = input.next(ctx).await? else { return Ok(None) };
            self.keys.extend(ctx, batch).await.map(Some)
        })
    }
}
