//! ANALYZE of one table: counts its rows, draws a uniform sample of them, and summarises each column.

use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, ColumnDescriptor, Table};
use env::{Budget, Env, Priority};
use keyspace::Key;
use planner::statistics::{ColumnStatistics, TableStatistics, summarise};
use sqlstate::SqlResult;
use txn::{Snapshot, Transaction};
use types::{Datum, Row};

use super::pages::Pages;
use crate::row_format::{TableFormat, malformed};
use crate::{BATCH_ROWS, CancelToken, Pace, row_bytes};

/// The length of the lists of a column without `SET STATISTICS`, and the rows that are sampled for each entry.
const DEFAULT_TARGET: usize = 100;
const ROWS_PER_TARGET: usize = 300;

/// The memory that a sampled value takes besides its stored bytes.
const VALUE_OVERHEAD: usize = 48;

/// An automatic ANALYZE pauses for this many times as long as it has read.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Reads tables in one snapshot. The reads do not enter the transaction's read set.
pub struct Analysis<'a> {
    pub env: &'a Env,
    pub txn: &'a Transaction,
    pub snapshot: Snapshot,
    pub catalog: &'a Catalog,
    pub memory: &'a Budget,
    pub cancel: &'a CancelToken,
    pub pace: Pace,
    /// No client waits for it, so it leaves most of the processor to those that do.
    pub is_automatic: bool,
}

/// The size of a table, and a sample of its rows.
#[derive(Default)]
struct Census {
    rows: u64,
    bytes: u64,
    /// A large value is left out, and read again if its row stays in the sample.
    sample: Vec<(Key, Option<Bytes>)>,
}

fn target(column: &ColumnDescriptor) -> usize {
    column.statistics_target.and_then(|target| usize::try_from(target).ok()).unwrap_or(DEFAULT_TARGET)
}

impl Analysis<'_> {
    /// The statistics of a table with those of `columns`. The caller fills in when it ran.
    pub async fn run(&self, table: &Table, mut columns: Vec<&ColumnDescriptor>) -> SqlResult<TableStatistics> {
        let format = TableFormat::new(table, self.catalog)?;
        let _untracked = self.txn.untracked(&[format.primary().span()]);
        columns.retain(|column| target(column) > 0);
        let size = columns.iter().map(|column| target(column) * ROWS_PER_TARGET).max().unwrap_or(0);
        let mut census = self.count(&format, size).await?;
        let row_bytes = (census.bytes / census.rows.max(1)) as usize + VALUE_OVERHEAD * (columns.len() + 1);
        self.thin_out(&mut census.sample, (self.memory.available_bytes() / 4 / row_bytes).max(1));
        census.sample.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        Ok(TableStatistics {
            table: table.oid,
            rows: census.rows as f64,
            bytes: census.bytes as f64,
            read_at: self.txn.timestamp().at,
            analyzed_at: None,
            auto_analyzed_at: None,
            columns: if census.sample.is_empty() {
                Vec::new()
            } else {
                self.summarise(&format, &columns, &census).await?
            },
        })
    }

    /// Reads the whole table, and keeps a reservoir of `size` rows.
    async fn count(&self, format: &TableFormat, size: usize) -> SqlResult<Census> {
        let mut census = Census::default();
        let tasks = if self.is_automatic { 1 } else { self.env.knobs().scan_tasks };
        let mut pages = Pages::new(self.env, self.txn, self.snapshot, format.primary().span(), tasks);
        let value_bytes_max = self.memory.available_bytes() / 8 / size.max(1);
        loop {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            let began = self.env.now();
            let page = pages.next().await?;
            if page.is_empty() {
                return Ok(census);
            }
            for entry in page {
                census.rows += 1;
                census.bytes += (entry.key.len() + entry.value.len()) as u64;
                // Copies, because the entry may share its memory with the whole page.
                let value = || (entry.value.len() <= value_bytes_max).then(|| Bytes::copy_from_slice(&entry.value));
                let row = || (Key::from(&entry.key[..]), value());
                if census.sample.len() < size {
                    census.sample.push(row());
                } else if let Some(slot) = census.sample.get_mut(self.env.random_below(census.rows) as usize) {
                    *slot = row();
                }
            }
            if self.is_automatic {
                self.env.sleep((self.env.now().since(began) * PAUSE_FACTOR).min(PAUSE_MAX)).await;
            }
        }
    }

    fn thin_out(&self, sample: &mut Vec<(Key, Option<Bytes>)>, size: usize) {
        while sample.len() > size {
            sample.swap_remove(self.env.random_below(sample.len() as u64) as usize);
        }
    }

    async fn summarise(
        &self,
        format: &TableFormat,
        columns: &[&ColumnDescriptor],
        census: &Census,
    ) -> SqlResult<Vec<ColumnStatistics>> {
        let (ids, positions): (Vec<_>, Vec<_>) =
            columns.iter().filter_map(|column| Some((column.id, format.position(column.id)?))).unzip();
        let layout = format.primary().layout(&format.table, &ids, &positions)?;
        let mut samples: Vec<Vec<Datum>> = vec![Vec::new(); ids.len()];
        let (mut row, mut held) = (Row::new(), self.memory.reservation());
        for rows in census.sample.chunks(BATCH_ROWS) {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            let large: Vec<Key> =
                rows.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone()).collect();
            let mut fetched = self.txn.get(self.snapshot, &large, None).await?.into_iter();
            for (key, value) in rows {
                let Some(value) = value.clone().or_else(|| fetched.next()?) else { continue };
                layout.decode(key, &value, &mut row).map_err(|_| malformed(key))?;
                held.grow(row_bytes(&row))?;
                samples.iter_mut().zip(row.drain(..)).for_each(|(sample, value)| sample.push(value));
            }
        }
        let mut summaries = Vec::with_capacity(columns.len());
        for (column, sample) in columns.iter().zip(samples) {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            let (id, ty, rows, target) = (column.id, column.ty, census.rows as f64, target(column));
            let summary = move || summarise(id, ty, &sample, rows, target);
            summaries.push(if self.is_automatic {
                self.env.blocking_at(Priority::Background, summary).await
            } else {
                summary()
            });
        }
        Ok(summaries)
    }
}
