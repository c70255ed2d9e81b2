//! Reads for constraint checks, which see the latest committed state and all of the transaction's own writes at every
//! isolation level (protocol rules 20 and 21).

use bytes::Bytes;
use keyspace::{Key, Span};
use smallvec::SmallVec;
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, ScanSpec};
use types::Row;

use crate::large_values::{Wanted, missing_chunk, try_load};
use crate::row_format::TableFormat;
use crate::{BATCH_ROWS, Context};

/// The number of keys that the write of one row usually locks at most.
pub(super) const FEW_KEYS: usize = 4;

/// Locks a key whether it exists or not, so that concurrent writers of one unique key wait for each other.
pub(super) const CLAIM: LockSpec = LockSpec { absent_too: true, ..row_lock(LockMode::Update) };

/// Like [`CLAIM`], but it lets foreign key checks lock a key that exists.
pub(super) const WEAK_CLAIM: LockSpec = LockSpec { absent_too: true, ..row_lock(LockMode::NoKeyUpdate) };

/// Locks a row if it exists, and waits for it if necessary.
pub(super) const fn row_lock(mode: LockMode) -> LockSpec {
    LockSpec { mode, wait: LockWait::Block { timeout: None }, absent_too: false }
}

pub(super) async fn get(ctx: &Context, keys: &[Key], lock: Option<LockSpec>) -> SqlResult<Vec<Option<Bytes>>> {
    Ok(ctx.txn().reads().get_latest(ctx.snapshot().with_own_writes(), keys, lock).await?)
}

/// Locks keys, and tells for each whether it exists. A few keys of local replicas need neither a future nor a vector.
pub(super) async fn lock(ctx: &Context, keys: &[Key], lock: LockSpec) -> SqlResult<SmallVec<[bool; FEW_KEYS]>> {
    let (snapshot, mut exist) = (ctx.snapshot().with_own_writes(), SmallVec::new());
    if keys.len() <= FEW_KEYS {
        for key in keys {
            let Some(found) = ctx.txn().reads().get_latest_now(snapshot, key, Some(lock)) else { break };
            exist.push(found?.is_some());
        }
    }
    if exist.len() < keys.len() {
        let found = get(ctx, &keys[exist.len()..], Some(lock)).await?;
        exist.extend(found.iter().map(Option::is_some));
    }
    Ok(exist)
}

/// Reports a conflict if one of these claimed unique keys was freed after the snapshot. The new entry would hide the former
/// row in one index, while the snapshot still has its entries in the others.
pub(super) async fn check_reused(ctx: &Context, mut keys: Vec<Key>) -> SqlResult<()> {
    keys.retain(|key| ctx.txn().locks().is_locked_above_snapshot(key));
    if keys.is_empty() || !ctx.session()?.may_restart() && ctx.txn().try_advance().await? {
        return Ok(());
    }
    keys.sort_unstable();
    keys.dedup();
    ctx.txn().reads().get(ctx.snapshot().with_own_writes(), &keys, Some(CLAIM)).await?;
    Ok(())
}

/// The position of the first key that has a committed entry beneath the transaction's own.
///
/// Keys that are locked implicitly were absent at the snapshot. Until the commit, each would hide a row that was committed since,
/// and that row may grant access. So a session that could not replace such a row calls this after it has buffered the keys.
pub(super) async fn first_hidden(ctx: &Context, keys: Vec<Key>) -> SqlResult<Option<usize>> {
    let found = ctx.txn().reads().get_latest(ctx.snapshot().without_own_writes(), &keys, None).await?;
    Ok(found.iter().position(Option::is_some))
}

/// The rows with these primary keys that still exist, each with its key. Only the `wanted` columns have their large values.
pub(super) async fn rows(
    ctx: &Context,
    format: &TableFormat,
    keys: &[Key],
    lock: Option<LockSpec>,
    wanted: Wanted<'_>,
) -> SqlResult<Vec<(Key, Row)>> {
    ctx.yield_if_due().await?;
    // A key written before a TRUNCATE or a rewrite has another prefix, and names no row any more.
    let keys: Vec<Key> = keys.iter().filter(|key| key.starts_with(format.primary().prefix())).cloned().collect();
    let values = get(ctx, &keys, lock).await?;
    let rows = decode(ctx, format, &keys, values, wanted).await?;
    Ok(keys.into_iter().zip(rows).filter_map(|(key, row)| Some((key, row?))).collect())
}

/// A cursor over the rows for which a check was queued, and that still exist.
pub(super) struct QueuedForCheck<'a> {
    format: &'a TableFormat,
    keys: std::slice::Chunks<'a, Key>,
    /// Set if the table has been rewritten. The keys then no longer identify its rows, so all rows are read.
    all: Option<Box<txn::Scan>>,
}

impl<'a> QueuedForCheck<'a> {
    pub fn new(ctx: &Context, format: &'a TableFormat, keys: &'a [Key]) -> QueuedForCheck<'a> {
        let primary = format.primary();
        let is_rewritten = keys.iter().any(|key| !key.starts_with(primary.prefix()));
        let all = is_rewritten.then(|| Box::new(ctx.txn().reads().scan(scan_spec(ctx, primary.span()))));
        QueuedForCheck { format, keys: keys.chunks(BATCH_ROWS), all }
    }

    /// The next rows; `None` at the end. Only these `columns` have their large values.
    pub async fn next(&mut self, ctx: &Context, columns: &[usize]) -> SqlResult<Option<Vec<Row>>> {
        ctx.yield_if_due().await?;
        let (keys, values): (Vec<Key>, _) = match &mut self.all {
            Some(scan) => Box::pin(scan.next_page()).await?.into_iter().map(|it| (it.key, Some(it.value))).unzip(),
            None => {
                let Some(keys) = self.keys.next() else { return Ok(None) };
                (keys.to_vec(), get(ctx, keys, None).await?)
            }
        };
        let rows = decode(ctx, self.format, &keys, values, &|at| columns.contains(&at)).await?;
        Ok((!keys.is_empty()).then(|| rows.into_iter().flatten().collect()))
    }
}

/// Decodes the `values` that were found under `keys`. If a large value has been replaced since, its row is read again.
pub(super) async fn decode(
    ctx: &Context,
    format: &TableFormat,
    keys: &[Key],
    mut values: Vec<Option<Bytes>>,
    wanted: Wanted<'_>,
) -> SqlResult<Vec<Option<Row>>> {
    let (layout, snapshot) = (format.row_layout()?, ctx.snapshot().with_own_writes());
    loop {
        let mut rows = Vec::with_capacity(keys.len());
        for (key, value) in keys.iter().zip(&values) {
            rows.push(value.as_ref().map_or(Ok(Row::new()), |value| ctx.decode(layout, key, value))?);
        }
        if !ctx.has_met_large_values()
            || try_load(&ctx.txn().reads().side_reads(snapshot), layout, &mut rows, wanted).await?
        {
            return Ok(rows.into_iter().zip(values).map(|(row, value)| value.map(|_| row)).collect());
        }
        ctx.yield_if_due().await?;
        let newer = get(ctx, keys, None).await?;
        if newer == values {
            return Err(missing_chunk());
        }
        values = newer;
    }
}

pub(super) fn scan_spec(ctx: &Context, span: Span) -> ScanSpec {
    ScanSpec { untracked: true, ..ScanSpec::new(ctx.snapshot().with_own_writes(), span) }
}
