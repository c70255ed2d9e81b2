//! The immutable parts of an expression that read only parameters, such as `$1::bigint[]`, are computed once and not for each row.

use functions::{Expr, Volatility};
use planner::plan::deeper;
use planner::plan::expression::{constant, reads_settings};
use types::Datum;

use crate::context::Context;
use crate::eval::immediate_value;

/// Replaces those parts by their values. A part that fails stays, and raises its error if a row gets that far.
pub fn fold_parameters(expr: &mut Expr, ctx: &Context) {
    deeper(|| match expr {
        // The body of a `Let` reads a slot that changes with each row.
        Expr::Let { value, .. } => fold_parameters(value, ctx),
        Expr::Case { whens, otherwise, .. } => fold_branches(whens, otherwise.as_deref_mut(), ctx),
        _ => expr.for_each_child_mut(&mut |part| fold_parameters(part, ctx)),
    });
    if is_foldable(expr)
        && let Some(value) = immediate_value(expr, ctx)
    {
        *expr = constant(value, expr.ty());
    }
}

/// Leaves out the branches that the parameters exclude, because a CASE may guard a costly computation.
fn fold_branches(whens: &mut [(Expr, Expr)], otherwise: Option<&mut Expr>, ctx: &Context) {
    for (when, then) in whens {
        fold_parameters(when, ctx);
        match is_fixed(when).then(|| immediate_value(when, ctx)).flatten() {
            Some(Datum::Bool(true)) => return fold_parameters(then, ctx),
            Some(_) => {}
            None => fold_parameters(then, ctx),
        }
    }
    if let Some(otherwise) = otherwise {
        fold_parameters(otherwise, ctx);
    }
}

/// Whether a node computes the same value for all rows, directly from constants and parameters.
pub fn is_foldable(node: &Expr) -> bool {
    match node {
        Expr::Const { .. } | Expr::Param { .. } | Expr::Column { .. } | Expr::Let { .. } => false,
        // The planner does not fold these either. A constant would lose the domain of its value.
        Expr::Routine { .. } | Expr::CheckDomain { .. } | Expr::Row { .. } | Expr::Field { .. } => false,
        _ => {
            let mut has_fixed_operands = true;
            node.for_each_child(&mut |operand| has_fixed_operands &= is_fixed(operand));
            has_fixed_operands && node.own_volatility() == Volatility::Immutable && !reads_settings(node)
        }
    }
}

fn is_fixed(expr: &Expr) -> bool {
    matches!(expr, Expr::Const { .. } | Expr::Param { .. })
}
