//! Removes vertices by the method of Douglas and Peucker.

use std::ops::ControlFlow::{Break, Continue};

use rstar::primitives::{GeomWithData, Line};
use rstar::{AABB, RTree};
use types::modules::postgis::{Bounds, Coord, Kind, Shape};

use super::figure::{Edge, Figure};
use super::segment::{Meeting, Segment, distance, key};

/// Keeps the ends of a path, and its farthest vertex unless `may_flatten` agrees, and so on for both halves. That is told the
/// positions of the ends, the distance of the farthest vertex, and how many vertices are kept so far.
fn thin(path: &[Coord], mut may_flatten: impl FnMut([usize; 2], f64, usize) -> bool) -> Vec<Coord> {
    let mut kept = Vec::from_iter(path.first().copied());
    let (mut start, mut ends) = (0, Vec::from_iter((path.len() > 1).then(|| path.len() - 1)));
    while let Some(&end) = ends.last() {
        interrupt::advance(8 * (end - start));
        let chord = Segment { from: path[start], to: path[end] };
        let offsets = (start + 1..end).map(|at| (at, distance(path[at], chord.nearest(path[at]))));
        match offsets.reduce(|farthest, next| if next.1 > farthest.1 { next } else { farthest }) {
            Some((at, offset)) if !may_flatten([start, end], offset, kept.len() + ends.len()) => ends.push(at),
            _ => {
                kept.push(path[end]);
                start = end;
                ends.pop();
            }
        }
    }
    kept
}

pub fn douglas_peucker(path: &[Coord], tolerance: f64, vertices_min: usize) -> Vec<Coord> {
    thin(path, |_, offset, kept| offset <= tolerance && kept >= vertices_min)
}

/// Gives each line and ring new vertices, and drops those that collapse. `change` is told how many vertices the path needs, and
/// whether it is a hole. Returns `None` if nothing is left.
pub fn rewrite_paths(shape: &Shape, change: &mut dyn FnMut(&[Coord], usize, bool) -> Vec<Coord>) -> Option<Shape> {
    match shape {
        _ if shape.is_empty() => Some(shape.clone()),
        Shape::Point(_) => Some(shape.clone()),
        Shape::Line(line) => Some(change(line, 2, false)).filter(|line| line.len() >= 2).map(Shape::Line),
        Shape::Polygon(rings) => {
            let mut changed =
                rings.iter().enumerate().map(|(at, ring)| Some(change(ring, 4, at > 0)).filter(|it| it.len() >= 4));
            let shell = changed.next()??;
            Some(Shape::Polygon([shell].into_iter().chain(changed.flatten()).collect()))
        }
        Shape::Multi(kind, members) => {
            let left = members.iter().filter(|it| !it.is_empty()).filter_map(|member| rewrite_paths(member, change));
            Some(Shape::Multi(*kind, left.collect())).filter(|left| !left.is_empty())
        }
    }
}

/// With `keeps_collapsed`, a line or a shell keeps enough vertices to remain one.
pub fn simplify(shape: &Shape, tolerance: f64, keeps_collapsed: bool) -> Option<Shape> {
    rewrite_paths(shape, &mut |path, needed, is_hole| {
        let thinned = douglas_peucker(path, tolerance.abs(), if keeps_collapsed && !is_hole { needed } else { 0 });
        let has_collapsed = thinned.len() == 2 && thinned[0].xy() == thinned[1].xy() && path.len() > 2;
        if has_collapsed && !keeps_collapsed { Vec::new() } else { thinned }
    })
}

/// Removes each vertex that is within `tolerance` of the one before, but keeps the ends of a path and enough for its kind.
pub fn without_repetitions(shape: &Shape, tolerance: f64) -> Shape {
    if let Shape::Multi(kind, members) = shape {
        let mut kept: Vec<Shape> = members.iter().map(|member| without_repetitions(member, tolerance)).collect();
        if *kind == Kind::MultiPoint {
            let figure = Figure::new(shape);
            let (mut is_dropped, mut numbers) = (vec![false; figure.edges.len()], 0..);
            kept.retain(|point| {
                let Some(number) = point.coords().next().and_then(|_| numbers.next()).filter(|at| !is_dropped[*at])
                else {
                    return false;
                };
                let own = figure.index.boxes()[number];
                figure.index.for_each_overlapping(&own.expanded([tolerance; 2]), |at| {
                    is_dropped[at] |= figure.index.boxes()[at].distance(&own) <= tolerance
                });
                true
            });
        }
        return Shape::Multi(*kind, kept);
    }
    let thinned = rewrite_paths(shape, &mut |path, needed, _| {
        let mut kept: Vec<Coord> = Vec::new();
        for (at, vertex) in path.iter().enumerate() {
            let is_repeated = kept.last().is_some_and(|last| distance(*last, *vertex) <= tolerance)
                && kept.len() + path.len() - at > needed;
            if is_repeated && at + 1 == path.len() {
                kept.pop();
            }
            kept.extend((!is_repeated || at + 1 == path.len()).then_some(*vertex));
        }
        kept
    });
    thinned.unwrap_or_else(|| shape.clone())
}

/// Simplifies without making a path meet or pass over another, or itself.
pub fn simplify_preserving_topology(shape: &Shape, tolerance: f64) -> Shape {
    let mut shape = shape.clone();
    shape.change_leaves(&mut |leaf| paths_of(leaf).iter_mut().for_each(|path| path.dedup_by_key(|coord| key(*coord))));
    let figure = Figure::new(&shape);
    let mut obstacles =
        Obstacles { is_replaced: vec![false; figure.edges.len()], figure: &figure, chords: RTree::new() };
    let (mut edges, mut first) = (figure.paths(), 0);
    shape.change_leaves(&mut |leaf| {
        if matches!(leaf, Shape::Point(Some(_))) {
            first += edges.next().map_or(0, <[_]>::len);
        }
        for path in paths_of(leaf).iter_mut().filter(|path| !path.is_empty()) {
            let vertices_min = if key(path[0]) == key(path[path.len() - 1]) { 4 } else { 2 };
            let thinned = thin(path, |[start, end], offset, kept| {
                offset <= tolerance && kept >= vertices_min && obstacles.try_chord(&path[start..=end], first + start)
            });
            *path = if thinned.len() == 1 { vec![thinned[0]; 2] } else { thinned };
            first += edges.next().map_or(0, <[_]>::len);
        }
    });
    shape
}

fn paths_of(leaf: &mut Shape) -> &mut [Vec<Coord>] {
    match leaf {
        Shape::Line(line) => std::slice::from_mut(line),
        Shape::Polygon(rings) => rings,
        _ => &mut [],
    }
}

/// The edges of a shape while it is being simplified.
struct Obstacles<'f> {
    figure: &'f Figure,
    is_replaced: Vec<bool>,
    /// Each with the number of its path.
    chords: RTree<GeomWithData<Line<[f64; 2]>, u32>>,
}

impl Obstacles<'_> {
    /// Replaces the edges of a section, which begin at `first`, unless another edge is in the way.
    fn try_chord(&mut self, section: &[Coord], first: usize) -> bool {
        let (chord, own) =
            (Segment { from: section[0], to: section[section.len() - 1] }, first..first + section.len() - 1);
        let is_end = |of: &Segment, at: Coord| at.xy() == of.from.xy() || at.xy() == of.to.xy();
        let is_enclosed = |point: Coord| {
            interrupt::advance(section.len());
            let sides = section.windows(2).map(|two| Segment { from: two[0], to: two[1] }).chain([chord]);
            !is_end(&chord, point) && sides.filter(|side| side.crosses_ray(point)).count() % 2 == 1
        };
        let own_path = self.figure.edges[first].path;
        let is_in_the_way = |other: Segment, path: u32| match chord.meet(&other) {
            Some(Meeting::Touch(at)) if !is_end(&chord, at) || !is_end(&other, at) => true,
            Some(Meeting::Crossing(_) | Meeting::Overlap(_)) => true,
            _ => path != own_path && (is_enclosed(other.from) || is_enclosed(other.to)),
        };
        let bounds = Bounds::around(section.iter().map(|coord| coord.xy()));
        let test_edge = |at: usize| {
            let Edge { segment, path, .. } = self.figure.edges[at];
            if !own.contains(&at) && !self.is_replaced[at] && is_in_the_way(segment, path) {
                Break(())
            } else {
                Continue(())
            }
        };
        let is_blocked = self.figure.index.search(|near| near.overlaps(&bounds), test_edge).is_break()
            || self.chords.locate_in_envelope_intersecting(AABB::from_corners(bounds.min, bounds.max)).any(|other| {
                let [from, to] = [other.geom().from, other.geom().to].map(|[x, y]| Coord::new(x, y));
                is_in_the_way(Segment { from, to }, other.data)
            });
        if !is_blocked {
            self.is_replaced[own].fill(true);
            self.chords.insert(GeomWithData::new(Line::new(chord.from.xy(), chord.to.xy()), own_path));
        }
        !is_blocked
    }
}
