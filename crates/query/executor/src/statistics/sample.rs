//! ANALYZE of one table: counts its rows, draws a uniform sample of them, and summarises each of its [`Subjects`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, ColumnDescriptor, ColumnId, SearchPath, StoredExpr, Table};
use env::{Budget, Env, Priority, Reservation};
use keyspace::Key;
use planner::statistics::{GroupStatistics, TableStatistics};
use sqlstate::SqlResult;
use txn::{Snapshot, Transaction};
use types::{Datum, EvalContext, Row, WithDefinitions};

use super::pages::Pages;
use super::subjects::{Group, Subjects};
use crate::large_values::{self, ALL, outside_bytes, unread_bytes};
use crate::row_format::TableFormat;
use crate::{BATCH_ROWS, CancelToken, Pace, row_bytes};

/// The rows that are sampled for each entry of the longest list.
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
    /// The bytes of large values that would be loaded for a sample of all rows.
    loaded_bytes: u64,
    /// A large value is left out, and read again if its row stays in the sample.
    sample: Vec<(Key, Option<Bytes>)>,
}

impl Analysis<'_> {
    /// The statistics of a table with those of `columns`. The caller fills in when it ran.
    pub async fn run(&self, table: &Table, columns: Vec<&ColumnDescriptor>) -> SqlResult<TableStatistics> {
        let format = TableFormat::new(table, self.catalog)?;
        let _untracked = self.txn.reads().untracked(&[format.primary().span()]);
        let subjects = Subjects::of(self.catalog, table, &columns);
        let mut census = self.count(&format, subjects.target_max() * ROWS_PER_TARGET).await?;
        let row_bytes = ((census.bytes + census.loaded_bytes) / census.rows.max(1)) as usize
            + VALUE_OVERHEAD * (subjects.values.len() + 1);
        self.thin_out(&mut census.sample, (self.memory.available_bytes() / 4 / row_bytes).max(1));
        census.sample.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let mut statistics = TableStatistics {
            table: table.oid,
            rows: census.rows as f64,
            bytes: census.bytes as f64,
            read_at: self.txn.timestamp().at,
            analyzed_at: None,
            auto_analyzed_at: None,
            columns: Vec::new(),
            groups: Vec::new(),
        };
        if !census.sample.is_empty() {
            let (ids, mut held) = (subjects.columns(), self.memory.reservation());
            let mut samples = self.decode(&format, &ids, &census, &mut held).await?;
            for subject in &subjects.values {
                let Some(stored) = &subject.expression else { continue };
                let values = self.evaluate(table, stored, &ids, &samples[..ids.len()], &mut held).await?;
                samples.push(values);
            }
            self.summarise(subjects, Arc::new(samples), &mut statistics).await?;
        }
        Ok(statistics)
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
                census.loaded_bytes += outside_bytes(&entry.value).min(LOADED_BYTES_MAX) as u64;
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

    /// The sampled values of each column.
    async fn decode(
        &self,
        format: &TableFormat,
        ids: &[ColumnId],
        census: &Census,
        held: &mut Reservation,
    ) -> SqlResult<Vec<Vec<Datum>>> {
        let positions: Vec<usize> = ids.iter().filter_map(|id| format.position(*id)).collect();
        let layout = format.primary().layout(&format.table, ids, &positions)?;
        let mut samples: Vec<Vec<Datum>> = vec![Vec::new(); ids.len()];
        let reads = self.txn.reads().side_reads(self.snapshot);
        for rows in census.sample.chunks(BATCH_ROWS) {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            let large: Vec<Key> =
                rows.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone()).collect();
            let mut fetched = self.txn.reads().get(self.snapshot, &large, None).await?.into_iter();
            let mut decoded = Vec::with_capacity(rows.len());
            for (key, value) in rows {
                let Some(value) = value.clone().or_else(|| fetched.next()?) else { continue };
                let mut row = large_values::decode(&layout, key, &value)?;
                if outside_bytes(&value) > LOADED_BYTES_MAX {
                    omit_largest_values(&mut row, &format.table, ids, key);
                }
                decoded.push(row);
            }
            large_values::load(&reads, &layout, &mut decoded, ALL).await?;
            for row in decoded {
                held.grow(row_bytes(&row))?;
                samples.iter_mut().zip(row).for_each(|(sample, value)| sample.push(value));
            }
        }
        Ok(samples)
    }

    /// The values of an expression in the sampled rows. There are none if they do not fit into memory, or if it fails for
    /// a row, as the key of a partial index may.
    async fn evaluate(
        &self,
        table: &Table,
        stored: &StoredExpr,
        ids: &[ColumnId],
        columns: &[Vec<Datum>],
        held: &mut Reservation,
    ) -> SqlResult<Vec<Datum>> {
        let Ok(mut expr) = stored.over(|column| ids.iter().position(|id| *id == column)) else { return Ok(Vec::new()) };
        let path = SearchPath::empty(table.database);
        let definitions = self.catalog.definitions(&path);
        expr.try_refresh(&definitions)?;
        let environment = WithDefinitions(&definitions);
        let eval = EvalContext::new(EvalContext::detached().settings, &environment);
        let (mut values, mut bytes, bytes_max) = (Vec::new(), 0, self.memory.available_bytes() / 2);
        for number in 0..columns.first().map_or(0, Vec::len) {
            self.pace.yield_if_due(self.env, self.cancel).await?;
            let row: Row = columns.iter().map(|column| column[number].clone()).collect();
            let value = interrupt::scope(&|| self.cancel.check(), || expr.eval(&row, &eval));
            bytes += size_of::<Datum>() + value.as_ref().map_or(0, Datum::heap_bytes);
            match value {
                Ok(value) if bytes <= bytes_max => values.push(value),
                _ => return self.cancel.check().map(|()| Vec::new()),
            }
        }
        held.grow(bytes)?;
        Ok(values)
    }

    /// `samples` has the values of each of [`Subjects::values`].
    async fn summarise(
        &self,
        subjects: Subjects,
        samples: Arc<Vec<Vec<Datum>>>,
        out: &mut TableStatistics,
    ) -> SqlResult<()> {
        let rows = out.rows;
        for Group { members, kinds, target } in subjects.groups {
            if members.iter().any(|at| samples[*at].is_empty()) {
                continue;
            }
            let ids: Vec<_> = members.iter().map(|at| (subjects.values[*at].id, subjects.values[*at].ty)).collect();
            let samples = samples.clone();
            let summary = move || {
                let values: Vec<&[Datum]> = members.iter().map(|at| &samples[*at][..]).collect();
                GroupStatistics::of(ids, kinds, &values, rows, target)
            };
            out.groups.push(self.compute(summary).await?);
        }
        for (at, subject) in subjects.values.into_iter().enumerate() {
            if subject.target > 0 && !samples[at].is_empty() {
                let samples = samples.clone();
                out.columns.push(self.compute(move || subject.summarise(&samples[at], rows)).await?);
            }
        }
        Ok(())
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> SqlResult<T> {
        self.pace.yield_if_due(self.env, self.cancel).await?;
        if self.is_automatic {
            return Ok(self.env.blocking_at(Priority::Background, work).await);
        }
        interrupt::scope(&|| self.cancel.check(), || Ok(work()))
    }
}

/// The most bytes of large values that are loaded for one sampled row.
const LOADED_BYTES_MAX: usize = 64 << 10;

/// Replaces the values beyond [`LOADED_BYTES_MAX`]. Like PostgreSQL, this takes them to be distinct: a string becomes one that
/// is unique and too long for a histogram. A value of another type counts as NULL.
fn omit_largest_values(row: &mut Row, table: &Table, ids: &[ColumnId], key: &Key) {
    let mut bytes_left = LOADED_BYTES_MAX;
    for (value, id) in row.iter_mut().zip(ids) {
        if let Some(left) = bytes_left.checked_sub(unread_bytes(std::slice::from_ref(value), ALL)) {
            bytes_left = left;
            continue;
        }
        let unique = format!("{:1024}", key.to_string());
        *value = match table.column(*id).map(|column| column.ty.base()) {
            Some(types::SqlType::TEXT | types::SqlType::VARCHAR) => Datum::text(unique),
            Some(types::SqlType::BYTEA) => Datum::Bytea(unique.as_bytes().into()),
            _ => Datum::Null,
        };
    }
}
