//! The input, output and send functions of types, called by name, as in `textin(int4out(1))`.

use sqlstate::SqlResult;
use types::convert::FromDatum;
use types::{Datum, Oid, SqlType, TypeCategory};

use super::FunctionEntry;
use crate::native::{Call, ScalarFn};

const ANY_VALUE: [SqlType; 5] =
    [SqlType::ANY, SqlType::ANYELEMENT, SqlType::ANYNONARRAY, SqlType::ANYCOMPATIBLE, SqlType::ANYCOMPATIBLENONARRAY];

/// The implementation of a function that a type names as one of the three.
pub(super) fn implementation(function: &FunctionEntry) -> Option<ScalarFn> {
    let first = SqlType::from(*function.args.first()?);
    let is_named = |ty: Oid, name: fn(&types::TypeEntry) -> &'static str| {
        // The functions of arrays, enums and ranges are polymorphic.
        let is_generic = SqlType::from(ty).category() == TypeCategory::Pseudo;
        types::all().iter().any(|entry| (is_generic || entry.oid == ty) && name(entry) == function.name)
            || is_generic && matches!(function.name, "enum_out" | "enum_send")
    };
    match SqlType::from(function.result) {
        result if result.category() == TypeCategory::Pseudo && result != SqlType::CSTRING => None,
        // An input function that takes a modifier would have to validate it.
        result if first == SqlType::CSTRING && function.args.len() == 1 => {
            is_named(result.oid, |entry| entry.input).then_some(input)
        }
        // No value has one of these types, so their output functions are placeholders.
        SqlType::CSTRING if ANY_VALUE.contains(&first) => None,
        SqlType::CSTRING => is_named(first.oid, |entry| entry.output).then_some(output),
        SqlType::BYTEA => is_named(first.oid, |entry| entry.send).then_some(send),
        _ => None,
    }
}

fn input(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Datum::parse(FromDatum::from_datum(args[0])?, call.result, call.ctx)
}

fn output(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Ok(Datum::text(args[0].text_form(call.arg_type(0), call.ctx)?))
}

fn send(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let mut out = Vec::new();
    args[0].to_binary(call.arg_type(0), call.ctx, &mut out)?;
    Ok(Datum::Bytea(out.into()))
}
