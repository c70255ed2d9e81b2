//! Points. They multiply and divide as complex numbers.

use std::f64::consts::{PI, TAU};

use sqlstate::SqlResult;
use types::modules::geometry::real::{add, div, eq, lt, mul, sub};
use types::modules::geometry::{Point, Segment};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    scalar!("construct_point", |x: f64, y: f64| Point { x, y }),
    scalar!("point_left", |a: Point, b: Point| lt(a.x, b.x)),
    scalar!("point_right", |a: Point, b: Point| lt(b.x, a.x)),
    scalar!("point_below", |a: Point, b: Point| lt(a.y, b.y)),
    scalar!("point_above", |a: Point, b: Point| lt(b.y, a.y)),
    scalar!("point_vert", |a: Point, b: Point| eq(a.x, b.x)),
    scalar!("point_horiz", |a: Point, b: Point| eq(a.y, b.y)),
    scalar!("point_eq", |a: Point, b: Point| a.is_same(b)),
    scalar!("point_ne", |a: Point, b: Point| !a.is_same(b)),
    scalar!("point_distance", |a: Point, b: Point| a.distance(b)),
    scalar!("point_slope", |a: Point, b: Point| Segment(a, b).slope()),
    scalar!("point_add", |a: Point, b: Point| sum(a, b)),
    scalar!("point_sub", |a: Point, b: Point| difference(a, b)),
    scalar!("point_mul", |a: Point, b: Point| product(a, b)),
    scalar!("point_div", |a: Point, b: Point| quotient(a, b)),
    scalar!("geo_distance", |a: Point, b: Point| great_circle_miles(a, b)),
];

pub(super) fn sum(a: Point, b: Point) -> SqlResult<Point> {
    Ok(Point { x: add(a.x, b.x)?, y: add(a.y, b.y)? })
}

pub(super) fn difference(a: Point, b: Point) -> SqlResult<Point> {
    Ok(Point { x: sub(a.x, b.x)?, y: sub(a.y, b.y)? })
}

pub(super) fn product(a: Point, b: Point) -> SqlResult<Point> {
    Ok(Point { x: sub(mul(a.x, b.x)?, mul(a.y, b.y)?)?, y: add(mul(a.x, b.y)?, mul(a.y, b.x)?)? })
}

pub(super) fn quotient(a: Point, b: Point) -> SqlResult<Point> {
    let norm = add(mul(b.x, b.x)?, mul(b.y, b.y)?)?;
    let scaled = product(a, Point { x: b.x, y: -b.y })?;
    Ok(Point { x: div(scaled.x, norm)?, y: div(scaled.y, norm)? })
}

/// `<@>` of the extension earthdistance, by the haversine formula. A point is a longitude and a latitude in degrees.
fn great_circle_miles(a: Point, b: Point) -> f64 {
    const EARTH_RADIUS_MILES: f64 = 3958.747716;
    let [ax, ay, bx, by] = [a.x, a.y, b.x, b.y].map(|degrees| degrees / 360.0 * TAU);
    let turn = (ax - bx).abs();
    let [east, north] = [if turn > PI { TAU - turn } else { turn }, (ay - by).abs()].map(|angle| (angle / 2.0).sin());
    2.0 * EARTH_RADIUS_MILES * (north * north + ay.cos() * by.cos() * east * east).sqrt().clamp(0.0, 1.0).asin()
}
