//! Constructors for plans whose expressions refer to columns by position.

use std::sync::Arc;

use catalog::{Catalog, ColumnId, Table};
use functions::Expr;
use keyspace::IndexId;
use types::SqlType;

use super::{Field, KeyRanges, Node, Plan, Scan, deeper};
use crate::statistics::TableStatistics;

impl Plan {
    pub fn new(node: Node, fields: Vec<Field>) -> Plan {
        Plan {
            node,
            fields,
            ids: Vec::new(),
            rows: 0.0,
            cost: 0.0,
            startup_cost: 0.0,
            hashes_invariant: false,
            loads_late_columns: false,
        }
    }

    /// One row without columns: the input of a SELECT without FROM.
    pub fn one_row() -> Plan {
        Plan::new(Node::Values { rows: vec![Vec::new()] }, Vec::new())
    }

    pub fn filter(self, condition: Expr) -> Plan {
        let fields = self.fields.clone();
        Plan::new(Node::Filter { input: Box::new(self), condition }, fields)
    }

    pub fn project(self, exprs: Vec<Expr>) -> Plan {
        let fields = exprs.iter().map(|expr| Field::of_expr(expr, |position| &self.fields[position])).collect();
        Plan::new(Node::Project { input: Box::new(self), exprs }, fields)
    }

    /// Gives each table scan the statistics of its table. Those of a table that was empty say nothing, and are left out.
    pub fn attach_statistics(&mut self, statistics_of: &mut dyn FnMut(&Table) -> Option<Arc<TableStatistics>>) {
        self.attach_below(false, statistics_of);
    }

    fn attach_below(
        &mut self,
        is_protected: bool,
        statistics_of: &mut dyn FnMut(&Table) -> Option<Arc<TableStatistics>>,
    ) {
        let is_protected = is_protected || matches!(self.node, Node::Barrier { .. });
        if let Node::Scan(scan) = &mut self.node {
            scan.is_protected = is_protected;
            scan.statistics = statistics_of(&scan.table);
            scan.was_empty = scan.statistics.take_if(|statistics| statistics.rows <= 0.0).is_some();
        }
        self.node.inputs_mut().into_iter().for_each(|input| deeper(|| input.attach_below(is_protected, statistics_of)));
    }
}

impl Field {
    /// The name of a column that holds a volatile part of a condition. Unlike a column of a select list, it is computed for each row
    /// of the relations that the condition reads, and not for each row of their joins.
    pub(crate) const OF_CONDITION: &str = "?condition?";

    /// The column that `expr` computes. A plain column keeps its name and origin, which `input` looks up.
    pub(crate) fn of_expr<'f>(expr: &Expr, input: impl Fn(usize) -> &'f Field) -> Field {
        match expr {
            Expr::Column { index, .. } => input(*index).clone(),
            Expr::Cast { arg, ty, .. } => match &**arg {
                Expr::Column { index, .. } => Field { ty: *ty, origin: None, ..input(*index).clone() },
                _ => Field::unnamed(*ty),
            },
            other => Field::unnamed(other.ty()),
        }
    }

    pub fn unnamed(ty: SqlType) -> Field {
        Field { name: "?column?".to_owned(), ty, origin: None }
    }
}

impl Scan {
    /// Like [`Scan::new`], for a scan whose index is yet to be chosen.
    pub(crate) fn with_key_limits(catalog: &Catalog, table: &Table, columns: Vec<ColumnId>) -> Scan {
        let limits = table.indexes.iter().map(|index| (index.id, catalog.index_limits(table, index)));
        let key_limits = limits.filter(|(_, limits)| !limits.is_empty()).collect();
        Scan { key_limits, ..Scan::new(table.clone(), columns) }
    }

    /// Reads `columns` of all rows through the primary index.
    pub fn new(table: Table, columns: Vec<ColumnId>) -> Scan {
        Scan {
            index: table.primary().map_or(IndexId::PRIMARY, |primary| primary.id),
            table,
            columns,
            ranges: KeyRanges::All,
            filter: None,
            reverse: false,
            ordered: false,
            limit_hint: None,
            has_rare_matches: false,
            rows_read: 0.0,
            filter_only: Vec::new(),
            late_columns: Vec::new(),
            lock: None,
            statistics: None,
            was_empty: false,
            is_protected: false,
            has_policies: false,
            key_limits: Vec::new(),
        }
    }
}
