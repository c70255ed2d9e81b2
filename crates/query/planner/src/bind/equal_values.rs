//! Expressions that PostgreSQL tells apart in GROUP BY, DISTINCT and ORDER BY, although their values are equal.
//!
//! Released programs rely on queries such as `SELECT x … GROUP BY x::int`. If no expression matches exactly, a value therefore
//! matches its cast to the base type, and the right column of an inner join's USING matches the left one.

use std::collections::BTreeMap;

use functions::Expr;

use crate::plan::expression::is_volatile;
use crate::plan::failure::remove_neutral_cast;

#[derive(Default)]
pub(super) struct EqualValues {
    /// The left column of an inner join, for each right one that has the same base type and has become the column of USING.
    left_columns: BTreeMap<usize, usize>,
}

impl EqualValues {
    pub fn add_joined(&mut self, left: &Expr, right: &Expr) {
        let (a, b) = (left.ty().collation, right.ty().collation);
        if let (Expr::Column { index: left, .. }, Expr::Column { index: right, .. }) = (self.normalised(left), right)
            && (a == b || a.is_deterministic() && b.is_deterministic())
        {
            self.left_columns.insert(*right, left);
        }
    }

    pub fn matches(&self, a: &Expr, b: &Expr) -> bool {
        !is_volatile(a) && self.normalised(a).same_as(&self.normalised(b))
    }

    pub fn normalised(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        expr.walk_mut(&mut remove_neutral_cast);
        // A larger expression may tell equal values apart, as a cast to text does with 1.0 and 1.00.
        let is_column = matches!(expr, Expr::Column { .. });
        expr.walk_mut(&mut |part| {
            if let Expr::Column { index, ty } = part
                && (is_column || ty.capabilities().exact)
            {
                *index = self.left_columns.get(&*index).copied().unwrap_or(*index);
            }
        });
        expr
    }
}
