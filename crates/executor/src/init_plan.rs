//! Computes a value once, and runs a plan that has it as a parameter.

use super::{BoxOperator, Context, NextBatch, Operator};

pub struct InitPlan<'p> {
    slot: usize,
    value: BoxOperator<'p>,
    body: BoxOperator<'p>,
    /// With the slot filled.
    body_ctx: Option<Context>,
}

impl<'p> InitPlan<'p> {
    pub fn new(slot: usize, value: BoxOperator<'p>, body: BoxOperator<'p>) -> InitPlan<'p> {
        InitPlan { slot, value, body, body_ctx: None }
    }
}

impl Operator for InitPlan<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let ctx = match &mut self.body_ctx {
                Some(ctx) => ctx,
                none => {
                    let value = self.value.next(ctx).await?.and_then(|mut rows| rows.pop()?.pop());
                    let ctx = none.insert(ctx.clone());
                    ctx.bind(self.slot, value.expect("the plan returns one value"));
                    ctx
                }
            };
            self.body.next(ctx).await
        })
    }
}
