//! A geography as a list of arcs, and how two of them lie to each other.

use std::ops::ControlFlow::{Break, Continue};

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::sphere::{Arc, Vector};
use types::modules::postgis::{Bounds, Coord, Geometry, Shape};

use crate::index::BoxIndex;

/// Positions that are so close on the unit sphere count as the same. It is a third of a micrometre on the Earth.
const TOLERANCE: f64 = 5e-14;

struct Edge {
    arc: Arc,
    ends: [Coord; 2],
    /// The position of its polygon in `centers`.
    polygon: Option<usize>,
    begins_path: bool,
}

struct Figure {
    edges: Vec<Edge>,
    index: BoxIndex<3>,
    /// For each polygon, the mean direction of its shell. The opposite position is taken to be outside.
    centers: Vec<Vector>,
    /// For each polygon, the cosine of the angle from its center to its farthest vertex.
    reaches: Vec<f64>,
}

impl Figure {
    fn of(geometry: &Geometry) -> SqlResult<&Figure> {
        let figure = geometry.derived(|shape| {
            Some(Figure::new(shape)).filter(|it| it.edges.iter().all(|edge| !edge.arc.is_ambiguous()))
        });
        figure.as_ref().ok_or_else(antipodal_edge)
    }

    fn new(shape: &Shape) -> Figure {
        let (mut edges, mut centers, mut reaches) = (Vec::<Edge>::new(), Vec::new(), Vec::new());
        for leaf in shape.leaves().filter(|leaf| !leaf.is_empty()) {
            let polygon = matches!(leaf, Shape::Polygon(_)).then_some(centers.len());
            for (number, path) in leaf.paths().filter(|path| !path.is_empty()).enumerate() {
                let (first, is_open) = (edges.len(), path[0].xy() != path[path.len() - 1].xy());
                let closing = (path.len() == 1 || polygon.is_some() && is_open).then_some(&path[0]);
                for (from, to) in path.iter().zip(path[1..].iter().chain(closing)) {
                    interrupt::checkpoint();
                    let arc = Arc { from: Vector::of(*from), to: Vector::of(*to) };
                    edges.push(Edge { arc, ends: [*from, *to], polygon, begins_path: edges.len() == first });
                }
                if polygon.is_some() && number == 0 {
                    let arcs = || edges[first..].iter().map(|edge| edge.arc);
                    let sum = arcs()
                        .fold(Vector::default(), |sum, Arc { from, to }| sum + (from + to) * (to - from).length());
                    let center = sum.unit().unwrap_or(edges[first].arc.from);
                    centers.push(center);
                    reaches.push(arcs().map(|arc| arc.from.dot(center)).fold(1.0, f64::min));
                }
            }
        }
        let boxes = edges.iter().map(|edge| edge.arc.bounds().expanded([TOLERANCE; 3])).collect();
        Figure { index: BoxIndex::new(boxes), edges, centers, reaches }
    }

    /// Whether a position is in a polygon. On a boundary the answer is either.
    fn encloses(&self, point: Vector) -> bool {
        interrupt::advance(self.centers.len());
        let may_reach =
            |at: &usize| self.reaches[*at] <= 0.0 || self.centers[*at].dot(point) >= self.reaches[*at] - TOLERANCE;
        (0..self.centers.len()).filter(may_reach).any(|polygon| self.crossings(polygon, point) % 2 == 1)
    }

    /// The edges of a polygon that cross the way from `point` to the position opposite its center.
    fn crossings(&self, polygon: usize, point: Vector) -> usize {
        let center = self.centers[polygon];
        let any_axis =
            || [[1.0, 0.0, 0.0], [0.0, 1.0, 0.0]].into_iter().find_map(|other| center.cross(Vector(other)).unit());
        let Some(axis) = center.normal_to(point).unit().or_else(any_axis) else { return 0 };
        let ahead = axis.cross(center);
        let (start, mut count) = (center.angle_to(point), 0);
        let spans_plane = |bounds: &Bounds<3>| {
            let radius: f64 = (0..3).map(|at| (bounds.max[at] - bounds.min[at]) / 2.0 * axis.0[at].abs()).sum();
            Vector(bounds.center()).dot(axis).abs() <= radius + TOLERANCE
        };
        let _never_broken = self.index.search(spans_plane, |at| {
            let Arc { from, to } = self.edges[at].arc;
            let (before, after) = (from.dot(axis), to.dot(axis));
            if self.edges[at].polygon == Some(polygon) && (before > 0.0) != (after > 0.0) {
                let crossing = from * after.abs() + to * before.abs();
                count += usize::from(crossing.dot(ahead).atan2(crossing.dot(center)) > start);
            }
            Continue::<()>(())
        });
        count
    }

    fn is_on_edge(&self, point: Vector) -> bool {
        let spot = Bounds::around([point.0]);
        let test = |at: usize| if self.edges[at].has(point) { Break(()) } else { Continue(()) };
        self.index.search(|near| near.overlaps(&spot), test).is_break()
    }

    fn has(&self, point: Vector) -> bool {
        self.encloses(point) || self.is_on_edge(point)
    }

    fn enclosed_start(&self, other: &Figure) -> Option<Coord> {
        let mut starts = other.edges.iter().filter(|edge| edge.begins_path && !self.centers.is_empty());
        starts.find(|edge| self.encloses(edge.arc.from)).map(|edge| edge.ends[0])
    }

    /// Whether it has every position of an edge. Between the positions at which the edge meets others, one stands for all.
    fn has_edge(&self, edge: &Edge) -> bool {
        let Arc { from, to } = edge.arc;
        let mut cuts = vec![from, to];
        self.index.for_each_overlapping(&edge.arc.bounds(), |at| {
            let other = &self.edges[at];
            let touches = [other.arc.from, other.arc.to].into_iter().filter(|end| edge.has(*end));
            cuts.extend(touches.chain(crossing(edge.arc, other.arc)));
        });
        cuts.sort_by(|a, b| (*a - from).length().total_cmp(&(*b - from).length()));
        self.has(from) && cuts.windows(2).all(|two| (two[0] + two[1]).unit().is_some_and(|middle| self.has(middle)))
    }
}

impl Edge {
    fn has(&self, point: Vector) -> bool {
        (self.nearest(point).0 - point).length() <= TOLERANCE
    }

    /// The position that is nearest to `point`, with its exact coordinates if it is an end.
    fn nearest(&self, point: Vector) -> (Vector, Option<Coord>) {
        let Arc { from, to } = self.arc;
        let end =
            if (from - point).length() <= (to - point).length() { (from, self.ends[0]) } else { (to, self.ends[1]) };
        match self.arc.foot(point) {
            Some(foot) if (end.0 - point).length() > TOLERANCE => (foot, None),
            _ => (end.0, Some(end.1)),
        }
    }

    /// The straight distance to another edge, and the positions that have it.
    fn closest(&self, other: &Edge) -> (f64, [(Vector, Option<Coord>); 2]) {
        if let Some(shared) = crossing(self.arc, other.arc) {
            return (0.0, [(shared, None); 2]);
        }
        let ends = |edge: &Edge| [(edge.arc.from, Some(edge.ends[0])), (edge.arc.to, Some(edge.ends[1]))];
        let ([a, b], [c, d]) = (ends(self), ends(other));
        let pairs = [[a, other.nearest(a.0)], [b, other.nearest(b.0)], [self.nearest(c.0), c], [self.nearest(d.0), d]];
        let measured = pairs.map(|pair| ((pair[0].0 - pair[1].0).length(), pair));
        measured.into_iter().fold(measured[0], |best, next| if next.0 < best.0 { next } else { best })
    }
}

fn antipodal_edge() -> SqlError {
    SqlError::of_extension("Antipodal (180 degrees long) edge detected!")
}

/// Fails if a ring has an edge between opposite positions, which could take any way around the globe.
pub fn check_rings(shape: &Shape) -> SqlResult<()> {
    let mut edges =
        shape.leaves().filter(|leaf| leaf.dimension() == 2).flat_map(Shape::paths).flat_map(|ring| ring.windows(2));
    let is_ambiguous = |two: &[Coord]| Arc { from: Vector::of(two[0]), to: Vector::of(two[1]) }.is_ambiguous();
    if edges.any(is_ambiguous) { Err(antipodal_edge()) } else { Ok(()) }
}

/// Where each of two arcs passes from one side of the other to its other side.
fn crossing(a: Arc, b: Arc) -> Option<Vector> {
    let through = |arc: Arc, other: Arc| {
        let axis = other.axis()?;
        let (before, after) = (arc.from.dot(axis), arc.to.dot(axis));
        let is_clear = before.abs().min(after.abs()) > TOLERANCE / 10.0;
        (is_clear && (before > 0.0) != (after > 0.0)).then(|| arc.from * after.abs() + arc.to * before.abs())?.unit()
    };
    let on_a = through(a, b)?;
    (on_a.dot(through(b, a)?) > 0.0).then_some(on_a)
}

/// The nearest positions of two shapes, which are equal if the shapes meet. `None` if either is empty.
pub fn closest(a: &Geometry, b: &Geometry) -> SqlResult<Option<[Coord; 2]>> {
    search(a, b, f64::INFINITY)
}

pub fn intersects(a: &Geometry, b: &Geometry) -> SqlResult<bool> {
    match a.as_point().zip(b.as_point()) {
        Some((a, b)) => Ok((Vector::of(a) - Vector::of(b)).length() <= TOLERANCE),
        None => Ok(search(a, b, TOLERANCE)?.is_some()),
    }
}

fn search(a: &Geometry, b: &Geometry, limit: f64) -> SqlResult<Option<[Coord; 2]>> {
    if let Some((a, b)) = a.as_point().zip(b.as_point()) {
        return Ok(Some([a, b]));
    }
    let (a, b) = (Figure::of(a)?, Figure::of(b)?);
    if let Some(shared) = a.enclosed_start(b).or_else(|| b.enclosed_start(a)) {
        return Ok(Some([shared; 2]));
    }
    let found = a.index.closest(&b.index, [TOLERANCE, limit], |own, other| a.edges[own].closest(&b.edges[other]));
    Ok(found.map(|(distance, pair)| {
        let [own, other] = pair.map(|(vector, exact)| exact.unwrap_or_else(|| vector.coord()));
        [own, if distance <= TOLERANCE { own } else { other }]
    }))
}

pub fn covers(outer: &Geometry, inner: &Geometry) -> SqlResult<bool> {
    if let Some(point) = inner.as_point() {
        return Ok(Figure::of(outer)?.has(Vector::of(point)));
    }
    let (outer, inner) = (Figure::of(outer)?, Figure::of(inner)?);
    // A hole may lie wholly within a polygon whose boundary is covered.
    let is_strictly_inside = |edge: &Edge| {
        let start = edge.arc.from;
        edge.polygon.is_some() && edge.begins_path && inner.encloses(start) && !inner.is_on_edge(start)
    };
    Ok(!inner.edges.is_empty()
        && (inner.centers.is_empty() || !outer.centers.is_empty())
        && inner.edges.iter().all(|edge| outer.has_edge(edge))
        && !outer.edges.iter().any(is_strictly_inside))
}
