//! Replaces every OID in a descriptor, for objects that are restored under new OIDs.
//!
//! The macros that declare the encoding also implement [`Remap`], so a new field is covered without further code.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{IndexId, TableId};
use types::stored::OidMap;
use types::{Oid, SqlType};

use crate::descriptor::*;

pub(crate) trait Remap {
    fn remap(&mut self, _map: OidMap<'_>) {}
}

impl StoredExpr {
    /// A copy in which `map` has replaced each OID.
    pub fn remapped(&self, map: OidMap<'_>) -> StoredExpr {
        let mut copy = self.clone();
        copy.remap(map);
        copy
    }
}

impl Descriptor {
    /// A copy in which `map` has replaced each OID: its own, those of its parts, and those that it refers to.
    pub fn remapped(&self, map: OidMap<'_>) -> Descriptor {
        let mut copy = self.clone();
        match &mut copy {
            Descriptor::Database(database) => database.remap(map),
            Descriptor::Schema(schema) => schema.remap(map),
            Descriptor::Relation(table) => table.remap(map),
            Descriptor::Role(role) => role.remap(map),
            Descriptor::Comment(comment) => comment.remap(map),
            Descriptor::Extension(extension) => extension.remap(map),
            Descriptor::Type(ty) => ty.remap(map),
            Descriptor::Routine(routine) => routine.remap(map),
            Descriptor::Operator(operator) => operator.remap(map),
            Descriptor::Cast(cast) => cast.remap(map),
            Descriptor::Collation(collation) => collation.remap(map),
            Descriptor::EventTrigger(trigger) => trigger.remap(map),
            Descriptor::TextSearch(object) => object.remap(map),
            Descriptor::Statistics(statistics) => statistics.remap(map),
            Descriptor::Publication(publication) => publication.remap(map),
            Descriptor::Subscription(subscription) => subscription.remap(map),
        }
        copy
    }
}

macro_rules! without_oids {
    ($($name:ty),*) => { $(impl Remap for $name {})* };
}

without_oids!(bool, i16, i32, i64, u32, u64, f32, String, Bytes, ColumnId, IndexId, TableId, Persistence, Privileges);

impl Remap for Oid {
    fn remap(&mut self, map: OidMap<'_>) {
        // The id of a database's collation is not the OID of an object.
        if !types::Collation::from_oid(*self).is_linguistic_default() {
            *self = map(*self);
        }
    }
}

impl Remap for SqlType {
    fn remap(&mut self, map: OidMap<'_>) {
        SqlType::remap(self, map);
    }
}

impl<T: Remap> Remap for Option<T> {
    fn remap(&mut self, map: OidMap<'_>) {
        self.iter_mut().for_each(|value| value.remap(map));
    }
}

impl<T: Remap> Remap for Vec<T> {
    fn remap(&mut self, map: OidMap<'_>) {
        self.iter_mut().for_each(|value| value.remap(map));
    }
}

impl<T: Remap + Clone> Remap for Arc<T> {
    fn remap(&mut self, map: OidMap<'_>) {
        Arc::make_mut(self).remap(map);
    }
}

impl<A: Remap, B: Remap> Remap for (A, B) {
    fn remap(&mut self, map: OidMap<'_>) {
        self.0.remap(map);
        self.1.remap(map);
    }
}

impl Remap for Acl {
    fn remap(&mut self, map: OidMap<'_>) {
        self.items.remap(map);
    }
}

impl Remap for PartitionList {
    fn remap(&mut self, map: OidMap<'_>) {
        *self = self.changed(|partition| partition.remap(map));
    }
}

impl Remap for RelationKind {
    fn remap(&mut self, map: OidMap<'_>) {
        match self {
            RelationKind::View { query } | RelationKind::MaterializedView { query, .. } => query.remap(map),
            RelationKind::Sequence(sequence) => sequence.remap(map),
            RelationKind::Partitioned(scheme) => scheme.remap(map),
            RelationKind::Table { .. }
            | RelationKind::Composite
            | RelationKind::Hierarchy { .. }
            | RelationKind::Virtual => {}
        }
    }
}

impl Remap for StoredExpr {
    fn remap(&mut self, map: OidMap<'_>) {
        if let Some(mut tree) = self.tree().cloned() {
            tree.remap(map);
            *self = StoredExpr::new(tree);
        }
    }
}

impl Remap for StoredQuery {
    fn remap(&mut self, map: OidMap<'_>) {
        self.references.remap(map);
        self.choices.remap(map);
        self.depends_on.remap(map);
        self.depends_on.sort_unstable();
    }
}
