//! Functions about collations, and the functions that a collation rules out.

use sqlstate::{SqlError, SqlResult};
use types::convert::OidArg;
use types::{Collation, Datum, FunctionId, Oid, SqlType};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    ("pg_collation_for", |call, _| collation_for(call)),
    scalar!("pg_collation_actual_version", |oid: OidArg| Collation::from_oid(Oid(oid.0)).version()),
]];

/// Fails if the function cannot work under the collation: with 42P22 for a conflict, and with 0A000 if it matches parts of strings and
/// the collation is nondeterministic. Version 18 allows some of the latter.
pub fn check_collation(function: FunctionId, collation: Collation, is_version_18: bool) -> SqlResult<()> {
    let is_conflict = collation == Collation::CONFLICT;
    let Some(entry) = super::by_id(function).filter(|_| is_conflict || !collation.is_deterministic()) else {
        return Ok(());
    };
    let (operation, is_supported) = match entry.source {
        "textlike" | "textnlike" | "namelike" | "namenlike" => ("LIKE", is_version_18),
        "texticlike" | "texticnlike" | "nameiclike" | "nameicnlike" => ("ILIKE", false),
        "textpos" | "replace_text" | "split_part" | "text_to_array" | "text_to_array_null" | "text_to_table"
        | "text_to_table_null" => ("substring searches", is_version_18),
        "text_starts_with" => ("substring searches", false),
        source if source.contains("regex") => ("regular expressions", false),
        "lower" | "upper" | "initcap" | "casefold" => ("case mapping", true),
        _ if matches!(entry.name, "min" | "max") => ("string comparison", true),
        _ => return Ok(()),
    };
    if is_conflict {
        return Err(indeterminate_collation(operation));
    }
    let message = format!("nondeterministic collations are not supported for {operation}");
    if is_supported { Ok(()) } else { Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)) }
}

/// Whether the result depends on which characters are letters, and on their case.
pub fn uses_ctype(function: FunctionId) -> bool {
    let source = super::by_id(function).map_or("", |entry| entry.source);
    matches!(
        source,
        "lower" | "upper" | "initcap" | "casefold" | "texticlike" | "texticnlike" | "nameiclike" | "nameicnlike"
    ) || source.contains("regex")
}

pub fn indeterminate_collation(operation: &str) -> SqlError {
    SqlError::new(
        sqlstate::INDETERMINATE_COLLATION,
        format!("could not determine which collation to use for {operation}"),
    )
    .with_hint("Use the COLLATE clause to set the collation explicitly.")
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
