//! Pulls the conditions that refer to the outer row out of a subquery.
//!
//! A subquery sees the outer row through parameter slots. If they occur only in conditions that all its rows must meet,
//! these can become the condition of a join between the outer rows and the rest of the subquery. Each node that a
//! condition passes then sees rows that no outer row asks for, so it must not be able to fail. The subquery's other
//! conditions are exempt, because SQL gives conditions no order.

use functions::Expr;

use super::append::common_conditions;
use crate::optimise::analysis::slots::{bound_by, fill_slots, has_slot, refers_to_slots};
use crate::optimise::analysis::uniqueness::is_unique_on;
use crate::optimise::logical::{ColumnSet, PassContext, column, forwards};
use crate::optimise::rewrites::push_filters::keeps_whole_groups;
use crate::plan::expression::{boolean, conjunction, conjuncts, is_volatile};
use crate::plan::failure::can_fail;
use crate::plan::{Apply, ApplyKind, Field, Join, JoinKind, KeyRanges, Node, Plan, Scan, deeper};

/// Whether running the subquery once is equivalent to running it for each outer row.
pub fn may_run_once(apply: &Apply, cx: &PassContext<'_>) -> bool {
    let sees_changes =
        cx.changes_settings && !apply.bindings.is_empty() && apply.inner.nodes().any(Node::reads_settings);
    !sees_changes && is_stable_between_rows(apply)
}

/// [`may_run_once`], on the assumption that no setting changes.
pub fn is_stable_between_rows(apply: &Apply) -> bool {
    // PostgreSQL, too, calls a function in FROM only once if its arguments do not refer to the outer row.
    let is_stable = |node: &Node| matches!(node, Node::FunctionScan { .. }) || !node.is_volatile();
    apply.bindings.is_empty()
        || !apply.bindings.iter().any(|(_, expr)| is_volatile(expr))
            && !apply.inner.has_effects()
            && apply.inner.nodes().all(is_stable)
}

/// Pulls the conditions out of the inner plan, and substitutes the outer columns for the slots. Changes nothing if it
/// returns `None`.
pub fn pull_join_conditions(apply: &mut Apply, cx: &mut PassContext<'_>) -> Option<Vec<Expr>> {
    if apply.bindings.is_empty() {
        return Some(Vec::new());
    }
    let (inner, mut conditions) = without_correlation(&apply.inner, &bound_by(apply), cx)?;
    *apply.inner = inner;
    conditions.iter_mut().for_each(|condition| fill_slots(condition, &apply.bindings));
    Some(conditions)
}

/// The plan without the conditions that refer to `slots`, and these conditions. The columns that they read are added to
/// the plan's output. `None` if the slots also occur elsewhere.
pub fn without_correlation(plan: &Plan, slots: &[usize], cx: &mut PassContext<'_>) -> Option<(Plan, Vec<Expr>)> {
    let mut plan = plan.clone();
    let conditions = pull(&mut plan, slots, cx)?;
    (!refers_to_slots(&plan, slots)).then_some((plan, conditions))
}

fn pull(plan: &mut Plan, slots: &[usize], cx: &mut PassContext<'_>) -> Option<Vec<Expr>> {
    if matches!(plan.node, Node::Append(_)) {
        return pull_from_append(plan, slots, cx);
    }
    if let Node::InitPlan { slot, body, .. } = &mut plan.node {
        let pulled = deeper(|| pull(body, slots, cx))?;
        return (!pulled.iter().any(|condition| has_slot(condition, &[*slot]))).then_some(pulled);
    }
    let width = matches!(plan.node, Node::Distinct { on: None, .. }).then(|| plan.outputs().len());
    let (mut pulled, inputs) = (Vec::new(), filtered_inputs(&plan.node));
    for input in plan.node.inputs_mut().into_iter().take(inputs) {
        pulled.extend(deeper(|| pull(input, slots, cx))?);
    }
    if !pulled.is_empty() {
        // A DISTINCT would compare the columns that were added for the conditions.
        if minds_more_rows(&plan.node) || width.is_some_and(|width| width != plan.outputs().len()) {
            return None;
        }
        pulled.iter_mut().try_for_each(|condition| move_above(plan, condition))?;
    }
    match &mut plan.node {
        Node::Scan(Scan { filter: condition, .. })
        | Node::VirtualScan { filter: condition, .. }
        | Node::Join(Join { kind: JoinKind::Inner, condition, .. }) => pulled.extend(take_correlated(condition, slots)),
        Node::Filter { input, condition } => {
            let mut remaining = Some(std::mem::replace(condition, boolean(true)));
            pulled.extend(take_correlated(&mut remaining, slots));
            *plan = input.take().filtered(remaining);
        }
        _ => {}
    }
    Some(pulled)
}

fn pull_from_append(plan: &mut Plan, slots: &[usize], cx: &mut PassContext<'_>) -> Option<Vec<Expr>> {
    if !refers_to_slots(plan, slots) {
        return Some(Vec::new());
    }
    let prunes_by_slots = plan.node.any_expr(|expr| has_slot(expr, slots));
    let Node::Append(append) = &mut plan.node else { return None };
    if let Some(partitioning) = append.partitioning.as_mut().filter(|_| prunes_by_slots) {
        partitioning.ranges = KeyRanges::All;
    }
    let mut of_inputs = Vec::with_capacity(append.inputs.len());
    for input in &mut append.inputs {
        // The projection keeps the columns in their positions when others are added below it.
        *input = input.take().forwarding(|_| true);
        let Node::Project { input: source, .. } = &mut input.node else { return None };
        of_inputs.push(conjunction(deeper(|| pull(source, slots, cx))?)?);
    }
    common_conditions(plan, &of_inputs, slots, cx).map(conjuncts)
}

/// The number of leading inputs out of which conditions may move.
fn filtered_inputs(node: &Node) -> usize {
    match node {
        Node::Join(Join { kind: JoinKind::Inner, .. }) => 2,
        Node::Join(Join { kind: JoinKind::Left | JoinKind::Semi | JoinKind::Anti, .. })
        | Node::Filter { .. }
        | Node::Barrier { .. }
        | Node::Project { .. }
        | Node::Sort { limit: None, .. }
        | Node::Aggregate { .. }
        | Node::Window { .. }
        | Node::Distinct { .. }
        | Node::Apply(_) => 1,
        _ => 0,
    }
}

/// Whether additional input rows could make a node fail other than in a condition.
fn minds_more_rows(node: &Node) -> bool {
    match node {
        Node::Filter { .. } | Node::Join(_) => false,
        Node::Apply(apply) if apply.bindings.is_empty() => node.any_expr(can_fail),
        Node::Apply(apply) => {
            let is_one_value =
                matches!(apply.kind, ApplyKind::Scalar) && is_unique_on(&apply.inner, &ColumnSet::default());
            apply.inner.can_fail() || if is_one_value { node.any_expr(can_fail) } else { node.can_fail() }
        }
        _ => node.can_fail(),
    }
}

/// Restates a condition on the input of a node for its output. `None` if it would have another effect there.
fn move_above(plan: &mut Plan, condition: &mut Expr) -> Option<()> {
    if matches!(plan.node, Node::Aggregate { .. } | Node::Window { .. } | Node::Distinct { .. })
        && !keeps_whole_groups(&plan.node, condition)
    {
        return None;
    }
    let Plan { node, ids, fields, .. } = plan;
    condition.walk_mut(&mut |part| {
        let Expr::Column { index, ty } = *part else { return };
        match &mut *node {
            Node::Project { exprs, .. } if !ids.contains(&index) => {
                ids.push(index);
                fields.push(Field::unnamed(ty));
                exprs.push(column(index, ty));
            }
            Node::Aggregate { keys, .. } => {
                let position = keys.iter().position(|key| forwards(key, index));
                *part = column(ids[position.expect("the condition reads only keys")], ty);
            }
            _ => {}
        }
    });
    Some(())
}

fn take_correlated(condition: &mut Option<Expr>, slots: &[usize]) -> Vec<Expr> {
    let terms = condition.take().into_iter().flat_map(conjuncts);
    let (correlated, remaining): (Vec<Expr>, Vec<Expr>) = terms.partition(|term| has_slot(term, slots));
    *condition = conjunction(remaining);
    correlated
}
