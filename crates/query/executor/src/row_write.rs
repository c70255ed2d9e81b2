//! Writes whose keys can be foreseen and whose result follows from the stored rows, so that another node can run them
//! (docs/internals/decisions/0090-forwarded-writes.md).

mod insertion;

use std::sync::Arc;

use catalog::{Catalog, TriggerTiming};
use functions::Expr;
use keyspace::Key;
use planner::plan::write::Operation;
use planner::plan::{Modify, Node, Plan, Scan};
use sqlstate::SqlResult;
use txn::WrittenRow;
use types::rows::Layout;
use types::{Datum, Oid, Row};

pub use self::insertion::{Insertion, WriteScope};
use crate::key_part::KeyPart;
use crate::row_format::{Formats, TableFormat, decode_row, malformed};

/// An INSERT of a few rows, or an UPDATE or DELETE whose condition includes the whole primary key, whatever else the write has
/// to maintain or check.
pub struct RowWrite {
    format: Arc<TableFormat>,
    target: Target,
    /// The ascending positions of the columns that are returned or filled from a sequence. `layout` decodes them.
    decoded: Vec<usize>,
    layout: Layout,
    /// The positions of the RETURNING list.
    returned: Vec<usize>,
    locks_row_first: bool,
}

enum Target {
    Row(Vec<KeyPart>),
    NewRows(Insertion),
}

/// What a write leaves to its client besides the count of rows.
#[derive(Default)]
pub struct WriteResult {
    /// Those of RETURNING.
    pub rows: Vec<Row>,
    /// The `currval` of each sequence that was used. The last one is also `lastval`.
    pub last_values: Vec<(Oid, i64)>,
}

impl RowWrite {
    /// `None` for other plans, and if RETURNING has more than columns of the new rows.
    pub fn of(plan: &Plan, catalog: &Catalog, formats: &Formats) -> Option<RowWrite> {
        let Node::Modify(node) = &plan.node else { return None };
        if !node.table.stores_rows() || plan.fields.iter().any(|field| field.ty.has_parts()) {
            return None;
        }
        let format = formats.get(&node.table, catalog).ok()?;
        let target = match node.operation {
            Operation::Insert(_) => Target::NewRows(Insertion::of(node, &format)?),
            Operation::Update(_) => Target::Row(named_row(node, &format)?),
            Operation::Delete if node.returning.is_empty() => Target::Row(named_row(node, &format)?),
            Operation::Delete | Operation::Merge(_) | Operation::Load | Operation::BuildIndex(_) => return None,
        };
        let returned = node.returning.iter().map(column).collect::<Option<Vec<_>>>()?;
        let mut decoded = returned.clone();
        if let Target::NewRows(insertion) = &target {
            decoded.extend(insertion.serials.iter().map(|serial| serial.position));
        }
        decoded.sort_unstable();
        decoded.dedup();
        let columns =
            decoded.iter().map(|position| format.columns.get(*position).copied()).collect::<Option<Vec<_>>>()?;
        let layout = format.primary().layout(&node.table, &columns, &decoded).ok()?;
        // A BEFORE STATEMENT trigger would run before the scan.
        let locks_row_first = matches!(node.operation, Operation::Update(_))
            && matches!(&node.input.node, Node::Scan(scan) if scan.filter.is_none())
            && node.table.triggers.iter().all(|it| it.for_each_row || it.timing == TriggerTiming::After);
        Some(RowWrite { format, target, decoded, layout, returned, locks_row_first })
    }

    /// True for an UPDATE whose first act is to lock [`RowWrite::key`] FOR NO KEY UPDATE.
    pub fn locks_row_first(&self) -> bool {
        self.locks_row_first
    }

    /// The key of the row to update or delete. `None` for an INSERT, and if a part is NULL.
    pub fn key(&self, params: &[Datum]) -> SqlResult<Option<Key>> {
        match &self.target {
            Target::Row(parts) => key_of(&self.format, parts, params),
            Target::NewRows(_) => Ok(None),
        }
    }

    pub fn insertion(&self) -> Option<&Insertion> {
        match &self.target {
            Target::Row(_) => None,
            Target::NewRows(insertion) => Some(insertion),
        }
    }

    /// True if [`RowWrite::result`] reads the values of the rows.
    pub fn needs_values(&self) -> bool {
        !self.decoded.is_empty()
    }

    /// The result of the statement that has written these rows, in this order. It fails if a column is stored outside its row.
    pub fn result(&self, written: &[WrittenRow]) -> SqlResult<WriteResult> {
        let mut result = WriteResult::default();
        let serials = self.insertion().map_or(&[][..], |insertion| &insertion.serials);
        for WrittenRow { key, value } in written.iter().filter(|_| self.needs_values()) {
            let row = decode_row(&self.layout, key, value.as_deref().ok_or_else(|| malformed(key))?)?;
            let at = |position: usize| &row[self.decoded.partition_point(|other| *other < position)];
            if !self.returned.is_empty() {
                result.rows.push(self.returned.iter().map(|position| at(*position).clone()).collect());
            }
            let values = serials.iter().map(|serial| Some((serial.sequence, integer(at(serial.position))?)));
            result.last_values = values.collect::<Option<_>>().ok_or_else(|| malformed(key))?;
        }
        Ok(result)
    }
}

/// The primary key of the one row that an UPDATE or DELETE can reach.
fn named_row(node: &Modify, format: &TableFormat) -> Option<Vec<KeyPart>> {
    let mut input = &node.input;
    while let Node::Filter { input: below, .. } | Node::Project { input: below, .. } = &input.node {
        input = &**below;
    }
    match &input.node {
        Node::Scan(scan) if scan.table.oid == node.table.oid => primary_key_parts(scan, format),
        _ => None,
    }
}

fn primary_key_parts(scan: &Scan, format: &TableFormat) -> Option<Vec<KeyPart>> {
    let primary = format.primary();
    let parts = KeyPart::leading(KeyPart::matches_of(scan).filter(|_| scan.index == primary.id)?, primary);
    (parts.len() == primary.key.len()).then_some(parts)
}

/// `None` if a part is NULL, so that no row matches.
fn key_of(format: &TableFormat, parts: &[KeyPart], params: &[Datum]) -> SqlResult<Option<Key>> {
    match parts {
        [part] => format.primary().point(&[part.value(params)]),
        parts => format.primary().point(&parts.iter().map(|part| part.value(params)).collect::<Vec<_>>()),
    }
}

fn column(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column { index, .. } => Some(*index),
        _ => None,
    }
}

fn integer(value: &Datum) -> Option<i64> {
    match value {
        Datum::Int2(value) => Some(i64::from(*value)),
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        _ => None,
    }
}
