//! Claims the key spans of new tables and indexes, and releases those of dropped ones.

use catalog::{RelationKind, TableDescriptor};
use catalog_store::rows;
use catalog_store::unlisted_rules::{self, Reason};
use keyspace::cluster_version::V10;
use keyspace::{IndexId, TableId, index_span, table_span};
use sqlstate::SqlResult;

use super::Editor;

/// A storage id for a table's rows. It is private until the commit, so rows can be written to it in advance.
pub async fn allocate(editor: &Editor<'_>) -> SqlResult<TableId> {
    let storage = editor.cx.ids.storage().await?;
    editor.cx.txn.writes().own(table_span(storage), Some(rows::ahead_rows(storage, None)));
    Ok(storage)
}

/// Declares a new index private until the commit, so that its entries can be written in advance.
pub fn own_index(editor: &Editor<'_>, storage: TableId, index: IndexId) {
    editor.cx.txn.writes().own(index_span(storage, index), Some(rows::ahead_rows(storage, Some(index))));
}

/// Schedules the rows under a storage id for garbage collection (protocol rule 35). They keep their constraints until then.
pub fn drop_rows(editor: &mut Editor<'_>, storage: TableId) {
    let table =
        editor.catalog.relation_with_storage(storage).or_else(|| editor.cx.catalog.relation_with_storage(storage));
    if let Some(table) = table.filter(|table| table.is_constrained() && editor.cx.txn.cluster_version() >= V10) {
        let rules = unlisted_rules::value(&table.placement_rules());
        editor.catalog_writes.write_row(unlisted_rules::key(storage, Reason::Dropped), rules);
    }
    editor.catalog_writes.write_row(rows::dropped_key(storage, None), rows::dropped_value());
}

/// Schedules the entries of one index for garbage collection.
pub fn drop_index(editor: &mut Editor<'_>, storage: TableId, index: IndexId) {
    editor.catalog_writes.write_row(rows::dropped_key(storage, Some(index)), rows::dropped_value());
}

/// Gives a table or materialized view new, empty storage.
pub async fn replace(editor: &mut Editor<'_>, table: &mut TableDescriptor) -> SqlResult<()> {
    if let RelationKind::Table { storage } = &table.kind {
        editor.cx.txn.reads().note_replaced_table(table_span(*storage));
    }
    if let RelationKind::Table { storage } | RelationKind::MaterializedView { storage, .. } = &mut table.kind {
        drop_rows(editor, *storage);
        *storage = allocate(editor).await?;
    }
    Ok(())
}
