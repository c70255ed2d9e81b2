//! Functions that rearrange the first dimension of an array.

use std::cmp::Ordering;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::{ArrayValue, Datum, EvalContext, compare};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("array_reverse", |array: &ArrayValue| rebuilt(array, &Vec::from_iter(slices(array).rev()), None)),
    scalar!("array_shuffle", |call; array: &ArrayValue| sample(array, None, call.ctx)),
    scalar!("array_sample", |call; array: &ArrayValue, count: i32| sample(array, Some(count), call.ctx)),
    ("array_sort", sort),
    ("array_sort_order", sort),
    ("array_sort_order_nulls_first", sort),
]];

/// The elements under each subscript of the first dimension.
fn slices(array: &ArrayValue) -> std::slice::Chunks<'_, Datum> {
    let width: usize = array.dimensions.iter().skip(1).map(|(length, _)| *length as usize).product();
    array.elements.chunks(width.max(1))
}

fn rebuilt(array: &ArrayValue, slices: &[&[Datum]], lower_bound: Option<i32>) -> Datum {
    if slices.is_empty() {
        return Datum::array(array.element, Vec::new());
    }
    let mut dimensions = array.dimensions.clone();
    dimensions[0] = (slices.len() as i32, lower_bound.unwrap_or(dimensions[0].1));
    Datum::Array(Arc::new(ArrayValue { element: array.element, dimensions, elements: slices.concat() }))
}

/// A Fisher-Yates shuffle that ends after `count` steps.
fn sample(array: &ArrayValue, count: Option<i32>, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let mut slices: Vec<_> = slices(array).collect();
    let length = slices.len();
    let Some(wanted) = count.map_or(Ok(length), usize::try_from).ok().filter(|wanted| *wanted <= length) else {
        return Err(SqlError::invalid_parameter(format!("sample size must be between 0 and {length}")));
    };
    for position in 0..wanted {
        interrupt::checkpoint();
        slices.swap(position, super::random::between(position as i64, length as i64 - 1, ctx)? as usize);
    }
    Ok(rebuilt(array, &slices[..wanted], count.map(|_| 1)))
}

fn sort(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let array = <&ArrayValue>::from_datum(args[0])?;
    let descending = matches!(args.get(1), Some(Datum::Bool(true)));
    // NULLs within a slice are large, as in any comparison of arrays.
    let nulls_first = match args.get(2) {
        Some(Datum::Bool(first)) if array.dimensions.len() == 1 => *first,
        _ => descending,
    };
    let ty = array.element.with_collation(call.collation());
    let order = |(a, b): (&Datum, &Datum)| match (a.is_null(), b.is_null()) {
        (false, false) if descending => compare(b, a, ty),
        (false, false) => compare(a, b, ty),
        (a, b) if nulls_first => b.cmp(&a),
        (a, b) => a.cmp(&b),
    };
    let mut slices: Vec<_> = slices(array).collect();
    slices.sort_by(|a, b| {
        interrupt::checkpoint();
        a.iter().zip(*b).map(order).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    });
    Ok(rebuilt(array, &slices, None))
}
