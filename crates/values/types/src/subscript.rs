//! Subscripts and slices.

use std::sync::Arc;

use crate::modules::geometry;
use crate::modules::hstore::Hstore;
use crate::{ArrayValue, Datum, json};

/// `None` for NULL.
pub(crate) fn integer(value: &Datum) -> Option<i64> {
    match value {
        Datum::Int2(value) => Some(i64::from(*value)),
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        _ => None,
    }
}

/// NULL if the element does not exist.
pub fn element(container: &Datum, subscripts: &[Datum]) -> Datum {
    let found = match container {
        Datum::Array(array) => position(array, subscripts).map(|offset| array.elements[offset].clone()),
        Datum::Jsonb(document) => json::subscript(document, subscripts),
        Datum::Custom(_) if let [Datum::Text(key)] = subscripts => {
            container.downcast::<Hstore>().and_then(|map| map.get(key).cloned())
        }
        Datum::Custom(_) if let [Datum::Int4(index)] = subscripts => geometry::subscript::element(container, *index),
        _ => None,
    };
    found.unwrap_or_default()
}

/// The offset of an element in row-major order.
pub fn position(array: &ArrayValue, indexes: &[Datum]) -> Option<usize> {
    if indexes.len() != array.dimensions.len() {
        return None;
    }
    indexes.iter().zip(&array.dimensions).try_fold(0, |outer, (index, (length, lower))| {
        let offset = integer(index)?.checked_sub(i64::from(*lower))?;
        (0..i64::from(*length)).contains(&offset).then(|| outer * *length as usize + offset as usize)
    })
}

/// The offsets of the elements within `spans`, which has a lower and an upper subscript for each dimension of the array.
pub(crate) fn positions(array: &ArrayValue, spans: &[(i64, i64)]) -> Vec<usize> {
    spans.iter().zip(&array.dimensions).fold(vec![0], |outer, (&(from, to), &(length, lower))| {
        let inner =
            |outer: usize| (from..=to).map(move |index| outer * length as usize + (index - i64::from(lower)) as usize);
        outer.into_iter().flat_map(inner).collect()
    })
}

/// The part of the array within the bounds, renumbered from 1. An omitted bound is `None`; a NULL bound gives NULL.
pub fn slice(value: &Datum, bounds: &[[Option<Datum>; 2]]) -> Datum {
    let Datum::Array(array) = value else { return Datum::Null };
    if bounds.iter().flatten().flatten().any(Datum::is_null) {
        return Datum::Null;
    }
    let span = |(dimension, &(length, lower)): (usize, &(i32, i32))| {
        let bound = |side: usize| bounds.get(dimension).and_then(|bounds| integer(bounds[side].as_ref()?));
        let (first, last) = (i64::from(lower), i64::from(lower) + i64::from(length) - 1);
        (bound(0).map_or(first, |bound| bound.max(first)), bound(1).map_or(last, |bound| bound.min(last)))
    };
    let spans: Vec<(i64, i64)> = array.dimensions.iter().enumerate().map(span).collect();
    if bounds.len() > spans.len() || spans.iter().any(|(lower, upper)| lower > upper) {
        return Datum::array(array.element, Vec::new());
    }
    Datum::Array(Arc::new(ArrayValue {
        element: array.element,
        dimensions: spans.iter().map(|(lower, upper)| ((upper - lower + 1) as i32, 1)).collect(),
        elements: positions(array, &spans).into_iter().map(|offset| array.elements[offset].clone()).collect(),
    }))
}
