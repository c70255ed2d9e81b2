//! Computes new shapes in the plane.

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Axes, Box2d, Coord, Geometry, Kind, Shape};

use super::signature::{Geom, Table, refuse, scalar};
use crate::plane::buffer::{Style, buffer};
use crate::plane::polygons::check_finite;
use crate::plane::repair::{Method, repair};
use crate::plane::{overlay, summary, validity};

pub const FUNCTIONS: Table = &[
    scalar!("st_intersection", |a: Geom, b: Geom, grid: Option<f64>| match check_operands(
        "lwgeom_intersection_prec",
        &[&a, &b],
        grid
    )? {
        () if b.is_empty() => Ok(b.owned()),
        () if a.is_empty() => Ok(a.owned()),
        () => validity::check_overlay(&a, &b).and_then(|()| overlay::intersection(&a, &b)),
    }),
    scalar!("st_difference", |a: Geom, b: Geom, grid: f64| match check_operands(
        "lwgeom_difference_prec",
        &[&a, &b],
        Some(grid)
    )? {
        () if a.is_empty() || b.is_empty() => Ok(a.owned()),
        () => {
            validity::check_overlay(&a, &b)?;
            validity::check_operand(&a)?;
            overlay::difference(&a, &b, false)
        }
    }),
    scalar!("st_symdifference" | "st_symmetricdifference", |a: Geom, b: Geom, grid: Option<f64>| {
        check_operands("lwgeom_symdifference_prec", &[&a, &b], grid)?;
        unless_one_is_empty(a, b, |a, b| overlay::difference(a, b, true))
    }),
    scalar!("st_union", |a: Geom, b: Geom, grid: Option<f64>| {
        check_operands("lwgeom_union_prec", &[&a, &b], grid)?;
        unless_one_is_empty(a, b, |a, b| overlay::union(&[a, b]))
    }),
    scalar!("st_union", |all: Vec<&Geometry>| match all[..] {
        [only] => Ok(Some(only.clone())),
        _ => union(&all, None),
    }),
    scalar!("st_unaryunion", |it: Geom, grid: f64| union(&[&it], Some(grid))),
    scalar!("st_node", |it: Geom| match it.shape().dimension() {
        1 => it.with(Shape::Multi(
            Kind::MultiLineString,
            overlay::union(&[&it])?
                .shape()
                .leaves()
                .filter(|line| !line.is_empty() && line.dimension() == 1)
                .cloned()
                .collect()
        )),
        _ => refuse("Noding geometries of dimension != 1 is unsupported"),
    }),
    scalar!("st_clipbybox2d", |it: Geom, window: &Box2d| match it.bounds() {
        Some(bounds) if !window.0.contains(&bounds) => {
            overlay::intersection(&it, &Geometry::new(summary::rectangle(window.0), it.srid, Axes::XY)?)
        }
        _ => Ok(it.owned()),
    }),
    scalar!("st_buffer", |it: Geom, radius: f64, options: Option<&str>| flat(
        &it,
        buffer(it.shape(), radius, Style::parse(options.unwrap_or(""))?)?
    )),
    scalar!("st_buffer", |it: Geom, radius: f64, segments: i32| flat(
        &it,
        buffer(it.shape(), radius, Style::with_segments(segments))?
    )),
    scalar!("st_makevalid", |it: Geom, options: Option<&str>| repair(&it, repair_method(options.unwrap_or(""))?)),
    scalar!("st_convexhull", |it: Geom| match check_finite(it.shape().coords())? {
        () if it.is_empty() => Ok(it.owned()),
        () => Geometry::new(summary::convex_hull(it.shape()), it.srid, Axes { m: false, ..it.axes() }),
    }),
    scalar!("st_orientedenvelope", |it: Geom| match it.is_empty() {
        true => flat(&it, Shape::empty(Kind::Polygon)),
        false => check_finite(it.shape().coords()).and_then(|()| flat(&it, summary::oriented_envelope(it.shape()))),
    }),
    scalar!("st_centroid", |it: Geom| point_of(&it, summary::centroid)),
    scalar!("st_pointonsurface", |it: Geom| point_of(&it, summary::interior_point)),
];

fn flat(source: &Geometry, shape: Shape) -> SqlResult<Geometry> {
    Geometry::new(shape, source.srid, Axes::XY)
}

fn point_of(geometry: &Geometry, find: fn(&Shape) -> Option<Coord>) -> SqlResult<Geometry> {
    check_finite(geometry.shape().coords())?;
    find(geometry.shape())
        .map_or_else(|| geometry.with(Shape::Point(None)), |point| flat(geometry, Shape::point(point)))
}

/// A negative `grid` means none.
fn check_operands(function: &str, operands: &[&Geometry], grid: Option<f64>) -> SqlResult<()> {
    match operands.iter().find(|other| other.srid != operands[0].srid) {
        Some(other) => {
            refuse(format!("{function}: Operation on mixed SRID geometries ({} != {})", operands[0].srid, other.srid))
        }
        None if grid.is_some_and(|size| size > 0.0) => Err(SqlError::not_supported("an overlay with a grid size")),
        None => Ok(()),
    }
}

fn unless_one_is_empty(
    a: Geom,
    b: Geom,
    overlay: fn(&Geometry, &Geometry) -> SqlResult<Geometry>,
) -> SqlResult<Geometry> {
    match (a.is_empty(), b.is_empty()) {
        (true, _) => Ok(b.owned()),
        (_, true) => Ok(a.owned()),
        _ => validity::check_operand(&a).and(validity::check_operand(&b)).and_then(|()| overlay(&a, &b)),
    }
}

pub fn union(all: &[&Geometry], grid: Option<f64>) -> SqlResult<Option<Geometry>> {
    check_operands("ST_Union", all, grid)?;
    match all.iter().all(|operand| operand.is_empty()) {
        true => Ok(all.iter().max_by_key(|operand| operand.shape().kind() as u8).copied().cloned()),
        false => all.iter().try_for_each(|it| validity::check_members(it)).and_then(|()| overlay::union(all)).map(Some),
    }
}

/// Reads options such as `method=structure keepcollapsed=false`.
fn repair_method(options: &str) -> SqlResult<Method> {
    let (mut is_structure, mut keeps_collapsed) = (false, true);
    for option in options.to_ascii_lowercase().split_ascii_whitespace() {
        match option.split_once('=') {
            Some(("method", value @ ("linework" | "structure"))) => is_structure = value == "structure",
            Some(("keepcollapsed", value @ ("true" | "false"))) => keeps_collapsed = value == "true",
            _ => {
                return refuse(format!(
                    "Unsupported option \"{option}\": use method=linework|structure or keepcollapsed=true|false"
                ));
            }
        }
    }
    Ok(if is_structure { Method::Structure { keeps_collapsed } } else { Method::Linework })
}
