//! What ANALYZE has learned about a table.
//!
//! Statistics only guide the choice among equivalent plans. They are stored by the table's storage id, outside the catalog
//! version, so a refresh is no schema change and a truncated table starts without any.
//!
//! Nodes reload the statistics every ten seconds, and each counts only its own changes, towards a refresh and for the
//! extrapolation. ANALYZE reads the whole table, because an LSM tree has no blocks of rows to sample. The data of CREATE
//! STATISTICS and of index expressions is matched with its definition by content, so it survives REINDEX and a restore.

mod encoding;
mod extrapolation;
mod groups;
mod summary;
mod terms;

use std::sync::OnceLock;

use catalog::{Catalog, ColumnDescriptor, ColumnId, StatisticsDescriptor, StoredExpr, TableDescriptor};
use keyspace::Timestamp;
use types::{Datum, Oid, SqlType, keys};

pub use self::encoding::{key_of, parse_key, span};
pub use self::extrapolation::RowChanges;
pub use self::groups::{Combination, Dependency, GroupStatistics, Members};
pub use self::summary::summarise;
pub use self::terms::TermStatistics;

#[derive(Clone, Debug)]
pub struct TableStatistics {
    pub table: Oid,
    pub rows: f64,
    /// The size of all rows as they are stored.
    pub bytes: f64,
    /// The snapshot that was sampled. Of two sets of statistics the one with the later snapshot wins.
    pub read_at: Timestamp,
    /// When the last manual and the last automatic ANALYZE ran, in microseconds since 2000.
    pub analyzed_at: Option<i64>,
    pub auto_analyzed_at: Option<i64>,
    /// Of columns, and of the expressions of indexes and statistics objects.
    pub columns: Vec<ColumnStatistics>,
    pub groups: Vec<GroupStatistics>,
}

#[derive(Clone, Debug)]
pub struct ColumnStatistics {
    /// For an expression, a [`ColumnId::of_expression`] that is unique among the table's statistics.
    pub column: ColumnId,
    pub expression: Option<StoredExpr>,
    /// The column's type at the time. The values are useless once it changes.
    pub ty: SqlType,
    pub null_fraction: f64,
    /// The average size of a value in bytes.
    pub width: f64,
    /// The number of different values other than NULL; 0 if it is not known.
    pub distinct: f64,
    /// The most common values, each with its fraction of all rows, in descending order of that.
    pub common: Vec<(Datum, f64)>,
    /// Ascending bounds that divide the other values into groups of equal size.
    pub histogram: Vec<Datum>,
    /// How well the order of the values agrees with that of the primary key, from -1 to 1.
    pub correlation: Option<f64>,
    /// A random value of each group of the histogram. Its bounds are too regular to test a condition such as `id % 10 = 0`.
    pub examples: Vec<Datum>,
    pub terms: Option<TermStatistics>,
    /// The fraction of the rows assumed for values that ANALYZE has not seen. [`TableStatistics::extrapolated`] sets it.
    pub(crate) floor: f64,
    common_keys: OnceLock<Vec<(Vec<u8>, f64)>>,
}

impl TableStatistics {
    pub fn column(&self, column: &ColumnDescriptor) -> Option<&ColumnStatistics> {
        self.column_position(column).map(|position| &self.columns[position])
    }

    pub(crate) fn column_position(&self, column: &ColumnDescriptor) -> Option<usize> {
        self.columns.iter().position(|own| own.column == column.id && own.describes(column.ty))
    }

    pub fn expression(&self, expr: &StoredExpr) -> Option<&ColumnStatistics> {
        self.columns.iter().find(|own| own.expression.as_ref() == Some(expr))
    }

    /// Whether a group was collected for an object with this definition. The OID would not survive a restore.
    pub fn is_group_of(&self, group: &GroupStatistics, object: &StatisticsDescriptor) -> bool {
        let expressions = object.expressions.iter().map(|expr| self.expression(expr).map(|known| known.column));
        let members = object.columns.iter().copied().map(Some).chain(expressions);
        group.kinds == object.kinds && members.eq(group.members.iter().map(|(id, _)| Some(*id)))
    }

    /// A copy without the groups whose objects have been dropped; `None` if there are no such groups.
    pub fn without_dropped_groups(&self, catalog: &Catalog, table: &TableDescriptor) -> Option<TableStatistics> {
        let objects = if self.groups.is_empty() { Vec::new() } else { catalog.statistics_for(table) };
        let is_wanted = |group: &GroupStatistics| objects.iter().any(|object| self.is_group_of(group, object));
        (!self.groups.iter().all(is_wanted)).then(|| {
            let mut copy = self.clone();
            copy.groups.retain(is_wanted);
            copy
        })
    }

    /// The form in which the catalog stores those of `table`. That of a constrained table has counts and fractions, but no values.
    pub fn encode_for(&self, table: &TableDescriptor) -> Vec<u8> {
        if !table.is_constrained() {
            return self.encode();
        }
        let without_values = |own: &ColumnStatistics| ColumnStatistics {
            expression: own.expression.clone(),
            null_fraction: own.null_fraction,
            width: own.width,
            distinct: own.distinct,
            correlation: own.correlation,
            ..ColumnStatistics::unknown(own.column, own.ty)
        };
        let columns = self.columns.iter().map(without_values).collect();
        let groups = self.groups.iter().map(|group| GroupStatistics { common: Vec::new(), ..group.clone() }).collect();
        TableStatistics { columns, groups, ..*self }.encode()
    }

    /// Keeps some columns and expressions, and the groups that have all their members.
    pub fn retain(&mut self, keep: impl FnMut(&ColumnStatistics) -> bool) {
        self.columns.retain(keep);
        let is_known =
            |(id, ty): &(ColumnId, SqlType)| self.columns.iter().any(|it| it.column == *id && it.describes(*ty));
        self.groups.retain(|group| group.members.iter().all(is_known));
    }
}

impl ColumnStatistics {
    /// Statistics that say nothing yet.
    pub fn unknown(column: ColumnId, ty: SqlType) -> ColumnStatistics {
        let (expression, null_fraction, width, distinct, common, histogram, correlation, examples, terms, common_keys) =
            Default::default();
        ColumnStatistics {
            column,
            expression,
            ty,
            null_fraction,
            width,
            distinct,
            common,
            histogram,
            correlation,
            examples,
            terms,
            floor: 0.0,
            common_keys,
        }
    }

    pub fn set_common(&mut self, mut common: Vec<(Datum, f64)>) {
        common.sort_by(|a, b| b.1.total_cmp(&a.1));
        (self.common, self.common_keys) = (common, OnceLock::new());
    }

    /// The table columns from which the values come.
    pub fn used_columns(&self) -> Vec<ColumnId> {
        self.expression.as_ref().map_or_else(|| vec![self.column], StoredExpr::columns)
    }

    /// The grouping keys of the common values with their fractions, sorted, so that two lists can be merged.
    pub(crate) fn common_keys(&self) -> &[(Vec<u8>, f64)] {
        self.common_keys.get_or_init(|| {
            let mut keys: Vec<_> = self.common.iter().map(|(value, it)| (grouping_key(value, self.ty), *it)).collect();
            keys.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            keys
        })
    }

    pub(crate) fn describes(&self, ty: SqlType) -> bool {
        self.ty.oid == ty.oid && self.ty.collation == ty.collation
    }
}

pub(crate) fn grouping_key(value: &Datum, ty: SqlType) -> Vec<u8> {
    let mut key = Vec::with_capacity(32);
    keys::put_grouping(&mut key, value, ty);
    key
}
