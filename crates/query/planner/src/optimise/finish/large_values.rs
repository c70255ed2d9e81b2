//! Loads large values only for the rows of a page.
//!
//! A column is *late* if the nodes between its scan and a LIMIT only pass it on. The scan then leaves its large values unread,
//! and they are loaded for the rows that the LIMIT returns. A plan does not know whether a table has any such values.

use functions::Expr;
use sqlstate::SqlResult;

use crate::optimise::logical::{ColumnSet, InputUse, PassContext};
use crate::plan::expression::{columns, may_be_large};
use crate::plan::{Node, Plan, deeper};

pub fn postpone_large_values(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if may_discard_rows(plan) {
        let mut read = ColumnSet::default();
        plan.node.column_refs(&mut |id| _ = read.insert(id));
        plan.loads_late_columns = mark_late_columns(plan.node.inputs_mut().swap_remove(0), &mut read);
    }
    // Row locks need whole rows, but ask for no more than their limit.
    if let Node::LockRows { input, limit: Some(_), .. } = &mut plan.node
        && let Some(sort) = sort_below_projections(input)
    {
        sort.loads_late_columns = mark_late_columns(sort, &mut ColumnSet::default());
    }
    cx.each_input(plan, postpone_large_values)
}

/// Whether the plan is a LIMIT that may return fewer rows than its scans produce.
fn may_discard_rows(plan: &Plan) -> bool {
    let Node::Limit { input, offset, .. } = &plan.node else { return false };
    let mut source = &**input;
    while let Node::Project { input, .. } | Node::Barrier { input } = &source.node {
        // A cursor may have to evaluate such a projection after its transaction has ended, when no value can be loaded.
        if source.node.reads_settings() {
            return false;
        }
        source = input;
    }
    offset.is_some() || !matches!(source.node, Node::Scan(_))
}

fn sort_below_projections(plan: &mut Plan) -> Option<&mut Plan> {
    if matches!(plan.node, Node::Sort { .. }) {
        return Some(plan);
    }
    let Node::Project { input, .. } = &mut plan.node else { return None };
    deeper(move || sort_below_projections(input))
}

/// `read` has the columns that are read above the plan. Returns whether any column is late.
fn mark_late_columns(plan: &mut Plan, read: &mut ColumnSet) -> bool {
    if !passes_values_on(&plan.node) {
        return false;
    }
    note_reads(plan, read);
    let own: Vec<bool> = plan.own_columns().map(|it| !read.contains(it.id) && may_be_large(it.field.ty)).collect();
    let scan = match &mut plan.node {
        Node::Scan(scan) => Some(scan),
        Node::LookupJoin { scan, .. } => Some(&mut **scan),
        _ => None,
    };
    let mut has_late = false;
    if let Some(scan) = scan {
        scan.late_columns = scan.columns.iter().zip(own).filter_map(|(id, is_late)| is_late.then_some(*id)).collect();
        has_late = !scan.late_columns.is_empty();
    }
    let renames = matches!(plan.node, Node::Project { .. } | Node::Append(_));
    let inputs = plan.node.input_list().len();
    for index in 0..inputs {
        if renames || plan.node.input_use(index) == InputUse::PassedThrough {
            let input = plan.node.inputs_mut().swap_remove(index);
            has_late |= deeper(|| mark_late_columns(input, read));
        }
    }
    has_late
}

/// Whether the node needs no value that its expressions do not read.
fn passes_values_on(node: &Node) -> bool {
    match node {
        Node::Scan(_)
        | Node::Filter { .. }
        | Node::Barrier { .. }
        | Node::Project { .. }
        | Node::Join(_)
        | Node::LookupJoin { .. }
        | Node::Apply(_)
        | Node::Window { .. }
        | Node::Sort { .. }
        | Node::Distinct { on: Some(_), .. }
        | Node::Append(_)
        | Node::With { .. }
        | Node::InitPlan { .. } => true,
        // These compare, compute or store whole rows. A further LIMIT loads its own.
        Node::Values { .. }
        | Node::VirtualScan { .. }
        | Node::FunctionScan { .. }
        | Node::Sample { .. }
        | Node::ProjectSet { .. }
        | Node::Aggregate { .. }
        | Node::Limit { .. }
        | Node::Distinct { on: None, .. }
        | Node::SetOperation { .. }
        | Node::Recursive { .. }
        | Node::WorkingTable { .. }
        | Node::CteScan { .. }
        | Node::LockRows { .. }
        | Node::Modify(_) => false,
    }
}

/// Adds the columns that the node reads, and those that it renames to a column which is read.
fn note_reads(plan: &Plan, read: &mut ColumnSet) {
    if let Node::Project { exprs, .. } = &plan.node {
        for (id, expr) in plan.ids.iter().zip(exprs) {
            if read.contains(*id) || !matches!(expr, Expr::Column { .. }) {
                columns(expr, &mut |id| _ = read.insert(id));
            }
        }
        return;
    }
    plan.node.column_refs(&mut |id| _ = read.insert(id));
    if let Node::Append(append) = &plan.node {
        for (id, column) in append.inputs.iter().flat_map(|input| plan.ids.iter().zip(input.outputs())) {
            if read.contains(*id) {
                read.insert(column.id);
            }
        }
    }
}
