//! The immutable parts of an expression that read only parameters, such as `$1::bigint[]`, are computed once and not for each row.

use functions::{Expr, Volatility};
use planner::plan::deeper;
use planner::plan::expression::{constant, reads_settings};

use crate::context::Context;
use crate::eval::immediate_value;

/// Replaces those parts by their values. A part that fails stays, and raises its error if a row gets that far.
pub fn fold_parameters(expr: &mut Expr, ctx: &Context) {
    fold(expr, false, ctx);
}

/// `is_guarded`: a condition may keep all rows from the expression. Then only casts are computed, because a function can be slow.
fn fold(expr: &mut Expr, is_guarded: bool, ctx: &Context) {
    let is_lazy = matches!(expr, Expr::And(_) | Expr::Or(_) | Expr::Case { .. } | Expr::Coalesce { .. });
    if let Expr::Let { value, .. } = expr {
        // The body reads a slot that changes with each row.
        return deeper(|| fold(value, is_guarded, ctx));
    }
    let mut is_part_guarded = is_guarded;
    expr.for_each_child_mut(&mut |part| {
        deeper(|| fold(part, is_part_guarded, ctx));
        is_part_guarded |= is_lazy;
    });
    if (!is_guarded || matches!(expr, Expr::Cast { .. }))
        && is_foldable(expr)
        && let Some(value) = immediate_value(expr, ctx)
    {
        *expr = constant(value, expr.ty());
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
