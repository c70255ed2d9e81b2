//! The layers above the committed catalog: a transaction's own changes, and a session's temporary objects.

use imbl::OrdMap;
use keyspace::Timestamp;
use types::Oid;

use super::diff::changed_keys;
use super::{Catalog, Later};
use crate::descriptor::{
    Descriptor, DescriptorId, DescriptorKind, DescriptorVariant, ObjectId, RoutineDescriptor, Table, TableDescriptor,
};

impl Catalog {
    /// Adds or replaces a descriptor on behalf of the transaction.
    pub fn put_own(&mut self, descriptor: Descriptor) {
        if !self.is_temporary(&descriptor) {
            self.own.insert(descriptor.id(), Some(descriptor.clone()));
        } else {
            if let Descriptor::Schema(schema) = &descriptor {
                self.temporary_schema = Some(schema.oid);
            }
            self.temporary.insert(descriptor.id(), descriptor.clone());
        }
        self.put(Timestamp::ZERO, descriptor);
    }

    /// Drops a descriptor on behalf of the transaction.
    pub fn remove_own(&mut self, kind: DescriptorKind, oid: Oid) {
        if self.temporary.remove(&(kind, oid)).is_none() {
            self.own.insert((kind, oid), None);
        }
        self.temporary_schema.take_if(|schema| (kind, oid) == (DescriptorKind::Schema, *schema));
        self.remove(kind, oid);
    }

    /// True if the transaction has changed a permanent object.
    pub fn has_own_changes(&self) -> bool {
        !self.own.is_empty()
    }

    /// The descriptors, temporary ones included, that the transaction has created, changed or dropped since it held `earlier`.
    pub fn changed_since(&self, earlier: &Catalog) -> Vec<DescriptorId> {
        let own = changed_keys(&earlier.own, &self.own).filter(|id| self.own.contains_key(id));
        own.chain(changed_keys(&earlier.temporary, &self.temporary)).collect()
    }

    /// The relations among [`Catalog::changed_since`] that still exist.
    pub fn relations_changed_since(&self, earlier: &Catalog) -> Vec<&Table> {
        let relations = self.changed_since(earlier).into_iter().filter(|(kind, _)| *kind == DescriptorKind::Relation);
        relations.filter_map(|(_, oid)| self.table(oid)).collect()
    }

    /// The permanent relations that the transaction has created or changed.
    pub(super) fn changed_relations(&self) -> impl Iterator<Item = &Table> {
        self.own.values().flatten().filter_map(TableDescriptor::of)
    }

    /// Applies the temporary objects and the transaction's changes to another committed catalog. The transaction's locks
    /// guarantee that no other transaction has changed the same descriptors.
    pub fn rebase(&self, base: &Catalog) -> Catalog {
        assert!(base.own.is_empty(), "a base is a committed catalog");
        let last_shown = self.last_shown.clone().filter(|last| last.to_ddl.version == base.version);
        let mut catalog = self.replayed_on(last_shown.as_ref().map_or(base, |last| &last.to_ddl));
        catalog.last_shown = last_shown;
        catalog
    }

    /// `earlier` with the temporary objects and the transaction's changes that it lacks.
    pub(super) fn replayed_on(&self, earlier: &Catalog) -> Catalog {
        let (own, temporary) = (self.own.clone(), self.temporary.clone());
        let mut catalog = Catalog { own, temporary, temporary_schema: self.temporary_schema, ..earlier.clone() };
        for id in self.changed_since(earlier) {
            match self.temporary.get(&id).or_else(|| self.own.get(&id)?.as_ref()) {
                Some(descriptor) => catalog.put(Timestamp::ZERO, descriptor.clone()),
                None => catalog.remove(id.0, id.1),
            }
            catalog.share_size(id, self);
        }
        catalog
    }

    // ---- temporary objects ----

    /// The session's temporary schema, once it has created one.
    pub fn temporary_schema(&self) -> Option<Oid> {
        self.temporary_schema
    }

    /// True if the descriptor belongs to the session alone. It must be neither locked nor written.
    pub fn is_temporary(&self, descriptor: &Descriptor) -> bool {
        let is_known = |id: DescriptorId| self.temporary.contains_key(&id);
        match descriptor {
            Descriptor::Schema(schema) => schema.is_temporary(),
            Descriptor::Comment(comment) => {
                is_known(descriptor.id()) || self.object(comment.object).map(ObjectId::descriptor).is_some_and(is_known)
            }
            Descriptor::Statistics(it)
                if is_known(descriptor.id()) || is_known((DescriptorKind::Relation, it.table)) =>
            {
                true
            }
            // No other session could resolve its signature.
            Descriptor::Routine(routine) if self.has_temporary_signature(routine) => true,
            other => other.schema().is_some() && other.schema() == self.temporary_schema,
        }
    }

    fn has_temporary_signature(&self, routine: &RoutineDescriptor) -> bool {
        let mut types = routine.parameters.iter().map(|parameter| parameter.ty).chain([routine.result]);
        let is_temporary = |ty| {
            self.type_identity(routine.database, ty).is_some_and(|(schema, _)| Some(schema) == self.temporary_schema)
        };
        self.temporary.contains_key(&(DescriptorKind::Routine, routine.oid))
            || self.temporary_schema.is_some() && types.any(is_temporary)
    }

    pub fn has_temporary_objects(&self) -> bool {
        !self.temporary.is_empty()
    }

    /// True if `before` has the same temporary objects.
    pub fn has_temporary_objects_of(&self, before: &Catalog) -> bool {
        before.temporary == self.temporary
    }

    /// The session's temporary tables, views and sequences.
    pub fn temporary_relations(&self) -> impl Iterator<Item = &Table> {
        self.temporary.values().filter_map(TableDescriptor::of)
    }

    /// What a session keeps of this catalog once its transaction has committed, so that its temporary objects live on. No
    /// committed catalog has the result's version, so the next statement rebases it.
    pub fn after_commit(&self) -> Catalog {
        Catalog {
            version: Timestamp::MAX,
            own: OrdMap::new(),
            later: Later::default(),
            last_shown: None,
            ..self.clone()
        }
    }
}
