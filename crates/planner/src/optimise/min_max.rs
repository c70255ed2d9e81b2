//! `min` and `max` of an indexed column are read from the ends of the index.
//!
//! `SELECT max(a) FROM t WHERE c` becomes `SELECT (SELECT a FROM t WHERE c AND a IS NOT NULL ORDER BY a DESC LIMIT 1)`.

use expr::{Aggregate, Datum, Expr, SortKey, SqlType};

use super::access::has_first_row_by;
use super::deeper;
use super::sargs::plain_column;
use crate::plan::expression::{conjunction, constant, is_volatile, substitute};
use crate::plan::{Apply, ApplyKind, Node, Plan};

pub fn min_max(plan: &mut Plan) {
    for input in plan.node.inputs_mut() {
        deeper(|| min_max(input));
    }
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, .. } = &plan.node else { return };
    if !keys.is_empty() || aggregates.is_empty() {
        return;
    }
    let subqueries = aggregates.iter().map(|aggregate| first_row(input, aggregate));
    let Some(subqueries) = subqueries.collect::<Option<Vec<Plan>>>() else { return };
    let fields = std::mem::take(&mut plan.fields);
    *plan = subqueries.into_iter().fold(Plan::one_row(), |outer, inner| {
        let fields = fields[..=outer.width()].to_vec();
        let (outer, inner) = (Box::new(outer), Box::new(inner));
        let apply = Apply { outer, inner, bindings: Vec::new(), kind: ApplyKind::Scalar, guard: None };
        Plan::new(Node::Apply(apply), fields)
    });
}

/// The query for the aggregate's value, if an index serves it.
fn first_row(input: &Plan, aggregate: &Aggregate) -> Option<Plan> {
    let descending = match expr::aggregates::by_kind(aggregate.function)?.function.name {
        "min" => false,
        "max" => true,
        _ => return None,
    };
    let ([argument], None) = (&aggregate.args[..], &aggregate.filter) else { return None };
    let mut argument = argument.clone();
    let source = match &input.node {
        Node::Project { input, exprs } if !exprs.iter().any(is_volatile) => {
            substitute(&mut argument, exprs);
            &**input
        }
        _ => input,
    };
    let Node::Scan(scan) = &source.node else { return None };
    if scan.lock.is_some() || scan.filter.as_ref().is_some_and(is_volatile) || !aggregate.order_by.is_empty() {
        return None;
    }
    let mut scan = scan.clone();
    let index = plain_column(&argument)?;
    let column = Expr::Column { index, ty: source.fields[index].ty };
    if !scan.table.column(scan.columns[index])?.not_null {
        let not_null = Expr::IsNull { arg: Box::new(column.clone()), negated: true };
        scan.filter = conjunction(scan.filter.take().into_iter().chain([not_null]));
    }
    let key = SortKey { expr: column, descending, nulls_first: descending };
    if !has_first_row_by(&scan, &key) {
        return None;
    }
    let input = Box::new(Plan::new(Node::Scan(scan), source.fields.clone()).sort(vec![key]));
    let limit = Some(constant(Datum::Int8(1), SqlType::INT8));
    let first = Plan::new(Node::Limit { input, limit, offset: None, with_ties: None }, source.fields.clone());
    Some(first.project(vec![argument]))
}
