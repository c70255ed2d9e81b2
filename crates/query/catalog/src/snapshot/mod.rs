//! The decoded catalog at one version.
//!
//! A [`Catalog`] does not change once it is shared. It has up to three layers: the committed descriptors, the temporary
//! objects of one session, and the uncommitted changes of one transaction. All are persistent structures, so a copy is
//! cheap and shares what it does not change.

mod builtin_calls;
mod changes;
mod colocation;
mod counts;
mod current_privileges;
mod definitions;
mod dependencies;
mod derived;
mod diff;
mod edges;
mod index;
mod inheritance;
mod json_casts;
mod key_limits;
mod later;
mod listings;
mod lookup;
mod marks;
mod newer_constraints;
mod newer_definitions;
mod not_null;
mod objects;
mod past_access;
mod principal;
mod protection;
mod publications;
mod reads;
mod requirement;
mod role_uses;
mod row_layouts;
mod row_tracer;
mod search_path;
mod size;
mod statistics;
mod stored;
#[cfg(test)]
mod tests;
mod text_search;

use std::sync::{Arc, LazyLock};

use imbl::{OrdMap, OrdSet};
use keyspace::Timestamp;
use parking_lot::Mutex;
use types::Oid;

pub use self::colocation::{ColocationGroup, LeadingColumn, ValueEncoding};
pub use self::definitions::CatalogDefinitions;
pub use self::diff::DescriptorSet;
pub use self::index::NameMatch;
pub use self::json_casts::converts_to_json;
pub use self::key_limits::KeyLimits;
use self::later::Later;
pub use self::lookup::Named;
pub use self::marks::Mark;
pub use self::not_null::NotNull;
use self::objects::{Entry, Objects};
pub use self::principal::Principal;
pub use self::protection::Protection;
pub use self::publications::Published;
pub use self::reads::CatalogReads;
use self::reads::Lookups;
pub use self::requirement::{RequiredColumns, Requirement};
pub use self::role_uses::RoleUse;
pub use self::row_tracer::RowTracer;
pub use self::search_path::SearchPath;
pub use self::size::{check_job_count, check_other_nodes};
use crate::builtin;
use crate::descriptor::{Descriptor, DescriptorId, DescriptorKind, DescriptorVariant, NameClass};

/// Lookups by OID and name also find these. Listings do not.
static BUILT_IN: LazyLock<Objects> = LazyLock::new(|| {
    interrupt::uninterrupted(|| {
        let mut objects = Objects::default();
        builtin::descriptors()
            .iter()
            .for_each(|descriptor| objects.insert(Entry::new(Timestamp::ZERO, descriptor.clone())));
        objects
    })
});

#[derive(Clone, Debug, Default)]
pub struct Catalog {
    version: Timestamp,
    /// All layers, merged.
    objects: Arc<Objects>,
    /// The transaction's uncommitted changes to permanent objects; `None` is a dropped one.
    own: OrdMap<DescriptorId, Option<Descriptor>>,
    /// The session's temporary schema and the objects in it.
    temporary: OrdMap<DescriptorId, Descriptor>,
    temporary_schema: Option<Oid>,
    later: Later<Catalog>,
    last_shown: Option<Arc<Shown>>,
    recorder: Option<Arc<Mutex<Lookups>>>,
    row_tracer: Option<&'static dyn RowTracer>,
}

/// An earlier state of the transaction's changes, as its DDL and its queries see it. While no other transaction changes the
/// catalog, `Catalog::rebase` and `Catalog::shown_at` continue from here, and apply only the changes since.
#[derive(Debug)]
struct Shown {
    to_ddl: Catalog,
    to_queries: Catalog,
    /// The tables that have got a partition with rows of the snapshot.
    extended: OrdSet<Oid>,
}

impl Catalog {
    /// The commit timestamp of the last change, if the catalog has only committed descriptors of that version. It is `None`
    /// for a catalog that is private to a session or transaction.
    pub fn version(&self) -> Option<Timestamp> {
        (self.own.is_empty() && self.later.definitions.is_empty() && self.temporary.is_empty()).then_some(self.version)
    }

    /// The commit timestamp of the last committed change.
    pub fn base(&self) -> Timestamp {
        self.version
    }

    pub fn set_base(&mut self, version: Timestamp) {
        self.version = version;
    }

    /// A descriptor with the commit timestamp of its row.
    pub fn get(&self, kind: DescriptorKind, oid: Oid) -> Option<(Timestamp, Descriptor)> {
        self.entry((kind, oid)).map(|entry| (entry.committed, entry.descriptor.clone()))
    }

    /// Inserts a committed descriptor, or replaces the one with its OID.
    pub fn put(&mut self, committed: Timestamp, descriptor: Descriptor) {
        Arc::make_mut(&mut self.objects).insert(Entry::new(committed, descriptor));
    }

    /// Removes a committed descriptor, if it exists.
    pub fn remove(&mut self, kind: DescriptorKind, oid: Oid) {
        Arc::make_mut(&mut self.objects).remove((kind, oid));
    }

    /// All descriptors, in all databases.
    pub fn descriptors(&self) -> impl Iterator<Item = &Descriptor> {
        self.all_objects().descriptors.values().map(|entry| &entry.descriptor)
    }

    // Every lookup goes through one of the following methods, which record it.

    fn entry(&self, id: DescriptorId) -> Option<&Entry> {
        // Each level of a recursion over types, views, partitions or roles passes here.
        interrupt::checkpoint();
        let entry = self.objects.descriptors.get(&id);
        if entry.is_none()
            && let Some(built_in) = BUILT_IN.descriptors.get(&id)
        {
            return Some(built_in);
        }
        if let Some(recorder) = &self.recorder {
            recorder.lock().descriptors.insert(id, entry.map(|entry| entry.descriptor.clone()));
        }
        entry
    }

    fn named(&self, class: NameClass, parent: Oid, name: &str) -> &[Oid] {
        if parent == builtin::INFORMATION_SCHEMA {
            return BUILT_IN.named(class, parent, name);
        }
        let oids = self.objects.named(class, parent, name);
        if let Some(recorder) = &self.recorder {
            recorder.lock().names.insert((class, parent, name.to_owned()), oids.into());
        }
        oids
    }

    fn children(&self, class: NameClass, parent: Oid) -> Vec<Oid> {
        let oids = self.objects.children(class, parent);
        if let Some(recorder) = &self.recorder {
            recorder.lock().children.insert((class, parent), oids.clone());
        }
        oids
    }

    fn all_objects(&self) -> &Objects {
        if let Some(recorder) = &self.recorder {
            recorder.lock().everything = true;
        }
        &self.objects
    }

    fn find<T: DescriptorVariant>(&self, oid: Oid) -> Option<&Arc<T>> {
        T::of(&self.entry((T::KIND, oid))?.descriptor)
    }

    /// The object with a name, in a class without overloads.
    fn find_named<T: DescriptorVariant>(&self, class: NameClass, parent: Oid, name: &str) -> Option<&Arc<T>> {
        self.find(*self.named(class, parent, name).last()?)
    }

    fn find_children<T: DescriptorVariant>(&self, class: NameClass, parent: Oid) -> Vec<&Arc<T>> {
        self.children(class, parent).into_iter().filter_map(|oid| self.find(oid)).collect()
    }

    /// All descriptors of one kind, sorted by OID.
    fn find_all<T: DescriptorVariant>(&self) -> impl Iterator<Item = &Arc<T>> {
        let of_kind = self.all_objects().descriptors.range((T::KIND, Oid(0))..=(T::KIND, Oid(u32::MAX)));
        of_kind.filter_map(|(_, entry)| T::of(&entry.descriptor))
    }
}
