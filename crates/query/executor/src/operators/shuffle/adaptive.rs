//! Runs a join or an aggregate as a shuffle if that is possible when it starts, and otherwise on this node.

use columnar::fragment::KeyFilter;

use super::Stage;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, Scope};

pub struct Adaptive {
    /// Until the operator starts.
    stage: Option<(Stage, Scope)>,
    operator: BoxOperator,
    demand: Demand,
}

impl Adaptive {
    pub fn new(stage: Stage, local: BoxOperator, scope: &Scope, demand: &Demand) -> Adaptive {
        Adaptive { stage: Some((stage, scope.clone())), operator: local, demand: demand.clone() }
    }
}

impl Operator for Adaptive {
    /// A key filter usually leaves too few rows for a shuffle.
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.stage = None;
        self.operator.restrict(column, filter);
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        // A shuffle computes all rows before it returns the first.
        let Some((stage, scope)) = self.stage.take().filter(|_| self.demand.rows() == usize::MAX) else {
            return self.operator.next(ctx);
        };
        NextBatch::new(async move {
            if let Some(gather) = stage.open(ctx, stage.all_rows(), &scope).await? {
                self.operator = gather;
            }
            self.operator.next(ctx).await
        })
    }
}
