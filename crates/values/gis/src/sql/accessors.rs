//! The properties and the parts of a geometry.

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Coord, Geometry, Kind, Shape};
use types::{Datum, RowType, SqlType};

use super::signature::{Geom, Spatial, Table, refuse, scalar};
use crate::plane::{measure, summary, validity};

pub const FUNCTIONS: Table = &[
    scalar!("st_srid", |it: Spatial| it.srid),
    scalar!("geometrytype", |it: Spatial| {
        it.shape().kind().name().to_ascii_uppercase() + if it.axes().suffix() == "M" { "M" } else { "" }
    }),
    scalar!("st_geometrytype", |it: Geom| format!("ST_{}", it.shape().kind().name())),
    scalar!("st_dimension", |it: Geom| i32::from(it.shape().dimension())),
    scalar!("st_ndims" | "st_coorddim", |it: Geom| it.axes().count() as i16),
    scalar!("st_zmflag", |it: Geom| 2 * i16::from(it.axes().z) + i16::from(it.axes().m)),
    scalar!("st_hasz", |it: Geom| it.axes().z),
    scalar!("st_hasm", |it: Geom| it.axes().m),
    scalar!("st_hasarc", |_without_curves: Geom| false),
    scalar!("st_isempty", |it: Geom| it.is_empty()),
    scalar!("st_iscollection", |it: Geom| matches!(it.shape(), Shape::Multi(..))),
    scalar!("st_x", |it: Geom| point("ST_X", &it)?.map(|point| point.x)),
    scalar!("st_y", |it: Geom| point("ST_Y", &it)?.map(|point| point.y)),
    scalar!("st_z", |it: Geom| point("ST_Z", &it)?.filter(|_| it.axes().z).map(|point| point.z)),
    scalar!("st_m", |it: Geom| point("ST_M", &it)?.filter(|_| it.axes().m).map(|point| point.m)),
    scalar!("st_npoints", |it: Geom| it.shape().coords().count() as i32),
    scalar!("st_nrings", |it: Geom| measure::rings(it.shape()).count() as i32),
    scalar!("st_numpoints", |it: Geom| line(&it).map(|line| line.len() as i32)),
    scalar!("st_numgeometries", |it: Geom| members(&it).len() as i32),
    scalar!("st_numinteriorrings" | "st_numinteriorring", |it: Geom| rings(&it)
        .map(|all| all.len().saturating_sub(1) as i32)),
    scalar!("st_geometryn", |it: Geom, number: i32| nth(members(&it), number).map(|member| it.with(member.clone()))),
    scalar!("st_pointn", |it: Geom, number: i32| {
        let vertex =
            line(&it).and_then(|line| nth(line, if number < 0 { number + line.len() as i32 + 1 } else { number }));
        vertex.map(|vertex| it.with(Shape::point(*vertex)))
    }),
    scalar!("st_startpoint", |it: Geom| it
        .shape()
        .leaves()
        .next()
        .and_then(|first| first.coords().next())
        .map(|start| it.with(Shape::point(start)))),
    scalar!("st_endpoint", |it: Geom| line(&it).and_then(<[Coord]>::last).map(|end| it.with(Shape::point(*end)))),
    scalar!("st_exteriorring", |it: Geom| rings(&it)
        .map(|all| it.with(Shape::Line(all.first().cloned().unwrap_or_default())))),
    scalar!("st_interiorringn", |it: Geom, number: i32| {
        rings(&it).and_then(|all| nth(all.get(1..)?, number)).map(|hole| it.with(Shape::Line(hole.clone())))
    }),
    scalar!("st_points", |it: Geom| it
        .with(Shape::Multi(Kind::MultiPoint, it.shape().coords().map(Shape::point).collect()))),
    scalar!("st_boundary", |it: Geom| it.with(summary::boundary(it.shape()))),
    scalar!("st_isclosed", |it: Geom| is_closed(&it)),
    scalar!("st_issimple", |it: Geom| validity::is_simple(it.shape())),
    scalar!("st_isring", |it: Geom| match line(&it) {
        None if !it.is_empty() => refuse("ST_IsRing() should only be called on a linear feature"),
        _ => Ok(is_closed(&it) && validity::is_simple(it.shape())),
    }),
    scalar!("st_ispolygoncw", |it: Geom| measure::is_oriented(it.shape(), true)),
    scalar!("st_ispolygonccw", |it: Geom| measure::is_oriented(it.shape(), false)),
    scalar!("st_isvalid", |call; it: Geom, flags: Option<i32>| {
        let fault = fault(&it, flags)?;
        if let Some(validity::Fault { reason, at }) = fault.filter(|_| flags.is_none()) {
            call.ctx.environment.notice(&format!("{reason} at or near point {} {}", at.x, at.y));
        }
        fault.is_none()
    }),
    scalar!("st_isvalidreason", |it: Geom, flags: Option<i32>| match fault(&it, flags)? {
        Some(validity::Fault { reason, at }) => format!("{reason}[{} {}]", significant(at.x), significant(at.y)),
        None => "Valid Geometry".to_owned(),
    }),
    scalar!("st_isvaliddetail", |call; it: Geom, flags: Option<i32>| {
        let fields = match fault(&it, flags)? {
            Some(validity::Fault { reason, at }) => {
                vec![Datum::Bool(false), Datum::text(reason), Datum::custom(it.with(Shape::point(at))?.with_srid(0))]
            }
            None => vec![Datum::Bool(true), Datum::Null, Datum::Null],
        };
        Datum::record(RowType::new(call.result, [SqlType::BOOL, SqlType::VARCHAR, SqlType::GEOMETRY].into_iter()), fields)
    }),
];

fn point(function: &str, geometry: &Geometry) -> SqlResult<Option<Coord>> {
    match geometry.shape() {
        Shape::Point(point) => Ok(*point),
        _ => refuse(format!("Argument to {function}() must have type POINT")),
    }
}

pub fn line(geometry: &Geometry) -> Option<&[Coord]> {
    if let Shape::Line(line) = geometry.shape() { Some(line) } else { None }
}

fn rings(geometry: &Geometry) -> Option<&[Vec<Coord>]> {
    if let Shape::Polygon(rings) = geometry.shape() { Some(rings) } else { None }
}

fn members(geometry: &Geometry) -> &[Shape] {
    match geometry.shape() {
        Shape::Multi(_, members) => members,
        _ if geometry.is_empty() => &[],
        simple => simple.members(),
    }
}

/// Counts from 1.
fn nth<T>(items: &[T], number: i32) -> Option<&T> {
    items.get(usize::try_from(number).ok()?.checked_sub(1)?)
}

fn is_closed(geometry: &Geometry) -> bool {
    let position = |coord: &Coord| [coord.x, coord.y, coord.z];
    let is_closed = |path: &[Coord]| !path.is_empty() && path.first().map(position) == path.last().map(position);
    !geometry.is_empty() && geometry.shape().paths().all(is_closed)
}

fn fault(geometry: &Geometry, flags: Option<i32>) -> SqlResult<Option<validity::Fault>> {
    match flags {
        None | Some(0) => Ok(validity::fault(geometry.shape())),
        Some(_) => Err(SqlError::not_supported("the flag for rings that touch themselves")),
    }
}

/// Rounds to 15 digits.
fn significant(value: f64) -> f64 {
    format!("{value:.14e}").parse().unwrap_or(value)
}
