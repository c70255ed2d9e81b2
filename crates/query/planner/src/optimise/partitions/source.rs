//! What the caller of the optimiser provides for partitioned tables, and what it gets back.

use std::cell::RefCell;
use std::sync::Arc;

use catalog::{Catalog, ColumnId, Table, TableUse, TableUses};
use functions::Expr;
use sqlstate::SqlResult;
use types::{Oid, SqlType, Volatility};

use super::scan::{DependentScans, FindPartitions};
use crate::plan::Scan;
use crate::plan::expression::is_row_free;
use crate::statistics::TableStatistics;

pub type StatisticsOf<'a> = &'a dyn Fn(&Table) -> Option<Arc<TableStatistics>>;

/// The partitions of one statement.
pub struct Partitions<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) statistics_of: StatisticsOf<'a>,
    pub(super) pruning: Option<Pruning<'a>>,
    pub(super) dependent: RefCell<DependentScans>,
    read: RefCell<TableUses>,
}

/// How partitions are ruled out during planning.
#[derive(Clone, Copy)]
pub struct Pruning<'a> {
    pub find: FindPartitions<'a>,
    /// Whether a slot has its value from the start of the statement.
    pub is_known_slot: &'a dyn Fn(usize) -> bool,
    /// `find` has those values. Otherwise the [`DependentScans`] get no partitions, and a plan with any must not be run.
    pub has_values: bool,
}

impl<'a> Partitions<'a> {
    /// Without `pruning` all partitions are planned.
    pub fn new(catalog: &'a Catalog, statistics_of: StatisticsOf<'a>, pruning: Option<Pruning<'a>>) -> Partitions<'a> {
        Partitions { catalog, statistics_of, pruning, dependent: RefCell::default(), read: RefCell::default() }
    }

    /// The partitions that the plan reads, and the scans that need other partitions for other values.
    pub fn finish(self) -> (TableUses, DependentScans) {
        (self.read.into_inner(), self.dependent.into_inner())
    }

    pub(crate) fn catalog(&self) -> &'a Catalog {
        self.catalog
    }

    /// The scan of one of the tables that `parent` stands for.
    pub(super) fn scan_for(&self, parent: &Scan, table: &Table, columns: Vec<ColumnId>, filter: Option<Expr>) -> Scan {
        Scan {
            filter,
            statistics: (self.statistics_of)(table).filter(|statistics| statistics.rows > 0.0),
            is_protected: parent.is_protected,
            has_policies: parent.has_policies,
            ..Scan::with_key_limits(self.catalog, table, columns)
        }
    }

    /// Looks up a partition for the plan.
    pub(super) fn read(&self, oid: Oid) -> SqlResult<Option<&'a Table>> {
        let Some(partition) = self.catalog.table(oid) else { return Ok(None) };
        partition.check_supported()?;
        self.read.borrow_mut().add(partition, TableUse::Read);
        Ok(Some(partition))
    }
}

impl Pruning<'_> {
    /// Whether all values with which a condition compares columns are known when the statement starts.
    pub(super) fn can_evaluate(&self, condition: &Expr) -> bool {
        match is_row_free(condition) {
            true => !condition.any(&mut |node| !self.is_known(node)),
            false => condition.children().into_iter().all(|operand| self.can_evaluate(operand)),
        }
    }

    /// A stable function qualifies if it depends only on the clock and on settings. Others may need the running statement.
    fn is_known(&self, node: &Expr) -> bool {
        match (node, node.own_volatility()) {
            (Expr::Param { index, .. }, _) => (self.is_known_slot)(*index),
            (Expr::Routine { .. }, _) | (_, Volatility::Volatile) => false,
            (Expr::Cast { .. }, _) | (_, Volatility::Immutable) => true,
            (_, Volatility::Stable) => {
                let is_time =
                    |it: &Expr| matches!(it.ty().base(), SqlType::DATE | SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ);
                let function = node.builtin_function().and_then(functions::by_id);
                is_time(node)
                    || node.children().into_iter().any(is_time)
                    || function.is_some_and(|entry| entry.name == "current_setting")
            }
        }
    }
}
