//! The part of EXPLAIN (FAST_PATHS) that finds the fast paths of a statement.

use std::collections::BTreeSet;

use env::{FastPath, FastPaths};
use executor::Context;
use planner::plan::Node;
use sqlstate::SqlResult;
use statement_cache::{Planned, Shortcut};

/// The paths for which the plan qualifies. The rows, and the earlier writes of the transaction, may still rule one out.
pub fn expected(ctx: &Context, planned: &Planned) -> SqlResult<BTreeSet<FastPath>> {
    let mut paths = BTreeSet::new();
    paths.extend(
        (planned.needs.allow(Shortcut::UndatedRead) && ctx.fast_paths().is_enabled(FastPath::UndatedRead))
            .then_some(FastPath::UndatedRead),
    );
    for node in planned.plan.nodes() {
        paths.extend(match node {
            Node::Modify(modify) => executor::write::expected_path(ctx, modify)?,
            Node::Scan(scan) if !planned.locks && ctx.is_large(scan) => {
                (scan.is_covered() || ctx.may_reduce_fetched_rows(scan)).then_some(FastPath::Fragment)
            }
            _ => None,
        });
    }
    Ok(paths)
}

/// How often a session had taken each path at one time.
pub struct Uses(Vec<(FastPath, u64)>);

impl Uses {
    pub fn of(paths: &FastPaths) -> Uses {
        Uses(FastPath::ALL.iter().map(|&path| (path, paths.uses(path))).collect())
    }

    /// Leaves out the plan cache, in which EXPLAIN ANALYZE always finds the plan that it has just made, and local calls,
    /// which depend on where the leaders are.
    pub fn taken_since(self, paths: &FastPaths) -> BTreeSet<FastPath> {
        let is_shown = |path| !matches!(path, FastPath::PlanCache | FastPath::LocalCall);
        let taken = self.0.into_iter().filter(|&(path, uses)| is_shown(path) && paths.uses(path) > uses);
        taken.map(|(path, _)| path).collect()
    }
}
