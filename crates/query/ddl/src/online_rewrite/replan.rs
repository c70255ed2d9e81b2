//! Admits a schema change beside an online rewrite, by planning the rewrite again.
//!
//! The job's statement gets another dry run, on the catalog that the change leaves. The change fails with 55006 if the statement
//! would now fail, or if the [copies](super::copies) would no longer fit. Otherwise the targets follow in the same transaction.
//! A table that joins the rewrite is copied at once, so the job's checkpoint stays valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::quote::split_identifiers;
use catalog::{ColumnId, Descriptor, DescriptorKind, ObjectId, Table, TableRewrite};
use catalog_store::rows;
use keyspace::table_span;
use sqlstate::{ErrorKind, Notice, SqlError, SqlResult};
use syntax::ast::Statement;
use types::Oid;

use super::copies::Copies;
use super::plan::{self, Plan, rewritten_tables};
use crate::editor::changes::Changes;
use crate::editor::rewrites::{self, PlannedRewrite};
use crate::editor::{presplit, rewrite_uses, storage};
use crate::relation::rewrite::{as_build_error, keep_rows};
use crate::table::alter::stored_form;
use crate::{DdlContext, Editor, services};

/// Brings the running rewrites in line with the statement's changes.
pub async fn follow_changes(editor: &mut Editor<'_>) -> SqlResult<()> {
    for job in affected_jobs(editor.changes()) {
        editor.flush().await?;
        Box::pin(replan(editor, job)).await?;
    }
    Ok(())
}

/// The jobs that rewrite a relative of a changed table, or a table that a changed object reads, even through views.
fn affected_jobs(changes: Changes<'_>) -> BTreeSet<u64> {
    let Changes { before, after, .. } = changes;
    let job_of = |table: &Table| Some(table.rewrite.as_ref()?.job).filter(|job| Some(*job) != changes.own_job);
    let running: BTreeSet<u64> = before.rewritten_tables(changes.database()).filter_map(job_of).collect();
    if running.is_empty() {
        return running;
    }
    let mut pending: Vec<ObjectId> = Vec::new();
    for &(kind, oid) in changes.edited {
        match (before.get(kind, oid).map(|(_, old)| old), changes.descriptor((kind, oid))) {
            (Some(Descriptor::Schema(old)), Some(Descriptor::Schema(new))) if old.name != new.name => return running,
            (Some(old), Some(new)) if rewrites::is_equivalent(&old, &new) => {}
            (_, Some(new)) => {
                pending.extend(new.dependencies().into_iter().map(|edge| edge.referenced));
                pending.extend((kind == DescriptorKind::Relation).then_some(ObjectId::Relation(oid)));
            }
            (Some(Descriptor::Relation(old)), None) if old.rewrite.is_some() => pending.push(ObjectId::Relation(oid)),
            (_, None) => {}
        }
    }
    let (mut jobs, mut seen) = (BTreeSet::new(), BTreeSet::new());
    while let Some((kind, oid)) = pending.pop().map(ObjectId::descriptor) {
        if kind != DescriptorKind::Relation || !seen.insert(oid) {
            continue;
        }
        if let Some(table) = before.table(oid) {
            jobs.extend(before.with_descendants(table).into_iter().filter_map(job_of));
        }
        if let Some(table) = after.table(oid) {
            pending.extend(table.parents().map(ObjectId::Relation));
            pending.extend(table.query().into_iter().flat_map(|query| query.depends_on.iter().copied()));
        }
    }
    &jobs & &running
}

async fn replan(editor: &mut Editor<'_>, job: u64) -> SqlResult<()> {
    let former = rewritten_tables(editor.cx.catalog, editor.database(), job);
    let refusal = || rewrites::in_use(&former[0], job);
    let members = rewritten_tables(&editor.catalog, editor.database(), job);
    let plan = plan_again(editor, members.first().ok_or_else(refusal)?, job).await.map_err(|error| {
        let is_transient =
            jobs::is_transient(&error) || matches!(error.kind(), ErrorKind::Intervention | ErrorKind::Resources);
        if is_transient { error } else { refusal().with_detail(format!("The job would fail: {}.", error.0.message)) }
    })?;
    let mut planned: BTreeMap<Oid, PlannedRewrite> = plan.tables.into_iter().map(|it| (it.target.oid, it)).collect();
    // A job without a table could not be found again.
    let first = members.iter().find(|table| planned.contains_key(&table.oid)).ok_or_else(refusal)?;
    let model = first.rewrite.as_deref().expect("the job rewrites the table");
    if model.sequences.len() != plan.sequences.len() {
        return Err(refusal());
    }
    let (mut sequences, mut stand_ins) = (Vec::new(), BTreeMap::new());
    for ((stand_in, _), (created, column)) in model.sequences.iter().zip(&plan.sequences) {
        sequences.push((*stand_in, *column));
        stand_ins.insert(created.oid, *stand_in);
    }
    let mut has_changed = members.len() != former.len();
    for table in &members {
        editor.cx.check_cancellation()?;
        has_changed |= match planned.remove(&table.oid) {
            Some(planned) => follow(editor, table, planned, &sequences)?,
            None => {
                plan::discard(editor, table);
                true
            }
        };
    }
    if !has_changed && planned.is_empty() {
        return Ok(());
    }
    // This write orders the change with the end of the job, and with other changes of its tables.
    editor.save(Descriptor::Relation(editor.table(first.oid)));
    for PlannedRewrite { target, values } in planned.into_values() {
        // The dry run has created sequences of its own.
        let mut stand_in = |oid: Oid| stand_ins.get(&oid).copied().unwrap_or(oid);
        let values = values.iter().map(|(id, value)| (*id, value.remapped(&mut stand_in))).collect();
        join(editor, TableRewrite { target, values, sequences: sequences.clone(), ..model.clone() }).await?;
    }
    Ok(())
}

/// Runs the statement of a job as its session would. `member` is one of its tables.
async fn plan_again(editor: &Editor<'_>, member: &Table, job: u64) -> SqlResult<Plan> {
    let (source, user) = editor.cx.cluster.rewrite_statement(job).await?;
    let Some(Statement::Ddl(statement)) = syntax::parse(&source)?.pop().map(|parsed| parsed.statement) else {
        return Err(SqlError::new(sqlstate::DATA_CORRUPTED, "the statement of a rewrite is not DDL"));
    };
    let _settings = editor.cx.executor.session()?.enter_rewrite(member)?;
    let (catalog, executor) = (editor.snapshot(), editor.executor());
    let setting = member.rewrite.as_ref().map_or("", |rewrite| rewrite.search_path());
    let path = catalog.search_path_of(member.database, user, &split_identifiers(setting, ',').unwrap_or_default());
    let cx = DdlContext {
        source: &source,
        catalog: &catalog,
        path: &path,
        user,
        extension: None,
        wants_report: false,
        executor: &executor,
        client: &NoClient,
        ..editor.cx
    };
    plan::dry_run(cx, &statement, Some(job)).await
}

/// Discards the notices of a statement that another client has sent.
struct NoClient;

impl services::Client for NoClient {
    fn notice(&self, _notice: Notice) {}
}

/// Gives a table its newly planned target, on the storage that is being filled. Returns false if nothing has changed.
fn follow(
    editor: &mut Editor<'_>,
    table: &Table,
    planned: PlannedRewrite,
    sequences: &[(Oid, ColumnId)],
) -> SqlResult<bool> {
    let (running, before) = (table.rewrite.as_deref().expect("the job rewrites the table"), editor.cx.catalog);
    let refusal = || rewrites::in_use(table, running.job);
    let copies = Copies { rewrite: running, then: before.table(table.oid).ok_or_else(refusal)?, now: table };
    let target = copies.fit(planned).ok_or_else(refusal)?;
    if stored_form(&target) == stored_form(&running.target) && running.sequences == sequences {
        return Ok(false);
    }
    // Recording the definitions again must not hide an earlier change of them.
    if rewrite_uses::have_changed(before, running)? {
        return Err(refusal());
    }
    for index in running.target.indexes.iter().filter(|index| target.index(index.id).is_none()) {
        target.storage().into_iter().for_each(|storage| storage::drop_index(editor, storage, index.id));
    }
    plan::save(editor, TableRewrite { target: Arc::new(target), sequences: sequences.to_vec(), ..running.clone() })?;
    Ok(true)
}

/// Begins the rewrite of a table that the statement has come to reach, and copies its rows.
async fn join(editor: &mut Editor<'_>, rewrite: TableRewrite) -> SqlResult<()> {
    let storage = rewrite.target.storage().expect("only tables with rows are rewritten");
    editor.cx.txn.writes().own(table_span(storage), Some(rows::ahead_rows(storage, None)));
    let source = editor.table(rewrite.target.oid);
    editor.effects.after_commit.extend(presplit::of_table(&editor.cx, &rewrite.target, Some(&source)));
    keep_rows(editor, &source);
    let table = plan::save(editor, rewrite)?;
    editor.flush().await?;
    let _as_owner = editor.cx.queries.restrict_to(table.owner);
    let context = editor.executor();
    executor::write::copy_table(&context, &table).await.map_err(|error| as_build_error(error, &table))
}
