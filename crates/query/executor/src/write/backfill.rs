//! Writes the entries of existing rows to a new index.

use std::collections::BTreeSet;

use catalog::Table;
use keyspace::{IndexId, Key, Span};
use sqlstate::SqlResult;
use txn::{LockMode, ScanSpec};
use types::Row;

use super::directory::add_pointers;
use super::encoded::{Encoded, EncodedEntry};
use super::exclusion::{ExclusionRead, check_exclusion};
use super::latest::{self, CLAIM, row_lock};
use super::plan::IndexPlan;
use super::plan::{WritePlan, missing};
use crate::Context;
use crate::large_values::{read_rows, rows_in_group};

/// A run of consecutive rows that CREATE INDEX CONCURRENTLY indexes in one transaction (protocol rule 36).
pub struct BackfillBatch {
    /// The first key; `None` for the start of the table.
    pub from: Option<Key>,
    pub rows: u64,
    /// Lock the rows, so that concurrent writers wait instead of aborting the batch.
    pub locks: bool,
}

/// Indexes the rows of a batch. Returns the start of the next batch, or `None` at the end of the table.
pub async fn backfill(ctx: &Context, table: &Table, index: IndexId, batch: &BackfillBatch) -> SqlResult<Option<Key>> {
    let plan = WritePlan::of(ctx, table)?;
    let (layout, all) = (plan.format().row_layout()?, plan.format().primary().span());
    let span = Span::new(batch.from.clone().unwrap_or(all.start), all.end);
    let mut scan = ctx.txn().reads().scan(ScanSpec {
        rows_max: batch.rows,
        lock: batch.locks.then_some(row_lock(LockMode::Share)),
        ..ScanSpec::new(ctx.snapshot().with_own_writes(), span)
    });
    let used = &plan.indexes.iter().find(|it| it.format().id == index).ok_or_else(|| missing("index"))?.columns;
    let (mut count, mut last) = (0, None);
    loop {
        let page = scan.next_page().await?;
        if page.is_empty() {
            return Ok(last.filter(|_| count >= batch.rows).map(|key: Key| key.successor()));
        }
        let mut left = &page[..];
        while !left.is_empty() {
            ctx.yield_if_due().await?;
            let (group, rest) = left.split_at(rows_in_group(left.iter().map(|entry| &entry.value[..])));
            let rows = read_rows(ctx, layout, group, &|position| used.contains(&position)).await?;
            add_to_index(ctx, &plan, index, &rows, Build::Concurrent).await?;
            left = rest;
        }
        count += page.len() as u64;
        last = page.into_iter().next_back().map(|entry| entry.key);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Build {
    /// No other transaction knows of the index yet.
    Private,
    /// Other writers may have added some of the entries already.
    Concurrent,
}

/// Writes the entries of existing rows.
pub(super) async fn add_to_index(
    ctx: &Context,
    plan: &WritePlan,
    id: IndexId,
    rows: &[Row],
    build: Build,
) -> SqlResult<()> {
    let index = plan.indexes.iter().find(|index| index.format().id == id).ok_or_else(|| missing("index"))?;
    let (mut bytes, mut entries) = (Encoded::for_rows(rows.len()), Vec::with_capacity(rows.len()));
    for row in rows {
        if index.is_plain() {
            entries.push((bytes.add_row(index.format(), row)?, row));
        } else {
            ctx.step().await?;
            entries.extend(index.entries(ctx, row).await?.iter().map(|entry| (bytes.add_entry(entry), row)));
        }
    }
    let claims: Vec<_> = entries.iter().filter(|(entry, _)| entry.is_unique).collect();
    let mut keys: Vec<&[u8]> = claims.iter().map(|(entry, _)| bytes.get(&entry.key)).collect();
    keys.sort_unstable();
    let are_free = keys.is_empty()
        || build == Build::Private
            && keys.is_sorted_by(|a, b| a < b)
            && ctx.txn().writes().may_insert_unlocked(&keys).await?;
    if !are_free {
        check_unique(ctx, index, &bytes, &claims).await?;
    }
    if index.format().has_directory() {
        let pointers = entries.iter().filter_map(|(_, row)| index.format().pointer_to(row).transpose());
        let pointers = pointers.collect::<SqlResult<_>>()?;
        add_pointers(ctx, ctx.snapshot(), pointers).await?;
    }
    ctx.txn().writes().put_batch(ctx.snapshot(), entries.iter().map(|(entry, _)| bytes.insertion(entry)))?;
    if index.exclusion.is_some() {
        check_exclusion(ctx, index, &Vec::from_iter(rows), ExclusionRead::Snapshot).await?;
    }
    if let Some(descriptor) = plan.table.index(id) {
        ctx.session()?.count_indexed(&plan.table, descriptor, rows.len() as u64);
    }
    Ok(())
}

/// Locks the keys of unique entries. Fails with 23505 if another row has one of them.
async fn check_unique(
    ctx: &Context,
    index: &IndexPlan,
    bytes: &Encoded,
    claims: &[&(EncodedEntry, &Row)],
) -> SqlResult<()> {
    let keys: Vec<Key> = claims.iter().map(|(entry, _)| bytes.get(&entry.key).into()).collect();
    let mut claimed = BTreeSet::new();
    for ((entry, row), found) in claims.iter().copied().zip(latest::get(ctx, &keys, Some(CLAIM)).await?) {
        // The value of a unique entry identifies its row.
        if !claimed.insert(bytes.get(&entry.key)) || found.is_some_and(|found| found != bytes.get(&entry.value)) {
            return Err(index.duplicate(ctx, row).await);
        }
    }
    Ok(())
}
