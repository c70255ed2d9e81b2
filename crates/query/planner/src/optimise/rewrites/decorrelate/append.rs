//! Turns the correlated conditions of all inputs of an `Append` into one condition above it.
//!
//! `a.x = $1` in one input and `b.y = $1` in another have the same *shape*, `_ = $1`. The operands that fill its gap
//! become a new column of the `Append`.

use catalog::{ColumnId, Table};
use functions::Expr;

use crate::optimise::analysis::slots::has_slot;
use crate::optimise::logical::{PassContext, column};
use crate::plan::expression::{is_row_free, substitute};
use crate::plan::failure::can_fail;
use crate::plan::{Field, Node, Plan, deeper};

/// Each input of `plan` must be a projection, over whose input its condition is. `None` if the shapes differ.
pub fn common_conditions(
    plan: &mut Plan,
    conditions: &[Expr],
    slots: &[usize],
    cx: &mut PassContext<'_>,
) -> Option<Expr> {
    let Node::Append(append) = &mut plan.node else { return None };
    // A column is computed for every row, also if the condition would have skipped that operand.
    let skips =
        |part: &Expr| matches!(part, Expr::Or(_) | Expr::Case { .. } | Expr::Coalesce { .. }) && has_slot(part, slots);
    let is_lazy = conditions.iter().any(|condition| condition.any(&mut |part| skips(part)));
    let (mut shape, operands) = common_shape(conditions, &|part| matches!(part, Expr::Column { .. }))
        .or_else(|| common_shape(conditions, &|part| !(has_slot(part, slots) || is_lazy && can_fail(part))))?;
    let mut columns = Vec::new();
    for (gap, first) in operands[0].iter().enumerate() {
        if is_row_free(first) && operands.iter().all(|of_input| of_input[gap].same_as(first)) {
            columns.push(first.clone());
            continue;
        }
        if let Some(partitioning) = &mut append.partitioning {
            partitioning.columns.push(parent_column(&partitioning.table, &append.inputs[0], first)?);
        }
        for (input, of_input) in append.inputs.iter_mut().zip(&operands) {
            *input = input.take().with_column(cx.new_column(), of_input[gap].clone());
        }
        let id = cx.new_column();
        plan.ids.push(id);
        plan.fields.push(Field::unnamed(first.ty()));
        columns.push(column(id, first.ty()));
    }
    append.inputs.iter_mut().for_each(Plan::merge_projections);
    substitute(&mut shape, &columns);
    Some(shape)
}

/// The shape of all conditions, with gap number `n` as column `n`, and the operands of each condition.
fn common_shape(conditions: &[Expr], is_operand: &dyn Fn(&Expr) -> bool) -> Option<(Expr, Vec<Vec<Expr>>)> {
    let mut shapes = conditions.to_vec();
    let mut operands = vec![Vec::new(); shapes.len()];
    shapes.iter_mut().zip(&mut operands).for_each(|(shape, operands)| cut_out(shape, is_operand, operands));
    let shape = shapes.pop()?;
    let has_same_types = |of_input: &Vec<Expr>| {
        let ty = |operand: &Expr| (operand.ty().oid, operand.ty().collation);
        of_input.iter().map(ty).eq(operands[0].iter().map(ty))
    };
    let agree = shapes.iter().all(|other| other.same_as(&shape)) && operands.iter().all(has_same_types);
    agree.then_some((shape, operands))
}

fn cut_out(expr: &mut Expr, is_operand: &dyn Fn(&Expr) -> bool, operands: &mut Vec<Expr>) {
    if is_operand(expr) {
        let gap = column(operands.len(), expr.ty());
        operands.push(std::mem::replace(expr, gap));
    } else {
        expr.for_each_child_mut(&mut |part| cut_out(part, is_operand, operands));
    }
}

/// The column of a partitioned table that `operand` is in the plan of one partition.
fn parent_column(parent: &Table, partition: &Plan, operand: &Expr) -> Option<ColumnId> {
    let Expr::Column { index, .. } = operand else { return None };
    let (table, columns) = match &partition.node {
        Node::Scan(scan) => (&scan.table, &scan.columns),
        Node::Append(append) => append.partitioning.as_ref().map(|it| (&it.table, &it.columns))?,
        Node::Project { input, .. } => return deeper(|| parent_column(parent, input, operand)),
        _ => return None,
    };
    let own = table.column(columns[partition.own_position(*index)?])?;
    parent.column_named(&own.name).map(|column| column.id)
}
