//! Other forms of an aggregate, which are better for some tables and worse for others.

use functions::{Aggregate, Expr, SortKey};
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use crate::optimise::analysis::indexes::is_indexed;
use crate::optimise::analysis::nulls::is_never_null;
use crate::optimise::analysis::sargs::without_widening;
use crate::optimise::logical::{PassContext, column, refers_to};
use crate::optimise::rewrites::push_filters;
use crate::plan::expression::constant;
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan, deeper};

/// `SELECT max(a) FROM t` as `SELECT (SELECT a FROM t WHERE a IS NOT NULL ORDER BY a DESC LIMIT 1)`.
pub fn extremes_as_first_rows(plan: &Plan, cx: &mut PassContext<'_>) -> SqlResult<Option<Plan>> {
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, .. } = &plan.node else { return Ok(None) };
    let orders: Option<Vec<SortKey>> = aggregates.iter().map(extreme_order).collect();
    let Some(orders) = orders.filter(|orders| {
        keys.is_empty()
            && !orders.is_empty()
            && is_filtered_table(input)
            && plan.is_repeatable()
            && orders.iter().all(|key| refers_to(&key.expr, |id| is_indexed(input, id)))
    }) else {
        return Ok(None);
    };
    let mut result = Plan::one_row();
    for ((key, aggregate), output) in orders.into_iter().zip(aggregates).zip(plan.own_columns()) {
        let not_null = Expr::IsNull { arg: Box::new(key.expr.clone()), negated: true };
        let mut rows = (**input).clone().filtered((!is_never_null(&key.expr, input)).then_some(not_null));
        // A filter that is still outside its scan may have stopped at a security barrier, which is gone by now.
        if input.nodes().all(|node| matches!(node, Node::Scan(_) | Node::Project { .. } | Node::Append(_))) {
            push_filters(&mut rows, cx)?;
        }
        let sorted = Plan::passing(Node::Sort { input: Box::new(rows), keys: vec![key], limit: None, presorted: 0 });
        let limit = Some(constant(Datum::Int8(1), SqlType::INT8));
        let first =
            Plan::passing(Node::Limit { input: Box::new(sorted), limit, offset: None, with_ties: None, exact: None });
        let inner = Box::new(first.forwarding(|_| false).with_column(cx.new_column(), aggregate.args[0].clone()));
        let apply =
            Apply { outer: Box::new(result), inner, bindings: Vec::new(), kind: ApplyKind::Scalar, guard: None };
        result = Plan::defining(Node::Apply(apply), [output]);
    }
    Ok(Some(result))
}

/// Whether the plan returns the rows of tables that pass conditions, such as the subqueries of a policy.
fn is_filtered_table(plan: &Plan) -> bool {
    // Each level of nested aggregates would multiply the copies.
    let may_be_copied = |subquery: &Plan| !subquery.nodes().any(|node| matches!(node, Node::Aggregate { .. }));
    deeper(|| match &plan.node {
        Node::Scan(_) => true,
        Node::Project { input, .. } | Node::Filter { input, .. } | Node::Barrier { input } => is_filtered_table(input),
        Node::Append(append) => append.inputs.iter().all(is_filtered_table),
        Node::Join(join) if matches!(join.kind, JoinKind::Semi | JoinKind::Anti) => {
            is_filtered_table(&join.left) && may_be_copied(&join.right)
        }
        Node::Apply(apply) if !matches!(apply.kind, ApplyKind::Lateral { .. }) => {
            is_filtered_table(&apply.outer) && may_be_copied(&apply.inner)
        }
        _ => false,
    })
}

/// The order whose first value is that of the aggregate.
fn extreme_order(aggregate: &Aggregate) -> Option<SortKey> {
    let descending = match builtin_name(aggregate)? {
        "min" => false,
        "max" => true,
        _ => return None,
    };
    let ([argument], None, []) = (&aggregate.args[..], &aggregate.filter, &aggregate.order_by[..]) else { return None };
    // IS NOT NULL of a row value tests its fields.
    (!argument.ty().is_row()).then(|| SortKey {
        expr: without_widening(argument).clone(),
        descending,
        nulls_first: descending,
    })
}

pub fn is_distinct_count(node: &Node) -> bool {
    let Node::Aggregate { grouping_sets: None, aggregates, .. } = node else { return false };
    matches!(&aggregates[..], [call] if call.distinct && call.filter.is_none() && builtin_name(call) == Some("count"))
        && !node.is_volatile()
}

/// `SELECT k, count(DISTINCT x) FROM t GROUP BY k` as `SELECT k, count(x) FROM (SELECT DISTINCT k, x FROM t) GROUP BY k`,
/// which needs one hash table instead of a set for each group.
pub fn count_after_distinct(mut plan: Plan, cx: &mut PassContext<'_>) -> Plan {
    let Node::Aggregate { input, keys, aggregates, .. } = &mut plan.node else { unreachable!("the node counts") };
    let (mut values, count) = (input.take().forwarding(|_| false), &mut aggregates[0]);
    for expr in keys.iter_mut().chain(&mut count.args) {
        let id = cx.new_column();
        let reference = column(id, expr.ty());
        values = values.with_column(id, std::mem::replace(expr, reference));
    }
    count.distinct = false;
    count.order_by.clear();
    **input = Plan::passing(Node::Distinct { input: Box::new(values), on: None, ordered: false });
    plan
}

/// Whether the result of an aggregate can show the order of its input.
pub fn observes_order(aggregate: &Aggregate) -> bool {
    !matches!(builtin_name(aggregate), Some("count" | "sum" | "avg" | "min" | "max" | "bool_and" | "bool_or"))
}

/// Whether the node has an aggregate whose result grows with the rows of its group.
pub fn collects_rows(node: &Node) -> bool {
    let Node::Aggregate { aggregates, .. } = node else { return false };
    aggregates.iter().any(|call| builtin_name(call).is_some_and(|name| name.ends_with("_agg")))
}

fn builtin_name(aggregate: &Aggregate) -> Option<&'static str> {
    types::aggregates::by_kind(aggregate.function).filter(|_| aggregate.user.is_none()).map(|entry| entry.function.name)
}
