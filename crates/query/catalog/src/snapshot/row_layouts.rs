//! Finds the descriptors that do not fit together in a catalog that mixes two versions.
//!
//! Partitions and children have the columns of their parents, stored expressions select the fields of a row type by position,
//! and stored values have the types of those fields. Such descriptors change in one transaction, and are valid only together.

use super::Catalog;
use super::edges::edges_of;
use crate::descriptor::{Descriptor, DescriptorId, DescriptorKind, ObjectId, RelationKind, Table, TableDescriptor};

impl TableDescriptor {
    /// True if two versions of a relation have the same columns, by name and by type.
    pub fn has_same_fields(&self, other: &TableDescriptor) -> bool {
        let [own, others] = [self, other].map(|table| table.visible_columns().map(|it| (it.id, &it.name, it.ty)));
        own.eq(others)
    }
}

impl Catalog {
    /// The descriptors that this catalog has from `now`, and that do not fit one that it has from `then`.
    pub(super) fn newer_misfits(&self, then: &Catalog, now: &Catalog) -> Vec<DescriptorId> {
        let users = self.mismatches(now, then).into_iter().map(|(user, _)| user);
        users.chain(self.mismatches(then, now).into_iter().map(|(_, relation)| relation)).collect()
    }

    /// Each descriptor that comes from `source` rather than `other`, with each relation in which it expects other fields.
    fn mismatches(&self, source: &Catalog, other: &Catalog) -> Vec<(DescriptorId, DescriptorId)> {
        let mut found = Vec::new();
        for (id, entry) in source.differences_from(other) {
            if self.entry(*id).is_none_or(|shown| shown.committed != entry.committed) {
                continue;
            }
            for expected in source.layouts_used_by(&entry.descriptor) {
                if self.table(expected.oid).is_some_and(|shown| !shown.has_same_fields(expected)) {
                    found.push((*id, (DescriptorKind::Relation, expected.oid)));
                }
            }
        }
        found
    }

    /// The relations on whose fields a descriptor relies.
    fn layouts_used_by(&self, descriptor: &Descriptor) -> Vec<&Table> {
        let mut used: Vec<&Table> = Vec::new();
        for edge in edges_of(descriptor) {
            if let ObjectId::Relation(oid) = edge.referenced {
                used.extend(self.table(oid));
            }
        }
        if let Descriptor::Relation(table) = descriptor {
            // A view is bound to its tables whenever it is read.
            if table.query().is_some() {
                used.retain(|it| it.kind == RelationKind::Composite);
            }
            used.extend(self.child_tables(table));
            used.extend(self.types_stored_in(table).into_iter().filter_map(|(_, oid)| self.table(oid)));
        }
        used
    }
}
