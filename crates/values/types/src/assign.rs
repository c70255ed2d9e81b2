//! Assignment to an element, a slice or a field of a value.

use std::sync::Arc;

use crate::io::{ELEMENTS_MAX, check_dimensions, too_large};
use crate::modules::geometry;
use crate::modules::hstore::Hstore;
use crate::subscript::{integer, position, positions};
use crate::{ArrayValue, Datum, RowType, SqlType, json};
use sqlstate::{SqlError, SqlResult};

/// The lower and upper subscript in each dimension.
type Span = (i64, i64);

fn subscript_error(message: &str) -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message)
}

fn required(subscript: &Datum) -> SqlResult<i64> {
    integer(subscript).ok_or_else(|| {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array subscript in assignment must not be null")
    })
}

impl Datum {
    /// The value, of type `ty`, after `self[subscripts] = value`.
    pub fn with_element(mut self, ty: SqlType, subscripts: &[Datum], value: Datum) -> SqlResult<Datum> {
        self.set_element(ty, subscripts, value)?;
        Ok(self)
    }

    /// `self[subscripts] = value`. Only shared parts are copied. After an error, `self` is unchanged.
    pub fn set_element(&mut self, ty: SqlType, subscripts: &[Datum], value: Datum) -> SqlResult<()> {
        match (&mut *self, ty.base(), subscripts) {
            (Datum::Array(array), ..) => set_in_array(Arc::make_mut(array), subscripts, value)?,
            (document, SqlType::JSONB, _) => json::assign(document, subscripts, value)?,
            (map, SqlType::HSTORE, [key]) => *map = Hstore::assign(map, key, &value)?,
            (shape, ..) if let Some(element) = geometry::subscript::element_type(ty) => {
                let subscripts = subscripts.iter().map(required).collect::<SqlResult<Vec<i64>>>()?;
                geometry::subscript::assign(shape, element, &subscripts, &value)?;
            }
            (null, ..) => *null = Datum::Array(array_or_empty(Datum::Null, ty)).with_element(ty, subscripts, value)?,
        }
        Ok(())
    }

    /// The array after `self[bounds] = source`. An omitted bound is `None`.
    pub fn with_slice(self, ty: SqlType, bounds: &[[Option<Datum>; 2]], source: &Datum) -> SqlResult<Datum> {
        let given = |bound: &Option<Datum>| bound.as_ref().map(required).transpose();
        let bounds =
            bounds.iter().map(|[lower, upper]| Ok((given(lower)?, given(upper)?))).collect::<SqlResult<Vec<_>>>()?;
        let Datum::Array(source) = source else { return Ok(self) };
        let mut shared = array_or_empty(self, ty);
        let array = Arc::make_mut(&mut shared);
        let spans = slice_spans(array, &bounds)?;
        cover(array, &spans)?;
        let offsets = positions(array, &spans);
        if offsets.len() > source.elements.len() {
            return Err(subscript_error("source array too small"));
        }
        for (offset, value) in offsets.into_iter().zip(&source.elements) {
            array.elements[offset] = value.clone();
        }
        Ok(Datum::Array(shared))
    }

    /// The row after `self.field = value`. NULL counts as a row of `width` NULLs.
    pub fn with_field(self, row_type: RowType, index: usize, width: usize, value: Datum) -> Datum {
        let mut fields = if let Datum::Record(fields) = self { fields.to_vec() } else { Vec::new() };
        fields.resize(width.max(index + 1), Datum::Null);
        fields[index] = value;
        Datum::record(row_type, fields)
    }
}

fn set_in_array(array: &mut ArrayValue, subscripts: &[Datum], value: Datum) -> SqlResult<()> {
    if position(array, subscripts).is_none() {
        let span = |subscript: &Datum| required(subscript).map(|index| (index, index));
        let spans = subscripts.iter().map(span).collect::<SqlResult<Vec<Span>>>()?;
        if !array.elements.is_empty() && array.dimensions.len() != spans.len() {
            return Err(subscript_error("wrong number of array subscripts"));
        }
        cover(array, &spans)?;
    }
    let offset = position(array, subscripts).expect("the array covers the subscripts");
    array.elements[offset] = value;
    Ok(())
}

fn array_or_empty(value: Datum, ty: SqlType) -> Arc<ArrayValue> {
    match value {
        Datum::Array(array) => array,
        _ => {
            let element = ty.element().unwrap_or(SqlType::TEXT).base();
            Arc::new(ArrayValue { element, dimensions: Vec::new(), elements: Vec::new() })
        }
    }
}

/// Completes the bounds of a slice with those of the array.
fn slice_spans(array: &ArrayValue, bounds: &[(Option<i64>, Option<i64>)]) -> SqlResult<Vec<Span>> {
    let spans: Vec<Span> = if array.elements.is_empty() {
        bounds.iter().map(|(lower, upper)| lower.zip(*upper)).collect::<Option<_>>().ok_or_else(|| {
            subscript_error("array slice subscript must provide both boundaries").with_detail(
                "When assigning to a slice of an empty array value, slice boundaries must be fully specified.",
            )
        })?
    } else if bounds.len() > array.dimensions.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    } else {
        let given = bounds.iter().copied().chain(std::iter::repeat((None, None)));
        spans_of(array).zip(given).map(|(own, given)| (given.0.unwrap_or(own.0), given.1.unwrap_or(own.1))).collect()
    };
    if spans.iter().any(|(lower, upper)| lower > upper) {
        return Err(subscript_error("upper bound cannot be less than lower bound"));
    }
    Ok(spans)
}

fn spans_of(array: &ArrayValue) -> impl Iterator<Item = Span> {
    array.dimensions.iter().map(|(length, lower)| (i64::from(*lower), i64::from(*lower) + i64::from(*length) - 1))
}

/// Extends the array with NULLs until it contains `spans`. Only an empty or one-dimensional array can grow.
fn cover(array: &mut ArrayValue, spans: &[Span]) -> SqlResult<()> {
    if array.elements.is_empty() {
        let (dimensions, count) = dimensions_of(spans)?;
        (array.dimensions, array.elements) = (dimensions, vec![Datum::Null; count]);
        return Ok(());
    }
    let own: Vec<Span> = spans_of(array).collect();
    let union: Vec<Span> = own.iter().zip(spans).map(|(a, b)| (a.0.min(b.0), a.1.max(b.1))).collect();
    if union == own {
        return Ok(());
    }
    if own.len() > 1 {
        return Err(subscript_error("array subscript out of range"));
    }
    let (dimensions, count) = dimensions_of(&union)?;
    array.elements.splice(..0, std::iter::repeat_n(Datum::Null, (own[0].0 - union[0].0) as usize));
    array.elements.resize(count, Datum::Null);
    array.dimensions = dimensions;
    Ok(())
}

/// The dimensions and the number of elements of an array with these spans.
fn dimensions_of(spans: &[Span]) -> SqlResult<(Vec<(i32, i32)>, usize)> {
    let dimension = |(lower, upper): &Span| {
        Some((i32::try_from(upper.checked_sub(*lower)? + 1).ok()?, i32::try_from(*lower).ok()?))
    };
    let dimensions: Vec<_> = spans.iter().map(dimension).collect::<Option<_>>().ok_or_else(too_large)?;
    check_dimensions(&dimensions)?;
    let count = dimensions.iter().try_fold(1_i64, |count, (length, _)| count.checked_mul(i64::from(*length)));
    let count = count.filter(|count| *count <= ELEMENTS_MAX).ok_or_else(too_large)? as usize;
    interrupt::reserve(count * size_of::<Datum>())?;
    Ok((dimensions, count))
}
