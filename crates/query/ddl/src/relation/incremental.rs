//! The parameters `refresh` and `settings` of a materialized view, and the computation of a view that is incremental.

use catalog::{RelationKind, Table, TableDescriptor, TableUse, TableUses, VALUE_SETTINGS, VIEW_SETTINGS};
use keyspace::cluster_version::V10;
use keyspace::table_span;
use planner::optimise::incremental::Circuit;
use planner::plan::Node;
use sqlstate::{Notice, SqlError, SqlResult};
use types::{Datum, Oid, SqlType};

use crate::Editor;
use crate::editor::residency;
use crate::relation::rewrite;

/// Makes the parameter `settings` follow the changes that the statement has made to existing relations.
pub fn complete_relations(editor: &mut Editor<'_>) -> SqlResult<()> {
    let before = editor.cx.catalog;
    let changed: Vec<Table> = editor.catalog.relations_changed_since(before).into_iter().cloned().collect();
    for new in changed {
        let Some(old) = before.table(new.oid) else { continue };
        let has_same_settings = old.option(VIEW_SETTINGS) == new.option(VIEW_SETTINGS);
        if has_same_settings && old.is_incremental() == new.is_incremental() {
            continue;
        }
        let mut view = TableDescriptor::clone(&new);
        if has_same_settings && !new.is_incremental() {
            view.options.retain(|(name, _)| name != VIEW_SETTINGS);
        }
        record_settings(editor, &mut view)?;
        if view.options != new.options {
            editor.save_table(view);
        }
    }
    Ok(())
}

/// Validates the parameter `settings`. An incremental view that lacks it gets the session's settings, if its query can read any.
pub fn record_settings(editor: &Editor<'_>, view: &mut TableDescriptor) -> SqlResult<()> {
    let has_version = editor.cx.txn.cluster_version() >= V10;
    if view.option(VIEW_SETTINGS).is_none() {
        let Some(query) = view.query().filter(|_| view.is_incremental()) else { return Ok(()) };
        let bound = planner::bind::bind_stored_definition(query, editor.binder().environment())?;
        if !bound.plan.nodes().any(Node::reads_settings) {
            return Ok(());
        }
        let (mut items, mut are_defaults) = (Vec::new(), true);
        for (name, default) in VALUE_SETTINGS {
            let value = session_value(editor, name)?;
            are_defaults &= value == default;
            // The list is never empty, so that the view does not take the settings of a session that restores it.
            if value != default || name == "timezone" {
                items.push(format!("{name}={value}"));
            }
        }
        if are_defaults && !has_version {
            return Ok(());
        }
        view.options.push((VIEW_SETTINGS.to_owned(), items.join("; ")));
    }
    if !view.is_incremental() {
        let message = format!("parameter \"{VIEW_SETTINGS}\" applies only to incremental materialized views");
        return Err(SqlError::invalid_parameter(message));
    }
    if !has_version {
        return Err(SqlError::needs_cluster_version("an incremental view with its own settings", V10));
    }
    editor.cx.queries.enter_view(view).map(drop)
}

/// The value of a setting, in a form that does not depend on the search path.
fn session_value(editor: &Editor<'_>, name: &str) -> SqlResult<String> {
    let value = editor.cx.settings.current_setting(name)?;
    if name == "default_text_search_config"
        && let Ok(Datum::Oid(oid)) = Datum::parse(&value, SqlType::REGCONFIG, &editor.cx.executor.eval())
        && let Some(config) = editor.catalog.text_search(editor.database(), Oid(oid))
    {
        return Ok(editor.catalog.qualified_name(config.schema, &config.name));
    }
    Ok(value)
}

/// Validates the parameter `refresh` in the relations that the statement has changed, and the query of a view that has just got it.
pub fn check_relations(editor: &Editor<'_>) -> SqlResult<()> {
    let relations = editor.catalog.relations_changed_since(editor.cx.catalog).into_iter();
    let views: Vec<&Table> =
        relations.filter(|table| table.options.iter().any(|(name, _)| name == "refresh")).collect();
    for view in views {
        let RelationKind::MaterializedView { query, .. } = &view.kind else {
            let message = "parameter \"refresh\" applies only to materialized views";
            return Err(SqlError::invalid_parameter(message));
        };
        if view.is_incremental() && !editor.cx.catalog.table(view.oid).is_some_and(|old| old.is_incremental()) {
            // A dump adds the keys on which the query may rely only later. The view's first REFRESH checks it then.
            if !view.is_maintained() && editor.cx.settings.current_setting("check_function_bodies")? == "off" {
                continue;
            }
            // A restore defines a view before its sources are populated and its owner has privileges.
            let bound = planner::bind::bind_stored_definition(query, editor.binder().environment())?;
            let cancellation = || editor.cx.check_cancellation();
            Circuit::of_plan(&editor.catalog, &editor.path, bound.plan, bound.slots, &cancellation)?;
        }
    }
    Ok(())
}

/// False, after a warning, if the schema has changed so that the view's query can no longer be maintained.
pub fn is_maintainable(editor: &Editor<'_>, view: &Table) -> SqlResult<bool> {
    match Circuit::of(&editor.catalog, view, &|| editor.cx.check_cancellation()) {
        Err(error) if error.state() == sqlstate::FEATURE_NOT_SUPPORTED => {
            let error =
                error.with_detail("The view was computed from its whole query, and will not follow its tables.");
            editor.cx.client.notice(Notice { severity: "WARNING", error });
            Ok(false)
        }
        circuit => circuit.map(|_| true),
    }
}

/// Fills the new storage of a view that is saved already. `tables` are those that its query names. Returns the row count.
pub async fn load(editor: &mut Editor<'_>, view: &Table, mut tables: TableUses) -> SqlResult<u64> {
    let txn = editor.cx.txn;
    // The statement has not written its own changes yet.
    let is_schema_committed = !txn.changes_catalog();
    let circuit = Circuit::of(&editor.catalog, view, &|| editor.cx.check_cancellation())?;
    residency::check_view_constraints(view, &circuit)?;
    for source in &circuit.sources {
        tables.add(source, TableUse::Read);
        // Fetching the statistics loads them into the node's cache for the executor.
        editor.cx.statistics.of_table(source).await?;
    }
    editor.cx.queries.lock_for_query(&tables).await?;
    let reads = txn.reads().snapshot_reads();
    editor.flush().await?;
    let _settings = editor.cx.queries.enter_view(view)?;
    let ctx = editor.executor();
    let built = executor::incremental::build(&ctx, view, &circuit, is_schema_committed).await;
    let rows = built.map_err(|error| rewrite::as_build_error(error, view))?;
    reads.copied_to(table_span(view.storage().expect("a materialized view has storage")), false);
    Ok(rows)
}
