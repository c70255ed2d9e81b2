//! Reads `min` and `max` of an indexed column from the ends of the index.
//!
//! `SELECT max(a) FROM t WHERE c` becomes `SELECT (SELECT a FROM t WHERE c AND a IS NOT NULL ORDER BY a DESC LIMIT 1)`.

use functions::{Aggregate, Expr, SortKey};
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use super::access::has_first_row_by;
use crate::optimise::analysis::nulls::is_never_null;
use crate::optimise::analysis::sargs::without_widening;
use crate::optimise::logical::{Definitions, PassContext};
use crate::plan::expression::{conjunction, constant, is_row_free, is_volatile};
use crate::plan::{Apply, ApplyKind, Node, Plan};

pub fn min_max(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, min_max)?;
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, .. } = &plan.node else { return Ok(()) };
    if !keys.is_empty() || aggregates.is_empty() {
        return Ok(());
    }
    let subqueries = aggregates.iter().map(|aggregate| first_row(input, aggregate, cx));
    let Some(subqueries) = subqueries.collect::<Option<Vec<Plan>>>() else { return Ok(()) };
    let rewritten = subqueries.into_iter().zip(plan.own_columns()).fold(Plan::one_row(), |outer, (inner, column)| {
        let (outer, inner) = (Box::new(outer), Box::new(inner));
        let apply = Apply { outer, inner, bindings: Vec::new(), kind: ApplyKind::Scalar, guard: None };
        Plan::defining(Node::Apply(apply), [column])
    });
    *plan = rewritten;
    Ok(())
}

/// The query for the aggregate's value, if an index serves it.
fn first_row(input: &Plan, aggregate: &Aggregate, cx: &mut PassContext<'_>) -> Option<Plan> {
    let descending = match types::aggregates::by_kind(aggregate.function)?.function.name {
        "min" => false,
        "max" => true,
        _ => return None,
    };
    let ([argument], None, []) = (&aggregate.args[..], &aggregate.filter, &aggregate.order_by[..]) else { return None };
    let mut argument = argument.clone();
    let source = match &input.node {
        Node::Project { input: source, exprs } if !exprs.iter().any(is_volatile) => {
            Definitions::new(&input.ids, exprs).substitute(&mut argument);
            &**source
        }
        _ => input,
    };
    let is_plain_scan = matches!(&source.node, Node::Scan(scan) if scan.lock.is_none()) && !source.node.is_volatile();
    if !is_plain_scan || is_volatile(&argument) || is_row_free(&argument) {
        return None;
    }
    let key = SortKey { expr: without_widening(&argument).clone(), descending, nulls_first: descending };
    let mut rows = source.clone();
    if let Node::Scan(scan) = &mut rows.node
        && !is_never_null(&key.expr, source)
    {
        let not_null = Expr::IsNull { arg: Box::new(key.expr.clone()), negated: true };
        scan.filter = conjunction(scan.filter.take().into_iter().chain([not_null]));
    }
    if !has_first_row_by(&rows, &key, cx) {
        return None;
    }
    let input =
        Box::new(Plan::passing(Node::Sort { input: Box::new(rows), keys: vec![key], limit: None, presorted: 0 }));
    let limit = Some(constant(Datum::Int8(1), SqlType::INT8));
    let first = Plan::passing(Node::Limit { input, limit, offset: None, with_ties: None });
    Some(first.forwarding(|_| false).with_column(cx.new_column(), argument))
}
