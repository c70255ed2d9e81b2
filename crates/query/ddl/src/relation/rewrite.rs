//! The work that a schema change does on existing rows: rewriting, indexing and validating them.
//!
//! A rewrite is an ordinary plan. It scans the table by its old descriptor and loads the rows under a new storage id by
//! the new one, which builds every index and checks every constraint. Readers at earlier timestamps still find the old
//! rows under the old id. A new index is built by the same plan, which then writes only that index's entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{
    CheckDescriptor, ColumnDescriptor, ColumnId, ForeignKeyDescriptor, IndexDescriptor, Table, TableDescriptor,
    TableUse,
};
use functions::Expr;
use keyspace::{IndexId, index_span, table_span};
use planner::bind::{self, Bound};
use planner::optimise::{Partitions, Planning, optimise};
use planner::plan::write::{Modify, Operation};
use planner::plan::{Field, Node, Plan, Scan};
use sqlstate::{SqlError, SqlResult};
use txn::ScanSpec;
use types::{CastMethod, Datum, Oid, SqlType};

use crate::Editor;
use crate::editor::storage;

/// Makes the transaction fail if another one writes to the table before it commits. A statement calls this before it
/// draws a conclusion about all rows.
pub fn keep_rows(editor: &Editor<'_>, table: &TableDescriptor) {
    if let Some(storage) = table.storage().filter(|_| table.stores_rows()) {
        editor.cx.txn.reads().pin(index_span(storage, IndexId::PRIMARY));
    }
}

/// Makes concurrent transactions that have written to the table fail, because they did not check a new constraint that is
/// stored outside its descriptor.
pub fn abort_stale_writers(editor: &mut Editor<'_>, table: Oid) {
    let mut table = editor.edit_table(table);
    table.constraint_epoch = Some(table.constraint_epoch.map_or(1, |epoch| epoch.wrapping_add(1)));
    editor.save_table(table);
}

/// True if the relation stores no row that this transaction can see.
pub async fn is_empty(editor: &Editor<'_>, table: &TableDescriptor) -> SqlResult<bool> {
    let Some(storage) = table.storage().filter(|_| table.stores_rows()) else { return Ok(true) };
    let (txn, span) = (editor.cx.txn, index_span(storage, IndexId::PRIMARY));
    let spec = ScanSpec { rows_max: 1, ..ScanSpec::new(txn.snapshot().with_own_writes(), span) };
    let first_row = async { txn.reads().scan(spec).next_page().await };
    Ok(txn.reads().derive_from(table_span(storage), first_row).await?.is_empty())
}

/// Copies the rows of `old` to the storage of `new`, which is saved already. `values` computes columns from the visible
/// columns of `old`; the others keep their values.
pub async fn copy_rows(
    editor: &mut Editor<'_>,
    old: &Table,
    new: &Table,
    values: &BTreeMap<ColumnId, Expr>,
) -> SqlResult<()> {
    let value = |column: &ColumnDescriptor| {
        let kept = old
            .visible_columns()
            .position(|old| old.id == column.id)
            .map(|index| Expr::Column { index, ty: column.ty });
        values.get(&column.id).cloned().or(kept).unwrap_or(Expr::Const { value: Datum::Null, ty: column.ty })
    };
    let mut exprs: Vec<Expr> = new.visible_columns().map(value).collect();
    for (expr, _) in exprs.iter_mut().zip(new.visible_columns()).filter(|(_, column)| !column.is_virtual) {
        old.expand_virtual_columns(expr, 0)?;
    }
    let input = Box::new(whole_scan(editor, old, old.visible_columns().collect()).await?);
    let rows = Plan::new(Node::Project { input, exprs }, new.visible_columns().map(field).collect());
    // USING and a new default belong to the statement. Only the table's stored expressions run as its owner.
    let modify = Modify { input_role: Some(editor.cx.user), ..Modify::new(new.clone(), rows, Operation::Load) };
    // A role can cause a rewrite without owning the table, by dropping the key of its parent or the type of its key.
    let _as_owner = editor.cx.queries.restrict_to(new.owner);
    let copied = load(editor, new, &Plan::new(Node::Modify(Box::new(modify)), Vec::new())).await?;
    editor.cx.statistics.inherit(old, new, copied, values.keys().copied().collect()).await
}

/// Writes the entries of a new index of `table`, which is saved already.
pub async fn build_index(editor: &mut Editor<'_>, table: &Table, index: IndexId) -> SqlResult<()> {
    let (txn, storage) = (editor.cx.txn, table.storage().expect("only a relation with rows builds an index"));
    storage::own_index(editor, storage, index);
    txn.reads().derive_from(table_span(storage), Box::pin(write_entries(editor, table, index))).await
}

async fn write_entries(editor: &mut Editor<'_>, table: &Table, index: IndexId) -> SqlResult<()> {
    if table.index(index).is_some_and(|index| index.method.is_vector()) {
        editor.flush().await?;
        let _as_owner = run_as_owner(editor, table);
        let context = editor.executor();
        return executor::vector_index::build(&context, table, index).await;
    }
    let is_part_of = |index: &IndexDescriptor, column: ColumnId| {
        !index.is_plain() || index.include.contains(&column) || index.columns.iter().any(|part| part.column == column)
    };
    let indexes = || table.index(index).into_iter().chain(table.index(IndexId::PRIMARY));
    let read: Vec<_> =
        table.row_columns().filter(|column| indexes().any(|index| is_part_of(index, column.id))).collect();
    let value = |column: &ColumnDescriptor| match read.iter().position(|read| read.id == column.id) {
        Some(index) => Expr::Column { index, ty: column.ty },
        None => Expr::Const { value: Datum::Null, ty: column.ty },
    };
    let exprs = table.row_columns().map(value).collect();
    let rows = whole_scan(editor, table, read).await?.project(exprs);
    // No row is routed or checked against bounds. A plan that knew the parent would examine all its partitions.
    let target = match table.partition_of {
        Some(_) => Arc::new(TableDescriptor { partition_of: None, ..TableDescriptor::clone(table) }),
        None => table.clone(),
    };
    load(editor, table, &bind::load_rows(&target, rows, Some(index))).await.map(drop)
}

/// Stores the result of a query in a table that is saved already. Returns the row count.
pub async fn load_query(editor: &mut Editor<'_>, table: &Table, mut query: Bound) -> SqlResult<u64> {
    editor.catalog.authorize(&editor.path, &query.privileges)?;
    let mut statistics = BTreeMap::new();
    let named = query.tables.own().iter().filter(|(_, how)| *how == TableUse::Read);
    let read: Vec<Table> = named.flat_map(|(table, _)| editor.catalog.partition_tree(table)).cloned().collect();
    read.iter().for_each(|source| query.tables.add(source, TableUse::Read));
    editor.cx.queries.lock_for_query(&query.tables).await?;
    for (source, _) in query.tables.own() {
        statistics.insert(source.oid, editor.cx.statistics.of_table(source).await?);
    }
    query.plan.attach_statistics(&mut |source| statistics.get(&source.oid)?.clone());
    let has_effects = query.plan.nodes().any(|node| node.is_volatile() || matches!(node, Node::Modify(_)));
    let plan = bind::load_rows(table, query.plan, None);
    let plan = {
        let statistics_of = |source: &Table| statistics.get(&source.oid)?.clone();
        let partitions = &Partitions::new(&editor.catalog, &statistics_of, None);
        optimise(
            plan,
            &mut Planning { slots: query.slots, cancellation: &|| editor.cx.check_cancellation(), partitions },
        )?
    };
    let txn = editor.cx.txn;
    let reads = txn.reads().snapshot_reads();
    let rows = load(editor, table, &plan).await?;
    reads.copied_to(table_span(table.storage().expect("a query is stored in a relation with rows")), has_effects);
    Ok(rows)
}

/// Runs the table's stored expressions as its owner until the result is dropped, so that they cannot use the privileges of
/// a superuser's statement. The switch never adds privileges: a statement can reach a partition of another owner.
pub fn run_as_owner(editor: &Editor<'_>, table: &Table) -> Option<Box<dyn Send>> {
    editor.principal().has_privileges_of(table.owner).then(|| editor.cx.queries.restrict_to(table.owner))
}

async fn load(editor: &mut Editor<'_>, table: &Table, plan: &Plan) -> SqlResult<u64> {
    editor.flush().await?;
    let _as_owner = run_as_owner(editor, table);
    let result = editor.cx.queries.run(&editor.snapshot(), plan, &mut |_| Ok(())).await;
    result.map_err(|error| match (error.state(), &error.0.constraint, &error.0.column) {
        _ if error.0.table.as_ref().is_some_and(|name| *name != table.name) => error,
        (sqlstate::CHECK_VIOLATION, Some(name), _) if error.0.table.is_some() => check_violation(editor, table, name),
        (sqlstate::NOT_NULL_VIOLATION, _, Some(column)) => null_violation(editor, table, column),
        _ => as_build_error(error, table),
    })
}

/// Rewords a conflict between two rows as the failure to build an index.
pub fn as_build_error(mut error: SqlError, table: &TableDescriptor) -> SqlError {
    let (what, from, to) = match error.state() {
        sqlstate::UNIQUE_VIOLATION => ("unique index", " already exists.", " is duplicated."),
        sqlstate::EXCLUSION_VIOLATION => ("exclusion constraint", " with existing key ", " with key "),
        _ => return error,
    };
    error.0.message = format!("could not create {what} \"{}\"", error.0.constraint.as_deref().unwrap_or_default());
    error.0.detail = error.0.detail.map(|detail| detail.replace(from, to));
    error.0.table = Some(table.name.clone());
    error
}

/// Fails with 23514 if a row violates the constraint.
pub async fn validate_check(editor: &Editor<'_>, table: &Table, check: &CheckDescriptor) -> SqlResult<()> {
    if let Some(column) = check.not_null_column() {
        return validate_not_null(editor, table, column).await;
    }
    let violated = Expr::Not(Box::new(check.condition.over_row(table)?));
    let _as_owner = run_as_owner(editor, table);
    if any_row(editor, table, violated).await? { Err(check_violation(editor, table, &check.name)) } else { Ok(()) }
}

/// Fails with 23503 if a row of `table` has its parent in the detached partition for which `derived` was derived from `key`.
pub async fn validate_detachment(
    editor: &Editor<'_>,
    table: &Table,
    key: &ForeignKeyDescriptor,
    derived: &ForeignKeyDescriptor,
) -> SqlResult<()> {
    if key.not_enforced {
        return Ok(());
    }
    keep_rows(editor, table);
    let context = editor.executor();
    let former = ForeignKeyDescriptor { parent: None, ..derived.clone() };
    executor::verify::validate_foreign_key(&context, table, key, Some(&former)).await
}

/// Fails with 23502 if the column holds a NULL.
pub async fn validate_not_null(editor: &Editor<'_>, table: &Table, column: ColumnId) -> SqlResult<()> {
    let Some((index, column)) = table.visible_columns().enumerate().find(|(_, it)| it.id == column) else {
        return Ok(());
    };
    if any_row(editor, table, is_null(Expr::Column { index, ty: column.ty })).await? {
        return Err(null_violation(editor, table, &column.name));
    }
    Ok(())
}

/// True for NULL itself. `IS NULL` would also be true for a row whose fields are all NULL.
pub fn is_null(value: Expr) -> Expr {
    let is_row = value.ty().is_row();
    let arg = if is_row {
        Expr::Cast { arg: Box::new(value), method: CastMethod::InOut, ty: SqlType::TEXT, explicit: true }
    } else {
        value
    };
    Expr::IsNull { arg: Box::new(arg), negated: false }
}

/// True if a row satisfies a condition over [`TableDescriptor::row_columns`].
pub async fn any_row(editor: &Editor<'_>, table: &Table, mut condition: Expr) -> SqlResult<bool> {
    table.expand_virtual_columns(&mut condition, 0)?;
    condition.try_refresh(&editor.lookup().definitions())?;
    editor.catalog.definitions(&editor.path).try_apply_json_casts(&mut condition)?;
    editor.catalog.guard_builtin_calls(table.database, &mut condition);
    let rows = scan(table, table.row_columns()).filter(condition);
    let (fields, one) = (rows.fields.clone(), Expr::Const { value: Datum::Int8(1), ty: SqlType::INT8 });
    let first = Plan::new(
        Node::Limit { input: Box::new(rows), limit: Some(one), offset: None, with_ties: None, exact: None },
        fields,
    );
    Ok(editor.cx.queries.run(&editor.snapshot(), &first, &mut |_| Ok(())).await? > 0)
}

fn check_violation(editor: &Editor<'_>, table: &Table, constraint: &str) -> SqlError {
    let message = format!("check constraint \"{constraint}\" of relation \"{}\" is violated by some row", table.name);
    SqlError::new(sqlstate::CHECK_VIOLATION, message)
        .on_table(editor.catalog.schema_name(table.schema), &table.name)
        .on_constraint(constraint)
}

fn null_violation(editor: &Editor<'_>, table: &Table, column: &str) -> SqlError {
    let message = format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(sqlstate::NOT_NULL_VIOLATION, message)
        .on_table(editor.catalog.schema_name(table.schema), &table.name)
        .on_column(column)
}

fn field(column: &ColumnDescriptor) -> Field {
    Field { name: column.name.clone(), ty: column.ty, origin: None }
}

/// A scan that the ranges may run in columns, and in parallel.
async fn whole_scan(editor: &Editor<'_>, table: &Table, columns: Vec<&ColumnDescriptor>) -> SqlResult<Plan> {
    let (statistics, mut plan) = (editor.cx.statistics.of_table(table).await?, scan(table, columns.into_iter()));
    if let Node::Scan(scan) = &mut plan.node {
        scan.rows_read = statistics.as_ref().map_or(f64::INFINITY, |statistics| statistics.rows);
        scan.statistics = statistics;
    }
    Ok(plan)
}

fn scan<'c>(table: &Table, columns: impl Iterator<Item = &'c ColumnDescriptor>) -> Plan {
    let (ids, fields) = columns.map(|column| (column.id, field(column))).unzip();
    Plan::new(Node::Scan(Scan::new(table.clone(), ids)), fields)
}
