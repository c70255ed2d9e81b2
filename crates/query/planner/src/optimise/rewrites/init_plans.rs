//! Runs an uncorrelated subquery first if an indexed column is compared with it, so that its value can be a key.
//!
//! `WHERE id = (SELECT …)` and `WHERE id = ANY (ARRAY(SELECT …))` become conditions on a parameter slot, which an
//! `InitPlan` fills before the scan starts. Other subqueries stay as they are, and run only if a row needs them.

use functions::Expr;
use sqlstate::SqlResult;

use super::push_filters::push_filters;
use crate::optimise::analysis::indexes::is_indexed;
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::logical::{PassContext, refers_to};
use crate::plan::{ApplyKind, Node, Plan};

pub fn hoist_key_subqueries(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let Node::Filter { input, condition } = &mut plan.node
        && gives_key(input, condition)
    {
        let (slot, mut value) = (cx.new_slot(), input.take());
        let parameter = Expr::Param { index: slot, ty: value.fields[0].ty };
        let rows = std::mem::replace(value.node.inputs_mut().swap_remove(0), Plan::one_row());
        **input = rows.forwarding(|_| true).with_column(value.ids[0], parameter);
        push_filters(plan, cx)?;
        *plan = Plan::passing(Node::InitPlan { slot, value: Box::new(value), body: Box::new(plan.take()) });
    }
    cx.each_input(plan, hoist_key_subqueries)
}

/// Whether `input` is an uncorrelated subquery whose value `condition` compares with an indexed column.
fn gives_key(input: &Plan, condition: &Expr) -> bool {
    let Node::Apply(apply) = &input.node else { return false };
    let compares =
        |term: &Expr| refers_to(term, |id| id == input.ids[0]) && refers_to(term, |id| is_indexed(&apply.outer, id));
    apply.bindings.is_empty()
        && apply.guard.is_none()
        && matches!(apply.kind, ApplyKind::Scalar | ApplyKind::Array)
        && conditions_of(condition).iter().any(compares)
}
