//! Removes the steps of a subquery that EXISTS, ANY and ALL cannot observe.

use functions::Expr;
use sqlstate::SqlResult;
use types::Datum;

use super::pull::without_correlation;
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::analysis::slots::{has_slot, refers_to_slots};
use crate::optimise::analysis::uniqueness::matches_at_most_one;
use crate::optimise::logical::PassContext;
use crate::optimise::rewrites::prune::prune;
use crate::plan::{Append, ApplyKind, Join, JoinKind, Node, Plan, SetKind, deeper};

/// Removes the nodes and columns that cannot change whether there is a row.
pub fn keep_existence(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    remove_final_steps(plan);
    // An unread column of a view that can fail would keep the subquery from becoming a join.
    if plan.can_fail() {
        *plan = plan.take().forwarding(|_| false);
        prune(plan, cx)?;
        remove_final_steps(plan);
    }
    Ok(())
}

fn remove_final_steps(plan: &mut Plan) {
    let is_positive = |limit: &Expr| matches!(limit, Expr::Const { value: Datum::Int8(1..) | Datum::Int4(1..), .. });
    if !plan.is_repeatable() {
        return;
    }
    loop {
        *plan = match &mut plan.node {
            Node::Project { input, .. }
            | Node::Sort { input, .. }
            | Node::Distinct { input, .. }
            | Node::Window { input, .. } => input.take(),
            Node::Aggregate { input, keys, grouping_sets: None, .. } if !keys.is_empty() => input.take(),
            Node::Apply(apply) if !matches!(apply.kind, ApplyKind::Lateral { .. }) => apply.outer.take(),
            Node::Limit { input, limit, offset: None, with_ties: None, .. }
                if limit.as_ref().is_none_or(is_positive) =>
            {
                input.take()
            }
            _ => return keep_duplicates(plan),
        };
    }
}

/// Turns the semi joins whose subqueries refer to `slots` into inner joins, out of which conditions can move, if that repeats no row.
/// Returns whether there were any.
pub fn join_nested_subqueries(plan: &mut Plan, slots: &[usize], cx: &mut PassContext<'_>) -> bool {
    let mut is_changed = false;
    let inputs = match &mut plan.node {
        Node::Join(join) if join.kind == JoinKind::Semi => {
            let is_correlated =
                join.condition.iter().any(|it| has_slot(it, slots)) || refers_to_slots(&join.right, slots);
            is_changed = is_correlated && has_one_match(join, slots, cx);
            join.kind = if is_changed { JoinKind::Inner } else { JoinKind::Semi };
            1
        }
        Node::Join(Join { kind: JoinKind::Inner, .. }) => 2,
        Node::Join(Join { kind: JoinKind::Anti, .. }) | Node::Project { .. } | Node::Filter { .. } => 1,
        _ => 0,
    };
    for input in plan.node.inputs_mut().into_iter().take(inputs) {
        is_changed |= deeper(|| join_nested_subqueries(input, slots, cx));
    }
    is_changed
}

/// Whether each left row has at most one match, even without the conditions that refer to `slots`.
fn has_one_match(join: &Join, slots: &[usize], cx: &mut PassContext<'_>) -> bool {
    let terms = join.condition.iter().flat_map(conditions_of);
    let remaining: Vec<Expr> = terms.filter(|term| !has_slot(term, slots)).cloned().collect();
    without_correlation(&join.right, slots, cx)
        .is_some_and(|(right, _)| matches_at_most_one(&right, &join.left.output_set(), &remaining))
}

/// Turns UNION into UNION ALL.
fn keep_duplicates(plan: &mut Plan) {
    if let Node::SetOperation { kind: SetKind::Union, left, right, .. } = &mut plan.node {
        let mut inputs = vec![left.take(), right.take()];
        inputs.iter_mut().for_each(|input| deeper(|| keep_duplicates(input)));
        plan.node = Node::Append(Append { inputs, partitioning: None, order: Vec::new() });
    }
}

/// Removes a final sort, which cannot change the set of rows.
pub fn keep_values(plan: &mut Plan) {
    if plan.node.is_volatile() {
        return;
    }
    match &mut plan.node {
        Node::Sort { input, limit: None, .. } => *plan = input.take(),
        Node::Project { input, .. } => keep_values(input),
        _ => {}
    }
}
