//! `array_ops` and the classes of intarray: an entry for each element.

use sqlstate::SqlResult;
use types::convert::FromDatum;
use types::modules::query_int::IntQuery;
use types::{Datum, EvalContext, SqlType};

use super::query::{Methods, Query, key_of};

pub(super) const METHODS: Methods = Methods {
    entries: |array, _| entries(array),
    strategies: &[
        ("arraycontains", containing),
        ("_int_contains", containing),
        ("arrayoverlap", overlapping),
        ("_int_overlap", overlapping),
        ("arraycontained", contained),
        ("_int_contained", contained),
        ("boolop", |query, _| {
            let has = |value: &i32| Query::entry(key_of(&Datum::Int4(*value), SqlType::INT4));
            Ok(Query::of_boolean(<&IntQuery>::from_datum(query)?, has))
        }),
        ("array_eq", |array, _| Ok(Query::and(entries(array).into_iter().map(Query::entry)))),
    ],
};

/// The entry of an empty array, which every array contains.
const EMPTY: Vec<u8> = Vec::new();

fn containing(array: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    Ok(Query::and(element_keys(array).map(Query::entry)))
}

fn overlapping(array: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    Ok(Query::or(element_keys(array).map(Query::entry)))
}

fn contained(array: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    Ok(Query::or(element_keys(array).chain([EMPTY]).map(Query::entry)))
}

fn entries(array: &Datum) -> Vec<Vec<u8>> {
    let keys: Vec<_> = element_keys(array).collect();
    if keys.is_empty() { vec![EMPTY] } else { keys }
}

fn element_keys(array: &Datum) -> impl Iterator<Item = Vec<u8>> {
    let array = if let Datum::Array(array) = array { Some(array) } else { None };
    array.into_iter().flat_map(|array| array.elements.iter().map(|element| key_of(element, array.element.base())))
}
