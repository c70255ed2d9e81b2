//! The extension intarray: arrays of integers as lists and sets. They must not have NULLs.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::query_int::IntQuery;
use types::{ArrayValue, Datum, SqlType};

use crate::native::{Call, Module, Table, scalar};

pub(super) const MODULE: Module = Module { functions: &[FUNCTIONS], ..Module::EMPTY };

const FUNCTIONS: Table = &[
    scalar!("intset", |value: i32| array([value])),
    scalar!("icount", |a: &ArrayValue| a.elements.len() as i32),
    scalar!("idx", |a: &ArrayValue, value: i32| list(a)?
        .iter()
        .position(|it| *it == value)
        .map_or(0_i32, |at| at as i32 + 1)),
    ("sort", sort),
    ("subarray", subarray),
    scalar!("sort_asc", |a: &ArrayValue| shaped_like(a, sorted(list(a)?))),
    scalar!("sort_desc", |a: &ArrayValue| shaped_like(a, sorted(list(a)?).into_iter().rev())),
    scalar!("uniq", |a: &ArrayValue| shaped_like(a, without_repeats(list(a)?))),
    scalar!("intarray_push_elem", |a: &ArrayValue, value: i32| array(list(a)?.into_iter().chain([value]))),
    scalar!("intarray_push_array", |a: &ArrayValue, b: &ArrayValue| array([list(a)?, list(b)?].concat())),
    scalar!("intarray_del_elem", |a: &ArrayValue, value: i32| shaped_like(
        a,
        list(a)?.into_iter().filter(|it| *it != value)
    )),
    scalar!("intset_union_elem", |a: &ArrayValue, value: i32| array(set([list(a)?, vec![value]].concat()))),
    scalar!("_int_union", |a: &ArrayValue, b: &ArrayValue| array(set([list(a)?, list(b)?].concat()))),
    scalar!("_int_inter", |a: &ArrayValue, b: &ArrayValue| array(divide(a, b)?.0)),
    scalar!("intset_subtract", |a: &ArrayValue, b: &ArrayValue| array(divide(a, b)?.1)),
    scalar!("_int_overlap", |a: &ArrayValue, b: &ArrayValue| !divide(a, b)?.0.is_empty()),
    scalar!("_int_contained", |a: &ArrayValue, b: &ArrayValue| divide(a, b)?.1.is_empty()),
    scalar!("_int_contains", |a: &ArrayValue, b: &ArrayValue| divide(b, a)?.1.is_empty()),
    scalar!("_int_same", |a: &ArrayValue, b: &ArrayValue| sorted(list(a)?) == sorted(list(b)?)),
    scalar!("_int_different", |a: &ArrayValue, b: &ArrayValue| sorted(list(a)?) != sorted(list(b)?)),
    scalar!("boolop", |a: &ArrayValue, query: &IntQuery| satisfies(a, query)),
    scalar!("rboolop", |query: &IntQuery, a: &ArrayValue| satisfies(a, query)),
];

/// The elements of an array that must not have NULLs.
pub(super) fn elements<'a, T: FromDatum<'a>>(array: &'a ArrayValue) -> SqlResult<Vec<T>> {
    if array.elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"));
    }
    array.elements.iter().map(T::from_datum).collect()
}

fn list(array: &ArrayValue) -> SqlResult<Vec<i32>> {
    elements(array)
}

fn sorted(mut values: Vec<i32>) -> Vec<i32> {
    values.sort_unstable();
    values
}

fn without_repeats(mut values: Vec<i32>) -> Vec<i32> {
    values.dedup();
    values
}

fn set(values: Vec<i32>) -> Vec<i32> {
    without_repeats(sorted(values))
}

/// The distinct values of `a` that `b` has, and those that it lacks.
fn divide(a: &ArrayValue, b: &ArrayValue) -> SqlResult<(Vec<i32>, Vec<i32>)> {
    let b = sorted(list(b)?);
    Ok(set(list(a)?).into_iter().partition(|value| b.binary_search(value).is_ok()))
}

fn satisfies(array: &ArrayValue, query: &IntQuery) -> SqlResult<bool> {
    let values = sorted(list(array)?);
    Ok(query.holds(|value| values.binary_search(value).is_ok()))
}

fn array(values: impl IntoIterator<Item = i32>) -> Datum {
    Datum::array(SqlType::INT4, values.into_iter().map(Datum::Int4).collect())
}

/// An array with the lower bounds of `model`. If it has fewer values, they all lie along the first dimension.
fn shaped_like(model: &ArrayValue, values: impl IntoIterator<Item = i32>) -> Datum {
    let elements: Vec<Datum> = values.into_iter().map(Datum::Int4).collect();
    let mut dimensions = if elements.is_empty() { Vec::new() } else { model.dimensions.clone() };
    if elements.len() != model.elements.len() {
        for (at, (length, _)) in dimensions.iter_mut().enumerate() {
            *length = if at == 0 { elements.len() as i32 } else { 1 };
        }
    }
    Datum::Array(Arc::new(ArrayValue { element: SqlType::INT4, dimensions, elements }))
}

fn sort(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let model = <&ArrayValue>::from_datum(args[0])?;
    let (mut values, direction) = (sorted(list(model)?), args.get(1).copied().map_or(Ok("asc"), <&str>::from_datum)?);
    if direction.eq_ignore_ascii_case("desc") {
        values.reverse();
    } else if values.len() > 1 && !direction.eq_ignore_ascii_case("asc") {
        return Err(SqlError::invalid_parameter("second parameter must be \"ASC\" or \"DESC\""));
    }
    Ok(shaped_like(model, values))
}

/// A negative start or length counts from the end.
fn subarray(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let values = list(FromDatum::from_datum(args[0])?)?;
    let (start, length) = (i32::from_datum(args[1])?, args.get(2).copied().map_or(Ok(0), i32::from_datum)?);
    let count = values.len() as i32;
    let start = if start < 0 { count + start } else { (start - 1).max(0) };
    let end = if length > 0 { start.wrapping_add(length) } else { count + length };
    Ok(array(values.into_iter().take(end.max(0) as usize).skip(start.max(0) as usize)))
}
