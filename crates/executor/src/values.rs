//! Rows of expressions.

use expr::Expr;

use super::{BATCH_ROWS, Context, NextBatch, Operator};

pub struct Values<'p> {
    rest: &'p [Vec<Expr>],
}

impl<'p> Values<'p> {
    pub fn new(rows: &'p [Vec<Expr>]) -> Values<'p> {
        Values { rest: rows }
    }
}

impl Operator for Values<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.rest.is_empty() {
                return Ok(None);
            }
            ctx.breathe().await?;
            let (now, rest) = self.rest.split_at(self.rest.len().min(BATCH_ROWS));
            self.rest = rest;
            if now.len() > 1 {
                ctx.shared.host.expect_evaluations(&mut now.iter().flatten(), 1, &ctx.eval());
            }
            let mut rows = Vec::with_capacity(now.len());
            for exprs in now {
                rows.push(ctx.compute(exprs, &[]).await?);
            }
            Ok(Some(rows))
        })
    }
}
