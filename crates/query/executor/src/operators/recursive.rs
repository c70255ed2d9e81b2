//! WITH RECURSIVE: `base UNION [ALL] step`, where `step` reads the output of the previous iteration.

use env::FastPath;
use sqlstate::SqlResult;

use crate::hash_key::KeySet;
use crate::kept_tables::may_reuse;
use crate::scope::{Opener, PreviousIteration, WorkingRows};
use crate::spill::{Meter, Spool};
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Recursive {
    /// Each is `None` after its end, unless it can run again.
    base: Option<BoxOperator>,
    step: Option<BoxOperator>,
    phase: Phase,
    is_reusable: bool,
    step_plan: PlanRef,
    /// The scope of the step, which reads `previous`.
    scope: Scope,
    previous: PreviousIteration,
    opener: Opener,
    demand: Demand,
    /// The output of the current iteration, which is the working table of the next one.
    produced: Spool,
    meter: Meter,
    is_distinct: bool,
    seen: Option<KeySet>,
}

#[derive(Clone, Copy)]
enum Phase {
    Base,
    Step,
    Ended,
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
        let (previous, meter) = (PreviousIteration::default(), scope.meter(plan));
        Recursive {
            base: Some(base),
            step: None,
            phase: Phase::Base,
            is_reusable: may_reuse(plan),
            step_plan: plan.input(1),
            scope: scope.repeating().with_previous_iteration(id, previous.clone()),
            previous,
            opener,
            demand: demand.clone(),
            produced: Spool::new(&meter),
            meter,
            is_distinct,
            seen: None,
        }
    }

    /// The operators of the current iteration. `None` at the end.
    fn iteration(&mut self) -> Option<&mut Option<BoxOperator>> {
        match self.phase {
            Phase::Base => Some(&mut self.base),
            Phase::Step => Some(&mut self.step),
            Phase::Ended => None,
        }
    }

    /// Ends the current iteration, whose operators release their memory.
    fn end_iteration(&mut self) {
        let is_reusable = self.is_reusable;
        if let Some(iteration) = self.iteration() {
            iteration.take_if(|operator| !(is_reusable && operator.reset()));
        }
        *self.previous.lock() = None;
        self.phase = Phase::Ended;
    }

    fn begin_step(&mut self, ctx: &Context) -> SqlResult<()> {
        *self.previous.lock() = Some(std::mem::replace(&mut self.produced, Spool::new(&self.meter)));
        if self.step.is_none() || !ctx.fast_paths().take(FastPath::ReusedSubquery) {
            self.step = Some((self.opener)(&self.step_plan, &self.scope, &self.demand)?);
        }
        self.phase = Phase::Step;
        Ok(())
    }
}

impl Operator for Recursive {
    fn reset(&mut self) -> bool {
        self.end_iteration();
        (self.phase, self.produced, self.seen) = (Phase::Base, Spool::new(&self.meter), None);
        self.is_reusable && self.base.is_some()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(Some(iteration)) = self.iteration() {
                ctx.yield_if_due().await?;
                let Some(mut batch) = iteration.next(ctx).await? else {
                    self.end_iteration();
                    if !self.produced.is_empty() {
                        self.begin_step(ctx)?;
                    }
                    continue;
                };
                if self.is_distinct {
                    let seen = self.seen.get_or_insert_with(|| KeySet::new(ctx, self.step_plan.types()));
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
    rows: WorkingRows,
    position: usize,
}

impl WorkingTable {
    pub(crate) fn new(rows: WorkingRows) -> WorkingTable {
        WorkingTable { rows, position: 0 }
    }
}

impl Operator for WorkingTable {
    fn reset(&mut self) -> bool {
        self.position = 0;
        matches!(self.rows, WorkingRows::Iterated(_))
    }

    fn next<'a>(&'a mut self, _ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::Ready(match &self.rows {
            WorkingRows::Fixed(rows) => rows.batch_at(&mut self.position),
            WorkingRows::Iterated(rows) => {
                rows.lock().as_ref().expect("an iteration is running").batch_at(&mut self.position)
            }
        })
    }
}
