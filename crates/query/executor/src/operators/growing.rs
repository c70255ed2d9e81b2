//! The input of an operator that streams, but cannot tell how many rows it needs for each row that it returns.
//!
//! The first demand is for the groups that the consumer wants, and for one row that ends the last. Each further one is twice
//! as large. So the requests grow with the logarithm of the rows that are needed, and at most half of the rows read are surplus.

use columnar::KeyFilter;
use sqlstate::SqlResult;

use crate::scope::Opener;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

/// An estimate of larger groups is not trusted.
const GROUP_ROWS_MAX: usize = 8;

struct Growing {
    input: BoxOperator,
    of_consumer: Demand,
    on_input: Demand,
    rows: usize,
    output_rows: usize,
    group_rows: usize,
}

/// Opens the input of `plan`. A consumer that wants `output_rows` is expected to need all of it, which is then read in bulk.
pub fn open(
    plan: &PlanRef,
    scope: &Scope,
    opener: Opener,
    demand: &Demand,
    output_rows: usize,
) -> SqlResult<BoxOperator> {
    let input = &plan.input(0);
    if demand.is_always_all() {
        return opener(input, scope, demand);
    }
    let estimate = (input.rows / plan.rows.max(1.0)).ceil() as usize;
    let group_rows = if estimate > 1 && input.is_repeatable() { estimate.min(GROUP_ROWS_MAX) } else { 1 };
    let on_input = Demand::adjustable();
    let input = opener(input, scope, &on_input)?;
    Ok(Box::new(Growing { input, of_consumer: demand.clone(), on_input, rows: 0, output_rows, group_rows }))
}

impl Operator for Growing {
    fn reset(&mut self) -> bool {
        self.rows = 0;
        self.on_input.set(usize::MAX);
        self.input.reset()
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.input.restrict(column, filter);
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        self.rows = match self.of_consumer.rows() {
            wanted if wanted >= self.output_rows => usize::MAX,
            wanted => self.rows.saturating_mul(2).max(wanted.saturating_mul(self.group_rows).saturating_add(1)),
        };
        self.on_input.set(self.rows);
        self.input.next(ctx)
    }
}
