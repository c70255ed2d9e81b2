//! Simple shapes that stand for a complex one: boxes, hulls, boundaries and representative points.

use std::collections::{BTreeMap, BTreeSet};

use geo::convex_hull::graham_hull;
use geo::{Centroid, MinimumRotatedRect};
use types::modules::postgis::{Bounds, Coord, Kind, Shape};

use super::figure::Figure;
use super::segment::{distance, from_geo, key, to_geo};

/// It begins at the lower left corner, and runs clockwise.
pub fn rectangle(Bounds { min: [left, bottom], max: [right, top] }: Bounds<2>) -> Shape {
    let corners = [(left, bottom), (left, top), (right, top), (right, bottom), (left, bottom)];
    Shape::Polygon(vec![corners.map(|(x, y)| Coord::new(x, y)).into()])
}

/// A point or a line if the box has no area.
pub fn envelope(bounds: Bounds<2>) -> Shape {
    let [low, high] = [bounds.min, bounds.max].map(|[x, y]| Coord::new(x, y));
    match (low.x == high.x, low.y == high.y) {
        (true, true) => Shape::point(low),
        (false, false) => rectangle(bounds),
        _ => Shape::Line(vec![low, high]),
    }
}

pub fn boundary(shape: &Shape) -> Shape {
    let lines =
        || shape.paths().filter(|ring| !ring.is_empty()).map(|ring| Shape::Line(ring.to_vec())).collect::<Vec<_>>();
    match shape {
        Shape::Multi(Kind::GeometryCollection, members) => {
            let each = members.iter().map(boundary).filter(|it| !it.is_empty());
            Shape::collect(each.flat_map(|it| it.members().to_vec()).collect())
        }
        _ if shape.dimension() == 2 && shape.paths().count() == 1 => Shape::Line(shape.coords().collect()),
        _ if shape.dimension() == 2 => Shape::Multi(Kind::MultiLineString, lines()),
        _ if shape.dimension() == 1 => {
            let mut left: BTreeSet<_> = Figure::new(shape).line_ends().map(key).collect();
            let ends = shape.paths().flat_map(|line| line.first().into_iter().chain(line.last()));
            Shape::Multi(
                Kind::MultiPoint,
                ends.filter(|end| left.remove(&key(**end))).copied().map(Shape::point).collect(),
            )
        }
        _ => Shape::empty(shape.kind()),
    }
}

/// The shape must not be empty, and its coordinates must be finite, as for all that follow.
pub fn convex_hull(shape: &Shape) -> Shape {
    let mut vertices = BTreeMap::new();
    shape.coords().for_each(|coord| _ = vertices.entry(key(coord)).or_insert(coord));
    let mut distinct: Vec<geo::Coord> = vertices.values().copied().map(to_geo).collect();
    let mut hull: Vec<Coord> =
        graham_hull(&mut distinct, false).into_iter().map(|it| vertices[&key(from_geo(it))]).collect();
    hull.pop();
    hull.dedup();
    if super::measure::signed_area(&[&hull[..], &hull[..hull.len().min(1)]].concat()) > 0.0 {
        hull.reverse();
    }
    let by_height = |a: &Coord, b: &Coord| a.y.total_cmp(&b.y).then(a.x.total_cmp(&b.x));
    let lowest = (0..hull.len()).min_by(|a, b| by_height(&hull[*a], &hull[*b])).unwrap_or(0);
    hull.rotate_left(lowest);
    match hull[..] {
        [] | [_] => Shape::Point(shape.coords().next()),
        [first, second, ..] if hull.iter().all(|it| super::side(first, second, *it) == 0) => {
            Shape::Line([first].into_iter().chain(hull.iter().copied().max_by(by_height)).collect())
        }
        _ => Shape::Polygon(vec![[&hull[..], &hull[..1]].concat()]),
    }
}

/// The rectangle of least area around the shape, at any angle.
pub fn oriented_envelope(shape: &Shape) -> Shape {
    let hull = convex_hull(shape);
    let rectangle =
        (hull.dimension() == 2).then(|| geo_line(&hull.coords().collect::<Vec<_>>()).minimum_rotated_rect());
    rectangle.flatten().map_or(hull, |it| Shape::Polygon(vec![it.exterior().coords().copied().map(from_geo).collect()]))
}

fn geo_line(path: &[Coord]) -> geo::LineString {
    path.iter().copied().map(to_geo).collect()
}

pub fn centroid(shape: &Shape) -> Option<Coord> {
    let convert = |leaf: &Shape| -> Option<geo::Geometry> {
        Some(match leaf {
            Shape::Line(line) => geo_line(line).into(),
            Shape::Polygon(rings) => {
                geo::Polygon::new(geo_line(rings.first()?), rings[1..].iter().map(|it| geo_line(it)).collect()).into()
            }
            point => geo::Point(to_geo(point.coords().next()?)).into(),
        })
    };
    geo::GeometryCollection(shape.leaves().filter_map(convert).collect()).centroid().map(|center| from_geo(center.0))
}

/// A position in the interior. For an area it is the middle of the widest stretch of a horizontal line, and otherwise the vertex
/// that is nearest to the centroid.
pub fn interior_point(shape: &Shape) -> Option<Coord> {
    let dimension = shape.leaves().filter(|leaf| !leaf.is_empty()).map(Shape::dimension).max()?;
    let leaves = || shape.leaves().filter(move |leaf| leaf.dimension() == dimension);
    if dimension == 2 {
        let stretches = leaves().flat_map(stretches);
        let widest = stretches.reduce(|best, next| if next.0 > best.0 { next } else { best });
        return widest.map(|(_, middle)| middle).or_else(|| leaves().flat_map(Shape::coords).next());
    }
    let center = centroid(shape)?;
    let nearer = |best: Coord, next: Coord| if distance(next, center) < distance(best, center) { next } else { best };
    let inner = leaves().flat_map(Shape::paths).filter_map(|path| path.get(1..path.len().checked_sub(1)?));
    inner.flatten().copied().reduce(nearer).or_else(|| leaves().flat_map(Shape::coords).reduce(nearer))
}

/// The widths and the middles of the stretches in which a line near the polygon's middle height is inside it.
fn stretches(polygon: &Shape) -> Vec<(f64, Coord)> {
    let middle = Bounds::around(polygon.coords().map(Coord::xy)).center()[1];
    let heights = || polygon.coords().map(|coord| coord.y);
    let below = heights().filter(|y| *y <= middle).fold(f64::NEG_INFINITY, f64::max);
    let y = (below + heights().filter(|y| *y > middle).fold(f64::INFINITY, f64::min)) / 2.0;
    let edges = polygon.paths().flat_map(|ring| ring.windows(2)).filter(|two| (two[0].y > y) != (two[1].y > y));
    let mut crossings: Vec<f64> =
        edges.map(|two| two[0].toward(two[1], (y - two[0].y) / (two[1].y - two[0].y)).x).collect();
    crossings.sort_by(f64::total_cmp);
    crossings.as_chunks().0.iter().map(|[left, right]| (right - left, Coord::new((left + right) / 2.0, y))).collect()
}
