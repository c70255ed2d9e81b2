//! Helpers for adding operators to a plan and for replacing placeholder columns.

mod apply;

use functions::Expr;
use types::SqlType;

pub(super) use self::apply::{Applied, apply_filter_subqueries, apply_subqueries, has_subquery};
use crate::plan::Field;

/// The direct operands of an expression.
pub(super) fn children(expr: &mut Expr) -> Vec<&mut Expr> {
    let mut children = Vec::new();
    expr.for_each_child_mut(&mut |child| children.push(child));
    children
}

/// Replaces each column for which `map` returns an expression.
pub(super) fn substitute(expr: &mut Expr, map: &mut dyn FnMut(usize) -> Option<Expr>) {
    substitute_typed(expr, &mut |index, _| map(index));
}

/// Like [`substitute`], but `map` also gets the column's type.
pub(super) fn substitute_typed(expr: &mut Expr, map: &mut dyn FnMut(usize, SqlType) -> Option<Expr>) {
    expr.walk_mut(&mut |node| {
        if let Expr::Column { index, ty } = *node
            && let Some(replacement) = map(index, ty)
        {
            *node = replacement;
        }
    });
}

/// Whether `test` holds for any column or placeholder.
pub(super) fn any_column(expr: &Expr, test: &mut dyn FnMut(usize) -> bool) -> bool {
    expr.any(&mut |part| matches!(part, Expr::Column { index, .. } if test(*index)))
}

/// A computed output column.
pub(super) fn new_field(name: &str, ty: SqlType) -> Field {
    Field { name: name.to_owned(), ty, origin: None }
}
