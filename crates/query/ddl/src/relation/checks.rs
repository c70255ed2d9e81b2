//! CHECK constraints.

use catalog::cluster_version::V8;
use catalog::{CheckDescriptor, StoredExpr, SystemColumn, TableDescriptor};
use functions::Expr;
use planner::bind::{Definition, Environment, bind_definition};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnConstraint, ColumnConstraintKind, Name, SourceExpr};

use crate::relation::columns;
use crate::{Editor, names};

/// Adds a constraint to the descriptor. The caller validates existing rows.
pub async fn add<'t>(
    editor: &Editor<'_>,
    table: &'t mut TableDescriptor,
    name: Option<&Name>,
    condition: &SourceExpr,
    no_inherit: bool,
) -> SqlResult<&'t mut CheckDescriptor> {
    check_inheritable(table, no_inherit)?;
    let condition = StoredExpr::of_row(table, bind(editor, table, condition)?);
    if condition.columns().contains(&SystemColumn::TableOid.id()) && !editor.cx.host.is_version_active(V8).await {
        return Err(SqlError::not_supported("tableoid in a check constraint").with_hint("Upgrade all nodes first."));
    }
    let name = match name {
        Some(name) => {
            if editor.catalog.table(table.oid).is_none() && names::has_constraint(table, name.as_str()) {
                let message = format!("check constraint \"{name}\" already exists");
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
            }
            check_constraint_name(table, name.as_str())?;
            name.text.clone()
        }
        None => {
            let only = match condition.columns()[..] {
                [column] => Some(table.column_name(column)),
                _ => None,
            };
            names::choose_constraint(&editor.catalog, table, only, "check")
        }
    };
    table.checks.push(CheckDescriptor { no_inherit, ..CheckDescriptor::new(editor.oid().await?, &name, condition) });
    Ok(table.checks.last_mut().expect("it was just pushed"))
}

/// A `regclass` literal in the condition may name the table, even if that is not saved yet.
fn bind(editor: &Editor<'_>, table: &TableDescriptor, condition: &SourceExpr) -> SqlResult<Expr> {
    let (written, usage) = (&condition.expr, Definition::Check(table));
    match editor.bind_expr(written, usage) {
        Err(error) if error.state() == sqlstate::UNDEFINED_TABLE && editor.catalog.table(table.oid).is_none() => {
            let mut catalog = editor.catalog.clone();
            catalog.put_own(columns::stand_in(table));
            let catalog = std::sync::Arc::new(catalog);
            let session = editor.cx.host.executor_context(&catalog)?;
            let environment = Environment::new(&catalog, &editor.path, editor.cx.source);
            bind_definition(written, usage, environment.read_literals_in(session.eval()))
        }
        bound => bound,
    }
}

/// Adds the CHECK constraints among those of a column.
pub async fn add_of_column(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    for constraint in constraints {
        if let ColumnConstraintKind::Check { condition, no_inherit } = &constraint.kind {
            add(editor, table, constraint.name.as_ref(), condition, *no_inherit).await?;
        }
    }
    Ok(())
}

/// A constraint of `source` with a new OID, over the columns of `target` that have the same names.
pub async fn copy(
    editor: &Editor<'_>,
    check: &CheckDescriptor,
    source: &TableDescriptor,
    target: &TableDescriptor,
) -> SqlResult<CheckDescriptor> {
    check_inheritable(target, check.no_inherit)?;
    check_constraint_name(target, &check.name)?;
    let condition = check.condition.with_columns(columns::by_name(source, target));
    Ok(CheckDescriptor {
        no_inherit: check.no_inherit,
        ..CheckDescriptor::new(editor.oid().await?, &check.name, condition)
    })
}

/// Fails if the table has a constraint of any kind with this name.
pub fn check_constraint_name(table: &TableDescriptor, name: &str) -> SqlResult<()> {
    if names::has_constraint(table, name) {
        let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    Ok(())
}

fn check_inheritable(table: &TableDescriptor, no_inherit: bool) -> SqlResult<()> {
    if no_inherit && table.partition_scheme().is_some() {
        let message = format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}
