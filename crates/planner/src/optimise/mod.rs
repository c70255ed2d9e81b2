//! Passes over plans, in a fixed order.
//!
//! What the binder makes is right and naive: each table is read whole, conditions stand where they were written, each
//! subquery runs once per row. Each pass takes a plan to an equal one that costs less, and does one thing:
//!
//! | pass | what it does |
//! | --- | --- |
//! | `simplify` | folds constants, flattens AND and OR, turns `a = 1 OR a = 2` into a list |
//! | `inline ctes` | puts a CTE that is read once in its place |
//! | `push filters` | moves conditions down to where their columns come from; outer joins that lose their NULL rows become inner |
//! | `init plans` | runs a subquery first if its value can be the key of an index lookup |
//! | `decorrelate` | turns subqueries that run per row into semi, anti and left joins |
//! | `semi joins` | lets a small `IN (SELECT …)` drive index lookups |
//! | `order joins` | reorders inner joins, smallest intermediate results first |
//! | `join keys` | finds the equalities that a join can hash by |
//! | `prune` | drops columns that nothing reads |
//! | `min max` | reads `min` and `max` from the ends of an index |
//! | `lookup joins` | looks the inner rows of a join up by key where that is cheaper than reading them all |
//! | `choose indexes` | turns conditions on a scan into ranges of the best index, also of one that spares a Sort |
//! | `order filters` | evaluates conditions that cannot fail before those that can |
//! | `limits` | makes a Sort under a LIMIT a top-n, and a scan under one stop early |
//! | `invariant subqueries` | computes an uncorrelated subquery inside a correlated one only once |
//! | `estimate` | fills in rows and costs for EXPLAIN |
//!
//! Every pass takes polynomial time. There are no statistics yet: a table is taken to have [`estimate::TABLE_ROWS`] rows,
//! and conditions select what their shape says.

mod access;
mod decorrelate;
mod estimate;
mod init_plans;
mod inline_ctes;
mod invariant_subqueries;
mod join_keys;
mod join_order;
mod limits;
mod lookup_join;
mod min_max;
mod nulls;
mod order_filters;
mod prune;
mod pull;
mod push_filters;
mod sargs;
mod semi_joins;
mod simplify;
#[cfg(test)]
mod tests;

use crate::plan::{Node, Plan, deeper};
use catalog::SqlResult;

/// What the passes share while they work on one statement.
pub struct Planning<'a> {
    /// The number of parameter slots in use. Passes may add some.
    pub slots: usize,
    /// Fails once the statement is cancelled or has timed out.
    pub cancellation: &'a dyn Fn() -> SqlResult<()>,
}

impl Planning<'_> {
    fn new_slot(&mut self) -> usize {
        self.slots += 1;
        self.slots - 1
    }

    fn check_cancelled(&self) -> SqlResult<()> {
        (self.cancellation)()
    }
}

enum Pass {
    /// Visits each node once or twice.
    Walk(fn(&mut Plan)),
    /// May take much longer than a walk, and so checks for cancellation itself.
    Search(fn(&mut Plan, &mut Planning<'_>) -> SqlResult<()>),
}

const PASSES: &[(&str, Pass)] = &[
    ("simplify", Pass::Walk(simplify::simplify)),
    ("inline ctes", Pass::Walk(inline_ctes::inline_ctes)),
    ("push filters", Pass::Walk(push_filters::push_filters)),
    ("init plans", Pass::Search(init_plans::hoist_key_subqueries)),
    ("decorrelate", Pass::Search(decorrelate::decorrelate)),
    ("push filters", Pass::Walk(push_filters::push_filters)),
    ("semi joins", Pass::Walk(semi_joins::invert_semi_joins)),
    ("order joins", Pass::Search(join_order::order_joins)),
    ("join keys", Pass::Walk(join_keys::find_join_keys)),
    ("prune", Pass::Walk(prune::prune)),
    ("min max", Pass::Walk(min_max::min_max)),
    ("lookup joins", Pass::Search(lookup_join::lookup_joins)),
    ("choose indexes", Pass::Walk(access::choose_indexes)),
    ("order filters", Pass::Walk(order_filters::order_filters)),
    ("limits", Pass::Walk(limits::push_limits)),
    ("prune", Pass::Walk(prune::prune)),
    ("invariant subqueries", Pass::Walk(invariant_subqueries::share_invariant_subqueries)),
    ("estimate", Pass::Walk(estimate::estimate)),
];

/// An equivalent plan that costs less.
pub fn optimise(plan: Plan, planning: &mut Planning<'_>) -> SqlResult<Plan> {
    optimise_traced(plan, planning, |_, _| {})
}

/// The same. `trace` gets the name of each pass and the plan after it.
fn optimise_traced(
    mut plan: Plan,
    planning: &mut Planning<'_>,
    mut trace: impl FnMut(&'static str, &Plan),
) -> SqlResult<Plan> {
    for (name, pass) in PASSES {
        planning.check_cancelled()?;
        match pass {
            Pass::Walk(walk) => walk(&mut plan),
            Pass::Search(search) => search(&mut plan, planning)?,
        }
        trace(name, &plan);
    }
    Ok(plan)
}

/// Takes a plan out of its place; what is left behind has no rows and is about to be overwritten.
fn take(plan: &mut Plan) -> Plan {
    let empty = Plan::new(Node::Values { rows: Vec::new() }, Vec::new());
    std::mem::replace(plan, empty)
}

/// A plan without rows in the place of one that cannot have any.
fn make_empty(plan: &mut Plan) {
    plan.node = Node::Values { rows: Vec::new() };
}

impl Plan {
    /// A join whose keys are not chosen yet.
    fn join(kind: crate::plan::JoinKind, left: Plan, right: Plan, condition: Option<expr::Expr>) -> Plan {
        let mut fields = left.fields.clone();
        if kind.returns_right() {
            fields.extend(right.fields.iter().cloned());
        }
        let join =
            crate::plan::Join { kind, left: Box::new(left), right: Box::new(right), equal: Vec::new(), condition };
        Plan::new(Node::Join(join), fields)
    }
}
