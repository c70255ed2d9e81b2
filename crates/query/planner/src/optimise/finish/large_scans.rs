//! Tells the executor which scans are large, and keeps columns that nothing reads any more out of large intermediate results.

use sqlstate::SqlResult;

use crate::optimise::analysis::range_size::COLUMNAR_ROWS_MIN;
use crate::optimise::logical::{ColumnSet, PassContext};
use crate::plan::expression::may_be_large;
use crate::plan::{Apply, ApplyKind, Node, Plan};

pub fn mark_large_scans(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.needed = plan.output_set();
    // A row that is locked may be checked against the filter again.
    let may_omit = !plan.has_effects();
    visit(plan, may_omit, cx)
}

/// As in `prune`, `cx.needed` has the columns that the ancestors of a node read.
fn visit(plan: &mut Plan, may_omit: bool, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let Node::Scan(scan) = &mut plan.node {
        scan.rows_read = cx.estimator().size_of_scan(scan).rows;
        let unread = scan.columns.iter().zip(&plan.ids).filter(|(_, id)| may_omit && !cx.needed.contains(**id));
        scan.filter_only = unread.map(|(column, _)| *column).collect();
        return Ok(());
    }
    plan.node.column_refs(&mut |id| _ = cx.needed.insert(id));
    for (index, input) in plan.node.input_list().into_iter().enumerate() {
        if plan.node.reads_whole_input(index) {
            cx.needed.insert_all(&input.output_set());
        }
    }
    // The right input of a join is held in memory.
    if let Node::Join(join) = &mut plan.node
        && may_omit
        && matches!(join.right.node, Node::Join(_) | Node::LookupJoin { .. })
        && join.right.rows > COLUMNAR_ROWS_MIN
    {
        *join.right = join.right.take().forwarding(|id| cx.needed.contains(id));
    }
    if matches!(plan.node, Node::Join(_) | Node::Sort { .. } | Node::Window { .. }) {
        for input in plan.node.inputs_mut() {
            if repeats_unread_value(input, &cx.needed) && !input.has_effects() {
                *input = input.take().forwarding(|id| cx.needed.contains(id));
            }
        }
    }
    cx.each_input(plan, |input, cx| visit(input, may_omit, cx))
}

/// Whether the plan expands rows, and copies into each a value that may be large and is not `needed`. An operator that holds
/// the rows of `unnest(list)` would otherwise hold the whole list once for each element.
fn repeats_unread_value(plan: &Plan, needed: &ColumnSet) -> bool {
    let mut source = plan;
    while let Node::Filter { input, .. } = &source.node {
        source = input;
    }
    matches!(source.node, Node::ProjectSet { .. } | Node::Apply(Apply { kind: ApplyKind::Lateral { .. }, .. }))
        && plan.outputs().iter().any(|column| !needed.contains(column.id) && may_be_large(column.field.ty))
}
