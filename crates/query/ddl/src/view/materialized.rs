//! CREATE and REFRESH MATERIALIZED VIEW.

use std::sync::Arc;

use catalog::{IndexState, Persistence, RelationKind, SearchPath, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateTableAs, ObjectName};

use crate::editor::{creation, storage};
use crate::relation::{incremental, rewrite};
use crate::table::create_as;
use crate::{Editor, view};

pub async fn create(editor: &mut Editor<'_>, create: &CreateTableAs) -> SqlResult<()> {
    let destination = creation::destination(editor, &create.name, create.persistence).await?;
    if creation::skips_existing(editor, destination.schema, create.name.name.as_str(), create.if_not_exists)? {
        return Ok(());
    }
    if destination.persistence != Persistence::Permanent {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "materialized views cannot be temporary or unlogged",
        ));
    }
    let (bound, query) = editor.binder().bind_view(&create.query.text)?;
    view::create::check_read_only(&bound, "materialized views")?;
    if view::create::uses_temporary(editor, &query) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "materialized views must not use temporary tables or views",
        ));
    }
    let storage = storage::allocate(editor).await?;
    let query = Arc::new(query);
    // The plan of a definition ignores row security, so it must not run.
    let bound = if create.with_data { editor.binder().bind_refresh(&query)? } else { bound };
    let kind = RelationKind::MaterializedView { storage, query, populated: create.with_data };
    create_as::create_from(editor, create, destination, kind, bound).await
}

/// Loads the rows under a new storage id. Readers keep the old rows until the commit and are never blocked, so
/// CONCURRENTLY differs only in its preconditions.
pub async fn refresh(editor: &mut Editor<'_>, name: &ObjectName, concurrently: bool, with_data: bool) -> SqlResult<()> {
    let old = editor.lookup().user_relation(name)?;
    let mut view = TableDescriptor::clone(&old);
    let RelationKind::MaterializedView { query, populated, .. } = &mut view.kind else {
        let message = format!("\"{}\" is not a materialized view", old.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    };
    if concurrently {
        check_concurrent_refresh(editor, &old, *populated, with_data)?;
    }
    *populated = with_data;
    if !editor.principal().has_privileges_of(old.owner) {
        // The bodies of inlined functions are bound here, and will run as the owner.
        editor.path = SearchPath::empty(old.database).with_version(editor.path.version);
    }
    editor.path.role = Some(old.owner);
    let query = with_data.then(|| editor.binder().bind_refresh(query)).transpose()?;
    storage::replace(editor, &mut view).await?;
    let view = editor.save_table(view);
    match query {
        Some(query) if view.is_incremental() && incremental::is_maintainable(editor, &view)? => {
            incremental::load(editor, &view, query.tables).await.map(drop)
        }
        Some(query) => rewrite::load_query(editor, &view, query).await.map(drop),
        None => Ok(()),
    }
}

fn check_concurrent_refresh(
    editor: &Editor<'_>,
    view: &TableDescriptor,
    is_populated: bool,
    with_data: bool,
) -> SqlResult<()> {
    if !is_populated {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "CONCURRENTLY cannot be used when the materialized view is not populated",
        ));
    }
    if !with_data {
        return Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            "CONCURRENTLY and WITH NO DATA options cannot be used together",
        ));
    }
    if !view.is_incremental()
        && !view.named_indexes().any(|index| index.unique && index.is_plain() && index.state != IndexState::WriteOnly)
    {
        let name = editor.catalog.qualified_name(view.schema, &view.name);
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("cannot refresh materialized view \"{name}\" concurrently"),
        )
        .with_hint("Create a unique index with no WHERE clause on one or more columns of the materialized view."));
    }
    Ok(())
}
