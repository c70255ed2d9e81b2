//! Puts the values of sort keys into rows. A key that is not a column is computed, and appended to the row.

use std::ops::Range;

use functions::{Expr, SortKey};
use sqlstate::SqlResult;

use super::RowOrder;
use crate::expressions::{Evaluator, Specialised};
use crate::{Batch, Context, PlanRef};

pub struct SortKeys {
    keys: Specialised<SortKey>,
    positions: Vec<usize>,
    evaluator: Evaluator,
}

impl SortKeys {
    /// For rows of `width` columns.
    pub fn new(keys: PlanRef<[SortKey]>, width: usize) -> SortKeys {
        let mut computed = 0;
        let position = |key: &SortKey| match key.expr {
            Expr::Column { index, .. } => index,
            _ => {
                computed += 1;
                width + computed - 1
            }
        };
        let positions = keys.iter().map(position).collect();
        let evaluator = Evaluator::for_exprs(keys.iter().map(|key| &key.expr));
        SortKeys { keys: Specialised::new(keys), positions, evaluator }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) {
        self.keys.reset();
    }

    /// The order of the rows that [`SortKeys::extend`] returns.
    pub fn order(&self) -> RowOrder {
        self.order_of_first(self.keys.len())
    }

    pub fn order_of_first(&self, count: usize) -> RowOrder {
        self.order_of(0..count)
    }

    /// The order by some of the keys.
    pub fn order_of(&self, keys: Range<usize>) -> RowOrder {
        RowOrder::at(self.keys[keys.clone()].iter().zip(self.positions[keys].iter().copied()))
    }

    /// The column of each key.
    pub fn positions(&self) -> &[usize] {
        &self.positions
    }

    pub async fn extend(&mut self, ctx: &Context, rows: Batch) -> SqlResult<Batch> {
        if self.keys.iter().all(|key| matches!(key.expr, Expr::Column { .. })) {
            return Ok(rows);
        }
        self.keys.prepare(ctx, rows.len());
        let computed: Vec<&Expr> =
            self.keys.iter().map(|key| &key.expr).filter(|key| !matches!(key, Expr::Column { .. })).collect();
        let values = self.evaluator.batch(ctx, &computed, &rows).await?;
        Ok(rows.zip(values))
    }
}
