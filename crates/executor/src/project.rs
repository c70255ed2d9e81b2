//! Other columns, computed from the input's.

use expr::{Expr, Row};

use super::deferred_error::DeferredError;
use super::demand::Pieces;
use super::sorted_lists::Specialised;
use super::{BoxOperator, Context, Demand, NextBatch, Operator};
use catalog::SqlResult;

pub struct Project<'p> {
    input: Pieces<'p>,
    exprs: Vec<Specialised<'p>>,
    demand: Demand,
    error: DeferredError,
}

impl<'p> Project<'p> {
    pub fn new(input: BoxOperator<'p>, exprs: &'p [Expr], demand: &Demand) -> Project<'p> {
        let demand = demand.on(exprs);
        let exprs = exprs.iter().map(Specialised::new).collect();
        Project { input: Pieces::new(input), exprs, demand, error: DeferredError::default() }
    }

    /// Appends the output of each row to `out`, up to the first row for which that fails.
    async fn project(&mut self, ctx: &Context, rows: Vec<Row>, out: &mut Vec<Row>) -> SqlResult<()> {
        let exprs: Vec<&Expr> = self.exprs.iter_mut().map(|expr| expr.get(ctx)).collect();
        if rows.len() > 1 {
            ctx.shared.host.expect_evaluations(&mut exprs.iter().copied(), rows.len(), &ctx.eval());
        }
        for row in rows {
            let mut projected = Vec::with_capacity(exprs.len());
            for expr in &exprs {
                projected.push(ctx.value(expr, &row).await?);
            }
            out.push(projected);
        }
        Ok(())
    }
}

impl Operator for Project<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let Some(rows) = self.input.next(ctx, self.demand.rows()).await? else { return Ok(None) };
            ctx.breathe().await?;
            let mut out = Vec::with_capacity(rows.len());
            let outcome = self.project(ctx, rows, &mut out).await;
            self.error.batch(out, outcome)
        })
    }
}
