//! `array_ops`: an entry for each element.

use types::Datum;

use super::{Methods, Query, key_of};

pub(super) const METHODS: Methods = Methods {
    entries: |array, _| entries(array),
    strategies: &[
        ("arraycontains", |array, _| Ok(Query::and(element_keys(array).map(Query::entry)))),
        ("arrayoverlap", |array, _| Ok(Query::or(element_keys(array).map(Query::entry)))),
        ("arraycontained", |array, _| Ok(Query::or(element_keys(array).chain([EMPTY]).map(Query::entry)))),
        ("array_eq", |array, _| Ok(Query::and(entries(array).into_iter().map(Query::entry)))),
    ],
};

/// The entry of an empty array, which every array contains.
const EMPTY: Vec<u8> = Vec::new();

fn entries(array: &Datum) -> Vec<Vec<u8>> {
    let keys: Vec<_> = element_keys(array).collect();
    if keys.is_empty() { vec![EMPTY] } else { keys }
}

fn element_keys(array: &Datum) -> impl Iterator<Item = Vec<u8>> {
    let array = if let Datum::Array(array) = array { Some(array) } else { None };
    array.into_iter().flat_map(|array| array.elements.iter().map(|element| key_of(element, array.element.base())))
}
