//! Finds the columns whose old values an UPDATE or DELETE never looks at. Its scan leaves their large values unread.

use std::collections::BTreeSet;

use env::FastPath;
use functions::Expr;
use planner::plan::expression::columns;
use planner::plan::write::Operation;
use planner::plan::{Modify, Node};
use sqlstate::SqlResult;

use super::plan::{WritePlan, position_of};
use crate::Context;

/// Positions in a table row. The node's input is a scan of its table.
pub(super) fn unused_columns(ctx: &Context, node: &Modify) -> SqlResult<BTreeSet<usize>> {
    let plan = WritePlan::of(ctx, &node.table)?;
    let applies = matches!(node.operation, Operation::Update(_) | Operation::Delete)
        && plan.steps.for_statement(node).permit(FastPath::UnreadValue, &node.operation)
        && matches!(&node.input.node, Node::Scan(scan) if scan.columns.starts_with(&plan.format().columns));
    if !applies {
        return Ok(BTreeSet::new());
    }
    let (mut used, deletes) = (BTreeSet::new(), matches!(node.operation, Operation::Delete));
    let mut add = |expr: &Expr| columns(expr, &mut |column| _ = used.insert(column));
    node.exprs(&mut |expr| add(expr));
    if !deletes {
        plan.checks.iter().for_each(|check| add(&check.condition));
        plan.generated.iter().for_each(|(_, expr)| add(expr));
        used.extend(plan.alterable.iter().map(|(position, _)| *position));
    }
    // RETURNING can reach the old row through the columns after the table row.
    if used.last().is_some_and(|last| *last >= plan.width) {
        return Ok(BTreeSet::new());
    }
    let mut written = node.operation.assigned_columns();
    written.extend(plan.generated.iter().map(|(position, _)| *position));
    // A generated column usually gets the same value again. Reading the old one avoids rewriting it in that case.
    used.extend(plan.generated.iter().map(|(position, _)| *position).filter(|_| !deletes));
    for index in &plan.indexes {
        if deletes || index.descriptor().unique || index.columns.iter().any(|column| written.contains(column)) {
            used.extend(&index.columns);
        }
    }
    for column in plan.table.foreign_keys.iter().flat_map(|key| &key.columns) {
        used.insert(position_of(&plan.table, *column)?);
    }
    Ok((0..plan.width).filter(|position| !used.contains(position)).collect())
}
