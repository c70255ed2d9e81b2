//! Which built-in types and functions this crate implements. docs/reference/builtins.md is generated from it.

use types::{Datum, EvalContext, SqlType, TypeEntry, TypeKind};

use crate::scalar::{self, FunctionEntry, FunctionKind};
use crate::{Accumulator, set_returning};

/// The types that a column can have, without their array types.
pub fn types() -> impl Iterator<Item = &'static TypeEntry> {
    types::all()
        .iter()
        .filter(|entry| entry.kind != TypeKind::Pseudo && !entry.is_array() && has_input(entry.oid.into()))
}

/// Scalar functions, set-returning functions and aggregates. The binder, the executor and the session implement further
/// ones: window functions, and those that need the catalog or a transaction.
pub fn functions() -> impl Iterator<Item = &'static FunctionEntry> {
    scalar::all().iter().filter(|entry| {
        let has_code = match entry.kind {
            FunctionKind::Aggregate => Accumulator::supports(entry),
            _ => scalar::native(entry.id).is_some() || set_returning::is_native(entry.id),
        };
        // SQL cannot call the functions behind the SQL/JSON constructs.
        has_code
            && !entry.source.starts_with("sql_json")
            && entry.args.iter().chain([&entry.result]).all(|oid| has_input((*oid).into()))
    })
}

/// Whether the type has an input function. That of a pseudo-type depends on the actual type.
fn has_input(ty: SqlType) -> bool {
    let is_missing = |error: sqlstate::SqlError| error.0.state.as_str() == sqlstate::FEATURE_NOT_SUPPORTED;
    ty.entry().is_some_and(|entry| entry.kind == TypeKind::Pseudo)
        || !Datum::parse("", ty, &EvalContext::detached()).is_err_and(is_missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_works_is_listed() {
        let has_type = |name| types().any(|entry| entry.name == name);
        assert!(has_type("int4range") && has_type("hstore") && !has_type("gtsvector") && !has_type("anyarray"));
        let has_function = |name| functions().any(|entry| entry.name == name);
        assert!(has_function("lower") && has_function("unnest") && has_function("range_agg"));
        assert!(
            !has_function("xmlagg")
                && !has_function("table_to_xml")
                && !has_function("gtsvectorin")
                && !has_function("pgp_pub_encrypt")
        );
    }
}
