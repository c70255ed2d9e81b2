//! The schema changes that were committed after a transaction took its snapshot.
//!
//! Such a transaction may commit at its snapshot, where the schema guard has nothing to compare. A write must nevertheless
//! honour the triggers, defaults and functions that were committed before it began. Every such change is announced to all
//! nodes, like a table lock, so the latest catalog is fetched only if there was an announcement since the transaction began.
//!
//! * New enum labels become usable.
//! * A name that has passed to another sequence means that one.
//! * A SERIALIZABLE write moves its transaction past a change of indexes or partitions.
//! * A transaction that has written under any other outdated definition fails its commit with 40001.
//! * An error that an outdated definition may have caused becomes a 40001, so that the client retries.

use std::sync::Arc;

use catalog::{Catalog, DescriptorKind, Table, TableUse, TableUses};
use catalog_store::schema_diff::{changed_definition, is_unchanged, missed_by_use};
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{Isolation, TxnError};
use types::Oid;

use super::block::{Block, Open};
use super::{Planned, StatementContext};

/// Fetches the latest catalog if a schema change has ended since it was last fetched. With `is_exact` it also does while one is
/// announced, which may have committed already.
pub(super) async fn refresh(cx: &StatementContext, is_exact: bool) -> SqlResult<()> {
    let locks = &cx.server().table_locks;
    let (is_announced, ends) = (is_exact && locks.were_announced(), locks.ends());
    if is_announced || cx.session.block_is(|block| block.schema.ends_checked != Some(ends)) {
        let latest = Box::pin(cx.guard(cx.server().catalogs.latest(None))).await?;
        cx.session.block(|block| (block.schema.ends_checked, block.schema.latest) = (Some(ends), Some(latest)));
    }
    Ok(())
}

/// Gives the session's `catalog` the enum labels and the names of sequences that exist now.
pub async fn include_names(cx: &StatementContext, open: &Open, catalog: Arc<Catalog>) -> SqlResult<Arc<Catalog>> {
    if open.txn.is_historic() {
        return Ok(catalog);
    }
    refresh(cx, true).await?;
    let Some(latest) = cx.session.block(|block| block.schema.latest.clone()).flatten() else { return Ok(catalog) };
    // A dump must print the names that it has seen in the schema.
    let follows_renames = !cx.session.block_is(Block::never_writes);
    let renamed = if follows_renames { catalog.with_sequence_names_of(&latest) } else { None };
    let labelled = renamed.as_ref().unwrap_or(&*catalog).with_labels_of(&latest, follows_renames);
    let Some(extended) = labelled.or(renamed).map(Arc::new) else { return Ok(catalog) };
    cx.session.set_catalog(Some(extended.clone()));
    Ok(extended)
}

/// The latest catalog, if it has been fetched and the transaction's statements do not move to it by themselves.
pub(super) fn known(cx: &StatementContext) -> Option<Arc<Catalog>> {
    let latest =
        |block: &mut Block| block.schema.latest.clone().filter(|_| block.modes.level() != Isolation::ReadCommitted);
    cx.session.block(latest).flatten()
}

/// True if a plan locks or writes a table that has other indexes or partitions in `latest`, or whose online rewrite
/// has begun or ended.
pub(super) fn misses_online_change(planned: &Planned, catalog: &Catalog, latest: &Catalog) -> bool {
    let is_outdated = |(old, how): &(Table, TableUse)| {
        let differs = |new: &Table| {
            old.partition_scheme() != new.partition_scheme()
                || old.children != new.children
                || (old.indexes != new.indexes || old.next_storage() != new.next_storage())
                    && !is_unchanged(old, new, *how)
        };
        latest.supersedes(catalog, (DescriptorKind::Relation, old.oid)) && latest.table(old.oid).is_some_and(differs)
    };
    planned.locks && planned.tables.iter().any(is_outdated)
}

/// Records that a plan which is about to run under `catalog` writes under an outdated definition, if it does.
pub(super) fn check_write(cx: &StatementContext, tables: &TableUses, catalog: &Catalog, latest: &Catalog) {
    if tables.iter().any(|(_, how)| *how == TableUse::Write)
        && let Some(missed) = tables.iter().find_map(|(table, how)| missed_by_use(catalog, latest, table, *how))
    {
        note(cx, Some(missed));
        note_outdated_write(cx);
    }
}

pub(super) fn note_outdated_write(cx: &StatementContext) {
    cx.session.block(|block| block.schema.has_outdated_write = true);
}

/// Replaces the refusal of a row with 40001 if the statement has written under an outdated definition. The current schema may
/// accept the row, for example because it has a new partition or lacks a constraint.
pub(super) fn conflict_if_outdated(cx: &StatementContext, error: SqlError) -> SqlError {
    // Data exceptions, constraint violations, check options and the exceptions of triggers.
    let refuses_row = ["22", "23", "44", "P0"].iter().any(|class| error.state().starts_with(class));
    if !refuses_row
        || !matches!(error.0.retry, Retry::No)
        || cx.is_nested()
        || !cx.session.block_is(|block| block.schema.has_outdated_write)
    {
        return error;
    }
    TxnError::SchemaChanged { what: format!("Under the schema of the transaction's snapshot: {}.", error.0.message) }
        .into()
}

/// True if a transaction that may write keeps `catalog` although a schema change has been committed since.
pub(super) async fn is_outdated(cx: &StatementContext, catalog: &Catalog) -> SqlResult<bool> {
    if cx.session.block_is(|block| block.may_advance() || block.never_writes()) {
        return Ok(false);
    }
    refresh(cx, false).await?;
    Ok(known(cx).is_some_and(|latest| latest.base() != catalog.base()))
}

/// Notes it if one of the routines, which are about to run, is outdated.
pub fn check_routines(cx: &StatementContext, routines: &[Oid]) {
    if !routines.is_empty()
        && let Some(latest) = known(cx)
    {
        let catalog = cx.catalog();
        note(
            cx,
            routines.iter().find_map(|oid| changed_definition(&catalog, &latest, (DescriptorKind::Routine, *oid))),
        );
    }
}

/// The failure waits for the commit, where no exception handler can hide it.
fn note(cx: &StatementContext, missed: Option<String>) {
    if missed.is_some() {
        cx.session.block(|block| block.schema.missed = missed);
    }
}

/// Fails with 40001 if the transaction writes, and has used an outdated definition.
pub(super) fn check_commit(cx: &StatementContext) -> SqlResult<()> {
    let missed = |block: &mut Block| {
        block.schema.missed.take().filter(|_| block.open().is_some_and(|open| open.txn.is_writer()))
    };
    cx.session.block(missed).flatten().map_or(Ok(()), |what| Err(TxnError::SchemaChanged { what }.into()))
}

/// Lets a statement restart if its invalid value may be a new enum label, which a cascade or a recheck finds in a newer row.
pub(super) async fn restart_for_labels(cx: &StatementContext, error: SqlError) -> SqlError {
    match cx.guard(cx.server().catalogs.latest(None)).await {
        Ok(latest) if cx.catalog().with_labels_of(&latest, false).is_some() => error.retryable(Retry::Statement),
        _ => error,
    }
}
