//! Reads the keys of a vector index, and the indexed values of its table's rows, at one snapshot.

use std::sync::Arc;

use bytes::Bytes;
use catalog::{SearchPath, StoredExpr, Table};
use env::Reservation;
use functions::Expr;
use keyspace::{IndexId, Key, Span};
use sqlstate::SqlResult;
use txn::{KeyValue, ScanSpec, Snapshot};
use types::Datum;

use super::format::VectorFormat;
use super::node::Point;
use super::space::rotated;
use crate::large_values::{ALL, load, rows_in_group};
use crate::row_format::{ColumnAccess, missing_index};
use crate::{BATCH_ROWS, Context};

/// The memory of a point besides its coordinates.
const POINT_OVERHEAD: usize = 128;

/// None of its reads enters the transaction's read set.
pub struct IndexedRows {
    pub format: VectorFormat,
    snapshot: Snapshot,
    /// Decodes the columns over which the two expressions are evaluated.
    access: Arc<ColumnAccess>,
    key: Expr,
    predicate: Option<Expr>,
}

impl IndexedRows {
    pub fn new(ctx: &Context, table: &Table, index: IndexId, snapshot: Snapshot) -> SqlResult<IndexedRows> {
        let (catalog, index) = (&ctx.shared.catalog, table.index(index).ok_or_else(missing_index)?);
        let (format, columns, part) =
            (ctx.shared.formats.get(table, catalog)?, index.used_columns(), &index.columns[0]);
        let bind = |stored: &StoredExpr| -> SqlResult<Expr> {
            let mut expr = stored.over(|column| columns.iter().position(|own| *own == column))?;
            expr.try_refresh(&catalog.definitions(&SearchPath::empty(table.database)))?;
            catalog.guard_builtin_calls(table.database, &mut expr);
            Ok(expr)
        };
        let key = match index.expression(part) {
            Some(stored) => bind(stored)?,
            None => {
                Expr::Column { index: columns.partition_point(|it| *it < part.column), ty: table.key_type(part, None) }
            }
        };
        Ok(IndexedRows {
            format: VectorFormat::of(&format, index).ok_or_else(missing_index)?,
            snapshot,
            access: format.access(0, &columns)?,
            key,
            predicate: index.predicate.as_ref().map(bind).transpose()?,
        })
    }

    pub async fn get(&self, ctx: &Context, keys: &[Key]) -> SqlResult<Vec<Option<Bytes>>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        ctx.yield_if_due().await?;
        Ok(ctx.txn().reads().get_untracked(self.snapshot, keys).await?)
    }

    /// See [`txn::Reads::visit_untracked`].
    pub fn visit(&self, ctx: &Context, keys: &[Key], mut visit: impl FnMut(&[u8]) -> bool) -> bool {
        ctx.txn().reads().visit_untracked(self.snapshot, keys, &mut |_, value| visit(value))
    }

    pub fn scan(&self, ctx: &Context, span: Span) -> Pages {
        Pages {
            scan: ctx.txn().reads().scan(ScanSpec::new(self.snapshot, span)).outside_read_set(),
            page: Vec::new().into_iter(),
        }
    }

    /// The stored rows that exist under these keys.
    pub async fn fetch(&self, ctx: &Context, keys: Vec<Key>) -> SqlResult<Vec<(Key, Bytes)>> {
        let values = self.get(ctx, &keys).await?;
        Ok(keys.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))).collect())
    }

    /// The indexed values of those stored rows that satisfy the predicate.
    pub async fn values(&self, ctx: &Context, entries: Vec<(Key, Bytes)>) -> SqlResult<Vec<(Key, Datum)>> {
        let (layout, mut values, mut left) = (&self.access.layout, Vec::with_capacity(entries.len()), &entries[..]);
        while !left.is_empty() {
            let (group, rest) = left.split_at(rows_in_group(left.iter().map(|(_, value)| &value[..])));
            let mut rows =
                group.iter().map(|(key, value)| ctx.decode(layout, key, value)).collect::<SqlResult<Vec<_>>>()?;
            if ctx.has_met_large_values() {
                load(&ctx.txn().reads().side_reads(self.snapshot), layout, &mut rows, ALL).await?;
            }
            for ((key, _), row) in group.iter().zip(rows) {
                if let Some(predicate) = &self.predicate
                    && !ctx.holds(predicate, &row).await?
                {
                    continue;
                }
                values.push((key.clone(), ctx.value(&self.key, &row).await?));
            }
            left = rest;
        }
        Ok(values)
    }

    /// The indexed values in the next page of a scan of the table.
    pub async fn next_values(&self, ctx: &Context, pages: &mut Pages) -> SqlResult<Option<Vec<(Key, Datum)>>> {
        let Some(page) = pages.next(ctx).await? else { return Ok(None) };
        let entries: Vec<(Key, Bytes)> = page.into_iter().map(|entry| (entry.key, entry.value)).collect();
        self.values(ctx, entries).await.map(Some)
    }

    /// The rows with these keys that belong in the index.
    pub async fn points(&self, ctx: &Context, keys: &[Key]) -> SqlResult<Points> {
        let mut points = Points::new(ctx);
        for keys in keys.chunks(BATCH_ROWS) {
            let entries = self.fetch(ctx, keys.to_vec()).await?;
            for (key, value) in self.values(ctx, entries).await? {
                points.add(&self.format, &key, &value)?;
            }
        }
        Ok(points)
    }

    /// How many points fit into a quarter of the statement's free memory.
    pub fn points_max(&self, ctx: &Context) -> usize {
        (ctx.shared.memory.available_bytes() / 4 / (4 * self.format.space.width() + POINT_OVERHEAD)).max(1)
    }
}

/// Members of the tree, charged to the statement.
pub struct Points {
    pub placed: Vec<Point>,
    /// The names of the rows without coordinates.
    pub unplaced: Vec<Vec<u8>>,
    held: Reservation,
}

impl Points {
    pub fn new(ctx: &Context) -> Points {
        Points { placed: Vec::new(), unplaced: Vec::new(), held: ctx.reservation() }
    }

    pub fn push(&mut self, point: Point) -> SqlResult<()> {
        self.held.grow(size_of_val(&point.at[..]) + POINT_OVERHEAD)?;
        self.placed.push(point);
        Ok(())
    }

    pub fn add(&mut self, format: &VectorFormat, key: &Key, value: &Datum) -> SqlResult<()> {
        let name = format.name_of(key).to_vec();
        self.held.grow(name.len())?;
        match format.space.coordinates(value) {
            Some(at) => self.push(Point { name, at: rotated(at) })?,
            None => self.unplaced.push(name),
        }
        Ok(())
    }
}

/// A scan in pages of at most [`BATCH_ROWS`] entries.
pub struct Pages {
    scan: txn::Scan,
    page: std::vec::IntoIter<KeyValue>,
}

impl Pages {
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Vec<KeyValue>>> {
        ctx.yield_if_due().await?;
        if self.page.as_slice().is_empty() {
            self.page = self.scan.next_page().await?.into_iter();
        }
        let page: Vec<KeyValue> = self.page.by_ref().take(BATCH_ROWS).collect();
        Ok((!page.is_empty()).then_some(page))
    }
}
