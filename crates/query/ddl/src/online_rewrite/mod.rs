//! The catalog changes of ALTER TABLE CONCURRENTLY (docs/internals/decisions/0120-online-rewrites.md).
//!
//! ```text
//! Check ─► Begin ─► the job copies the rows ─► Finish
//!                              └─────────────► Abandon
//! ```
//!
//! The statement is the only description of the change. `Begin` runs it on a copy of the catalog, to learn what the tables
//! will look like. `Finish` runs it on the real one, with all its checks and its effects on other objects. In between, a related
//! schema change [plans it again](replan).
//!
//! A new check or generated column with a literal such as `'now'` has another value in `Finish` than in `Begin`, which
//! fails the job with 55000.

mod copies;
mod plan;
mod replan;

use std::collections::BTreeMap;

use catalog::{Catalog, ColumnId, Descriptor, ObjectId, RelationKind, SearchPath, Table, TableRewrite};
use keyspace::cluster_version::V10;
use sqlstate::SqlResult;
use syntax::ast::Ddl;
use txn::LockMode;

pub use self::plan::{dry_run, rewritten_tables};
pub use self::replan::follow_changes;
use crate::Editor;
use crate::editor::rewrites::{self, OnlineRewrite, PlannedRewrite};
use crate::editor::{presplit, rewrite_uses};
use crate::locks::locks_needed;
use crate::removal::cascade;

/// Each step is a transaction of its own.
#[derive(Clone, Copy)]
pub enum RewriteStep<'a> {
    /// Fails if the statement is invalid, and changes nothing.
    Check(&'a Ddl),
    /// Makes writers maintain the new storage of each table whose rows need work. They convert rows under `settings`, as
    /// if it were `now`.
    Begin { statement: &'a Ddl, job: u64, settings: &'a [(String, String)], now: i64 },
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

pub async fn begin(
    editor: &mut Editor<'_>,
    statement: &Ddl,
    job: u64,
    settings: &[(String, String)],
    now: i64,
) -> SqlResult<()> {
    // The outcome of an earlier attempt may have been unknown.
    if !rewritten_tables(&editor.catalog, editor.database(), job).is_empty() {
        return Ok(());
    }
    let plan = dry_run(editor.cx, statement, None).await?;
    if plan.tables.is_empty() {
        return Ok(());
    }
    let sequences: Vec<_> =
        plan.sequences.into_iter().map(|(sequence, column)| (editor.save_table(sequence).oid, column)).collect();
    let began_at = (editor.cx.txn.cluster_version() >= V10).then_some(now);
    for PlannedRewrite { target, values } in plan.tables {
        let source = editor.table(target.oid);
        editor.effects.after_commit.extend(presplit::of_table(&editor.cx, &target, Some(&source)));
        let (settings, sequences) = (settings.to_vec(), sequences.clone());
        let rewrite =
            TableRewrite { job, target, values, settings, sequences, uses: Vec::new(), relations_hash: None, began_at };
        plan::save(editor, rewrite)?;
    }
    // These writes keep a transaction whose snapshot lacks the job from adding a partition.
    for table in plan.partitioned {
        editor.save(Descriptor::Relation(editor.table(table)));
    }
    Ok(())
}

/// Hands the job's targets to the statement. Returns the stand-in sequences, whose values are still stored.
pub fn prepare_finish(editor: &mut Editor<'_>, job: u64) -> SqlResult<BTreeMap<ColumnId, Table>> {
    let mut targets = BTreeMap::new();
    for table in rewritten_tables(&editor.catalog, editor.database(), job) {
        let rewrite = table.rewrite.as_deref().expect("the job rewrites the table");
        // A transaction that was open when the job began may have changed what the names in a function's body mean.
        if rewrite_uses::have_changed(&editor.catalog, rewrite)? {
            return Err(rewrites::outdated(&table));
        }
        targets.insert(table.oid, rewrite.target.clone());
    }
    editor.online = Some(OnlineRewrite::Ending { job, targets });
    plan::undo_begin(editor, job)
}

/// After the statement, lets its sequences continue where their stand-ins have stopped.
pub fn complete_finish(editor: &mut Editor<'_>, stand_ins: &BTreeMap<ColumnId, Table>) -> SqlResult<()> {
    if let Some(OnlineRewrite::Ending { targets, .. }) = &editor.online
        && let Some(unused) = targets.values().next()
    {
        return Err(rewrites::outdated(unused));
    }
    for mut relation in plan::created_relations(editor) {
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
    editor.online = Some(OnlineRewrite::Ending { job, targets: BTreeMap::new() });
    tables.iter().for_each(|table| plan::discard(editor, table));
    for sequence in plan::stand_ins(&editor.catalog, &tables).into_values() {
        let object = [ObjectId::Relation(sequence.oid)];
        // It stays if another object has come to depend on it.
        if cascade::check_droppable(editor, &object).is_ok() {
            cascade::drop_silently(editor, &object)?;
        }
    }
    Ok(())
}
