//! The encoding and the hash of a partition key, which routing and pruning share.

use catalog::{IndexColumn, PartitionScheme, SearchPath, TableDescriptor};
use sqlstate::SqlResult;
use types::keys::{self, KeyColumn};
use types::{Collation, Datum, KeyRule, SqlType};

/// PostgreSQL's `HASH_PARTITION_SEED`.
const SEED: i64 = 0x7a5b_2236_7996_dcfd;

pub(crate) struct PartitionKey {
    pub columns: Vec<KeyColumn>,
    rules: Vec<Option<KeyRule>>,
}

impl PartitionKey {
    pub fn of(catalog: &catalog::Catalog, table: &TableDescriptor, scheme: &PartitionScheme) -> PartitionKey {
        let column = |part: &IndexColumn| {
            let ty = table.key_type(part, scheme.expression(part));
            let ty = part.collation.map_or(ty, |oid| ty.with_collation(Collation::from_oid(oid)));
            KeyColumn { ty, descending: false, nulls_first: false }
        };
        let (columns, path): (Vec<_>, _) =
            (scheme.columns.iter().map(column).collect(), SearchPath::empty(table.database));
        let rules =
            columns.iter().map(|column| scheme.key_format.rule(column.ty, &catalog.definitions(&path))).collect();
        PartitionKey { columns, rules }
    }

    /// Appends a value of a key part. It can come from a row, a query or a stored bound.
    pub fn put(&self, out: &mut Vec<u8>, part: usize, value: &Datum) -> SqlResult<()> {
        let prepared = self.rules[part].as_ref().map(|rule| rule.for_order(value));
        keys::check_order(value)?;
        keys::put(out, prepared.as_ref().unwrap_or(value), &self.columns[part])
    }

    /// PostgreSQL's `compute_partition_hash_value`. A dump loads each hash partition directly, so rows must be assigned
    /// exactly as PostgreSQL assigns them. NULLs do not contribute.
    pub fn hash(&self, values: &[Datum]) -> SqlResult<u64> {
        values.iter().enumerate().filter(|(_, value)| !value.is_null()).try_fold(0, |combined: u64, (part, value)| {
            let prepared = self.rules[part].as_ref().map(|rule| rule.for_hash(value));
            let hash = types::hash::value(prepared.as_ref().unwrap_or(value), self.columns[part].ty, SEED)?;
            let hash = hash.cast_unsigned().wrapping_add(0x49a0_f4dd_15e5_a8e3);
            Ok(combined ^ hash.wrapping_add(combined << 54).wrapping_add(combined >> 7))
        })
    }
}

/// Whether a hash partition key may have this type. A row's hash would change when its type gains an attribute.
pub fn supports_hash_partitioning(ty: SqlType) -> bool {
    types::hash::supports(ty) && !ty.element().unwrap_or(ty).is_row()
}
