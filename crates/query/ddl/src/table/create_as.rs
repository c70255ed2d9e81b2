//! CREATE TABLE … AS, and the parts of it that a materialized view shares.

use catalog::{RelationKind, TableUse};
use planner::bind::Bound;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateTableAs, Name};

use crate::editor::creation::Destination;
use crate::editor::{creation, nested, storage};
use crate::relation::columns::ColumnType;
use crate::relation::{columns, incremental, rewrite};
use crate::{Editor, table};

pub async fn create(editor: &mut Editor<'_>, create: &CreateTableAs) -> SqlResult<()> {
    let destination = creation::destination(editor, &create.name, create.persistence).await?;
    if creation::skips_existing(editor, destination.schema, create.name.name.as_str(), create.if_not_exists)? {
        return Ok(());
    }
    let bound = editor.binder().bind_query(&create.query.query, create.with_data)?;
    let kind = RelationKind::Table { storage: storage::allocate(editor).await? };
    create_from(editor, create, destination, kind, bound).await
}

/// Creates a relation with the columns of a query, and with its rows unless the statement says WITH NO DATA.
pub async fn create_from(
    editor: &mut Editor<'_>,
    create: &CreateTableAs,
    destination: Destination,
    kind: RelationKind,
    query: Bound,
) -> SqlResult<()> {
    let mut table = table::create::start(editor, destination, &create.name.name, kind, &create.storage).await?;
    if create.columns.len() > query.plan.result_fields().len() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "too many column names were specified"));
    }
    for (position, field) in query.plan.result_fields().iter().enumerate() {
        let name = create.columns.get(position).map_or(field.name.as_str(), Name::as_str);
        let ty = ColumnType::of_output(editor, &query.plan, position);
        columns::check_storable(editor, ty.declared, name)?;
        ty.check_collation(name)?;
        columns::define(editor, &mut table, name, ty)?;
    }
    crate::options::colocation::check_keys(editor, &table, &create.storage.options)?;
    incremental::record_settings(editor, &mut table)?;
    let table = table::create::finish(editor, table);
    if create.with_data {
        for (source, _) in query.tables.iter().filter(|(_, how)| *how > TableUse::Lock) {
            editor.nesting.reserve(source.oid);
        }
        // The query's functions must find the new relation, and the temporary schema if that is new too.
        nested::publish(editor)?;
        editor.effects.selected = Some(match table.is_maintained() {
            true => incremental::load(editor, &table, query.tables).await?,
            false => rewrite::load_query(editor, &table, query).await?,
        });
    }
    Ok(())
}
