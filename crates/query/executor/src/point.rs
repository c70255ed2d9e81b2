//! The fast paths for statements that read or update one row by its primary key. They open no operators.

use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, ColumnId, Table};
use env::FastPath;
use functions::Expr;
use keyspace::Key;
use planner::plan::expression;
use planner::plan::write::{Assignment, Operation};
use planner::plan::{Conversion, KeyMatch, KeyRange, KeyRanges, Node, Plan, Scan};
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, Snapshot, Transaction};
use types::keys::KeyColumn;
use types::references::has_references;
use types::rows::Layout;
use types::{Datum, EvalContext, Row};

use crate::large_values::{self, ALL, OldRow, ValueWriter, is_unread};
use crate::may_wait;
use crate::row_format::{Formats, TableFormat};
use crate::write::{Stage, Stages};

pub struct PointRead {
    format: Arc<TableFormat>,
    key: Vec<Part>,
    layout: Layout,
    /// The decoded columns that make up the result; `None` for all of them in order.
    output: Option<Vec<usize>>,
}

pub(crate) enum Part {
    Param(usize),
    Const(Datum),
}

impl PointRead {
    /// `None` if the plan is not such a query, or if printing its result needs the catalog.
    pub fn of(plan: &Plan, formats: &Formats) -> Option<PointRead> {
        if plan.fields.iter().any(|field| field.ty.capabilities().needs_catalog) {
            return None;
        }
        let (scan, output) = match &plan.node {
            Node::Scan(scan) => (scan, None),
            Node::Project { input, exprs } => match &input.node {
                Node::Scan(scan) => (scan, Some(exprs.iter().map(column).collect::<Option<Vec<_>>>()?)),
                _ => return None,
            },
            _ => return None,
        };
        PointRead::of_scan(scan, output, formats)
    }

    fn of_scan(scan: &Scan, output: Option<Vec<usize>>, formats: &Formats) -> Option<PointRead> {
        let format = formats.get(&scan.table, &Catalog::default()).ok().filter(|format| !format.depends_on_types())?;
        let key = key_parts(scan, &format)?;
        let positions = scan.columns.iter().map(|id| format.position(*id)).collect::<Option<Vec<_>>>()?;
        let layout = format.primary().layout(&scan.table, &scan.columns, &positions).ok()?;
        Some(PointRead { format, key, layout, output })
    }

    /// `None` if a part of the key is NULL, so that no row matches.
    pub fn key(&self, params: &[Datum]) -> SqlResult<Option<Key>> {
        key_of(&self.format, &self.key, params)
    }

    /// The result, unless it includes a large value.
    pub fn row(&self, key: &Key, value: &Bytes) -> SqlResult<Option<Row>> {
        let row = self.project(large_values::decode(&self.layout, key, value)?);
        Ok((!has_references(value) || !row.iter().any(is_unread)).then_some(row))
    }

    /// The result with its large values.
    pub async fn load_row(&self, txn: &Transaction, snapshot: Snapshot, key: &Key, value: &Bytes) -> SqlResult<Row> {
        let mut row = large_values::decode(&self.layout, key, value)?;
        if has_references(value) {
            large_values::load(&txn.side_reads(snapshot), &self.layout, std::slice::from_mut(&mut row), ALL).await?;
        }
        Ok(self.project(row))
    }

    fn project(&self, row: Row) -> Row {
        match &self.output {
            None => row,
            Some(positions) => positions.iter().map(|position| row[*position].clone()).collect(),
        }
    }
}

/// An UPDATE that writes only the row itself: no index, constraint, trigger or policy depends on the assigned columns.
pub struct PointUpdate {
    /// Reads the whole table row.
    read: PointRead,
    assignments: Vec<Assignment>,
    not_null: Vec<usize>,
    is_published: bool,
}

impl PointUpdate {
    /// `None` if the plan is not such an update. The result depends on the lookups that this makes in `catalog`.
    pub fn of(plan: &Plan, catalog: &Catalog, formats: &Formats) -> Option<PointUpdate> {
        let Node::Modify(node) = &plan.node else { return None };
        let (Operation::Update(assignments), Node::Scan(scan)) = (&node.operation, &node.input.node) else {
            return None;
        };
        let table = &node.table;
        let read = (scan.table.oid == table.oid).then(|| PointRead::of_scan(scan, None, formats))??;
        let columns = &read.format.columns;
        let is_assigned = |id: &ColumnId| assignments.iter().any(|it| columns[it.column] == *id);
        let stages = Stages::of_table(catalog, table, is_assigned).for_statement(node);
        if scan.columns != *columns
            || assignments.iter().any(|it| may_wait(&it.value))
            || !stages.permit(FastPath::PointUpdate)
        {
            return None;
        }
        let not_null = table.visible_columns().enumerate().filter(|(_, column)| column.not_null);
        let not_null = not_null.map(|(position, _)| position).collect();
        Some(PointUpdate {
            read,
            assignments: assignments.clone(),
            not_null,
            is_published: stages.has_any(Stage::Published),
        })
    }

    /// Locks and updates the row, and returns whether it exists. `None` means that nothing is written and that the write
    /// pipeline must run the statement, to report a violated constraint.
    pub async fn run(&self, txn: &Transaction, snapshot: Snapshot, eval: &EvalContext<'_>) -> SqlResult<Option<bool>> {
        let Some(key) = self.read.key(eval.params)? else { return Ok(Some(false)) };
        let lock = LockSpec { mode: LockMode::NoKeyUpdate, wait: LockWait::Block { timeout: None }, absent_too: false };
        let Some(value) = txn.get(snapshot, std::slice::from_ref(&key), Some(lock)).await?.pop().flatten() else {
            return Ok(Some(false));
        };
        let mut old = large_values::decode(&self.read.layout, &key, &value)?;
        if has_references(&value) {
            let (reads, is_read) = (txn.side_reads(snapshot), |position: usize| self.reads(position));
            large_values::load(&reads, &self.read.layout, std::slice::from_mut(&mut old), &is_read).await?;
        }
        let mut new = old.clone();
        for Assignment { column, value } in &self.assignments {
            new[*column] = value.eval(&old, eval)?;
        }
        if self.not_null.iter().any(|position| new[*position].is_null()) {
            return Ok(None);
        }
        let (old, mut encoded) = (OldRow { values: &old, stored: &value }, Vec::with_capacity(value.len() + 16));
        ValueWriter::new(txn, snapshot).put_row(&mut encoded, self.read.format.primary(), Some(old), &new)?;
        txn.put_as(snapshot, key, Some(encoded.into()), false)?;
        if self.is_published {
            txn.reserve_positions(1);
        }
        Ok(Some(true))
    }

    /// Whether an assignment reads the column at this position.
    fn reads(&self, position: usize) -> bool {
        let mut is_read = false;
        for assignment in &self.assignments {
            expression::columns(&assignment.value, &mut |column| is_read |= column == position);
        }
        is_read
    }

    pub fn table(&self) -> &Table {
        &self.read.format.table
    }
}

/// `None` if a part is NULL, so that no row matches.
pub(crate) fn key_of(format: &TableFormat, parts: &[Part], params: &[Datum]) -> SqlResult<Option<Key>> {
    let value = |part: &Part| match part {
        Part::Param(index) => params[*index].clone(),
        Part::Const(value) => value.clone(),
    };
    match parts {
        [part] => format.primary().point(&[value(part)]),
        parts => format.primary().point(&parts.iter().map(value).collect::<Vec<_>>()),
    }
}

pub(crate) fn column(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column { index, .. } => Some(*index),
        _ => None,
    }
}

fn key_parts(scan: &Scan, format: &TableFormat) -> Option<Vec<Part>> {
    primary_key_parts(scan, format).filter(|_| scan.filter.is_none() && scan.lock.is_none())
}

pub(crate) fn primary_key_parts(scan: &Scan, format: &TableFormat) -> Option<Vec<Part>> {
    let KeyRanges::Some(ranges) = &scan.ranges else { return None };
    let [KeyRange { equal, .. }] = &ranges[..] else { return None };
    let primary = format.primary();
    if scan.index != primary.id || equal.len() != primary.key.len() {
        return None;
    }
    let part = |(value, (column, _)): (&KeyMatch, &(KeyColumn, usize))| match value {
        KeyMatch::Value(value) if Conversion::between(column.ty, value.ty()) != Some(Conversion::None) => None,
        KeyMatch::Value(Expr::Param { index, .. }) => Some(Part::Param(*index)),
        KeyMatch::Value(Expr::Const { value, .. }) => Some(Part::Const(value.clone())),
        _ => None,
    };
    equal.iter().zip(&primary.key).map(part).collect()
}
