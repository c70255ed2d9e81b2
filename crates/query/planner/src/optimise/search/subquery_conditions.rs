//! The form of a plan in which conditions with subqueries that have not become joins are tested before the joins.
//!
//! ```text
//! Filter d.is_public OR shared                 Join ┬ Filter d.is_public OR shared
//!   Apply shared = d.id IN (…)          →           │   Apply shared = d.id IN (…)
//!     Join ┬ Scan document d                        │     Scan document d
//!          └ Scan folder                            └ Scan folder
//! ```
//!
//! The joins then get fewer rows. But the subquery gets more if a join is selective, and its relation can no longer be the table
//! of a lookup join. So the search compares the two forms.

use functions::Expr;

use crate::optimise::analysis::slots::fill_slots;
use crate::optimise::logical::ColumnSet;
use crate::optimise::rewrites::{has_one_time_condition, has_valid_result, input_of, put_above, take_top};
use crate::plan::failure::{can_fail, can_fail_by_row};
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan, deeper};

/// The most nodes of a plan that is copied. Each of its conditions may make a copy.
const COPIED_NODES_MAX: usize = 200;

/// `None` unless the top of the plan is such a condition, and it can pass a join.
pub fn tested_before_joins(plan: &Plan) -> Option<Plan> {
    if plan.nodes().nth(COPIED_NODES_MAX).is_some() || destination(plan).is_none() || !plan.is_repeatable() {
        return None;
    }
    let mut copy = plan.clone();
    sink(&mut copy);
    Some(copy)
}

/// Moves all conditions at the top of the plan. The innermost goes first, so that they keep their order.
fn sink(plan: &mut Plan) {
    if matches!(plan.node, Node::Filter { .. } | Node::Apply(_)) {
        deeper(|| sink(input_of(plan, 0)));
    }
    let Some(Destination { nodes, route }) = destination(plan) else { return };
    let moved: Vec<Plan> = (0..nodes).map(|_| take_top(plan)).collect();
    let rows = route.into_iter().fold(plan, input_of);
    moved.into_iter().rev().for_each(|node| put_above(rows, node));
}

struct Destination {
    /// The number of nodes that move: a filter, and the subqueries directly below it.
    nodes: usize,
    /// The inputs that lead from the rows below these to the lowest input of a join that has their columns.
    route: Vec<usize>,
}

fn destination(filter: &Plan) -> Option<Destination> {
    let Node::Filter { input, .. } = &filter.node else { return None };
    let (mut moved, mut rows) = (vec![filter], &**input);
    while let Node::Apply(apply) = &rows.node
        && may_see_more_rows(apply)
    {
        moved.push(std::mem::replace(&mut rows, &apply.outer));
    }
    if moved.len() == 1 || moved.iter().any(|plan| plan.node.any_expr(depends_on_guard)) {
        return None;
    }
    // A condition without columns may guard a use of a parameter, and has gone to one side of the joins.
    let may_fail = |plan: &&Plan| match &plan.node {
        Node::Apply(apply) if apply.inner.can_fail() => true,
        node => node.any_expr(can_fail),
    };
    if moved.iter().any(may_fail) && rows.nodes().any(has_one_time_condition) {
        return None;
    }
    let (mut read, results) =
        (Vec::new(), moved.iter().flat_map(|plan| plan.ids.iter().copied()).collect::<ColumnSet>());
    moved.iter().for_each(|plan| plan.node.column_refs(&mut |id| read.push(id)));
    read.retain(|id| !results.contains(*id));
    let route = route_to(rows, &read);
    (!route.is_empty()).then_some(Destination { nodes: moved.len(), route })
}

fn route_to(mut plan: &Plan, columns: &[usize]) -> Vec<usize> {
    let (mut route, mut to_last_join) = (Vec::new(), 0);
    loop {
        let preserved = match &plan.node {
            Node::Join(Join { kind: JoinKind::Inner, .. }) => 2,
            Node::Join(Join { kind: JoinKind::Left | JoinKind::Semi | JoinKind::Anti, .. })
            | Node::Filter { .. }
            | Node::Apply(_) => 1,
            _ => 0,
        };
        let has_columns = |input: &Plan| {
            let available = input.output_set();
            columns.iter().all(|id| available.contains(*id))
        };
        let inputs = plan.node.input_list();
        let Some(index) = inputs.iter().take(preserved).position(|input| has_columns(input)) else { break };
        route.push(index);
        if matches!(plan.node, Node::Join(_)) {
            to_last_join = route.len();
        }
        plan = inputs[index];
    }
    route.truncate(to_last_join);
    route
}

/// Whether a subquery can fail only in ways that do not depend on the outer row.
fn may_see_more_rows(apply: &Apply) -> bool {
    let fails_by_row = |condition: &Expr| {
        let mut condition = condition.clone();
        fill_slots(&mut condition, &apply.bindings);
        depends_on_guard(&condition)
    };
    let is_safe = |node: &Node| match node {
        Node::Scan(_) | Node::Filter { .. } | Node::Join(_) => !node.any_expr(fails_by_row),
        _ => !node.can_fail(),
    };
    match apply.kind {
        ApplyKind::Exists | ApplyKind::Compare { .. } if apply.bindings.is_empty() => true,
        ApplyKind::Exists | ApplyKind::Compare { .. } => apply.inner.nodes().all(is_safe),
        ApplyKind::Scalar | ApplyKind::Array => has_valid_result(apply) && !apply.inner.can_fail(),
        ApplyKind::Lateral { .. } => false,
    }
}

/// Whether the values of a row can make a condition fail, so that a join may be its guard.
fn depends_on_guard(condition: &Expr) -> bool {
    match condition {
        Expr::And(terms) | Expr::Or(terms) => terms.iter().any(|term| deeper(|| depends_on_guard(term))),
        Expr::Not(arg) | Expr::IsBool { arg, .. } => depends_on_guard(arg),
        other => can_fail_by_row(other),
    }
}
