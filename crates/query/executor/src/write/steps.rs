//! The steps of the write pipeline that a table or a statement needs, and those that each fast path copes with.
//!
//! The descriptors are destructured without `..`, so a new field does not compile until it is classified here. A fast path
//! lists the steps that it accepts, so a new step sends its writes through the whole pipeline.

use std::ops::{BitOr, Sub};

use catalog::{
    Catalog, ColumnDescriptor, ColumnId, ForeignKeyDescriptor, IndexDescriptor, PublishedAction, RelationKind, Table,
    TableDescriptor, TriggerDescriptor, TriggerTiming,
};
use env::FastPath;
use functions::resolve::Resolver;
use planner::plan::expression::may_run_statements;
use planner::plan::write::{Operation, inverted_classes};
use planner::plan::{Modify, Plan};
use types::BuiltIn;
use types::casts::CastContext;

#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteStep {
    /// The relation stores no rows. They go to a partition, or to an INSTEAD OF trigger.
    Routing,
    /// The table is a partition, whose bounds new rows must satisfy.
    Bounds,
    /// User code may run statements between two rows, so they are stored one at a time.
    NestedStatements,
    Triggers,
    /// Changed rows may have to be queued for a trigger or its transition tables.
    AfterTriggers,
    Generated,
    NotNull,
    Checks,
    PrimaryKey,
    /// Entries of secondary indexes.
    Entries,
    /// Entries that depend on an expression or a predicate, or that are the terms of an inverted index.
    ComputedEntries,
    /// Entries of secondary indexes whose keys are locked when they are claimed or freed.
    UniqueEntries,
    /// Entries that may need a pointer in the directory of their index.
    Directory,
    /// An exclusion constraint, or a deferrable unique constraint.
    Exclusion,
    /// The table's own foreign keys.
    References,
    /// The check of one of those may be deferred, or may call a user function.
    IndirectReferences,
    /// The foreign keys that reference the table.
    Referenced,
    /// A publication forbids updates, for want of a replica identity.
    RefusedUpdates,
    /// A publication includes the table, so deletes and changes of the primary key may need change notes.
    Published,
    /// An online rewrite is filling a second storage, which must get each change too.
    Rewrite,
    Policies,
    ViewChecks,
    OnConflict,
    Returning,
}

/// A set of steps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteSteps(u32);

impl WriteSteps {
    /// Whether a write that needs these steps may take the path.
    #[inline]
    pub fn permit(self, path: FastPath, operation: &Operation) -> bool {
        use WriteStep::{
            Bounds, Checks, ComputedEntries, Directory, Entries, Generated, IndirectReferences, NotNull, Policies,
            PrimaryKey, Published, Referenced, References, RefusedUpdates, Returning, UniqueEntries,
        };
        let storage = NotNull | PrimaryKey | Entries | RefusedUpdates;
        let references = References | IndirectReferences;
        // A path accepts the steps that it runs or leaves in place, and those that its kind of write never reaches.
        let accepted = match (path, operation) {
            (FastPath::UnreadValue, _) => {
                storage
                    | UniqueEntries
                    | ComputedEntries
                    | Directory
                    | Generated
                    | Checks
                    | references
                    | Referenced
                    | Returning
            }
            (FastPath::DirectWrite, Operation::Insert(_) | Operation::Load) => {
                storage | UniqueEntries | Referenced | Published
            }
            (FastPath::DirectWrite, Operation::Delete) => {
                storage | UniqueEntries | Directory | Bounds | Generated | Checks | references
            }
            (FastPath::DirectWrite, Operation::BuildIndex(_)) => Entries | UniqueEntries,
            (FastPath::CheckAtCommit | FastPath::SharedRequest, _) => {
                storage
                    | UniqueEntries
                    | ComputedEntries
                    | Directory
                    | References
                    | Referenced
                    | Bounds
                    | Generated
                    | Checks
                    | Policies
                    | Returning
                    | Published
            }
            _ => unreachable!("{path:?} skips no step of this operation"),
        };
        (self - accepted).0 == 0
    }

    #[inline]
    pub fn has_any(self, steps: impl Into<WriteSteps>) -> bool {
        self.0 & steps.into().0 != 0
    }

    pub fn of_table(catalog: &Catalog, table: &Table) -> WriteSteps {
        let TableDescriptor {
            kind,
            columns,
            indexes,
            checks,
            foreign_keys,
            referenced_by,
            triggers,
            partition_of,
            rewrite,
            // These matter together with the catalog's publications.
            replica_identity: _,
            replica_index: _,
            // The foreign key steps look at this themselves.
            foreign_keys_disabled: _,
            // The binder enforces these, or makes checks of the `Modify` node from them.
            min_version: _,
            colocate_with: _,
            tenancy: _,
            options: _,
            owner: _,
            acl: _,
            column_acls: _,
            row_security: _,
            force_row_security: _,
            policies: _,
            // These do not affect how a row is written.
            oid: _,
            database: _,
            schema: _,
            name: _,
            persistence: _,
            next_column: _,
            next_index: _,
            constraint_epoch: _,
            truncations: _,
            row_type_acl: _,
            own_bound: _,
            inherits: _,
            children: _,
            had_children: _,
            newer_constraints: _,
        } = &**table;
        let of_kind = match kind {
            RelationKind::Table { storage: _ }
            | RelationKind::MaterializedView { storage: _, query: _, populated: _ } => WriteSteps::default(),
            RelationKind::Partitioned(_)
            | RelationKind::View { query: _ }
            | RelationKind::Sequence(_)
            | RelationKind::Composite
            | RelationKind::Hierarchy { .. }
            | RelationKind::Virtual => WriteStep::Routing.into(),
        };
        let is_published = catalog.publications(table.database).iter().any(|it| catalog.published(it, table).is_some());
        let own = of_kind
            | WriteStep::Published.when(is_published && table.stores_rows())
            | WriteStep::Bounds.when(partition_of.is_some())
            | WriteStep::Rewrite.when(rewrite.is_some() && table.stores_rows())
            | WriteStep::Checks.when(!checks.is_empty())
            | WriteStep::References.when(!foreign_keys.is_empty())
            | WriteStep::IndirectReferences.when(foreign_keys.iter().any(|key| !is_direct(catalog, table, key)))
            | WriteStep::Referenced.when(!referenced_by.is_empty())
            | WriteStep::RefusedUpdates.when(catalog.check_replica_identity(table, PublishedAction::Update).is_err());
        let parts = indexes.iter().map(|index| WriteSteps::of_index(table, index));
        parts
            .chain(columns.iter().map(WriteSteps::of_column))
            .chain(triggers.iter().map(WriteSteps::of_trigger))
            .fold(own, WriteSteps::bitor)
    }

    fn of_column(column: &ColumnDescriptor) -> WriteSteps {
        let ColumnDescriptor {
            not_null,
            generated,
            hidden,
            dropped,
            // The binder makes these part of the expression that computes the value.
            domain: _,
            default: _,
            identity: _,
            // These shape the table's format, which all paths share.
            id: _,
            ty: _,
            collation: _,
            missing: _,
            // These do not affect how a row is written.
            attnum: _,
            name: _,
            statistics_target: _,
            dimensions: _,
            hints: _,
            was_timestamp: _,
            drop_version: _,
            former_types: _,
            inherited: _,
            // The step of generated columns keeps it NULL.
            is_virtual: _,
        } = column;
        let is_visible = !hidden && !dropped;
        WriteStep::NotNull.when(is_visible && *not_null) | WriteStep::Generated.when(is_visible && generated.is_some())
    }

    pub fn of_index(table: &TableDescriptor, index: &IndexDescriptor) -> WriteSteps {
        let IndexDescriptor {
            id,
            unique,
            deferrable,
            exclusion,
            expressions,
            predicate,
            buckets,
            // These decide whether the index is inverted.
            method: _,
            columns: _,
            // An index is maintained in every state. The steps of unique entries and exclusion look at these themselves.
            state: _,
            initially_deferred: _,
            without_overlaps: _,
            // These shape the index's format, which all paths share.
            nulls_not_distinct: _,
            include: _,
            shards: _,
            is_grouped: _,
            key_format: _,
            // These do not affect how a row is written.
            oid: _,
            name: _,
            primary: _,
            constraint: _,
            options: _,
            parent: _,
            statistics_targets: _,
            clustered: _,
            marked_invalid: _,
            marked_unready: _,
            collation_version: _,
        } = index;
        if table.primary().is_some_and(|primary| primary.id == *id) {
            return WriteStep::PrimaryKey.into();
        }
        let is_computed = !expressions.is_empty() || predicate.is_some() || !inverted_classes(table, index).is_empty();
        WriteStep::Entries
            | WriteStep::ComputedEntries.when(is_computed)
            | WriteStep::Directory.when(buckets.is_some_and(|buckets| buckets.has_directory))
            | WriteStep::UniqueEntries.when(*unique && !deferrable)
            | WriteStep::Exclusion.when(*unique && *deferrable || !exclusion.is_empty())
    }

    /// Every trigger counts, whatever its events and conditions.
    pub fn of_trigger(trigger: &TriggerDescriptor) -> WriteSteps {
        let is_after = trigger.timing == TriggerTiming::After;
        WriteStep::Triggers
            | WriteStep::AfterTriggers.when(is_after)
            | WriteStep::NestedStatements.when(trigger.for_each_row && !is_after)
    }

    /// The steps of a statement, given those of its table.
    pub fn for_statement(self, node: &Modify) -> WriteSteps {
        let Modify { operation, view_checks, policy_checks, returning, table: _, input: _, location: _, input_role: _ } =
            node;
        let mut steps = self
            | WriteStep::ViewChecks.when(!view_checks.is_empty())
            | WriteStep::Policies.when(!policy_checks.is_empty())
            | WriteStep::Returning.when(!returning.is_empty());
        node.exprs(&mut |expr| steps = steps | WriteStep::NestedStatements.when(may_run_statements(expr)));
        let mut subplans = node.inputs().skip(1);
        steps = steps | WriteStep::NestedStatements.when(subplans.any(Plan::may_run_statements));
        match operation {
            Operation::Insert(Some(_)) => steps | WriteStep::OnConflict,
            Operation::Insert(None) | Operation::Update(_) | Operation::Delete | Operation::Merge(_) => steps,
            Operation::Load => {
                let triggers = WriteStep::Triggers | WriteStep::AfterTriggers | WriteStep::NestedStatements;
                steps - (triggers | WriteStep::References | WriteStep::IndirectReferences | WriteStep::Referenced)
            }
            Operation::BuildIndex(id) => {
                node.table.index(*id).map_or(steps, |it| WriteSteps::of_index(&node.table, it))
            }
        }
    }
}

/// True if the statement checks the key, by looking up values of the same or a built-in type in one table.
fn is_direct(catalog: &Catalog, table: &Table, key: &ForeignKeyDescriptor) -> bool {
    let Some(parent) = catalog.table(key.target).filter(|parent| parent.stores_rows()) else { return false };
    let needs_no_cast = |(own, referenced): (&ColumnId, &ColumnId)| {
        let types = table.column(*own).zip(parent.column(*referenced)).map(|(own, referenced)| (own.ty, referenced.ty));
        types.is_some_and(|(from, to)| {
            from.oid == to.oid || Resolver::new(&BuiltIn).can_coerce(from.oid, to.oid, CastContext::Implicit)
        })
    };
    !key.deferrable && key.columns.iter().zip(&key.target_columns).all(needs_no_cast)
}

impl WriteStep {
    pub fn when(self, is_needed: bool) -> WriteSteps {
        WriteSteps(u32::from(is_needed) << self as u32)
    }
}

impl From<WriteStep> for WriteSteps {
    fn from(step: WriteStep) -> WriteSteps {
        step.when(true)
    }
}

impl<T: Into<WriteSteps>> BitOr<T> for WriteSteps {
    type Output = WriteSteps;

    fn bitor(self, other: T) -> WriteSteps {
        WriteSteps(self.0 | other.into().0)
    }
}

impl<T: Into<WriteSteps>> BitOr<T> for WriteStep {
    type Output = WriteSteps;

    fn bitor(self, other: T) -> WriteSteps {
        WriteSteps::from(self) | other
    }
}

impl Sub for WriteSteps {
    type Output = WriteSteps;

    fn sub(self, other: WriteSteps) -> WriteSteps {
        WriteSteps(self.0 & !other.0)
    }
}
