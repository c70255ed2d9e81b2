//! The parameter `refresh` of a materialized view, and the computation of a view for which it is `incremental`.

use catalog::{RelationKind, Table, TableUse, TableUses};
use keyspace::cluster_version::V9;
use keyspace::table_span;
use planner::optimise::incremental::Circuit;
use sqlstate::{Notice, SqlError, SqlResult};

use crate::Editor;
use crate::relation::rewrite;

/// Validates the parameter in the relations that the statement has changed, and the query of a view that has just got it.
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
            let circuit = Circuit::of_plan(&editor.catalog, &editor.path, bound.plan, bound.slots, &cancellation)?;
            if circuit.needs_version_9 && editor.cx.txn.cluster_version() < V9 {
                return Err(SqlError::needs_cluster_version("maintaining this query incrementally", V9));
            }
            if circuit.reads_time_zone && !editor.cx.executor.eval().settings.time_zone.is_utc() {
                let message =
                    format!("materialized view \"{}\" uses the time zone UTC, not that of the session", view.name);
                let error =
                    SqlError::new(sqlstate::WARNING, message).with_hint("Name a zone in its query with AT TIME ZONE.");
                editor.cx.client.notice(Notice { severity: "WARNING", error });
            }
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
    for source in &circuit.sources {
        tables.add(source, TableUse::Read);
        // Fetching the statistics loads them into the node's cache for the executor.
        editor.cx.statistics.of_table(source).await?;
    }
    editor.cx.queries.lock_for_query(&tables).await?;
    let reads = txn.snapshot_reads();
    editor.flush().await?;
    let _settings = editor.cx.queries.enter_view(view)?;
    let ctx = editor.executor();
    let built = executor::incremental::build(&ctx, view, &circuit, is_schema_committed).await;
    let rows = built.map_err(|error| rewrite::as_build_error(error, view))?;
    reads.copied_to(table_span(view.storage().expect("a materialized view has storage")), false);
    Ok(rows)
}
