//! Copies the existing rows of a table to the new storage of its online rewrite.
//!
//! A batch takes its rows in groups. For each group it locks the links, scans the rows again, and stores those that have no link.
//! A batch of many groups commits as sorted runs, like any large load.

use std::time::Duration;

use catalog::Table;
use env::BoxFuture;
use keyspace::{Key, Span};
use sqlstate::{ErrorKind, SqlError, SqlResult};
use txn::{KeyValue, LockSpec, LockWait, Scan, ScanSpec};

use super::LinkedChange;
use crate::Context;
use crate::large_values::{ALL, rows_in_group};
use crate::write::latest::{self, CLAIM};
use crate::write::plan::{RewritePlan, WritePlan, missing};

/// How long a batch waits for a lock while it holds others. In a deadlock a writer could be the victim.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1);

/// A batch takes no further group after this time, because a writer waits for the batch that has its row.
const DURATION_MAX: Duration = Duration::from_millis(500);

/// A batch takes no further group once it has written this much.
const BYTES_MAX: usize = 8 << 20;

/// From this many rows on, a batch commits as sorted runs. Smaller batches are those that writers have cut short.
const RUN_ROWS_MIN: u64 = 512;

/// How long the conversion of a further group may keep the earlier ones locked.
const GROUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Consecutive rows that the job copies in one transaction.
pub struct CopyBatch {
    /// The first key; `None` for the start of the table.
    pub from: Option<Key>,
    /// A batch of one row waits for the writer of that row. A larger one ends before a locked row, or fails with 55P03.
    pub rows_max: u64,
}

pub struct CopiedBatch {
    /// The rows that the batch has passed, including those that had a copy already.
    pub rows: u64,
    /// The start of the next batch; `None` at the end of the table.
    pub next: Option<Key>,
}

/// Copies the rows of a batch that have no copy yet. It does no harm to repeat a batch.
pub fn copy_batch<'a>(
    ctx: &'a Context,
    table: &'a Table,
    batch: &'a CopyBatch,
) -> BoxFuture<'a, SqlResult<CopiedBatch>> {
    Box::pin(async move {
        let (plan, txn, env) = (WritePlan::of(ctx, table)?, ctx.txn(), &ctx.shared.env);
        let rewrite = plan.rewrite.as_deref().ok_or_else(|| missing("rewrite"))?;
        let all = rewrite.source.primary().span();
        let span = Span::new(batch.from.clone().unwrap_or(all.start), all.end);
        let (began, mut groups) = (env.now(), Groups::new(ctx, span, batch.rows_max));
        let mut copied = CopiedBatch { rows: 0, next: None };
        while let Some(group) = groups.next().await? {
            let (is_first, count) = (copied.rows == 0, group.len() as u64);
            let next = group.last().map(|entry| entry.key.successor());
            txn.locks().set_timeout((batch.rows_max > 1).then_some(LOCK_TIMEOUT));
            // Writers may be waiting for an earlier group, so even a short wait could close a cycle.
            let lock = if is_first { CLAIM } else { LockSpec { wait: LockWait::NoWait, ..CLAIM } };
            let unlinked = match rewrite.lock_unlinked(ctx, group, lock).await {
                Err(error) if error.kind() == ErrorKind::LockNotAvailable && !is_first => return Ok(copied),
                unlinked => unlinked?,
            };
            txn.locks().set_timeout(Some(LOCK_TIMEOUT));
            let copying = Box::pin(rewrite.copy(ctx, unlinked));
            if is_first {
                copying.await?;
            } else {
                env.timeout(GROUP_TIMEOUT, copying).await.ok_or_else(too_slow)??;
            }
            copied = CopiedBatch { rows: copied.rows + count, next };
            if copied.rows >= RUN_ROWS_MIN {
                txn.writes().prefer_runs();
            }
            let is_full = copied.rows == batch.rows_max || txn.writes().buffered_bytes() >= BYTES_MAX;
            if is_full || env.now().since(began) >= DURATION_MAX {
                return Ok(copied);
            }
        }
        Ok(CopiedBatch { next: None, ..copied })
    })
}

/// Copies all rows of a table that no other transaction writes, and whose new storage is empty.
pub fn copy_table<'a>(ctx: &'a Context, table: &'a Table) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let plan = WritePlan::of(ctx, table)?;
        let rewrite = plan.rewrite.as_deref().ok_or_else(|| missing("rewrite"))?;
        let mut groups = Groups::new(ctx, rewrite.source.primary().span(), 0);
        while let Some(group) = groups.next().await? {
            rewrite.copy(ctx, group).await?;
        }
        Ok(())
    })
}

impl RewritePlan {
    /// Locks the links of a group, and returns the rows that have none. Those are read again, because they may have changed
    /// before the locks were granted.
    async fn lock_unlinked(&self, ctx: &Context, group: Vec<KeyValue>, lock: LockSpec) -> SqlResult<Vec<KeyValue>> {
        let links: Vec<Key> = group.iter().map(|entry| self.link_of(&entry.key)).collect();
        let found = latest::get(ctx, &links, Some(lock)).await?;
        let keys: Vec<Key> =
            group.into_iter().zip(found).filter(|(_, link)| link.is_none()).map(|(entry, _)| entry.key).collect();
        let Some((first, last)) = keys.first().zip(keys.last()) else { return Ok(Vec::new()) };
        let mut scan = ctx.txn().reads().scan(latest::scan_spec(ctx, Span::new(first.clone(), last.successor())));
        let (mut unlinked, mut wanted) = (Vec::with_capacity(keys.len()), keys.iter().peekable());
        while !scan.has_ended() {
            let page = scan.next_page().await?;
            if page.is_empty() {
                break;
            }
            for entry in page {
                while wanted.next_if(|key| **key < entry.key).is_some() {}
                if wanted.next_if(|key| **key == entry.key).is_some() {
                    unlinked.push(entry);
                }
            }
        }
        Ok(unlinked)
    }

    /// Stores the copies and the links of rows that have none.
    async fn copy(&self, ctx: &Context, entries: Vec<KeyValue>) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let (keys, values): (Vec<Key>, _) = entries.into_iter().map(|entry| (entry.key, Some(entry.value))).unzip();
        let rows = latest::decode(ctx, &self.source, &keys, values, ALL).await?;
        let mut insertions = Vec::with_capacity(keys.len());
        for (key, row) in keys.iter().zip(&rows) {
            let Some(row) = row else { continue };
            insertions.push(LinkedChange { old: None, new: Some((self.link_of(key), row)), copy: None });
        }
        self.apply(ctx, ctx.snapshot(), insertions).await
    }
}

/// A scan of the old storage, in groups whose large values fit into memory.
struct Groups {
    scan: Box<Scan>,
    page: std::vec::IntoIter<KeyValue>,
}

impl Groups {
    fn new(ctx: &Context, span: Span, rows_max: u64) -> Groups {
        let scan = ctx.txn().reads().scan(ScanSpec { rows_max, ..latest::scan_spec(ctx, span) });
        Groups { scan: Box::new(scan), page: Vec::new().into_iter() }
    }

    async fn next(&mut self) -> SqlResult<Option<Vec<KeyValue>>> {
        if self.page.as_slice().is_empty() {
            self.page = self.scan.next_page().await?.into_iter();
        }
        let count = rows_in_group(self.page.as_slice().iter().map(|entry| &entry.value[..]));
        Ok((count > 0).then(|| self.page.by_ref().take(count).collect()))
    }
}

fn too_slow() -> SqlError {
    SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "a batch of a rewrite has held its locks for too long")
}
