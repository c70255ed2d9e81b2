//! Circles, and the conversions between them and other shapes. Their `=` and `<` compare areas.

use std::f64::consts::{PI, SQRT_2, TAU};

use sqlstate::{SqlError, SqlResult};
use types::modules::geometry::real::{add, div, eq, hypot, is_zero, le, lt, max, mul, ne, sub};
use types::modules::geometry::{Circle, Point, Polygon, Rectangle};

use super::points::{difference, product, quotient, sum};
use super::polygons::point_distance;
use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    scalar!("cr_circle", |center: Point, radius: f64| Circle { center, radius }),
    scalar!("circle_center", |a: Circle| a.center),
    scalar!("circle_radius", |a: Circle| a.radius),
    scalar!("circle_diameter", |a: Circle| mul(a.radius, 2.0)),
    scalar!("circle_area", |a: Circle| area(a)),
    scalar!("circle_same", |a: Circle, b: Circle| {
        (a.radius.is_nan() && b.radius.is_nan() || eq(a.radius, b.radius)) && a.center.is_same(b.center)
    }),
    scalar!("circle_overlap", |a: Circle, b: Circle| le(a.center.distance(b.center)?, add(a.radius, b.radius)?)),
    scalar!("circle_contain", |a: Circle, b: Circle| le(a.center.distance(b.center)?, sub(a.radius, b.radius)?)),
    scalar!("circle_contained", |a: Circle, b: Circle| le(a.center.distance(b.center)?, sub(b.radius, a.radius)?)),
    scalar!("circle_contain_pt", |a: Circle, point: Point| a.center.distance(point)? <= a.radius),
    scalar!("pt_contained_circle", |point: Point, a: Circle| a.center.distance(point)? <= a.radius),
    scalar!("circle_left", |a: Circle, b: Circle| lt(add(a.center.x, a.radius)?, sub(b.center.x, b.radius)?)),
    scalar!("circle_right", |a: Circle, b: Circle| lt(add(b.center.x, b.radius)?, sub(a.center.x, a.radius)?)),
    scalar!("circle_overleft", |a: Circle, b: Circle| le(add(a.center.x, a.radius)?, add(b.center.x, b.radius)?)),
    scalar!("circle_overright", |a: Circle, b: Circle| le(sub(b.center.x, b.radius)?, sub(a.center.x, a.radius)?)),
    scalar!("circle_below", |a: Circle, b: Circle| lt(add(a.center.y, a.radius)?, sub(b.center.y, b.radius)?)),
    scalar!("circle_above", |a: Circle, b: Circle| lt(add(b.center.y, b.radius)?, sub(a.center.y, a.radius)?)),
    scalar!("circle_overbelow", |a: Circle, b: Circle| le(add(a.center.y, a.radius)?, add(b.center.y, b.radius)?)),
    scalar!("circle_overabove", |a: Circle, b: Circle| le(sub(b.center.y, b.radius)?, sub(a.center.y, a.radius)?)),
    scalar!("circle_eq", |a: Circle, b: Circle| eq(area(a)?, area(b)?)),
    scalar!("circle_ne", |a: Circle, b: Circle| ne(area(a)?, area(b)?)),
    scalar!("circle_lt", |a: Circle, b: Circle| lt(area(a)?, area(b)?)),
    scalar!("circle_le", |a: Circle, b: Circle| le(area(a)?, area(b)?)),
    scalar!("circle_gt", |a: Circle, b: Circle| lt(area(b)?, area(a)?)),
    scalar!("circle_ge", |a: Circle, b: Circle| le(area(b)?, area(a)?)),
    scalar!("circle_add_pt", |a: Circle, by: Point| Circle { center: sum(a.center, by)?, ..a }),
    scalar!("circle_sub_pt", |a: Circle, by: Point| Circle { center: difference(a.center, by)?, ..a }),
    scalar!("circle_mul_pt", |a: Circle, by: Point| {
        Circle { center: product(a.center, by)?, radius: mul(a.radius, hypot(by.x, by.y)?)? }
    }),
    scalar!("circle_div_pt", |a: Circle, by: Point| {
        Circle { center: quotient(a.center, by)?, radius: div(a.radius, hypot(by.x, by.y)?)? }
    }),
    scalar!("circle_distance", |a: Circle, b: Circle| gap(a.center.distance(b.center)?, add(a.radius, b.radius)?)),
    scalar!("dist_pc", |point: Point, a: Circle| gap(point.distance(a.center)?, a.radius)),
    scalar!("dist_cpoint", |a: Circle, point: Point| gap(point.distance(a.center)?, a.radius)),
    scalar!("dist_cpoly", |a: Circle, polygon: &Polygon| gap(point_distance(polygon, a.center)?, a.radius)),
    scalar!("dist_polyc", |polygon: &Polygon, a: Circle| gap(point_distance(polygon, a.center)?, a.radius)),
    scalar!("circle_box", |a: Circle| inscribed_box(a)),
    scalar!("box_circle", |a: Rectangle| Circle { center: a.center()?, radius: a.center()?.distance(a.high)? }),
    scalar!("circle_poly", |corners: i32, a: Circle| inscribed_polygon(a, corners)),
    scalar!("sql1544", |a: Circle| inscribed_polygon(a, 12)),
    scalar!("poly_circle", |polygon: &Polygon| mean_circle(&polygon.0)),
    scalar!("poly_center", |polygon: &Polygon| mean_circle(&polygon.0)?.center),
];

fn area(a: Circle) -> SqlResult<f64> {
    mul(mul(a.radius, a.radius)?, PI)
}

fn gap(distance: f64, radius: f64) -> SqlResult<f64> {
    Ok(max(sub(distance, radius)?, 0.0))
}

fn inscribed_box(a: Circle) -> SqlResult<Rectangle> {
    let half = div(a.radius, SQRT_2).map(|side| Point { x: side, y: side })?;
    Ok(Rectangle { high: sum(a.center, half)?, low: difference(a.center, half)? })
}

fn inscribed_polygon(a: Circle, corners: i32) -> SqlResult<Polygon> {
    if is_zero(a.radius) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot convert circle with radius zero to polygon",
        ));
    }
    if corners < 2 {
        return Err(SqlError::invalid_parameter("must request at least 2 points"));
    }
    let bytes = corners as usize * size_of::<Point>();
    types::size::check_length(bytes)
        .map_err(|_| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many points requested"))?;
    interrupt::reserve(bytes)?;
    let corner = |number: i32| -> SqlResult<Point> {
        interrupt::checkpoint();
        let angle = TAU / f64::from(corners) * f64::from(number);
        sum(a.center, Point { x: -mul(a.radius, angle.cos())?, y: mul(a.radius, angle.sin())? })
    };
    (0..corners).map(corner).collect::<SqlResult<Vec<Point>>>().map(Polygon)
}

/// The mean of the points, and their mean distance from it.
fn mean_circle(points: &[Point]) -> SqlResult<Circle> {
    let (total, count) = (points.iter().copied().try_fold(Point::default(), sum)?, points.len() as f64);
    let center = Point { x: div(total.x, count)?, y: div(total.y, count)? };
    let distances = points.iter().try_fold(0.0, |total, point| add(total, point.distance(center)?))?;
    Ok(Circle { center, radius: div(distances, count)? })
}
