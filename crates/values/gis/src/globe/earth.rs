//! Measurements on a model of the Earth.

use std::sync::LazyLock;

use geographiclib_rs::{DirectGeodesic, Geodesic, InverseGeodesic, PolygonArea, Winding};
use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::sphere::{Arc, Vector};
use types::modules::postgis::{Axes, Bounds, Coord, Geometry, Shape, Spheroid, WGS_84};

use super::figure::check_rings;
use crate::linear::Surface;
use crate::projection;

static WGS_84_SPHEROID: LazyLock<Geodesic> = LazyLock::new(Geodesic::wgs84);

/// Distances are in metres, and azimuths in degrees clockwise from north.
#[derive(Clone, Copy)]
pub struct Earth {
    spheroid: Geodesic,
    /// It is taken for a sphere with the spheroid's mean radius.
    is_sphere: bool,
}

impl Earth {
    pub fn of(srid: i32, uses_spheroid: bool) -> SqlResult<Earth> {
        let spheroid = match srid {
            0 | WGS_84 => *WGS_84_SPHEROID,
            _ => {
                let (equatorial, polar) = projection::radii(srid)?;
                Geodesic::new(equatorial, 1.0 - polar / equatorial)
            }
        };
        Ok(Earth { spheroid, is_sphere: !uses_spheroid })
    }

    pub fn of_spheroid(&Spheroid { equatorial_radius, inverse_flattening, .. }: &Spheroid) -> SqlResult<Earth> {
        if !(equatorial_radius > 0.0
            && equatorial_radius.is_finite()
            && (inverse_flattening == 0.0 || inverse_flattening > 1.0))
        {
            return Err(SqlError::invalid_parameter(
                "a spheroid needs a positive radius, and an inverse flattening of 0 or above 1",
            ));
        }
        let flattening = if inverse_flattening == 0.0 { 0.0 } else { inverse_flattening.recip() };
        Ok(Earth { spheroid: Geodesic::new(equatorial_radius, flattening), is_sphere: false })
    }

    fn mean_radius(&self) -> f64 {
        let (equatorial, flattening) = (self.spheroid.equatorial_radius(), self.spheroid.flattening());
        (2.0 * equatorial + equatorial * (1.0 - flattening)) / 3.0
    }

    fn geodesic(&self) -> Geodesic {
        if self.is_sphere { Geodesic::new(self.mean_radius(), 0.0) } else { self.spheroid }
    }

    /// Whether two positions are at most so far apart. The sphere decides unless they are near the limit.
    pub fn is_within(&self, a: Coord, b: Coord, limit: f64) -> bool {
        let (rough, error) = (Earth { is_sphere: true, ..*self }.distance(a, b), 3.0 * self.spheroid.flattening());
        if (rough - limit).abs() > limit * error { rough <= limit } else { self.distance(a, b) <= limit }
    }

    /// The distance and the azimuth.
    pub fn course(&self, from: Coord, to: Coord) -> (f64, f64) {
        let (distance, azimuth, _, _): (f64, f64, f64, f64) = self.geodesic().inverse(from.y, from.x, to.y, to.x);
        (distance, azimuth)
    }

    pub fn project(&self, from: Coord, distance: f64, azimuth: f64) -> Coord {
        let (y, x): (f64, f64) = self.geodesic().direct(from.y, from.x, azimuth, distance);
        Coord { x, y, ..from }
    }

    pub fn ring_area(&self, ring: &[Coord]) -> f64 {
        let geodesic = self.geodesic();
        let mut polygon = PolygonArea::new(&geodesic, Winding::CounterClockwise);
        for vertex in ring {
            interrupt::checkpoint();
            polygon.add_point(vertex.y, vertex.x);
        }
        polygon.compute(true).1
    }

    /// The center of mass of the parts with the highest dimension, on the sphere.
    pub fn centroid(shape: &Shape) -> Option<Coord> {
        let dimension = shape.leaves().filter(|leaf| !leaf.is_empty()).map(Shape::dimension).max()?;
        let sum = |vectors: &mut dyn Iterator<Item = Vector>| vectors.fold(Vector::default(), |sum, next| sum + next);
        let over_edges = |path: &[Coord], term: &dyn Fn(Vector, Vector) -> Vector| {
            sum(&mut path.windows(2).map(|two| term(Vector::of(two[0]), Vector::of(two[1]))))
        };
        let moment = match dimension {
            2 => sum(&mut crate::plane::measure::rings(shape).filter(|(ring, _)| !ring.is_empty()).map(
                |(ring, is_shell)| {
                    // The moment of each triangle between the first vertex and an edge.
                    let apex = Vector::of(ring[0]);
                    let moment =
                        over_edges(ring, &|a, b| (apex + a + b) * (a - apex).cross(b - apex).dot(apex + a + b));
                    if (moment.dot(apex) > 0.0) == is_shell { moment } else { -moment }
                },
            )),
            1 => sum(&mut shape.paths().map(|path| over_edges(path, &|a, b| (a + b) * (a.angle_to(b) / 2.0).tan()))),
            _ => Vector::default(),
        };
        Some(moment.unit().unwrap_or_else(|| sum(&mut shape.coords().map(Vector::of))).coord())
    }

    /// Runs an operation of the plane in an azimuthal equidistant projection around the operands, of which there must be one.
    pub fn in_plane<const N: usize>(
        &self,
        operands: [&Geometry; N],
        operation: impl Fn([Geometry; N]) -> SqlResult<Shape>,
    ) -> SqlResult<Geometry> {
        operands.iter().try_for_each(|it| check_rings(it.shape()))?;
        let corners =
            Bounds::around(operands.iter().flat_map(|it| it.shape().coords()).map(|coord| Vector::of(coord).0));
        let center = operands[0].as_point().filter(|_| N == 1).unwrap_or(Vector(corners.center()).coord());
        let mut flat = operands.map(Geometry::clone);
        for operand in &mut flat {
            let mut shape = operand.shape().clone();
            shape.change_coords(|coord| {
                interrupt::checkpoint();
                let (distance, azimuth) = self.course(center, *coord);
                let (east, north) = azimuth.to_radians().sin_cos();
                *coord = Coord::new(distance * east, distance * north);
            });
            *operand = Geometry::new(shape, 0, Axes::XY)?;
        }
        let mut result = operation(flat)?;
        result.change_coords(|coord| {
            interrupt::checkpoint();
            *coord = self.project(center, coord.x.hypot(coord.y), coord.x.atan2(coord.y).to_degrees());
        });
        Geometry::new(result, operands[0].srid, Axes::XY)
    }
}

impl Surface for Earth {
    fn distance(&self, from: Coord, to: Coord) -> f64 {
        match self.is_sphere {
            _ if from.xy() == to.xy() => 0.0,
            true => Vector::of(from).angle_to(Vector::of(to)) * self.mean_radius(),
            false => self.spheroid.inverse(from.y, from.x, to.y, to.x),
        }
    }

    fn edge_length(&self, from: Coord, to: Coord) -> f64 {
        self.distance(from, to).hypot(to.z - from.z)
    }

    fn between(&self, from: Coord, to: Coord, fraction: f64) -> Coord {
        let (start, end) = (Vector::of(from), Vector::of(to));
        let angle = start.angle_to(end);
        let Coord { x, y, .. } = (start * (angle * (1.0 - fraction)).sin() + end * (angle * fraction).sin()).coord();
        if angle == 0.0 { from } else { Coord { x, y, ..from.toward(to, fraction) } }
    }

    fn nearest(&self, from: Coord, to: Coord, point: Coord) -> Coord {
        let (arc, point) = (Arc { from: Vector::of(from), to: Vector::of(to) }, Vector::of(point));
        arc.foot(point).map_or(if arc.from.dot(point) >= arc.to.dot(point) { from } else { to }, Vector::coord)
    }
}
