//! The functions and operators of ranges and multiranges. One implementation serves every combination of the two.

use sqlstate::{SqlError, SqlResult};
use types::convert::{Date, FromDatum, Timestamp, TimestampTz};
use types::modules::range::{Edge, Ranges, Span};
use types::{ArrayValue, Datum, Numeric, SqlType};

use crate::native::{AggregateTable, Call, Module, SetTable, Table, column, comparisons, scalar};

pub(super) const MODULE: Module = Module { functions: FUNCTIONS, set_functions: SET_FUNCTIONS, aggregates: AGGREGATES };

/// The same predicate under each of its internal names.
macro_rules! predicate {
    ($test:expr, $($name:literal),+) => { &[$(scalar!($name, |a: &Ranges, b: &Ranges| $test(a, b))),+] };
}

macro_rules! accessors {
    ($prefix:literal) => {
        &[
            scalar!(concat!($prefix, "_empty"), |a: &Ranges| a.spans.is_empty()),
            scalar!(concat!($prefix, "_lower"), |a: &Ranges| a.extent().and_then(|(lower, _)| lower.value().cloned())),
            scalar!(concat!($prefix, "_upper"), |a: &Ranges| a.extent().and_then(|(_, upper)| upper.value().cloned())),
            scalar!(concat!($prefix, "_lower_inc"), |a: &Ranges| matches!(a.extent(), Some((Edge::Before(..), _)))),
            scalar!(concat!($prefix, "_upper_inc"), |a: &Ranges| matches!(a.extent(), Some((_, Edge::After(..))))),
            scalar!(concat!($prefix, "_lower_inf"), |a: &Ranges| matches!(a.extent(), Some((Edge::Start, _)))),
            scalar!(concat!($prefix, "_upper_inf"), |a: &Ranges| matches!(a.extent(), Some((_, Edge::End)))),
            scalar!(concat!($prefix, "_contains_elem"), |a: &Ranges, value: &Datum| contains_value(a, value)),
            scalar!(concat!("elem_contained_by_", $prefix), |value: &Datum, a: &Ranges| contains_value(a, value)),
            scalar!(concat!($prefix, "_intersect"), |a: &Ranges, b: &Ranges| intersection(a, b)),
            scalar!(concat!($prefix, "_intersect_agg_transfn"), |a: &Ranges, b: &Ranges| intersection(a, b)),
            scalar!(concat!($prefix, "_union"), |a: &Ranges, b: &Ranges| contiguous(union(a, b), "union")),
            scalar!(concat!($prefix, "_minus"), |a: &Ranges, b: &Ranges| contiguous(difference(a, b), "difference")),
        ]
    };
}

const FUNCTIONS: &[Table] = &[
    CONSTRUCTORS,
    SUPPORT,
    accessors!("range"),
    accessors!("multirange"),
    comparisons!("range_"),
    comparisons!("multirange_"),
    predicate!(
        overlaps,
        "range_overlaps",
        "range_overlaps_multirange",
        "multirange_overlaps_range",
        "multirange_overlaps_multirange"
    ),
    predicate!(
        contains,
        "range_contains",
        "range_contains_multirange",
        "multirange_contains_range",
        "multirange_contains_multirange"
    ),
    predicate!(
        within,
        "range_contained_by",
        "range_contained_by_multirange",
        "multirange_contained_by_range",
        "multirange_contained_by_multirange"
    ),
    predicate!(
        adjacent,
        "range_adjacent",
        "range_adjacent_multirange",
        "multirange_adjacent_range",
        "multirange_adjacent_multirange"
    ),
    predicate!(
        before,
        "range_before",
        "range_before_multirange",
        "multirange_before_range",
        "multirange_before_multirange"
    ),
    predicate!(after, "range_after", "range_after_multirange", "multirange_after_range", "multirange_after_multirange"),
    predicate!(
        ends_no_later,
        "range_overleft",
        "range_overleft_multirange",
        "multirange_overleft_range",
        "multirange_overleft_multirange"
    ),
    predicate!(
        starts_no_earlier,
        "range_overright",
        "range_overright_multirange",
        "multirange_overright_range",
        "multirange_overright_multirange"
    ),
];

const CONSTRUCTORS: Table = &[
    scalar!("range_constructor2", |call; lower: &Datum, upper: &Datum| construct(call, lower, upper, Some("[)"))),
    scalar!("range_constructor3", |call; lower: &Datum, upper: &Datum, bounds: Option<&str>| construct(call, lower, upper, bounds)),
    scalar!("multirange_constructor0", |call; | Ranges::new(call.result, [])),
    scalar!("multirange_constructor1", |call; range: &Ranges| Ranges::new(call.result, range.spans.clone())),
    scalar!("multirange_constructor2", |call; ranges: &ArrayValue| from_array(call.result, ranges)),
    scalar!("range_merge", |a: &Ranges, b: &Ranges| hull(a.ty, &union(a, b))),
    scalar!("range_merge_from_multirange", |call; a: &Ranges| hull(call.result, a)),
];

/// The functions that the definitions of range types name. A value is always in canonical form already.
const SUPPORT: Table = &[
    scalar!("int4range_canonical", |range: &Datum| range.clone()),
    scalar!("int8range_canonical", |range: &Datum| range.clone()),
    scalar!("daterange_canonical", |range: &Datum| range.clone()),
    scalar!("int4range_subdiff", |a: i64, b: i64| a as f64 - b as f64),
    scalar!("int8range_subdiff", |a: i64, b: i64| a as f64 - b as f64),
    scalar!("numrange_subdiff", |a: &Numeric, b: &Numeric| a.sub(b)?.to_f64()),
    scalar!("daterange_subdiff", |a: Date, b: Date| f64::from(a.0) - f64::from(b.0)),
    scalar!("tsrange_subdiff", |a: Timestamp, b: Timestamp| (a.0 as f64 - b.0 as f64) / 1e6),
    scalar!("tstzrange_subdiff", |a: TimestampTz, b: TimestampTz| (a.0 as f64 - b.0 as f64) / 1e6),
];

const SET_FUNCTIONS: SetTable = &[("multirange_unnest", |_, args| {
    let ranges = <&Ranges>::from_datum(args[0])?;
    let ty = ranges.ty.member_range().unwrap_or(ranges.ty);
    Ok(column(ranges.spans.iter().map(|span| Datum::custom(Ranges::new(ty, [span.clone()]))).collect()))
})];

const AGGREGATES: AggregateTable =
    &[("range_agg", SqlType::ANYMULTIRANGE, |values, result| merged(result, values).map(Datum::custom))];

fn construct(call: &Call<'_>, lower: &Datum, upper: &Datum, bounds: Option<&str>) -> SqlResult<Ranges> {
    let bounds = bounds
        .ok_or_else(|| SqlError::new(sqlstate::DATA_EXCEPTION, "range constructor flags argument must not be null"))?;
    let &[open @ (b'[' | b'('), close @ (b']' | b')')] = bounds.as_bytes() else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid range bound flags")
            .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\"."));
    };
    let ty = call.ctx.bound_type(call.result)?;
    let (lower, upper) = (Edge::lower(lower.clone(), ty, open == b'['), Edge::upper(upper.clone(), ty, close == b']'));
    Ok(Ranges::new(call.result, Span::checked(call.result, lower, upper)?))
}

fn from_array(ty: SqlType, ranges: &ArrayValue) -> SqlResult<Ranges> {
    if ranges.dimensions.len() > 1 {
        let message = "multiranges cannot be constructed from multidimensional arrays";
        return Err(SqlError::new(sqlstate::CARDINALITY_VIOLATION, message));
    }
    if ranges.elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members"));
    }
    merged(ty, &ranges.elements)
}

fn merged(ty: SqlType, values: &[Datum]) -> SqlResult<Ranges> {
    let values = values.iter().map(<&Ranges>::from_datum).collect::<SqlResult<Vec<_>>>()?;
    Ok(Ranges::new(ty, values.into_iter().flat_map(|ranges| ranges.spans.iter().cloned())))
}

/// The smallest range that contains `ranges`.
fn hull(ty: SqlType, ranges: &Ranges) -> Ranges {
    Ranges::new(ty, ranges.extent().map(|(lower, upper)| Span { lower: lower.clone(), upper: upper.clone() }))
}

fn contains_value(a: &Ranges, value: &Datum) -> bool {
    let edge = Edge::Before(value.clone(), a.bounds().next().map_or(SqlType::UNKNOWN, |(_, ty)| ty));
    a.span_above(&edge).is_some_and(|span| span.lower <= edge)
}

fn overlaps(a: &Ranges, b: &Ranges) -> bool {
    b.spans.iter().any(|other| a.span_above(&other.lower).is_some_and(|span| span.lower < other.upper))
}

fn contains(a: &Ranges, b: &Ranges) -> bool {
    let covers = |span: &Span, other: &Span| span.lower <= other.lower && other.upper <= span.upper;
    b.spans.iter().all(|other| a.span_above(&other.lower).is_some_and(|span| covers(span, other)))
}

fn within(a: &Ranges, b: &Ranges) -> bool {
    contains(b, a)
}

/// False if either value is empty.
fn by_extents(a: &Ranges, b: &Ranges, test: fn((&Edge, &Edge), (&Edge, &Edge)) -> bool) -> bool {
    a.extent().zip(b.extent()).is_some_and(|(a, b)| test(a, b))
}

fn adjacent(a: &Ranges, b: &Ranges) -> bool {
    by_extents(a, b, |a, b| a.1 == b.0 || b.1 == a.0)
}

fn before(a: &Ranges, b: &Ranges) -> bool {
    by_extents(a, b, |a, b| a.1 <= b.0)
}

fn after(a: &Ranges, b: &Ranges) -> bool {
    before(b, a)
}

fn ends_no_later(a: &Ranges, b: &Ranges) -> bool {
    by_extents(a, b, |a, b| a.1 <= b.1)
}

fn starts_no_earlier(a: &Ranges, b: &Ranges) -> bool {
    by_extents(a, b, |a, b| a.0 >= b.0)
}

fn union(a: &Ranges, b: &Ranges) -> Ranges {
    Ranges::new(a.ty, a.spans.iter().chain(&b.spans).cloned())
}

fn complement(a: &Ranges) -> Ranges {
    let lowers = [Edge::Start].into_iter().chain(a.spans.iter().map(|span| span.upper.clone()));
    let uppers = a.spans.iter().map(|span| span.lower.clone()).chain([Edge::End]);
    Ranges { ty: a.ty, spans: lowers.zip(uppers).filter_map(|(lower, upper)| Span::between(lower, upper)).collect() }
}

fn difference(a: &Ranges, b: &Ranges) -> Ranges {
    complement(&union(&complement(a), b))
}

fn intersection(a: &Ranges, b: &Ranges) -> Ranges {
    difference(a, &complement(b))
}

fn contiguous(result: Ranges, operation: &str) -> SqlResult<Ranges> {
    if result.spans.len() > 1 && !result.is_multirange() {
        let message = format!("result of range {operation} would not be contiguous");
        return Err(SqlError::new(sqlstate::DATA_EXCEPTION, message));
    }
    Ok(result)
}
