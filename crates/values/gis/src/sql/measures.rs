//! Distances, lengths and areas in the plane, and positions along lines.

use std::f64::consts::TAU;

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Axes, Coord, Geometry, Shape};

use super::accessors::line;
use super::signature::{Geom, Table, check_srids, refuse, scalar};
use crate::linear::Surface;
use crate::plane::{Plane, distance, measure};

pub const FUNCTIONS: Table = &[
    scalar!("st_area" | "st_area2d", |it: Geom| measure::area(it.shape(), measure::signed_area)),
    scalar!("st_length" | "st_length2d", |it: Geom| Plane.total_length(it.shape(), 1)),
    scalar!("st_perimeter" | "st_perimeter2d", |it: Geom| Plane.total_length(it.shape(), 2)),
    scalar!("st_3dlength", |it: Geom| length_in_space(&it, 1)),
    scalar!("st_3dperimeter", |it: Geom| length_in_space(&it, 2)),
    scalar!("st_distance" | "geometry_distance_centroid", |a: Geom, b: Geom| closest("ST_Distance", &a, &b)?
        .map(|(distance, _)| distance)),
    scalar!("st_closestpoint", |a: Geom, b: Geom| {
        closest("LWGEOM_closestpoint", &a, &b)?.map(|(_, [own, _])| Geometry::new(Shape::point(own), a.srid, Axes::XY))
    }),
    scalar!("st_shortestline", |a: Geom, b: Geom| {
        closest("LWGEOM_shortestline2d", &a, &b)?
            .map(|(_, ends)| Geometry::new(Shape::Line(ends.into()), a.srid, Axes::XY))
    }),
    scalar!("st_hausdorffdistance", |a: Geom, b: Geom| distance::hausdorff(&a, &b)),
    scalar!("st_azimuth", |a: Geom, b: Geom| {
        let [from, to] = two_points("LWGEOM_azimuth", &a, &b)?;
        (from.xy() != to.xy()).then(|| (TAU + (to.x - from.x).atan2(to.y - from.y)) % TAU)
    }),
    scalar!("st_project", |it: Geom, distance: f64, azimuth: f64| {
        let ([from, _], (east, north)) = (two_points("geometry_project_direction", &it, &it)?, azimuth.sin_cos());
        it.with(Shape::point(Coord { x: from.x + east * distance, y: from.y + north * distance, ..from }))
    }),
    scalar!("st_lineinterpolatepoint", |it: Geom, fraction: f64| interpolate(&Plane, &it, fraction)),
    scalar!("st_linelocatepoint", |it: Geom, point: Geom| locate(&Plane, &it, &point)),
    scalar!("st_linesubstring", |it: Geom, from: f64, to: f64| substring(&Plane, &it, from, to)),
];

fn length_in_space(geometry: &Geometry, dimension: u8) -> f64 {
    let paths = geometry.shape().leaves().filter(|leaf| leaf.dimension() == dimension).flat_map(Shape::paths);
    paths
        .flat_map(|path| path.windows(2))
        .fold(0.0, |sum, two| sum + Plane.distance(two[0], two[1]).hypot(two[1].z - two[0].z))
}

fn closest(function: &str, a: &Geometry, b: &Geometry) -> SqlResult<Option<(f64, [Coord; 2])>> {
    check_srids(function, a, b).map(|()| distance::closest(a, b))
}

pub fn two_points(function: &str, a: &Geometry, b: &Geometry) -> SqlResult<[Coord; 2]> {
    check_srids(function, a, b)?;
    a.as_point().zip(b.as_point()).map_or_else(|| refuse("Argument must be POINT geometries"), |pair| Ok(pair.into()))
}

fn check_fraction(argument: &str, fraction: f64) -> SqlResult<()> {
    if (0.0..=1.0).contains(&fraction) {
        Ok(())
    } else {
        refuse(format!("line_interpolate_point: {argument} arg isn't within [0,1]"))
    }
}

pub fn interpolate(surface: &impl Surface, geometry: &Geometry, fraction: f64) -> SqlResult<Geometry> {
    check_fraction("2nd", fraction)?;
    let Some(line) = line(geometry) else { return refuse("line_interpolate_point: 1st arg isn't a line") };
    geometry.with(Shape::Point((!line.is_empty()).then(|| surface.interpolate(line, fraction).0)))
}

pub fn locate(surface: &impl Surface, geometry: &Geometry, point: &Geometry) -> SqlResult<Option<f64>> {
    match (line(geometry), point.shape()) {
        (None, _) => refuse("line_locate_point: 1st arg isn't a line"),
        (Some(line), Shape::Point(position)) => {
            check_srids("LWGEOM_line_locate_point", geometry, point)?;
            Ok(position.filter(|_| !line.is_empty()).map(|position| surface.locate(line, position)))
        }
        _ => refuse("line_locate_point: 2nd arg isn't a point"),
    }
}

pub fn substring(surface: &impl Surface, geometry: &Geometry, from: f64, to: f64) -> SqlResult<Option<Geometry>> {
    check_fraction("2nd", from).and(check_fraction("3rd", to))?;
    match line(geometry) {
        _ if from > to => refuse("2nd arg must be smaller then 3rd arg"),
        None if geometry.shape().dimension() == 1 => Err(SqlError::not_supported("ST_LineSubstring of several lines")),
        None => refuse("line_substring: 1st arg isn't a line"),
        Some([]) => Ok(None),
        Some(line) => geometry.with(surface.substring(line, from, to)).map(Some),
    }
}
