//! Values that are computed from a descriptor and kept with it, such as the encoded bounds of the partitions of a table.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;
use types::{Collation, Oid};

use super::{Catalog, CatalogReads};
use crate::descriptor::{Descriptor, DescriptorKind, Table};

/// The most values for one descriptor. The oldest makes room for a new one.
const VALUES_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct DerivedValues(Mutex<Vec<Derived>>);

#[derive(Debug)]
struct Derived {
    /// A `(K, Arc<V>)`.
    pair: Box<dyn Any + Send + Sync>,
    reads: Arc<CatalogReads>,
}

impl Derived {
    fn value<K: Any + PartialEq, V: Any>(&self, key: &K) -> Option<Arc<V>> {
        let (own, value) = self.pair.downcast_ref::<(K, Arc<V>)>()?;
        (own == key).then(|| value.clone())
    }
}

impl Catalog {
    /// The collation of a database. It never changes, so the lookup is not recorded, and ALTER DATABASE invalidates no plan.
    pub fn default_collation(&self, database: Oid) -> Collation {
        let Some(entry) = self.objects.descriptors.get(&(DescriptorKind::Database, database)) else {
            return Collation::DEFAULT;
        };
        let Descriptor::Database(database) = &entry.descriptor else { return Collation::DEFAULT };
        *entry.collation.get_or_init(|| database.collation())
    }

    /// Like [`Catalog::default_collation`], it never changes.
    pub fn order_version(&self, database: Oid) -> types::OrderVersion {
        self.unrecorded_database(database).map(|database| database.order_version).unwrap_or_default()
    }

    /// Whether only ASCII characters are letters under the default collation. That never changes either.
    pub fn has_ascii_ctype(&self, database: Oid) -> bool {
        self.unrecorded_database(database).is_some_and(crate::DatabaseDescriptor::has_ascii_ctype)
    }

    pub(super) fn unrecorded_database(&self, oid: Oid) -> Option<&crate::DatabaseDescriptor> {
        match &self.objects.descriptors.get(&(DescriptorKind::Database, oid))?.descriptor {
            Descriptor::Database(database) => Some(database),
            _ => None,
        }
    }

    /// The result of `compute`, which must depend only on `table`, on `key` and on the catalog that it is given. It is
    /// reused until one of its lookups gives another result. Each caller should have a key type of its own.
    pub fn derived<K, V>(&self, table: &Table, key: K, compute: impl FnOnce(&Catalog) -> V) -> Arc<V>
    where
        K: Any + PartialEq + Send + Sync,
        V: Any + Send + Sync,
    {
        let entry = self.entry((DescriptorKind::Relation, table.oid));
        let Some(entry) =
            entry.filter(|it| matches!(&it.descriptor, Descriptor::Relation(own) if Arc::ptr_eq(own, table)))
        else {
            return Arc::new(compute(self));
        };
        let known = entry.derived.0.lock().iter().find_map(|it| Some((it.value::<K, V>(&key)?, it.reads.clone())));
        let (value, reads) = known.filter(|(_, reads)| reads.repeat_on(&self.objects)).unwrap_or_else(|| {
            let recording = self.recording();
            let (value, reads) = (Arc::new(compute(&recording)), Arc::new(recording.reads()));
            let mut values = entry.derived.0.lock();
            values.retain(|it| it.value::<K, V>(&key).is_none());
            if values.len() == VALUES_MAX {
                values.remove(0);
            }
            values.push(Derived { pair: Box::new((key, value.clone())), reads: reads.clone() });
            (value, reads)
        });
        if let Some(recorder) = &self.recorder {
            recorder.lock().derived.push(reads);
        }
        value
    }

    /// Whether `test` holds for the table or for a partition at any level. The result is [derived](Catalog::derived), so
    /// `test` must look only at its argument.
    pub fn any_partition<K>(&self, table: &Table, key: K, test: impl Fn(&Table) -> bool) -> bool
    where
        K: Any + PartialEq + Send + Sync,
    {
        match table.partition_scheme() {
            Some(_) => *self.derived(table, key, |catalog| catalog.partition_tree(table).into_iter().any(test)),
            None if table.is_hierarchy() => self.partition_tree(table).into_iter().any(test),
            None => test(table),
        }
    }
}
