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
//! parameter reaches through any operator that can pass it on.
//!
//! # Example
//!
//! `orders` has 10,000 rows and an index on `placed`, and `customer` has 2,000 rows.
//!
//! ```text
//! SELECT o.id, c.name FROM orders o JOIN customer c ON c.id = o.customer_id ORDER BY o.placed DESC, o.total LIMIT 20
//!
//! group          goals, flowing down                 paths, coming up
//! Limit          all rows                            A
//! └ Sort         may stop                            A and B with an incremental sort, C with a full sort
//!   └ Joins      placed DESC, total; may stop        A: 1, with lookups by 4     B: 1, with a hash table of 3
//!     │          all rows                            C: 2, with a hash table of 3
//!     ├ orders   placed DESC, total; may stop        1: the index backwards, which has the first key
//!     │          all rows                            2: the whole table
//!     └ customer all rows                            3: the whole table
//!                id = $n                             4: one row by its primary key
//! ```
//!
//! The sort keeps all three paths, because each that starts sooner costs more in total: A costs 90 before its first row and
//! 112,000 for all, B 4,100 and 70,000, and C 27,000 and 61,000. Only the limit knows that 20 of the 10,000 rows are read. They
//! cost 310, 4,200 and 27,000, so A wins. Without the limit the goal would not say "may stop", and only C would be kept.
//!
//! The search does not move aggregates across joins, and does not sort in order to merge or to group.

mod access;
mod alternatives;
mod appends;
mod build;
mod columns;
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
mod subquery_conditions;
mod system_views;
mod vector_searches;
mod view_cost;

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
