//! Chooses an index for each scan, and removes the sorts that an index makes unnecessary.
//!
//! The order that a `Sort` requires travels down through the nodes that preserve the order of their input. If the scan at
//! the bottom can provide it, the `Sort` is removed. Where scans have the order of a join key or of group keys anyway, the
//! join becomes a merge join and the aggregate a streaming one.

mod path;

use catalog::ColumnId;
use functions::{Expr, SortKey};
use sqlstate::SqlResult;
use types::SqlType;

use self::path::{best_path, choose_path};
use crate::optimise::analysis::cost::{COLUMNAR_ROWS_MIN, columnar_cost};
use crate::optimise::analysis::estimate::expected_count;
use crate::optimise::analysis::sargs::{Keys, conditions_of};
use crate::optimise::logical::{Definitions, PassContext, refers_to};
use crate::optimise::rewrites::prune::drop_scan_columns;
use crate::plan::expression::{ascending, is_volatile, node_count};
use crate::plan::failure::sort_alike;
use crate::plan::{Join, JoinKey, JoinKind, Node, Plan};

/// A larger sort key is not compared with the expressions of indexes.
const KEY_NODES_MAX: usize = 100;

/// A smaller right input is hashed, since that takes little memory.
const MERGE_ROWS_MIN: f64 = 2000.0;

/// Up to this many rows are hashed if the other input is so many times larger, because their keys then filter its scan.
const FILTERING_ROWS_MAX: f64 = 500_000.0;
const FILTERING_RATIO: f64 = 4.0;

pub fn choose_indexes(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    choose(plan, &Required::default(), cx).map(drop)
}

/// What the consumer of a plan asks of it.
#[derive(Clone, Default)]
struct Required {
    /// Empty for any order.
    order: Vec<SortKey>,
    /// About this many rows are read. For costs only.
    limit: Option<u64>,
}

impl Required {
    fn order(order: &[SortKey]) -> Required {
        Required { order: order.to_vec(), limit: None }
    }
}

/// Returns whether the plan's rows come in the required order.
fn choose(plan: &mut Plan, required: &Required, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    Ok(cx.step(|cx| choose_in(plan, required, cx))? || required.order.is_empty())
}

fn choose_in(plan: &mut Plan, required: &Required, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    match &mut plan.node {
        Node::VirtualScan { table, columns, equal, filter } => {
            *equal = lookups(&Keys::new(table, columns, &plan.ids), filter.as_ref());
            Ok(false)
        }
        Node::Scan(_) => Ok(choose_for_scan(plan, required, cx)),
        // The sample depends on the order of the rows, which must not vary with the columns that a query reads.
        Node::Sample { .. } => Ok(false),
        Node::Sort { input, keys, limit: None, .. } => {
            let is_required_order = begins_with(keys, &required.order);
            if choose(input, &Required { order: keys.clone(), limit: required.limit }, cx)? {
                *plan = input.take();
            }
            Ok(is_required_order)
        }
        Node::Limit { input, limit, offset, with_ties } => {
            let limit = expected_limit(limit.as_ref().filter(|_| with_ties.is_none()), offset.as_ref());
            // The consumer's order is not passed down, where it would decide which rows are within the limit.
            choose(input, &Required { order: Vec::new(), limit }, cx).map(|_| false)
        }
        Node::Project { input, exprs } => {
            let (mut below, definitions) = (required.clone(), Definitions::new(&plan.ids, exprs.iter()));
            below.order.iter_mut().for_each(|key| definitions.substitute(&mut key.expr));
            match is_indexable(&below.order) {
                true => choose(input, &below, cx),
                false => choose_indexes(input, cx).map(|()| false),
            }
        }
        Node::Filter { input, .. } => choose(input, &Required::order(&required.order), cx),
        Node::LockRows { input, .. } | Node::Barrier { input } => choose(input, required, cx),
        // Right and full joins return the unmatched rows of the right side last.
        Node::Join(join) if !matches!(join.kind, JoinKind::Right | JoinKind::Full) => {
            if let Some(key) = merge_key(join, required, cx) {
                return choose_for_merge(join, key, cx);
            }
            choose_indexes(&mut join.right, cx)?;
            choose_outer(&mut join.left, required, cx)
        }
        Node::Aggregate { input, keys, grouping_sets: None, ordered, .. } if cx.estimator().has_statistics() => {
            let order = free_order(input, keys, cx);
            *ordered = choose(input, &Required::order(&order), cx)? && !order.is_empty();
            let (mut wanted, definitions) = (required.order.clone(), Definitions::new(&plan.ids, keys.iter()));
            wanted.iter_mut().for_each(|key| definitions.substitute(&mut key.expr));
            Ok(*ordered && begins_with(&order, &wanted))
        }
        Node::LookupJoin { input, .. } => choose_outer(input, required, cx),
        Node::Apply(apply) => {
            choose(&mut apply.inner, &Required { order: Vec::new(), limit: apply.kind.rows_needed() }, cx)?;
            choose_outer(&mut apply.outer, required, cx)
        }
        Node::With { ctes, body } => {
            ctes.iter_mut().try_for_each(|cte| choose_indexes(&mut cte.plan, cx))?;
            choose(body, required, cx)
        }
        Node::InitPlan { value, body, .. } => {
            choose_indexes(value, cx)?;
            choose(body, required, cx)
        }
        _ => cx.each_input(plan, choose_indexes).map(|()| false),
    }
}

/// About how many rows a LIMIT reads.
pub fn expected_limit(limit: Option<&Expr>, offset: Option<&Expr>) -> Option<u64> {
    Some(expected_count(limit?).saturating_add(offset.map_or(0, expected_count)))
}

/// Whether an order is worth comparing with the keys of indexes.
pub fn is_indexable(order: &[SortKey]) -> bool {
    order.iter().all(|key| node_count(&key.expr) <= KEY_NODES_MAX && !is_volatile(&key.expr))
}

/// A join key in whose order both inputs can be read, if that is also the required order.
fn merge_key(join: &Join, required: &Required, cx: &PassContext<'_>) -> Option<usize> {
    let is_free = |input: &Plan, key: &Expr| !free_order(input, std::slice::from_ref(key), cx).is_empty();
    let serves = |key: &JoinKey| {
        begins_with(&[ascending(key.left.clone())], &required.order)
            && sort_alike(key.left.ty().collation, key.right.ty().collation)
            && is_free(&join.left, &key.left)
            && is_free(&join.right, &key.right)
    };
    let is_large = cx.estimator().has_statistics() && join.right.rows >= MERGE_ROWS_MIN;
    let (smaller, larger) = (join.left.rows.min(join.right.rows), join.left.rows.max(join.right.rows));
    let filters = required.order.is_empty()
        && smaller <= FILTERING_ROWS_MAX
        && larger > COLUMNAR_ROWS_MIN.max(smaller * FILTERING_RATIO);
    if is_large && !filters { join.equal.iter().position(serves) } else { None }
}

fn choose_for_merge(join: &mut Join, key: usize, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    let key = &mut join.equal[key];
    let is_left_sorted = choose(&mut join.left, &Required::order(&[ascending(key.left.clone())]), cx)?;
    let is_right_sorted = choose(&mut join.right, &Required::order(&[ascending(key.right.clone())]), cx)?;
    key.is_sorted = is_left_sorted && is_right_sorted;
    Ok(is_left_sorted)
}

/// The ascending order of `keys`, if `input` is a scan that has it at about no extra cost. Empty otherwise.
fn free_order(input: &Plan, keys: &[Expr], cx: &PassContext<'_>) -> Vec<SortKey> {
    let order: Vec<SortKey> = keys.iter().cloned().map(ascending).collect();
    let is_free = cost_in_order(input, &order, u64::MAX, cx).is_some_and(|cost| {
        best_path(input, &Required::default(), cx).is_some_and(|unordered| cost <= unordered.cost * 1.2)
    });
    if is_free { order } else { Vec::new() }
}

/// The cost of the first `rows` rows of a scan, if its best index for that provides the order.
pub fn cost_in_order(scan: &Plan, order: &[SortKey], rows: u64, cx: &PassContext<'_>) -> Option<f64> {
    if !matches!(scan.node, Node::Scan(_)) || order.is_empty() || !is_indexable(order) {
        return None;
    }
    let path = best_path(scan, &Required { order: order.to_vec(), limit: Some(rows) }, cx)?;
    path.reverse.map(|_| path.cost)
}

/// Also drops the columns that only the conditions which became key ranges have read.
fn choose_for_scan(plan: &mut Plan, required: &Required, cx: &PassContext<'_>) -> bool {
    let is_ordered = choose_path(plan, required, cx);
    drop_scan_columns(plan, &cx.needed);
    is_ordered
}

/// Whether rows that are sorted by `keys` are also sorted by `prefix`.
fn begins_with(keys: &[SortKey], prefix: &[SortKey]) -> bool {
    let agree = |(a, b): (&SortKey, &SortKey)| {
        (a.descending, a.nulls_first) == (b.descending, b.nulls_first)
            && a.expr.same_as(&b.expr)
            && !is_volatile(&a.expr)
    };
    prefix.len() <= keys.len() && keys.iter().zip(prefix).all(agree)
}

/// For the input whose order a join preserves.
fn choose_outer(outer: &mut Plan, required: &Required, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    let is_of_outer = !required.order.is_empty() && {
        let columns = outer.output_set();
        !required.order.iter().any(|key| refers_to(&key.expr, |id| !columns.contains(id)))
    };
    Ok(choose(outer, &Required::order(if is_of_outer { &required.order } else { &[] }), cx)? && is_of_outer)
}

/// The equalities by which a system view may look its rows up. The filter keeps them.
fn lookups(keys: &Keys<'_>, filter: Option<&Expr>) -> Vec<(ColumnId, Expr)> {
    let mut equalities: Vec<(ColumnId, Expr)> = Vec::new();
    for sarg in keys.sargs(filter.into_iter().flat_map(conditions_of), 0) {
        if let Some(value) = sarg.value()
            && let Some(ty) = keys.type_of(sarg.column)
            && (value.ty().base() == ty.base() || ty == SqlType::OID || ty.is_string())
            && !equalities.iter().any(|(known, _)| *known == sarg.column)
        {
            equalities.push((sarg.column, value.clone()));
        }
    }
    equalities
}

/// The cost of a scan through its best index, as the input of a join. Columns do not help a consumer that `may_stop_early`.
pub fn best_cost(scan: &Plan, may_stop_early: bool, cx: &PassContext<'_>) -> f64 {
    let mut plan = scan.clone();
    choose_for_scan(&mut plan, &Required::default(), cx);
    let columnar = plan.node.scan().filter(|_| !may_stop_early && !cx.hints.avoids_seq_scans).and_then(columnar_cost);
    columnar.unwrap_or_else(|| cx.estimator().cost_from_inputs(&plan))
}

/// Whether the first row of a scan in this order would be read from an index, without a sort.
pub fn has_first_row_by(scan: &Plan, key: &SortKey, cx: &PassContext<'_>) -> bool {
    choose_path(&mut scan.clone(), &Required { order: vec![key.clone()], limit: Some(1) }, cx)
}
