//! Combines the definitions of two versions, for a transaction that reads rows at an older snapshot.
//!
//! `catalog_store::TransactionCatalog` decides when each of these applies.

use std::collections::BTreeSet;
use std::sync::Arc;

use keyspace::Timestamp;
use types::Oid;

use super::objects::Entry;
use super::{Catalog, Shown};
use crate::descriptor::{
    Descriptor, DescriptorId, DescriptorKind, DescriptorVariant, IndexDescriptor, IndexState, NameClass, NameEntry,
    RelationKind, Table, TableDescriptor, TypeDescriptor,
};

impl Catalog {
    /// True if any part comes from a later version than this catalog's.
    pub fn mixes_versions(&self) -> bool {
        let later = &self.later;
        !later.definitions.is_empty()
            || later.is_shown_earlier
            || later.sequence_names_version.is_some()
            || later.privileges_version.is_some()
            || !later.reassigned.is_empty()
    }

    /// Panics if mixing versions has damaged the layers. It takes time in proportion to the transaction's changes.
    pub fn check_invariants(&self) {
        let (later, descriptors) = (&self.later, &self.objects.descriptors);
        for (id, own) in &self.own {
            assert_eq!(descriptors.contains_key(id), own.is_some(), "the transaction's change of {id:?} is in effect");
        }
        for id in self.temporary.keys() {
            assert!(descriptors.contains_key(id), "the temporary object {id:?} exists");
        }
        if later.is_historic {
            assert!(self.own.is_empty(), "a read of the past changes nothing");
            assert!(later.definitions.is_empty(), "a read of the past has the definitions of its time");
        }
        if later.privileges_version.is_none() {
            assert!(later.earlier_policies.is_empty(), "earlier policies restrict later privileges");
            assert!(later.redefined.is_empty(), "a later body comes with its privileges");
            assert!(later.moved.is_empty(), "a later schema comes with its privileges");
        }
    }

    /// The catalog for queries that read at the older version `then`, in a transaction that has changed the current one.
    /// Relations are as they were then, unless the transaction has changed them. Those that others have created since are
    /// visible and empty.
    pub fn shown_at(&self, then: &Catalog) -> Catalog {
        if self.version == then.version && self.has_own_changes() && !self.mixes_versions() {
            self.shown_by_steps(then)
        } else {
            self.shown_as_whole(then)
        }
    }

    /// Only the transaction has changed the catalog since `then`, so the last result needs only the changes that followed it.
    fn shown_by_steps(&self, then: &Catalog) -> Catalog {
        let mut to_ddl = self.rebase(then);
        let last = to_ddl.last_shown.take();
        let earlier = last.as_ref().map_or(then, |last| &last.to_queries);
        let mut extended = last.as_ref().map(|last| last.extended.clone()).unwrap_or_default();
        let (mut to_queries, changed) = (to_ddl.replayed_on(earlier), to_ddl.relations_changed_since(earlier));
        for table in &changed {
            if let Some(old) = then.table(table.oid) {
                to_queries.put(Timestamp::ZERO, Descriptor::Relation(with_indexes_of(old, table)));
            }
        }
        to_queries.mark_constraints_of(changed, then, &to_ddl, &mut extended);
        let mut catalog = to_queries.clone();
        catalog.last_shown = Some(Arc::new(Shown { to_ddl, to_queries, extended }));
        catalog
    }

    pub(super) fn shown_as_whole(&self, then: &Catalog) -> Catalog {
        let mut catalog = self.clone();
        for (id, entry) in then.differences_from(self).filter(|(id, _)| !self.own.contains_key(*id)) {
            let is_dropped = !self.objects.descriptors.contains_key(id);
            let is_restored = match id.0 {
                DescriptorKind::Schema | DescriptorKind::Relation => true,
                kind => is_dropped && is_used_by_queries(kind),
            };
            if is_restored {
                catalog.put(entry.committed, entry.descriptor.clone());
            }
        }
        // These come last, so that they win a name that is now taken twice.
        for table in self.changed_relations() {
            let table = then.table(table.oid).map_or_else(|| table.clone(), |old| with_indexes_of(old, table));
            catalog.put(Timestamp::ZERO, Descriptor::Relation(table));
        }
        catalog.mark_newer_constraints(then, self);
        catalog.version = then.version;
        catalog.later.is_shown_earlier = self.version != then.version;
        (catalog.later.privileges_version, catalog.later.sequence_names_version) = (None, None);
        catalog
    }

    /// True if the transaction's changes fit the older descriptors in `shown`, which is this catalog [shown at](Catalog::shown_at)
    /// `then`.
    pub fn own_changes_fit(&self, shown: &Catalog, then: &Catalog) -> bool {
        self.version == then.version || !shown.newer_misfits(then, self).iter().any(|id| self.own.contains_key(id))
    }

    /// This catalog with the objects that other transactions have created or altered in `now`, for a transaction that goes
    /// on reading at this version's snapshot. A relation keeps its old definition if it is among `used` or was rewritten.
    /// So does every object whose new definition would not fit an old one. Also returns the relations that were added.
    pub fn extended_by(&self, now: &Catalog, used: &[Oid]) -> (Catalog, Vec<Table>) {
        let mut kept: BTreeSet<DescriptorId> = self.own.keys().copied().collect();
        loop {
            let (mut catalog, added) = self.extended_except(now, used, &kept);
            let count = kept.len();
            kept.extend(catalog.newer_misfits(self, now));
            // A new grant on a parent or a view must not open the rows that were removed before it.
            let outdated = catalog.relations_with_lost_data(now).into_iter().filter(|oid| self.table(*oid).is_some());
            kept.extend(outdated.map(|oid| (DescriptorKind::Relation, oid)));
            if kept.len() == count {
                catalog.mark_newer_constraints(self, now);
                catalog.withhold_newer_rights(self, now);
                return (catalog, added);
            }
        }
    }

    fn extended_except(&self, now: &Catalog, used: &[Oid], kept: &BTreeSet<DescriptorId>) -> (Catalog, Vec<Table>) {
        let mut catalog = self.clone();
        let changed = now.differences_from(self).filter(|(id, _)| is_used_by_queries(id.0) && !kept.contains(*id));
        let mut changed: Vec<_> = changed.map(|(id, entry)| (self.objects.descriptors.get(id), entry)).collect();
        // Schemas come first, then known objects, because a rename may free the name of a new one.
        changed.sort_by_key(|(old, new)| (new.descriptor.kind() != DescriptorKind::Schema, old.is_none()));
        let mut added = Vec::new();
        for (old, Entry { committed, descriptor, .. }) in changed {
            let shown = match (old.map(|old| &old.descriptor), descriptor) {
                (Some(Descriptor::Schema(_)), _) => continue,
                (Some(Descriptor::Relation(old)), Descriptor::Relation(table)) => {
                    if old.storage() != table.storage() || used.contains(&table.oid) {
                        continue;
                    }
                    Descriptor::Relation(with_indexes_of(old, table))
                }
                _ => descriptor.clone(),
            };
            if catalog.put_newer(*committed, shown) && old.is_none() {
                added.extend(TableDescriptor::of(descriptor).cloned());
            }
        }
        (catalog, added)
    }

    /// This catalog with the enum labels that the committed catalog `now` has; `None` if it has them already. Unless
    /// `follows_renames`, a type stays as it is if one of its labels was renamed.
    pub fn with_labels_of(&self, now: &Catalog, follows_renames: bool) -> Option<Catalog> {
        if now.version == self.version {
            return None;
        }
        let mut catalog = None;
        for old in self.find_all::<TypeDescriptor>().filter(|ty| now.supersedes(self, (DescriptorKind::Type, ty.oid))) {
            let Some((committed, Descriptor::Type(new))) = now.get(DescriptorKind::Type, old.oid) else { continue };
            let keeps_names = || {
                old.labels().iter().all(|old| new.labels().iter().any(|new| new.oid == old.oid && new.name == old.name))
            };
            if old.labels() != new.labels() && (follows_renames || keeps_names()) {
                let ty = TypeDescriptor { schema: old.schema, name: old.name.clone(), ..TypeDescriptor::clone(&new) };
                catalog.get_or_insert_with(|| self.clone()).put_newer(committed, ty.into());
            }
        }
        catalog
    }

    /// This catalog, in which a name that has passed from one sequence to another means the same as in the committed catalog
    /// `now`; `None` if it is known to already. Sequences have no snapshot, so their use cannot be ordered before the rename.
    /// Schemas keep their names for the sake of their tables, so a sequence is shown in the schema that has the name of its own.
    pub fn with_sequence_names_of(&self, now: &Catalog) -> Option<Catalog> {
        if self.later.sequence_names_version.unwrap_or(self.version) >= now.version {
            return None;
        }
        let mut catalog = self.clone();
        catalog.later.sequence_names_version = Some(now.version);
        let is_sequence = |table: &TableDescriptor| matches!(table.kind, RelationKind::Sequence(_));
        let mut displaced = Vec::new();
        for old in self.find_all::<TableDescriptor>().filter(|table| is_sequence(table)) {
            let holder =
                |catalog: &Catalog, schema| catalog.named(NameClass::Relation, schema, &old.name).last().copied();
            let is_own = |oid: Oid| self.own.contains_key(&(DescriptorKind::Relation, oid));
            let successor = holder(now, self.namesake(old.schema, self, now));
            if let Some(oid) = successor.filter(|oid| *oid != old.oid && !is_own(*oid) && !is_own(old.oid))
                && holder(self, old.schema) == Some(old.oid)
                && let Some((committed, Descriptor::Relation(new))) = now.get(DescriptorKind::Relation, oid)
                && is_sequence(&new)
            {
                // It wins the name over a dropped sequence, which older defaults may still use.
                catalog.put(committed, in_schema(&new, old.schema));
                catalog.later.definitions.insert(oid);
                displaced.extend(now.get(DescriptorKind::Relation, old.oid));
            }
        }
        for (committed, descriptor) in displaced {
            if let Descriptor::Relation(sequence) = descriptor {
                catalog.put_newer(committed, in_schema(&sequence, self.namesake(sequence.schema, now, self)));
            }
        }
        Some(catalog)
    }

    /// The schema of `to` that has the name which `schema` has in `from`. It is `schema` itself if there is none, or if the
    /// transaction has changed either schema.
    fn namesake(&self, schema: Oid, from: &Catalog, to: &Catalog) -> Oid {
        let is_own = |oid: Oid| self.own.contains_key(&(DescriptorKind::Schema, oid));
        let found = from.schema_by_oid(schema).and_then(|it| to.schema(it.database, &it.name)).map(|it| it.oid);
        found.filter(|oid| !is_own(*oid) && !is_own(schema)).unwrap_or(schema)
    }

    /// True if another relation has won this one's name, which happens only in a catalog that mixes two versions.
    pub fn is_shadowed(&self, table: &TableDescriptor) -> bool {
        self.named(NameClass::Relation, table.schema, &table.name).last().is_some_and(|oid| *oid != table.oid)
    }

    /// True if `then` has a committed version of the descriptor, which was replaced or dropped by this catalog's version.
    pub fn supersedes(&self, then: &Catalog, id: DescriptorId) -> bool {
        let Some(old) = then.entry(id).filter(|old| old.committed != Timestamp::ZERO) else { return false };
        self.entry(id).map_or(self.version, |new| new.committed) > old.committed
    }

    /// False if another object has the descriptor's name here, or its schema is missing.
    fn put_newer(&mut self, committed: Timestamp, descriptor: Descriptor) -> bool {
        let is_free = |entry: &NameEntry| {
            matches!(entry.class, NameClass::Routine | NameClass::Operator)
                || self.named(entry.class, entry.parent, &entry.name).iter().all(|oid| *oid == entry.oid)
        };
        let fits = descriptor.names().first().is_none_or(is_free)
            && descriptor.schema().is_none_or(|schema| self.schema_by_oid(schema).is_some());
        if fits {
            self.later.definitions.insert(descriptor.oid());
            self.put(committed, descriptor);
        }
        fits
    }

    /// True if any definition comes from a later version than this catalog's.
    pub fn has_newer(&self) -> bool {
        !self.later.definitions.is_empty()
    }

    /// True if the object's definition comes from a later version than this catalog's.
    pub fn is_newer(&self, oid: Oid) -> bool {
        self.later.definitions.contains(&oid)
    }

    /// A table that the transaction has changed since `before`, and that another transaction rewrote after `then`. A read
    /// at `then` would find it empty.
    pub fn rewritten_since(&self, then: &Catalog, before: &Catalog) -> Option<&Table> {
        if before.version == then.version && !before.mixes_versions() {
            return None;
        }
        let was_rewritten = |table: &&Table| {
            let theirs =
                before.entry((DescriptorKind::Relation, table.oid)).filter(|entry| entry.committed != Timestamp::ZERO);
            let theirs = theirs.and_then(|entry| TableDescriptor::of(&entry.descriptor));
            theirs.is_some_and(|theirs| theirs.storage() == table.storage())
                && then.table(table.oid).is_some_and(|old| old.storage() != table.storage())
        };
        self.changed_relations().filter(|table| table.stores_rows()).find(was_rewritten)
    }
}

fn in_schema(table: &TableDescriptor, schema: Oid) -> Descriptor {
    Descriptor::Relation(Arc::new(TableDescriptor { schema, ..table.clone() }))
}

fn is_used_by_queries(kind: DescriptorKind) -> bool {
    !matches!(kind, DescriptorKind::Role | DescriptorKind::Database | DescriptorKind::Comment)
}

/// `now`, with the indexes that `old` does not have marked as newer: they lack entries for the rows as they were then.
/// That does not apply if the rows have moved to other storage.
fn with_indexes_of(old: &Table, now: &Table) -> Table {
    let is_newer = |index: &IndexDescriptor| {
        let existed = old.index(index.id).is_some_and(|old| old.state == IndexState::Public);
        index.state == IndexState::Public && !existed
    };
    if old.storage() != now.storage() || !now.indexes.iter().any(is_newer) {
        return now.clone();
    }
    let mut shown = TableDescriptor::clone(now);
    shown.indexes.iter_mut().filter(|index| is_newer(index)).for_each(|index| index.state = IndexState::Newer);
    Arc::new(shown)
}
