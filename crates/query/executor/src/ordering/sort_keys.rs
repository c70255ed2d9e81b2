//! Puts the values of sort keys into rows. A key that is not a column is computed, and appended to the row.

use functions::{Expr, SortKey};
use sqlstate::SqlResult;

use super::RowOrder;
use crate::expressions::Evaluator;
use crate::{Batch, Context, PlanRef};

pub struct SortKeys {
    keys: PlanRef<[SortKey]>,
    positions: Vec<usize>,
    computed: Vec<PlanRef<Expr>>,
    evaluator: Evaluator,
}

impl SortKeys {
    /// For rows of `width` columns.
    pub fn new(keys: PlanRef<[SortKey]>, width: usize) -> SortKeys {
        let mut computed = Vec::new();
        let position = |key: PlanRef<SortKey>| match key.expr {
            Expr::Column { index, .. } => index,
            _ => {
                computed.push(key.map(|key| &key.expr));
                width + computed.len() - 1
            }
        };
        let positions = keys.each().map(position).collect();
        SortKeys { evaluator: Evaluator::for_exprs(keys.iter().map(|key| &key.expr)), keys, positions, computed }
    }

    /// The order of the rows that [`SortKeys::extend`] returns.
    pub fn order(&self) -> RowOrder {
        self.order_of_first(self.keys.len())
    }

    pub fn order_of_first(&self, count: usize) -> RowOrder {
        RowOrder::at(self.keys[..count].iter().zip(self.positions.iter().copied()))
    }

    pub async fn extend(&self, ctx: &Context, rows: Batch) -> SqlResult<Batch> {
        let values = self.evaluator.batch(ctx, &self.computed, &rows).await?;
        Ok(rows.zip(values))
    }
}
