//! Decides which partitions a scan of a partitioned table needs.

use catalog::{Catalog, ColumnId, SystemColumn, Table};
use functions::Expr;
use types::Oid;

use crate::optimise::analysis::partition_keys::wanted_keys_with_alternatives;
use crate::plan::{KeyRange, KeyRanges, deeper};

/// Values that select more partitions than this, and more than a quarter of all, share the plan that has all partitions.
const OWN_PLAN_PARTITIONS_MAX: usize = 32;

/// Finds the partitions that may have keys in the ranges, as ascending positions in the table's scheme. `None` means all.
pub type FindPartitions<'a> = &'a dyn Fn(&Table, &[KeyRange]) -> Option<Vec<usize>>;

/// The scans of a plan whose partitions depend on parameters or on stable expressions.
#[derive(Default)]
pub struct DependentScans(pub(super) Vec<PartitionedScan>);

/// The partitions of each dependent scan. Executions with equal choices can share a plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionChoice(Vec<Vec<Oid>>);

pub(super) struct PartitionedScan {
    pub table: Table,
    pub columns: Vec<ColumnId>,
    /// The id of each of `columns`.
    pub ids: Vec<usize>,
    pub conditions: Vec<Expr>,
}

#[derive(Default)]
pub(super) struct Decision {
    /// Ascending positions in the table's scheme. `None` means all.
    pub positions: Option<Vec<usize>>,
    /// True if the positions depend on parameters, and so may differ in another execution.
    pub is_dependent: bool,
}

impl DependentScans {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn choose(&self, catalog: &Catalog, find: FindPartitions<'_>) -> PartitionChoice {
        let choose = |scan: &PartitionedScan| {
            let mut chosen = Vec::new();
            scan.choose(catalog, find, &mut chosen);
            chosen
        };
        PartitionChoice(self.0.iter().map(choose).collect())
    }
}

impl PartitionedScan {
    /// Chooses among the direct partitions of the table.
    pub fn decide(&self, catalog: &Catalog, find: FindPartitions<'_>, has_values: bool) -> Decision {
        let Some(scheme) = self.table.partition_scheme() else { return Decision::default() };
        let limits = catalog.partition_limits(&self.table, scheme);
        let ranges = wanted_keys_with_alternatives(&self.table, &limits, &self.columns, &self.ids, &self.conditions);
        let mut is_dependent = false;
        ranges.exprs(&mut |value| is_dependent |= !matches!(value, Expr::Const { .. }));
        let found = match &ranges {
            _ if is_dependent && !has_values => Some(Vec::new()),
            KeyRanges::Some(ranges) => find(&self.table, ranges),
            _ => None,
        };
        let count_max = OWN_PLAN_PARTITIONS_MAX.max(scheme.partitions.len() / 4);
        Decision { positions: found.filter(|found| !is_dependent || found.len() <= count_max), is_dependent }
    }

    /// Collects the wanted partitions at all levels.
    fn choose(&self, catalog: &Catalog, find: FindPartitions<'_>, chosen: &mut Vec<Oid>) {
        let Some(scheme) = self.table.partition_scheme() else { return };
        for position in
            self.decide(catalog, find, true).positions.unwrap_or_else(|| (0..scheme.partitions.len()).collect())
        {
            let oid = scheme.partitions[position].table;
            chosen.push(oid);
            if let Some(partition) = catalog.table(oid).filter(|it| it.partition_scheme().is_some()) {
                let own =
                    |(column, id): (&ColumnId, &usize)| Some((counterpart(&self.table, *column, partition)?, *id));
                let (columns, ids) = self.columns.iter().zip(&self.ids).filter_map(own).unzip();
                let below =
                    PartitionedScan { table: partition.clone(), columns, ids, conditions: self.conditions.clone() };
                deeper(|| below.choose(catalog, find, chosen));
            }
        }
    }
}

/// The column of a partition that a column of its parent stands for. Only the hidden row id can be missing, in a partition
/// that has a primary key of its own.
pub(super) fn counterpart(parent: &Table, column: ColumnId, partition: &Table) -> Option<ColumnId> {
    if SystemColumn::ALL.into_iter().any(|system| system.id() == column) {
        return Some(column);
    }
    let wanted = parent.column(column)?;
    partition.row_columns().find(|own| own.hidden == wanted.hidden && own.name == wanted.name).map(|own| own.id)
}
