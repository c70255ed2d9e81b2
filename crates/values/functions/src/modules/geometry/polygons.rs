//! Polygons. Their relative positions are those of their bounding boxes, without a tolerance.

use sqlstate::SqlResult;
use types::modules::geometry::{Point, Polygon, Rectangle, Segment};

use super::boxes;
use super::lines::{
    Closest, any_edge, closest_on_edges, closest_to_segment, crosses_any, is_on_segment, segments_meet,
};
use super::winding::encloses;
use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    scalar!("box_poly", |a: Rectangle| Polygon(a.corners().to_vec())),
    scalar!("poly_box", |a: &Polygon| bounds(a)),
    scalar!("poly_npoints", |a: &Polygon| a.0.len() as i32),
    scalar!("poly_left", |a: &Polygon, b: &Polygon| bounds(a).high.x < bounds(b).low.x),
    scalar!("poly_right", |a: &Polygon, b: &Polygon| bounds(b).high.x < bounds(a).low.x),
    scalar!("poly_overleft", |a: &Polygon, b: &Polygon| bounds(a).high.x <= bounds(b).high.x),
    scalar!("poly_overright", |a: &Polygon, b: &Polygon| bounds(b).low.x <= bounds(a).low.x),
    scalar!("poly_below", |a: &Polygon, b: &Polygon| bounds(a).high.y < bounds(b).low.y),
    scalar!("poly_above", |a: &Polygon, b: &Polygon| bounds(b).high.y < bounds(a).low.y),
    scalar!("poly_overbelow", |a: &Polygon, b: &Polygon| bounds(a).high.y <= bounds(b).high.y),
    scalar!("poly_overabove", |a: &Polygon, b: &Polygon| bounds(b).low.y <= bounds(a).low.y),
    scalar!("poly_same", |a: &Polygon, b: &Polygon| are_same(&a.0, &b.0)),
    scalar!("poly_overlap", |a: &Polygon, b: &Polygon| overlap(a, b)),
    scalar!("poly_contain", |a: &Polygon, b: &Polygon| contains(a, b)),
    scalar!("poly_contained", |a: &Polygon, b: &Polygon| contains(b, a)),
    scalar!("poly_contain_pt", |a: &Polygon, point: Point| encloses(a.edges(), point)),
    scalar!("pt_contained_poly", |point: Point, a: &Polygon| encloses(a.edges(), point)),
    scalar!("poly_distance", |a: &Polygon, b: &Polygon| distance(a, b)),
    scalar!("dist_ppoly", |point: Point, a: &Polygon| point_distance(a, point)),
    scalar!("dist_polyp", |a: &Polygon, point: Point| point_distance(a, point)),
];

pub(super) fn point_distance(polygon: &Polygon, point: Point) -> SqlResult<f64> {
    if encloses(polygon.edges(), point)? {
        return Ok(0.0);
    }
    // The direction of the closing edge decides the last bit.
    let closing = Segment(polygon.0[0], polygon.0[polygon.0.len() - 1]);
    Ok(closest_on_edges([closing].into_iter().chain(polygon.edges().skip(1)), point)?.distance)
}

fn bounds(polygon: &Polygon) -> Rectangle {
    Rectangle::around(&polygon.0)
}

/// The same ring of points, from any start and in either direction.
fn are_same(a: &[Point], b: &[Point]) -> bool {
    let agree = |start: usize, step: usize| {
        a.iter().enumerate().all(|(at, point)| {
            interrupt::checkpoint();
            point.is_same(b[(start + at * step) % b.len()])
        })
    };
    a.len() == b.len() && (0..b.len()).any(|start| agree(start, 1) || agree(start, b.len() - 1))
}

fn overlap(a: &Polygon, b: &Polygon) -> SqlResult<bool> {
    Ok(boxes::overlap(bounds(a), bounds(b))
        && (any_edge(b.edges(), |edge| crosses_any(a.edges(), edge))?
            || encloses(b.edges(), a.0[0])?
            || encloses(a.edges(), b.0[0])?))
}

fn distance(a: &Polygon, b: &Polygon) -> SqlResult<f64> {
    if overlap(a, b)? {
        return Ok(0.0);
    }
    let pairs = a.edges().flat_map(|own| b.edges().map(move |other| closest_to_segment(own, other)));
    Ok(Closest::among(pairs)?.unwrap_or_default().distance)
}

fn contains(outer: &Polygon, inner: &Polygon) -> SqlResult<bool> {
    let edges: Vec<Segment> = outer.edges().collect();
    Ok(boxes::contains(bounds(outer), bounds(inner)) && !any_edge(inner.edges(), |edge| leaves(edge, &edges))?)
}

/// Whether a part of the segment is outside a polygon. The edges cut it into pieces, whose middles decide.
fn leaves(segment: Segment, edges: &[Segment]) -> SqlResult<bool> {
    // Each piece has the first edge that it has not been compared with.
    let mut pieces = vec![(segment, 0)];
    while let Some((piece, first)) = pieces.pop() {
        let mut is_settled = false;
        for (number, edge) in edges.iter().copied().enumerate().skip(first) {
            let rests = match (is_on_segment(piece.0, edge)?, is_on_segment(piece.1, edge)?) {
                (true, true) => {
                    is_settled = true;
                    break;
                }
                (true, false) => [beyond_edge(piece, edge)?, None],
                (false, true) => [beyond_edge(Segment(piece.1, piece.0), edge)?, None],
                (false, false) => {
                    let cut = segments_meet(piece, edge)?;
                    is_settled |= cut.is_some();
                    [piece.0, piece.1].map(|end| cut.map(|cut| Segment(end, cut)))
                }
            };
            pieces.extend(rests.into_iter().flatten().map(|rest| (rest, number + 1)));
        }
        if !is_settled && !encloses(edges.iter().copied(), piece.center()?)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The rest of a piece that begins on an edge and runs along it, past its end.
fn beyond_edge(piece: Segment, edge: Segment) -> SqlResult<Option<Segment>> {
    for end in [edge.0, edge.1] {
        if !end.is_same(piece.0) && is_on_segment(end, piece)? {
            return Ok(Some(Segment(piece.1, end)));
        }
    }
    Ok(None)
}
