//! The schema changes that were committed after a transaction took its snapshot.
//!
//! Such a transaction may commit at its snapshot, where the schema guard has nothing to compare. A write must nevertheless
//! honour the triggers, defaults and functions that were committed before it began. Every such change is announced to all
//! nodes, like a table lock, so the latest catalog is fetched only if there was an announcement since the transaction began.
//!
//! * New enum labels and the new names of sequences become usable.
//! * A SERIALIZABLE write moves its transaction past a change of indexes or partitions, and past new columns.
//! * A statement restarts if it reaches a table that has changed since it was planned.
//! * A transaction that has written under any other outdated definition fails its commit with 40001.
//! * An error that an outdated definition may have caused becomes a 40001, so that the client retries.

use std::sync::Arc;

use catalog::{Catalog, DescriptorKind, Table, TableUse, TableUses};
use catalog_store::SchemaAnnouncements;
use catalog_store::schema_diff::{changed_definition, is_outdated, is_unchanged, missed_by_use};
use sqlstate::{Retry, SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use txn::{Isolation, TxnError};
use types::Oid;

use super::block::{Block, Open};
use super::{Planned, StatementContext};

/// Fetches the latest catalog if a schema change has ended since it was last fetched. With `is_exact` it also does while one is
/// announced, which may have committed already.
pub(super) async fn refresh(cx: &StatementContext, is_exact: bool) -> SqlResult<()> {
    let locks = &cx.server().locks.tables;
    let announcements = SchemaAnnouncements { is_pending: is_exact && locks.were_announced(), ended: locks.ends() };
    if !cx.session.catalog.needs_refresh(&announcements) {
        return Ok(());
    }
    Box::pin(cx.guard(cx.session.catalog.refresh_latest(announcements))).await
}

/// Gives the session's catalog the enum labels and the names of sequences that exist now.
pub(super) async fn take_names(cx: &StatementContext, open: &Open) -> SqlResult<()> {
    if !open.txn.is_historic() {
        refresh(cx, true).await?;
        cx.session.catalog.take_names(!cx.session.block_is(Block::never_writes));
    }
    Ok(())
}

/// The latest catalog, if it has been fetched and the transaction's statements do not move to it by themselves.
pub(super) fn known(cx: &StatementContext) -> Option<Arc<Catalog>> {
    let keeps_snapshot = |block: &Block| block.modes.level() != Isolation::ReadCommitted;
    cx.session.catalog.known_latest().filter(|_| cx.session.block_is(keeps_snapshot))
}

/// True if a plan locks or writes a table that has had an online change in `latest`.
pub(super) fn misses_online_change(planned: &Planned, catalog: &Catalog, latest: &Catalog) -> bool {
    let is_changed = |(old, how): &(Table, TableUse)| {
        newer(old, catalog, latest).is_some_and(|new| is_online_change(old, new, *how))
    };
    planned.locks && planned.tables.certain().any(is_changed)
}

/// True if a writer should move to `latest` if it can, because a table that it may use has new columns or an online change.
pub(super) fn is_behind(tables: &TableUses, catalog: &Catalog, latest: &Catalog) -> bool {
    tables.iter().any(|(old, how)| {
        newer(old, catalog, latest)
            .is_some_and(|new| new.next_column != old.next_column || is_online_change(old, new, *how))
    })
}

/// True if the table has other indexes or partitions, or its online rewrite has begun or ended.
fn is_online_change(old: &Table, new: &Table, how: TableUse) -> bool {
    old.partition_scheme() != new.partition_scheme()
        || old.children != new.children
        || (old.indexes != new.indexes || old.next_storage() != new.next_storage()) && !is_unchanged(old, new, how)
}

/// The version that has replaced a table of `catalog`.
fn newer<'a>(table: &Table, catalog: &Catalog, latest: &'a Catalog) -> Option<&'a Table> {
    latest.table(table.oid).filter(|_| latest.supersedes(catalog, (DescriptorKind::Relation, table.oid)))
}

/// Records that a plan which is about to run under `catalog` writes under an outdated definition, if it does.
pub(super) fn check_write(cx: &StatementContext, tables: &TableUses, catalog: &Catalog, latest: &Catalog) {
    if tables.certain().any(|(_, how)| *how == TableUse::Write)
        && let Some(missed) = tables.certain().find_map(|(table, how)| missed_by_use(catalog, latest, table, *how))
    {
        note(cx, Some(missed));
        note_outdated_write(cx);
    }
}

/// Compares a table that a running statement has just locked with its latest version. A transaction that cannot move to that
/// version goes on under its own, as after [`check_write`]. If the table `was_locked` by the change, it fails at once instead
/// of at its commit, so that a first statement is retried.
pub(super) async fn check_reached(
    cx: &StatementContext,
    open: &Open,
    catalog: &Catalog,
    table: &Table,
    how: TableUse,
    was_locked: bool,
) -> SqlResult<()> {
    let Some(latest) = cx.session.catalog.known_latest() else { return Ok(()) };
    let new = newer(table, catalog, &latest);
    // The statement may be about to enforce a foreign key that the lock's holder has dropped.
    let has_other_keys = was_locked && new.is_some_and(|new| new.foreign_keys != table.foreign_keys);
    if !has_other_keys && !is_outdated(catalog, &latest, table, how) {
        return Ok(());
    }
    let missed = missed_by_use(catalog, &latest, table, how);
    // The rules and the indexes are the same if the change has only added nullable columns.
    let is_row_valid =
        how == TableUse::Write && missed.is_none() && new.is_some_and(|new| !is_online_change(table, new, how));
    if has_other_keys
        || was_locked && !is_row_valid
        || open.txn.isolation() == Isolation::ReadCommitted
        || Box::pin(open.txn.try_advance()).await?
    {
        return Err(restart());
    }
    // The guard sees only later changes, and a nested statement may have moved the transaction past this one.
    if Box::pin(open.used.cache().at(open.txn.timestamp(), None)).await?.base() != catalog.base() {
        return Err(restart());
    }
    note(cx, missed);
    note_outdated_write(cx);
    Ok(())
}

/// The error that has a statement planned again under the latest schema.
pub(super) fn restart() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_hint(TRY_AGAIN).retryable(Retry::Statement)
}

pub(super) fn note_outdated_write(cx: &StatementContext) {
    cx.session.block(|block| block.outdated.has_written = true);
}

/// Replaces the refusal of a row with 40001 if the statement has written under an outdated definition. The current schema may
/// accept the row, for example because it has a new partition or lacks a constraint.
pub(super) fn conflict_if_outdated(cx: &StatementContext, error: SqlError) -> SqlError {
    if !error.kind().refuses_row()
        || !matches!(error.0.retry, Retry::No)
        || cx.is_nested()
        || !cx.session.block_is(|block| block.outdated.has_written)
    {
        return error;
    }
    TxnError::SchemaChanged { what: format!("Under the schema of the transaction's snapshot: {}.", error.0.message) }
        .into()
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
        cx.session.block(|block| block.outdated.missed = missed);
    }
}

/// Fails with 40001 if the transaction writes, and has used an outdated definition.
pub(super) fn check_commit(cx: &StatementContext) -> SqlResult<()> {
    let missed = |block: &mut Block| {
        block.outdated.missed.take().filter(|_| block.open().is_some_and(|open| open.txn.is_writer()))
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
