//! Boxes. Their `=` and `<` compare areas.

use sqlstate::SqlResult;
use types::modules::geometry::real::{eq, le, lt, max, min, mul, sub};
use types::modules::geometry::{Line, Point, Rectangle, Segment};

use super::lines::{
    Closest, any_edge, closest_on_edges, closest_to_point, closest_to_segment, crosses_any, meets_line,
};
use super::points::{difference, product, quotient, sum};
use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    scalar!("points_box", |a: Point, b: Point| Rectangle::new(a, b)),
    scalar!("point_box", |a: Point| Rectangle::new(a, a)),
    scalar!("boxes_bound_box", |a: Rectangle, b: Rectangle| a.union(b)),
    scalar!("box_area", |a: Rectangle| area(a)),
    scalar!("box_width", |a: Rectangle| sub(a.high.x, a.low.x)),
    scalar!("box_height", |a: Rectangle| sub(a.high.y, a.low.y)),
    scalar!("box_center", |a: Rectangle| a.center()),
    scalar!("box_diagonal", |a: Rectangle| Segment(a.high, a.low)),
    scalar!("box_distance", |a: Rectangle, b: Rectangle| a.center()?.distance(b.center()?)),
    scalar!("box_same", |a: Rectangle, b: Rectangle| a.high.is_same(b.high) && a.low.is_same(b.low)),
    scalar!("box_overlap", |a: Rectangle, b: Rectangle| overlap(a, b)),
    scalar!("box_contain", |a: Rectangle, b: Rectangle| contains(a, b)),
    scalar!("box_contained", |a: Rectangle, b: Rectangle| contains(b, a)),
    scalar!("box_intersect", |a: Rectangle, b: Rectangle| intersection(a, b)),
    scalar!("box_left", |a: Rectangle, b: Rectangle| lt(a.high.x, b.low.x)),
    scalar!("box_right", |a: Rectangle, b: Rectangle| lt(b.high.x, a.low.x)),
    scalar!("box_overleft", |a: Rectangle, b: Rectangle| le(a.high.x, b.high.x)),
    scalar!("box_overright", |a: Rectangle, b: Rectangle| le(b.low.x, a.low.x)),
    scalar!("box_below", |a: Rectangle, b: Rectangle| lt(a.high.y, b.low.y)),
    scalar!("box_above", |a: Rectangle, b: Rectangle| lt(b.high.y, a.low.y)),
    scalar!("box_overbelow", |a: Rectangle, b: Rectangle| le(a.high.y, b.high.y)),
    scalar!("box_overabove", |a: Rectangle, b: Rectangle| le(b.low.y, a.low.y)),
    scalar!("box_below_eq", |a: Rectangle, b: Rectangle| le(a.high.y, b.low.y)),
    scalar!("box_above_eq", |a: Rectangle, b: Rectangle| le(b.high.y, a.low.y)),
    scalar!("box_eq", |a: Rectangle, b: Rectangle| eq(area(a)?, area(b)?)),
    scalar!("box_lt", |a: Rectangle, b: Rectangle| lt(area(a)?, area(b)?)),
    scalar!("box_le", |a: Rectangle, b: Rectangle| le(area(a)?, area(b)?)),
    scalar!("box_gt", |a: Rectangle, b: Rectangle| lt(area(b)?, area(a)?)),
    scalar!("box_ge", |a: Rectangle, b: Rectangle| le(area(b)?, area(a)?)),
    scalar!("box_add", |a: Rectangle, by: Point| Rectangle { high: sum(a.high, by)?, low: sum(a.low, by)? }),
    scalar!("box_sub", |a: Rectangle, by: Point| Rectangle {
        high: difference(a.high, by)?,
        low: difference(a.low, by)?
    }),
    scalar!("box_mul", |a: Rectangle, by: Point| Rectangle::new(product(a.high, by)?, product(a.low, by)?)),
    scalar!("box_div", |a: Rectangle, by: Point| Rectangle::new(quotient(a.high, by)?, quotient(a.low, by)?)),
    scalar!("box_contain_pt", |a: Rectangle, point: Point| has_point(a, point)),
    scalar!("on_pb", |point: Point, a: Rectangle| has_point(a, point)),
    scalar!("on_sb", |segment: Segment, a: Rectangle| has_point(a, segment.0) && has_point(a, segment.1)),
    scalar!("inter_sb", |segment: Segment, a: Rectangle| meets_segment(a, segment)),
    scalar!("inter_lb", |line: Line, a: Rectangle| any_edge(edges(a), |edge| Ok(meets_line(edge, line)?.is_some()))),
    scalar!("dist_pb", |point: Point, a: Rectangle| toward_point(a, point)?.distance),
    scalar!("dist_bp", |a: Rectangle, point: Point| toward_point(a, point)?.distance),
    scalar!("close_pb", |point: Point, a: Rectangle| toward_point(a, point)?.if_defined()),
    scalar!("dist_sb", |segment: Segment, a: Rectangle| toward_segment(a, segment)?.map_or(0.0, |it| it.distance)),
    scalar!("dist_bs", |a: Rectangle, segment: Segment| toward_segment(a, segment)?.map_or(0.0, |it| it.distance)),
    scalar!("close_sb", |segment: Segment, a: Rectangle| match toward_segment(a, segment)? {
        Some(closest) => closest.if_defined(),
        None => Some(closest_to_point(segment, a.center()?)?.point),
    }),
];

pub(super) fn overlap(a: Rectangle, b: Rectangle) -> bool {
    le(a.low.x, b.high.x) && le(b.low.x, a.high.x) && le(a.low.y, b.high.y) && le(b.low.y, a.high.y)
}

pub(super) fn contains(a: Rectangle, b: Rectangle) -> bool {
    le(a.low.x, b.low.x) && le(b.high.x, a.high.x) && le(a.low.y, b.low.y) && le(b.high.y, a.high.y)
}

/// This test has no tolerance.
fn has_point(a: Rectangle, point: Point) -> bool {
    (a.low.x..=a.high.x).contains(&point.x) && (a.low.y..=a.high.y).contains(&point.y)
}

fn area(a: Rectangle) -> SqlResult<f64> {
    mul(sub(a.high.x, a.low.x)?, sub(a.high.y, a.low.y)?)
}

fn intersection(a: Rectangle, b: Rectangle) -> Option<Rectangle> {
    overlap(a, b).then(|| Rectangle {
        high: Point { x: min(a.high.x, b.high.x), y: min(a.high.y, b.high.y) },
        low: Point { x: max(a.low.x, b.low.x), y: max(a.low.y, b.low.y) },
    })
}

fn edges(a: Rectangle) -> [Segment; 4] {
    let [low, upper_left, high, lower_right] = a.corners();
    [Segment(low, upper_left), Segment(high, upper_left), Segment(low, lower_right), Segment(high, lower_right)]
}

fn meets_segment(a: Rectangle, segment: Segment) -> SqlResult<bool> {
    Ok(overlap(Rectangle::new(segment.0, segment.1), a)
        && (has_point(a, segment.0) || has_point(a, segment.1) || crosses_any(edges(a), segment)?))
}

fn toward_point(a: Rectangle, point: Point) -> SqlResult<Closest> {
    if has_point(a, point) { Ok(Closest::touching(point)) } else { closest_on_edges(edges(a), point) }
}

/// `None` if they meet.
fn toward_segment(a: Rectangle, segment: Segment) -> SqlResult<Option<Closest>> {
    if meets_segment(a, segment)? {
        Ok(None)
    } else {
        Closest::among(edges(a).map(|edge| closest_to_segment(edge, segment)))
    }
}
