//! WITH RECURSIVE: `base UNION [ALL] step`, where `step` reads the output of the previous iteration.

use std::sync::Arc;

use crate::hash_key::KeySet;
use crate::scope::Opener;
use crate::spill::{Meter, Spool};
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Recursive {
    id: usize,
    step: PlanRef,
    scope: Scope,
    opener: Opener,
    demand: Demand,
    /// The current iteration; `None` at the end.
    iteration: Option<BoxOperator>,
    /// The output of the current iteration, which is the working table of the next one.
    produced: Spool,
    meter: Meter,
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
        opener: Opener,
        demand: &Demand,
    ) -> Recursive {
        let (step, scope, demand) = (plan.input(1), scope.repeating(), demand.clone());
        let meter = scope.meter(plan);
        Recursive {
            id,
            step,
            scope,
            opener,
            demand,
            iteration: Some(base),
            produced: Spool::new(&meter),
            meter,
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
                        let produced = std::mem::replace(&mut self.produced, Spool::new(&self.meter));
                        let scope = self.scope.with_rows(self.id, Arc::new(produced));
                        self.iteration = Some((self.opener)(&self.step, &scope, &self.demand)?);
                    }
                    continue;
                };
                if self.is_distinct {
                    let seen = self.seen.get_or_insert_with(|| KeySet::new(ctx, self.step.types()));
                    batch = batch.try_filter(|row| seen.insert(row))?;
                }
                if !batch.is_empty() {
                    self.produced.append(ctx, batch.clone())?;
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}

/// Reads rows that an enclosing operator has materialised.
pub struct WorkingTable {
    rows: Arc<Spool>,
    position: usize,
}

impl WorkingTable {
    pub fn new(rows: Arc<Spool>) -> WorkingTable {
        WorkingTable { rows, position: 0 }
    }
}

impl Operator for WorkingTable {
    fn next<'a>(&'a mut self, _ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move { self.rows.batch_at(&mut self.position) })
    }
}
