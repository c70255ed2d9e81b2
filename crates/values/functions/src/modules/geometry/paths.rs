//! Paths. Their `=` and `<` compare the numbers of points.

use sqlstate::{SqlError, SqlResult};
use types::modules::geometry::real::{add, div, mul, sub};
use types::modules::geometry::{Path, Point, Polygon, Rectangle, Segment};

use super::boxes::overlap;
use super::lines::{Closest, any_edge, closest_on_edges, closest_to_segment, crosses_any, is_on_segment};
use super::points::{difference, product, quotient, sum};
use super::winding::encloses;
use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    scalar!("path_npoints", |a: &Path| a.points.len() as i32),
    scalar!("path_isclosed", |a: &Path| a.is_closed),
    scalar!("path_isopen", |a: &Path| !a.is_closed),
    scalar!("path_close", |a: &Path| Path { points: a.points.clone(), is_closed: true }),
    scalar!("path_open", |a: &Path| Path { points: a.points.clone(), is_closed: false }),
    scalar!("poly_path", |a: &Polygon| Path { points: a.0.clone(), is_closed: true }),
    scalar!("path_poly", |a: &Path| to_polygon(a)),
    scalar!("path_length", |a: &Path| a.edges().try_fold(0.0, |total, edge| add(total, edge.length()?))),
    scalar!("path_area", |a: &Path| a.is_closed.then(|| area(a))),
    scalar!("path_n_eq", |a: &Path, b: &Path| a.points.len() == b.points.len()),
    scalar!("path_n_lt", |a: &Path, b: &Path| a.points.len() < b.points.len()),
    scalar!("path_n_le", |a: &Path, b: &Path| a.points.len() <= b.points.len()),
    scalar!("path_n_gt", |a: &Path, b: &Path| a.points.len() > b.points.len()),
    scalar!("path_n_ge", |a: &Path, b: &Path| a.points.len() >= b.points.len()),
    scalar!("path_add", |a: &Path, b: &Path| {
        (!a.is_closed && !b.is_closed)
            .then(|| Path { points: [&a.points[..], &b.points[..]].concat(), is_closed: false })
    }),
    scalar!("path_add_pt", |a: &Path, by: Point| moved(a, by, sum)),
    scalar!("path_sub_pt", |a: &Path, by: Point| moved(a, by, difference)),
    scalar!("path_mul_pt", |a: &Path, by: Point| moved(a, by, product)),
    scalar!("path_div_pt", |a: &Path, by: Point| moved(a, by, quotient)),
    scalar!("path_inter", |a: &Path, b: &Path| {
        overlap(Rectangle::around(&a.points), Rectangle::around(&b.points))
            && any_edge(b.edges(), |edge| crosses_any(a.edges(), edge))?
    }),
    scalar!("path_distance", |a: &Path, b: &Path| {
        let pairs = a.edges().flat_map(|own| b.edges().map(move |other| closest_to_segment(own, other)));
        Closest::among(pairs)?.map(|closest| closest.distance)
    }),
    scalar!("on_ppath", |point: Point, a: &Path| has_point(a, point)),
    scalar!("sql1426", |a: &Path, point: Point| has_point(a, point)),
    scalar!("dist_ppath", |point: Point, a: &Path| closest_on_edges(a.edges(), point)?.distance),
    scalar!("dist_pathp", |a: &Path, point: Point| closest_on_edges(a.edges(), point)?.distance),
];

fn to_polygon(path: &Path) -> SqlResult<Polygon> {
    if !path.is_closed {
        return Err(SqlError::invalid_parameter("open path cannot be converted to polygon"));
    }
    Ok(Polygon(path.points.clone()))
}

/// The shoelace formula, with the closing edge last.
fn area(path: &Path) -> SqlResult<f64> {
    let mut doubled = 0.0_f64;
    for Segment(from, to) in path.edges().skip(1).chain(path.edges().take(1)) {
        doubled = sub(add(doubled, mul(from.x, to.y)?)?, mul(from.y, to.x)?)?;
    }
    div(doubled.abs(), 2.0)
}

fn moved(path: &Path, by: Point, operation: fn(Point, Point) -> SqlResult<Point>) -> SqlResult<Path> {
    let points = path.points.iter().map(|point| operation(*point, by)).collect::<SqlResult<_>>()?;
    Ok(Path { points, is_closed: path.is_closed })
}

/// A closed path has the points inside it too.
fn has_point(path: &Path, point: Point) -> SqlResult<bool> {
    if path.is_closed {
        encloses(path.edges(), point)
    } else {
        any_edge(path.edges(), |edge| is_on_segment(point, edge))
    }
}
