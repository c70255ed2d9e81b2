//! Scans a system view of `pg_catalog`, `information_schema` or `cairn`.
//!
//! The host generates all rows at the first call. It may use the plan's equalities to generate fewer.

use catalog::{ColumnId, SqlError, SqlResult, SystemColumn, Table};
use expr::{Datum, Row};
use planner::plan::Node;

use crate::batch::Rows;
use crate::{BATCH_ROWS, Batch, Context, NextBatch, Operator, PlanRef};

pub struct VirtualScan {
    plan: PlanRef,
    rows: Option<Rows>,
}

/// The source of an output column.
enum Source {
    Position(usize),
    Constant(Datum),
}

impl VirtualScan {
    pub fn new(plan: &PlanRef) -> VirtualScan {
        VirtualScan { plan: plan.clone(), rows: None }
    }

    async fn generate(&self, ctx: &Context) -> SqlResult<Batch> {
        let Node::VirtualScan { table, columns, equal, .. } = &self.plan.node else {
            unreachable!("the plan node is a virtual scan")
        };
        let mut values = Vec::with_capacity(equal.len());
        for (column, value) in equal {
            values.push((*column, ctx.value(value, &[]).await?));
        }
        let rows = ctx.shared.host.virtual_rows(table.oid, &values).await?;
        let sources = columns.iter().map(|column| source(ctx, table, *column)).collect::<SqlResult<Vec<_>>>()?;
        let value = |row: &Row, source: &Source| match source {
            Source::Position(position) => row[*position].clone(),
            Source::Constant(value) => value.clone(),
        };
        Ok(rows.into_iter().map(|row| sources.iter().map(|source| value(&row, source)).collect()).collect())
    }
}

fn source(ctx: &Context, table: &Table, id: ColumnId) -> SqlResult<Source> {
    Ok(Source::Constant(match SystemColumn::of(id) {
        None => {
            let position = table.columns.iter().position(|column| column.id == id);
            let missing = || SqlError::new(sqlstate::INTERNAL_ERROR, "a scan reads a column that does not exist");
            return position.map(Source::Position).ok_or_else(missing);
        }
        Some(SystemColumn::TableOid) => Datum::Oid(table.oid.0),
        // Clients that cache catalog rows compare `xmin`, so it changes with any DDL.
        Some(SystemColumn::Xmin) => {
            Datum::xid(ctx.shared.catalog.version().map_or(ctx.txn().id().0, |version| version.0))
        }
        Some(SystemColumn::Xmax | SystemColumn::Cmin | SystemColumn::Cmax) => Datum::Oid(0),
        // The binder rejects it.
        Some(SystemColumn::Ctid) => Datum::Null,
    }))
}

impl Operator for VirtualScan {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.rows.is_none() {
                self.rows = Some(self.generate(ctx).await?.into_iter());
            }
            Ok(self.rows.as_mut().and_then(|rows| rows.next_batch(BATCH_ROWS)))
        })
    }
}
