//! The area within a distance of a shape.
//!
//! Each path gets an offset curve on its right. The curve winds once around the strip beside each edge and the fan at each corner,
//! so the buffer is where the winding number is positive.

use std::f64::consts::{FRAC_PI_2, PI};

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Coord, Kind, Shape, check_points};

use super::polygons::{self, FillRule, Operation, Rings, check_finite};
use super::segment::{distance, key};
use super::simplify::douglas_peucker;

/// A path with more vertices is simplified first, by this fraction of the distance. Its offsets would cross far too often.
const EXACT_VERTICES_MAX: usize = 200;
const SIMPLIFICATION: f64 = 0.002;

/// PostGIS may simplify away an edge that is shorter than this fraction of the distance.
const FINE_EDGE: f64 = 0.025;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Corner {
    Round,
    Bevel,
    Mitre,
    /// The end of a line that is extended by the distance.
    Square,
}

#[derive(Clone, Copy, Debug)]
pub struct Style {
    quarter_segments: i32,
    cap: Corner,
    join: Corner,
    mitre_limit: f64,
}

impl Style {
    pub fn with_segments(quarter_segments: i32) -> Style {
        Style { quarter_segments, cap: Corner::Round, join: Corner::Round, mitre_limit: 5.0 }
    }

    /// Reads options such as `quad_segs=2 endcap=flat`.
    pub fn parse(options: &str) -> SqlResult<Style> {
        let mut style = Style::with_segments(8);
        for option in options.split_ascii_whitespace() {
            let missing = || SqlError::of_extension(format!("Missing value for buffer parameter {option}"));
            let (name, value) = option.split_once('=').ok_or_else(missing)?;
            let invalid = || SqlError::of_extension(format!("Invalid value for buffer parameter {name}: {value}"));
            match (name, value) {
                ("endcap", "round") => style.cap = Corner::Round,
                ("endcap", "flat" | "butt") => style.cap = Corner::Bevel,
                ("endcap", "square") => style.cap = Corner::Square,
                ("join", "round") => style.join = Corner::Round,
                ("join", "mitre" | "miter") => style.join = Corner::Mitre,
                ("join", "bevel") => style.join = Corner::Bevel,
                ("mitre_limit" | "miter_limit", _) => style.mitre_limit = value.parse().map_err(|_| invalid())?,
                ("quad_segs", _) => style.quarter_segments = value.parse().map_err(|_| invalid())?,
                ("side", "both") => {}
                ("side", "left" | "right") => return Err(SqlError::not_supported("a buffer on one side")),
                ("endcap" | "join" | "side", _) => return Err(invalid()),
                _ => {
                    return Err(SqlError::of_extension(format!(
                        "Invalid buffer parameter: {name} (accept: 'endcap', 'join', 'mitre_limit', 'miter_limit', 'quad_segs' and 'side')"
                    )));
                }
            }
        }
        Ok(style)
    }
}

pub fn buffer(shape: &Shape, radius: f64, style: Style) -> SqlResult<Shape> {
    check_finite(shape.coords().chain([Coord::new(radius, 0.0)]))?;
    let offset = Offset { radius: radius.abs(), style };
    let leaves = shape.leaves().filter(|leaf| !leaf.is_empty() && (radius > 0.0 || leaf.dimension() == 2));
    let mut areas = leaves.map(|leaf| offset.around(leaf, radius < 0.0)).collect::<SqlResult<Vec<_>>>()?;
    let mut polygons = if areas.len() == 1 {
        areas.remove(0)
    } else {
        polygons::union(areas.into_iter().map(polygons::multi).collect())?
    };
    Ok(if polygons.len() > 1 {
        polygons::multi(polygons)
    } else {
        polygons.pop().unwrap_or(Shape::empty(Kind::Polygon))
    })
}

struct Offset {
    radius: f64,
    style: Style,
}

impl Offset {
    fn around(&self, leaf: &Shape, is_inward: bool) -> SqlResult<Vec<Shape>> {
        let reversed = |path: &[Coord]| -> Vec<Coord> { path.iter().rev().copied().collect() };
        let paths: Rings = if leaf.dimension() == 2 { polygons::rings_of(leaf) } else { vec![leaf.coords().collect()] };
        paths.iter().try_for_each(|path| self.check_detail(path))?;
        let mut curves = Vec::new();
        for path in paths.into_iter().map(|path| self.thinned(path)) {
            let (first, last) = (path.first().copied(), path.last().copied());
            let (is_closed, cycle) = (first.map(key) == last.map(key), &path[..path.len().saturating_sub(1)]);
            let cycle = if is_closed { cycle } else { &path };
            match leaf {
                Shape::Polygon(_) if self.radius == 0.0 => curves.push(path),
                _ if cycle.len() < 2 && is_inward => {}
                _ if cycle.len() < 2 && leaf.paths().count() == 1 => return Ok(Vec::from_iter(self.disc(path[0])?)),
                _ if cycle.len() < 2 => {}
                Shape::Polygon(_) if is_inward => curves.push(reversed(&self.curve(&reversed(cycle), &[])?)),
                Shape::Polygon(_) => curves.push(self.curve(cycle, &[])?),
                _ if is_closed && cycle.len() > 2 => {
                    curves.extend([self.curve(cycle, &[])?, self.curve(&reversed(cycle), &[])?])
                }
                _ => {
                    let there_and_back = [&path[..], &reversed(&path[1..path.len() - 1])].concat();
                    curves.push(self.curve(&there_and_back, &[0, path.len() - 1])?);
                }
            }
        }
        Operation { keeps_straight_vertices: self.radius == 0.0, ..Operation::filling(curves, FillRule::Positive) }
            .run()
    }

    /// Refuses a path with several bends that are so tight for the radius that a style other than round has no definite result. The strips beside
    /// its edges then fan out beyond a flat end, and the shape of a corner depends on which vertices are simplified away.
    fn check_detail(&self, path: &[Coord]) -> SqlResult<()> {
        let mut path = path.to_vec();
        path.dedup_by_key(|coord| key(*coord));
        let Some((first, last)) = path.first().zip(path.last()) else { return Ok(()) };
        let is_open = key(*first) != key(*last);
        let has_flat_ends = is_open && self.style.cap == Corner::Bevel;
        let is_angular = self.style.join != Corner::Round || is_open && self.style.cap != Corner::Round;
        let is_too_tight = |three: &[Coord]| {
            let heading = |at: usize| (three[at + 1].y - three[at].y).atan2(three[at + 1].x - three[at].x);
            let reach = self.radius * ((heading(1) - heading(0)) / 2.0).tan().abs();
            let edge = distance(three[0], three[1]).min(distance(three[1], three[2]));
            let is_near_end = [first, last].iter().any(|end| distance(**end, three[1]) < self.radius);
            has_flat_ends && is_near_end && 2.0 * reach > edge
                || edge < FINE_EDGE * self.radius && FINE_EDGE * reach > edge
        };
        if is_angular && path.windows(3).filter(|three| is_too_tight(three)).count() > 1 {
            return Err(SqlError::not_supported(
                "a buffer that is not round and is much wider than the bends of its path",
            )
            .with_hint("Use round ends and joins, or simplify the path first with ST_Simplify."));
        }
        Ok(())
    }

    fn thinned(&self, mut path: Vec<Coord>) -> Vec<Coord> {
        if path.len() > EXACT_VERTICES_MAX && self.radius > 0.0 {
            path = douglas_peucker(&path, self.radius * SIMPLIFICATION, 4);
        }
        path.dedup_by_key(|coord| key(*coord));
        path
    }

    fn at_angle(&self, center: Coord, angle: f64) -> Coord {
        // The sine of a multiple of π is not quite zero.
        let [dy, dx] = <[f64; 2]>::from(angle.sin_cos()).map(|it| if it.abs() < 5e-16 { 0.0 } else { it });
        Coord::new(center.x + self.radius * dx, center.y + self.radius * dy)
    }

    /// The number of segments for an arc.
    fn segments(&self, angle: f64) -> SqlResult<usize> {
        let count = (angle / FRAC_PI_2 * f64::from(self.style.quarter_segments.max(1)) + 0.5) as usize;
        check_points(count).map(|()| count)
    }

    fn disc(&self, center: Coord) -> SqlResult<Option<Shape>> {
        let count = self.segments(2.0 * PI)?;
        let mut ring: Vec<Coord> = match self.style.cap {
            Corner::Round => {
                (0..count).map(|at| self.at_angle(center, -(at as f64) * (2.0 * PI / count as f64))).collect()
            }
            Corner::Square => {
                let corners = [[1.0, 1.0], [1.0, -1.0], [-1.0, -1.0], [-1.0, 1.0]];
                corners.map(|[x, y]| Coord::new(center.x + x * self.radius, center.y + y * self.radius)).into()
            }
            _ => return Ok(None),
        };
        ring.push(ring[0]);
        Ok(Some(Shape::Polygon(vec![ring])))
    }

    /// The offset of a cycle, in which the vertices at `caps` are the ends of a line.
    fn curve(&self, cycle: &[Coord], caps: &[usize]) -> SqlResult<Vec<Coord>> {
        let mut curve = Vec::new();
        for (at, vertex) in cycle.iter().enumerate() {
            let (before, after) = (cycle[(at + cycle.len() - 1) % cycle.len()], cycle[(at + 1) % cycle.len()]);
            self.corner(
                [before, *vertex, after],
                if caps.contains(&at) { self.style.cap } else { self.style.join },
                &mut curve,
            )?;
            check_points(curve.len())?;
        }
        Ok(curve)
    }

    fn corner(&self, [before, vertex, after]: [Coord; 3], kind: Corner, curve: &mut Vec<Coord>) -> SqlResult<()> {
        let lengths = [distance(before, vertex), distance(vertex, after)];
        let into = [(vertex.x - before.x) / lengths[0], (vertex.y - before.y) / lengths[0]];
        let out = [(after.x - vertex.x) / lengths[1], (after.y - vertex.y) / lengths[1]];
        let (sine, cosine) = (into[0] * out[1] - into[1] * out[0], into[0] * out[0] + into[1] * out[1]);
        let turn = if sine.abs() < 1e-15 && cosine < 0.0 { PI } else { sine.atan2(cosine) };
        let beside = |[dx, dy]: [f64; 2], ahead: f64| {
            Coord::new(vertex.x + self.radius * dy + ahead * dx, vertex.y - self.radius * dx + ahead * dy)
        };
        // How far the two offset edges go beyond the vertex until they meet.
        let reach = self.radius * sine / (1.0 + cosine);
        let (half_sine, half_cosine) = (turn / 2.0).sin_cos();
        match kind {
            _ if turn <= 0.0 && -2.0 * reach <= lengths[0].min(lengths[1]) => curve.push(beside(into, reach)),
            _ if turn <= 0.0 => curve.extend([beside(into, 0.0), vertex, beside(out, 0.0)]),
            Corner::Bevel => curve.extend([beside(into, 0.0), beside(out, 0.0)]),
            Corner::Square => curve.extend([beside(into, self.radius), beside(out, -self.radius)]),
            Corner::Mitre if half_cosine * self.style.mitre_limit >= 1.0 => curve.push(beside(into, reach)),
            Corner::Mitre => {
                let cut = (self.radius * (self.style.mitre_limit - half_cosine) / half_sine).max(0.0);
                curve.extend([beside(into, cut), beside(out, -cut)]);
            }
            Corner::Round => {
                let (count, start) = (self.segments(turn)?, (-into[0]).atan2(into[1]));
                curve.push(beside(into, 0.0));
                curve.extend((1..count).map(|at| self.at_angle(vertex, start + turn * at as f64 / count as f64)));
                curve.push(beside(out, 0.0));
            }
        }
        Ok(())
    }
}
