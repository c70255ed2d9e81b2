//! Scans a system view of `pg_catalog`, `information_schema` or `cairn`.
//!
//! The host generates all rows at the first call. It is told which columns are read, and how the plan's keys and a join's
//! [hint](KeyHint) restrict the rows.

use catalog::{ColumnId, SystemColumn, Table, builtin};
use env::FastPath;
use planner::plan::view_request::{Restriction, ViewRequest};
use planner::plan::{Node, ViewKey, ViewTest};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row};

use super::filter::Filter;
use super::key_hint::KeyHint;
use crate::batch::Rows;
use crate::eval::immediate_value;
use crate::plan_ref::node_part;
use crate::stepping::Step;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, StoredRows};

pub fn open(plan: &PlanRef, hint: Option<KeyHint>, demand: &Demand, step: Step) -> BoxOperator {
    let scan = Box::new(VirtualScan { plan: plan.clone(), hint, rows: None, stored: None });
    match node_part!(plan, Node::VirtualScan { filter, .. } => filter).transpose() {
        Some(filter) => Box::new(Filter::new(scan, filter, demand, step)),
        None => scan,
    }
}

struct VirtualScan {
    plan: PlanRef,
    hint: Option<KeyHint>,
    rows: Option<Rows>,
    /// They follow the generated rows, a page at a time.
    stored: Option<(StoredRows, Vec<Source>)>,
}

/// The source of an output column.
enum Source {
    Position(usize),
    Constant(Datum),
}

impl VirtualScan {
    async fn generate(&mut self, ctx: &Context) -> SqlResult<Batch> {
        let Node::VirtualScan { table, columns, keys, .. } = &self.plan.node else {
            unreachable!("the plan node is a virtual scan")
        };
        let mut request = ViewRequest::default();
        // The general path passes equalities too, because a nested loop would generate the view for each outer row without them.
        for key in keys.iter().filter(|key| key.test == ViewTest::Equal) {
            let value = ctx.value(&key.operands[0], &[]).await?;
            request.restrictions.push((key.column, Restriction::Listed(vec![value])));
        }
        if ctx.fast_paths().is_enabled(FastPath::CatalogKeyHint) {
            let own = keys.iter().filter(|key| key.test != ViewTest::Equal).filter_map(|key| restriction(ctx, key));
            let further: Vec<_> = own.chain(self.hint.iter().flat_map(KeyHint::take)).collect();
            if !further.is_empty() && ctx.fast_paths().take(FastPath::CatalogKeyHint) {
                request.restrictions.extend(further);
            }
            request.columns = Some(columns.clone());
        }
        let sources = columns.iter().map(|column| source(ctx, table, *column)).collect::<SqlResult<Vec<_>>>()?;
        let stored = ctx.session()?.stored_rows(ctx, table.oid, &request)?;
        let rows = ctx.session()?.virtual_rows(table.oid, &request).await?;
        let batch = project(rows, &sources);
        self.stored = stored.map(|stored| (stored, sources));
        Ok(batch)
    }
}

fn project(rows: Vec<Row>, sources: &[Source]) -> Batch {
    let value = |row: &Row, source: &Source| match source {
        Source::Position(position) => row[*position].clone(),
        Source::Constant(value) => value.clone(),
    };
    rows.into_iter().map(|row| sources.iter().map(|source| value(&row, source)).collect()).collect()
}

/// `None` if an operand has to wait or fails. The filter raises the error if a row gets that far.
fn restriction(ctx: &Context, key: &ViewKey) -> Option<(ColumnId, Restriction)> {
    let operands = key.operands.iter().map(|operand| immediate_value(operand, ctx)).collect::<Option<Vec<Datum>>>()?;
    Some((key.column, Restriction::of(key.test, operands)?))
}

fn source(ctx: &Context, table: &Table, id: ColumnId) -> SqlResult<Source> {
    Ok(Source::Constant(match SystemColumn::of(id) {
        None => {
            let position = table.columns.iter().position(|column| column.id == id);
            let missing = || SqlError::new(sqlstate::INTERNAL_ERROR, "a scan reads a column that does not exist");
            return position.map(Source::Position).ok_or_else(missing);
        }
        Some(SystemColumn::TableOid) => Datum::Oid(builtin::listed_oid(table.oid).0),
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
            loop {
                if let Some(batch) = self.rows.as_mut().and_then(|rows| rows.next_batch(BATCH_ROWS)) {
                    return Ok(Some(batch));
                }
                let Some((StoredRows { scan, decode }, sources)) = &mut self.stored else { return Ok(None) };
                ctx.yield_if_due().await?;
                let page = scan.next_page().await?;
                if page.is_empty() {
                    return Ok(None);
                }
                let rows =
                    page.iter().map(|entry| decode(&ctx.shared.catalog, entry)).collect::<SqlResult<Vec<Row>>>()?;
                self.rows = Some(project(rows, sources).into_iter());
            }
        })
    }
}
