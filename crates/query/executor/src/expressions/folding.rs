//! The parts of an expression that read no column, such as `$1::bigint[]` or `current_setting('app.user')::uuid`, are computed
//! once and not for each row.

use functions::{Expr, Volatility};
use planner::plan::deeper;
use planner::plan::expression::{constant, reads_settings};

use crate::context::Context;
use crate::eval::immediate_value;

/// Replaces those parts by their values. A part that fails stays, and raises its error if a row gets that far.
///
/// With `may_read_settings`, stable parts are replaced too, and the result is valid only until a setting changes.
pub fn fold_invariants(expr: &mut Expr, may_read_settings: bool, ctx: &Context) {
    fold(expr, false, may_read_settings, ctx);
}

/// Returns whether the expression has a stable part.
///
/// `is_guarded`: a condition may keep all rows from the expression. A function of constants can be slow, so then only casts are
/// computed, and what derives from the state of the session.
fn fold(expr: &mut Expr, is_guarded: bool, may_read_settings: bool, ctx: &Context) -> bool {
    let is_lazy = matches!(expr, Expr::And(_) | Expr::Or(_) | Expr::Case { .. } | Expr::Coalesce { .. });
    if let Expr::Let { value, .. } = expr {
        // The body reads a slot that changes with each row.
        return deeper(|| fold(value, is_guarded, may_read_settings, ctx));
    }
    let (mut is_part_guarded, mut is_stable) = (is_guarded, false);
    expr.for_each_child_mut(&mut |part| {
        is_stable |= deeper(|| fold(part, is_part_guarded, may_read_settings, ctx));
        is_part_guarded |= is_lazy;
    });
    let Some(volatility) = invariance(expr) else { return is_stable };
    is_stable |= volatility == Volatility::Stable;
    if (volatility == Volatility::Immutable || may_read_settings)
        && (!is_guarded || is_stable || matches!(expr, Expr::Cast { .. }))
        && let Some(value) = immediate_value(expr, ctx)
    {
        *expr = constant(value, expr.ty());
    }
    is_stable
}

/// If a node computes one value for all rows, directly from constants and parameters: `Stable` if that value may depend on
/// settings, and otherwise `Immutable`.
pub fn invariance(node: &Expr) -> Option<Volatility> {
    match node {
        Expr::Const { .. } | Expr::Param { .. } | Expr::Column { .. } | Expr::Let { .. } => None,
        // The planner does not fold these either. A constant would lose the domain of its value.
        Expr::Routine { .. } | Expr::CheckDomain { .. } | Expr::Row { .. } | Expr::Field { .. } => None,
        _ => {
            let mut has_fixed_operands = true;
            node.for_each_child(&mut |operand| has_fixed_operands &= is_fixed(operand));
            match has_fixed_operands.then(|| node.own_volatility())? {
                Volatility::Volatile => None,
                Volatility::Immutable if !reads_settings(node) => Some(Volatility::Immutable),
                Volatility::Immutable | Volatility::Stable => Some(Volatility::Stable),
            }
        }
    }
}

fn is_fixed(expr: &Expr) -> bool {
    matches!(expr, Expr::Const { .. } | Expr::Param { .. })
}
