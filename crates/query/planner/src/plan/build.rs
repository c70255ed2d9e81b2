//! Constructors for plans whose expressions refer to columns by position.

use std::sync::Arc;

use catalog::{ColumnId, Table};
use functions::{Expr, SortKey};
use keyspace::IndexId;
use types::SqlType;

use super::{Append, Field, KeyRanges, Node, Plan, Scan, TableSample, deeper};
use crate::statistics::TableStatistics;

impl Plan {
    pub fn new(node: Node, fields: Vec<Field>) -> Plan {
        Plan { node, fields, ids: Vec::new(), rows: 0.0, cost: 0.0 }
    }

    /// One row without columns: the input of a SELECT without FROM.
    pub fn one_row() -> Plan {
        Plan::new(Node::Values { rows: vec![Vec::new()] }, Vec::new())
    }

    /// UNION ALL of any number of inputs, whose columns have the types of `fields`.
    pub fn append(inputs: Vec<Plan>, fields: Vec<Field>) -> Plan {
        Plan::new(Node::Append(Append { inputs, partitioning: None, order: Vec::new() }), fields)
    }

    pub fn filter(self, condition: Expr) -> Plan {
        self.below(|input| Node::Filter { input, condition })
    }

    /// Hides the rows that this plan filters out from the expressions of the nodes above it.
    pub fn barrier(self) -> Plan {
        self.below(|input| Node::Barrier { input })
    }

    pub fn sort(self, keys: Vec<SortKey>) -> Plan {
        if keys.is_empty() { self } else { self.below(|input| Node::Sort { input, keys, limit: None, presorted: 0 }) }
    }

    /// TABLESAMPLE over the scan of a table.
    pub fn sample(self, sample: TableSample) -> Plan {
        self.below(|input| Node::Sample { input, sample: Box::new(sample) })
    }

    /// A plain column keeps its name and origin.
    pub fn project(self, exprs: Vec<Expr>) -> Plan {
        let field = |expr: &Expr| match expr {
            Expr::Column { index, .. } => self.fields[*index].clone(),
            Expr::Cast { arg, ty, .. } => match &**arg {
                Expr::Column { index, .. } => Field { ty: *ty, origin: None, ..self.fields[*index].clone() },
                _ => Field::unnamed(*ty),
            },
            other => Field::unnamed(other.ty()),
        };
        let fields = exprs.iter().map(field).collect();
        Plan::new(Node::Project { input: Box::new(self), exprs }, fields)
    }

    /// Keeps the first `width` columns.
    pub fn keep(self, width: usize) -> Plan {
        if self.width() == width {
            return self;
        }
        let mut columns = self.columns();
        columns.truncate(width);
        self.project(columns)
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
            scan.statistics = statistics_of(&scan.table).filter(|statistics| statistics.rows > 0.0);
        }
        self.node.inputs_mut().into_iter().for_each(|input| deeper(|| input.attach_below(is_protected, statistics_of)));
    }

    /// Makes this plan the input of a node that returns the same columns.
    fn below(self, node: impl FnOnce(Box<Plan>) -> Node) -> Plan {
        let fields = self.fields.clone();
        Plan::new(node(Box::new(self)), fields)
    }
}

impl Field {
    pub fn unnamed(ty: SqlType) -> Field {
        Field { name: "?column?".to_owned(), ty, origin: None }
    }
}

impl Scan {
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
            rows_expected: None,
            rows_read: 0.0,
            filter_only: Vec::new(),
            lock: None,
            statistics: None,
            is_protected: false,
            key_limits: Vec::new(),
        }
    }
}
