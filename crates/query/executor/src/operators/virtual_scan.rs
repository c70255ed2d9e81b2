//! Scans a system view of `pg_catalog`, `information_schema` or `cairn`.
//!
//! The host generates all rows at the first call. It may use the plan's equalities and IN lists to generate fewer.

use catalog::{ColumnId, SystemColumn, Table};
use env::FastPath;
use functions::{Expr, Quantifier};
use planner::plan::Node;
use planner::plan::expression::is_row_free;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row, SqlType};

use super::filter::Filter;
use super::key_hint::KeyHint;
use crate::batch::Rows;
use crate::eval::may_wait;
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
        let Node::VirtualScan { table, columns, equal, filter } = &self.plan.node else {
            unreachable!("the plan node is a virtual scan")
        };
        let mut values = Vec::with_capacity(equal.len());
        for (column, value) in equal {
            values.push((*column, ctx.value(value, &[]).await?));
        }
        let sources = columns.iter().map(|column| source(ctx, table, *column)).collect::<SqlResult<Vec<_>>>()?;
        let stored = ctx.session()?.stored_rows(ctx, table.oid, &values)?;
        let hinted = self.hint.as_ref().and_then(|hint| match sources[hint.column] {
            Source::Position(position) if values.iter().all(|(column, _)| *column != columns[hint.column]) => {
                Some((position, hint.oids()?))
            }
            _ => None,
        });
        let rows = match hinted.filter(|_| ctx.fast_paths().take(FastPath::CatalogKeyHint)) {
            Some((position, oids)) => rows_with_oids(ctx, table, values, position, oids).await?,
            None => {
                let conditions = if let Some(Expr::And(terms)) = filter { &terms[..] } else { filter.as_slice() };
                for condition in conditions {
                    let list =
                        listed_values(ctx, condition).filter(|_| ctx.fast_paths().take(FastPath::CatalogKeyHint));
                    values.extend(list.map(|(index, list)| (columns[index], list)));
                }
                ctx.session()?.virtual_rows(table.oid, &values).await?
            }
        };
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

/// The column index and an array of the values, if the condition is `column IN (…)` or `= ANY` over names or OIDs.
fn listed_values(ctx: &Context, condition: &Expr) -> Option<(usize, Datum)> {
    let (left, equals, operands) = match condition {
        Expr::InList { left, list, equals, negated: false } => (left, *equals, &list[..]),
        Expr::AnyAll { left, array, operator, quantifier: Quantifier::Any } => {
            (left, *operator, std::slice::from_ref(&**array))
        }
        _ => return None,
    };
    let Expr::Column { index, .. } = **left else { return None };
    let element = match functions::by_id(equals)?.source {
        "oideq" => SqlType::OID,
        "nameeq" | "nameeqtext" | "texteq" => SqlType::TEXT,
        _ => return None,
    };
    let mut values = Vec::new();
    for operand in operands {
        if !is_row_free(operand) || may_wait(operand) || !operand.ty().collation.is_deterministic() {
            return None;
        }
        // The filter raises an error if a row gets that far.
        match operand.eval(&[], &ctx.eval()).ok()? {
            Datum::Array(array) => values.extend_from_slice(&array.elements),
            value => values.push(value),
        }
    }
    Some((index, Datum::array(element, values)))
}

/// At least the rows that have one of `oids` in the column at `position`.
async fn rows_with_oids(
    ctx: &Context,
    table: &Table,
    mut equal: Vec<(ColumnId, Datum)>,
    position: usize,
    oids: &[u32],
) -> SqlResult<Vec<Row>> {
    let mut rows = Vec::new();
    for oid in oids {
        equal.push((table.columns[position].id, Datum::Oid(*oid)));
        let generated = ctx.session()?.virtual_rows(table.oid, &equal).await?;
        equal.pop();
        if generated.iter().any(|row| !matches!(row[position], Datum::Oid(own) if own == *oid)) {
            // The view cannot look rows up by this column.
            return ctx.session()?.virtual_rows(table.oid, &equal).await;
        }
        rows.extend(generated);
    }
    Ok(rows)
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
