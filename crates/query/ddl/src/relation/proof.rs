//! Proves facts about a table's rows from its validated constraints, so that a schema change need not scan them.

use catalog::{ColumnId, TableDescriptor};
use functions::Expr;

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
            other => conjuncts.push(other),
        }
    }
    conjuncts
}
