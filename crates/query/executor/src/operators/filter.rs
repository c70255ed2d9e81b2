//! Keeps the rows for which a condition is true.

use columnar::KeyFilter;
use functions::Expr;

use crate::deferred_error::DeferredError;
use crate::expressions::Predicate;
use crate::operator::BufferedInput;
use crate::stepping::Step;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

pub struct Filter {
    input: BufferedInput,
    predicate: Predicate,
    condition: PlanRef<Expr>,
    /// The terms without columns are known to hold.
    has_started: bool,
    /// The condition may include a policy, all terms of which are tested for each row.
    is_protected: bool,
    demand: Demand,
    step: Step,
    error: DeferredError,
}

impl Filter {
    pub fn new(input: BoxOperator, condition: PlanRef<Expr>, demand: &Demand, step: Step) -> Filter {
        Filter {
            input: BufferedInput::new(input),
            demand: demand.for_exprs(std::slice::from_ref(&condition)),
            step,
            is_protected: false,
            predicate: Predicate::new(condition.clone()),
            condition,
            has_started: false,
            error: DeferredError::default(),
        }
    }

    pub fn protecting(self, is_protected: bool) -> Filter {
        Filter { is_protected, ..self }
    }
}

impl Operator for Filter {
    fn reset(&mut self) -> bool {
        self.has_started = false;
        self.predicate.reset();
        self.error.raise().is_ok() && self.input.reset()
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.input.restrict(column, filter);
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            if !self.has_started {
                if !ctx.passes_one_time_conditions(&self.condition).await? {
                    return Ok(None);
                }
                self.has_started = true;
                if !self.is_protected && self.predicate.has_changing_one_time_terms() {
                    self.predicate.drop_one_time_terms();
                }
            }
            while let Some(mut batch) = self.input.next(ctx, self.demand.rows().min(self.step.rows())).await? {
                let outcome = self.predicate.retain(ctx, &mut batch).await;
                if let Some(batch) = self.error.batch(batch, outcome)? {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
