//! Declarative partitioning.
//!
//! The partitioned table holds the bounds of all its partitions. Routing and pruning therefore need only that descriptor,
//! and attaching a partition invalidates the plans that use it.

pub use syntax::ast::PartitionStrategy;
use types::{KeyFormat, Oid};

use super::{IndexColumn, StoredExpr};

#[derive(Clone, Debug, PartialEq)]
pub struct PartitionScheme {
    pub strategy: PartitionStrategy,
    /// The key. A part whose `column` is a [`ColumnId::of_expression`](super::ColumnId::of_expression) stands for one of
    /// `expressions`.
    pub columns: Vec<IndexColumn>,
    pub expressions: Vec<StoredExpr>,
    pub partitions: Vec<Partition>,
    /// How keys are compared with bounds, and hashed. It never changes, because it has placed the rows.
    pub key_format: KeyFormat,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Partition {
    pub table: Oid,
    pub bound: PartitionBound,
}

/// `FOR VALUES …`. Each value is a [`StoredExpr::constant`] of its key part's type.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionBound {
    Default,
    List(Vec<StoredExpr>),
    /// `from` is inclusive and `to` is exclusive.
    Range {
        from: Vec<RangeDatum>,
        to: Vec<RangeDatum>,
    },
    Hash {
        modulus: u32,
        remainder: u32,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum RangeDatum {
    MinValue,
    Value(StoredExpr),
    MaxValue,
}

impl PartitionScheme {
    /// A scheme without partitions.
    pub fn new(
        strategy: PartitionStrategy,
        columns: Vec<IndexColumn>,
        expressions: Vec<StoredExpr>,
    ) -> PartitionScheme {
        PartitionScheme { strategy, columns, expressions, partitions: Vec::new(), key_format: KeyFormat::Untyped }
    }

    /// The expression of a key part; `None` if the part is a plain column.
    pub fn expression(&self, part: &IndexColumn) -> Option<&StoredExpr> {
        self.expressions.get(part.column.expression_position()?)
    }

    pub fn bound_of(&self, table: Oid) -> Option<&PartitionBound> {
        self.partitions.iter().find(|partition| partition.table == table).map(|partition| &partition.bound)
    }

    pub fn default_partition(&self) -> Option<Oid> {
        self.partitions.iter().find(|partition| partition.bound == PartitionBound::Default).map(|found| found.table)
    }
}
