//! The catalog changes of ALTER TABLE CONCURRENTLY (docs/internals/decisions/0120-online-rewrites.md).
//!
//! ```text
//! Check ─► Begin ─► the job copies the rows ─► Finish
//!                              └─────────────► Abandon
//! ```
//!
//! The statement is the only description of the change. `Begin` runs it on a copy of the catalog, to learn what the tables
//! will look like. `Finish` runs it on the real one, with all its checks and its effects on other objects.
//!
//! A new check or generated column with a literal such as `'now'` has another value in `Finish` than in `Begin`, which
//! fails the job with 55000.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnId, DescriptorKind, ObjectId, RelationKind, SearchPath, Table, TableDescriptor, TableRewrite,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Ddl;
use txn::LockMode;
use types::Oid;

use crate::editor::rewrites::{self, OnlineRewrite};
use crate::editor::{presplit, rewrite_uses, storage};
use crate::locks::locks_needed;
use crate::removal::cascade;
use crate::table::alter;
use crate::{AtRewrite, Editor, access, options};

/// Each step is a transaction of its own.
#[derive(Clone, Copy)]
pub enum RewriteStep<'a> {
    /// Fails if the statement is invalid, and changes nothing.
    Check(&'a Ddl),
    /// Makes writers maintain the new storage of each table whose rows need work. They convert rows under `settings`.
    Begin { statement: &'a Ddl, job: u64, settings: &'a [(String, String)] },
    /// Runs the statement, which takes over the filled storage.
    Finish { statement: &'a Ddl, job: u64 },
    /// Undoes `Begin`.
    Abandon { job: u64 },
}

impl RewriteStep<'_> {
    /// The table locks that the step needs.
    pub fn locks(self, catalog: &Catalog, path: &SearchPath) -> Vec<(Table, LockMode)> {
        match self {
            RewriteStep::Check(_) | RewriteStep::Abandon { .. } => Vec::new(),
            RewriteStep::Begin { statement, .. } => locks_needed(statement, catalog, path)
                .into_iter()
                .map(|(table, _)| (table, LockMode::TableShare))
                .collect(),
            RewriteStep::Finish { statement, .. } => locks_needed(statement, catalog, path),
        }
    }
}

/// The tables that a job is rewriting, in the order of their OIDs.
pub fn rewritten_tables(catalog: &Catalog, database: Oid, job: u64) -> Vec<Table> {
    catalog.rewritten_tables(database).filter(|it| it.is_rewritten_by(job)).cloned().collect()
}

/// Runs the statement in an editor of its own, which the caller must not flush.
pub async fn dry_run<'a>(editor: &Editor<'a>, statement: &Ddl) -> SqlResult<Editor<'a>> {
    let Ddl::AlterTable(change) = statement else {
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "only ALTER TABLE can rewrite a table online"));
    };
    let cx = editor.cx;
    let (savepoint, modes) = (cx.txn.savepoint(), cx.used.modes_at_savepoint());
    let mut trial = Editor::new(cx);
    trial.online = Some(OnlineRewrite::Planning(Vec::new()));
    access::authorize(&trial, statement)?;
    Box::pin(alter::alter(&mut trial, change, AtRewrite::Proceed)).await.map(drop)?;
    access::complete(&mut trial, statement).await?;
    Box::pin(alter::rewrite_outdated_storage(&mut trial, AtRewrite::Proceed)).await.map(drop)?;
    options::ttl::check_tables(&trial)?;
    rewrites::check_running(trial.changes())?;
    cx.used.rollback_modes_to(modes);
    cx.txn.rollback_to(savepoint).await?;
    cx.txn.release_savepoint(savepoint);
    Ok(trial)
}

pub async fn begin(editor: &mut Editor<'_>, statement: &Ddl, job: u64, settings: &[(String, String)]) -> SqlResult<()> {
    // The outcome of an earlier attempt may have been unknown.
    if !rewritten_tables(&editor.catalog, editor.database(), job).is_empty() {
        return Ok(());
    }
    let mut trial = dry_run(editor, statement).await?;
    let planned = match trial.online.take() {
        Some(OnlineRewrite::Planning(planned)) if !planned.is_empty() => planned,
        _ => return Ok(()),
    };
    let mut sequences = Vec::new();
    for mut relation in created_relations(&trial) {
        if let RelationKind::Sequence(sequence) = &mut relation.kind
            && let Some((_, column)) = sequence.owned_by.take()
        {
            sequences.push((editor.save_table(relation).oid, column));
        }
    }
    for plan in planned {
        let source = editor.table(plan.target.oid);
        editor.effects.after_commit.extend(presplit::of_table(&editor.cx, &plan.target, Some(&source)));
        let (settings, sequences) = (settings.to_vec(), sequences.clone());
        let (target, values) = (plan.target, plan.values);
        let mut rewrite =
            TableRewrite { job, target, values, settings, sequences, uses: Vec::new(), relations_hash: None };
        rewrite.uses = Vec::from_iter(rewrite_uses::objects(&editor.catalog, &rewrite));
        rewrite.relations_hash = Some(rewrite_uses::relations_hash(&editor.catalog, &rewrite)?);
        editor.save_table(TableDescriptor { rewrite: Some(Arc::new(rewrite)), ..TableDescriptor::clone(&source) });
    }
    Ok(())
}

/// Restores the catalog on which the statement was planned. Returns the stand-in sequences, whose values are still stored.
pub fn prepare_finish(editor: &mut Editor<'_>, job: u64) -> SqlResult<BTreeMap<ColumnId, Table>> {
    // A transaction that was open when the job began may have changed what the names in a function's body mean.
    for table in rewritten_tables(&editor.catalog, editor.database(), job) {
        if let Some(rewrite) = &table.rewrite
            && rewrite_uses::have_changed(&editor.catalog, rewrite)?
        {
            return Err(rewrites::outdated(&table));
        }
    }
    let sequences = detach(editor, job);
    for sequence in sequences.values() {
        cascade::check_droppable(editor, &[ObjectId::Relation(sequence.oid)])?;
        editor.lock_with_dependents(ObjectId::Relation(sequence.oid));
        editor.delete((DescriptorKind::Comment, sequence.oid));
        editor.delete((DescriptorKind::Relation, sequence.oid));
    }
    Ok(sequences)
}

/// After the statement, lets its sequences continue where their stand-ins have stopped.
pub fn complete_finish(editor: &mut Editor<'_>, stand_ins: &BTreeMap<ColumnId, Table>) -> SqlResult<()> {
    if let Some(OnlineRewrite::Ending { targets, .. }) = &editor.online
        && let Some(unused) = targets.values().next()
    {
        return Err(rewrites::outdated(unused));
    }
    for mut relation in created_relations(editor) {
        if let RelationKind::Sequence(sequence) = &mut relation.kind
            && let Some(storage) = sequence.owned_by.and_then(|(_, column)| stand_ins.get(&column)?.storage())
        {
            sequence.storage = storage;
            editor.save_table(relation);
        }
    }
    Ok(())
}

pub fn abandon(editor: &mut Editor<'_>, job: u64) -> SqlResult<()> {
    let tables = rewritten_tables(&editor.catalog, editor.database(), job);
    tables.iter().filter_map(|table| table.next_storage()).for_each(|storage| storage::drop_rows(editor, storage));
    for sequence in detach(editor, job).into_values() {
        let object = [ObjectId::Relation(sequence.oid)];
        // It stays if another object has come to depend on it.
        if cascade::check_droppable(editor, &object).is_ok() {
            cascade::drop_silently(editor, &object)?;
        }
    }
    Ok(())
}

/// Moves the job's targets from their tables to the editor. Returns its stand-in sequences.
fn detach(editor: &mut Editor<'_>, job: u64) -> BTreeMap<ColumnId, Table> {
    let (mut targets, mut sequences) = (BTreeMap::new(), BTreeMap::new());
    for table in rewritten_tables(&editor.catalog, editor.database(), job) {
        let mut table = Arc::unwrap_or_clone(table);
        let rewrite = table.rewrite.take().expect("the job rewrites the table");
        targets.insert(table.oid, rewrite.target.clone());
        for (sequence, column) in &rewrite.sequences {
            sequences.extend(editor.catalog.table(*sequence).map(|sequence| (*column, sequence.clone())));
        }
        editor.save_table(table);
    }
    editor.online = Some(OnlineRewrite::Ending { job, targets });
    sequences
}

fn created_relations(editor: &Editor<'_>) -> Vec<TableDescriptor> {
    let created = editor.changes().created_since(editor.cx.catalog).into_iter();
    created.filter_map(|object| editor.catalog.table(object.oid())).map(|table| TableDescriptor::clone(table)).collect()
}
