//! Turns subqueries that would run once per row into joins.
//!
//! ```text
//! WHERE EXISTS (…), x IN (…)        semi join
//! WHERE NOT EXISTS (…)              anti join
//! WHERE x NOT IN (…)                anti join, if neither side can be NULL
//! (SELECT sum(y) … WHERE k = o.k)   left join with the sums of all groups
//! (SELECT y … WHERE key = o.k)      left join, if the key is unique
//! LATERAL (…)                       join, if only conditions refer to the left side
//! ```
//!
//! A join reads the subquery's tables for all outer rows at once, including rows that no outer row asks for. So a
//! subquery stays as it is if it is volatile, if a scalar one could fail on such rows, or if an index finds its few rows
//! more cheaply.

mod pull;
mod scalar;

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use self::pull::pull_join_conditions;
use super::push_filters::push_filters;
use crate::optimise::analysis::indexes::TableScan;
use crate::optimise::analysis::nulls::{is_never_null, is_not_null};
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::analysis::slots::{bound_by, has_slot};
use crate::optimise::logical::{PassContext, forwards};
use crate::plan::expression::{boolean, conjuncts, is_volatile};
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan};

/// For up to this many outer rows, a subquery that an index serves runs once for each.
const FEW_ROWS: f64 = 100.0;

pub fn decorrelate(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    visit(plan, false, cx)
}

/// With `may_stop_early`, the consumer may need only the first rows of the plan.
fn visit(plan: &mut Plan, may_stop_early: bool, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let inputs_may_stop = match &plan.node {
        Node::Limit { .. } => true,
        Node::Aggregate { .. } => false,
        _ => may_stop_early,
    };
    cx.each_input(plan, |input, cx| visit(input, inputs_may_stop, cx))?;
    let rewritten = match &mut plan.node {
        Node::Filter { input, condition } => match semi_join(input, condition, cx) {
            // The estimates of the joins above assume that conditions are in their scans.
            Some((mut join, remaining)) => Some(push_filters(&mut join, cx).map(|()| join.filtered(remaining))?),
            None => None,
        },
        Node::Apply(apply) => match apply.kind {
            ApplyKind::Scalar if !apply.bindings.is_empty() && may_run_once(apply) => {
                scalar::left_join(apply, plan.ids[0], may_stop_early, cx)
            }
            ApplyKind::Lateral { .. } => lateral_join(apply, cx),
            _ => None,
        },
        _ => None,
    };
    if let Some(rewritten) = rewritten {
        *plan = rewritten;
    }
    Ok(())
}

/// Whether running the subquery once is equivalent to running it for each outer row.
fn may_run_once(apply: &Apply) -> bool {
    // PostgreSQL, too, calls a function in FROM only once if its arguments do not refer to the outer row.
    let is_stable = |node: &Node| matches!(node, Node::FunctionScan { .. }) || !node.is_volatile();
    let is_repeatable = || {
        !apply.bindings.iter().any(|(_, expr)| is_volatile(expr))
            && !apply.inner.has_effects()
            && apply.inner.nodes().all(is_stable)
    };
    apply.guard.is_none() && (apply.bindings.is_empty() || is_repeatable())
}

/// Only a single table can be the inner side of a lookup join. A larger subquery would be computed whole.
fn is_cheaper_per_row(apply: &Apply, cx: &PassContext<'_>) -> bool {
    let mut inner = &*apply.inner;
    while let Node::Project { input, .. } = &inner.node {
        inner = input;
    }
    !matches!(inner.node, Node::Scan(_) | Node::VirtualScan { .. })
        && !apply.bindings.is_empty()
        && finds_by_index(inner, &bound_by(apply))
        && cx.estimator().rows(&apply.outer) <= FEW_ROWS
}

/// Whether a scan of the subquery finds its rows through an index, by a value of the outer row.
fn finds_by_index(plan: &Plan, slots: &[usize]) -> bool {
    match TableScan::of(plan) {
        Some(table) => table.finds_by(&|value| has_slot(value, slots)),
        None if matches!(plan.node, Node::VirtualScan { .. }) => true,
        None => plan.node.input_list().into_iter().any(|input| finds_by_index(input, slots)),
    }
}

/// Rewrites a filter that tests the EXISTS or IN subquery below it. Returns the join and the filter's other conditions.
fn semi_join(input: &mut Plan, condition: &Expr, cx: &PassContext<'_>) -> Option<(Plan, Vec<Expr>)> {
    let (Node::Apply(apply), &[result]) = (&mut input.node, &input.ids[..]) else { return None };
    let is_join = match &apply.kind {
        // An uncorrelated EXISTS runs once as it is, and stops at its first row.
        ApplyKind::Exists => !apply.bindings.is_empty(),
        ApplyKind::Compare { left, all: false, .. } => !left.iter().any(is_volatile),
        _ => false,
    };
    let mut terms = conditions_of(condition).iter().enumerate();
    let (position, wants_match) = terms.find_map(|(position, term)| Some((position, required_value(term, result)?)))?;
    if !is_join || !may_run_once(apply) || is_cheaper_per_row(apply, cx) || !wants_match && !can_be_anti_join(apply) {
        return None;
    }
    let comparisons = comparisons(apply);
    if matches!(apply.kind, ApplyKind::Exists) {
        keep_existence(&mut apply.inner);
    }
    let conditions = pull_join_conditions(apply)?.into_iter().chain(comparisons);
    let kind = if wants_match { JoinKind::Semi } else { JoinKind::Anti };
    let join = apply.outer.take().joined(kind, apply.inner.take(), conditions);
    let mut remaining = conditions_of(condition).to_vec();
    remaining.remove(position);
    Some((join.forwarding(|_| true).with_column(result, boolean(wants_match)), remaining))
}

/// The value that `condition` requires of a boolean column, if that is all it says.
fn required_value(condition: &Expr, id: usize) -> Option<bool> {
    match condition {
        Expr::IsBool { arg, value: Some(true), negated: false } => forwards(arg, id).then_some(true),
        Expr::Not(arg) => forwards(arg, id).then_some(false),
        other => forwards(other, id).then_some(true),
    }
}

/// NOT IN is true only if every comparison is false, which a NULL on either side prevents.
fn can_be_anti_join(apply: &Apply) -> bool {
    let ApplyKind::Compare { left, .. } = &apply.kind else { return true };
    left.iter().all(|operand| is_never_null(operand, &apply.outer))
        && apply.inner.outputs().iter().all(|column| is_not_null(&apply.inner, column.id))
}

/// The comparisons of an ANY subquery with its operands.
fn comparisons(apply: &Apply) -> Vec<Expr> {
    let ApplyKind::Compare { left, operators, .. } = &apply.kind else { return Vec::new() };
    let pairs = left.iter().zip(apply.inner.outputs()).map(|(operand, column)| vec![operand.clone(), column.expr()]);
    pairs.zip(operators).map(|(args, function)| Expr::Call { function: *function, args, ty: SqlType::BOOL }).collect()
}

/// Removes the nodes that cannot change whether there is a row.
fn keep_existence(plan: &mut Plan) {
    let is_positive = |limit: &Expr| matches!(limit, Expr::Const { value: Datum::Int8(1..) | Datum::Int4(1..), .. });
    loop {
        *plan = match &mut plan.node {
            Node::Project { input, exprs } if !exprs.iter().any(is_volatile) => input.take(),
            Node::Sort { input, .. } | Node::Distinct { input, .. } => input.take(),
            Node::Limit { input, limit, offset: None, with_ties: None } if limit.as_ref().is_none_or(is_positive) => {
                input.take()
            }
            _ => return,
        };
    }
}

fn lateral_join(apply: &mut Apply, cx: &PassContext<'_>) -> Option<Plan> {
    if !may_run_once(apply) || is_cheaper_per_row(apply, cx) {
        return None;
    }
    let mut conditions = pull_join_conditions(apply)?;
    let ApplyKind::Lateral { left_join, condition } = &mut apply.kind else { unreachable!("the subquery is lateral") };
    conditions.extend(condition.take().into_iter().flat_map(conjuncts));
    let kind = if *left_join { JoinKind::Left } else { JoinKind::Inner };
    Some(apply.outer.take().joined(kind, apply.inner.take(), conditions))
}
