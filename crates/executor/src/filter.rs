//! Rows for which a condition is true.

use expr::{Expr, Row};

use super::deferred_error::DeferredError;
use super::sorted_lists::Specialised;
use super::{BoxOperator, Context, Demand, NextBatch, Operator};
use catalog::SqlResult;

pub struct Filter<'p> {
    input: BoxOperator<'p>,
    condition: Specialised<'p>,
    demand: Demand,
    /// Not looked at yet.
    waiting: std::vec::IntoIter<Row>,
    error: DeferredError,
}

impl<'p> Filter<'p> {
    pub fn new(input: BoxOperator<'p>, condition: &'p Expr, demand: &Demand) -> Filter<'p> {
        let demand = demand.on(std::slice::from_ref(condition));
        let condition = Specialised::new(condition);
        Filter { input, condition, demand, waiting: Vec::new().into_iter(), error: DeferredError::default() }
    }

    async fn fill(&mut self, ctx: &Context, kept: &mut Vec<Row>) -> SqlResult<()> {
        let most = self.demand.rows();
        let condition = self.condition.get(ctx);
        loop {
            for row in self.waiting.by_ref() {
                if ctx.holds(condition, &row).await? {
                    kept.push(row);
                    if kept.len() == most {
                        break;
                    }
                }
            }
            if !kept.is_empty() {
                return Ok(());
            }
            let Some(rows) = self.input.next(ctx).await? else { return Ok(()) };
            ctx.breathe().await?;
            self.waiting = rows.into_iter();
        }
    }
}

impl Operator for Filter<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut kept = Vec::new();
            let outcome = self.fill(ctx, &mut kept).await;
            self.error.batch(kept, outcome)
        })
    }
}
