//! Whether a statement can tell that its rows are computed and written in batches.
//!
//! The input of an INSERT is computed one row at a time if it calls a volatile user function, or if it is volatile and
//! a later step could notice. A data-modifying CTE returns each row before it writes the next if its statement calls
//! such a function, `currval` or `lastval`.

use functions::Expr;
use planner::plan;
use planner::plan::expression::{calls_volatile_routine, is_volatile, reads_last_value};
use planner::plan::write::Operation;
use types::FunctionId;

use super::subplans::Subplans;

pub(super) fn runs_statements_between_rows(node: &plan::Modify) -> bool {
    node.input.calls_volatile_routine() || node.input.repeats_set_config()
}

/// Whether the consumer must get each row before the next one is written.
pub(super) fn returns_single_rows(node: &plan::Modify, subplans: &Subplans) -> bool {
    subplans.scope.returns_single_rows && !node.returning.is_empty()
}

/// Whether computing the input has effects that a later step could notice.
pub(super) fn has_volatile_input(node: &plan::Modify) -> bool {
    match node.operation {
        Operation::Insert(_) => node.input.any_expr(is_volatile),
        // Each input row would take a request for its lock, which a call of `random` does not justify.
        Operation::Update(_) | Operation::Delete | Operation::Merge(_) => node.input.any_expr(advances_sequence),
        Operation::Load | Operation::BuildIndex(_) => false,
    }
}

fn advances_sequence(expr: &Expr) -> bool {
    const NEXTVAL: FunctionId = FunctionId(1574);
    expr.any(&mut |part| part.builtin_function() == Some(NEXTVAL))
}

/// Whether the expression can tell how far a sequence has advanced.
pub(super) fn observes_sequences(expr: &Expr) -> bool {
    calls_volatile_routine(expr) || reads_last_value(expr) || advances_sequence(expr)
}

/// Whether RETURNING, ON CONFLICT, a policy or a view's condition observes sequences.
pub(super) fn statement_observes_input(node: &plan::Modify) -> bool {
    let mut observes =
        node.inputs().skip(1).any(|subplan| subplan.may_run_statements() || subplan.any_expr(observes_sequences));
    node.exprs(&mut |expr| observes |= observes_sequences(expr));
    observes
}
