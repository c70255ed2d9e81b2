//! Keeps what is derived from the rows of a constrained table within its constraints: its statistics, and the state of
//! incremental views.

use catalog::{Catalog, Mark, Table};
use keyspace::{Span, Timestamp};
use planner::optimise::incremental::Circuit;
use planner::statistics::{TableStatistics, key_of};
use sqlstate::{SqlError, SqlResult};

use super::Editor;

/// Fails if the view stores groups of a table without having its constraints. That state has values which the view's rows may lack,
/// such as those that `count(DISTINCT …)` counts.
pub fn check_view_constraints(view: &Table, circuit: &Circuit) -> SqlResult<()> {
    for source in circuit.sources.iter().filter(|source| source.is_constrained() && circuit.root.has_state()) {
        let (needed, own) = (source.placement_rules().constraints, view.placement_rules().constraints);
        if !needed.all.iter().all(|constraint| own.all.contains(constraint)) {
            let (view, table) = (&view.name, &source.name);
            let message =
                format!("incremental view \"{view}\" would store values of table \"{table}\" outside its constraints");
            let hint = format!("Give the view constraints = '{needed}', or use an ordinary materialized view instead.");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint));
        }
    }
    Ok(())
}

/// Refuses a statement that makes an incremental view fail [`check_view_constraints`].
pub(super) fn check_views(editor: &Editor<'_>) -> SqlResult<()> {
    let (before, after): (&Catalog, &Catalog) = (editor.cx.catalog, &editor.catalog);
    let may_matter =
        |table: &Table| table.query().is_some() || after.with_descendants(table).iter().any(|it| it.is_constrained());
    if !after.marked_relations(Mark::PlacementRules).any(|table| table.is_constrained())
        || !after.relations_changed_since(before).into_iter().any(may_matter)
    {
        return Ok(());
    }
    let violation = |catalog: &Catalog, view: &Table| {
        let view = catalog.table(view.oid).filter(|view| view.is_maintained())?;
        check_view_constraints(view, &Circuit::of(catalog, view, &|| editor.cx.check_cancellation()).ok()?).err()
    };
    for view in after.marked_relations(Mark::Jobs).filter(|view| view.database == editor.database()) {
        // An earlier release may have left several such views, which are repaired one by one.
        violation(after, view).filter(|_| violation(before, view).is_none()).map_or(Ok(()), Err)?;
    }
    editor.cx.check_cancellation()
}

/// Removes the values from the stored statistics of the tables that the statement has given constraints.
pub(super) async fn rewrite_statistics(editor: &mut Editor<'_>) -> SqlResult<()> {
    let before = editor.cx.catalog;
    let changed = editor.catalog.relations_changed_since(before).into_iter();
    let constrained: Vec<Table> = changed.filter(|table| table.is_constrained()).cloned().collect();
    for new in constrained {
        let Some(old) = before.table(new.oid).filter(|old| !old.is_constrained()) else { continue };
        let Some(key) = old.storage().map(key_of) else { continue };
        // An ANALYZE may have written the row since the transaction's snapshot.
        editor.cx.txn.writes().mark_derived(&Span::point(key.clone()));
        match editor.cx.statistics.of_table(old).await? {
            Some(known) => {
                // Nodes replace their copies only with later statistics.
                let later =
                    TableStatistics { read_at: Timestamp(known.read_at.0 + 1), ..TableStatistics::clone(&known) };
                editor.catalog_writes.write_row(key, later.encode_for(&new).into());
            }
            None => editor.catalog_writes.delete_row(key),
        }
    }
    Ok(())
}
