//! Write plans: everything that writing to one table involves, resolved from its descriptor.
//!
//! A plan is plain data, which the context of a statement caches. `planning.rs` builds it, and the file of each step
//! interprets its own part.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use catalog::{Catalog, ColumnDescriptor, ColumnId, ForeignKeyDescriptor, Table, TriggerEvent, TriggerTiming};
use env::sync::Mutex;
use functions::Expr;
use functions::inverted::OperatorClass;
use keyspace::{Key, Span};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, SqlType};

use super::column_mask::ColumnMask;
use super::steps::{WriteStep, WriteSteps};
use crate::row_format::TableFormat;
use crate::vector_index::VectorFormat;

/// Positions in a write plan, and its expressions, refer to a table row.
pub(crate) struct WritePlan {
    pub table: Table,
    /// The number of visible columns. The hidden row id, if there is one, follows them.
    pub visible: usize,
    pub width: usize,
    /// Of each visible column.
    pub(super) types: Vec<SqlType>,
    pub(super) not_null: Vec<usize>,
    /// The columns of composite and enum types, and of arrays of them. A value can be older than its type's definition.
    pub(super) alterable: Vec<(usize, SqlType)>,
    /// The columns that have a modifier, or whose fields may have one.
    pub(super) with_modifiers: Vec<(usize, SqlType)>,
    /// In the order of their names, in which PostgreSQL checks them.
    pub checks: Vec<Check>,
    pub generated: Vec<(usize, Expr)>,
    /// A check or a generated column may wait, for example because it calls a user function.
    pub(super) may_wait: bool,
    /// The columns that a foreign key from or to the table may depend on.
    pub(super) key_columns: ColumnMask,
    /// `None` for a view or a partitioned table.
    pub(super) format: Option<Arc<TableFormat>>,
    /// In the order of the format's indexes.
    pub indexes: Vec<IndexPlan>,
    pub rewrite: Option<Box<RewritePlan>>,
    pub(super) triggers: Triggers,
    pub(super) partitioning: Option<Partitioning>,
    /// The partition key of the table, or of one below it, calls a user function.
    pub(super) routes_by_routine: bool,
    pub(super) parent: Option<ParentLink>,
    /// For each member of a hierarchy, the positions that the visible columns have in its row.
    pub(super) members: BTreeMap<Oid, Vec<usize>>,
    pub(super) steps: WriteSteps,
    /// Whether publications allow updates, and deletes.
    pub(super) replica_identity: [SqlResult<()>; 2],
    /// Resolved on first use, because that needs the formats of other tables.
    pub(super) foreign_keys: OnceLock<Vec<Arc<ForeignKey>>>,
    pub(super) declared_keys: OnceLock<Vec<Arc<ForeignKey>>>,
    pub(super) referencing_keys: OnceLock<Vec<Arc<ForeignKey>>>,
}

pub(crate) struct Check {
    pub name: String,
    /// Violated if false; NULL passes.
    pub condition: Expr,
    pub is_validated: bool,
    /// The position of the column, if this is its not-null constraint.
    pub not_null: Option<usize>,
}

/// The write plans that a statement has needed. It is cached with the statement's plan.
#[derive(Default)]
pub struct WritePlans(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// A write plan depends on other tables and on types, so it is valid for one catalog snapshot.
    catalog: Weak<Catalog>,
    /// By OID, and by whether the table is a hierarchy.
    plans: BTreeMap<(Oid, bool), Arc<WritePlan>>,
}

impl WritePlans {
    pub(super) fn with<T>(
        &self,
        catalog: &Arc<Catalog>,
        access: impl FnOnce(&mut BTreeMap<(Oid, bool), Arc<WritePlan>>) -> T,
    ) -> T {
        let mut cached = self.0.lock();
        if !std::ptr::eq(cached.catalog.as_ptr(), Arc::as_ptr(catalog)) {
            *cached = Cached { catalog: Arc::downgrade(catalog), plans: BTreeMap::new() };
        }
        access(&mut cached.plans)
    }
}

impl WritePlan {
    /// Fails if such a change is published, and a subscriber could not tell which row it concerns.
    #[inline]
    pub(super) fn check_replica_identity(&self, event: TriggerEvent) -> SqlResult<()> {
        match event {
            TriggerEvent::Update => self.replica_identity[0].clone(),
            TriggerEvent::Delete => self.replica_identity[1].clone(),
            TriggerEvent::Insert | TriggerEvent::Truncate => Ok(()),
        }
    }

    pub(super) fn stores_rows(&self) -> bool {
        self.format.is_some()
    }

    /// Whether the rows are stored in partitions, or in the members of a hierarchy.
    pub(super) fn routes_rows(&self) -> bool {
        self.partitioning.is_some() || !self.members.is_empty()
    }

    /// A trigger or function may run statements before a row is stored, and they must see the rows stored before it.
    pub(super) fn is_row_at_a_time(&self) -> bool {
        self.steps.has_any(WriteStep::NestedStatements)
    }

    /// Panics for a view or a partitioned table.
    pub fn format(&self) -> &Arc<TableFormat> {
        self.format.as_ref().expect("rows were routed to a table that stores them")
    }

    pub fn row_key(&self, row: &[Datum]) -> SqlResult<Key> {
        self.format().primary().key_of(row)
    }

    /// Whether queries can reach a row both through this index and through another.
    pub(super) fn must_agree_with_others(&self, index: usize) -> bool {
        self.indexes.len() > 1 && self.table.indexes[index].state == catalog::IndexState::Public
    }

    pub fn column(&self, position: usize) -> &ColumnDescriptor {
        self.table.row_columns().nth(position).expect("the position is within a table row")
    }
}

/// Whether the table, or a partition of it, has a BEFORE or INSTEAD OF row trigger for the event.
pub(super) fn has_before_row_trigger(catalog: &Catalog, table: &Table, event: TriggerEvent) -> bool {
    #[derive(PartialEq)]
    struct FiresBefore(TriggerEvent);
    catalog.any_partition(table, FiresBefore(event), |table| {
        table
            .triggers
            .iter()
            .any(|it| it.for_each_row && it.timing != TriggerTiming::After && it.events.contains(&event))
    })
}

/// The position of a column in a table row.
pub(super) fn position_of(table: &Table, column: ColumnId) -> SqlResult<usize> {
    table.row_columns().position(|it| it.id == column).ok_or_else(|| missing("column"))
}

pub(super) fn missing(what: &str) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, format!("a write refers to a {what} that does not exist"))
}

pub(crate) struct IndexPlan {
    pub(super) table: Arc<TableFormat>,
    /// The index's position in the table's descriptor and format.
    pub(super) number: usize,
    pub(super) steps: WriteSteps,
    /// The columns that its entries depend on, including the primary key.
    pub(super) columns: Vec<usize>,
    /// The same columns.
    pub(super) mask: ColumnMask,
    pub(super) predicate: Option<Expr>,
    pub(super) expressions: Vec<Expr>,
    /// The predicate or an expression may wait, for example because it calls a user function.
    pub(super) may_wait: bool,
    /// For an inverted index: how each key part is split into terms.
    pub(super) inverted: Vec<OperatorClass>,
    pub(super) vector: Option<Box<VectorFormat>>,
    /// Set for an exclusion constraint, and for a deferrable unique constraint, which is enforced like one.
    pub(super) exclusion: Option<Exclusion>,
}

pub(super) struct Exclusion {
    /// The operators other than `=`, over two index rows side by side. Two rows conflict if all of them hold.
    pub(super) conditions: Vec<Expr>,
    pub(super) scope: ExclusionScope,
}

/// The entries with which a row is compared, among those that agree with it in the `=` parts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ExclusionScope {
    /// All of them.
    Prefix,
    /// Those whose range touches its own. The first other key part is stored as [`types::range_keys`].
    Windows,
    /// Those whose bounding box touches its own. The first other key part is stored as [`types::spatial_keys`].
    Boxes,
    /// The two beside it, for `&&` in an index from before cluster version 8, which is ordered by lower bound. If any two
    /// ranges overlap, then two adjacent ones do, and one of these is unchecked. So this is enough if all unchecked rows
    /// are checked before any row is written again.
    Neighbours,
}

/// Converts the rows of a table for the storage that an online rewrite is filling.
pub(crate) struct RewritePlan {
    pub source: Arc<TableFormat>,
    pub target: Arc<WritePlan>,
    /// All keys of the new storage, including `links`.
    pub(super) span: Span,
    pub links: Span,
    /// One for each position in a row of `target`.
    pub(super) columns: Vec<ColumnSource>,
}

/// Positions and expressions refer to a row of the old storage.
pub(super) enum ColumnSource {
    Kept(usize),
    Computed {
        value: Expr,
        inputs: Vec<usize>,
    },
    /// A new hidden row id, because the table loses its primary key.
    RowId,
    /// A new column without a default, or a generated column, which is filled in later.
    Null,
}

/// The WHEN conditions of a table's triggers, in the order of the descriptors. They are over OLD followed by NEW.
pub(super) struct Triggers(pub Vec<Option<Expr>>);

/// Finds the partition of a partitioned table that a row belongs to.
pub(super) struct Partitioning {
    pub table: Table,
    pub key: Vec<Expr>,
    pub bounds: Arc<crate::partition_bounds::PartitionBounds>,
}

/// A partition's link to its partitioned table. The two have the same columns, but perhaps in another order.
pub(super) struct ParentLink {
    pub plan: Arc<WritePlan>,
    /// For each position in the partition's row, the position in the parent's row. Only one may have a hidden row id.
    pub positions: Vec<Option<usize>>,
    /// The two rows have the same layout.
    pub is_identity: bool,
}

pub struct ForeignKey {
    pub descriptor: ForeignKeyDescriptor,
    pub child: ChildColumns,
    pub(super) parent: Parents,
    /// If the key is [derived](catalog::TableDescriptor::is_derived_key), the one that references the partitioned table.
    pub(super) declared: Option<Arc<ForeignKey>>,
    /// The OID of the [`Catalog::original_key`], which the copies in all partitions of the child table share.
    pub(super) original: Oid,
    /// For each column, if its two types need one.
    pub(super) user_casts: Vec<Option<UserCast>>,
}

/// Converts the only column of a row between a referencing type and a referenced one. An error is raised when a value needs it.
pub(super) struct UserCast {
    pub to_parent: SqlResult<Expr>,
    pub to_child: SqlResult<Expr>,
}

/// The referencing columns.
pub struct ChildColumns {
    pub format: Arc<TableFormat>,
    /// Positions in a table row.
    pub columns: Vec<usize>,
    pub types: Vec<SqlType>,
}

/// The referenced columns. Their table may be partitioned.
pub(super) struct Parents {
    pub table: Table,
    pub ids: Vec<ColumnId>,
    /// The referenced index is of an earlier release, and tells equal rows or ranges apart. So must the foreign key.
    pub is_bytewise: bool,
    /// Positions in a table row.
    pub columns: Vec<usize>,
    pub types: Vec<SqlType>,
}
