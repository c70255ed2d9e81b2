//! Bounding boxes, and the integer positions of their coordinates.

use crate::modules::cube::Cube;
use crate::modules::geometry::{Circle, Point, Polygon, Rectangle};
use crate::modules::postgis::{Bounds, Geography, Geometry};
use crate::{Datum, SqlType};

pub(super) const AXES: usize = 3;

/// Positions are evenly spaced, so that cells are square, up to `LINEAR_MAX`. Beyond it they count floating-point numbers.
const POSITIONS_PER_UNIT: f64 = (1_u64 << 24) as f64;
const LINEAR_POSITIONS: u64 = 1 << 62;
const LINEAR_MAX: f64 = LINEAR_POSITIONS as f64 / POSITIONS_PER_UNIT;
const ZERO: u64 = 1 << 63;

/// Up to this magnitude, the rounding errors of a circle's operators are below their tolerance.
const CIRCLE_MAX: f64 = 1e9;

pub fn is_spatial(ty: SqlType) -> bool {
    matches!(ty.base(), SqlType::POINT | SqlType::BOX | SqlType::POLYGON | SqlType::CIRCLE | SqlType::CUBE)
        || ty.is_postgis_shape()
}

/// The lower and upper bound on each axis; empty if they say nothing about the results of the value's operators.
pub(super) fn bounds_of(value: &Datum) -> Vec<[f64; 2]> {
    let of_box = |it: Rectangle| vec![[it.low.x, it.high.x], [it.low.y, it.high.y]];
    let (bounds, limit) = if let Some(point) = value.downcast::<Point>() {
        (vec![[point.x; 2], [point.y; 2]], f64::MAX)
    } else if let Some(rectangle) = value.downcast::<Rectangle>() {
        (of_box(*rectangle), f64::INFINITY)
    } else if let Some(polygon) = value.downcast::<Polygon>() {
        (of_box(Rectangle::around(&polygon.0)), f64::MAX)
    } else if let Some(Circle { center, radius }) = value.downcast::<Circle>().copied() {
        ([center.x, center.y].map(|middle| [middle - radius, middle + radius]).to_vec(), CIRCLE_MAX)
    } else if let Some(cube) = value.downcast::<Cube>() {
        ((0..cube.axes.len().min(AXES)).map(|axis| cube.bounds(axis)).collect(), f64::INFINITY)
    } else if let Some(geometry) = value.downcast::<Geometry>() {
        (by_axis(geometry.bounds()), f32::MAX.into())
    } else if let Some(geography) = value.downcast::<Geography>() {
        (by_axis(geography.bounds_in_metres()), f32::MAX.into())
    } else {
        return Vec::new();
    };
    if bounds.iter().all(|&[low, high]| [-limit, low, high, limit].is_sorted()) { bounds } else { Vec::new() }
}

fn by_axis<const N: usize>(bounds: Option<Bounds<N>>) -> Vec<[f64; 2]> {
    bounds.map_or(Vec::new(), |bounds| (0..N).map(|axis| [bounds.min[axis], bounds.max[axis]]).collect())
}

/// It keeps the order, but merges values.
pub(super) fn position(coordinate: f64) -> u64 {
    let magnitude = match coordinate.abs() {
        small if small < LINEAR_MAX => (small * POSITIONS_PER_UNIT) as u64,
        large => LINEAR_POSITIONS + (large.to_bits() - LINEAR_MAX.to_bits()),
    };
    if coordinate < 0.0 { ZERO - magnitude } else { ZERO + magnitude }
}

pub(super) fn coordinate(position: u64) -> f64 {
    let magnitude = match position.abs_diff(ZERO) {
        small if small < LINEAR_POSITIONS => small as f64 / POSITIONS_PER_UNIT,
        large => f64::from_bits((large - LINEAR_POSITIONS + LINEAR_MAX.to_bits()).min(f64::INFINITY.to_bits())),
    };
    if position < ZERO { -magnitude } else { magnitude }
}
