//! Conditions that cannot fail are evaluated first.
//!
//! They are also the cheap ones, and PostgreSQL evaluates cheap conditions first. Queries rely on that without saying
//! so: `WHERE val::int > 8 AND is_number`.

use functions::Expr;
use sqlstate::SqlResult;

use crate::optimise::logical::PassContext;
use crate::plan::failure::can_fail;
use crate::plan::{Node, Plan};

pub fn order_filters(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    match &mut plan.node {
        Node::Scan(scan) => scan.filter.iter_mut().for_each(order),
        Node::VirtualScan { filter, .. } => filter.iter_mut().for_each(order),
        Node::Filter { condition, .. } => order(condition),
        Node::Join(join) => join.condition.iter_mut().for_each(order),
        Node::LookupJoin { scan, condition, .. } => scan.filter.iter_mut().chain(condition).for_each(order),
        _ => {}
    }
    cx.each_input(plan, order_filters)
}

fn order(condition: &mut Expr) {
    if let Expr::And(terms) = condition {
        terms.sort_by_cached_key(can_fail);
    }
}
