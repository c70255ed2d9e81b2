//! Array functions and operators.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::io::{DIMENSIONS_MAX, ELEMENTS_MAX, check_dimensions, too_large, too_many_dimensions};
use types::size::check_length;
use types::{ArrayValue, Datum, SqlType, compare, same_group};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[SHAPE, ELEMENTS, BUILD, CONTAINMENT, TEXT];

fn dimension(array: &ArrayValue, number: i32) -> Option<(i32, i32)> {
    array.dimensions.get(usize::try_from(number.checked_sub(1)?).ok()?).copied()
}

const SHAPE: Table = &[
    scalar!("array_length", |array: &ArrayValue, at: i32| dimension(array, at).map(|(length, _)| length)),
    scalar!("array_lower", |array: &ArrayValue, at: i32| dimension(array, at).map(|(_, lower)| lower)),
    scalar!("array_upper", |array: &ArrayValue, at: i32| dimension(array, at)
        .map(|(length, lower)| lower + (length - 1))),
    scalar!("array_cardinality", |array: &ArrayValue| array.elements.len() as i32),
    scalar!("array_ndims", |array: &ArrayValue| {
        let count = array.dimensions.len() as i32;
        (count > 0).then_some(count)
    }),
    scalar!("array_dims", |array: &ArrayValue| {
        let shown = |(length, lower): &(i32, i32)| format!("[{lower}:{}]", lower + (length - 1));
        (!array.dimensions.is_empty()).then(|| array.dimensions.iter().map(shown).collect::<String>())
    }),
];

/// The type under which a call tests the elements of an array for equality.
fn equality_type(call: &Call<'_>, array: &ArrayValue) -> SqlType {
    array.element.with_collation(call.collation()).for_equality()
}

fn one_dimension(array: &ArrayValue, doing: &str) -> SqlResult<()> {
    if array.dimensions.len() > 1 {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!(
                "{doing} elements {} multidimensional arrays is not supported",
                if doing == "searching for" { "in" } else { "from" }
            ),
        ));
    }
    Ok(())
}

/// The subscripts at which an element is found, from `start` on.
fn positions<'a>(
    call: &Call<'_>,
    array: &'a ArrayValue,
    wanted: &'a Datum,
    start: Option<i32>,
) -> impl Iterator<Item = i32> + use<'a> {
    let ty = equality_type(call, array);
    let lower = array.dimensions.first().map_or(1, |(_, lower)| *lower);
    let numbered = array.elements.iter().zip(lower..);
    let from_start = numbered.filter(move |(_, at)| start.is_none_or(|start| *at >= start));
    from_start.filter(move |(element, _)| same_group(element, wanted, ty)).map(|(_, at)| at)
}

const ELEMENTS: Table = &[
    scalar!("array_position", |call; array: Option<&ArrayValue>, wanted: &Datum| {
        let Some(array) = array else { return Ok(Datum::Null) };
        one_dimension(array, "searching for")?;
        positions(call, array, wanted, None).next()
    }),
    scalar!("array_position_start", |call; array: Option<&ArrayValue>, wanted: &Datum, start: Option<i32>| {
        let Some(array) = array.filter(|array| !array.elements.is_empty()) else { return Ok(Datum::Null) };
        one_dimension(array, "searching for")?;
        if wanted.is_null() && !array.elements.iter().any(Datum::is_null) {
            return Ok(Datum::Null);
        }
        let start = start
            .ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "initial position must not be null"))?;
        positions(call, array, wanted, Some(start)).next()
    }),
    scalar!("array_positions", |call; array: Option<&ArrayValue>, wanted: &Datum| {
        let Some(array) = array else { return Ok(Datum::Null) };
        one_dimension(array, "searching for")?;
        Datum::array(SqlType::INT4, positions(call, array, wanted, None).map(Datum::Int4).collect())
    }),
    scalar!("array_remove", |call; array: Option<&ArrayValue>, unwanted: &Datum| {
        let Some(array) = array else { return Ok(Datum::Null) };
        one_dimension(array, "removing")?;
        let ty = equality_type(call, array);
        let kept: Vec<Datum> = array.elements.iter().filter(|e| !same_group(e, unwanted, ty)).cloned().collect();
        with_lower(array.element, kept, array.dimensions.first().map_or(1, |(_, lower)| *lower))
    }),
    scalar!("array_replace", |call; array: Option<&ArrayValue>, from: &Datum, to: &Datum| {
        let Some(array) = array else { return Ok(Datum::Null) };
        let ty = equality_type(call, array);
        let replaced = |e: &Datum| if same_group(e, from, ty) { to.clone() } else { e.clone() };
        shaped(array.element, array.dimensions.clone(), array.elements.iter().map(replaced).collect())
    }),
    scalar!("trim_array", |array: &ArrayValue, count: i32| {
        let length = array.dimensions.first().map_or(0, |(length, _)| *length);
        if !(0..=length).contains(&count) {
            return Err(SqlError::new(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                format!("number of elements to trim must be between 0 and {length}"),
            ));
        }
        let kept = length - count;
        let width = array.elements.len() / (length.max(1) as usize);
        let mut dimensions: Vec<(i32, i32)> = array.dimensions.iter().map(|(length, _)| (*length, 1)).collect();
        if kept == 0 {
            return Ok(Datum::array(array.element, Vec::new()));
        }
        dimensions[0].0 = kept;
        shaped(array.element, dimensions, array.elements[..width * kept as usize].to_vec())
    }),
    scalar!("width_bucket_array", |call; operand: &Datum, thresholds: &ArrayValue| {
        if thresholds.dimensions.len() > 1 {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "thresholds must be one-dimensional array"));
        }
        if thresholds.elements.iter().any(Datum::is_null) {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "thresholds array must not contain NULLs"));
        }
        let ty = thresholds.element.with_collation(call.collation());
        thresholds.elements.partition_point(|t| compare(t, operand, ty).is_le()) as i32
    }),
];

fn shaped(element: SqlType, dimensions: Vec<(i32, i32)>, elements: Vec<Datum>) -> Datum {
    Datum::Array(Arc::new(ArrayValue { element, dimensions, elements }))
}

fn with_lower(element: SqlType, elements: Vec<Datum>, lower: i32) -> Datum {
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, lower)] };
    shaped(element, dimensions, elements)
}

const BUILD: Table = &[
    scalar!("array_append", |call; array: Option<&ArrayValue>, value: &Datum| extend(call, array, value, false)),
    scalar!("array_prepend", |call; value: &Datum, array: Option<&ArrayValue>| extend(call, array, value, true)),
    scalar!("array_cat", |a: &Datum, b: &Datum| concatenate(a, b)),
    scalar!("array_fill", |call; value: &Datum, lengths: Option<&ArrayValue>| fill(call, value, lengths, None)),
    scalar!("array_fill_with_lower_bounds", |call; value: &Datum, lengths: Option<&ArrayValue>, lowers: Option<&ArrayValue>| {
        let lowers = lowers.ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "dimension array or low bound array cannot be null"))?;
        fill(call, value, lengths, Some(lowers))
    }),
];

/// A NULL array is an empty one.
fn extend(call: &Call<'_>, array: Option<&ArrayValue>, value: &Datum, in_front: bool) -> SqlResult<Datum> {
    let element = array.map_or_else(|| call.result.element().unwrap_or(SqlType::TEXT).base(), |array| array.element);
    let (dimensions, elements) = array.map_or((&[][..], &[][..]), |array| (&array.dimensions[..], &array.elements[..]));
    let lower = match dimensions {
        [] => 1,
        [(length, lower)] => {
            let subscript = if in_front { lower.checked_sub(1) } else { lower.checked_add(*length) };
            subscript.ok_or_else(|| types::numeric::out_of_range("integer"))?;
            check_dimensions(&[(length + 1, *lower)])?;
            *lower
        }
        _ => return Err(SqlError::new(sqlstate::DATA_EXCEPTION, "argument must be empty or one-dimensional array")),
    };
    let mut all = Vec::with_capacity(elements.len() + 1);
    if in_front {
        all.push(value.clone());
    }
    all.extend_from_slice(elements);
    if !in_front {
        all.push(value.clone());
    }
    Ok(with_lower(element, all, lower))
}

/// Arrays of the same dimensionality are concatenated. An array of one dimension less becomes an element of the other.
fn concatenate(a: &Datum, b: &Datum) -> SqlResult<Datum> {
    let (a, b) = match (a, b) {
        (Datum::Array(a), Datum::Array(b)) => (a, b),
        (Datum::Null, other) | (other, _) => return Ok(other.clone()),
    };
    if a.elements.is_empty() {
        return Ok(Datum::Array(b.clone()));
    }
    if b.elements.is_empty() {
        return Ok(Datum::Array(a.clone()));
    }
    let incompatible = |detail: String| {
        SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot concatenate incompatible arrays").with_detail(detail)
    };
    let differing =
        || incompatible("Arrays with differing dimensions are not compatible for concatenation.".to_owned());
    let (da, db) = (&a.dimensions[..], &b.dimensions[..]);
    let (mut dimensions, inner_a, inner_b, first) = match da.len() as i32 - db.len() as i32 {
        0 => (da.to_vec(), &da[1..], &db[1..], da[0].0.checked_add(db[0].0)),
        1 => (da.to_vec(), &da[1..], db, da[0].0.checked_add(1)),
        -1 => (db.to_vec(), da, &db[1..], db[0].0.checked_add(1)),
        _ => {
            let detail =
                format!("Arrays of {} and {} dimensions are not compatible for concatenation.", da.len(), db.len());
            return Err(incompatible(detail));
        }
    };
    if inner_a != inner_b {
        return Err(differing());
    }
    let fits = (a.elements.len() + b.elements.len()) as i64 <= ELEMENTS_MAX;
    dimensions[0].0 = first.filter(|_| fits).ok_or_else(too_large)?;
    check_dimensions(&dimensions)?;
    Ok(shaped(a.element, dimensions, a.elements.iter().chain(&b.elements).cloned().collect()))
}

fn fill(call: &Call<'_>, value: &Datum, lengths: Option<&ArrayValue>, lowers: Option<&ArrayValue>) -> SqlResult<Datum> {
    let lengths = lengths.ok_or_else(|| {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "dimension array or low bound array cannot be null")
    })?;
    let numbers = |array: &ArrayValue| -> SqlResult<Vec<i32>> {
        if array.dimensions.len() > 1 {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts")
                .with_detail("Dimension array must be one dimensional."));
        }
        let number = |element: &Datum| match element {
            Datum::Int4(number) => Ok(*number),
            _ => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "dimension values cannot be null")),
        };
        array.elements.iter().map(number).collect()
    };
    let element = call.arg_type(0).base();
    let lengths = numbers(lengths)?;
    if lengths.len() > DIMENSIONS_MAX {
        return Err(too_many_dimensions(lengths.len()));
    }
    let lowers = match lowers {
        Some(lowers) => numbers(lowers)?,
        None => vec![1; lengths.len()],
    };
    if lowers.len() != lengths.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts")
            .with_detail("Low bound array has different size than dimensions array."));
    }
    let total = lengths.iter().try_fold(1_usize, |total, length| total.checked_mul(usize::try_from(*length).ok()?));
    let total = total.filter(|total| *total as i64 <= ELEMENTS_MAX).ok_or_else(too_large)?;
    if lengths.is_empty() || total == 0 {
        return Ok(Datum::array(element, Vec::new()));
    }
    let dimensions: Vec<_> = lengths.into_iter().zip(lowers).collect();
    check_dimensions(&dimensions)?;
    interrupt::reserve(total * size_of::<Datum>())?;
    Ok(shaped(element, dimensions, vec![value.clone(); total]))
}

/// For each element of `wanted`, whether `array` has it. NULL is an element of no array.
fn memberships<'a>(
    call: &Call<'_>,
    array: &'a ArrayValue,
    wanted: &'a ArrayValue,
) -> impl Iterator<Item = bool> + use<'a> {
    /// Up to this many searches, scanning the array is cheaper than sorting it.
    const SCANS_MAX: usize = 16;
    let ty = equality_type(call, array);
    let order = move |a: &Datum, b: &Datum| compare(a, b, ty);
    let sorted = (wanted.elements.len() > SCANS_MAX).then(|| {
        let mut sorted: Vec<&Datum> = array.elements.iter().filter(|element| !element.is_null()).collect();
        sorted.sort_unstable_by(|a, b| order(a, b));
        sorted
    });
    wanted.elements.iter().map(move |value| match &sorted {
        _ if value.is_null() => false,
        Some(sorted) => sorted.binary_search_by(|element| order(element, value)).is_ok(),
        None => array.elements.iter().any(|element| order(element, value).is_eq()),
    })
}

const CONTAINMENT: Table = &[
    scalar!("arraycontains", |call; a: &ArrayValue, b: &ArrayValue| memberships(call, a, b).all(|found| found)),
    scalar!("arraycontained", |call; a: &ArrayValue, b: &ArrayValue| memberships(call, b, a).all(|found| found)),
    scalar!("arrayoverlap", |call; a: &ArrayValue, b: &ArrayValue| memberships(call, a, b).any(|found| found)),
];

const TEXT: Table = &[
    scalar!("array_to_text", |call; array: &ArrayValue, separator: &str| joined(call, array, separator, None)),
    scalar!("array_to_text_null", |call; array: Option<&ArrayValue>, separator: Option<&str>, null: Option<&str>| {
        match (array, separator) {
            (Some(array), Some(separator)) => Some(joined(call, array, separator, null)),
            _ => None,
        }
    }),
    scalar!("text_to_array", |call; text: Option<&str>, separator: Option<&str>| {
        check_pieces(call, text, separator)?;
        text.map(|text| Datum::array(SqlType::TEXT, split(call, text, separator, None)))
    }),
    scalar!("text_to_array_null", |call; text: Option<&str>, separator: Option<&str>, null: Option<&str>| {
        check_pieces(call, text, separator)?;
        text.map(|text| Datum::array(SqlType::TEXT, split(call, text, separator, null)))
    }),
];

/// NULLs are skipped unless a replacement text is given.
fn joined(call: &Call<'_>, array: &ArrayValue, separator: &str, null: Option<&str>) -> SqlResult<String> {
    let mut out = String::new();
    let mut first = true;
    for element in array.elements.iter().filter(|element| !element.is_null() || null.is_some()) {
        if !std::mem::take(&mut first) {
            out.push_str(separator);
        }
        match null {
            Some(null) if element.is_null() => out.push_str(null),
            _ => element.to_text(array.element, call.ctx, &mut out)?,
        }
        check_length(out.len())?;
    }
    Ok(out)
}

/// Checked before the elements are allocated.
fn check_pieces(call: &Call<'_>, text: Option<&str>, separator: Option<&str>) -> SqlResult<()> {
    let text = text.unwrap_or_default();
    let pieces = match separator {
        None => text.len(),
        Some("") => 1,
        Some(separator) => super::search::split(call.collation(), text, separator).count(),
    };
    if pieces as i64 > ELEMENTS_MAX { Err(too_large()) } else { Ok(()) }
}

/// Without a separator each character is a piece; pieces equal to `null` are NULL.
pub(crate) fn split(call: &Call<'_>, text: &str, separator: Option<&str>, null: Option<&str>) -> Vec<Datum> {
    let collation = call.collation();
    let piece = |piece: &str| {
        if null.is_some_and(|null| collation.equal(null, piece)) { Datum::Null } else { Datum::text(piece) }
    };
    match separator {
        _ if text.is_empty() => Vec::new(),
        None => text.chars().map(|c| piece(c.encode_utf8(&mut [0; 4]))).collect(),
        Some("") => vec![piece(text)],
        Some(separator) => super::search::split(collation, text, separator).map(piece).collect(),
    }
}

/// Combines arrays of equal shape into an array with one more dimension.
pub fn nest_arrays(element: SqlType, values: Vec<Datum>) -> SqlResult<Datum> {
    let mismatch = || {
        SqlError::new(
            sqlstate::ARRAY_SUBSCRIPT_ERROR,
            "multidimensional arrays must have array expressions with matching dimensions",
        )
    };
    let mut inner: Option<Vec<(i32, i32)>> = None;
    let (mut elements, mut count, given) = (Vec::<Datum>::new(), 0, values.len());
    for value in values {
        // A NULL counts as an empty array.
        let Datum::Array(array) = value else { continue };
        if array.elements.is_empty() {
            continue;
        }
        match &inner {
            None => inner = Some(array.dimensions.clone()),
            Some(first) if *first != array.dimensions => return Err(mismatch()),
            Some(_) => {}
        }
        if (elements.len() + array.elements.len()) as i64 > ELEMENTS_MAX {
            return Err(too_large());
        }
        interrupt::reserve(size_of_val(&array.elements[..]))?;
        count += 1;
        elements.extend(array.elements.iter().cloned());
    }
    let inner = inner.unwrap_or_default();
    if elements.is_empty() {
        return Ok(Datum::array(element, Vec::new()));
    }
    if count as usize != given {
        return Err(mismatch());
    }
    if inner.len() + 1 > DIMENSIONS_MAX {
        return Err(too_many_dimensions(inner.len() + 1));
    }
    Ok(shaped(element, std::iter::once((count, 1)).chain(inner).collect(), elements))
}
