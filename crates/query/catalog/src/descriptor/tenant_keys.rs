//! The keys of tables and indexes that may have [buckets](super::Buckets).

use types::Oid;

use super::{IndexColumn, IndexDescriptor, TableDescriptor};

impl IndexDescriptor {
    /// The count of its hash shards or of its buckets. Each is a prefix of keys, within which the entries are in order.
    pub fn shard_count(&self) -> Option<u32> {
        self.shards.or(self.buckets.map(|buckets| buckets.count))
    }

    /// The position in the stored key of the part that names an entry's bucket.
    pub fn bucket_part(&self) -> Option<usize> {
        let column = self.buckets?.column;
        if self.first_equal_part().is_some() {
            return Some(0);
        }
        self.columns.iter().position(|part| part.column == column && part.collation.is_none())
    }

    pub fn has_directory(&self) -> bool {
        self.buckets.is_some_and(|buckets| buckets.has_directory)
    }

    /// True for the nameless index that stores the rows of a member under their home, followed by their primary key. That key is
    /// then a secondary index, and it alone keeps the rows unique.
    pub fn is_home_storage(&self) -> bool {
        self.buckets.is_some() && self.oid == Oid(0)
    }
}

impl TableDescriptor {
    pub fn is_tenant_table(&self) -> bool {
        self.tenancy.as_ref().is_some_and(|tenancy| tenancy.tenant_table == self.oid)
    }

    pub fn has_home_storage(&self) -> bool {
        self.primary().is_some_and(IndexDescriptor::is_home_storage)
    }

    /// The index whose columns identify a row to consumers of changes. Unlike [`TableDescriptor::primary`], it has no home.
    pub fn row_key(&self) -> Option<&IndexDescriptor> {
        if self.has_home_storage() { self.indexes.iter().find(|index| index.primary) } else { self.primary() }
    }

    /// The parts of the stored key of a row, in the order in which secondary indexes append them. A home comes last, so that equal
    /// entries are in the order of the primary key.
    pub fn entry_suffix(&self) -> impl Iterator<Item = &IndexColumn> {
        let parts = self.primary().map_or(&[][..], |primary| &primary.columns);
        let (home, key) = parts.split_at(usize::from(self.has_home_storage()));
        key.iter().chain(home)
    }
}
