//! The passes, in the order in which they run. Each rewrites a logical plan to an equivalent one in polynomial time.

pub mod access;
mod distinct_counts;
mod join_keys;
mod join_order;
mod large_scans;
mod limits;
mod lookup_join;
mod min_max;
mod semi_joins;

use sqlstate::SqlResult;

use super::analysis::selectivity::Sources;
use super::analysis::simplify::simplify_expr;
use super::logical::PassContext;
use super::rewrites::{
    barriers, decorrelate, implied_conditions, init_plans, inline_ctes, invariant_subqueries, late_subqueries,
    order_filters, prune, push_filters,
};
use super::sensitivity::Sensitivity;
use crate::plan::Plan;

type Pass = fn(&mut Plan, &mut PassContext<'_>) -> SqlResult<()>;

pub const PASSES: &[(&str, Pass)] = &[
    ("simplify", simplify),
    ("inline ctes", inline_ctes::inline_ctes),
    ("find statistics", find_statistics),
    ("push filters", push_filters::push_filters),
    ("init plans", init_plans::hoist_key_subqueries),
    ("decorrelate", decorrelate::decorrelate),
    ("push filters", push_filters::push_filters),
    ("security barriers", barriers::remove_scan_barriers),
    ("find statistics", find_statistics),
    ("implied conditions", implied_conditions::add_implied_conditions),
    ("parameter sensitivity", record_sensitivity),
    ("late subqueries", late_subqueries::postpone_subqueries),
    ("semi joins", semi_joins::invert_semi_joins),
    ("distinct counts", distinct_counts::count_after_distinct),
    ("prune for costs", prune_for_costs),
    ("order joins", join_order::order_joins),
    ("join keys", join_keys::find_join_keys),
    ("prune", prune::prune),
    ("min max", min_max::min_max),
    ("lookup joins", lookup_join::choose_join_methods),
    ("top-n per partition", limits::limit_each_partition),
    ("choose indexes", access::choose_indexes),
    ("order filters", order_filters::order_filters),
    ("limits", limits::push_limits),
    ("invariant subqueries", invariant_subqueries::share_invariant_subqueries),
    ("large scans", large_scans::mark_large_scans),
    ("estimate", record_estimates),
];

/// Folds constants, and gives conditions the shapes that later passes look for.
fn simplify(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    plan.node.exprs_mut(&mut simplify_expr);
    cx.each_input(plan, simplify)
}

/// Traces columns to their tables. It runs again once decorrelation has added columns.
fn find_statistics(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.sources = Sources::of(plan, &cx.hints.eval);
    Ok(())
}

fn record_sensitivity(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.sensitivity = Sensitivity::of(plan, &cx.sources);
    Ok(())
}

/// The cost of reading an index depends on whether it has the columns that are needed.
fn prune_for_costs(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if cx.estimator().has_statistics() { prune::prune(plan, cx) } else { Ok(()) }
}

/// Fills in rows and costs for EXPLAIN.
fn record_estimates(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, record_estimates)?;
    plan.rows = cx.estimator().rows_from_inputs(plan);
    plan.cost = cx.estimator().cost_from_inputs(plan);
    Ok(())
}
