//! Removes the security barriers that stand directly on a table scan.
//!
//! Conditions have stopped moving by now, and a scan evaluates its filter before any other node sees a row. Without the
//! barrier the table can be the inner side of a lookup join, and a write can lock its rows as it reads them. Any other
//! barrier stays, so that the joins below it are not reordered with those above.

use sqlstate::SqlResult;

use crate::optimise::logical::PassContext;
use crate::plan::{Node, Plan};

pub fn remove_scan_barriers(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, remove_scan_barriers)?;
    if let Node::Barrier { input } = &mut plan.node
        && is_projected_scan(input)
    {
        *plan = input.take();
    }
    Ok(())
}

fn is_projected_scan(mut plan: &Plan) -> bool {
    while let Node::Project { input, .. } = &plan.node {
        plan = input;
    }
    matches!(plan.node, Node::Scan(_))
}
