//! PostgreSQL's hash of a partition key. A dump loads each hash partition directly, so rows must be assigned exactly as
//! PostgreSQL assigns them.

use sqlstate::SqlResult;
use types::{Datum, SqlType};

/// `HASH_PARTITION_SEED`.
const SEED: i64 = 0x7a5b_2236_7996_dcfd;

/// Whether a hash partition key may have this type. A row's hash would change when its type gains an attribute.
pub fn supports_hash_partitioning(ty: SqlType) -> bool {
    types::hash::supports(ty) && !ty.element().unwrap_or(ty).is_row()
}

/// `compute_partition_hash_value`. NULLs do not contribute.
pub(crate) fn partition_hash<'a>(parts: impl Iterator<Item = (&'a Datum, SqlType)>) -> SqlResult<u64> {
    parts.filter(|(value, _)| !value.is_null()).try_fold(0, |combined: u64, (value, ty)| {
        let hash = types::hash::value(value, ty, SEED)?.cast_unsigned().wrapping_add(0x49a0_f4dd_15e5_a8e3);
        Ok(combined ^ hash.wrapping_add(combined << 54).wrapping_add(combined >> 7))
    })
}
