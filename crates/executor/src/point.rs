//! The fast path for a query of one row by its primary key: parameters to a key, and a stored value to a result row.

use std::sync::Arc;

use bytes::Bytes;
use expr::keys::KeyColumn;
use expr::rows::Layout;
use expr::{Datum, Expr, Row};
use keyspace::Key;

use super::row_format::{Formats, TableFormat, malformed};
use catalog::{Catalog, SqlResult};
use planner::plan::{Conversion, KeyMatch, KeyRange, KeyRanges, Node, Plan, Scan};

pub struct PointRead {
    format: Arc<TableFormat>,
    key: Vec<Part>,
    layout: Layout,
    /// The decoded columns that make up the result; `None` for all of them in order.
    output: Option<Vec<usize>>,
}

enum Part {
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
        let format = formats.get(&scan.table, &Catalog::default()).ok().filter(|format| !format.depends_on_types())?;
        let key = key_parts(scan, &format)?;
        let positions = scan.columns.iter().map(|id| format.position(*id)).collect::<Option<Vec<_>>>()?;
        let layout = format.primary().layout(&scan.table, &scan.columns, &positions).ok()?;
        Some(PointRead { format, key, layout, output })
    }

    /// `None` if a part of the key is NULL, so that no row matches.
    pub fn key(&self, params: &[Datum]) -> SqlResult<Option<Key>> {
        let value = |part: &Part| match part {
            Part::Param(index) => params[*index].clone(),
            Part::Const(value) => value.clone(),
        };
        let values: Vec<Datum> = self.key.iter().map(value).collect();
        self.format.primary().point(&values)
    }

    pub fn row(&self, key: &Key, value: &Bytes) -> SqlResult<Row> {
        let mut row = Row::new();
        self.layout.decode(key, value, &mut row).map_err(|_| malformed(key))?;
        Ok(match &self.output {
            None => row,
            Some(positions) => positions.iter().map(|position| row[*position].clone()).collect(),
        })
    }
}

fn column(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column { index, .. } => Some(*index),
        _ => None,
    }
}

fn key_parts(scan: &Scan, format: &TableFormat) -> Option<Vec<Part>> {
    let KeyRanges::Some(ranges) = &scan.ranges else { return None };
    let [KeyRange { equal, .. }] = &ranges[..] else { return None };
    let primary = format.primary();
    let is_plain = scan.index == primary.id && scan.filter.is_none() && scan.lock.is_none();
    if !is_plain || equal.len() != primary.key.len() {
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
