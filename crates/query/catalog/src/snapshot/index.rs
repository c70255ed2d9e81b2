//! The secondary index of a set of descriptors. [`keys_of`] is the one place that decides under which keys a descriptor is
//! found, and a listing costs time in proportion to its result.

use std::sync::Arc;

use imbl::OrdSet;
use keyspace::TableId;
use types::Oid;

use super::marks::Mark;
use crate::descriptor::{Descriptor, DescriptorId, DescriptorKind, NameClass, TableDescriptor};

/// The names that a listing selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameMatch<'n> {
    Exact(&'n str),
    Prefix(&'n str),
}

impl NameMatch<'_> {
    pub fn matches(self, name: &str) -> bool {
        match self {
            NameMatch::Exact(exact) => name == exact,
            NameMatch::Prefix(prefix) => name.starts_with(prefix),
        }
    }
}

/// The names of one class in all schemas of a database, or the names of constraints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Namespace {
    Database(Oid, NameClass),
    ConstraintsOfDatabase(Oid),
    ConstraintsOfSchema(Oid),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IndexKey {
    Database(Oid),
    /// The name of the object or of one of its parts.
    Name(Namespace, Arc<str>),
    /// The storage of a relation, and the one that an online rewrite is filling.
    Storage(TableId),
    /// A table with which this one may form a colocation group.
    ColocationTarget(Oid),
    Marked(Mark),
}

fn keys_of(descriptor: &Descriptor) -> Vec<IndexKey> {
    let marks = Mark::ALL.into_iter().filter(|mark| mark.applies_to(descriptor));
    let mut keys: Vec<IndexKey> = marks.map(IndexKey::Marked).collect();
    let Some(database) = descriptor.database() else { return keys };
    keys.push(IndexKey::Database(database));
    let names = descriptor.names().into_iter();
    keys.extend(names.map(|it| IndexKey::Name(Namespace::Database(database, it.class), it.name.into())));
    if let Descriptor::Relation(table) = descriptor {
        add_relation_keys(table, &mut keys);
    }
    keys
}

fn add_relation_keys(table: &TableDescriptor, keys: &mut Vec<IndexKey>) {
    let namespaces = [Namespace::ConstraintsOfDatabase(table.database), Namespace::ConstraintsOfSchema(table.schema)];
    for (_, name) in table.constraints() {
        let name: Arc<str> = name.into();
        keys.extend(namespaces.map(|namespace| IndexKey::Name(namespace, name.clone())));
    }
    keys.extend(table.storage().into_iter().chain(table.next_storage()).map(IndexKey::Storage));
    keys.extend(table.colocation_targets().into_iter().map(IndexKey::ColocationTarget));
}

/// Replaces the `old` members of a set by the `new` ones. It leaves those alone that are in both lists, because each change
/// copies a path of the tree.
pub(super) fn replace_members<T: Ord + Clone>(set: &mut OrdSet<T>, [mut old, mut new]: [Vec<T>; 2]) {
    old.sort_unstable();
    new.sort_unstable();
    for member in old.iter().filter(|member| new.binary_search(member).is_err()) {
        set.remove(member);
    }
    set.extend(new.into_iter().filter(|member| old.binary_search(member).is_err()));
}

#[derive(Clone, Debug, Default)]
pub(super) struct Index(OrdSet<(DescriptorKind, IndexKey, Oid)>);

impl Index {
    /// Replaces the entries of one version of a descriptor by those of another.
    pub fn replace(&mut self, old: Option<&Descriptor>, new: Option<&Descriptor>) {
        let entries = |descriptor: &Descriptor| -> Vec<_> {
            let (kind, oid) = descriptor.id();
            keys_of(descriptor).into_iter().map(|key| (kind, key, oid)).collect()
        };
        replace_members(&mut self.0, [old, new].map(|it| it.map(entries).unwrap_or_default()));
    }

    /// The descriptors of one kind that have the key, sorted by OID.
    pub fn get(&self, kind: DescriptorKind, key: IndexKey) -> impl Iterator<Item = DescriptorId> {
        self.0.range((kind, key.clone(), Oid(0))..=(kind, key, Oid(u32::MAX))).map(|(kind, _, oid)| (*kind, *oid))
    }

    /// The relations with each storage id from `first` on, in the order of those ids.
    pub fn storages_from(&self, first: TableId) -> impl Iterator<Item = (TableId, DescriptorId)> {
        let rest = self.0.range((DescriptorKind::Relation, IndexKey::Storage(first), Oid(0))..);
        rest.map_while(|(kind, key, oid)| match key {
            IndexKey::Storage(storage) => Some((*storage, (*kind, *oid))),
            _ => None,
        })
    }

    /// The descriptors of one kind that have a matching name, sorted by OID.
    pub fn named(&self, kind: DescriptorKind, namespace: Namespace, name: NameMatch<'_>) -> Vec<DescriptorId> {
        let (NameMatch::Exact(first) | NameMatch::Prefix(first)) = name;
        let matches =
            |key: &IndexKey| matches!(key, IndexKey::Name(within, it) if *within == namespace && name.matches(it));
        let rest = self.0.range((kind, IndexKey::Name(namespace, first.into()), Oid(0))..);
        let mut ids: Vec<DescriptorId> =
            rest.take_while(|(of, key, _)| *of == kind && matches(key)).map(|(_, _, oid)| (kind, *oid)).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
