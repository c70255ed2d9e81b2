//! Keeps the rows for which a condition is true.

use catalog::SqlResult;
use expr::Expr;

use crate::deferred_error::DeferredError;
use crate::expressions::Predicate;
use crate::operator::BufferedInput;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

pub struct Filter {
    input: BufferedInput,
    predicate: Predicate,
    demand: Demand,
    error: DeferredError,
}

impl Filter {
    pub fn new(input: BoxOperator, condition: PlanRef<Expr>, demand: &Demand) -> Filter {
        Filter {
            input: BufferedInput::new(input),
            demand: demand.for_exprs(std::slice::from_ref(&condition)),
            predicate: Predicate::new(condition),
            error: DeferredError::default(),
        }
    }

    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        while output.is_empty()
            && let Some(rows) = self.input.rows(ctx).await?
        {
            self.predicate.select(ctx, rows, self.demand.rows(), output).await?;
        }
        Ok(())
    }
}

impl Operator for Filter {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
