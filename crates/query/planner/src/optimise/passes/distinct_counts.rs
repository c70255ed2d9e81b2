//! Counts the distinct values of a large input after a DISTINCT, whose one hash table is cheaper than a set for each group.
//!
//! `SELECT k, count(DISTINCT x) FROM t GROUP BY k` becomes `SELECT k, count(x) FROM (SELECT DISTINCT k, x FROM t) GROUP BY k`.

use functions::Aggregate;
use sqlstate::SqlResult;

use crate::optimise::logical::{PassContext, column};
use crate::plan::{Node, Plan};

const INPUT_ROWS_MIN: f64 = 5000.0;

pub fn count_after_distinct(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if !cx.estimator().has_statistics() {
        return Ok(());
    }
    cx.each_input(plan, count_after_distinct)?;
    let is_volatile = plan.node.is_volatile();
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, .. } = &mut plan.node else { return Ok(()) };
    let [count] = &mut aggregates[..] else { return Ok(()) };
    if is_volatile || !is_distinct_count(count) || cx.estimator().rows(input) < INPUT_ROWS_MIN {
        return Ok(());
    }
    let mut values = input.take().forwarding(|_| false);
    for expr in keys.iter_mut().chain(&mut count.args) {
        let id = cx.new_column();
        let computed = std::mem::replace(expr, column(id, expr.ty()));
        cx.sources.define(id, &computed);
        values = values.with_column(id, computed);
    }
    count.distinct = false;
    count.order_by.clear();
    **input = Plan::passing(Node::Distinct { input: Box::new(values), on: None, ordered: false });
    Ok(())
}

fn is_distinct_count(call: &Aggregate) -> bool {
    let is_count = types::aggregates::by_kind(call.function).is_some_and(|entry| entry.function.name == "count");
    is_count && call.distinct && call.filter.is_none() && call.user.is_none()
}
