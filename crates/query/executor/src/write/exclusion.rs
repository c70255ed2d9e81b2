//! Exclusion constraints, and deferrable unique constraints, which are exclusion constraints with `=` for every column.
//!
//! Their indexes allow equal keys, and have the parts that are compared with `=` first. Only rows that agree in that
//! prefix can conflict. A writer locks the prefix's *guard key* and then reads the latest entries with the prefix. It also
//! writes a tombstone to the guard key, so that a lock that is lost with its leader fails the commit.
//!
//! If any two ranges overlap, then two that are adjacent in the index do, and one of these is unchecked. It is thus enough to
//! compare each row with its neighbours, provided that all unchecked rows are checked before any row is written again.

use bytes::Bytes;
use catalog::IndexDescriptor;
use env::FastPath;
use functions::Expr;
use keyspace::{Key, Span};
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, ScanSpec};
use types::{Datum, Row};

use super::latest::{self, CLAIM, row_lock};
use super::plan::{Exclusion, IndexPlan, missing};
use crate::row_format::{IndexFormat, decode_row};
use crate::{BATCH_ROWS, Context};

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
            return Ok(is_deferrable_unique.then_some(Exclusion { conditions: Vec::new(), compares_adjacent: false }));
        }
        let (mut conditions, mut are_overlaps) = (Vec::new(), true);
        for (oid, (position, ty)) in index.exclusion.iter().zip(&format.parts) {
            let operator = types::operators::by_oid(*oid).ok_or_else(|| missing("operator"))?;
            if operator.name != "=" {
                let args = [*position, format.index_row_width + position].map(|index| Expr::Column { index, ty: *ty });
                conditions.push(Expr::Call {
                    function: operator.function,
                    args: args.into(),
                    ty: types::SqlType::BOOL,
                });
                are_overlaps &= operator.name == "&&" && ty.multirange().is_some();
            }
        }
        let compares_adjacent = are_overlaps && conditions.len() == 1 && format.is_in_value_order();
        Ok(Some(Exclusion { conditions, compares_adjacent }))
    }

    /// Whether it is enough to compare a row with the two that are next to it in the index.
    fn compares_neighbours(&self, ctx: &Context, index: &IndexPlan, read: ExclusionRead) -> bool {
        let checks_all = match read {
            ExclusionRead::Locked | ExclusionRead::Snapshot => true,
            ExclusionRead::BeforeInsert => !index.descriptor().deferrable,
            ExclusionRead::AmongUnchecked => false,
        };
        self.conditions.is_empty()
            || self.compares_adjacent && checks_all && ctx.fast_paths().take(FastPath::AdjacentRanges)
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

/// A row, other than `row` itself, that conflicts with it.
pub(super) async fn find_conflict(
    ctx: &Context,
    index: &IndexPlan,
    row: &Row,
    read: ExclusionRead,
) -> SqlResult<Option<Row>> {
    let format = index.format();
    let (Some(exclusion), Some(index_row)) = (&index.exclusion, index.index_row(ctx, row).await?) else {
        return Ok(None);
    };
    if format.has_distinct_null(&index_row) {
        return Ok(None);
    }
    let equal = format.key.len() - exclusion.conditions.len();
    let values: Vec<Datum> = format.key[..equal].iter().map(|(_, position)| index_row[*position].clone()).collect();
    let prefix = Key::from(format.prefixes_of(&values)?.swap_remove(0));
    let entry = format.key_of(&index_row)?;
    if read == ExclusionRead::Snapshot {
        return Ok(first_conflict(ctx, index, exclusion, &index_row, &prefix, &entry, read)
            .await?
            .map(|(_, other)| other));
    }
    // If the prefix includes the whole primary key it is the entry itself, and the primary index rules out a second row.
    let guard = (prefix != entry).then(|| Key::from([&prefix[..], &[GUARD]].concat()));
    let (txn, mut awaited) = (ctx.txn(), None::<Key>);
    loop {
        let new_guard = txn.unlocked_among(guard.as_slice());
        latest::get(ctx, guard.as_slice(), Some(CLAIM)).await?;
        let conflict = first_conflict(ctx, index, exclusion, &index_row, &prefix, &entry, read).await?;
        match conflict {
            // A transaction that deletes the row takes no guard key. It may need one next, so ours is released first.
            Some((row_key, _)) if awaited.as_ref() != Some(&row_key) => {
                txn.release_awaited(new_guard).await?;
                wait_for_writer(ctx, &row_key).await?;
                awaited = Some(row_key);
            }
            // The row is skipped. At the higher levels, the guard must order the transaction after the row's writer.
            Some((_, other))
                if read == ExclusionRead::BeforeInsert && txn.isolation() == txn::Isolation::ReadCommitted =>
            {
                txn.release_awaited(new_guard).await?;
                return Ok(Some(other));
            }
            conflict => {
                if let Some(guard) = guard {
                    txn.put(guard, None, false)?;
                }
                return Ok(conflict.map(|(_, other)| other));
            }
        }
    }
}

/// Returns when no other transaction is changing the row.
async fn wait_for_writer(ctx: &Context, row_key: &Key) -> SqlResult<()> {
    let keys = std::slice::from_ref(row_key);
    let unlocked = ctx.txn().unlocked_among(keys);
    latest::get(ctx, keys, Some(row_lock(LockMode::Share))).await?;
    Ok(ctx.txn().release_awaited(unlocked).await?)
}

/// The other entries under `prefix`, and the keys of their rows.
async fn candidates(
    ctx: &Context,
    index: &IndexPlan,
    prefix: &Key,
    entry: &Key,
    read: ExclusionRead,
    only_neighbours: bool,
) -> SqlResult<(Vec<Key>, Vec<Key>)> {
    let all = Span::prefix(prefix.clone());
    let locator = index.table().locator(index.format())?;
    let (mut entries, mut row_keys) = (Vec::new(), Vec::new());
    let above = if read == ExclusionRead::BeforeInsert { entry.clone() } else { entry.successor() };
    let sides = [(Span::new(all.start, entry.clone()), true), (Span::new(above, all.end), false)];
    for (span, reverse) in sides {
        let (rows_max, untracked) = (u64::from(only_neighbours), read != ExclusionRead::Snapshot);
        let spec = ScanSpec { reverse, rows_max, untracked, ..latest::scan_spec(ctx, span) };
        let add = |entry: &Key, value: &Bytes| {
            entries.push(entry.clone());
            locator.row_key(entry, value).map(|key| row_keys.push(key))
        };
        latest::scan(ctx, spec, add).await?;
    }
    Ok((entries, row_keys))
}

/// A row with an entry under `prefix` that conflicts with `index_row`, and its key.
async fn first_conflict(
    ctx: &Context,
    index: &IndexPlan,
    exclusion: &Exclusion,
    index_row: &Row,
    prefix: &Key,
    entry: &Key,
    read: ExclusionRead,
) -> SqlResult<Option<(Key, Row)>> {
    let format = index.format();
    let mut only_neighbours = exclusion.compares_neighbours(ctx, index, read);
    loop {
        let (entries, row_keys) = candidates(ctx, index, prefix, entry, read, only_neighbours).await?;
        let mut unchanged = 0;
        for (entries, row_keys) in entries.chunks(BATCH_ROWS).zip(row_keys.chunks(BATCH_ROWS)) {
            let values = match read {
                ExclusionRead::Snapshot => ctx.txn().get(ctx.snapshot().with_own_writes(), row_keys, None).await?,
                _ => latest::get(ctx, row_keys, None).await?,
            };
            for ((found, key), value) in entries.iter().zip(row_keys).zip(values) {
                // The row may have changed since its entry was read.
                let Some(value) = value else { continue };
                let other = decode_row(index.table().row_layout()?, key, &value)?;
                let Some(other_index_row) = index.index_row(ctx, &other).await? else { continue };
                let current = format.key_of(&other_index_row)?;
                unchanged += usize::from(current == *found);
                if current.starts_with(prefix)
                    && !format.has_distinct_null(&other_index_row)
                    && exclusion.conflict(ctx, index_row, &other_index_row).await?
                {
                    return Ok(Some((key.clone(), other)));
                }
            }
        }
        // A neighbour that has gone says nothing about the entries beyond it.
        if !only_neighbours || unchanged == entries.len() {
            return Ok(None);
        }
        only_neighbours = false;
    }
}

/// 23P01, or 23505 for a unique constraint, if a stored row conflicts with another. Other indexes pass.
pub(crate) async fn check_exclusion(ctx: &Context, index: &IndexPlan, row: &Row, read: ExclusionRead) -> SqlResult<()> {
    let Some(other) = find_conflict(ctx, index, row, read).await? else { return Ok(()) };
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
    for row_keys in row_keys.chunks(BATCH_ROWS) {
        for (_, row) in latest::rows(ctx, index.table(), row_keys, None).await? {
            if find_conflict(ctx, index, &row, read).await?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Checks a deferrable constraint for those of these rows that still exist.
pub(super) async fn recheck(ctx: &Context, index: &IndexPlan, row_keys: &[Key], read: ExclusionRead) -> SqlResult<()> {
    for row_keys in row_keys.chunks(BATCH_ROWS) {
        for (_, row) in latest::rows(ctx, index.table(), row_keys, None).await? {
            check_exclusion(ctx, index, &row, read).await?;
        }
    }
    Ok(())
}
