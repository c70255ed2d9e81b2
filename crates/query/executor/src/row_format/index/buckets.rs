//! The keys of an index with buckets, in the tables of tenants (docs/internals/decisions/0153-tenants.md).
//!
//! ```text
//! entry      /table/index/bucket/index key …
//! pointer    /table/index/BUCKET_DIRECTORY/bucket of the value/hash of the value/bucket of the entries/transaction    → nothing
//! ```
//!
//! The pointers form the *directory*. For each entry whose first value names another bucket than the one that stores it, a pointer
//! from that value to that bucket exists. A pointer may outlive its entries, so it has only a hash of the value: a collision adds a
//! bucket to a search. It ends with the transaction that wrote it, so that writers never conflict over one.

use catalog::{ColumnId, IndexDescriptor, TableDescriptor, ValueEncoding};
use keyspace::{BUCKET_DIRECTORY, TxnId, encoding};
use sqlstate::SqlResult;
use types::{Datum, SqlType, buckets};

use super::{IndexFormat, not_stored};

/// The bytes of a pointer after the hash.
const POINTER_SUFFIX_BYTES: usize = size_of::<u16>() + size_of::<u64>();

/// Any pointer from one value to one bucket.
#[derive(PartialEq, Eq)]
pub struct WantedPointer {
    /// The start of such pointers.
    pub start: Vec<u8>,
    /// The start of the entries to which they point.
    pub entries: Vec<u8>,
}

impl WantedPointer {
    pub fn key(&self, writer: TxnId) -> Vec<u8> {
        [&self.start[..], &writer.0.to_be_bytes()].concat()
    }
}

pub(super) struct BucketFormat {
    count: u32,
    /// The column that names the bucket: its type, its position in a table row, and the key part that it is.
    ty: SqlType,
    position: usize,
    part: Option<usize>,
    has_directory: bool,
    /// Set if the index key begins with a tenant.
    tenant: Option<ValueEncoding>,
    /// The index is the primary key, and a row is stored under its home followed by the key of its entry here.
    locates_rows: bool,
}

impl BucketFormat {
    pub(super) fn of(
        table: &TableDescriptor,
        index: &IndexDescriptor,
        columns: &[ColumnId],
    ) -> SqlResult<Option<BucketFormat>> {
        let Some(catalog::Buckets { column, count, has_directory }) = index.buckets else { return Ok(None) };
        let found = table.column(column).zip(columns.iter().position(|id| *id == column));
        let (ty, position) = found.map(|(column, position)| (column.ty, position)).ok_or_else(|| not_stored(table))?;
        let part = index.bucket_part();
        let is_tenant = table.tenancy.as_ref().is_some_and(|tenancy| tenancy.is_direct && tenancy.home == column);
        let descending = index.columns[0].descending && index.exclusion.is_empty();
        let tenant = (is_tenant && part == Some(0)).then(|| ValueEncoding::new(ty, descending));
        let storage = table.primary().filter(|primary| primary.is_home_storage());
        let locates_rows = index.primary && storage.is_some_and(|storage| storage.columns[1..] == index.columns[..]);
        Ok(Some(BucketFormat { count, ty, position, part, has_directory, tenant, locates_rows }))
    }
}

impl IndexFormat {
    pub fn has_buckets(&self) -> bool {
        self.buckets.is_some()
    }

    pub fn has_directory(&self) -> bool {
        self.buckets.as_ref().is_some_and(|buckets| buckets.has_directory)
    }

    /// Whether the key of a row is that of its tenant's rows, followed by the [order](IndexFormat::order_of) of its entry.
    #[inline]
    pub fn locates_rows(&self) -> bool {
        self.buckets.as_ref().is_some_and(|buckets| buckets.locates_rows)
    }

    /// How the keys store the tenant with which they begin, if they do.
    #[inline]
    pub fn tenant_encoding(&self) -> Option<ValueEncoding> {
        self.buckets.as_ref()?.tenant
    }

    /// The type of the column that names the bucket.
    pub fn bucket_type(&self) -> Option<SqlType> {
        self.buckets.as_ref().map(|buckets| buckets.ty)
    }

    /// The bucket that a value names. `None` if the index has none.
    pub fn bucket_of(&self, value: &Datum) -> Option<u32> {
        Some(buckets::of(value, self.buckets.as_ref()?.count))
    }

    #[inline]
    pub fn bucket_of_row(&self, row: &[Datum]) -> Option<u32> {
        self.bucket_of(&row[self.buckets.as_ref()?.position])
    }

    /// Also `None` if these leading key parts do not determine the bucket.
    #[inline]
    pub fn bucket_of_key(&self, values: &[Datum]) -> Option<u32> {
        self.bucket_of(values.get(self.buckets.as_ref()?.part?)?)
    }

    /// The prefix of the entries in one bucket whose leading key parts have these values.
    pub fn prefix_in(&self, bucket: u32, values: &[Datum]) -> SqlResult<Vec<u8>> {
        let mut prefix = self.shard_prefix(bucket);
        self.put_columns(values, &mut prefix).map(|()| prefix)
    }

    /// The start of all pointers.
    pub(super) fn directory(&self) -> Vec<u8> {
        [&self.prefix[..], &[BUCKET_DIRECTORY]].concat()
    }

    /// The start of the pointers from a value of the first key part.
    pub fn pointers_from(&self, value: &Datum) -> SqlResult<Vec<u8>> {
        let (mut prefix, mut encoded) = (self.directory(), Vec::new());
        encoding::put_int(&mut prefix, self.bucket_of(value).map_or(0, i64::from));
        self.put_columns(std::slice::from_ref(value), &mut encoded)?;
        prefix.extend(buckets::fingerprint(&encoded));
        Ok(prefix)
    }

    /// The pointer that the entry of a table row needs, if any.
    pub fn pointer_to(&self, row: &[Datum]) -> SqlResult<Option<WantedPointer>> {
        let Some(bucket) = self.bucket_of_row(row).filter(|_| self.has_directory()) else { return Ok(None) };
        let value = &row[self.key[0].1];
        if value.is_null() || self.bucket_of(value) == Some(bucket) {
            return Ok(None);
        }
        let mut start = self.pointers_from(value)?;
        start.extend_from_slice(&(bucket as u16).to_be_bytes());
        Ok(Some(WantedPointer { start, entries: self.prefix_in(bucket, std::slice::from_ref(value))? }))
    }

    /// The result of [`IndexFormat::pointers_from`] with which a pointer begins, and the bucket to which it points.
    pub fn read_pointer(pointer: &[u8]) -> Option<(&[u8], u32)> {
        let (from, [high, low, ..]) = pointer.split_last_chunk::<POINTER_SUFFIX_BYTES>()?;
        Some((from, u32::from(u16::from_be_bytes([*high, *low]))))
    }
}
