//! The expressions that have one value for a row, whenever a view computes it.
//!
//! Those are the immutable ones, and the stable ones that depend only on settings or on the definitions of types. A view runs under
//! stored settings, and is computed again if such a definition changes.

use functions::Expr;
use types::{Definitions, FunctionId, SqlType, Volatility};

/// The beginnings of the names of the stable built-in functions that read neither the clock nor the session nor the catalog.
#[rustfmt::skip]
const CONSTANT_FUNCTIONS: &[&str] = &[
    "date", "time", "interval_", "extract", "make_timestamptz", "overlaps", "generate_series",
    "to_char", "to_date", "to_timestamp", "to_number", "money", "numeric",
    "concat", "anytextcat", "textanycat", "quote_", "array_to_", "convert", "length", "variadic_", "enum_", "xml",
    "json", "to_json", "row_to_json", "sql_json_",
    "to_ts", "ts_headline", "ts_match_", "plainto_", "phraseto_", "websearch_to_", "unaccent",
];

/// Whether a node that is not immutable is constant, given the definitions of its [`types_within`].
pub(super) fn is_constant(node: &Expr) -> bool {
    match node {
        Expr::Cast { .. } => true,
        _ => node.builtin_function().is_some_and(is_constant_function),
    }
}

pub(super) fn is_constant_function(function: FunctionId) -> bool {
    functions::by_id(function).is_some_and(|entry| match entry.volatility {
        Volatility::Immutable => true,
        // `timetz AT TIME ZONE` uses the offset that the zone has today.
        Volatility::Stable => {
            (entry.name == "format" || CONSTANT_FUNCTIONS.iter().any(|start| entry.name.starts_with(start)))
                && !entry.source.starts_with("timetz_zone")
        }
        Volatility::Volatile => false,
    })
}

/// These types, and those of their elements, fields and bounds at any depth.
pub(super) fn types_within(mut pending: Vec<SqlType>, definitions: &dyn Definitions) -> Vec<SqlType> {
    let mut found = Vec::new();
    while let Some(ty) = pending.pop() {
        if !found.contains(&ty) {
            found.push(ty);
            pending.extend(ty.element().into_iter().chain(definitions.range_subtype(ty)));
            if let Some(fields) = ty.is_row().then(|| definitions.columns(ty)).flatten() {
                pending.extend(fields.iter().map(|(_, field)| *field));
            }
        }
    }
    found
}

/// Whether the text form of a value is the name of an object, which a view does not follow.
pub(super) fn names_object(ty: SqlType) -> bool {
    ty.is_reg() || ty.base() == SqlType::ACLITEM
}
