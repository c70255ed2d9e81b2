//! Sorts an input that has the order of the leading keys already.
//!
//! The rows that tie in those keys form a group. After each batch of the input, the groups that have ended are sorted
//! together and returned. A large group spills like any other sort.

use planner::plan::Node;
use sqlstate::SqlResult;
use types::Row;

use super::limit::limit_count;
use crate::ordering::{RowOrder, SortKeys, Sorted, Sorter};
use crate::plan_ref::node_part;
use crate::spill::Meter;
use crate::{Batch, BoxOperator, Context, NextBatch, Operator, PlanRef};

pub struct IncrementalSort {
    plan: PlanRef,
    input: BoxOperator,
    keys: SortKeys,
    by_group: RowOrder,
    meter: Meter,
    /// The first rows of the group that has not ended yet.
    open_group: Batch,
    sorted: Option<Sorted>,
    /// The most rows that are still wanted; `None` until the limit has been evaluated.
    remaining: Option<usize>,
}

impl IncrementalSort {
    pub fn new(input: BoxOperator, plan: &PlanRef, meter: Meter) -> IncrementalSort {
        let keys = SortKeys::new(node_part!(plan, Node::Sort { keys, .. } => keys.as_slice()), plan.width());
        let by_group = keys.order_of_first(*node_part!(plan, Node::Sort { presorted, .. } => presorted));
        let (plan, open_group) = (plan.clone(), Batch::default());
        IncrementalSort { plan, input, keys, by_group, meter, open_group, sorted: None, remaining: None }
    }

    /// Reads until a group has ended. The result is empty at the end of the input.
    async fn sort_groups(&mut self, ctx: &Context, limit: usize) -> SqlResult<Sorted> {
        let mut sorter = Sorter::new(ctx, self.keys.order(), &self.meter).with_limit(limit);
        let mut first: Option<Row> = self.open_group.iter().next().map(<[_]>::to_vec);
        sorter.push(ctx, std::mem::take(&mut self.open_group)).await?;
        while self.open_group.is_empty()
            && let Some(batch) = self.input.next(ctx).await?
        {
            let mut batch = self.keys.extend(ctx, batch).await?;
            debug_assert!(batch.iter().is_sorted_by(|a, b| self.by_group.compare(a, b).is_le()), "the input is sorted");
            let (first, last) = (first.get_or_insert_with(|| batch.row(0).to_vec()), batch.row(batch.len() - 1));
            if self.by_group.compare(first, last).is_ne() {
                let ended = batch.partition_point(|row| self.by_group.compare(row, last).is_ne());
                self.open_group = batch.split_off(ended);
            }
            sorter.push(ctx, batch).await?;
        }
        sorter.finish(ctx, self.plan.width()).await
    }
}

impl Operator for IncrementalSort {
    fn reset(&mut self) -> bool {
        (self.open_group, self.sorted, self.remaining) = Default::default();
        self.keys.reset();
        self.input.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let remaining = match self.remaining {
                Some(remaining) => remaining,
                None => limit_count(ctx, &node_part!(self.plan, Node::Sort { limit, .. } => limit)).await?,
            };
            let mut batch = match &mut self.sorted {
                Some(sorted) => sorted.next(ctx).await?,
                None => None,
            };
            if batch.is_none() && remaining > 0 {
                self.sorted = None;
                let sorted = self.sort_groups(ctx, remaining).await?;
                batch = self.sorted.insert(sorted).next(ctx).await?;
            }
            self.remaining = Some(batch.as_ref().map_or(0, |batch| remaining - batch.len()));
            Ok(batch)
        })
    }
}
