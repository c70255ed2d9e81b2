//! The parameters through which the inner side of a join sees the outer row.
//!
//! To the inner side, `o.customer_id = c.id` is `o.customer_id = $n`: a comparison with a value that is not known yet, for
//! which indexes and estimates need no code of their own. The search numbers these parameters beyond all real slots. Only
//! those of the chosen plan get a slot, or become columns again in a lookup join.

use functions::Expr;

use crate::plan::failure::{can_fail_by_row, is_leakproof};

const FIRST: usize = usize::MAX / 2;

/// The parameter for the value of an outer column.
pub fn of_column(id: usize) -> usize {
    FIRST + 2 * id
}

/// The parameter for the value of a class of equal columns, whichever of them the outer side has.
pub fn of_class(number: usize) -> usize {
    FIRST + 2 * number + 1
}

/// Whether an expression has a parameter of the search.
pub fn is_parameterised(expr: &Expr) -> bool {
    expr.any(&mut |node| matches!(node, Expr::Param { index, .. } if *index >= FIRST))
}

/// Replaces the outer columns of a condition by parameters, and adds these to `bindings`.
pub fn parameterise(condition: &Expr, is_outer: impl Fn(usize) -> bool, bindings: &mut Vec<(usize, Expr)>) -> Expr {
    let mut condition = condition.clone();
    condition.walk_mut(&mut |node| {
        if let Expr::Column { index, ty } = *node
            && is_outer(index)
        {
            let index = of_column(index);
            let column = std::mem::replace(node, Expr::Param { index, ty });
            if !bindings.iter().any(|(known, _)| *known == index) {
                bindings.push((index, column));
            }
        }
    });
    condition
}

/// Whether a condition may run below an operator that discards rows: no row can make it fail.
pub fn may_see_more_rows(condition: &Expr) -> bool {
    is_leakproof(condition) || !can_fail_by_row(condition)
}
