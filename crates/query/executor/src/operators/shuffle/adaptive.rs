//! Runs a join or an aggregate as a shuffle if that is possible when it starts, and otherwise on this node.

use columnar::KeyFilter;

use super::ShuffledPlan;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, Scope};

pub struct Adaptive {
    shuffled: ShuffledPlan,
    scope: Scope,
    /// The choice has been made for this run.
    is_decided: bool,
    operator: BoxOperator,
    demand: Demand,
}

impl Adaptive {
    pub fn new(shuffled: ShuffledPlan, local: BoxOperator, scope: &Scope, demand: &Demand) -> Adaptive {
        Adaptive { shuffled, scope: scope.clone(), is_decided: false, operator: local, demand: demand.clone() }
    }
}

impl Operator for Adaptive {
    fn reset(&mut self) -> bool {
        self.is_decided = false;
        self.operator.reset()
    }

    /// A key filter usually leaves too few rows for a shuffle.
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.is_decided = true;
        self.operator.restrict(column, filter);
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        // A shuffle computes all rows before it returns the first.
        if std::mem::replace(&mut self.is_decided, true) || self.demand.rows() < usize::MAX {
            return self.operator.next(ctx);
        }
        NextBatch::new(async move {
            if let Some(gather) = self.shuffled.open(ctx, self.shuffled.all_rows(), &self.scope).await? {
                self.operator = gather;
            }
            self.operator.next(ctx).await
        })
    }
}
