//! The functions and operators of the extension cube, and those that earthdistance builds on it.

use std::cmp::Ordering;
use std::f64::consts::FRAC_PI_2;

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::cube::{Cube, DIMENSIONS_MAX, check_dimensions};
use types::{ArrayValue, Datum, SqlType, compare, compare_floats};

use crate::native::{Module, Table, scalar};

pub(super) const MODULE: Module = Module { functions: &[FUNCTIONS, COMPARISONS], ..Module::EMPTY };

const EARTH_DIAMETER_METRES: f64 = 2.0 * 6_378_168.0;

const COMPARISONS: Table = &[
    scalar!("cube_eq", |a: &Datum, b: &Datum| compare(a, b, SqlType::CUBE).is_eq()),
    scalar!("cube_ne", |a: &Datum, b: &Datum| compare(a, b, SqlType::CUBE).is_ne()),
    scalar!("cube_lt", |a: &Datum, b: &Datum| order(a, b).map(Ordering::is_lt)),
    scalar!("cube_le", |a: &Datum, b: &Datum| order(a, b).map(Ordering::is_le)),
    scalar!("cube_gt", |a: &Datum, b: &Datum| order(a, b).map(Ordering::is_gt)),
    scalar!("cube_ge", |a: &Datum, b: &Datum| order(a, b).map(Ordering::is_ge)),
    scalar!("cube_cmp", |a: &Datum, b: &Datum| order(a, b).map(|order| order as i32)),
];

const FUNCTIONS: Table = &[
    scalar!("earthdistance_earth", || EARTH_DIAMETER_METRES / 2.0),
    scalar!("earthdistance_sec_to_gc", |chord: f64| EARTH_DIAMETER_METRES * in_diameters(chord, 1.0).asin()),
    scalar!("earthdistance_gc_to_sec", |arc: f64| EARTH_DIAMETER_METRES * in_diameters(arc, FRAC_PI_2).sin()),
    scalar!("cube_f8", |x: f64| Cube::point(&[x])),
    scalar!("cube_f8_f8", |x: f64, y: f64| Cube::between(&[x], &[y])),
    scalar!("cube_a_f8", |xs: &ArrayValue| Cube::point(&numbers::<f64>(xs, "array is too long")?)),
    scalar!("cube_a_f8_f8", |xs: &ArrayValue, ys: &ArrayValue| from_corners(xs, ys)),
    scalar!("cube_c_f8", |a: &Cube, x: f64| extended(a, [x, x], a.is_point)),
    scalar!("cube_c_f8_f8", |a: &Cube, x: f64, y: f64| extended(a, [x, y], a.is_point && x == y)),
    scalar!("cube_subset", |a: &Cube, dimensions: &ArrayValue| subset(a, dimensions)),
    scalar!("cube_dim", |a: &Cube| a.axes.len() as i32),
    scalar!("cube_is_point", |a: &Cube| a.is_point),
    scalar!("cube_size", |a: &Cube| if a.is_point {
        0.0
    } else {
        a.axes.iter().map(|[x, y]| (y - x).abs()).product::<f64>()
    }),
    scalar!("cube_ll_coord", |a: &Cube, number: i32| a.bounds(offset(number))[0]),
    scalar!("cube_ur_coord", |a: &Cube, number: i32| a.bounds(offset(number))[1]),
    scalar!("cube_coord", |a: &Cube, number: i32| coordinate(a, number)),
    scalar!("cube_coord_llur", |a: &Cube, number: i32| bound(a, number)),
    scalar!("cube_contains", |a: &Cube, b: &Cube| contains(a, b)),
    scalar!("cube_contained", |a: &Cube, b: &Cube| contains(b, a)),
    scalar!("cube_overlap", |a: &Cube, b: &Cube| !pairs(a, b).any(|(a, b)| a[0] > b[1] || a[1] < b[0])),
    scalar!("cube_union", |a: &Cube, b: &Cube| Cube::new(
        pairs(a, b).map(|(a, b)| [a[0].min(b[0]), a[1].max(b[1])]).collect()
    )),
    scalar!("cube_inter", |a: &Cube, b: &Cube| Cube::new(
        pairs(a, b).map(|(a, b)| [a[0].max(b[0]), a[1].min(b[1])]).collect()
    )),
    scalar!("cube_enlarge", |a: &Cube, radius: f64, dimensions: i32| enlarged(a, radius, dimensions)),
    scalar!("cube_distance", |a: &Cube, b: &Cube| gaps(a, b).fold(0.0_f64, |sum, gap| sum + gap * gap).sqrt()),
    scalar!("distance_taxicab", |a: &Cube, b: &Cube| gaps(a, b).fold(0.0_f64, |sum, gap| sum + gap)),
    scalar!("distance_chebyshev", |a: &Cube, b: &Cube| gaps(a, b).fold(0.0_f64, f64::max)),
];

fn in_diameters(metres: f64, most: f64) -> f64 {
    if metres < 0.0 { 0.0 } else { (metres / EARTH_DIAMETER_METRES).min(most) }
}

fn element_error(message: &str) -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message)
}

/// For a number that counts from 1. One below that gives an offset beyond every cube.
fn offset(number: i32) -> usize {
    usize::try_from(i64::from(number) - 1).unwrap_or(usize::MAX)
}

fn numbers<'a, T: FromDatum<'a>>(array: &'a ArrayValue, too_long: &str) -> SqlResult<Vec<T>> {
    if array.elements.iter().any(Datum::is_null) {
        return Err(element_error("cannot work with arrays containing NULLs"));
    }
    check_dimensions(array.elements.len(), too_long)?;
    array.elements.iter().map(T::from_datum).collect()
}

fn from_corners(first: &ArrayValue, second: &ArrayValue) -> SqlResult<Cube> {
    let (first, second) = (numbers::<f64>(first, "can't extend cube")?, numbers::<f64>(second, "can't extend cube")?);
    if first.len() != second.len() {
        return Err(element_error("UR and LL arrays must be of same length"));
    }
    Ok(Cube::between(&first, &second))
}

fn extended(cube: &Cube, axis: [f64; 2], is_point: bool) -> SqlResult<Cube> {
    check_dimensions(cube.axes.len() + 1, "can't extend cube")?;
    Ok(Cube { axes: cube.axes.iter().copied().chain([axis]).collect(), is_point })
}

fn subset(cube: &Cube, dimensions: &ArrayValue) -> SqlResult<Cube> {
    let axis = |number: i32| cube.axes.get(offset(number)).copied().ok_or_else(|| element_error("Index out of bounds"));
    let axes = numbers::<i32>(dimensions, "array is too long")?.into_iter().map(axis).collect::<SqlResult<_>>()?;
    Ok(if cube.is_point { Cube { axes, is_point: true } } else { Cube::new(axes) })
}

/// `->` counts through the first corner, and then through the second.
fn coordinate(cube: &Cube, number: i32) -> SqlResult<f64> {
    let (at, count) = (offset(number), cube.axes.len());
    if at >= 2 * count {
        return Err(element_error(&format!("cube index {number} is out of bounds")));
    }
    Ok(cube.axes[at % count][at / count])
}

/// `~>` counts the lower and the upper bound of each dimension. A negative number negates the result.
fn bound(cube: &Cube, number: i32) -> SqlResult<f64> {
    let at = (number.unsigned_abs() as usize)
        .checked_sub(1)
        .ok_or_else(|| element_error("zero cube index is not defined"))?;
    Ok(cube.bounds(at / 2)[at % 2] * f64::from(number.signum()))
}

/// The bounds of both in each dimension that either has.
fn pairs(a: &Cube, b: &Cube) -> impl Iterator<Item = ([f64; 2], [f64; 2])> {
    (0..a.axes.len().max(b.axes.len())).map(move |dimension| (a.bounds(dimension), b.bounds(dimension)))
}

fn gaps(a: &Cube, b: &Cube) -> impl Iterator<Item = f64> {
    pairs(a, b).map(|(a, b)| (b[0] - a[1]).max(a[0] - b[1])).map(|gap| if gap > 0.0 { gap } else { 0.0 })
}

/// The dimensions that only `outer` has do not count.
fn contains(outer: &Cube, inner: &Cube) -> bool {
    !pairs(outer, inner).take(inner.axes.len()).any(|(outer, inner)| outer[0] > inner[0] || outer[1] < inner[1])
}

/// A side that shrinks to nothing becomes its middle.
fn enlarged(cube: &Cube, radius: f64, dimensions: i32) -> Cube {
    let wanted = if radius > 0.0 { dimensions.clamp(0, DIMENSIONS_MAX as i32) as usize } else { 0 };
    let axis = |dimension: usize| {
        let [low, high] = cube.bounds(dimension);
        let (low, high) = (low - radius, high + radius);
        if low > high { [(low + high) / 2.0; 2] } else { [low, high] }
    };
    Cube::new((0..wanted.max(cube.axes.len())).map(axis).collect())
}

/// The order of two cubes. PostgreSQL compares their common dimensions first, which is not transitive. Where that contradicts the
/// order of sorts and keys, the error is 0A000.
fn order(a: &Datum, b: &Datum) -> SqlResult<Ordering> {
    let order = compare(a, b, SqlType::CUBE);
    let (a, b) = (<&Cube>::from_datum(a)?, <&Cube>::from_datum(b)?);
    let common = |side: usize| {
        let dimensions = 0..a.axes.len().min(b.axes.len());
        dimensions.map(move |dimension| compare_floats(a.bounds(dimension)[side], b.bounds(dimension)[side]))
    };
    if common(0).chain(common(1)).find(|it| it.is_ne()).is_some_and(|of_common| of_common != order) {
        return Err(SqlError::not_supported("ordering these cubes with different numbers of dimensions")
            .with_hint("Give the cubes the same number of dimensions."));
    }
    Ok(order)
}
