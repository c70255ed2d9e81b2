//! Uncorrelated subqueries that an indexed column is compared with run first, so that their values can be keys.
//!
//! `WHERE id = (SELECT …)` and `WHERE id = ANY (ARRAY(SELECT …))` become conditions on a parameter slot, which an
//! `InitPlan` fills before the scan starts. Other subqueries stay as they are, and run only if a row needs them.

use expr::Expr;

use super::push_filters::push_filters;
use super::sargs::{conditions_of, is_indexed};
use super::{Planning, deeper, take};
use crate::plan::expression::columns;
use crate::plan::{ApplyKind, Node, Plan};
use catalog::SqlResult;

pub fn hoist_key_subqueries(plan: &mut Plan, planning: &mut Planning<'_>) -> SqlResult<()> {
    if gives_key(plan) {
        planning.check_cancelled()?;
        hoist(plan, planning.new_slot());
    }
    plan.node.inputs_mut().into_iter().try_for_each(|input| deeper(|| hoist_key_subqueries(input, planning)))
}

/// Is this a filter that compares an indexed column with the value of the uncorrelated subquery below it?
fn gives_key(plan: &Plan) -> bool {
    let Node::Filter { input, condition } = &plan.node else { return false };
    let Node::Apply(apply) = &input.node else { return false };
    let is_constant = apply.bindings.is_empty() && apply.guard.is_none();
    let value = apply.outer.width();
    let compares = |condition: &Expr| {
        let (mut has_value, mut has_key) = (false, false);
        columns(condition, &mut |column| match column == value {
            true => has_value = true,
            false => has_key = has_key || is_indexed(&apply.outer, column),
        });
        has_value && has_key
    };
    is_constant
        && matches!(apply.kind, ApplyKind::Scalar | ApplyKind::Array)
        && conditions_of(condition).iter().any(compares)
}

fn hoist(plan: &mut Plan, slot: usize) {
    let Plan { node: Node::Filter { input, condition }, fields, .. } = take(plan) else {
        unreachable!("only filters give keys")
    };
    let Plan { node: Node::Apply(mut apply), fields: mut applied, .. } = *input else {
        unreachable!("a key comes from a subquery")
    };
    let field = applied.pop().expect("a subquery adds a column");
    let rows = std::mem::replace(&mut *apply.outer, Plan::one_row());
    let mut exprs = rows.columns();
    exprs.push(Expr::Param { index: slot, ty: field.ty });
    let mut body = rows.project(exprs).filter(condition);
    push_filters(&mut body);
    let value = Box::new(Plan::new(Node::Apply(apply), vec![field]));
    *plan = Plan::new(Node::InitPlan { slot, value, body: Box::new(body) }, fields);
}
