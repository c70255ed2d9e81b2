//! Proves facts about a table's rows from its validated constraints, so that a schema change need not scan them.

use catalog::{ColumnId, IndexColumn, TableDescriptor, Volatility};
use functions::Expr;
use planner::bind::Definition;
use planner::optimise::implies;
use types::Datum;

use crate::Editor;

/// True if the constraints of a partition keep all its rows within its bounds, at all levels.
pub fn is_within_bounds(editor: &Editor<'_>, table: &TableDescriptor) -> bool {
    let is_plain = |part: &IndexColumn| {
        part.column.expression_position().is_none() && part.collation.is_none() && part.operator_class.is_none()
    };
    let mut above = table.partition_of;
    while let Some(parent) = above.map(|oid| editor.table(oid)) {
        let scheme = parent.partition_scheme().filter(|it| editor.catalog.partition_limits(&parent, it).is_empty());
        if !scheme.is_some_and(|scheme| scheme.columns.iter().all(is_plain)) {
            return false;
        }
        above = parent.partition_of;
    }
    if table.checks.is_empty() {
        return false;
    }
    let written =
        editor.lookup().deparser().partition_constraint(table).and_then(|text| syntax::parse_expression(&text).ok());
    let bounds = written.and_then(|written| editor.binder().bind_expr(&written, Definition::Check(table)).ok());
    bounds.is_some_and(|bounds| !bounds.calls_routine() && implies(&facts(table), &bounds))
}

/// Conditions that are true for every row. A check also accepts NULL, so it counts only if it has no NULL operand.
fn facts(table: &TableDescriptor) -> Vec<Expr> {
    let (mut facts, mut not_null) = (Vec::new(), Vec::new());
    for (index, column) in table.row_columns().enumerate() {
        if !column.ty.is_row() && is_never_null(table, column.id) {
            not_null.push(index);
            facts.push(Expr::IsNull { arg: Box::new(Expr::Column { index, ty: column.ty }), negated: true });
        }
    }
    let mut may_be_null = |node: &Expr| match node {
        Expr::Column { index, .. } => !not_null.contains(index),
        Expr::Const { value: Datum::Array(array), .. } => array.elements.iter().any(Datum::is_null),
        Expr::Const { value, .. } => value.is_null(),
        Expr::Call { .. } | Expr::Cast { .. } | Expr::InList { .. } | Expr::And(_) | Expr::Or(_) => false,
        Expr::AnyAll { .. } | Expr::Array { .. } => false,
        _ => true,
    };
    for condition in conditions(table) {
        if condition.volatility() == Volatility::Immutable && !condition.any(&mut may_be_null) {
            facts.push(condition);
        }
    }
    facts
}

/// True if the constraints rule out NULL in the column.
pub fn is_never_null(table: &TableDescriptor, column: ColumnId) -> bool {
    let Some(position) = table.row_columns().position(|it| it.id == column) else { return false };
    let is_column = |expr: &Expr| matches!(expr, Expr::Column { index, .. } if *index == position);
    let forbids_null = |condition: &Expr| match condition {
        Expr::IsNull { arg, negated: true } => is_column(arg),
        Expr::Not(inner) => matches!(&**inner, Expr::IsNull { arg, negated: false } if is_column(arg)),
        _ => false,
    };
    table.column(column).is_some_and(|it| it.not_null) || conditions(table).iter().any(forbids_null)
}

/// The conjuncts of the validated checks. None is false for any row, but each may be NULL.
fn conditions(table: &TableDescriptor) -> Vec<Expr> {
    let validated = table.checks.iter().filter(|check| check.validated);
    let mut pending: Vec<Expr> = validated.filter_map(|check| check.condition.over_row(table).ok()).collect();
    let mut conjuncts = Vec::new();
    while let Some(condition) = pending.pop() {
        match condition {
            Expr::And(parts) => pending.extend(parts),
            // The rows may have been checked under other defaults.
            other if other.omits_arguments() => {}
            other => conjuncts.push(other),
        }
    }
    conjuncts
}
