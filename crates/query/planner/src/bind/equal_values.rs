//! Expressions that PostgreSQL tells apart in GROUP BY, DISTINCT and ORDER BY, although their values are equal.
//!
//! Earlier releases bound a value and its cast to the base type to the same expression, and took a column of USING from the left
//! side even if only that had a domain. They therefore accept `SELECT x … GROUP BY x::int`, and such queries must keep working.
//! An exact match always comes first.

use std::collections::BTreeMap;

use functions::Expr;

use crate::plan::expression::{is_volatile, map_columns};
use crate::plan::failure::remove_neutral_cast;

#[derive(Default)]
pub(super) struct EqualValues {
    /// The left column of an inner join, for each right one that has the same base type and has become the column of USING.
    left_columns: BTreeMap<usize, usize>,
}

impl EqualValues {
    pub fn add_joined(&mut self, left: &Expr, right: &Expr) {
        if let (Expr::Column { index: left, .. }, Expr::Column { index: right, .. }) =
            (self.as_in_earlier_release(left), right)
        {
            self.left_columns.insert(*right, left);
        }
    }

    pub fn matches(&self, a: &Expr, b: &Expr) -> bool {
        !is_volatile(a) && self.as_in_earlier_release(a).same_as(&self.as_in_earlier_release(b))
    }

    pub fn as_in_earlier_release(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        expr.walk_mut(&mut remove_neutral_cast);
        map_columns(&mut expr, &mut |id| self.left_columns.get(&id).copied().unwrap_or(id));
        expr
    }
}
