//! The catalog changes of ALTER TABLE CONCURRENTLY (docs/internals/decisions/0120-online-rewrites.md).
//!
//! ```text
//! Check ─► Begin ─► the job copies the rows ─► Finish
//!                              └─────────────► Abandon
//! ```
//!
//! The statement is the only description of the change. `Begin` runs it on a copy of the catalog, to learn what the tables
//! will look like. `Finish` runs it on the real one, with all its checks and its effects on other objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::cluster_version::V8;
use catalog::{
    Catalog, ColumnId, Descriptor, DescriptorKind, ObjectId, RelationKind, SearchPath, Table, TableDescriptor,
    TableRewrite,
};
use planner::optimise::incremental::named_in;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Ddl;
use txn::LockMode;
use types::Oid;

use crate::editor::rewrites::{self, OnlineRewrite, PlannedRewrite};
use crate::locks::locks_needed;
use crate::removal::cascade;
use crate::table::alter;
use crate::{Editor, access, options};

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
    let mut tables: Vec<Table> =
        catalog.relations(database).into_iter().filter(|it| it.is_rewritten_by(job)).cloned().collect();
    tables.sort_by_key(|table| table.oid);
    tables
}

/// Runs the statement in an editor of its own, which the caller must not flush.
pub async fn dry_run<'a>(editor: &Editor<'a>, statement: &Ddl) -> SqlResult<Editor<'a>> {
    let Ddl::AlterTable(change) = statement else {
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "only ALTER TABLE can rewrite a table online"));
    };
    editor.require_version(V8, "ALTER TABLE CONCURRENTLY").await?;
    let cx = editor.cx;
    let (savepoint, modes) = (cx.txn.savepoint(), cx.used.modes_at_savepoint());
    let mut trial = Editor::with_newest_format(cx).await;
    trial.online = Some(OnlineRewrite::Planning(Vec::new()));
    access::authorize(&trial, statement)?;
    Box::pin(alter::alter(&mut trial, change)).await?;
    access::complete(&mut trial, statement).await?;
    Box::pin(alter::restore_primary_indexes(&mut trial)).await?;
    options::ttl::check_tables(&trial).await?;
    trial.check_running_rewrites()?;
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
        let mut uses = objects_used_by(&editor.catalog, &editor.path, &plan);
        uses.extend(sequences.iter().map(|(sequence, _)| ObjectId::Relation(*sequence)));
        let (source, uses) = (editor.table(plan.target.oid), Vec::from_iter(uses));
        editor.presplit_target(&source, &plan.target);
        let (settings, sequences) = (settings.to_vec(), sequences.clone());
        let rewrite = TableRewrite { job, target: plan.target, values: plan.values, settings, sequences, uses };
        editor.save_table(TableDescriptor { rewrite: Some(Arc::new(rewrite)), ..TableDescriptor::clone(&source) });
    }
    Ok(())
}

/// Restores the catalog on which the statement was planned. Returns the stand-in sequences, whose values are still stored.
pub fn prepare_finish(editor: &mut Editor<'_>, job: u64) -> SqlResult<BTreeMap<ColumnId, Table>> {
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
    tables.iter().filter_map(|table| table.next_storage()).for_each(|storage| editor.drop_storage(storage));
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
    let created = editor.created_since(editor.cx.catalog).into_iter();
    created.filter_map(|object| editor.catalog.table(object.oid())).map(|table| TableDescriptor::clone(table)).collect()
}

fn objects_used_by(catalog: &Catalog, path: &SearchPath, plan: &PlannedRewrite) -> BTreeSet<ObjectId> {
    let definitions = catalog.definitions_used_by(&plan.target).into_iter().filter_map(|(_, oid)| catalog.object(oid));
    let direct = Descriptor::Relation(plan.target.clone()).dependencies().into_iter().map(|edge| edge.referenced);
    let of_extensions = direct.filter(|object| object.extension().is_some());
    let of_values =
        with_indirect_uses(catalog, path, plan.values.iter().flat_map(|(_, value)| value.objects()).collect());
    let own = (DescriptorKind::Relation, plan.target.oid);
    definitions.chain(of_extensions).chain(of_values).filter(|object| object.descriptor() != own).collect()
}

/// Adds the functions, operators, types and text search objects that the definitions among `pending` use, at any depth.
fn with_indirect_uses(catalog: &Catalog, path: &SearchPath, mut pending: Vec<ObjectId>) -> BTreeSet<ObjectId> {
    let is_definition = |object: &ObjectId| {
        matches!(object, ObjectId::Routine(_) | ObjectId::Operator(_) | ObjectId::Type(_) | ObjectId::TextSearch(_))
    };
    let is_permanent = |object: &ObjectId| {
        let (kind, oid) = object.descriptor();
        catalog.get(kind, oid).is_some_and(|(_, descriptor)| !catalog.is_temporary(&descriptor))
    };
    let mut found = BTreeSet::new();
    while let Some(object) = pending.pop() {
        let (kind, oid) = object.descriptor();
        if found.insert(object)
            && is_definition(&object)
            && let Some((_, descriptor)) = catalog.get(kind, oid)
        {
            pending.extend(descriptor.dependencies().into_iter().map(|edge| edge.referenced).filter(is_definition));
            if let Descriptor::Routine(routine) = &descriptor {
                pending.extend(named_in(catalog, path, routine).into_iter().filter(is_permanent));
            }
        }
    }
    found
}
