//! How deep plans may be, and the stack for walking them.
//!
//! The parser limits nesting, but flat text can make a deep plan too: each table in FROM, each subquery in a select list
//! and each CTE that reads the one before adds a level.

use super::{Node, Plan};
use sqlstate::{SqlError, SqlResult};

const DEPTH_MAX: usize = 4000;

/// Runs one step of a recursion over a plan. The reserve is for the recursions within that step whose frames are small.
pub fn deeper<T>(step: impl FnOnce() -> T) -> T {
    interrupt::checkpoint();
    stacker::maybe_grow(1 << 20, 16 << 20, step)
}

impl Plan {
    /// Fails with 54001 if the plan is too deep, also once its CTEs are inlined.
    pub fn check_depth(&self) -> SqlResult<()> {
        if self.depth() <= DEPTH_MAX {
            return Ok(());
        }
        Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            .with_hint("The statement has too many tables, subqueries or WITH queries."))
    }

    fn depth(&self) -> usize {
        let depths = self.node.input_list().into_iter().map(|input| deeper(|| input.depth()));
        1 + if matches!(self.node, Node::With { .. }) { depths.sum() } else { depths.max().unwrap_or(0) }
    }
}
