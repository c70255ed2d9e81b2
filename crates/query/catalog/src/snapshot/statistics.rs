//! Lookups of statistics objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use types::Oid;

use super::{Catalog, SearchPath};
use crate::descriptor::{NameClass, ObjectId, StatisticsDescriptor, TableDescriptor};

impl Catalog {
    pub fn statistics_object(&self, oid: Oid) -> Option<&Arc<StatisticsDescriptor>> {
        self.find(oid)
    }

    pub fn statistics_in(&self, schema: Oid, name: &str) -> Option<&Arc<StatisticsDescriptor>> {
        self.find_named(NameClass::Statistics, schema, name)
    }

    pub fn resolve_statistics(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Option<&Arc<StatisticsDescriptor>> {
        self.searched(path, schema).into_iter().find_map(|schema| self.statistics_in(schema, name))
    }

    /// Whether the unqualified name of the object finds it.
    pub fn is_statistics_visible(&self, path: &SearchPath, object: &StatisticsDescriptor) -> bool {
        self.resolve_statistics(path, None, &object.name).is_some_and(|found| found.oid == object.oid)
    }

    /// The objects that are defined on a table.
    pub fn statistics_on(&self, table: Oid) -> Vec<&Arc<StatisticsDescriptor>> {
        let dependents = self.dependents(ObjectId::Relation(table)).into_iter().map(|edge| edge.dependent);
        let objects: BTreeSet<ObjectId> = dependents.filter(|it| matches!(it, ObjectId::Statistics(_))).collect();
        objects.into_iter().filter_map(|it| self.statistics_object(it.oid())).filter(|it| it.table == table).collect()
    }

    /// The objects of a table and of the tables of which it is a partition, all in terms of its own columns.
    pub fn statistics_for(&self, table: &TableDescriptor) -> Vec<StatisticsDescriptor> {
        let (mut objects, mut next) = (Vec::new(), Some(table));
        while let Some(holder) = next {
            objects.extend(self.statistics_on(holder.oid).into_iter().map(|object| object.mapped(holder, table)));
            next = holder.partition_of.and_then(|parent| self.table(parent)).map(|parent| &**parent);
        }
        objects
    }
}
