//! Rows of a relation that is made from memory: `pg_catalog`, `information_schema`, `cairn`.
//!
//! They are made at the first call, all at once: the equalities of the plan let the relation make only what is asked
//! for, the filter is applied to what it made.

use expr::{Datum, Expr, Row};

use super::{BATCH_ROWS, Context, NextBatch, Operator};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{ColumnId, SystemColumn, Table};

pub struct VirtualScan<'p> {
    table: &'p Table,
    columns: &'p [ColumnId],
    equal: &'p [(ColumnId, Expr)],
    filter: Option<&'p Expr>,
    /// `None` until they are made.
    rest: Option<std::vec::IntoIter<Row>>,
}

/// Where a column of the answer comes from.
enum Cell {
    At(usize),
    /// All rows have it.
    Same(Datum),
}

impl<'p> VirtualScan<'p> {
    pub fn new(
        table: &'p Table,
        columns: &'p [ColumnId],
        equal: &'p [(ColumnId, Expr)],
        filter: Option<&'p Expr>,
    ) -> VirtualScan<'p> {
        VirtualScan { table, columns, equal, filter, rest: None }
    }

    async fn make(&self, ctx: &Context) -> SqlResult<Vec<Row>> {
        let mut equal = Vec::with_capacity(self.equal.len());
        for (column, value) in self.equal {
            equal.push((*column, ctx.value(value, &[]).await?));
        }
        let made = ctx.shared.host.virtual_rows(self.table.oid, &equal).await?;
        let mut cells = Vec::with_capacity(self.columns.len());
        for id in self.columns {
            let place = || self.table.columns.iter().position(|column| column.id == *id).map(Cell::At);
            let cell = SystemColumn::of(*id).map(|column| Cell::Same(self.system_value(ctx, column))).or_else(place);
            cells.push(
                cell.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a scan reads a column that is not there"))?,
            );
        }
        let value = |row: &Row, cell: &Cell| match cell {
            Cell::At(place) => row[*place].clone(),
            Cell::Same(value) => value.clone(),
        };
        Ok(made.into_iter().map(|row| cells.iter().map(|cell| value(&row, cell)).collect()).collect())
    }

    fn system_value(&self, ctx: &Context, column: SystemColumn) -> Datum {
        match column {
            SystemColumn::TableOid => Datum::Oid(self.table.oid.0),
            // Whoever keeps what he was told should ask again when anything has changed.
            SystemColumn::Xmin => {
                Datum::xid(ctx.shared.catalog.version().map_or(ctx.txn().id().0, |version| version.0))
            }
            SystemColumn::Xmax | SystemColumn::Cmin | SystemColumn::Cmax => Datum::Oid(0),
            // The binder refuses to read it.
            SystemColumn::Ctid => Datum::Null,
        }
    }
}

impl Operator for VirtualScan<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.rest.is_none() {
                self.rest = Some(self.make(ctx).await?.into_iter());
            }
            let Some(rest) = &mut self.rest else { return Ok(None) };
            let mut out = Vec::new();
            while out.is_empty() && rest.len() > 0 {
                ctx.breathe().await?;
                for row in rest.by_ref().take(BATCH_ROWS) {
                    let passes = match self.filter {
                        Some(filter) => ctx.holds(filter, &row).await?,
                        None => true,
                    };
                    if passes {
                        out.push(row);
                    }
                }
            }
            Ok((!out.is_empty()).then_some(out))
        })
    }
}
