//! CREATE VIEW.

use std::sync::Arc;

use catalog::quote::quote_ident;
use catalog::{ColumnDescriptor, RelationKind, StoredQuery, TableDescriptor, TableUse};
use planner::bind::Bound;
use planner::plan::Plan;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, CreateView, Name, ObjectKind};
use types::Definitions;

use crate::editor::{creation, kinds};
use crate::options::view::check_check_option;
use crate::relation::columns::ColumnType;
use crate::relation::{columns, row_type};
use crate::{Editor, options};

pub async fn create(editor: &mut Editor<'_>, create: &CreateView) -> SqlResult<()> {
    let name = create.name.name.as_str();
    if create.persistence == ast::Persistence::Unlogged {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "views cannot be unlogged because they do not have storage"));
    }
    let (bound, query) = match create.recursive {
        true => editor.binder().bind_view(&recursive_text(create))?,
        false => editor.binder().bind_view(&create.query.text)?,
    };
    check_read_only(&bound, "views")?;
    let mut persistence = create.persistence;
    if persistence == ast::Persistence::Permanent && uses_temporary(editor, &query) {
        editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, format!("view \"{name}\" will be a temporary view"));
        persistence = ast::Persistence::Temporary;
    }
    let destination = creation::destination(editor, &create.name, persistence).await?;
    let kind = RelationKind::View { query: Arc::new(query) };
    let mut view = match editor.catalog.name_in(destination.schema, name).filter(|_| create.or_replace) {
        Some(named) => {
            match editor.catalog.table(named.oid()).filter(|old| matches!(old.kind, RelationKind::View { .. })) {
                Some(old) => TableDescriptor { kind, ..TableDescriptor::clone(old) },
                None => return Err(kinds::is_not(name, ObjectKind::View)),
            }
        }
        None => creation::new_relation(editor, &destination, name, kind).await?,
    };
    set_columns(editor, &mut view, &bound.plan, &create.columns)?;
    view.options = options::view::of_view(&create.options)?;
    if let Some(option) = create.check_option {
        let value = if option == ast::CheckOption::Local { "local" } else { "cascaded" };
        options::merge(&mut view.options, vec![("check_option".to_owned(), value.to_owned())]);
    }
    check_check_option(editor, &view)?;
    let has_new_columns = editor.catalog.table(view.oid).is_some_and(|old| old.columns.len() < view.columns.len());
    let view = editor.save_table(view);
    if has_new_columns { row_type::follow_added_fields(editor, view.oid) } else { Ok(()) }
}

/// The query that CREATE RECURSIVE VIEW abbreviates.
fn recursive_text(create: &CreateView) -> String {
    let columns: Vec<String> = create.columns.iter().map(|column| quote_ident(column.as_str())).collect();
    let (name, columns) = (quote_ident(create.name.name.as_str()), columns.join(", "));
    format!("WITH RECURSIVE {name} ({columns}) AS ({}) SELECT {columns} FROM {name}", create.query.text)
}

pub fn check_read_only(query: &Bound, kinds: &str) -> SqlResult<()> {
    if query.tables.iter().any(|(_, how)| *how == TableUse::Write) {
        let message = format!("{kinds} must not contain data-modifying statements in WITH");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

pub fn uses_temporary(editor: &Editor<'_>, query: &StoredQuery) -> bool {
    query.depends_on.iter().any(|object| editor.is_temporary(*object))
}

/// A replaced view keeps its columns, and can get more at the end.
fn set_columns(editor: &Editor<'_>, view: &mut TableDescriptor, query: &Plan, names: &[Name]) -> SqlResult<()> {
    let fields = query.result_fields();
    if names.len() > fields.len() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "CREATE VIEW specifies more column names than columns"));
    }
    let existing: Vec<ColumnDescriptor> = view.visible_columns().cloned().collect();
    if fields.len() < existing.len() {
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot drop columns from view"));
    }
    for (position, field) in fields.iter().enumerate() {
        let name = names.get(position).map_or(field.name.as_str(), Name::as_str);
        let ty = ColumnType::of_output(editor, query, position);
        ty.check_collation(name)?;
        match existing.get(position) {
            Some(column) => check_unchanged(editor, column, name, ty)?,
            None => columns::define(editor, view, name, ty).map(drop)?,
        }
    }
    Ok(())
}

fn check_unchanged(editor: &Editor<'_>, column: &ColumnDescriptor, name: &str, ty: ColumnType) -> SqlResult<()> {
    if column.name != name {
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("cannot change name of view column \"{}\" to \"{name}\"", column.name),
        )
        .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
    }
    let [from, to] = [column.declared_type(), ty.declared]
        .map(|ty| editor.lookup().definitions().format_type(ty.oid, Some(ty.typmod)));
    if from != to {
        let message = format!("cannot change data type of view column \"{name}\" from {from} to {to}");
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    if column.collation != ty.collation {
        let message = format!("cannot change collation of view column \"{name}\"");
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}
