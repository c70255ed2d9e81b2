//! The dry run of ALTER TABLE CONCURRENTLY, which learns what the tables will look like.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, ColumnId, DescriptorKind, ObjectId, RelationKind, Table, TableDescriptor, TableRewrite};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Ddl;
use types::Oid;

use crate::editor::rewrites::{self, OnlineRewrite, PlannedRewrite};
use crate::editor::{rewrite_uses, storage, temporary};
use crate::removal::cascade;
use crate::table::alter;
use crate::{AtRewrite, DdlContext, Editor, access, options};

pub struct Plan {
    /// The tables whose rows need work.
    pub tables: Vec<PlannedRewrite>,
    /// The sequences of new columns, without their owners, in the order of those columns.
    pub sequences: Vec<(TableDescriptor, ColumnId)>,
    /// The partitioned tables that the statement alters.
    pub partitioned: Vec<Oid>,
}

/// The tables that a job is rewriting, in the order of their OIDs.
pub fn rewritten_tables(catalog: &Catalog, database: Oid, job: u64) -> Vec<Table> {
    catalog.rewritten_tables(database).filter(|it| it.is_rewritten_by(job)).cloned().collect()
}

/// Runs the statement on a copy of the catalog. `job` is its job, if that has begun.
pub async fn dry_run(cx: DdlContext<'_>, statement: &Ddl, job: Option<u64>) -> SqlResult<Plan> {
    let Ddl::AlterTable(change) = statement else {
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "only ALTER TABLE can rewrite a table online"));
    };
    let (savepoint, modes) = (cx.txn.savepoint(), cx.used.modes_at_savepoint());
    let mut trial = Editor::new(cx);
    if let Some(job) = job {
        undo_begin(&mut trial, job)?;
    }
    trial.online = Some(OnlineRewrite::Planning { job, planned: Vec::new() });
    access::authorize(&trial, statement)?;
    Box::pin(alter::alter(&mut trial, change, AtRewrite::Proceed)).await.map(drop)?;
    access::complete(&mut trial, statement).await?;
    Box::pin(alter::rewrite_outdated_storage(&mut trial, AtRewrite::Proceed)).await.map(drop)?;
    options::ttl::complete_tables(&mut trial)?;
    rewrites::check_running(trial.changes())?;
    temporary::check_other_sessions(trial.changes()).await?;
    cx.used.rollback_modes_to(modes);
    cx.txn.rollback_to(savepoint).await?;
    cx.txn.release_savepoint(savepoint);
    Ok(Plan::of(trial))
}

impl Plan {
    fn of(trial: Editor<'_>) -> Plan {
        let mut sequences = Vec::new();
        for mut relation in created_relations(&trial) {
            if let RelationKind::Sequence(sequence) = &mut relation.kind
                && let Some((_, column)) = sequence.owned_by.take()
            {
                sequences.push((relation, column));
            }
        }
        sequences.sort_by_key(|(_, column)| *column);
        let edited = trial.changes().edited.iter().filter_map(|id| trial.catalog.table(id.1));
        let partitioned = edited.filter(|table| table.partition_scheme().is_some()).map(|table| table.oid).collect();
        let tables = match trial.online {
            Some(OnlineRewrite::Planning { planned, .. }) => planned,
            _ => Vec::new(),
        };
        Plan { tables, sequences, partitioned }
    }
}

/// Makes writers maintain `rewrite`, and records the definitions on which it depends.
pub fn save(editor: &mut Editor<'_>, mut rewrite: TableRewrite) -> SqlResult<Table> {
    rewrite.uses = Vec::from_iter(rewrite_uses::objects(&editor.catalog, &rewrite));
    rewrite.relations_hash = Some(rewrite_uses::relations_hash(&editor.catalog, &rewrite)?);
    let source = editor.edit_table(rewrite.target.oid);
    Ok(editor.save_table(TableDescriptor { rewrite: Some(Arc::new(rewrite)), ..source }))
}

/// Ends the rewrite of a table, and drops its copies.
pub fn discard(editor: &mut Editor<'_>, table: &Table) {
    table.next_storage().into_iter().for_each(|storage| storage::drop_rows(editor, storage));
    editor.save_table(TableDescriptor { rewrite: None, ..TableDescriptor::clone(table) });
}

/// Restores the catalog on which the statement was planned, but for the changes that were admitted since. Returns the stand-in
/// sequences, whose values are still stored.
pub fn undo_begin(editor: &mut Editor<'_>, job: u64) -> SqlResult<BTreeMap<ColumnId, Table>> {
    let tables = rewritten_tables(&editor.catalog, editor.database(), job);
    let sequences = stand_ins(&editor.catalog, &tables);
    for table in tables {
        // The statement's new columns get the ids under which the copies have stored them.
        let next_column = table.reserved_columns().fold(table.next_column, ColumnId::min);
        editor.save_table(TableDescriptor { rewrite: None, next_column, ..Arc::unwrap_or_clone(table) });
    }
    for sequence in sequences.values() {
        cascade::check_droppable(editor, &[ObjectId::Relation(sequence.oid)])?;
        editor.lock_with_dependents(ObjectId::Relation(sequence.oid));
        editor.delete((DescriptorKind::Comment, sequence.oid));
        editor.delete((DescriptorKind::Relation, sequence.oid));
    }
    Ok(sequences)
}

/// See [`TableRewrite::sequences`].
pub fn stand_ins(catalog: &Catalog, tables: &[Table]) -> BTreeMap<ColumnId, Table> {
    let sequences = tables.iter().filter_map(|table| table.rewrite.as_deref()).flat_map(|rewrite| &rewrite.sequences);
    sequences.filter_map(|(sequence, column)| Some((*column, catalog.table(*sequence)?.clone()))).collect()
}

pub fn created_relations(editor: &Editor<'_>) -> Vec<TableDescriptor> {
    let created = editor.changes().created_since(editor.cx.catalog).into_iter();
    created.filter_map(|object| editor.catalog.table(object.oid())).map(|table| TableDescriptor::clone(table)).collect()
}
