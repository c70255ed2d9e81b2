//! Functions about collations, and the functions that a nondeterministic collation rules out.

use sqlstate::{SqlError, SqlResult};
use types::convert::OidArg;
use types::{Collation, Datum, FunctionId, Oid, SqlType};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    ("pg_collation_for", |call, _| collation_for(call)),
    scalar!("pg_collation_actual_version", |oid: OidArg| Collation::from_oid(Oid(oid.0)).version()),
]];

/// 0A000 if the function matches parts of strings and the collation is nondeterministic.
pub fn check_collation(function: FunctionId, collation: Collation) -> SqlResult<()> {
    let Some(entry) = super::by_id(function).filter(|_| !collation.is_deterministic()) else { return Ok(()) };
    let operation = match entry.source {
        "textlike" | "textnlike" | "namelike" | "namenlike" => "LIKE",
        "texticlike" | "texticnlike" | "nameiclike" | "nameicnlike" => "ILIKE",
        "textpos" | "replace_text" | "split_part" | "text_starts_with" => "substring searches",
        source if source.starts_with("text_to_array") || source.starts_with("text_to_table") => "substring searches",
        source if source.contains("regex") => "regular expressions",
        _ => return Ok(()),
    };
    let message = format!("nondeterministic collations are not supported for {operation}");
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

fn collation_for(call: &Call<'_>) -> SqlResult<Datum> {
    match call.arg_type(0) {
        SqlType::UNKNOWN => Ok(Datum::Null),
        ty if ty.is_collatable() => {
            Ok(Datum::text(Datum::Oid(ty.collation.oid().0).text_form(SqlType::REGCOLLATION, call.ctx)?))
        }
        ty => {
            let message = format!("collations are not supported by type {}", call.ctx.describe_type(ty));
            Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message))
        }
    }
}
