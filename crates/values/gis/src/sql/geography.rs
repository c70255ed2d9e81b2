//! The functions that measure on the globe, in metres.

use std::f64::consts::TAU;

use sqlstate::SqlResult;
use types::modules::postgis::{Axes, Coord, Geography, Geometry, Kind, Shape, Spheroid};
use types::{Datum, EvalContext, SqlType};

use super::measures::{interpolate, locate, substring, two_points};
use super::signature::{Geom, Table, check_srids, refuse, scalar};
use crate::globe::{self, Earth};
use crate::linear::Surface;
use crate::plane::buffer::{Style, buffer};
use crate::plane::{measure, overlay, validity};

pub const FUNCTIONS: Table = &[
    scalar!("geography", |call; it: Geom| Geography::of(it.owned(), call.ctx)),
    scalar!("geometry", |it: &Geography| Geometry::clone(it)),
    scalar!("geography", |it: &Geography, typmod: i32, explicit: bool| {
        Datum::custom(it.clone()).coerced(SqlType::GEOGRAPHY.with_typmod(typmod), explicit)
    }),
    scalar!("st_setsrid", |call; it: &Geography, srid: i32| Geography::of(it.with_srid(srid), call.ctx)),
    scalar!("st_distance", |a: &Geography, b: &Geography, on_spheroid: bool| rounded_distance(
        &Earth::of(a.srid, on_spheroid)?,
        a,
        b
    )),
    scalar!("geography_distance_knn", |a: &Geography, b: &Geography| distance(&Earth::of(a.srid, false)?, a, b)),
    scalar!("st_distancesphere", |call; a: Geom, b: Geom, radius: Option<f64>| {
        let [a, b] = on_globe([a, b], call.ctx)?;
        let sphere = radius.map(|equatorial_radius| Spheroid { name: String::new(), equatorial_radius, inverse_flattening: 0.0 });
        rounded_distance(&sphere.as_ref().map_or_else(|| Earth::of(a.srid, false), Earth::of_spheroid)?, &a, &b)
    }),
    scalar!("st_distancespheroid", |a: Geom, b: Geom, spheroid: Option<&Spheroid>| {
        let earth = spheroid.map_or_else(|| Earth::of(a.srid, true), Earth::of_spheroid)?;
        distance(&earth, &Geography::unchecked(a.owned()), &Geography::unchecked(b.owned()))
    }),
    scalar!("st_dwithin" | "_st_dwithin", |a: &Geography, b: &Geography, limit: f64, on_spheroid: bool| {
        check_srids("geography_dwithin", a, b)?;
        let earth = Earth::of(a.srid, on_spheroid)?;
        globe::closest(a, b)?.is_some_and(|[own, other]| earth.is_within(own, other, limit))
    }),
    scalar!("st_intersects", |a: &Geography, b: &Geography| check_srids("geography_intersects", a, b)
        .and_then(|()| globe::intersects(a, b))),
    scalar!("st_covers" | "_st_covers", |a: &Geography, b: &Geography| check_srids("geography_covers", a, b)
        .and_then(|()| globe::covers(a, b))),
    scalar!("st_coveredby" | "_st_coveredby", |a: &Geography, b: &Geography| {
        check_srids("geography_coveredby", a, b).and_then(|()| globe::covers(b, a))
    }),
    scalar!("st_area", |it: &Geography, on_spheroid: bool| {
        let earth = Earth::of(it.srid, on_spheroid)?;
        globe::check_rings(it.shape())?;
        measure::area(it.shape(), |ring| earth.ring_area(ring))
    }),
    scalar!("st_length", |it: &Geography, on_spheroid: bool| Earth::of(it.srid, on_spheroid)?
        .total_length(it.shape(), 1)),
    scalar!("st_perimeter", |it: &Geography, on_spheroid: bool| {
        globe::check_rings(it.shape())?;
        Earth::of(it.srid, on_spheroid)?.total_length(it.shape(), 2)
    }),
    scalar!("st_lengthspheroid" | "st_length2dspheroid", |it: Geom, spheroid: &Spheroid| {
        let earth = Earth::of_spheroid(spheroid)?;
        earth.total_length(it.shape(), 1) + earth.total_length(it.shape(), 2)
    }),
    scalar!("st_azimuth", |a: &Geography, b: &Geography| {
        let ([from, to], earth) = (two_points("geography_azimuth", a, b)?, Earth::of(a.srid, true)?);
        (from.xy() != to.xy()).then(|| earth.course(from, to).1.to_radians().rem_euclid(TAU))
    }),
    scalar!("st_project", |it: &Geography, distance: f64, azimuth: f64| {
        let Some(from) = it.as_point() else { return refuse("ST_Project(geography) is only valid for point inputs") };
        it.with(Shape::point(Earth::of(it.srid, true)?.project(from, distance, azimuth.to_degrees())))
            .map(Geography::unchecked)
    }),
    // The centroid is that on the sphere. The spheroid would move it by less than the error of PostGIS's own approximation.
    scalar!("st_centroid", |it: &Geography, _on_spheroid: bool| {
        globe::check_rings(it.shape())?;
        flat(it, Earth::centroid(it.shape()).map_or(Shape::empty(Kind::GeometryCollection), Shape::point))
    }),
    // As in PostGIS, the nearest positions are those on the sphere.
    scalar!("st_closestpoint", |a: &Geography, b: &Geography, _on_spheroid: bool| closest(a, b)?
        .map(|[own, _]| flat(a, Shape::point(own)))),
    scalar!("st_shortestline", |a: &Geography, b: &Geography, _on_spheroid: bool| closest(a, b)?
        .map(|ends| flat(a, Shape::Line(ends.into())))),
    scalar!("st_lineinterpolatepoint", |it: &Geography, fraction: f64, on_spheroid: bool| {
        let earth = Earth::of(it.srid, on_spheroid)?;
        (!it.is_empty()).then(|| interpolate(&earth, it, fraction).map(Geography::unchecked))
    }),
    scalar!("st_linelocatepoint", |it: &Geography, point: &Geography, on_spheroid: bool| locate(
        &Earth::of(it.srid, on_spheroid)?,
        it,
        point
    )),
    scalar!("st_linesubstring", |it: &Geography, from: f64, to: f64| substring(
        &Earth::of(it.srid, true)?,
        it,
        from,
        to
    )?
    .map(Geography::unchecked)),
    scalar!("st_segmentize", |it: &Geography, longest: f64| match longest > 0.0 {
        true => {
            let halvings = |length: f64| (length / longest).log2().ceil().exp2();
            it.with(Earth::of(it.srid, false)?.densify(it.shape(), halvings)?).map(Geography::unchecked)
        }
        false => refuse("ST_Segmentize: maximum segment length must be positive"),
    }),
    scalar!("st_buffer", |it: &Geography, radius: f64, options: Option<&str>| widen(
        it,
        radius,
        Style::parse(options.unwrap_or(""))?
    )),
    scalar!("st_buffer", |it: &Geography, radius: f64, segments: i32| widen(
        it,
        radius,
        Style::with_segments(segments)
    )),
    scalar!("st_intersection", |a: &Geography, b: &Geography| {
        check_srids("ST_Intersection", a, b)?;
        let intersect = |[a, b]: [Geometry; 2]| {
            validity::check_overlay(&a, &b)?;
            Ok(overlay::intersection(&a, &b)?.shape().clone())
        };
        Earth::of(a.srid, true)?.in_plane([a, b], intersect).map(Geography::unchecked)
    }),
];

fn on_globe([a, b]: [Geom; 2], ctx: &EvalContext<'_>) -> SqlResult<[Geography; 2]> {
    Ok([Geography::of(a.owned(), ctx)?, Geography::of(b.owned(), ctx)?])
}

fn flat(source: &Geography, shape: Shape) -> SqlResult<Geography> {
    Geometry::new(shape, source.srid, Axes::XY).map(Geography::unchecked)
}

fn closest(a: &Geography, b: &Geography) -> SqlResult<Option<[Coord; 2]>> {
    check_srids("geography_distance", a, b)?;
    globe::closest(a, b)
}

fn distance(earth: &Earth, a: &Geography, b: &Geography) -> SqlResult<Option<f64>> {
    Ok(closest(a, b)?.map(|[own, other]| earth.distance(own, other)))
}

/// PostGIS rounds to ten nanometres, which hides the errors of the computation.
fn rounded_distance(earth: &Earth, a: &Geography, b: &Geography) -> SqlResult<Option<f64>> {
    Ok(distance(earth, a, b)?.map(|metres| (metres * 1e8).round() / 1e8))
}

fn widen(geography: &Geography, radius: f64, style: Style) -> SqlResult<Geography> {
    Earth::of(geography.srid, true)?
        .in_plane([geography], |[it]| buffer(it.shape(), radius, style))
        .map(Geography::unchecked)
}
