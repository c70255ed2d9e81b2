//! Replaces computed columns by their definitions, within a bound on the size of the result.

use functions::Expr;

use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::logical::{Definitions, refers_to};
use crate::plan::expression::{columns, node_count};

/// The most nodes that substitution may add to an expression. Otherwise it could double in size with each level of
/// `SELECT a + a AS a FROM (…)`.
const COPIED_NODES_MAX: usize = 1000;

/// Whether `expr` stays small enough when the definitions are substituted.
pub fn has_room(expr: &Expr, definitions: &Definitions<'_>) -> bool {
    let mut copied = 0;
    columns(expr, &mut |id| definitions.get(id).iter().for_each(|expr| copied += node_count(expr) - 1));
    copied <= COPIED_NODES_MAX
}

/// Substitutes the definitions, and restores the canonical form.
pub fn inline(expr: &mut Expr, definitions: &Definitions<'_>) {
    if refers_to(expr, |id| definitions.get(id).is_some()) {
        definitions.substitute(expr);
        simplify_expr(expr);
    }
}
