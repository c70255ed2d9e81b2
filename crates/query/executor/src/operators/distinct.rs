//! DISTINCT and DISTINCT ON: the first row of each key.
//!
//! Once the keys fill the memory, rows with new keys are divided into partitions, each of which is then read in the same way.
//! If the plan relies on the order of the input, these rows are numbered, and the first of each key are sorted back.

use columnar::KeyFilter;
use functions::Expr;
use planner::plan::Plan;
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, SqlType};

use crate::expressions::Evaluator;
use crate::ordering::{RowOrder, Sorted, Sorter, may_be_ordered};
use crate::spill::{Meter, Partition, Partitioner, WorkMemory};
use crate::{Batch, BoxOperator, Context, NextBatch, Operator, PlanRef};

pub struct Distinct {
    input: BoxOperator,
    /// The key; `None` for the whole row.
    on: Option<(PlanRef<Vec<Expr>>, Evaluator)>,
    width: usize,
    seen: KeyIndex,
    memory: Option<WorkMemory>,
    meter: Meter,
    keeps_order: bool,
    /// Rows followed by the values of `on`, and by their ordinal if the order is kept.
    overflow: Option<Box<Partitioner>>,
    overflow_rows: i64,
    /// How often the rows of `input` have been divided.
    level: u64,
    /// The inputs that follow.
    pending: Vec<Partition>,
    rest: Option<Sorted>,
}

impl Distinct {
    pub fn new(input: BoxOperator, plan: &Plan, on: Option<PlanRef<Vec<Expr>>>, meter: Meter) -> Distinct {
        let seen = KeyIndex::new(on.as_ref().map_or_else(|| plan.types(), |on| on.iter().map(Expr::ty).collect()));
        let on = on.map(|on| (on, Evaluator::for_node(&plan.node)));
        Distinct {
            keeps_order: on.is_some() || may_be_ordered(plan),
            level: 0,
            pending: Vec::new(),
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
            Some((on, _)) if self.level > 0 => Some(batch.columns(self.width..self.width + on.len())),
            Some((on, evaluator)) => Some(evaluator.batch(ctx, on, &batch).await?),
            None => None,
        };
        let key_width = self.seen.width();
        let keys = computed.as_ref().unwrap_or(&batch).iter().map(|key| &key[..key_width]);
        if let Some(overflow) = &mut self.overflow {
            for (row, key) in batch.iter().zip(keys) {
                if self.seen.find(key).is_none() {
                    self.overflow_rows += 1;
                    let parts = [row, if self.on.is_some() { key } else { &[] }, &[Datum::Int8(self.overflow_rows)]];
                    let is_complete = self.level > 0 || !self.keeps_order;
                    overflow.push(self.seen.last_encoded(), if is_complete { &parts[..1] } else { &parts })?;
                }
            }
            return Ok(Batch::default());
        }
        let flags: Vec<bool> = keys.map(|key| self.seen.insert(key).1).collect();
        batch.retain(&flags);
        if !self.memory.get_or_insert_with(|| WorkMemory::new(ctx, &self.meter)).fits(self.seen.bytes()) {
            self.overflow = Some(Box::new(Partitioner::new(ctx, &self.meter, self.level)?));
        }
        Ok(batch)
    }

    /// The next rows with new keys: those of the input, and then those of each partition, with their further columns.
    async fn next_firsts(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        loop {
            while let Some(batch) = self.input.next(ctx).await? {
                ctx.yield_if_due().await?;
                if let Some(batch) = self.new_rows(ctx, batch).await?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            self.seen.clear();
            self.memory = None;
            if let Some(overflow) = self.overflow.take() {
                self.pending.extend(overflow.finish()?);
            }
            let Some(Partition { rows, level }) = self.pending.pop() else { return Ok(None) };
            (self.input, self.level) = (Box::new(rows), level);
        }
    }

    /// Sorts `first` and all further output by their ordinal.
    async fn restore_order(&mut self, ctx: &Context, first: Batch) -> SqlResult<Sorted> {
        let mut sorter = Sorter::new(ctx, RowOrder::by_column(first.width() - 1, SqlType::INT8), &self.meter);
        sorter.push(ctx, first).await?;
        while let Some(batch) = self.next_firsts(ctx).await? {
            sorter.push(ctx, batch).await?;
        }
        sorter.finish(ctx, self.width).await
    }
}

impl Operator for Distinct {
    fn reset(&mut self) -> bool {
        self.seen.clear();
        (self.memory, self.overflow, self.overflow_rows, self.pending, self.rest) = Default::default();
        // A partition has replaced the input of a run that has spilled.
        self.level == 0 && self.input.reset()
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        if self.on.is_none() {
            self.input.restrict(column, filter);
        }
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if let Some(rest) = &mut self.rest {
                return rest.next(ctx).await;
            }
            match self.next_firsts(ctx).await? {
                Some(first) if self.keeps_order && self.level > 0 => {
                    let rest = Box::pin(self.restore_order(ctx, first)).await?;
                    self.rest.insert(rest).next(ctx).await
                }
                batch => Ok(batch),
            }
        })
    }
}
