//! DISTINCT and DISTINCT ON: the first row of each key, in input order.
//!
//! Once the keys fill the memory, rows with new keys are numbered and sorted by key. The first of each key are then sorted
//! back into their order.

use catalog::SqlResult;
use expr::fragment::KeyFilter;
use expr::key_index::KeyIndex;
use expr::{Datum, Expr, SqlType};
use planner::plan::Plan;

use crate::expressions::Evaluator;
use crate::ordering::{RowOrder, Sorted, Sorter};
use crate::spill::{Meter, WorkMemory};
use crate::{Batch, BoxOperator, Context, NextBatch, Operator, PlanRef};

pub struct Distinct {
    input: BoxOperator,
    /// The key; `None` for the whole row.
    on: Option<(PlanRef<Vec<Expr>>, Evaluator)>,
    width: usize,
    seen: KeyIndex,
    memory: Option<WorkMemory>,
    meter: Meter,
    /// Rows followed by their ordinal and their encoded key.
    overflow: Option<Box<Sorter>>,
    overflow_rows: i64,
    rest: Option<Sorted>,
}

impl Distinct {
    pub fn new(input: BoxOperator, plan: &Plan, on: Option<PlanRef<Vec<Expr>>>, meter: Meter) -> Distinct {
        let seen = KeyIndex::new(on.as_ref().map_or_else(|| plan.types(), |on| on.iter().map(Expr::ty).collect()));
        let on = on.map(|on| (on, Evaluator::for_node(&plan.node)));
        Distinct {
            input,
            on,
            width: plan.width(),
            seen,
            memory: None,
            meter,
            overflow: None,
            overflow_rows: 0,
            rest: None,
        }
    }

    async fn new_rows(&mut self, ctx: &Context, mut batch: Batch) -> SqlResult<Batch> {
        let computed = match &self.on {
            Some((on, evaluator)) => Some(evaluator.batch(ctx, on, &batch).await?),
            None => None,
        };
        let keys = computed.as_ref().unwrap_or(&batch);
        if let Some(overflow) = &mut self.overflow {
            let mut unseen = Batch::default();
            for (row, key) in batch.iter().zip(keys.iter()) {
                if self.seen.find(key).is_none() {
                    self.overflow_rows += 1;
                    unseen.push_parts(&[row, &[Datum::Int8(self.overflow_rows), self.seen.last_key()]]);
                }
            }
            return overflow.push(ctx, unseen).await.map(|()| Batch::default());
        }
        let flags: Vec<bool> = keys.iter().map(|key| self.seen.insert(key).1).collect();
        batch.retain(&flags);
        if !self.memory.get_or_insert_with(|| WorkMemory::new(ctx, &self.meter)).fits(self.seen.bytes()) {
            let order = RowOrder::by_column(self.width + 1, SqlType::BYTEA);
            self.overflow = Some(Box::new(Sorter::new(ctx, order, &self.meter)));
        }
        Ok(batch)
    }

    async fn first_of_each(&mut self, ctx: &Context, overflow: Sorter) -> SqlResult<Sorted> {
        self.seen.clear();
        self.memory = None;
        let (width, mut by_key) = (self.width, overflow.finish(ctx, self.width + 2).await?);
        let mut firsts = Sorter::new(ctx, RowOrder::by_column(width, SqlType::INT8), &self.meter);
        let mut previous = Datum::Null;
        while let Some(batch) = by_key.next(ctx).await? {
            let is_first = |row: &[Datum]| {
                let before = std::mem::replace(&mut previous, row[width + 1].clone());
                SqlResult::Ok(!expr::same_group(&before, &previous, SqlType::BYTEA))
            };
            firsts.push(ctx, batch.try_filter(is_first)?).await?;
        }
        firsts.finish(ctx, width).await
    }
}

impl Operator for Distinct {
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        if self.on.is_none() {
            self.input.restrict(column, filter);
        }
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(batch) = self.input.next(ctx).await? {
                ctx.yield_if_due().await?;
                if let Some(batch) = self.new_rows(ctx, batch).await?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            if let Some(overflow) = self.overflow.take() {
                self.rest = Some(Box::pin(self.first_of_each(ctx, *overflow)).await?);
            }
            match &mut self.rest {
                Some(rest) => rest.next(ctx).await,
                None => Ok(None),
            }
        })
    }
}
