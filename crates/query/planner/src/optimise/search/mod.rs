//! The plan search: every choice among equivalent plans is made here, by cost.
//!
//! ```text
//! logical plan ─register→ memo of groups ─goals flow down, paths come up→ cheapest path ─build→ plan
//! ```
//!
//! * A *group* ([`memo`]) stands for one result: a table with its conditions, a graph of joins, another operator, or
//!   several forms of one subquery.
//! * A *goal* ([`goal`]) is what a consumer asks of a group: an order, conditions with parameters from an outer row, and
//!   whether it may stop early.
//! * A *path* ([`path`]) is one way to meet a goal, with its start-up cost, its total cost, and how much of the order it has.
//!
//! A group translates a goal into goals for its inputs, and keeps the paths that no other dominates. Results are cached by
//! group and goal. The paths are those of PostgreSQL's planner; as in Volcano they are made on demand, so an order or a
//! parameter reaches through any operator that can pass it on. `docs/internals/planner.md` walks through an example.
//!
//! The search does not move aggregates across joins, and does not sort in order to merge or to group.

mod access;
mod alternatives;
mod appends;
mod build;
mod cost;
mod dispatch;
mod enumerate;
mod equalities;
mod goal;
mod graph;
mod graph_builder;
mod index_orders;
mod join_methods;
mod join_order;
mod memo;
mod operators;
mod ordering;
mod parameters;
mod path;
mod register;
mod relation_set;
mod scans;
mod system_views;

use sqlstate::SqlResult;

use self::dispatch::Search;
use self::goal::Goal;
use super::logical::PassContext;
use crate::plan::Plan;

/// The share of its rows that a cursor is expected to fetch, as PostgreSQL's `cursor_tuple_fraction`.
const CURSOR_FRACTION: f64 = 0.1;

/// Replaces a rewritten logical plan by the cheapest equivalent one that is found.
pub fn search(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let (memo, root) = register::register(plan.take(), cx)?;
    let goal = Goal { may_stop: cx.hints.is_cursor, ..Goal::default() };
    let fraction = if goal.may_stop { CURSOR_FRACTION } else { 1.0 };
    let path = Search::new(&memo, cx).paths(root, &goal).cheapest_for(fraction).clone();
    *plan = build::build(&path, memo, cx);
    Ok(())
}
