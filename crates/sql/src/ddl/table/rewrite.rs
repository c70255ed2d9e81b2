//! What a change asks of rows that exist: to be written again in a new form, or to be looked through.
//!
//! A rewrite is a plan like any other: the rows of the table as it was, inserted into the table as it is to be, under a new
//! storage id. So every index gets its entries, every key is found unique, and nothing has to be known here of how
//! rows are stored. Whoever still reads at an earlier number finds the old rows under the old id. A new index alone is
//! built the same way, from an INSERT that writes its entries only.

use std::collections::BTreeMap;

use expr::{Expr, SqlType};
use keyspace::{IndexId, index_span};
use txn::{ScanSpec, Visible};

use crate::ddl::Editor;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{ColumnDescriptor, ColumnId, RelationKind, Table, TableDescriptor};
use planner::plan::{Check, Field, Insert, KeyRanges, Node, Plan, Scan};

/// Nobody adds or changes rows until the transaction ends, or it fails: so statements begin that look at rows to change what
/// holds for all of them.
pub fn keep_rows(editor: &Editor<'_>, table: &TableDescriptor) {
    if let RelationKind::Table { storage } = table.kind {
        editor.cx.txn.pin(index_span(storage, IndexId::PRIMARY));
    }
}

/// Is there no row that this transaction sees?
pub async fn is_empty(editor: &Editor<'_>, table: &TableDescriptor) -> SqlResult<bool> {
    let RelationKind::Table { storage } = table.kind else { return Ok(true) };
    let mut scan = editor.cx.txn.scan(ScanSpec {
        span: index_span(storage, IndexId::PRIMARY),
        reverse: false,
        rows_max: 1,
        program: None,
        lock: None,
        visible: Visible::Everything,
        untracked: false,
    });
    Ok(scan.next_page().await?.is_empty())
}

/// Writes the rows of `old` under the new storage id of `new`. A column that is in `values` gets that (over the visible
/// columns of `old`), another one what it had. Both descriptors are the same relation; `new` is saved already. The new rows
/// must satisfy `checks` and NOT NULL.
pub async fn copy_rows(
    editor: &mut Editor<'_>,
    old: &Table,
    new: &Table,
    values: &BTreeMap<ColumnId, Expr>,
    checks: Vec<Check>,
) -> SqlResult<()> {
    let visible: Vec<&ColumnDescriptor> = old.visible_columns().collect();
    let mut exprs = Vec::new();
    let mut columns = Vec::new();
    for column in new.visible_columns() {
        let expr = match values.get(&column.id) {
            Some(expr) => expr.clone(),
            None => match visible.iter().position(|old| old.id == column.id) {
                Some(index) => Expr::Column { index, ty: visible[index].ty },
                None => Expr::Const { value: expr::Datum::Null, ty: column.ty },
            },
        };
        exprs.push(expr);
        columns.push(column.id);
    }
    let fields = new.visible_columns().map(field).collect();
    let input = plan(Node::Project { input: Box::new(scan(old, None)), exprs }, fields);
    insert(editor, new, input, columns, checks, None).await
}

/// Gives every row of `table` its entry in the index, which is among its indexes already, and new.
pub async fn build_index(editor: &mut Editor<'_>, table: &Table, index: IndexId) -> SqlResult<()> {
    let storage = table.storage().expect("an index is built on a table");
    editor.own_index(storage, index);
    let columns: Vec<&ColumnDescriptor> = table.visible_columns().chain(table.row_id()).collect();
    let ids = columns.iter().map(|column| column.id).collect();
    insert(editor, table, scan_of(table, &columns, None), ids, Vec::new(), Some(index)).await
}

async fn insert(
    editor: &mut Editor<'_>,
    table: &Table,
    input: Plan,
    columns: Vec<ColumnId>,
    checks: Vec<Check>,
    only_index: Option<IndexId>,
) -> SqlResult<()> {
    let (on_conflict, returning) = (None, Vec::new());
    let insert = Insert { table: table.clone(), input, columns, checks, on_conflict, returning, only_index };
    let insert = plan(Node::Insert(Box::new(insert)), Vec::new());
    editor.flush().await?;
    let result = editor.cx.host.run(&editor.snapshot(), &insert, &mut |_| Ok(())).await;
    result.map(|_| ()).map_err(|error| match (error.state(), &error.0.constraint, &error.0.column) {
        (sqlstate::CHECK_VIOLATION, Some(constraint), _) => check_violation(editor, table, constraint),
        (sqlstate::NOT_NULL_VIOLATION, _, Some(column)) => null_violation(editor, table, column),
        _ => as_build_error(error, table),
    })
}

/// What INSERT says of a duplicate, as building an index says it.
pub fn as_build_error(mut error: SqlError, table: &TableDescriptor) -> SqlError {
    if error.state() != sqlstate::UNIQUE_VIOLATION {
        return error;
    }
    let index = error.0.constraint.clone().unwrap_or_default();
    error.0.message = format!("could not create unique index \"{index}\"");
    error.0.detail = error.0.detail.map(|detail| detail.replace(" already exists.", " is duplicated."));
    error.0.table = Some(table.name.clone());
    error
}

/// 23514 if a row violates the condition, which is over the table's visible columns.
pub async fn check_condition(editor: &Editor<'_>, table: &Table, constraint: &str, condition: Expr) -> SqlResult<()> {
    let violated = Expr::Not(Box::new(condition));
    if !any_row(editor, scan(table, Some(violated))).await? {
        return Ok(());
    }
    Err(check_violation(editor, table, constraint))
}

fn check_violation(editor: &Editor<'_>, table: &Table, constraint: &str) -> SqlError {
    let message = format!("check constraint \"{constraint}\" of relation \"{}\" is violated by some row", table.name);
    SqlError::new(sqlstate::CHECK_VIOLATION, message)
        .on_table(editor.schema_name(table.schema), &table.name)
        .on_constraint(constraint)
}

/// 23502 if the column has a NULL.
pub async fn check_not_null(editor: &Editor<'_>, table: &Table, column: ColumnId) -> SqlResult<()> {
    let Some(index) = table.visible_columns().position(|visible| visible.id == column) else { return Ok(()) };
    let column = table.column(column).expect("it is a visible one");
    let arg = Box::new(Expr::Column { index, ty: column.ty });
    if !any_row(editor, scan(table, Some(Expr::IsNull { arg, negated: false }))).await? {
        return Ok(());
    }
    Err(null_violation(editor, table, &column.name))
}

fn null_violation(editor: &Editor<'_>, table: &Table, column: &str) -> SqlError {
    let message = format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(sqlstate::NOT_NULL_VIOLATION, message)
        .on_table(editor.schema_name(table.schema), &table.name)
        .on_column(column)
}

async fn any_row(editor: &Editor<'_>, rows: Plan) -> SqlResult<bool> {
    let one = Expr::Const { value: expr::Datum::Int8(1), ty: SqlType::INT8 };
    let fields = rows.fields.clone();
    let limited = plan(Node::Limit { input: Box::new(rows), limit: Some(one), offset: None, with_ties: None }, fields);
    Ok(editor.cx.host.run(&editor.snapshot(), &limited, &mut |_| Ok(())).await? > 0)
}

fn scan(table: &Table, filter: Option<Expr>) -> Plan {
    scan_of(table, &table.visible_columns().collect::<Vec<_>>(), filter)
}

fn scan_of(table: &Table, columns: &[&ColumnDescriptor], filter: Option<Expr>) -> Plan {
    let node = Scan {
        table: table.clone(),
        index: IndexId::PRIMARY,
        columns: columns.iter().map(|column| column.id).collect(),
        ranges: KeyRanges::All,
        filter,
        reverse: false,
        ordered: false,
        limit_hint: None,
        lock: None,
    };
    plan(Node::Scan(node), columns.iter().map(|column| field(column)).collect())
}

fn field(column: &ColumnDescriptor) -> Field {
    Field { name: column.name.clone(), ty: column.ty, origin: None }
}

fn plan(node: Node, fields: Vec<Field>) -> Plan {
    Plan { node, fields, rows: 0.0, cost: 0.0 }
}
