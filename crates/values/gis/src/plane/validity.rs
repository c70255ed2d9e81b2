//! Whether a shape is valid or simple, as OGC's Simple Features define it.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Coord, Geometry, Kind, Shape};

use super::figure::{Edge, Figure, Role};
use super::measure;
use super::polygons::{self, FillRule, Operation, check_finite};
use super::segment::{Meeting, key};

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub reason: &'static str,
    pub at: Coord,
}

const SELF_INTERSECTION: &str = "Self-intersection";
const RING_SELF_INTERSECTION: &str = "Ring Self-intersection";
const DISCONNECTED_INTERIOR: &str = "Interior is disconnected";

/// The relative difference between two areas that rounding explains.
const AREA_TOLERANCE: f64 = 1e-7;

/// Fails if the overlay of two geometries depends on the inside of a polygon that has no definite one.
pub fn check_overlay(a: &Geometry, b: &Geometry) -> SqlResult<()> {
    let are_near = a.bounds().zip(b.bounds()).is_some_and(|(a, b)| a.overlaps(&b));
    let has_edges = a.shape().dimension() > 0 && b.shape().dimension() > 0;
    if are_near && has_edges { check_operand(a).and_then(|()| check_operand(b)) } else { Ok(()) }
}

/// Fails if the geometry has no definite inside. A constant is checked only once.
pub fn check_operand(geometry: &Geometry) -> SqlResult<()> {
    match geometry.shape().dimension() {
        2 => Figure::of(geometry).fitness.get_or_init(|| check_inside(geometry.shape())).clone(),
        _ => Ok(()),
    }
}

/// Like [`check_operand`], but the polygons of the geometry may overlap each other.
pub fn check_members(geometry: &Geometry) -> SqlResult<()> {
    geometry.shape().leaves().try_for_each(check_inside)
}

/// Rings that only touch leave no doubt about the inside. Neither do shared edges and spikes.
fn check_inside(shape: &Shape) -> SqlResult<()> {
    match shape {
        Shape::Multi(Kind::GeometryCollection, members) => members.iter().try_for_each(check_inside),
        _ if shape.dimension() < 2 => Ok(()),
        _ => match fault(shape).filter(|it| ![RING_SELF_INTERSECTION, DISCONNECTED_INTERIOR].contains(&it.reason)) {
            Some(Fault { reason, at }) if !covers_its_area(shape)? => {
                let message = format!("TopologyException: Input geom is invalid: {reason} at {} {}", at.x, at.y);
                Err(SqlError::of_extension(message).with_hint("Repair the polygon with ST_MakeValid."))
            }
            _ => Ok(()),
        },
    }
}

/// Whether the rings enclose each place at most once, and only in the direction of a shell.
fn covers_its_area(shape: &Shape) -> SqlResult<bool> {
    check_finite(shape.coords())?;
    let area = |shape: &Shape| measure::area(shape, |ring| measure::signed_area(ring).abs());
    let filled = area(&polygons::multi(Operation::filling(polygons::rings_of(shape), FillRule::EvenOdd).run()?));
    Ok((filled - area(shape)).abs() <= filled * AREA_TOLERANCE)
}

pub fn fault(shape: &Shape) -> Option<Fault> {
    match shape {
        Shape::Multi(kind, members) if *kind != Kind::MultiPolygon => members.iter().find_map(fault),
        _ => shape
            .leaves()
            .find_map(fault_of_paths)
            .or_else(|| (shape.dimension() == 2).then(|| check_areas(&Figure::new(shape)))?.break_value()),
    }
}

fn fault_of_paths(leaf: &Shape) -> Option<Fault> {
    if let Some(at) = leaf.coords().find(|coord| !(coord.x.is_finite() && coord.y.is_finite())) {
        return Some(Fault { reason: "Invalid Coordinate", at });
    }
    let moves_min = [0, 1, 3][usize::from(leaf.dimension())];
    leaf.paths().find_map(|path| {
        let (first, last) = (*path.first()?, *path.last()?);
        let reason = match path.windows(2).filter(|two| two[0].xy() != two[1].xy()).count() {
            _ if leaf.dimension() == 2 && first.xy() != last.xy() => "Ring is not closed",
            moves if moves < moves_min => "Too few points in geometry component",
            _ => return None,
        };
        Some(Fault { reason, at: first })
    })
}

/// Visits the pairs of edges that meet, except where one follows the other in a path or closes it.
fn for_each_meeting<B>(
    figure: &Figure,
    mut visit: impl FnMut([usize; 2], Meeting) -> ControlFlow<B>,
) -> ControlFlow<B> {
    let mut first = 0;
    for path in figure.paths() {
        let last = first + path.len() - 1;
        let is_closed = path[0].segment.from.xy() == path[path.len() - 1].segment.to.xy();
        for (number, edge) in (first..).zip(path) {
            let bounds = edge.segment.bounds();
            let test = |at: usize| match (at > number).then(|| edge.segment.meet(&figure.edges[at].segment)).flatten() {
                Some(Meeting::Touch(_))
                    if at <= last && (at == number + 1 || is_closed && [number, at] == [first, last]) =>
                {
                    Continue(())
                }
                Some(meeting) => visit([number, at], meeting),
                None => Continue(()),
            };
            figure.index.search(|near| near.overlaps(&bounds), test)?;
        }
        first = last + 1;
    }
    Continue(())
}

fn check_areas(figure: &Figure) -> ControlFlow<Fault> {
    let (mut touches, mut self_touch) = (Vec::new(), None);
    for_each_meeting(figure, |pair, meeting| {
        let Meeting::Touch(at) = meeting else {
            return Break(Fault { reason: SELF_INTERSECTION, at: meeting.points()[0] });
        };
        if figure.edges[pair[0]].path == figure.edges[pair[1]].path {
            self_touch.get_or_insert(Fault { reason: RING_SELF_INTERSECTION, at });
        }
        touches.extend(pair.map(|edge| (edge, at)));
        Continue(())
    })?;
    self_touch.map_or(Continue(()), Break)?;
    let progress = |(edge, at): &(usize, Coord)| figure.edges[*edge].segment.progress(*at);
    touches.sort_by(|a, b| a.0.cmp(&b.0).then(progress(a).total_cmp(&progress(b))));
    touches.dedup_by_key(|(edge, at)| (*edge, key(*at)));
    check_nesting(figure, &touches)?;
    check_connection(figure, &touches)
}

/// Rings that do not cross can change sides only where they touch. So one position after each touch tells where a ring is.
fn check_nesting(figure: &Figure, touches: &[(usize, Coord)]) -> ControlFlow<Fault> {
    let mut verdicts: BTreeMap<u32, Option<&'static str>> = BTreeMap::new();
    for (number, (at, touch)) in touches.iter().enumerate() {
        let edge = &figure.edges[*at];
        let next = touches.get(number + 1).filter(|(other, _)| other == at).map(|(_, next)| *next);
        if touch.xy() != edge.segment.to.xy() {
            let verdict = misplacement(figure, edge, next.map_or(edge.segment.to, |next| touch.toward(next, 0.5)));
            if *verdicts.entry(edge.path).or_insert(verdict) != verdict {
                return Break(Fault { reason: SELF_INTERSECTION, at: *touch });
            }
        }
    }
    figure.paths().try_for_each(|ring| {
        let at = ring[0].segment.from;
        let verdict = verdicts.get(&ring[0].path).copied().unwrap_or_else(|| misplacement(figure, &ring[0], at));
        verdict.map_or(Continue(()), |reason| Break(Fault { reason, at }))
    })
}

/// What is wrong with the place of a ring, judged by a position of it that is on no other ring.
fn misplacement(figure: &Figure, edge: &Edge, position: Coord) -> Option<&'static str> {
    let Role::Ring { shell, .. } = edge.role else { return None };
    let around = figure.rings_around(position);
    let is_hole_around = |(of, path): &(u32, u32)| *of == shell && *path != shell && *path != edge.path;
    let is_other_area = |rings: &[(u32, u32)]| rings[0].0 != shell && rings.len() % 2 == 1;
    if edge.path == shell {
        around.chunk_by(|a, b| a.0 == b.0).any(is_other_area).then_some("Nested shells")
    } else if !around.contains(&(shell, shell)) {
        Some("Hole lies outside shell")
    } else {
        around.iter().any(is_hole_around).then_some("Holes are nested")
    }
}

/// The interior of a polygon falls apart if its rings and the positions where they touch form a cycle.
fn check_connection(figure: &Figure, touches: &[(usize, Coord)]) -> ControlFlow<Fault> {
    let on_ring = |(at, touch): &(usize, Coord)| match figure.edges[*at] {
        Edge { role: Role::Ring { shell, .. }, path, .. } => Some(((shell, key(*touch), path), *touch)),
        _ => None,
    };
    let rings: Vec<_> = touches.iter().filter_map(on_ring).collect::<BTreeMap<_, _>>().into_iter().collect();
    let mut parents: Vec<usize> = (0..figure.edges.last().map_or(0, |last| last.path as usize + 1)).collect();
    for two in rings.windows(2) {
        let [((shell, position, first), at), ((other_shell, other_position, second), _)] = [two[0], two[1]];
        if (shell, position) == (other_shell, other_position) {
            let [first, second] = [first, second].map(|path| root(&mut parents, path as usize));
            if first == second {
                return Break(Fault { reason: DISCONNECTED_INTERIOR, at });
            }
            parents[first] = second;
        }
    }
    Continue(())
}

/// The representative of a set in a union-find forest.
fn root(parents: &mut [usize], mut at: usize) -> usize {
    while parents[at] != at {
        parents[at] = parents[parents[at]];
        at = parents[at];
    }
    at
}

/// Whether no point repeats, no ring meets itself, and lines meet only at the ends of both.
pub fn is_simple(shape: &Shape) -> bool {
    match shape {
        Shape::Polygon(rings) => rings.iter().all(|ring| is_simple(&Shape::Line(ring.clone()))),
        Shape::Multi(Kind::MultiPolygon | Kind::GeometryCollection, members) => members.iter().all(is_simple),
        _ => {
            let figure = Figure::new(shape);
            let ends: BTreeMap<u32, _> = figure
                .paths()
                .map(|path| (path[0].path, [path[0].segment.from.xy(), path[path.len() - 1].segment.to.xy()]))
                .collect();
            let is_end = |edge: &Edge, at: Coord| {
                let [first, last] = ends[&edge.path];
                first != last && (at.xy() == first || at.xy() == last)
            };
            let test = |pair: [usize; 2], meeting: Meeting| match (pair.map(|at| &figure.edges[at]), meeting) {
                ([a, b], Meeting::Touch(at)) if a.path != b.path && is_end(a, at) && is_end(b, at) => Continue(()),
                _ => Break(()),
            };
            for_each_meeting(&figure, test).is_continue()
        }
    }
}
