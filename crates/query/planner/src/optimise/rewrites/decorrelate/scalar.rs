//! Scalar subqueries as left joins.

use columnar::fragment::KeyFilter;
use functions::{Aggregate, Expr};
use types::{Datum, FunctionId, SqlType, operators};

use super::finds_by_index;
use super::pull::{pull_conditions, pull_join_conditions};
use crate::optimise::analysis::cost::{SUBQUERY_COST, columnar_cost};
use crate::optimise::analysis::indexes::TableScan;
use crate::optimise::analysis::slots::{bound_by, fill_slots, has_slot};
use crate::optimise::logical::{Column, Definitions, PassContext, column};
use crate::optimise::passes::access::best_cost;
use crate::plan::expression::{constant, is_row_free};
use crate::plan::failure::{aggregate_can_fail, can_fail};
use crate::plan::{Apply, Conversion, Field, JoinKey, JoinKind, Node, Plan};

/// A plan that returns the outer columns, and the subquery's value as the column `result`.
pub fn left_join(apply: &mut Apply, result: usize, may_stop_early: bool, cx: &mut PassContext<'_>) -> Option<Plan> {
    let slots = bound_by(apply);
    let (inner, conditions, value) = grouped(apply, &slots, may_stop_early, cx).or_else(|| unique(apply))?;
    let outer = apply.outer.output_set();
    let join = apply.outer.take().joined(JoinKind::Left, inner, conditions);
    Some(join.forwarding(|id| outer.contains(id)).with_column(result, value))
}

/// The right side of the join, the join conditions, and the subquery's value over the joined row.
type Rewrite = (Plan, Vec<Expr>, Expr);

/// An aggregate without GROUP BY is computed for all outer rows at once, grouped by the correlated columns.
fn grouped(apply: &Apply, slots: &[usize], may_stop_early: bool, cx: &mut PassContext<'_>) -> Option<Rewrite> {
    let (aggregation, mut value) = match &apply.inner.node {
        Node::Project { input, exprs } => (&**input, exprs.first()?.clone()),
        _ => (&*apply.inner, apply.inner.outputs().first()?.expr()),
    };
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, .. } = &aggregation.node else { return None };
    if !keys.is_empty()
        || has_slot(&value, slots)
        || aggregation.node.any_expr(|expr| has_slot(expr, slots))
        || aggregates.iter().any(aggregate_can_fail)
        || aggregation.any_expr(can_fail)
        || finds_by_index(input, slots) && (may_stop_early || !is_cheaper_whole(apply, input, cx))
    {
        return None;
    }
    let mut input = input.clone();
    let (mut keys, mut key_columns, mut conditions) = (Vec::new(), Vec::new(), Vec::new());
    for condition in pull_conditions(&mut input, slots).filter(|conditions| !conditions.is_empty())? {
        let (key, mut outer, function) = correlated_equality(&condition, slots)?;
        if !matches_one_group(&key, &outer, function) {
            return None;
        }
        fill_slots(&mut outer, &apply.bindings);
        let id = cx.new_column();
        conditions.push(Expr::Call { function, args: vec![column(id, key.ty()), outer], ty: SqlType::BOOL });
        key_columns.push((id, Field::unnamed(key.ty())));
        keys.push(key);
    }
    let results: Vec<Expr> =
        aggregation.own_columns().zip(aggregates).map(|(own, call)| or_empty_group(own, call)).collect();
    Definitions::new(&aggregation.ids, &results).substitute(&mut value);
    let columns = key_columns.iter().map(|(id, field)| Column { id: *id, field }).chain(aggregation.own_columns());
    let node = Node::Aggregate { input, keys, grouping_sets: None, aggregates: aggregates.clone(), ordered: false };
    Some((Plan::defining(node, columns), conditions, value))
}

/// Whether all values of `key` that equal one outer value are in one group. Two local times can be the same instant.
fn matches_one_group(key: &Expr, outer: &Expr, equals: FunctionId) -> bool {
    JoinKey::hashes(equals)
        || matches!(Conversion::between(key.ty(), outer.ty()), Some(Conversion::None | Conversion::Rounded))
}

/// Whether one pass over a large table in columns, filtered by the outer rows' keys, costs less than a search for each.
fn is_cheaper_whole(apply: &Apply, input: &Plan, cx: &PassContext<'_>) -> bool {
    let Some(whole) = TableScan::of(input).and_then(|table| columnar_cost(table.scan)) else { return false };
    apply.bindings.iter().all(|(_, value)| KeyFilter::serves(value.ty()))
        && cx.estimator().rows(&apply.outer) * (SUBQUERY_COST + best_cost(input, false, cx)) > 2.0 * whole
}

/// An outer row without a group gets the aggregate of no rows: 0 for a count, and NULL otherwise.
fn or_empty_group(result: Column<'_>, aggregate: &Aggregate) -> Expr {
    match types::aggregates::by_kind(aggregate.function).map(|entry| entry.function.name) {
        Some("count" | "regr_count") => {
            Expr::Coalesce { args: vec![result.expr(), constant(Datum::Int8(0), SqlType::INT8)], ty: SqlType::INT8 }
        }
        _ => result.expr(),
    }
}

/// Splits `inner expression = outer expression`. The function takes the inner side first.
fn correlated_equality(condition: &Expr, slots: &[usize]) -> Option<(Expr, Expr, FunctionId)> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let [left, right] = &args[..] else { return None };
    operators::by_function(*function).filter(|operator| operator.name == "=")?;
    let fits = |inner: &Expr, outer: &Expr| !has_slot(inner, slots) && has_slot(outer, slots) && is_row_free(outer);
    if fits(left, right) {
        return Some((left.clone(), right.clone(), *function));
    }
    fits(right, left).then_some((right.clone(), left.clone(), operators::commutator(*function)?))
}

/// A scan whose conditions fix a unique key has at most one row.
fn unique(apply: &mut Apply) -> Option<Rewrite> {
    let scan = match &apply.inner.node {
        Node::Project { input, .. } => input,
        _ => &apply.inner,
    };
    if !TableScan::of(scan)?.is_single_row() || apply.inner.any_expr(can_fail) {
        return None;
    }
    let value = apply.inner.outputs().first()?.expr();
    let conditions = pull_join_conditions(apply)?;
    Some((apply.inner.take(), conditions, value))
}
