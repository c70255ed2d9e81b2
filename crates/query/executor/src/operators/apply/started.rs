//! A run of a subquery that has begun before its outer row's turn.

use env::Reservation;
use sqlstate::SqlResult;

use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator};

/// Returns the same rows as the operator that it wraps.
pub struct StartedRun {
    rows: Batch,
    held: Reservation,
    /// `None` if `rows` are all that the consumer can need.
    rest: Option<BoxOperator>,
}

/// How many rows a run computes ahead of its consumer.
#[derive(Clone, Copy)]
pub struct Lead {
    pub rows: usize,
    /// These rows are enough to decide the subquery's value.
    pub is_final: bool,
}

impl StartedRun {
    pub async fn start(ctx: &Context, mut operator: BoxOperator, demand: Demand, lead: Lead) -> SqlResult<StartedRun> {
        let mut run = StartedRun { rows: Batch::default(), held: ctx.reservation(), rest: None };
        while run.rows.len() < lead.rows {
            let Some(batch) = operator.next(ctx).await? else { return Ok(run) };
            run.held.grow(batch.bytes())?;
            run.rows.append(batch);
        }
        demand.set(usize::MAX);
        run.rest = (!lead.is_final).then_some(operator);
        Ok(run)
    }

    pub fn is_complete(&self) -> bool {
        self.rest.is_none()
    }
}

impl Operator for StartedRun {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        match (std::mem::take(&mut self.rows).non_empty(), &mut self.rest) {
            (Some(rows), _) => NextBatch::new(std::future::ready(Ok(Some(rows)))),
            (None, Some(rest)) => rest.next(ctx),
            (None, None) => NextBatch::end(),
        }
    }
}
