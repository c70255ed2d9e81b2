//! ANALYZE of one table: counts its rows, draws a uniform sample of them, and summarises each column.

use catalog::{Catalog, ColumnDescriptor, SqlResult, Table};
use env::{Budget, Env};
use expr::{Datum, Row};
use keyspace::Key;
use planner::statistics::{ColumnStatistics, TableStatistics, summarise};
use txn::{ScanSpec, Snapshot, Transaction};

use crate::row_format::{TableFormat, malformed};
use crate::{BATCH_ROWS, CancelToken, Pace, row_bytes};

/// The length of the lists of a column without `SET STATISTICS`, and the rows that are sampled for each entry.
const DEFAULT_TARGET: usize = 100;
const ROWS_PER_TARGET: usize = 300;

/// The memory that a sampled value takes besides its stored bytes.
const VALUE_OVERHEAD: usize = 48;

/// Reads tables in one snapshot. The reads do not enter the transaction's read set.
pub struct Analysis<'a> {
    pub env: &'a Env,
    pub txn: &'a Transaction,
    pub snapshot: Snapshot,
    pub catalog: &'a Catalog,
    pub memory: &'a Budget,
    pub cancel: &'a CancelToken,
    pub pace: Pace,
}

/// The size of a table, and the keys of a sample of its rows.
#[derive(Default)]
struct Census {
    rows: u64,
    bytes: u64,
    keys: Vec<Key>,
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
        self.thin_out(&mut census.keys, (self.memory.limit_bytes() / 4 / row_bytes).max(1));
        census.keys.sort_unstable();
        Ok(TableStatistics {
            table: table.oid,
            rows: census.rows as f64,
            bytes: census.bytes as f64,
            read_at: self.txn.stamp().at,
            analyzed_at: None,
            auto_analyzed_at: None,
            columns: if census.keys.is_empty() {
                Vec::new()
            } else {
                self.summarise(&format, &columns, &census).await?
            },
        })
    }

    /// Reads the whole table, and keeps a reservoir of `size` keys.
    async fn count(&self, format: &TableFormat, size: usize) -> SqlResult<Census> {
        let mut census = Census::default();
        let mut scan = self.txn.scan(ScanSpec::new(self.snapshot, format.primary().span()));
        loop {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            let page = scan.next_page().await?;
            if page.is_empty() {
                return Ok(census);
            }
            for entry in page {
                census.rows += 1;
                census.bytes += (entry.key.len() + entry.value.len()) as u64;
                // A copy, because the key may share its memory with the whole page.
                let key = || Key::from(&entry.key[..]);
                if census.keys.len() < size {
                    census.keys.push(key());
                } else if let Some(slot) = census.keys.get_mut(self.env.random_below(census.rows) as usize) {
                    *slot = key();
                }
            }
        }
    }

    fn thin_out(&self, keys: &mut Vec<Key>, size: usize) {
        while keys.len() > size {
            keys.swap_remove(self.env.random_below(keys.len() as u64) as usize);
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
        for keys in census.keys.chunks(BATCH_ROWS) {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            for (key, value) in keys.iter().zip(self.txn.get(self.snapshot, keys, None).await?) {
                let Some(value) = value else { continue };
                layout.decode(key, &value, &mut row).map_err(|_| malformed(key))?;
                held.grow(row_bytes(&row))?;
                samples.iter_mut().zip(row.drain(..)).for_each(|(sample, value)| sample.push(value));
            }
        }
        let mut summaries = Vec::with_capacity(columns.len());
        for (column, sample) in columns.iter().zip(samples) {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            summaries.push(summarise(column.id, column.ty, &sample, census.rows as f64, target(column)));
        }
        Ok(summaries)
    }
}
