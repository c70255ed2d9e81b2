//! The functions and operators of pg_lsn.

use sqlstate::{SqlError, SqlResult};
use types::modules::lsn::Lsn;
use types::{Datum, Numeric};

use crate::native::{Module, comparisons, scalar};

/// `wal_segment_size`.
const SEGMENT_BYTES: u64 = 16 << 20;

pub(super) const MODULE: Module = Module {
    functions: &[
        comparisons!("pg_lsn_"),
        &[
            scalar!("pg_lsn_mi", |a: &Lsn, b: &Lsn| a.numeric().sub(&b.numeric())),
            scalar!("pg_wal_lsn_diff", |a: &Lsn, b: &Lsn| a.numeric().sub(&b.numeric())),
            scalar!("pg_walfile_name", |lsn: &Lsn| segment_name(lsn)),
            scalar!("pg_walfile_name_offset", |lsn: &Lsn| {
                Datum::tuple([Datum::text(segment_name(lsn)), Datum::Int4((lsn.0 % SEGMENT_BYTES) as i32)])
            }),
            scalar!("pg_lsn_pli", |a: &Lsn, bytes: &Numeric| from_numeric(&a.numeric().add(bytes)?)),
            scalar!("sql5023", |bytes: &Numeric, a: &Lsn| from_numeric(&a.numeric().add(bytes)?)),
            scalar!("pg_lsn_mii", |a: &Lsn, bytes: &Numeric| from_numeric(&a.numeric().sub(bytes)?)),
            scalar!("numeric_pg_lsn", |value: &Numeric| from_numeric(value)),
        ],
    ],
    ..Module::EMPTY
};

/// The name of the WAL file in which PostgreSQL would have this position, on the first timeline.
fn segment_name(lsn: &Lsn) -> String {
    format!("00000001{:08X}{:08X}", lsn.0 >> 32, (lsn.0 % (1 << 32)) / SEGMENT_BYTES)
}

fn from_numeric(value: &Numeric) -> SqlResult<Lsn> {
    if !value.is_finite() {
        let message = format!("cannot convert {} to pg_lsn", if value.is_nan() { "NaN" } else { "infinity" });
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let position = value.round(0)?.as_scaled().and_then(|(position, _)| u64::try_from(position).ok());
    position.map(Lsn).ok_or_else(|| SqlError::invalid_parameter("pg_lsn out of range"))
}
