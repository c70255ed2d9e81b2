//! The end of the life of temporary objects: ON COMMIT and DISCARD TEMP.

use catalog::{Catalog, DependencyKind, ObjectId, OnCommit, Persistence, Table};
use sqlstate::{SqlError, SqlResult};

use crate::Editor;
use crate::relation::rewrite;
use crate::removal::cascade;
use crate::table::truncate;

/// True if a transaction must call [`end_transaction`](crate::end_transaction) before it commits.
pub fn has_commit_actions(catalog: &Catalog) -> bool {
    catalog.temporary_relations().any(|table| table.persistence != Persistence::Temporary(OnCommit::PreserveRows))
}

pub async fn run_commit_actions(editor: &mut Editor<'_>) -> SqlResult<()> {
    let with_action = |catalog: &Catalog, action| -> Vec<Table> {
        catalog
            .temporary_relations()
            .filter(|table| table.persistence == Persistence::Temporary(action))
            .cloned()
            .collect()
    };
    let dropped = with_action(&editor.catalog, OnCommit::Drop);
    cascade::drop_silently(editor, &dropped.iter().map(|table| ObjectId::Relation(table.oid)).collect::<Vec<_>>())?;
    for table in with_action(&editor.catalog, OnCommit::DeleteRows) {
        let mut referencing = table.referenced_by.iter().map(|oid| editor.table(*oid));
        if let Some(other) = referencing.find(|other| other.persistence != table.persistence) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "unsupported ON COMMIT and foreign key combination",
            )
            .with_detail(format!(
                "Table \"{}\" references \"{}\", but they do not have the same ON COMMIT setting.",
                other.name, table.name
            )));
        }
        if !rewrite::is_empty(editor, &table).await? {
            truncate::empty(editor, table.oid).await?;
        }
    }
    Ok(())
}

/// Drops everything in the temporary schema.
pub fn discard(editor: &mut Editor<'_>) -> SqlResult<()> {
    let Some(schema) = editor.catalog.temporary_schema() else { return Ok(()) };
    let members = editor.catalog.dependents(ObjectId::Schema(schema)).into_iter().map(|edge| edge.dependent);
    let is_standalone = |member: &ObjectId| {
        editor.catalog.dependencies_of(*member).iter().all(|edge| edge.kind != DependencyKind::Internal)
    };
    let roots: Vec<ObjectId> = members.filter(is_standalone).collect();
    cascade::drop_silently(editor, &roots)
}
