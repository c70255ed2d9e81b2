//! Turns subqueries that would run once per row into joins.
//!
//! ```text
//! WHERE EXISTS (…), x IN (…)          semi join
//! WHERE NOT EXISTS (…)                anti join
//! WHERE x NOT IN (…), x > ALL (…)     anti join, if it is correlated or NOT IN meets no NULL, and in an incremental view
//! LATERAL (…)                         inner or left join
//! ```
//!
//! These lose nothing, since the search can still run the right side of a join for each left row. Only conditions may
//! refer to the outer row, and the subquery must not be volatile. A subquery whose value is needed stays, and the search
//! compares it with its [`uncorrelated_form`].

mod append;
mod derived_tables;
mod existence;
mod pull;
mod uncorrelated;

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, SqlType, operators};

use self::derived_tables::tests_derived_table;
use self::existence::{join_nested_subqueries, keep_existence, keep_values};
pub(super) use self::pull::may_run_once;
pub use self::pull::without_correlation;
use self::pull::{is_stable_between_rows, pull_join_conditions};
pub use self::uncorrelated::{Link, uncorrelated_form};
use crate::optimise::analysis::nulls::is_never_null;
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::analysis::slots::bound_by;
use crate::optimise::logical::{PassContext, forwards, renew_ids};
use crate::plan::expression::{boolean, conjunction, conjuncts, is_volatile, map_columns};
use crate::plan::failure::can_fail_by_row;
use crate::plan::{Apply, ApplyKind, JoinKey, JoinKind, Node, Plan};

/// The most nodes in a subquery that is copied. Nested subqueries would otherwise triple the plan at each level.
const COPIED_NODES_MAX: usize = 1000;

pub fn decorrelate(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, decorrelate)?;
    let rewritten = match &mut plan.node {
        Node::Filter { input, condition } => semi_join(input, condition, cx),
        Node::Apply(apply) => {
            match apply.kind {
                ApplyKind::Exists => keep_existence(&mut apply.inner, cx)?,
                ApplyKind::Compare { .. } => keep_values(&mut apply.inner),
                ApplyKind::Scalar | ApplyKind::Array | ApplyKind::Lateral { .. } => {}
            }
            lateral_join(apply, cx)
        }
        _ => None,
    };
    if let Some(rewritten) = rewritten {
        *plan = rewritten;
    }
    Ok(())
}

/// Makes joins of the EXISTS subqueries whose conditions could not be pulled out again once they have been pushed down.
pub fn join_with_derived_tables(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, join_with_derived_tables)?;
    match &mut plan.node {
        Node::Filter { input, condition } => join_early(input, conditions_of(condition), cx),
        _ => Ok(()),
    }
}

/// Visits the subqueries below a filter. The filter keeps its `terms`, of which each join makes one true.
fn join_early(plan: &mut Plan, terms: &[Expr], cx: &mut PassContext<'_>) -> SqlResult<()> {
    let Node::Apply(apply) = &mut plan.node else { return Ok(()) };
    cx.step(|cx| join_early(&mut apply.outer, terms, cx))?;
    if matches!(apply.kind, ApplyKind::Exists)
        && tests_derived_table(apply)
        && let Some(join) = terms.iter().find_map(|term| semi_join(plan, term, cx))
    {
        *plan = join;
    }
    Ok(())
}

/// Rewrites a filter that tests the EXISTS, ANY or ALL subquery below it.
fn semi_join(input: &mut Plan, condition: &Expr, cx: &mut PassContext<'_>) -> Option<Plan> {
    let (Node::Apply(apply), &[result]) = (&mut input.node, &input.ids[..]) else { return None };
    let mut terms = conditions_of(condition).iter().enumerate();
    let (position, value) = terms.find_map(|(position, term)| Some((position, required_value(term, result)?)))?;
    // PostgreSQL, too, makes this join even if the statement changes settings.
    if apply.guard.is_some() || !is_stable_between_rows(apply) {
        return None;
    }
    let (kind, comparison) = join_for(apply, value, cx)?;
    let correlation = pull_join_conditions(apply, cx).or_else(|| pull_from_nested(apply, cx))?;
    let join = match comparison {
        Some(Expr::IsBool { arg, value: Some(false), negated: true })
            if cx.requires_joins
                && kind == JoinKind::Anti
                && correlation.is_empty()
                && are_hashed(&arg)
                && apply.inner.nodes().count() <= COPIED_NODES_MAX =>
        {
            not_in_joins(apply.outer.take(), apply.inner.take(), *arg, cx)
        }
        _ => apply.outer.take().joined(kind, apply.inner.take(), correlation.into_iter().chain(comparison)),
    };
    let mut remaining = conditions_of(condition).to_vec();
    remaining.remove(position);
    Some(join.forwarding(|_| true).with_column(result, boolean(value)).filtered(remaining))
}

/// Like [`pull_join_conditions`], for an EXISTS in which a further subquery refers to the outer row.
fn pull_from_nested(apply: &mut Apply, cx: &mut PassContext<'_>) -> Option<Vec<Expr>> {
    let mut joined = apply.inner.clone();
    if !matches!(apply.kind, ApplyKind::Exists) || !join_nested_subqueries(&mut joined, &bound_by(apply), cx) {
        return None;
    }
    let written = std::mem::replace(&mut apply.inner, joined);
    let conditions = pull_join_conditions(apply, cx);
    if conditions.is_none() {
        apply.inner = written;
    }
    conditions
}

/// The value that `condition` requires of a boolean column, if that is all it says.
fn required_value(condition: &Expr, id: usize) -> Option<bool> {
    match condition {
        Expr::IsBool { arg, value: Some(value), negated: false } => forwards(arg, id).then_some(*value),
        Expr::Not(arg) => forwards(arg, id).then_some(false),
        Expr::Call { function, args, .. } => match (operators::conventional(*function)?.name, &args[..]) {
            ("=", [arg, Expr::Const { value: Datum::Bool(value), .. }]) => forwards(arg, id).then_some(*value),
            _ => None,
        },
        other => forwards(other, id).then_some(true),
    }
}

/// The join that keeps the outer rows for which the subquery has `value`, and its condition apart from the correlation.
fn join_for(apply: &Apply, value: bool, cx: &PassContext<'_>) -> Option<(JoinKind, Option<Expr>)> {
    let is_correlated = !apply.bindings.is_empty();
    let (left, functions, all) = match &apply.kind {
        // An uncorrelated EXISTS runs once as it is, and stops at its first row.
        ApplyKind::Exists if is_correlated => return Some((if value { JoinKind::Semi } else { JoinKind::Anti }, None)),
        ApplyKind::Compare { left, operators, all } => (left, operators, *all),
        _ => return None,
    };
    // Unlike EXISTS, PostgreSQL runs such a subquery for each row.
    if left.iter().any(is_volatile) || is_correlated && apply.inner.any_expr(can_fail_by_row) {
        return None;
    }
    let right: Vec<Expr> = apply.inner.outputs().into_iter().map(|column| column.expr()).collect();
    let pairs = left.iter().zip(&right).zip(functions).map(|((a, b), function)| Expr::Call {
        function: *function,
        args: vec![a.clone(), b.clone()],
        ty: SqlType::BOOL,
    });
    // Rows differ if any of their columns do.
    let differs = operators::conventional(*functions.first()?).is_some_and(|operator| operator.name == "<>");
    let comparison = if differs { Expr::Or(pairs.collect()) } else { conjunction(pairs)? };
    // One row for which this is true makes ANY true, or ALL false.
    let mut decides = if all { Expr::Not(Box::new(comparison)) } else { comparison };
    simplify_expr(&mut decides);
    if value != all {
        return Some((JoinKind::Semi, Some(decides)));
    }
    // Requiring ANY to be false, or ALL to be true, needs `decides` to be false for every row. A NULL prevents that.
    let is_never_unknown = are_hashed(&decides)
        && left.iter().all(|operand| is_never_null(operand, &apply.outer))
        && right.iter().all(|column| is_never_null(column, &apply.inner));
    match is_never_unknown {
        true => Some((JoinKind::Anti, Some(decides))),
        false => (is_correlated || cx.requires_joins).then(|| (JoinKind::Anti, Some(is_not_false(decides)))),
    }
}

/// Whether all terms are equalities that can be join keys. They are unknown only if an operand is NULL.
fn are_hashed(terms: &Expr) -> bool {
    conditions_of(terms).iter().all(|term| term.builtin_function().is_some_and(JoinKey::hashes))
}

fn is_not_false(condition: Expr) -> Expr {
    Expr::IsBool { arg: Box::new(condition), value: Some(false), negated: true }
}

/// An anti join on `equal IS NOT FALSE`, which would compare all pairs of rows, as one on `equal` and one for the NULLs of each side.
fn not_in_joins(mut outer: Plan, inner: Plan, equal: Expr, cx: &mut PassContext<'_>) -> Plan {
    for side in 0..2 {
        let operands = conditions_of(&equal).iter().filter_map(|term| match term {
            Expr::Call { args, .. } => args.get(side),
            _ => None,
        });
        let nullable = operands.filter(|operand| !is_never_null(operand, if side == 0 { &outer } else { &inner }));
        let nulls: Vec<Expr> = nullable.map(|it| Expr::IsNull { arg: Box::new(it.clone()), negated: false }).collect();
        if nulls.is_empty() {
            continue;
        }
        let (mut copy, mut terms) = (inner.clone(), [Expr::Or(nulls), is_not_false(equal.clone())]);
        renew_ids(&mut copy, &mut || cx.new_column());
        let (old, new) = (inner.outputs(), copy.outputs());
        for term in &mut terms {
            map_columns(term, &mut |id| old.iter().position(|it| it.id == id).map_or(id, |position| new[position].id));
            simplify_expr(term);
        }
        outer = outer.joined(JoinKind::Anti, copy, terms);
    }
    outer.joined(JoinKind::Anti, inner, [equal])
}

fn lateral_join(apply: &mut Apply, cx: &mut PassContext<'_>) -> Option<Plan> {
    if !matches!(apply.kind, ApplyKind::Lateral { .. }) || apply.guard.is_some() || !may_run_once(apply, cx) {
        return None;
    }
    // A join would not keep the order of the rows that belong to one outer row.
    if !apply.bindings.is_empty() && is_sorted(&apply.inner) {
        return None;
    }
    let mut conditions = pull_join_conditions(apply, cx)?;
    let ApplyKind::Lateral { left_join, condition } = &mut apply.kind else { unreachable!("the subquery is lateral") };
    conditions.extend(condition.take().into_iter().flat_map(conjuncts));
    let kind = if *left_join { JoinKind::Left } else { JoinKind::Inner };
    Some(apply.outer.take().joined(kind, apply.inner.take(), conditions))
}

fn is_sorted(mut plan: &Plan) -> bool {
    while let Node::Project { input, .. } | Node::Filter { input, .. } | Node::Distinct { input, .. } = &plan.node {
        plan = input;
    }
    matches!(plan.node, Node::Sort { .. })
}
