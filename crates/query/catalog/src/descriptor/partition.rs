//! Declarative partitioning.
//!
//! In memory, a partitioned table has the bounds of all its partitions. Routing and pruning therefore need only that descriptor,
//! and attaching a partition invalidates the plans that use it.
//!
//! Each bound is stored in the row of its partition, so that a new one does not rewrite the others, and
//! [`Catalog::put_stored`](crate::Catalog::put_stored) links it to the parent. The parent's row is still written by each
//! change of its partitions. That row lists the partitions that were attached before cluster version 9.

use std::collections::BTreeSet;
use std::ops::Index;
use std::sync::{Arc, OnceLock};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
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
    pub partitions: PartitionList,
    /// How keys are compared with bounds, and hashed. It never changes, because it has placed the rows.
    pub key_format: KeyFormat,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Partition {
    pub table: Oid,
    pub bound: PartitionBound,
}

/// The bound that a partition stores in its own row.
#[derive(Clone, Debug, PartialEq)]
pub struct OwnBound {
    /// It is higher than those of the siblings that were attached earlier.
    pub ordinal: u64,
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
        let partitions = PartitionList::default();
        PartitionScheme { strategy, columns, expressions, partitions, key_format: KeyFormat::Untyped }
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

/// The partitions of a table, in the order in which they were attached. A copy shares what it does not change.
#[derive(Clone, Debug, Default)]
pub struct PartitionList {
    /// Those that the parent's row lists. They come first.
    listed: Arc<Vec<Partition>>,
    /// Those that have an [`OwnBound`], by its ordinal. While a version is loaded, two may have the same one.
    linked: OrdMap<(u64, Oid), Arc<Partition>>,
    /// The values of `linked`, collected by the first access by position.
    by_position: Arc<OnceLock<Vec<Arc<Partition>>>>,
}

impl PartitionList {
    pub fn len(&self) -> usize {
        self.listed.len() + self.linked.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.listed.iter().chain(self.linked.values().map(|partition| &**partition))
    }

    /// The partitions that the parent's row lists.
    pub fn listed(&self) -> &[Partition] {
        &self.listed
    }

    /// Adds a partition to the parent's row.
    pub fn list(&mut self, partition: Partition) {
        Arc::make_mut(&mut self.listed).push(partition);
    }

    pub fn unlist(&mut self, table: Oid) {
        Arc::make_mut(&mut self.listed).retain(|partition| partition.table != table);
    }

    /// The ordinal of a new partition.
    pub fn next_ordinal(&self) -> u64 {
        self.linked.get_max().map_or(0, |((ordinal, _), _)| ordinal + 1)
    }

    /// Adds a partition that stores its own bound.
    pub fn link(&mut self, table: Oid, own: &OwnBound) {
        self.linked.insert((own.ordinal, table), Arc::new(Partition { table, bound: own.bound.clone() }));
        self.by_position = Arc::default();
    }

    pub fn unlink(&mut self, table: Oid, own: &OwnBound) {
        self.linked.remove(&(own.ordinal, table));
        self.by_position = Arc::default();
    }

    /// Replaces the linked partitions by those of `other`.
    pub(crate) fn take_links(&mut self, other: &PartitionList) {
        (self.linked, self.by_position) = (other.linked.clone(), other.by_position.clone());
    }

    /// A copy in which `change` has been applied to each partition.
    pub(crate) fn changed(&self, mut change: impl FnMut(&mut Partition)) -> PartitionList {
        let mut changed = PartitionList { listed: self.listed.clone(), ..PartitionList::default() };
        Arc::make_mut(&mut changed.listed).iter_mut().for_each(&mut change);
        for ((ordinal, _), partition) in &self.linked {
            let mut partition = Partition::clone(partition);
            change(&mut partition);
            changed.linked.insert((*ordinal, partition.table), Arc::new(partition));
        }
        changed
    }

    /// True if every partition of `earlier` is still here, with the same bound.
    pub fn includes(&self, earlier: &PartitionList) -> bool {
        let known: BTreeSet<Oid> = earlier.listed.iter().map(|partition| partition.table).collect();
        self.listed.iter().filter(|partition| known.contains(&partition.table)).eq(earlier.listed.iter())
            && earlier.linked.diff(&self.linked).all(|item| matches!(item, DiffItem::Add(..)))
    }
}

impl PartialEq for PartitionList {
    fn eq(&self, other: &PartitionList) -> bool {
        self.listed == other.listed && self.linked == other.linked
    }
}

impl Index<usize> for PartitionList {
    type Output = Partition;

    fn index(&self, position: usize) -> &Partition {
        match position.checked_sub(self.listed.len()) {
            Some(linked) => &self.by_position.get_or_init(|| self.linked.values().cloned().collect())[linked],
            None => &self.listed[position],
        }
    }
}
