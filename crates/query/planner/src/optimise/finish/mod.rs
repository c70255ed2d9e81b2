//! The steps that prepare the chosen plan for the executor. They make no choices.

mod large_scans;
mod large_values;
mod limits;
mod vector_searches;

use sqlstate::SqlResult;

use super::logical::PassContext;
use super::rewrites::{Pass, order_filters, place_one_time_conditions, share_invariant_subqueries};
use crate::plan::Plan;

pub const FINISH: &[(&str, Pass)] = &[
    ("place one-time conditions", place_one_time_conditions),
    ("order filters", order_filters),
    ("limits", limits::push_limits),
    ("vector searches", vector_searches::prepare_vector_searches),
    ("invariant subqueries", share_invariant_subqueries),
    ("large scans", large_scans::mark_large_scans),
    ("large values", large_values::postpone_large_values),
    ("estimates", complete_estimates),
];

/// Estimates the nodes that had no path of their own.
fn complete_estimates(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, complete_estimates)?;
    if plan.rows == 0.0 {
        plan.rows = cx.estimator().rows_from_inputs(plan);
        plan.cost = plan.node.input_list().iter().fold(0.0, |cost, input| cost + input.cost);
    }
    Ok(())
}
