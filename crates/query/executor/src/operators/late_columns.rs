//! Loads the large values that scans have left unread, a few rows at a time so that they fit into memory.

use env::FastPath;
use planner::plan::deeper;
use sqlstate::SqlResult;

use crate::intake::Intake;
use crate::large_values::{ALL, group_len, has_unread, load_late, unread_bytes};
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator};

pub struct LateColumns {
    input: BoxOperator,
    unloaded: Unloaded,
}

struct Unloaded {
    /// The rest of the input's last batch.
    rest: Batch,
    demand: Demand,
    intake: Intake,
}

impl LateColumns {
    pub fn new(input: BoxOperator, demand: &Demand) -> LateColumns {
        let unloaded = Unloaded { rest: Batch::default(), demand: demand.clone(), intake: Intake::default() };
        LateColumns { input, unloaded }
    }
}

impl Unloaded {
    async fn load_next(&mut self, ctx: &Context) -> SqlResult<Batch> {
        ctx.yield_if_due().await?;
        ctx.fast_paths().count(FastPath::UnreadValue);
        let wanted = self.rest.iter().take(self.intake.next_size(self.demand.rows(), 1.0));
        let count = group_len(wanted.map(|row| unread_bytes(row, ALL)));
        self.intake.count_taken(count);
        self.intake.count_produced(count);
        let later = self.rest.split_off(count);
        let mut rows = std::mem::replace(&mut self.rest, later).into_rows();
        load_late(ctx, &mut rows).await?;
        Ok(rows.into())
    }
}

impl Operator for LateColumns {
    fn reset(&mut self) -> bool {
        (self.unloaded.rest, self.unloaded.intake) = Default::default();
        self.input.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        let LateColumns { input, unloaded } = self;
        let next = if unloaded.rest.is_empty() { Some(deeper(move || input.next(ctx))) } else { None };
        let next = match next {
            Some(ready @ NextBatch::Ready(_)) if !ctx.has_met_large_values() => return ready,
            next => next,
        };
        NextBatch::new(async move {
            if let Some(next) = next {
                match next.await? {
                    Some(batch) if ctx.has_met_large_values() && batch.iter().any(has_unread) => unloaded.rest = batch,
                    whole => return Ok(whole),
                }
            }
            Box::pin(unloaded.load_next(ctx)).await.map(Some)
        })
    }
}
