//! A set of descriptors with its indexes, as persistent maps: a copy costs nothing, and a change costs O(log n).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use keyspace::Timestamp;
use smallvec::SmallVec;
use types::{Collation, Oid, UserType};

use super::derived::DerivedValues;
use super::edges::edges_of;
use super::index::{Index, replace_members};
use super::size::Size;
use crate::descriptor::{Dependency, Descriptor, DescriptorId, NameClass, NameEntry, ObjectId};

/// The objects that have one name: overloads, or at most one object in the other name classes.
pub(super) type Oids = SmallVec<[Oid; 2]>;

#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The commit timestamp of the descriptor's row; zero if it is not committed.
    pub committed: Timestamp,
    pub descriptor: Descriptor,
    /// The type that the descriptor defines, computed on first use.
    pub defined_type: Arc<OnceLock<Arc<UserType>>>,
    /// The default collation of a database, computed on first use.
    pub collation: OnceLock<Collation>,
    pub derived: Arc<DerivedValues>,
}

impl Entry {
    pub fn new(committed: Timestamp, descriptor: Descriptor) -> Entry {
        Entry {
            committed,
            descriptor,
            defined_type: Arc::default(),
            collation: OnceLock::new(),
            derived: Arc::default(),
        }
    }
}

/// Equal entries are the same version of one object.
impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.committed == other.committed && self.descriptor.is_same(&other.descriptor)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Objects {
    /// Identifies the contents within this process: every change assigns a new one.
    generation: u64,
    pub descriptors: OrdMap<DescriptorId, Entry>,
    /// By name class and parent, then by name.
    pub names: OrdMap<(NameClass, Oid), OrdMap<String, Oids>>,
    /// Indexes, constraints, triggers, policies and the members of publications by their own OIDs.
    pub parts: OrdMap<Oid, ObjectId>,
    /// Sorted by the referenced object, so that its dependents are adjacent.
    pub dependencies: OrdSet<Dependency>,
    pub index: Index,
    /// The sizes of the descriptors, and the sum of the permanent ones. Only the code that reads or writes them sets these.
    pub sizes: OrdMap<DescriptorId, Arc<Size>>,
    pub total_bytes: usize,
}

impl Objects {
    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub fn named(&self, class: NameClass, parent: Oid, name: &str) -> &[Oid] {
        self.names.get(&(class, parent)).and_then(|names| names.get(name)).map_or(&[], |oids| oids)
    }

    /// All objects of a class in a parent, sorted by name.
    pub fn children(&self, class: NameClass, parent: Oid) -> Vec<Oid> {
        self.names.get(&(class, parent)).into_iter().flat_map(OrdMap::values).flatten().copied().collect()
    }

    pub fn schema_count(&self, database: Oid) -> usize {
        self.names.get(&(NameClass::Schema, database)).map_or(0, OrdMap::len)
    }

    /// Inserts a descriptor or replaces the one with its id. Descriptors can be inserted in any order.
    pub fn insert(&mut self, entry: Entry) {
        let new = entry.descriptor.clone();
        let old = self.descriptors.insert(new.id(), entry);
        self.update_indexes(old.as_ref().map(|old| &old.descriptor), Some(&new));
    }

    pub fn remove(&mut self, id: DescriptorId) {
        let old = self.descriptors.remove(&id);
        self.update_indexes(old.as_ref().map(|old| &old.descriptor), None);
    }

    fn update_indexes(&mut self, old: Option<&Descriptor>, new: Option<&Descriptor>) {
        static NEXT_GENERATION: AtomicU64 = AtomicU64::new(1);
        self.generation = NEXT_GENERATION.fetch_add(1, Ordering::Relaxed);
        // Even a name that stays is entered again, because the last object with a name wins it.
        for name in old.into_iter().flat_map(Descriptor::names) {
            self.remove_name(&name);
        }
        for NameEntry { class, parent, name, oid } in new.into_iter().flat_map(Descriptor::names) {
            self.names.entry((class, parent)).or_default().entry(name).or_default().push(oid);
        }
        for part in old.into_iter().flat_map(parts_of) {
            self.parts.remove(&part.oid());
        }
        self.parts.extend(new.into_iter().flat_map(parts_of).map(|part| (part.oid(), part)));
        replace_members(&mut self.dependencies, [old, new].map(|it| it.map(edges_of).unwrap_or_default()));
        self.index.replace(old, new);
    }

    fn remove_name(&mut self, entry: &NameEntry) {
        let Some(names) = self.names.get_mut(&(entry.class, entry.parent)) else { return };
        let Some(oids) = names.get_mut(&entry.name) else { return };
        oids.retain(|oid| *oid != entry.oid);
        if oids.is_empty() {
            names.remove(&entry.name);
        }
        if names.is_empty() {
            self.names.remove(&(entry.class, entry.parent));
        }
    }
}

fn parts_of(descriptor: &Descriptor) -> Vec<ObjectId> {
    match descriptor {
        Descriptor::Relation(relation) => {
            let table = relation.oid;
            let indexes = relation.named_indexes().map(|index| ObjectId::Index { table, index: index.oid });
            let constraints = relation.constraint_oids().map(|constraint| ObjectId::Constraint { table, constraint });
            let triggers = relation.triggers.iter().map(|trigger| ObjectId::Trigger { table, trigger: trigger.oid });
            let policies = relation.policies.iter().map(|policy| ObjectId::Policy { table, policy: policy.oid });
            indexes.chain(constraints).chain(triggers).chain(policies).collect()
        }
        Descriptor::Type(ty) => {
            let checks = ty.domain().into_iter().flat_map(|domain| &domain.checks);
            checks.map(|check| ObjectId::DomainConstraint { domain: ty.oid, constraint: check.oid }).collect()
        }
        Descriptor::Publication(publication) => {
            let part = |member| ObjectId::PublicationMember { publication: publication.oid, member };
            publication.members().map(part).collect()
        }
        _ => Vec::new(),
    }
}
