//! The distance between two geometries, and the positions that have it.

use types::modules::postgis::{Bounds, Coord, Geometry};

use super::figure::Figure;
use super::segment::{Segment, distance};
use crate::index::BoxIndex;

/// The least distance, with a position in each geometry. `None` if either is empty.
pub fn closest(a: &Geometry, b: &Geometry) -> Option<(f64, [Coord; 2])> {
    search(a, b, [0.0, f64::INFINITY])
}

pub fn is_within(a: &Geometry, b: &Geometry, limit: f64) -> bool {
    search(a, b, [limit, limit]).is_some()
}

fn search(a: &Geometry, b: &Geometry, [enough, limit]: [f64; 2]) -> Option<(f64, [Coord; 2])> {
    if let Some((a, b)) = a.as_point().zip(b.as_point()) {
        return Some((distance(a, b), [a, b])).filter(|(distance, _)| *distance <= limit);
    }
    let (a, b) = (Figure::of(a), Figure::of(b));
    if let Some(shared) = a.enclosed_start(b).or_else(|| b.enclosed_start(a)) {
        return Some((0.0, [shared; 2]));
    }
    a.index.closest(&b.index, [enough, limit], |own, other| between(&a.edges[own].segment, &b.edges[other].segment))
}

fn between(a: &Segment, b: &Segment) -> (f64, [Coord; 2]) {
    if let Some(meeting) = a.meet(b) {
        return (0.0, [meeting.points()[0]; 2]);
    }
    let pairs =
        [[a.from, b.nearest(a.from)], [a.to, b.nearest(a.to)], [a.nearest(b.from), b.from], [a.nearest(b.to), b.to]];
    let measured = pairs.map(|[a, b]| (distance(a, b), [a, b]));
    measured.into_iter().fold(measured[0], |best, next| if next.0 < best.0 { next } else { best })
}

/// The position on an edge that is nearest to `point`, and its distance.
pub fn nearest_on_edges(figure: &Figure, point: Coord) -> Option<(f64, Coord)> {
    let (spot, origin) = (Bounds { min: point.xy(), max: point.xy() }, figure.edges.first()?.segment.from);
    let measure = |_, at: usize| {
        let nearest = figure.edges[at].segment.nearest(point);
        (distance(point, nearest), nearest)
    };
    // A search in growing circles visits few edges, wherever the nearest one is in the tree.
    let (index, farthest) = (BoxIndex::new(vec![spot]), distance(point, origin));
    [1e-12, 1e-6, 1e-3, 1.0].into_iter().find_map(|part| index.closest(&figure.index, [0.0, farthest * part], measure))
}

/// The greatest distance from a vertex of either geometry to the edges of the other.
pub fn hausdorff(a: &Geometry, b: &Geometry) -> Option<f64> {
    let directed = |from: &Geometry, to: &Geometry| {
        from.shape().coords().filter_map(|vertex| Some(nearest_on_edges(Figure::of(to), vertex)?.0)).reduce(f64::max)
    };
    Some(directed(a, b)?.max(directed(b, a)?))
}
