//! WITH RECURSIVE: `base UNION [ALL] step`, where `step` reads the output of the previous iteration.

use std::sync::Arc;

use env::Reservation;
use expr::Row;

use super::open_for;
use crate::batch::copy_batch;
use crate::hash_key::KeySet;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Recursive {
    id: usize,
    step: PlanRef,
    scope: Scope,
    demand: Demand,
    /// The current iteration; `None` at the end.
    iteration: Option<BoxOperator>,
    /// The output of the current iteration, which is the working table of the next one.
    produced: Vec<Row>,
    /// The charges for `produced` and for the working table.
    held: [Option<Reservation>; 2],
    is_distinct: bool,
    seen: Option<KeySet>,
}

impl Recursive {
    pub fn new(
        base: BoxOperator,
        plan: &PlanRef,
        id: usize,
        is_distinct: bool,
        scope: &Scope,
        demand: &Demand,
    ) -> Recursive {
        let (step, scope, demand) = (plan.input(1), scope.clone(), demand.clone());
        Recursive {
            id,
            step,
            scope,
            demand,
            iteration: Some(base),
            produced: Vec::new(),
            held: [None, None],
            is_distinct,
            seen: None,
        }
    }
}

impl Operator for Recursive {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(iteration) = &mut self.iteration {
                ctx.yield_if_due().await?;
                let Some(mut batch) = iteration.next(ctx).await? else {
                    self.iteration = None;
                    if !self.produced.is_empty() {
                        self.held = [None, self.held[0].take()];
                        let scope = self.scope.with_rows(self.id, std::mem::take(&mut self.produced));
                        self.iteration = Some(open_for(&self.step, &scope, &self.demand)?);
                    }
                    continue;
                };
                if self.is_distinct {
                    let seen = self.seen.get_or_insert_with(|| KeySet::new(ctx, self.step.types()));
                    batch = batch.try_filter(|row| seen.insert(row))?;
                }
                if !batch.is_empty() {
                    let bytes = batch.bytes() + batch.len() * size_of::<Row>();
                    self.held[0].get_or_insert_with(|| ctx.reservation()).grow(bytes)?;
                    self.produced.extend(batch.iter().map(<[_]>::to_vec));
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}

/// Reads rows that an enclosing operator has materialised.
pub struct WorkingTable {
    rows: Arc<Vec<Row>>,
    position: usize,
}

impl WorkingTable {
    pub fn new(rows: Arc<Vec<Row>>) -> WorkingTable {
        WorkingTable { rows, position: 0 }
    }
}

impl Operator for WorkingTable {
    fn next<'a>(&'a mut self, _ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move { Ok(copy_batch(&self.rows, &mut self.position)) })
    }
}
