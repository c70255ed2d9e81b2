//! The intersection, union and difference of geometries of any dimensions.

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

use sqlstate::SqlResult;
use types::modules::postgis::{Axes, Coord, Geometry, Kind, Shape, check_points};

use super::distance::nearest_on_edges;
use super::figure::{Figure, Location, Role};
use super::noding::{Noding, Piece, Within};
use super::polygons::{self, Operation, OverlayRule, check_finite};
use super::segment::{Key, key};
use super::summary::rectangle;

/// The result of an overlay, by dimension. Points and lines that a higher-dimensional part covers are omitted.
#[derive(Default)]
pub struct Parts {
    pub polygons: Vec<Shape>,
    lines: Vec<Vec<Coord>>,
    points: Vec<Coord>,
    /// The segments of `lines`, and the positions of `points`.
    segments_seen: BTreeSet<[Key; 2]>,
    points_seen: BTreeSet<Key>,
}

impl Parts {
    pub fn add_lines(&mut self, pieces: &[Piece], is_kept: impl Fn(&Piece) -> bool) {
        let mut is_open = false;
        for piece in pieces {
            interrupt::checkpoint();
            let is_new = is_kept(piece) && self.segments_seen.insert(piece.segment.key());
            match self.lines.last_mut() {
                Some(line) if is_new && is_open && piece.continues => line.push(piece.segment.to),
                _ if is_new => self.lines.push(vec![piece.segment.from, piece.segment.to]),
                _ => {}
            }
            is_open = is_new;
        }
    }

    pub fn add_points(&mut self, points: impl Iterator<Item = Coord>) {
        self.points.extend(points.filter(|point| self.points_seen.insert(key(*point))));
    }

    /// The lines and points of `own` that are outside `other`.
    fn add_outside(&mut self, own: &Figure, other: &Figure) -> SqlResult<()> {
        if own.edges.iter().any(|edge| edge.role == Role::Line) {
            let pieces = Noding::new(own, other, true)?.pieces;
            self.add_lines(&pieces, |piece| piece.role == Role::Line && piece.within == Within::Nothing);
        }
        self.add_points(points_of(own).filter(|point| other.locate(*point) == Location::Exterior));
        Ok(())
    }

    /// The simplest geometry with these parts, or an empty one of `dimension`. Its heights are those of the nearest edges of
    /// `sources`, and it has no measures.
    pub fn finish(mut self, dimension: u8, sources: &[&Geometry]) -> SqlResult<Geometry> {
        self.points.sort_by(|a, b| a.x.total_cmp(&b.x).then(a.y.total_cmp(&b.y)));
        let (lines, points) = (self.lines.into_iter().map(Shape::Line), self.points.into_iter().map(Shape::point));
        let mut members: Vec<Shape> = self.polygons.into_iter().chain(lines).chain(points).collect();
        let mut shape = match members.len() {
            0 => Shape::empty(Kind::ALL[usize::from(dimension)]),
            1 => members.remove(0),
            _ => Shape::collect(members),
        };
        let heights: Vec<&Figure> = sources.iter().filter(|it| it.axes().z).map(|it| Figure::of(it)).collect();
        if !heights.is_empty() {
            shape.change_coords(|coord| {
                let nearest = heights.iter().filter_map(|figure| nearest_on_edges(figure, *coord));
                coord.z = nearest.min_by(|a, b| a.0.total_cmp(&b.0)).map_or(0.0, |(_, on_edge)| on_edge.z);
            });
        }
        Geometry::new(shape, sources[0].srid, Axes { z: !heights.is_empty(), m: false })
    }
}

pub fn points_of(figure: &Figure) -> impl Iterator<Item = Coord> {
    figure.edges.iter().filter(|edge| edge.role == Role::Point).map(|edge| edge.segment.from)
}

/// The same set of positions, in which no member overlaps a polygon. Fails unless all coordinates are finite.
pub fn dissolved(geometry: &Geometry) -> SqlResult<Cow<'_, Geometry>> {
    check_finite(geometry.shape().coords())?;
    let shape = geometry.shape();
    let may_overlap = shape.kind() == Kind::GeometryCollection && shape.dimension() == 2 && shape.leaves().count() > 1;
    if may_overlap { union(&[geometry]).map(Cow::Owned) } else { Ok(Cow::Borrowed(geometry)) }
}

/// There must be at least one operand.
pub fn union(operands: &[&Geometry]) -> SqlResult<Geometry> {
    check_finite(operands.iter().flat_map(|operand| operand.shape().coords()))?;
    let leaves = |kind: Kind| -> Vec<Shape> {
        let all = operands.iter().flat_map(|operand| operand.shape().leaves());
        all.filter(|leaf| leaf.kind() == kind && !leaf.is_empty()).cloned().collect()
    };
    let mut parts = Parts { polygons: polygons::union(leaves(Kind::Polygon))?, ..Parts::default() };
    let (lines, points) = (Shape::collect(leaves(Kind::LineString)), Shape::collect(leaves(Kind::Point)));
    if !lines.is_empty() || !points.is_empty() {
        let area = Figure::new(&polygons::multi(parts.polygons.clone()));
        let lines = Figure::new(&lines);
        parts.add_outside(&lines, &area)?;
        let is_outside = |point: &Coord| [&area, &lines].iter().all(|it| it.locate(*point) == Location::Exterior);
        parts.add_points(points.coords().filter(is_outside));
    }
    let dimension = operands.iter().map(|operand| operand.shape().dimension()).fold(0, u8::max);
    let any_shape = operands.iter().flat_map(|operand| operand.shape().leaves()).cloned();
    match operands.iter().find(|operand| operand.axes().z).filter(|_| operands.len() > 2) {
        // One source is searched faster than many.
        Some(with_z) => parts.finish(dimension, &[&with_z.with(Shape::collect(any_shape.collect()))?]),
        None => parts.finish(dimension, operands),
    }
}

pub fn intersection(a: &Geometry, b: &Geometry) -> SqlResult<Geometry> {
    let (first, second) = (dissolved(a)?, dissolved(b)?);
    let (own, other) = (Figure::of(&first), Figure::of(&second));
    let mut parts = Parts::default();
    if own.has_area && other.has_area && own.index.bounds.overlaps(&other.index.bounds) {
        parts.polygons = Operation::between(first.shape(), second.shape(), OverlayRule::Intersect).run()?;
    }
    let nodings = [Noding::new(own, other, true)?, Noding::new(other, own, true)?];
    let bounds_no_area = |piece: &Piece| match (piece.role, piece.within) {
        (_, Within::Nothing) | (Role::Ring { .. }, Within::Area) => false,
        (Role::Ring { is_inside_left: own, .. }, Within::Ring { is_inside_left: other }) => own != other,
        _ => true,
    };
    nodings.iter().for_each(|noding| parts.add_lines(&noding.pieces, bounds_no_area));

    let shared = nodings.iter().flat_map(|noding| &noding.pieces).filter(|piece| piece.within != Within::Nothing);
    parts.points_seen.extend(shared.flat_map(|piece| piece.segment.key()));
    parts.add_points(nodings[0].contacts.iter().map(|contact| contact.at));
    for (own, other) in [(own, other), (other, own)] {
        parts.add_points(points_of(own).filter(|point| other.locate(*point) != Location::Exterior));
    }
    parts.finish(a.shape().dimension().min(b.shape().dimension()), &[a, b])
}

/// With `is_symmetric`, the result also has what is only in `b`.
pub fn difference(a: &Geometry, b: &Geometry, is_symmetric: bool) -> SqlResult<Geometry> {
    let (first, second) = (dissolved(a)?, dissolved(b)?);
    let rule = if is_symmetric { OverlayRule::Xor } else { OverlayRule::Difference };
    let mut parts =
        Parts { polygons: Operation::between(first.shape(), second.shape(), rule).run()?, ..Parts::default() };
    parts.add_outside(Figure::of(&first), Figure::of(&second))?;
    if is_symmetric {
        parts.add_outside(Figure::of(&second), Figure::of(&first))?;
    }
    parts.finish(a.shape().dimension().max(if is_symmetric { b.shape().dimension() } else { 0 }), &[a, b])
}

/// Halves each point, line and polygon along the longer side of its box, until no part has more than `vertices_max`.
pub fn subdivide(geometry: &Geometry, vertices_max: usize) -> SqlResult<Vec<Geometry>> {
    /// Where many edges meet in one position, halving does not help.
    const HALVINGS_MAX: usize = 50;
    let leaves = |whole: &Geometry, dimension: Option<u8>, depth: usize| -> SqlResult<Vec<(Geometry, usize)>> {
        let kept =
            whole.shape().leaves().filter(|leaf| !leaf.is_empty() && dimension.is_none_or(|it| it == leaf.dimension()));
        kept.map(|leaf| Ok((whole.with(leaf.clone())?, depth))).collect()
    };
    let (mut pending, mut parts) = (VecDeque::from(leaves(geometry, None, 0)?), Vec::new());
    while let Some((part, depth)) = pending.pop_front() {
        check_points(parts.len() + pending.len())?;
        let Some(bounds) =
            part.bounds().filter(|_| part.shape().coords().count() > vertices_max && depth < HALVINGS_MAX)
        else {
            parts.push(part);
            continue;
        };
        let [width, height] = [0, 1].map(|axis| bounds.max[axis] - bounds.min[axis]);
        let (axis, mut halves) = (usize::from(height > width), [bounds.expanded([width.max(height); 2]); 2]);
        (halves[0].max[axis], halves[1].min[axis]) = (bounds.center()[axis], bounds.center()[axis]);
        let [lower, upper] = halves.map(|half| Geometry::new(rectangle(half), part.srid, Axes::XY));
        // A line that runs along the cut belongs to one half only.
        let (lower, dimension) = (lower?, part.shape().dimension());
        let rest = if dimension == 2 { intersection(&part, &upper?)? } else { difference(&part, &lower, false)? };
        for half in [intersection(&part, &lower)?, rest] {
            pending.extend(leaves(&half, Some(dimension), depth + 1)?);
        }
    }
    Ok(parts)
}
