//! Lists of user objects by database, name, storage and mark. Each costs time in proportion to its length, and is sorted
//! by OID unless it says otherwise. Built-in objects are not listed.

use std::sync::Arc;

use keyspace::TableId;
use types::Oid;

use super::Catalog;
use super::index::{IndexKey, NameMatch, Namespace};
use super::marks::Mark;
use crate::descriptor::*;

impl Catalog {
    // ---- by database ----

    /// A database and the objects in it, without comments. They are sorted by kind first.
    pub fn descriptors_of(&self, database: Oid) -> impl Iterator<Item = &Descriptor> {
        let own = self.entry((DescriptorKind::Database, database)).map(|entry| &entry.descriptor);
        own.into_iter().chain(self.descriptors_by(IndexKey::Database(database)))
    }

    pub fn relations(&self, database: Oid) -> Vec<&Table> {
        self.find_by(IndexKey::Database(database)).collect()
    }

    /// The enums, domains and ranges of a database.
    pub fn user_types(&self, database: Oid) -> Vec<&Arc<TypeDescriptor>> {
        self.find_by(IndexKey::Database(database)).collect()
    }

    pub fn collations(&self, database: Oid) -> Vec<&Arc<CollationDescriptor>> {
        self.find_by(IndexKey::Database(database)).collect()
    }

    pub fn routines(&self, database: Oid) -> Vec<&Arc<RoutineDescriptor>> {
        self.find_by(IndexKey::Database(database)).collect()
    }

    pub fn operators(&self, database: Oid) -> Vec<&Arc<OperatorDescriptor>> {
        self.find_by(IndexKey::Database(database)).collect()
    }

    pub fn statistics_objects(&self, database: Oid) -> Vec<&Arc<StatisticsDescriptor>> {
        self.find_by(IndexKey::Database(database)).collect()
    }

    /// The tables of a database that an online rewrite is copying.
    pub fn rewritten_tables(&self, database: Oid) -> impl Iterator<Item = &Table> {
        self.marked_relations(Mark::Rewritten).filter(move |table| table.database == database)
    }

    // ---- by name, in all schemas of a database ----

    /// The relations that have a matching name, or an index with one.
    pub fn relations_by_name(&self, database: Oid, name: NameMatch<'_>) -> Vec<&Table> {
        self.find_by_name(Namespace::Database(database, NameClass::Relation), name)
    }

    /// The relations that have a constraint with a matching name.
    pub fn relations_by_constraint_name(&self, database: Oid, name: NameMatch<'_>) -> Vec<&Table> {
        self.find_by_name(Namespace::ConstraintsOfDatabase(database), name)
    }

    /// The enums, domains and ranges that have a matching name, or a multirange with one. The names of arrays do not count.
    pub fn user_types_by_name(&self, database: Oid, name: NameMatch<'_>) -> Vec<&Arc<TypeDescriptor>> {
        self.find_by_name(Namespace::Database(database, NameClass::Type), name)
    }

    pub fn routines_by_name(&self, database: Oid, name: NameMatch<'_>) -> Vec<&Arc<RoutineDescriptor>> {
        self.find_by_name(Namespace::Database(database, NameClass::Routine), name)
    }

    pub fn schemas_by_name(&self, database: Oid, name: NameMatch<'_>) -> Vec<&Arc<SchemaDescriptor>> {
        self.find_by_name(Namespace::Database(database, NameClass::Schema), name)
    }

    /// True if any table of the schema has a constraint with this name.
    pub fn has_constraint_named(&self, schema: Oid, name: &str) -> bool {
        let key = IndexKey::Name(Namespace::ConstraintsOfSchema(schema), name.into());
        self.find_by::<TableDescriptor>(key).next().is_some()
    }

    // ---- by storage ----

    /// The relation that has this storage, or whose online rewrite is filling it.
    pub fn relation_with_storage(&self, storage: TableId) -> Option<&Table> {
        self.find_by(IndexKey::Storage(storage)).next()
    }

    /// The relations whose storage id is `first` or higher, in the order of their keys.
    pub fn relations_by_storage(&self, first: TableId) -> impl Iterator<Item = (TableId, &Table)> {
        let found = self.all_objects().index.storages_from(first);
        let tables = found.filter_map(|(storage, id)| Some((storage, TableDescriptor::of(self.indexed(id))?)));
        tables.filter(|(storage, table)| table.storage() == Some(*storage))
    }

    // ---- in all databases ----

    /// They are sorted by kind first.
    pub fn marked(&self, mark: Mark) -> impl Iterator<Item = &Descriptor> {
        self.descriptors_by(IndexKey::Marked(mark))
    }

    pub fn marked_relations(&self, mark: Mark) -> impl Iterator<Item = &Table> {
        self.find_by(IndexKey::Marked(mark))
    }

    pub fn all_subscriptions(&self) -> impl Iterator<Item = &Arc<SubscriptionDescriptor>> {
        self.find_all()
    }

    fn descriptors_by(&self, key: IndexKey) -> impl Iterator<Item = &Descriptor> {
        let index = &self.all_objects().index;
        DescriptorKind::ALL.into_iter().flat_map(move |kind| index.get(kind, key.clone())).map(|id| self.indexed(id))
    }

    pub(super) fn find_by<T: DescriptorVariant>(&self, key: IndexKey) -> impl Iterator<Item = &Arc<T>> {
        self.all_objects().index.get(T::KIND, key).filter_map(|id| T::of(self.indexed(id)))
    }

    fn find_by_name<T: DescriptorVariant>(&self, namespace: Namespace, name: NameMatch<'_>) -> Vec<&Arc<T>> {
        let ids = self.all_objects().index.named(T::KIND, namespace, name);
        ids.into_iter().filter_map(|id| T::of(self.indexed(id))).collect()
    }

    fn indexed(&self, id: DescriptorId) -> &Descriptor {
        &self.objects.descriptors.get(&id).expect("the index lists only existing descriptors").descriptor
    }
}
