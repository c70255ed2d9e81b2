//! Moves a subquery into one side of a cross product if its result is the key that joins the other side.
//!
//! ```text
//! Filter b.id = newest                            Join b.id = newest ┬ Apply newest = (SELECT … a.id …)
//!   Apply newest = (SELECT … a.id …)        →                        │   Scan a
//!     Join ┬ Scan a                                                  └ Scan b
//!          └ Scan b
//! ```
//!
//! Above a join that has a condition of its own, the subquery stays, and runs only for the rows that the join keeps. One that can
//! fail, or that gives only a bound, stays above any condition that may spare it some of its rows.
//!
//! A semi join that links both sides, as in `(a.id, b.id) IN (SELECT …)`, becomes an inner join with the distinct rows of its
//! subquery. The search can then join these before the second side.

use functions::Expr;
use sqlstate::SqlResult;
use types::operators;

use super::init_plans::has_valid_result;
use super::pull_up::{input_of, put_above, take_top};
use super::push_filters::push_filters;
use crate::optimise::analysis::sargs::{conditions_of, plain_column};
use crate::optimise::analysis::sides::join_key;
use crate::optimise::logical::{ColumnSet, PassContext, refers_to};
use crate::plan::expression::{columns, is_row_free};
use crate::plan::failure::can_fail;
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan, Scan};

pub fn join_by_subqueries(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, join_by_subqueries)?;
    if let Node::Join(join) = &mut plan.node
        && let Some(keys) = linking_keys(join)
    {
        let input = Box::new(join.right.take().forwarding(|id| keys.contains(id)));
        *join.right = Plan::passing(Node::Distinct { input, on: None, ordered: false });
        join.kind = JoinKind::Inner;
    }
    let Some(route) = destination(plan).filter(|_| plan.is_repeatable()) else { return Ok(()) };
    let mut rows = input_of(plan, 0);
    let subquery = take_top(rows);
    for index in route {
        rows = input_of(rows, index);
    }
    put_above(rows, subquery);
    push_filters(plan, cx)
}

/// The columns of the right side of a semi join, if it only equates them with both sides of a cross product.
fn linking_keys(join: &Join) -> Option<ColumnSet> {
    let terms = conditions_of(join.condition.as_ref()?);
    if join.kind != JoinKind::Semi || terms.len() < 2 {
        return None;
    }
    let (right, mut keys) = (join.right.output_set(), ColumnSet::default());
    let mut operands: Vec<Vec<usize>> = Vec::new();
    for term in terms {
        let (key, mut read) = (join_key(term, &right)?, Vec::new());
        keys.insert(plain_column(&key.right)?);
        columns(&key.left, &mut |id| read.push(id));
        operands.push(read);
    }
    operands[1..].iter().any(|other| route_to_side(&join.left, &operands[0], other).is_some()).then_some(keys)
}

/// For a subquery with a condition on its result: the inputs that lead from its outer rows to where it belongs.
fn destination(plan: &Plan) -> Option<Vec<usize>> {
    let Node::Filter { input, condition } = &plan.node else { return None };
    let Node::Apply(apply @ Apply { kind: ApplyKind::Scalar | ApplyKind::Array, .. }) = &input.node else {
        return None;
    };
    let result = input.ids[0];
    let operands =
        conditions_of(condition).iter().filter_map(compared).flat_map(|(a, name, b)| [(a, name, b), (b, name, a)]);
    operands.filter(|(key, ..)| refers_to(key, |id| id == result)).find_map(|(key, operator, other)| {
        let (mut needed, mut joined) = (Vec::new(), Vec::new());
        for expr in apply.bindings.iter().map(|(_, value)| value).chain(&apply.guard).chain([key]) {
            columns(expr, &mut |id| needed.push(id));
        }
        needed.retain(|id| *id != result);
        columns(other, &mut |id| joined.push(id));
        let route = route_to_side(&apply.outer, &needed, &joined)?;
        (keeps_all_rows(&apply.outer, &route) || operator == "=" && !(may_fail(apply) || can_fail(key)))
            .then_some(route)
    })
}

fn may_fail(apply: &Apply) -> bool {
    let mut operands = apply.bindings.iter().map(|(_, value)| value).chain(&apply.guard);
    !has_valid_result(apply) || apply.inner.can_fail() || operands.any(can_fail)
}

/// Whether the joins on a route keep all rows of its end, unless one of their other sides is empty. A condition without
/// columns may empty that side in order to guard the subquery.
fn keeps_all_rows(mut plan: &Plan, route: &[usize]) -> bool {
    for side in route {
        let Node::Join(join) = &plan.node else { return false };
        let (own, other) = if *side == 0 { (&*join.left, &*join.right) } else { (&*join.right, &*join.left) };
        let is_guarded = other.nodes().any(has_one_time_condition);
        match join.kind {
            JoinKind::Left => {}
            JoinKind::Inner if join.condition.is_none() && !is_guarded => {}
            _ => return false,
        }
        plan = own;
    }
    true
}

pub fn has_one_time_condition(node: &Node) -> bool {
    match node {
        Node::Scan(Scan { filter: Some(condition), .. })
        | Node::VirtualScan { filter: Some(condition), .. }
        | Node::Filter { condition, .. } => conditions_of(condition).iter().any(is_row_free),
        _ => false,
    }
}

/// The operands and the operator of a comparison that an index can serve, also with ANY.
fn compared(condition: &Expr) -> Option<(&Expr, &str, &Expr)> {
    let operator = operators::conventional(condition.builtin_function()?)
        .filter(|operator| matches!(operator.name, "=" | "<" | "<=" | ">" | ">="))?;
    match condition {
        Expr::Call { args, .. } => Some((args.first()?, operator.name, args.get(1)?)),
        Expr::AnyAll { left, array, .. } => Some((&**left, operator.name, &**array)),
        _ => None,
    }
}

/// The inputs that lead to the side of a cross product that has the columns `needed`, if its other side has `joined`.
fn route_to_side(mut plan: &Plan, needed: &[usize], joined: &[usize]) -> Option<Vec<usize>> {
    let mut route = Vec::new();
    while let Node::Join(join) = &plan.node {
        let sides = [join.left.output_set(), join.right.output_set()];
        let side_with =
            |ids: &[usize]| sides.iter().position(|side| !ids.is_empty() && ids.iter().all(|id| side.contains(*id)));
        let side = side_with(needed)?;
        route.push(side);
        if side_with(joined)? != side {
            return (join.kind == JoinKind::Inner && join.condition.is_none()).then_some(route);
        }
        plan = match (join.kind, side) {
            (JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti, 0) => &join.left,
            (JoinKind::Inner, _) => &join.right,
            _ => break,
        };
    }
    None
}
