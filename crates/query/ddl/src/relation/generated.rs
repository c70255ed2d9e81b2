//! Generated columns, stored and virtual.

use catalog::{ColumnDescriptor, ColumnId, ObjectId, StoredExpr, TableDescriptor};
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnConstraint, ColumnConstraintKind, Name, SourceExpr};

use crate::Editor;
use crate::relation::columns;

/// Binds the generation expression among the constraints of a new column. It may replace an inherited one.
pub fn add(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    name: &Name,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    let column = columns::named(table, name.as_str())?;
    let (id, inherited) = (column.id, column.generated.is_some().then_some(column.is_virtual));
    let invalid = |message: String| Err(SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message));
    let conflict = |what: &str| invalid(format!("column \"{name}\" inherits from generated column {what}"));
    for constraint in constraints {
        match &constraint.kind {
            ColumnConstraintKind::Default(_) if inherited.is_some() => return conflict("but specifies default"),
            ColumnConstraintKind::Identity { .. } if inherited.is_some() => return conflict("but specifies identity"),
            ColumnConstraintKind::Generated { expression, is_virtual } => {
                if inherited == Some(!is_virtual) {
                    return conflict("of different kind");
                }
                // A scan of the parent would read the NULL that a virtual column stores. Version 18 refuses a stored one too.
                let must_match = *is_virtual || editor.path.version >= catalog::ServerVersion::V18;
                if must_match && inherited.is_none() && editor.catalog.parents_with_column(table, name.as_str()) > 0 {
                    return invalid(format!("child column \"{name}\" specifies generation expression"));
                }
                let column = columns::column_mut(table, id);
                (column.is_virtual, column.default) = (*is_virtual, None);
                set_expression(editor, table, id, expression)?;
            }
            _ => {}
        }
    }
    Ok(())
}

pub fn set_expression(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    written: &SourceExpr,
) -> SqlResult<()> {
    let bound = editor.binder().bind_expr(&written.expr, Definition::Generated(table))?;
    if !editor.binder().is_immutable(bound.clone()) {
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "generation expression is not immutable"));
    }
    let column = columns::column_mut(table, id);
    column.former_types.clear();
    let bound = editor.binder().assign_default(bound, &column.name, column.declared_type())?;
    columns::column_mut(table, id).generated = Some(StoredExpr::of_row(table, bound));
    check(table)
}

/// Checks the generation expressions of a table.
pub fn check(table: &TableDescriptor) -> SqlResult<()> {
    let used = table.visible_columns().filter_map(|column| column.generated.as_ref()).flat_map(StoredExpr::columns);
    if let Some(column) = used.filter_map(|id| table.column(id)).find(|column| column.generated.is_some()) {
        let message = format!("cannot use generated column \"{}\" in column generation expression", column.name);
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
            .with_detail("A generated column cannot reference another generated column."));
    }
    // A scan of a parent computes a virtual column for the rows of all its children alike.
    if table.visible_columns().any(|column| column.is_virtual && column.is_generated_from_table_oid()) {
        return Err(
            SqlError::not_supported("tableoid in a virtual generated column").with_hint("Declare the column STORED.")
        );
    }
    table.visible_columns().filter(|column| column.is_virtual).try_for_each(check_built_in)
}

/// A virtual column is computed with the privileges of its reader, so it must not run a user's code.
fn check_built_in(column: &ColumnDescriptor) -> SqlResult<()> {
    let objects: Vec<ObjectId> = column.generated.iter().flat_map(StoredExpr::objects).collect();
    let message = if column.domain.is_some() {
        format!("virtual generated column \"{}\" cannot have a domain type", column.name)
    } else if ObjectId::of_type(column.ty.oid).is_some() {
        format!("virtual generated column \"{}\" cannot have a user-defined type", column.name)
    } else if objects.iter().any(|object| matches!(object, ObjectId::Routine(_) | ObjectId::Operator(_))) {
        "generation expression uses user-defined function".to_owned()
    } else if column.generated.iter().filter_map(|stored| stored.to_expr().ok()).any(|expr| {
        expr.any(&mut |node| {
            matches!(node, functions::Expr::CheckDomain { .. }) || ObjectId::of_type(node.ty().oid).is_some()
        })
    }) {
        "generation expression uses user-defined type".to_owned()
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

/// Fails if one of the columns is virtual. `users` names what needs stored values, in the plural.
pub fn check_stored(table: &TableDescriptor, used: &[ColumnId], users: &str) -> SqlResult<()> {
    if used.iter().filter_map(|id| table.column(*id)).any(|column| column.is_virtual) {
        let message = format!("{users} on virtual generated columns are not supported");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}
