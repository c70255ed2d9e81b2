//! Computes a value once, and runs a plan that has it as a parameter.

use crate::{BoxOperator, Context, NextBatch, Operator};

pub struct InitPlan {
    slot: usize,
    value: BoxOperator,
    body: BoxOperator,
    /// The context with the slot filled.
    body_ctx: Option<Context>,
}

impl InitPlan {
    pub fn new(slot: usize, value: BoxOperator, body: BoxOperator) -> InitPlan {
        InitPlan { slot, value, body, body_ctx: None }
    }
}

impl Operator for InitPlan {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let ctx = match &mut self.body_ctx {
                Some(ctx) => ctx,
                none => {
                    let batch = self.value.next(ctx).await?.expect("the plan returns one row");
                    let ctx = none.insert(ctx.clone());
                    ctx.bind(self.slot, batch.row(0)[0].clone());
                    ctx
                }
            };
            self.body.next(ctx).await
        })
    }
}
