//! Reorders inner joins so that a circuit has no needless cross join.
//!
//! A change passes through the joins in their order. In `FROM shop, item, sale`, a new shop would otherwise be paired with every
//! item before any sale is looked up.

use functions::Expr;
use sqlstate::SqlResult;
use types::operators;

use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::logical::{ColumnSet, PassContext, forwards, refers_to};
use crate::plan::expression::conjuncts;
use crate::plan::{Join, JoinKind, Node, Plan, deeper};

pub(super) fn avoid_cross_joins(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if !has_cross_join(plan) {
        return cx.each_input(plan, avoid_cross_joins);
    }
    // The projection keeps the order of the columns.
    *plan = plan.take().forwarding(|_| true);
    let Node::Project { input: tree, .. } = &mut plan.node else { unreachable!("the plan forwards columns") };
    let (mut inputs, mut conditions) = (Vec::new(), Vec::new());
    take_apart(tree, &mut inputs, &mut conditions);
    for input in &mut inputs {
        cx.step(|cx| avoid_cross_joins(input, cx))?;
    }
    let mut joined = inputs.remove(0);
    while !inputs.is_empty() {
        cx.check_cancelled()?;
        let mut columns = joined.output_set();
        let position = inputs.iter().position(|input| is_linked(&columns, &input.output_set(), &conditions));
        let next = inputs.remove(position.unwrap_or(0));
        columns.insert_all(&next.output_set());
        let (later, now): (Vec<Expr>, Vec<Expr>) =
            conditions.into_iter().partition(|term| refers_to(term, |id| !columns.contains(id)));
        (joined, conditions) = (joined.joined(JoinKind::Inner, next, now), later);
    }
    assert!(conditions.is_empty(), "a join reads only its inputs");
    **tree = joined;
    Ok(())
}

/// Whether the node is an inner join, or only passes on columns of one.
fn is_inner_join(plan: &Plan) -> bool {
    match &plan.node {
        Node::Join(join) => join.kind == JoinKind::Inner,
        Node::Project { input, exprs } => {
            exprs.iter().zip(&plan.ids).all(|(expr, id)| forwards(expr, *id)) && deeper(|| is_inner_join(input))
        }
        _ => false,
    }
}

/// Whether one of the inner joins at the top of the plan has no equality.
fn has_cross_join(plan: &Plan) -> bool {
    let is_cross = |join: &Join| !join.condition.iter().flat_map(conditions_of).any(is_equality);
    is_inner_join(plan)
        && (matches!(&plan.node, Node::Join(join) if is_cross(join))
            || plan.node.inputs().into_iter().any(|input| deeper(|| has_cross_join(input))))
}

fn take_apart(plan: &mut Plan, inputs: &mut Vec<Plan>, conditions: &mut Vec<Expr>) {
    if !is_inner_join(plan) {
        inputs.push(plan.take());
        return;
    }
    for input in plan.node.inputs_mut() {
        deeper(|| take_apart(input, inputs, conditions));
    }
    if let Node::Join(join) = &mut plan.node {
        conditions.extend(join.condition.take().into_iter().flat_map(conjuncts));
    }
}

/// Whether an equality reads both sets of columns, and no other.
fn is_linked(left: &ColumnSet, right: &ColumnSet, conditions: &[Expr]) -> bool {
    conditions.iter().any(|term| {
        is_equality(term)
            && refers_to(term, |id| left.contains(id))
            && refers_to(term, |id| right.contains(id))
            && !refers_to(term, |id| !left.contains(id) && !right.contains(id))
    })
}

fn is_equality(term: &Expr) -> bool {
    term.builtin_function().and_then(operators::conventional).is_some_and(|operator| operator.name == "=")
}
