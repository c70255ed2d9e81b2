//! The cluster version that a descriptor needs.
//!
//! A reader skips fields that it does not know, so it would silently ignore a feature that it lacks. A relation therefore
//! records the cluster version that its features need, and a build that does not know that version refuses to use it.
//! The rest of the catalog stays usable.

use sqlstate::{SqlError, SqlResult};

use super::{
    ColumnDescriptor, Descriptor, IndexDescriptor, IndexMethod, ObjectId, Persistence, RelationKind, StoredExpr,
    TableDescriptor,
};
use crate::cluster_version::{V5, V6, V8};

/// The newest cluster version (`placement::version`) whose relations this build understands.
pub(crate) const SUPPORTED: u32 = V8;

/// A build that knows only earlier versions would take a sharded index for a plain one, and miss its rows.
pub const SHARDED_SINCE: u32 = 2;

/// The cluster version for routines, user types, triggers and the other objects that [`Descriptor::required_version`]
/// looks for.
const USER_OBJECTS_SINCE: u32 = 4;

impl Descriptor {
    /// The cluster version that must be active before the descriptor is written.
    pub fn required_version(&self) -> Option<u32> {
        match self {
            Descriptor::Relation(table) => table.required_version(),
            Descriptor::Extension(it) if matches!(&*it.name, "cube" | "earthdistance" | "intarray" | "ltree") => {
                Some(V8)
            }
            Descriptor::Type(ty) if ty.kind == super::TypeDefinition::Shell || ty.companions().is_some() => Some(V8),
            Descriptor::Type(_)
            | Descriptor::Routine(_)
            | Descriptor::Operator(_)
            | Descriptor::Cast(_)
            | Descriptor::Collation(_) => Some(USER_OBJECTS_SINCE),
            Descriptor::Publication(_) | Descriptor::Subscription(_) => Some(V6),
            Descriptor::Statistics(_) | Descriptor::EventTrigger(_) | Descriptor::TextSearch(_) => Some(V8),
            Descriptor::Extension(it) if it.owner.is_some() || !it.members.is_empty() || !it.requires.is_empty() => {
                Some(V8)
            }
            Descriptor::Role(role) if role.member_of.iter().any(|it| it.inherit.is_some() || it.forbids_set) => {
                Some(V8)
            }
            Descriptor::Database(_)
            | Descriptor::Schema(_)
            | Descriptor::Role(_)
            | Descriptor::Comment(_)
            | Descriptor::Extension(_) => None,
        }
    }
}

impl TableDescriptor {
    /// Fails with 0A000 if the relation needs a newer build.
    pub fn check_supported(&self) -> SqlResult<()> {
        let Some(version) = self.min_version.filter(|version| *version > SUPPORTED) else { return Ok(()) };
        let message = format!("relation \"{}\" requires cluster version {version}", self.name);
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("This node supports versions up to {SUPPORTED}."))
            .with_hint("Upgrade this node."))
    }

    /// Raises `min_version` to what the relation's features need.
    pub fn record_min_version(&mut self) {
        self.min_version = self.min_version.max(self.required_version());
    }

    fn required_version(&self) -> Option<u32> {
        if self.columns.iter().any(|column| column.was_timestamp || column.missing.is_some() && column.ty.is_enum()) {
            return Some(V8);
        }
        if self.indexes.iter().any(|index| !self.range_parts(index).is_empty()) {
            return Some(V8);
        }
        if self.had_children
            || self.rewrite.is_some()
            || !self.inherits.is_empty()
            || self.has_virtual_columns()
            || self.columns.iter().any(ColumnDescriptor::is_generated_from_table_oid)
            || self.indexes.iter().any(|index| index.without_overlaps)
            || self.partition_scheme().is_some() && self.indexes.iter().any(|index| !index.exclusion.is_empty())
            || self.checks.iter().any(|check| check.not_enforced || check.not_null)
            || self.foreign_keys.iter().any(|key| key.not_enforced || key.period)
            || self.calls_additions()
        {
            return Some(V8);
        }
        if self.is_incremental() || self.uses_added_type() || self.indexes.iter().any(|index| index.method.is_vector())
        {
            return Some(V8);
        }
        if self.row_security || !self.policies.is_empty() || self.is_security_barrier() || self.is_security_invoker() {
            return Some(V5);
        }
        let is_sharded = self.indexes.iter().any(|index| index.shards.is_some());
        self.needs_version_4().then_some(USER_OBJECTS_SINCE).or(is_sharded.then_some(SHARDED_SINCE))
    }

    /// Whether writing a row needs a function that PostgreSQL 16 to 18 added.
    fn calls_additions(&self) -> bool {
        let of_columns = self.columns.iter().flat_map(|column| column.default.iter().chain(&column.generated));
        let of_indexes = self.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
        let all = of_columns.chain(of_indexes).chain(self.checks.iter().map(|check| &check.condition));
        all.filter_map(StoredExpr::tree).any(|tree| tree.any(&mut |node| node.is_addition()))
    }

    fn uses_added_type(&self) -> bool {
        let of_columns = self.columns.iter().flat_map(|column| column.default.iter().chain(&column.generated));
        let of_indexes = self.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
        let stored = of_columns.chain(of_indexes).chain(self.checks.iter().map(|check| &check.condition));
        self.columns.iter().any(|column| column.ty.needs_version_8())
            || stored.filter_map(StoredExpr::tree).any(|tree| tree.any(&mut |node| node.ty().needs_version_8()))
    }

    fn needs_version_4(&self) -> bool {
        let of_kind = match &self.kind {
            RelationKind::MaterializedView { .. } | RelationKind::Partitioned(_) | RelationKind::Composite => true,
            RelationKind::View { query } => query.depends_on.iter().any(is_new_object) || self.check_option().is_some(),
            RelationKind::Table { .. }
            | RelationKind::Sequence(_)
            | RelationKind::Hierarchy { .. }
            | RelationKind::Virtual => false,
        };
        of_kind
            || matches!(self.persistence, Persistence::Temporary(_))
            || self.partition_of.is_some()
            || !self.triggers.is_empty()
            || self.foreign_keys_disabled
            || self.columns.iter().any(ColumnDescriptor::needs_version_4)
            || self.indexes.iter().any(IndexDescriptor::needs_version_4)
            || self.checks.iter().any(|check| uses_new_object(&check.condition))
            || self.foreign_keys.iter().any(|key| !key.delete_set_columns.is_empty())
    }
}

impl ColumnDescriptor {
    fn needs_version_4(&self) -> bool {
        self.generated.is_some()
            || self.domain.is_some()
            || !self.ty.capabilities().in_version_3
            || self.collation.and_then(ObjectId::of_collation).is_some()
            || self.default.as_ref().is_some_and(uses_new_object)
    }
}

impl IndexDescriptor {
    fn needs_version_4(&self) -> bool {
        !matches!(self.method, IndexMethod::BTree | IndexMethod::Hash)
            || !self.expressions.is_empty()
            || self.predicate.is_some()
            || self.nulls_not_distinct
            || self.deferrable
            || !self.exclusion.is_empty()
    }
}

fn uses_new_object(expr: &StoredExpr) -> bool {
    expr.objects().iter().any(is_new_object)
}

/// True for a kind of object that did not exist before version 4.
fn is_new_object(object: &ObjectId) -> bool {
    matches!(object, ObjectId::Type(_) | ObjectId::Routine(_) | ObjectId::Operator(_) | ObjectId::Collation(_))
        && !matches!(object.extension(), Some("pgcrypto" | "uuid-ossp"))
}
