//! The two ways in which rows get into the tree: the build of a new index, and a merge of the log.

use catalog::Table;
use env::BoxFuture;
use keyspace::{IndexId, Key, Span};
use sqlstate::SqlResult;
use txn::{KeyValue, LockMode, LockSpec, LockWait, ScanSpec};

use super::format::{Counters, Section};
use super::node::Point;
use super::rows::{IndexedRows, Points};
use super::space::{rotated, scrambled};
use super::tree::Tree;
use crate::Context;
use crate::row_format::missing_index;

/// The log entries of one merge, in full leaves.
const BATCH_LEAVES: usize = 8;

/// These limit the time of training. A larger table gets its further leaves by splits.
const SAMPLE_MAX: usize = 32_768;
const SAMPLE_PER_LEAF_MIN: usize = 20;

/// How far one pass over the log has come.
#[derive(Clone, Default)]
pub struct MergeProgress {
    /// The entry that was merged last. Starting there spares a batch the tombstones of the earlier ones.
    last: Option<Key>,
    pub merged: u64,
    /// The merged entries and those that are known to be left.
    total: u64,
    pub is_done: bool,
}

impl MergeProgress {
    pub fn fraction(&self) -> f32 {
        self.merged as f32 / self.total.max(1) as f32
    }

    #[must_use]
    pub fn done(self) -> MergeProgress {
        MergeProgress { is_done: true, ..self }
    }
}

/// Fills an index that no other transaction knows yet.
pub fn build<'a>(ctx: &'a Context, table: &'a Table, index: IndexId) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let descriptor = table.index(index).ok_or_else(missing_index)?;
        let rows = IndexedRows::new(ctx, table, index, ctx.txn().snapshot().with_own_writes())?;
        ctx.txn().reads().pin(rows.format.rows_span());
        let (mut tree, batch_max) = (Tree::new(ctx, &rows, Counters::default()), rows.points_max(ctx));
        ctx.session()?.count_indexed(table, descriptor, 0);
        train(ctx, &rows, &mut tree, true).await?;
        let (mut pages, mut batch) = (rows.scan(ctx, rows.format.rows_span()), Points::new(ctx));
        while let Some(values) = rows.next_values(ctx, &mut pages).await? {
            ctx.session()?.count_indexed(table, descriptor, values.len() as u64);
            for (key, value) in values {
                batch.add(&rows.format, &key, &value)?;
                if batch.placed.len() + batch.unplaced.len() >= batch_max {
                    tree.insert(std::mem::replace(&mut batch, Points::new(ctx))).await?;
                }
            }
        }
        tree.insert(batch).await?;
        tree.finish().await
    })
}

/// Moves the next batch of log entries into the tree, in a REPEATABLE READ transaction.
pub fn merge<'a>(
    ctx: &'a Context,
    table: &'a Table,
    index: IndexId,
    mut progress: MergeProgress,
) -> BoxFuture<'a, SqlResult<MergeProgress>> {
    Box::pin(async move {
        let rows = IndexedRows::new(ctx, table, index, ctx.snapshot().with_own_writes())?;
        let format = &rows.format;
        let batch_max = rows.points_max(ctx).min(BATCH_LEAVES * format.members_max(0));
        let entries = next_entries(ctx, &rows, &mut progress, batch_max).await?;
        if entries.is_empty() {
            return Ok(progress);
        }
        // Every merge writes the counters, so this fails if another one has committed since the snapshot.
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        let head = ctx.txn().reads().get(ctx.snapshot(), &format.head_keys(), Some(lock)).await?;
        let counters = format.read_counters(head[0].as_deref())?;
        let mut keys: Vec<Key> = Vec::with_capacity(entries.len());
        for entry in &entries {
            keys.push(format.row_key(format.read_log_entry(entry)?.name));
            ctx.txn().writes().put(entry.key.clone(), None, true)?;
        }
        keys.sort_unstable();
        keys.dedup();
        let mut tree = Tree::new(ctx, &rows, counters);
        tree.remove(&keys).await?;
        let points = rows.points(ctx, &keys).await?;
        if !progress.is_done && counters.leaves == 0 && points.placed.len() > format.members_max(0) {
            train(ctx, &rows, &mut tree, false).await?;
        }
        tree.insert(points).await?;
        tree.finish().await?;
        Ok(progress)
    })
}

/// Reads up to `count` entries of the log, and advances `progress` past them.
async fn next_entries(
    ctx: &Context,
    rows: &IndexedRows,
    progress: &mut MergeProgress,
    count: usize,
) -> SqlResult<Vec<KeyValue>> {
    let mut rest: Span = rows.format.span(Section::Log);
    // An index that was rebuilt meanwhile has other keys.
    if let Some(last) = progress.last.take().filter(|last| last.starts_with(&rest.start[..])) {
        rest.start = last;
    }
    let spec = ScanSpec { rows_max: count as u64, ..ScanSpec::new(ctx.snapshot(), rest.clone()) };
    let entries = ctx.txn().reads().scan_many(vec![spec]).await?.concat();
    progress.is_done = entries.len() < count;
    if !progress.is_done && progress.total < progress.merged + count as u64 {
        progress.total = progress.merged;
        let mut pages = rows.scan(ctx, rest);
        while let Some(page) = pages.next(ctx).await? {
            progress.total += page.len() as u64;
        }
    }
    progress.merged += entries.len() as u64;
    progress.last = entries.last().map(|entry| entry.key.clone());
    Ok(entries)
}

/// Chooses the first leaves from a reservoir sample of the whole table, so that they do not depend on the order of its rows.
async fn train(ctx: &Context, rows: &IndexedRows, tree: &mut Tree<'_>, is_filled_now: bool) -> SqlResult<()> {
    let (mut sample, sample_max, mut total) = (Points::new(ctx), rows.points_max(ctx).min(SAMPLE_MAX), 0_usize);
    let mut pages = rows.scan(ctx, rows.format.rows_span());
    while let Some(values) = rows.next_values(ctx, &mut pages).await? {
        for (_, value) in values {
            let Some(at) = rows.format.space.coordinates(&value) else { continue };
            total += 1;
            if total <= sample_max {
                sample.push(Point { name: Vec::new(), at: rotated(at) })?;
            } else if let Some(replaced) = sample.placed.get_mut(scrambled(total as u64) as usize % total) {
                replaced.at = rotated(at);
            }
        }
    }
    let count = rows.format.nodes_for(0, total).min(sample.placed.len() / SAMPLE_PER_LEAF_MIN);
    if count < 2 { Ok(()) } else { Box::pin(tree.train(sample, count, is_filled_now)).await }
}
