//! Makes a valid geometry of an invalid one.

use std::collections::{BTreeMap, BTreeSet};

use sqlstate::SqlResult;
use types::modules::postgis::{Geometry, Kind, Shape};

use super::figure::{Figure, Location};
use super::noding::Noding;
use super::overlay::{Parts, points_of};
use super::polygons::{self, FillRule, Operation, OverlayRule, check_finite};
use super::segment::key;
use super::validity;

#[derive(Clone, Copy)]
pub enum Method {
    /// Keeps every vertex. Each ring switches between inside and outside, and what encloses nothing becomes a line.
    Linework,
    /// Takes the holes from the shells.
    Structure { keeps_collapsed: bool },
}

pub fn repair(geometry: &Geometry, method: Method) -> SqlResult<Geometry> {
    check_finite(geometry.shape().coords())?;
    let shape = geometry.shape();
    if validity::fault(shape).is_none() {
        return Ok(geometry.clone());
    }
    let repaired = match shape {
        Shape::Multi(Kind::GeometryCollection, members) => {
            let each =
                members.iter().map(|member| Ok(repair(&geometry.with(member.clone())?, method)?.shape().clone()));
            Shape::Multi(Kind::GeometryCollection, each.collect::<SqlResult<_>>()?)
        }
        _ if shape.dimension() == 1 => lines(shape, method),
        _ => areas(geometry, method)?.finish(2, &[geometry])?.shape().clone(),
    };
    let is_demoted = shape.kind().member() == Some(repaired.kind());
    geometry.with(if is_demoted { Shape::Multi(shape.kind(), vec![repaired]) } else { repaired })
}

/// A line without length becomes a point.
fn lines(shape: &Shape, method: Method) -> Shape {
    let (valid, collapsed): (Vec<&Shape>, Vec<&Shape>) =
        shape.leaves().partition(|line| validity::fault(line).is_none());
    let keeps_collapsed = !matches!(method, Method::Structure { keeps_collapsed: false });
    let points = collapsed.iter().filter(|_| keeps_collapsed).map(|line| Shape::Point(line.coords().next()));
    let mut members: Vec<Shape> = valid.into_iter().cloned().chain(points).collect();
    match members.len() {
        0 => Shape::empty(shape.kind()),
        1 => members.remove(0),
        _ => Shape::collect(members),
    }
}

fn areas(geometry: &Geometry, method: Method) -> SqlResult<Parts> {
    // A repeated ring would cancel itself.
    let mut seen = BTreeSet::new();
    let mut rings = polygons::rings_of(geometry.shape());
    rings.retain(|ring| seen.insert(ring.iter().copied().map(key).collect::<Vec<_>>()));
    let mut parts = Parts::default();
    parts.polygons = match method {
        Method::Linework => Operation::filling(rings.clone(), FillRule::EvenOdd).run()?,
        Method::Structure { .. } => {
            polygons::union(geometry.shape().leaves().map(without_holes).collect::<SqlResult<_>>()?)?
        }
    };
    match method {
        Method::Structure { keeps_collapsed } if !keeps_collapsed || !parts.polygons.is_empty() => return Ok(parts),
        _ => rings.iter_mut().for_each(|ring| ring.extend(ring.first().copied())),
    }
    // A stretch that the rings follow an even number of times has the same on both sides.
    let lines = Figure::new(&Shape::collect(rings.into_iter().map(Shape::Line).collect()));
    let pieces = Noding::new(&lines, &Figure::new(&Shape::Point(None)), true)?.pieces;
    let mut counts = BTreeMap::new();
    pieces.iter().for_each(|piece| *counts.entry(piece.segment.key()).or_insert(0) += 1);
    parts.add_lines(&pieces, |piece| counts[&piece.segment.key()] % 2 == 0);
    let area = Figure::new(&polygons::multi(parts.polygons.clone()));
    parts.add_points(points_of(&lines).filter(|point| area.locate(*point) == Location::Exterior));
    Ok(parts)
}

/// A hole that is outside its shell is kept as an area.
fn without_holes(polygon: &Shape) -> SqlResult<Shape> {
    let fill = |ring: &[_]| Operation::filling(vec![ring.to_vec()], FillRule::NonZero).run().map(polygons::multi);
    let mut rings = polygon.paths().map(fill);
    let shell = rings.next().unwrap_or(Ok(Shape::Point(None)))?;
    let figure = Figure::new(&shell);
    let (holes, mut areas): (Vec<Shape>, Vec<Shape>) =
        rings.collect::<SqlResult<Vec<_>>>()?.into_iter().partition(|hole| figure.intersects(&Figure::new(hole)));
    areas.extend(Operation::between(&shell, &Shape::collect(holes), OverlayRule::Difference).run()?);
    Ok(Shape::collect(areas))
}
