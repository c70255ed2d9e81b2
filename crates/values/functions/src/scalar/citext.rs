//! The extension citext. Its values are text; comparisons ignore case because [`compare`](types::compare) knows the type.

use sqlstate::SqlResult;
use types::letter_case::lower;
use types::{Datum, SqlType};

use crate::native::{Call, Rows, SetTable, Table, column, comparisons, scalar};

pub(super) const FUNCTIONS: &[Table] = &[
    comparisons!("citext_"),
    comparisons!("citext_pattern_"),
    &[
        ("citext_regexp_match", |call, args| of_text("regexp_match", call, &ignoring_case(args, 2))),
        ("citext_regexp_replace", |call, args| of_text("regexp_replace", call, &ignoring_case(args, 3))),
        ("citext_regexp_split_to_array", |call, args| of_text("regexp_split_to_array", call, &ignoring_case(args, 2))),
        scalar!("citext_strpos", |call; text: &str, part: &str| of_text("strpos", call, &[lower(text), lower(part)].map(Datum::text))),
        scalar!("citext_replace", |call; text: &Datum, part: &Datum, replacement: &Datum| {
            of_text("regexp_replace", call, &[text.clone(), part.clone(), replacement.clone(), Datum::text("giq")])
        }),
        scalar!("citext_split_part", |call; text: &Datum, delimiter: &Datum, field: i32| split_part(call, text, delimiter, field)),
        scalar!("citext_translate", |call; text: &Datum, from: &str, to: &Datum| {
            let once = of_text("translate", call, &[text.clone(), Datum::text(lower(from)), to.clone()])?;
            of_text("translate", call, &[once, Datum::text(types::letter_case::upper(from)), to.clone()])
        }),
    ],
];

pub(crate) const SET_FUNCTIONS: SetTable = &[
    ("citext_regexp_matches", |call, args| regexp_rows(args, |args| super::all_matches(call, args))),
    ("citext_regexp_split_to_table", |call, args| {
        regexp_rows(args, |args| super::regexp_split(call, args, "regexp_split_to_table"))
    }),
];

/// The arguments of a regular expression function, with the flag `i` before those at `flags_position`.
fn ignoring_case(args: &[&Datum], flags_position: usize) -> Vec<Datum> {
    let flags = if let Some(Datum::Text(flags)) = args.get(flags_position) { flags } else { "" };
    args[..flags_position].iter().copied().cloned().chain([Datum::text(format!("i{flags}"))]).collect()
}

fn regexp_rows(args: &[&Datum], values: impl Fn(&[&Datum]) -> SqlResult<Vec<Datum>>) -> SqlResult<Rows> {
    values(&ignoring_case(args, 2).iter().collect::<Vec<_>>()).map(column)
}

/// Calls the overload of a function that takes text.
fn of_text(name: &str, call: &Call<'_>, args: &[Datum]) -> SqlResult<Datum> {
    let types: Vec<SqlType> = args.iter().map(Datum::natural_type).collect();
    let function = super::by_name(name).iter().find(|entry| entry.args.iter().eq(types.iter().map(|ty| &ty.oid)));
    let function = function.expect("each citext function has an overload for text");
    super::call(function.id, &Call::new(call.ctx, &types, call.result), &args.iter().collect::<Vec<_>>())
}

/// Unlike the function for text, it returns NULL for a field that does not exist. The flag `q` makes the pattern a literal.
fn split_part(call: &Call<'_>, text: &Datum, delimiter: &Datum, field: i32) -> SqlResult<Datum> {
    let fields = super::regexp_split(call, &[text, delimiter, &Datum::text("iq")], "split_part")?;
    Ok(fields.into_iter().zip(1..).find(|(_, number)| *number == field).map_or(Datum::Null, |(text, _)| text))
}
