//! The functions that evaluate an SQL/JSON path over jsonb, and the SQL/JSON constructs.

mod constructors;
mod conversions;
mod datetime;
mod execute;
mod item;
mod query;
mod table;

use execute::{Evaluation, Variables};
use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::jsonpath::JsonPath;
use types::{Datum, Jsonb};

use crate::native::{Call, SetTable, Table, column};
use crate::sql_json::Form;

pub(super) const FUNCTIONS: &[Table] = &[&[
    ("sql_json", construct),
    ("jsonb_path_exists", exists::<false>),
    ("jsonb_path_exists_tz", exists::<true>),
    ("jsonb_path_exists_opr", exists::<false>),
    ("jsonb_path_match", matches::<false>),
    ("jsonb_path_match_tz", matches::<true>),
    ("jsonb_path_match_opr", matches::<false>),
    ("jsonb_path_query_array", as_array::<false>),
    ("jsonb_path_query_array_tz", as_array::<true>),
    ("jsonb_path_query_first", first::<false>),
    ("jsonb_path_query_first_tz", first::<true>),
]];

pub(super) const SET_FUNCTIONS: SetTable =
    &[("sql_json_table", table::rows), ("jsonb_path_query", all::<false>), ("jsonb_path_query_tz", all::<true>)];

/// The items that the path yields, and whether an error ended the evaluation early.
struct Outcome {
    items: Vec<Jsonb>,
    is_complete: bool,
}

/// The operators have only the first two arguments, and are always silent.
fn is_silent(args: &[&Datum]) -> bool {
    !matches!(args.get(3), Some(Datum::Bool(false)))
}

/// `target, path [, variables, silent]`
fn evaluate(call: &Call<'_>, args: &[&Datum], uses_zone: bool) -> SqlResult<Outcome> {
    let (root, path) = (<&Jsonb>::from_datum(args[0])?, <&JsonPath>::from_datum(args[1])?);
    let variables = args.get(2).map(|variables| <&Jsonb>::from_datum(variables)).transpose()?;
    if variables.is_some_and(|variables| !matches!(variables, Jsonb::Object(_))) {
        return Err(SqlError::invalid_parameter("\"vars\" argument is not an object")
            .with_detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object."));
    }
    let mut items = Vec::new();
    let is_complete = match Evaluation::run(
        path,
        root,
        variables.map_or(Variables::AllNull, Variables::Object),
        uses_zone,
        call.ctx,
        &mut items,
    ) {
        Err(error) if is_silent(args) && execute::is_suppressible(&error) => false,
        result => result.map(|()| true)?,
    };
    Ok(Outcome {
        items: items.into_iter().map(|item| item.into_json(call.ctx)).collect::<SqlResult<_>>()?,
        is_complete,
    })
}

fn exists<const USES_ZONE: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    // A lax path is decided by its first item, whatever error follows it.
    let is_lax = !<&JsonPath>::from_datum(args[1])?.strict;
    let silently = evaluate(call, &args[..args.len().min(3)], USES_ZONE)?;
    if silently.is_complete || is_lax && !silently.items.is_empty() {
        return Ok(Datum::Bool(!silently.items.is_empty()));
    }
    evaluate(call, args, USES_ZONE).map(|_| Datum::Null)
}

fn matches<const USES_ZONE: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    match evaluate(call, args, USES_ZONE)?.items[..] {
        [Jsonb::Bool(value)] => Ok(Datum::Bool(value)),
        [Jsonb::Null] => Ok(Datum::Null),
        _ if is_silent(args) => Ok(Datum::Null),
        _ => Err(SqlError::new(sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected")),
    }
}

fn as_array<const USES_ZONE: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Ok(Datum::Jsonb(Jsonb::Array(evaluate(call, args, USES_ZONE)?.items.into()).within_depth_limit(0)?.into()))
}

fn first<const USES_ZONE: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Ok(evaluate(call, args, USES_ZONE)?.items.into_iter().next().map_or(Datum::Null, |item| Datum::Jsonb(item.into())))
}

fn all<const USES_ZONE: bool>(call: &Call<'_>, args: &[&Datum]) -> SqlResult<crate::native::Rows> {
    Ok(column(evaluate(call, args, USES_ZONE)?.items.into_iter().map(|item| Datum::Jsonb(item.into())).collect()))
}

fn construct(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let form = args
        .first()
        .and_then(|form| Form::decode(form))
        .ok_or_else(|| SqlError::not_supported("a direct call of sql_json"))?;
    if form.construct.is_query() {
        query::evaluate(call, form, &args[1..])
    } else {
        constructors::evaluate(call, form, &args[1..])
    }
}
