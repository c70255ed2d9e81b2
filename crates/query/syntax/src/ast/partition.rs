//! Declarative partitioning.

use super::{At, ColumnConstraint, Expr, IndexElement, Name, ObjectName};

/// `PARTITION BY strategy (keys)`
#[derive(Clone, Debug)]
pub struct PartitionBy {
    pub strategy: PartitionStrategy,
    /// The keys have no direction or null ordering.
    pub keys: Vec<IndexElement>,
    pub at: At,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

/// `PARTITION OF parent [(…)] bound`. Table constraints in the parentheses are elements of the table.
#[derive(Clone, Debug)]
pub struct PartitionOf {
    pub parent: ObjectName,
    pub columns: Vec<PartitionColumn>,
    pub bound: PartitionBound,
}

/// Constraints that a partition adds to an inherited column.
#[derive(Clone, Debug)]
pub struct PartitionColumn {
    pub name: Name,
    pub constraints: Vec<ColumnConstraint>,
}

#[derive(Clone, Debug)]
pub struct PartitionBound {
    pub kind: PartitionBoundKind,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum PartitionBoundKind {
    Default,
    List(Vec<Expr>),
    Range { from: Vec<RangeBound>, to: Vec<RangeBound> },
    Hash { modulus: i32, remainder: i32 },
}

#[derive(Clone, Debug)]
pub enum RangeBound {
    MinValue(At),
    Value(Expr),
    MaxValue(At),
}
