//! Computes virtual generated columns, which the binder treats like stored ones.
//!
//! Table rows have NULL in them. Each source of such rows gets a projection, which later passes treat like that of a view. A
//! column is therefore computed only where a statement uses it.

use catalog::Table;
use functions::Expr;
use sqlstate::SqlResult;
use types::Datum;

use crate::optimise::logical::{PassContext, column};
use crate::plan::expression::{constant, map_columns};
use crate::plan::write::{ConflictAction, OnConflict, Operation, RowQuery};
use crate::plan::{Modify, Node, Plan, deeper};

pub fn compute_virtual_columns(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, compute_virtual_columns)?;
    match &mut plan.node {
        Node::Scan(scan) if scan.table.has_virtual_columns() => {
            let table = scan.table.clone();
            above_source(plan, &table, &[0], cx)
        }
        Node::Modify(node) if node.table.has_virtual_columns() => in_write(node, cx),
        _ => Ok(()),
    }
}

/// `expr` is over a row in which table rows begin at `offsets`.
fn expand(expr: &mut Expr, table: &Table, offsets: &[usize]) -> SqlResult<()> {
    offsets.iter().try_for_each(|offset| table.expand_virtual_columns(expr, *offset))
}

/// Puts a projection above a node without inputs. The projection takes over the node's ids.
fn above_source(source: &mut Plan, table: &Table, offsets: &[usize], cx: &mut PassContext<'_>) -> SqlResult<()> {
    let (ids, fields, mut exprs) = (source.ids.clone(), source.fields.clone(), Vec::new());
    for (position, field) in fields.iter().enumerate() {
        let mut value = column(position, field.ty);
        expand(&mut value, table, offsets)?;
        if !matches!(value, Expr::Column { index, .. } if index == position) {
            source.ids[position] = cx.new_column();
        }
        map_columns(&mut value, &mut |position| ids[position]);
        cx.partitions.catalog().guard_builtin_calls(table.database, &mut value);
        exprs.push(value);
    }
    *source = Plan { ids, ..Plan::new(Node::Project { input: Box::new(source.take()), exprs }, fields) };
    Ok(())
}

fn in_write(node: &mut Modify, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let table = node.table.clone();
    let with_excluded = [0, table.row_columns().count()];
    match &mut node.operation {
        Operation::Insert(Some(OnConflict { action: ConflictAction::Update { assignments, condition }, .. })) => {
            for expr in assignments.iter_mut().map(|it| &mut it.value).chain(condition) {
                expand(expr, &table, &with_excluded)?;
            }
        }
        Operation::Insert(Some(OnConflict { action: ConflictAction::UpdateByQuery { query, .. }, .. })) => {
            above_working_table(&mut query.plan, query.id, &table, &with_excluded, cx)?;
        }
        Operation::Update(_) | Operation::Delete | Operation::Merge(_) => as_stored(&mut node.input, &table, cx),
        Operation::Insert(_) | Operation::Load | Operation::BuildIndex(_) => {}
    }
    let of_views = node.view_checks.iter_mut().map(|check| &mut check.visible);
    for RowQuery { id, plan } in of_views.chain(node.policy_checks.iter_mut().map(|check| &mut check.passing)) {
        above_working_table(plan, *id, &table, &[0], cx)?;
        // Only the number of its rows matters.
        as_stored(plan, &table, cx);
    }
    // RETURNING finds the old row after the two `tableoid`s of OLD and NEW.
    let rows: Vec<usize> = [0].into_iter().chain(node.location.versions.map(|first| first + 2)).collect();
    let mut result = Ok(());
    node.exprs_mut(&mut |expr| {
        if result.is_ok() {
            result = expand(expr, &table, &rows);
        }
    });
    result
}

fn above_working_table(
    plan: &mut Plan,
    id: usize,
    table: &Table,
    offsets: &[usize],
    cx: &mut PassContext<'_>,
) -> SqlResult<()> {
    if matches!(plan.node, Node::WorkingTable { id: own } if own == id) {
        return above_source(plan, table, offsets, cx);
    }
    plan.node
        .inputs_mut()
        .into_iter()
        .try_for_each(|input| deeper(|| above_working_table(input, id, table, offsets, cx)))
}

/// Restores the NULLs in the table row with which the result of a plan begins.
fn as_stored(input: &mut Plan, table: &Table, cx: &mut PassContext<'_>) {
    let (mut ids, mut exprs, mut fields) = (Vec::new(), Vec::new(), Vec::new());
    let mut columns = table.visible_columns();
    for output in input.outputs() {
        let is_virtual = columns.next().is_some_and(|it| it.is_virtual);
        ids.push(if is_virtual { cx.new_column() } else { output.id });
        exprs.push(if is_virtual { constant(Datum::Null, output.field.ty) } else { output.expr() });
        fields.push(output.field.clone());
    }
    *input = Plan { ids, ..Plan::new(Node::Project { input: Box::new(input.take()), exprs }, fields) };
}
