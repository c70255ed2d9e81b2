//! How NULLs propagate through expressions, and which columns are never NULL.

use functions::{Expr, Quantifier};
use types::{Datum, FunctionId};

use crate::optimise::logical::ColumnSet;
use crate::plan::expression::columns;
use crate::plan::failure::can_fail;
use crate::plan::{JoinKind, Node, Plan};
use catalog::SystemColumn;

/// Whether the condition is never true for a row in which all these columns are NULL.
pub fn rejects_nulls(condition: &Expr, column: &dyn Fn(usize) -> bool) -> bool {
    match condition {
        Expr::And(list) => list.iter().any(|part| rejects_nulls(part, column)),
        Expr::Or(list) => list.iter().all(|part| rejects_nulls(part, column)),
        Expr::IsNull { arg, negated: true } => is_null_with(arg, column),
        Expr::IsBool { arg, value: Some(_), negated: false } => is_null_with(arg, column),
        // Over an empty array ANY is false and ALL is true, also for NULL.
        Expr::AnyAll { left, operator, quantifier: Quantifier::Any, .. } if is_strict(*operator) => {
            is_null_with(left, column) || is_null_with(condition, column)
        }
        Expr::Const { value: Datum::Bool(false) | Datum::Null, .. } => true,
        other => is_null_with(other, column),
    }
}

/// Adds the columns that are not NULL where the condition is true.
pub fn add_rejected_columns(condition: &Expr, rejected: &mut ColumnSet) {
    let mut tested = rejected.clone();
    columns(condition, &mut |id| {
        if tested.insert(id) && rejects_nulls(condition, &|column| column == id) {
            rejected.insert(id);
        }
    });
}

/// Whether the expression is NULL, and does not fail, whenever all these columns are NULL.
pub fn propagates_nulls(expr: &Expr, column: &dyn Fn(usize) -> bool) -> bool {
    let is_harmless = |operand: &Expr| !can_fail(operand) || propagates_nulls(operand, column);
    is_null_with(expr, column) && expr.children().into_iter().all(is_harmless)
}

/// A test that is true for the rows of `side` that meet the condition of an outer join, and false for a row of NULLs.
pub fn match_test(side: &Plan, condition: Option<&Expr>) -> Option<Expr> {
    let mut compared = ColumnSet::default();
    condition.into_iter().for_each(|condition| add_rejected_columns(condition, &mut compared));
    // IS NULL of a row value tests its fields.
    let mut candidates = side.outputs().into_iter().filter(|column| !column.field.ty.is_row());
    let witness = candidates.clone().find(|column| compared.contains(column.id));
    let witness = witness.or_else(|| candidates.find(|column| is_not_null(side, column.id)))?;
    Some(Expr::IsNull { arg: Box::new(witness.expr()), negated: true })
}

/// `value` where `test` is true, and NULL elsewhere.
pub fn only_if(test: Expr, value: Expr) -> Expr {
    Expr::Case { ty: value.ty(), whens: vec![(test, value)], otherwise: None }
}

/// Whether the expression is NULL whenever all these columns are.
fn is_null_with(expr: &Expr, column: &dyn Fn(usize) -> bool) -> bool {
    match expr {
        Expr::Column { index, .. } => column(*index),
        Expr::Const { value, .. } => value.is_null(),
        Expr::Call { function, args, .. } => is_strict(*function) && args.iter().any(|arg| is_null_with(arg, column)),
        Expr::Routine { routine, args, .. } => routine.strict && args.iter().any(|arg| is_null_with(arg, column)),
        Expr::Cast { arg, .. } | Expr::Collate { arg, .. } | Expr::Not(arg) | Expr::Field { arg, .. } => {
            is_null_with(arg, column)
        }
        Expr::Case { whens, otherwise: None, .. } => whens.iter().all(|(when, _)| rejects_nulls(when, column)),
        Expr::InList { left, .. } => is_null_with(left, column),
        Expr::AnyAll { array, .. } | Expr::Subscript { array, .. } | Expr::Slice { array, .. } => {
            is_null_with(array, column)
        }
        Expr::And(list) | Expr::Or(list) | Expr::Coalesce { args: list, .. } => {
            !list.is_empty() && list.iter().all(|part| is_null_with(part, column))
        }
        _ => false,
    }
}

/// Whether the function's result is NULL whenever an argument is.
pub fn is_strict(function: FunctionId) -> bool {
    functions::by_id(function).is_some_and(|entry| entry.strict && !entry.returns_set)
}

/// Whether the plan returns the column `id` and it is never NULL.
pub fn is_not_null(plan: &Plan, id: usize) -> bool {
    let is_rejected = |condition: &Expr| rejects_nulls(condition, &|column| column == id);
    match (&plan.node, plan.own_position(id)) {
        (Node::Scan(scan), Some(position)) => {
            // The hidden row id of a partitioned table is NULL in a partition that has a primary key.
            let is_partitioned = scan.table.partition_scheme().is_some();
            scan.table
                .column(scan.columns[position])
                .is_some_and(|it| scan.table.is_never_null(it.id) && (it.attnum != 0 || !is_partitioned))
                || SystemColumn::of(scan.columns[position]).is_some()
                || scan.filter.as_ref().is_some_and(is_rejected)
        }
        (Node::Project { input, exprs }, Some(position)) => is_never_null(&exprs[position], input),
        (Node::Aggregate { input, keys, grouping_sets: None, .. }, Some(position)) => {
            keys.get(position).is_some_and(|key| is_never_null(key, input))
        }
        (Node::Append(append), Some(position)) => {
            append.inputs.iter().all(|input| is_not_null(input, input.outputs()[position].id))
        }
        (Node::Apply(apply), None) => is_not_null(&apply.outer, id),
        (Node::Values { rows }, Some(position)) => {
            rows.iter().all(|row| matches!(&row[position], Expr::Const { value, .. } if !value.is_null()))
        }
        (Node::Filter { input, condition }, _) => {
            is_rejected(condition) && input.output_set().contains(id) || is_not_null(input, id)
        }
        (
            Node::Sort { input, .. }
            | Node::Barrier { input }
            | Node::Limit { input, .. }
            | Node::Distinct { input, .. }
            | Node::InitPlan { body: input, .. }
            | Node::LockRows { input, .. },
            _,
        ) => is_not_null(input, id),
        (Node::Join(join), _) => match join.kind {
            JoinKind::Inner => is_not_null(&join.right, id) || is_not_null(&join.left, id),
            JoinKind::Left | JoinKind::Semi | JoinKind::Anti => is_not_null(&join.left, id),
            JoinKind::Right => is_not_null(&join.right, id),
            JoinKind::Full => false,
        },
        _ => false,
    }
}

/// Whether the expression is never NULL for the rows of `input`.
pub fn is_never_null(expr: &Expr, input: &Plan) -> bool {
    match expr {
        Expr::Column { index, .. } => is_not_null(input, *index),
        Expr::Const { value, .. } => !value.is_null(),
        Expr::Cast { arg, method: types::CastMethod::Relabel, .. } => is_never_null(arg, input),
        Expr::IsNull { .. } | Expr::IsBool { .. } | Expr::IsDistinct { .. } => true,
        Expr::Coalesce { args, .. } => args.iter().any(|arg| is_never_null(arg, input)),
        _ => false,
    }
}
