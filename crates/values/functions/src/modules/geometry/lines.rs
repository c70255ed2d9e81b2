//! Lines and segments: their intersections and closest points, on which the other shapes build.

use sqlstate::{SqlError, SqlResult};
use types::compare_floats;
use types::modules::geometry::real::{add, div, eq, hypot, is_zero, le, lt, mul, precedes, sub, unsigned_zero};
use types::modules::geometry::{Line, Point, Segment};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: Table = &[
    scalar!("line_construct_pp", |a: Point, b: Point| line_between(a, b)),
    scalar!("line_eq", |a: Line, b: Line| are_same(a, b)),
    scalar!("line_horizontal", |line: Line| is_zero(line.a)),
    scalar!("line_vertical", |line: Line| is_zero(line.b)),
    scalar!("line_interpt", |a: Line, b: Line| lines_meet(a, b)),
    scalar!("line_intersect", |a: Line, b: Line| lines_meet(a, b)?.is_some()),
    scalar!("line_parallel", |a: Line, b: Line| lines_meet(a, b)?.is_none()),
    scalar!("line_perp", |a: Line, b: Line| are_perpendicular(a, b)),
    scalar!("line_distance", |a: Line, b: Line| line_distance(a, b)),
    scalar!("lseg_construct", |a: Point, b: Point| Segment(a, b)),
    scalar!("lseg_center", |a: Segment| a.center()),
    scalar!("lseg_length", |a: Segment| a.length()),
    scalar!("lseg_horizontal", |a: Segment| eq(a.0.y, a.1.y)),
    scalar!("lseg_vertical", |a: Segment| eq(a.0.x, a.1.x)),
    scalar!("lseg_eq", |a: Segment, b: Segment| a.0.is_same(b.0) && a.1.is_same(b.1)),
    scalar!("lseg_ne", |a: Segment, b: Segment| !a.0.is_same(b.0) || !a.1.is_same(b.1)),
    scalar!("lseg_lt", |a: Segment, b: Segment| lt(a.length()?, b.length()?)),
    scalar!("lseg_le", |a: Segment, b: Segment| le(a.length()?, b.length()?)),
    scalar!("lseg_gt", |a: Segment, b: Segment| lt(b.length()?, a.length()?)),
    scalar!("lseg_ge", |a: Segment, b: Segment| le(b.length()?, a.length()?)),
    scalar!("lseg_parallel", |a: Segment, b: Segment| eq(a.slope()?, b.slope()?)),
    scalar!("lseg_perp", |a: Segment, b: Segment| eq(a.slope()?, b.normal_slope()?)),
    scalar!("lseg_interpt", |a: Segment, b: Segment| segments_meet(a, b)),
    scalar!("lseg_intersect", |a: Segment, b: Segment| segments_meet(a, b)?.is_some()),
    scalar!("lseg_distance", |a: Segment, b: Segment| closest_to_segment(a, b)?.distance),
    scalar!("inter_sl", |a: Segment, line: Line| meets_line(a, line)?.is_some()),
    scalar!("on_pl", |point: Point, line: Line| is_on_line(point, line)),
    scalar!("on_ps", |point: Point, a: Segment| is_on_segment(point, a)),
    scalar!("on_sl", |a: Segment, line: Line| is_on_line(a.0, line)? && is_on_line(a.1, line)?),
    scalar!("dist_pl", |point: Point, line: Line| projection(point, line)?.distance),
    scalar!("dist_lp", |line: Line, point: Point| projection(point, line)?.distance),
    scalar!("dist_ps", |point: Point, a: Segment| closest_to_point(a, point)?.distance),
    scalar!("dist_sp", |a: Segment, point: Point| closest_to_point(a, point)?.distance),
    scalar!("dist_sl", |a: Segment, line: Line| closest_to_line(a, line)?.distance),
    scalar!("dist_ls", |line: Line, a: Segment| closest_to_line(a, line)?.distance),
    scalar!("close_pl", |point: Point, line: Line| projection(point, line)?.if_defined()),
    scalar!("close_ps", |point: Point, a: Segment| closest_to_point(a, point)?.if_defined()),
    scalar!("close_ls", |line: Line, a: Segment| {
        if a.slope()? == slope(line)? { None } else { closest_to_line(a, line)?.if_defined() }
    }),
    scalar!("close_lseg", |a: Segment, b: Segment| {
        if a.slope()? == b.slope()? { None } else { closest_to_segment(b, a)?.if_defined() }
    }),
];

/// The point of one shape that is closest to another shape.
#[derive(Clone, Copy, Default)]
pub(super) struct Closest {
    pub point: Point,
    pub distance: f64,
}

impl Closest {
    pub fn touching(point: Point) -> Closest {
        Closest { point, distance: 0.0 }
    }

    /// The first of those with the least distance.
    pub fn among(candidates: impl IntoIterator<Item = SqlResult<Closest>>) -> SqlResult<Option<Closest>> {
        let mut best = None::<Closest>;
        for candidate in candidates {
            let candidate = candidate?;
            best = best.filter(|best| !precedes(candidate.distance, best.distance)).or(Some(candidate));
        }
        Ok(best)
    }

    pub fn if_defined(self) -> Option<Point> {
        (!self.distance.is_nan()).then_some(self.point)
    }
}

/// Whether a test that can fail holds for one of the edges.
pub(super) fn any_edge(
    edges: impl IntoIterator<Item = Segment>,
    test: impl Fn(Segment) -> SqlResult<bool>,
) -> SqlResult<bool> {
    edges.into_iter().map(test).find(|outcome| !matches!(outcome, Ok(false))).unwrap_or(Ok(false))
}

pub(super) fn crosses_any(edges: impl IntoIterator<Item = Segment>, segment: Segment) -> SqlResult<bool> {
    any_edge(edges, |edge| Ok(segments_meet(edge, segment)?.is_some()))
}

pub(super) fn closest_on_edges(edges: impl IntoIterator<Item = Segment>, to: Point) -> SqlResult<Closest> {
    Ok(Closest::among(edges.into_iter().map(|edge| closest_to_point(edge, to)))?.unwrap_or_default())
}

pub(super) fn is_on_segment(point: Point, segment: Segment) -> SqlResult<bool> {
    Ok(eq(point.distance(segment.0)? + point.distance(segment.1)?, segment.length()?))
}

/// An intersection that is within the tolerance of an end is that end.
pub(super) fn meets_line(segment: Segment, line: Line) -> SqlResult<Option<Point>> {
    let Some(point) = lines_meet(segment.line()?, line)? else { return Ok(None) };
    let end = [segment.0, segment.1].into_iter().find(|end| end.is_same(point));
    Ok(is_on_segment(point, segment)?.then_some(end.unwrap_or(point)))
}

pub(super) fn segments_meet(a: Segment, b: Segment) -> SqlResult<Option<Point>> {
    let Some(point) = meets_line(a, b.line()?)? else { return Ok(None) };
    Ok(is_on_segment(point, b)?.then_some(point))
}

pub(super) fn closest_to_point(on: Segment, to: Point) -> SqlResult<Closest> {
    let point = closest_to_line(on, Line::through(to, on.normal_slope()?)?)?.point;
    Ok(Closest { point, distance: point.distance(to)? })
}

pub(super) fn closest_to_segment(on: Segment, to: Segment) -> SqlResult<Closest> {
    if let Some(point) = segments_meet(on, to)? {
        return Ok(Closest::touching(point));
    }
    let own_end = |point: Point| closest_to_point(to, point).map(|found| Closest { point, ..found });
    let ends = [closest_to_point(on, to.0), closest_to_point(on, to.1), own_end(on.0), own_end(on.1)];
    Ok(Closest::among(ends)?.unwrap_or_default())
}

fn closest_to_line(on: Segment, to: Line) -> SqlResult<Closest> {
    if let Some(point) = meets_line(on, to)? {
        return Ok(Closest::touching(point));
    }
    let first = Closest { point: on.0, ..projection(on.0, to)? };
    let second = Closest { point: on.1, ..projection(on.1, to)? };
    Ok(if first.distance < second.distance { first } else { second })
}

fn projection(point: Point, line: Line) -> SqlResult<Closest> {
    let normal_slope = match line {
        _ if is_zero(line.a) => f64::INFINITY,
        Line { a, b, .. } => slope(Line { a: b, b: -a, c: 0.0 })?,
    };
    Ok(match lines_meet(Line::through(point, normal_slope)?, line)? {
        Some(foot) => Closest { point: foot, distance: foot.distance(point)? },
        None => Closest { point, distance: f64::NAN },
    })
}

/// Parallel lines do not meet, even if they are the same.
fn lines_meet(p: Line, q: Line) -> SqlResult<Option<Point>> {
    interrupt::checkpoint();
    let (p, q) = if is_zero(p.b) { (q, p) } else { (p, q) };
    if is_zero(p.b) || eq(q.a, mul(p.a, div(q.b, p.b)?)?) {
        return Ok(None);
    }
    let x = div(sub(mul(p.b, q.c)?, mul(q.b, p.c)?)?, sub(mul(p.a, q.b)?, mul(q.a, p.b)?)?)?;
    let y = div(-add(mul(p.a, x)?, p.c)?, p.b)?;
    Ok(Some(Point { x: unsigned_zero(x), y: unsigned_zero(y) }))
}

fn slope(line: Line) -> SqlResult<f64> {
    match line {
        _ if is_zero(line.a) => Ok(0.0),
        _ if is_zero(line.b) => Ok(f64::INFINITY),
        Line { a, b, .. } => div(a, -b),
    }
}

fn is_on_line(point: Point, line: Line) -> SqlResult<bool> {
    Ok(is_zero(add(add(mul(line.a, point.x)?, mul(line.b, point.y)?)?, line.c)?))
}

fn line_between(a: Point, b: Point) -> SqlResult<Line> {
    if a.is_same(b) {
        let message = "invalid line specification: must be two distinct points";
        return Err(SqlError::invalid_parameter(message));
    }
    Segment(a, b).line()
}

/// Whether the coefficients are proportional.
fn are_same(p: Line, q: Line) -> SqlResult<bool> {
    let pairs = [[p.a, q.a], [p.b, q.b], [p.c, q.c]];
    if pairs.into_iter().flatten().any(f64::is_nan) {
        return Ok(pairs.into_iter().all(|[p, q]| compare_floats(p, q).is_eq()));
    }
    let ratio = pairs.into_iter().find(|[_, q]| !is_zero(*q)).map_or(Ok(1.0), |[p, q]| div(p, q))?;
    Ok(eq(p.a, mul(ratio, q.a)?) && eq(p.b, mul(ratio, q.b)?) && eq(p.c, mul(ratio, q.c)?))
}

fn are_perpendicular(p: Line, q: Line) -> SqlResult<bool> {
    match [(p.a, q.b), (q.a, p.b), (p.b, q.a), (q.b, p.a)].into_iter().find(|(own, _)| is_zero(*own)) {
        Some((_, other)) => Ok(is_zero(other)),
        None => Ok(eq(div(mul(p.a, q.a)?, mul(p.b, q.b)?)?, -1.0)),
    }
}

fn line_distance(p: Line, q: Line) -> SqlResult<f64> {
    if lines_meet(p, q)?.is_some() {
        return Ok(0.0);
    }
    let is_usable = |pair: &[f64; 2]| pair.iter().all(|it| !is_zero(*it) && !it.is_nan());
    let ratio = [[p.a, q.a], [p.b, q.b]].into_iter().find(is_usable).map_or(Ok(1.0), |[p, q]| div(p, q))?;
    div(sub(p.c, mul(ratio, q.c)?)?.abs(), hypot(p.a, p.b)?)
}
