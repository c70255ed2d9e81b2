//! Exclusion constraints, and deferrable unique constraints, which are exclusion constraints with `=` for every column.
//!
//! Their indexes allow equal keys, and have the parts that are compared with `=` first. Only rows that agree in that
//! prefix can conflict. A writer locks the prefix's *guard key* and then reads the latest entries with the prefix. It also
//! writes a tombstone to the guard key, so that a lock that is lost with its leader fails the commit.
//!
//! A batch of rows takes its guard keys in one request, and [`search`] finds its conflicts in a few more.

mod search;

use catalog::IndexDescriptor;
use env::FastPath;
use functions::Expr;
use keyspace::Key;
use sqlstate::{SqlError, SqlResult};
use txn::LockMode;
use types::Row;
use types::modules::range::Ranges;

use self::search::{Conflict, Probe, Search};
use super::latest::{self, CLAIM, QueuedForCheck, row_lock};
use super::plan::{Exclusion, ExclusionScope, IndexPlan, missing, position_of};
use crate::Context;
use crate::row_format::IndexFormat;

/// The rows that are checked together. Each entry that is read is compared with all of them that share its prefix.
const CHECKED_ROWS: usize = 256;

/// Ends a guard key. No key part begins with this byte, so stored keys remain prefix-free.
const GUARD: u8 = 0xff;

/// How the other rows are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExclusionRead {
    /// The latest committed state, under a lock that keeps conflicting rows from appearing until the transaction ends.
    Locked,
    /// Like `Locked`, while other rows are unchecked. One of those may lie between two rows that overlap, and go away later.
    AmongUnchecked,
    /// Like `Locked`, for a row that is not stored yet.
    BeforeInsert,
    /// The statement's snapshot, without locks: for validating existing rows.
    Snapshot,
}

impl ExclusionRead {
    /// For checks of a deferrable constraint. They are complete if they leave none of its rows unchecked.
    pub(super) fn of_recheck(is_complete: bool) -> ExclusionRead {
        if is_complete { ExclusionRead::Locked } else { ExclusionRead::AmongUnchecked }
    }
}

impl Exclusion {
    pub fn of(index: &IndexDescriptor, format: &IndexFormat) -> SqlResult<Option<Exclusion>> {
        if index.exclusion.is_empty() {
            let is_deferrable_unique = index.unique && !format.unique;
            return Ok(
                is_deferrable_unique.then_some(Exclusion { conditions: Vec::new(), scope: ExclusionScope::Prefix })
            );
        }
        let (mut conditions, mut others) = (Vec::new(), Vec::new());
        for (oid, (position, ty)) in index.exclusion.iter().zip(&format.parts) {
            let operator = types::operators::by_oid(*oid).ok_or_else(|| missing("operator"))?;
            if operator.name != "=" {
                let args = [*position, format.index_row_width + position].map(|index| Expr::Column { index, ty: *ty });
                conditions.push(Expr::Call {
                    function: operator.function,
                    args: args.into(),
                    ty: types::SqlType::BOOL,
                });
                others.push((operator.name, *ty));
            }
        }
        let scope = match others[..] {
            [("&&" | "-|-", _), ..] if format.is_range_part(format.key.len() - others.len()) => ExclusionScope::Windows,
            [("&&" | "~=", ty), ..] if types::spatial_keys::is_spatial(ty) => ExclusionScope::Boxes,
            [("&&", ty)] if ty.multirange().is_some() && format.is_in_value_order() => ExclusionScope::Neighbours,
            _ => ExclusionScope::Prefix,
        };
        Ok(Some(Exclusion { conditions, scope }))
    }

    /// The narrowest scope that is enough for this check.
    fn scope_for(&self, ctx: &Context, index: &IndexPlan, read: ExclusionRead) -> ExclusionScope {
        let is_enough = match (self.scope, read) {
            (ExclusionScope::Prefix, _) | (ExclusionScope::Neighbours, ExclusionRead::AmongUnchecked) => false,
            (ExclusionScope::Neighbours, ExclusionRead::BeforeInsert) => !index.descriptor().deferrable,
            (ExclusionScope::Neighbours, ExclusionRead::Locked | ExclusionRead::Snapshot)
            | (ExclusionScope::Windows | ExclusionScope::Boxes, _) => true,
        };
        if is_enough && ctx.fast_paths().take(FastPath::AdjacentRanges) { self.scope } else { ExclusionScope::Prefix }
    }

    async fn conflict(&self, ctx: &Context, index_row: &Row, other: &Row) -> SqlResult<bool> {
        let both = [&index_row[..], &other[..]].concat();
        for condition in &self.conditions {
            if !ctx.holds(condition, &both).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// One of `rows` that conflicts with another row, and that other row. Earlier rows are preferred.
pub(super) async fn find_conflict<'r>(
    ctx: &Context,
    index: &IndexPlan,
    rows: &[&'r Row],
    read: ExclusionRead,
) -> SqlResult<Option<(&'r Row, Row)>> {
    let Some(exclusion) = &index.exclusion else { return Ok(None) };
    for rows in rows.chunks(CHECKED_ROWS) {
        let mut probes = Vec::with_capacity(rows.len());
        for (number, row) in rows.iter().enumerate() {
            check_period(ctx, index, row)?;
            probes.extend(Probe::of(ctx, index, exclusion, number, row).await?);
        }
        probes.sort_by(|a, b| a.prefix.cmp(&b.prefix));
        let search = Search { ctx, index, exclusion, read, probes: &probes };
        let conflict = match read {
            _ if probes.is_empty() => None,
            ExclusionRead::Snapshot => search.run().await?,
            _ => search_under_guards(&search).await?,
        };
        if let Some(conflict) = conflict {
            return Ok(Some((rows[conflict.number], conflict.other)));
        }
    }
    Ok(None)
}

/// An empty range overlaps nothing, so a key WITHOUT OVERLAPS would not be unique with it.
fn check_period(ctx: &Context, index: &IndexPlan, row: &Row) -> SqlResult<()> {
    let (descriptor, table) = (index.descriptor(), &index.table().table);
    let Some(part) = descriptor.columns.last().filter(|_| descriptor.without_overlaps) else { return Ok(()) };
    if row[position_of(table, part.column)?].downcast::<Ranges>().is_none_or(|period| !period.spans.is_empty()) {
        return Ok(());
    }
    let (column, name) = (table.column_name(part.column), &table.name);
    let message = format!("empty WITHOUT OVERLAPS value found in column \"{column}\" in relation \"{name}\"");
    Err(SqlError::new(sqlstate::CHECK_VIOLATION, message).on_table(ctx.schema_of(table), name))
}

async fn search_under_guards(search: &Search<'_>) -> SqlResult<Option<Conflict>> {
    let (ctx, guards) = (search.ctx, guard_keys(search.probes));
    let (txn, mut awaited) = (ctx.txn(), None::<Key>);
    loop {
        let new_guards = txn.locks().unlocked_among(&guards);
        latest::get(ctx, &guards, Some(CLAIM)).await?;
        let conflict = search.run().await?;
        match &conflict {
            // A transaction that deletes the row takes no guard key. It may need one next, so ours are released first.
            Some(Conflict { other_key, .. }) if awaited.as_ref() != Some(other_key) => {
                txn.locks().release_awaited(new_guards).await?;
                wait_for_writer(ctx, other_key).await?;
                awaited = Some(other_key.clone());
                continue;
            }
            // The row is skipped. At the higher levels, the guard must order the transaction after the row's writer.
            Some(_)
                if search.read == ExclusionRead::BeforeInsert && txn.isolation() == txn::Isolation::ReadCommitted =>
            {
                txn.locks().release_awaited(new_guards).await?;
            }
            _ => {
                for guard in guards {
                    txn.writes().put(guard, None, false)?;
                }
            }
        }
        return Ok(conflict);
    }
}

/// If a prefix includes the whole primary key it is the entry itself, and the primary index rules out a second row.
fn guard_keys(probes: &[Probe]) -> Vec<Key> {
    let guarded = probes.iter().filter(|probe| probe.prefix != probe.entry);
    let mut guards: Vec<Key> = guarded.map(|probe| Key::from([&probe.prefix[..], &[GUARD]].concat())).collect();
    guards.dedup();
    guards
}

/// Returns when no other transaction is changing the row.
async fn wait_for_writer(ctx: &Context, row_key: &Key) -> SqlResult<()> {
    let keys = std::slice::from_ref(row_key);
    let unlocked = ctx.txn().locks().unlocked_among(keys);
    latest::get(ctx, keys, Some(row_lock(LockMode::Share))).await?;
    Ok(ctx.txn().locks().release_awaited(unlocked).await?)
}

/// 23P01, or 23505 for a unique constraint, if a stored row conflicts with another. Other indexes pass.
pub(crate) async fn check_exclusion(
    ctx: &Context,
    index: &IndexPlan,
    rows: &[&Row],
    read: ExclusionRead,
) -> SqlResult<()> {
    let Some((row, other)) = find_conflict(ctx, index, rows, read).await? else { return Ok(()) };
    let (descriptor, table) = (index.descriptor(), &index.table().table);
    if descriptor.unique {
        return Err(index.duplicate(ctx, row).await);
    }
    let (own, existing) = (index.describe_key(ctx, row).await?, index.describe_key(ctx, &other).await?);
    let message = format!("conflicting key value violates exclusion constraint \"{}\"", descriptor.name);
    Err(SqlError::new(sqlstate::EXCLUSION_VIOLATION, message)
        .with_detail(format!("Key {own} conflicts with existing key {existing}."))
        .on_table(ctx.schema_of(table), &table.name)
        .on_constraint(&descriptor.name))
}

/// Whether [`recheck`] would fail now.
pub(super) async fn is_violated(
    ctx: &Context,
    index: &IndexPlan,
    row_keys: &[Key],
    read: ExclusionRead,
) -> SqlResult<bool> {
    let mut queued = QueuedForCheck::new(ctx, index.table(), row_keys);
    while let Some(rows) = queued.next(ctx, &index.columns).await? {
        let rows = Vec::from_iter(&rows);
        if find_conflict(ctx, index, &rows, read).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks a deferrable constraint for those of these rows that still exist.
pub(super) async fn recheck(ctx: &Context, index: &IndexPlan, row_keys: &[Key], read: ExclusionRead) -> SqlResult<()> {
    let mut queued = QueuedForCheck::new(ctx, index.table(), row_keys);
    while let Some(rows) = queued.next(ctx, &index.columns).await? {
        let rows = Vec::from_iter(&rows);
        check_exclusion(ctx, index, &rows, read).await?;
    }
    Ok(())
}
