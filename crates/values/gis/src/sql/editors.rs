//! Makes a changed copy of a geometry.

use sqlstate::SqlResult;
use types::modules::postgis::{Axes, Coord, Geometry, Kind, Shape};
use types::{Datum, SqlType};

use super::accessors::line;
use super::signature::{Geom, Table, refuse, scalar};
use crate::linear::Surface;
use crate::plane::polygons::check_finite;
use crate::plane::simplify::{rewrite_paths, simplify, simplify_preserving_topology, without_repetitions};
use crate::plane::{Plane, measure, merge};
use crate::projection::{Name, transform};

pub const FUNCTIONS: Table = &[
    scalar!("geometry", |it: Geom, typmod: i32, explicit: bool| {
        Datum::custom(it.owned()).coerced(SqlType::GEOMETRY.with_typmod(typmod), explicit)
    }),
    scalar!("st_setsrid", |it: Geom, srid: i32| it.with_srid(srid)),
    scalar!("st_transform", |it: Geom, srid: i32| match srid {
        ..=0 => refuse(format!("ST_Transform: {srid} is an invalid target SRID")),
        _ if srid == it.srid => Ok(it.owned()),
        _ => transform(&it, system_of(&it)?, Name::Srid(srid)),
    }),
    scalar!("st_transform", |it: Geom, first: &str, second: Option<&str>| match second {
        Some(target) => transform(&it, Name::Text(first.to_owned()), Name::Text(target.to_owned())),
        None => transform(&it, system_of(&it)?, Name::Text(first.to_owned())),
    }),
    scalar!("st_transform", |it: Geom, source: &str, srid: i32| transform(
        &it,
        Name::Text(source.to_owned()),
        Name::Srid(srid)
    )),
    scalar!("st_force2d", |it: Geom| force(&it, None, None)),
    scalar!("st_force3d" | "st_force3dz", |it: Geom, z: f64| force(&it, Some(z), None)),
    scalar!("st_force3dm", |it: Geom, m: f64| force(&it, None, Some(m))),
    scalar!("st_force4d", |it: Geom, z: f64, m: f64| force(&it, Some(z), Some(m))),
    // No value has curves or a cached box.
    scalar!("st_curvetoline", |it: Geom, _tolerance: f64, _kind: i32, _flags: i32| it.owned()),
    scalar!("st_forcesfs" | "postgis_addbbox" | "postgis_dropbbox" | "postgis_noop", |it: Geom| it.owned()),
    scalar!("st_multi", |it: Geom| match it.shape() {
        Shape::Multi(..) => Ok(it.owned()),
        simple =>
            it.with(Shape::Multi(simple.kind().multi(), Vec::from_iter((!it.is_empty()).then(|| simple.clone())))),
    }),
    scalar!("st_forcecollection", |it: Geom| it
        .with(Shape::Multi(Kind::GeometryCollection, it.shape().members().to_vec()))),
    scalar!("st_collectionextract", |it: Geom, kind: Option<i32>| extract(&it, kind.unwrap_or(0))),
    scalar!("st_forcepolygoncw" | "st_forcerhr", |it: Geom| edit(&it, |shape| measure::orient(shape, true))),
    scalar!("st_forcepolygonccw", |it: Geom| edit(&it, |shape| measure::orient(shape, false))),
    scalar!("st_reverse", |it: Geom| edit(&it, |shape| shape.change_leaves(&mut |leaf| match leaf {
        Shape::Line(line) => line.reverse(),
        Shape::Polygon(rings) => rings.iter_mut().for_each(|ring| ring.reverse()),
        _ => {}
    }))),
    scalar!("st_flipcoordinates", |it: Geom| map(&it, |at| Coord { x: at.y, y: at.x, ..at })),
    scalar!("st_shiftlongitude", |it: Geom| {
        map(&it, |at| Coord {
            x: at.x
                + if at.x < 0.0 {
                    360.0
                } else if at.x > 180.0 {
                    -360.0
                } else {
                    0.0
                },
            ..at
        })
    }),
    scalar!("st_translate", |it: Geom, x: f64, y: f64, z: Option<f64>| {
        map(&it, |at| Coord { x: at.x + x, y: at.y + y, z: at.z + z.unwrap_or(0.0), ..at })
    }),
    scalar!("st_scale", |it: Geom, x: f64, y: f64, z: Option<f64>| {
        map(&it, |at| Coord { x: at.x * x, y: at.y * y, z: at.z * z.unwrap_or(1.0), ..at })
    }),
    scalar!("st_transscale", |it: Geom, x: f64, y: f64, wider: f64, taller: f64| affine(
        &it,
        [wider, 0.0, 0.0, taller, x * wider, y * taller]
    )),
    scalar!("st_affine", |it: Geom, a: f64, b: f64, d: f64, e: f64, x: f64, y: f64| affine(&it, [a, b, d, e, x, y])),
    scalar!("st_rotate" | "st_rotatez", |it: Geom, angle: f64, x: Option<f64>, y: Option<f64>| {
        rotate(&it, angle, Coord::new(x.unwrap_or(0.0), y.unwrap_or(0.0)))
    }),
    scalar!("st_rotate", |it: Geom, angle: f64, center: Geom| center
        .as_point()
        .map(|center| rotate(&it, angle, center))),
    scalar!("st_snaptogrid", |it: Geom, width: f64, height: Option<f64>| snap(
        &it,
        [0.0; 2],
        [width, height.unwrap_or(width)]
    )),
    scalar!("st_snaptogrid", |it: Geom, x: f64, y: f64, width: f64, height: f64| snap(&it, [x, y], [width, height])),
    scalar!("st_addpoint", |it: Geom, point: Geom, position: Option<i32>| {
        let (Some(line), Shape::Point(point)) = (line(&it), point.shape()) else {
            return refuse(if line(&it).is_none() {
                "First argument must be a LINESTRING"
            } else {
                "Second argument must be a POINT"
            });
        };
        match position
            .filter(|at| *at != -1)
            .map_or(Some((line, &[][..])), |at| line.split_at_checked(usize::try_from(at).ok()?))
        {
            Some((before, after)) => it.with(Shape::Line([before, point.as_slice(), after].concat())),
            None => refuse("LWGEOM_addpoint: Invalid offset"),
        }
    }),
    scalar!("st_segmentize", |it: Geom, longest: f64| match longest > 0.0 {
        true => it.with(Plane.densify(it.shape(), |length| (length / longest).ceil())?),
        false => refuse(format!("ST_Segmentize: invalid max_distance {longest} (must be >= 0)")),
    }),
    scalar!("st_removerepeatedpoints", |it: Geom, tolerance: f64| it.with(without_repetitions(it.shape(), tolerance))),
    scalar!("st_simplify", |it: Geom, tolerance: f64, keeps_collapsed: Option<bool>| {
        simplify(it.shape(), tolerance, keeps_collapsed.unwrap_or(false)).map(|shape| it.with(shape))
    }),
    scalar!("st_simplifypreservetopology", |it: Geom, tolerance: f64| {
        check_finite(it.shape().coords())?;
        match simplify_preserving_topology(it.shape(), tolerance) {
            _ if tolerance < 0.0 => {
                refuse("GEOSTopologyPreserveSimplify: IllegalArgumentException: Tolerance must be non-negative")
            }
            Shape::Multi(kind, mut members) if kind.member().is_some() && members.len() == 1 => {
                it.with(members.remove(0))
            }
            shape => it.with(shape),
        }
    }),
    scalar!("st_linemerge", |it: Geom| match merge::merge_lines(it.shape()) {
        _ if it.is_empty() => Ok(it.owned()),
        mut lines if lines.len() == 1 => it.with(lines.remove(0)),
        lines => it.with(Shape::collect(lines)),
    }),
];

fn system_of(geometry: &Geometry) -> SqlResult<Name> {
    match geometry.srid {
        0 => refuse("ST_Transform: Input geometry has unknown (0) SRID"),
        srid => Ok(Name::Srid(srid)),
    }
}

fn edit(geometry: &Geometry, change: impl FnOnce(&mut Shape)) -> SqlResult<Geometry> {
    let mut shape = geometry.shape().clone();
    change(&mut shape);
    geometry.with(shape)
}

fn map(geometry: &Geometry, new: impl Fn(Coord) -> Coord) -> SqlResult<Geometry> {
    edit(geometry, |shape| shape.change_coords(|coord| *coord = new(*coord)))
}

/// Keeps the axes that have a default, which fills those that are new.
fn force(geometry: &Geometry, z: Option<f64>, m: Option<f64>) -> SqlResult<Geometry> {
    let (mut shape, old) = (geometry.shape().clone(), geometry.axes());
    shape.change_coords(|at| {
        (at.z, at.m) = (z.filter(|_| !old.z).unwrap_or(at.z), m.filter(|_| !old.m).unwrap_or(at.m))
    });
    Geometry::new(shape, geometry.srid, Axes { z: z.is_some(), m: m.is_some() })
}

fn affine(geometry: &Geometry, [a, b, d, e, x, y]: [f64; 6]) -> SqlResult<Geometry> {
    map(geometry, |at| Coord { x: a * at.x + b * at.y + x, y: d * at.x + e * at.y + y, ..at })
}

fn rotate(geometry: &Geometry, angle: f64, Coord { x, y, .. }: Coord) -> SqlResult<Geometry> {
    let (sine, cosine) = angle.sin_cos();
    affine(geometry, [cosine, -sine, sine, cosine, x - cosine * x + sine * y, y - sine * x - cosine * y])
}

fn snap(geometry: &Geometry, origin: [f64; 2], cell: [f64; 2]) -> SqlResult<Geometry> {
    // Dividing by a whole number, such as 100, gives the nearest float to a decimal fraction.
    let snap = |axis: usize, value: f64| match (cell[axis], value - origin[axis]) {
        (size, offset) if size >= 1.0 => (offset / size).round_ties_even() * size + origin[axis],
        (size, offset) if size > 0.0 => (offset * size.recip()).round_ties_even() / size.recip() + origin[axis],
        _ => value,
    };
    let snapped = map(geometry, |at| Coord { x: snap(0, at.x), y: snap(1, at.y), ..at })?;
    let distinct = rewrite_paths(snapped.shape(), &mut |path, _, _| {
        let mut path = path.to_vec();
        path.dedup();
        path
    });
    geometry.with(distinct.unwrap_or(Shape::empty(geometry.shape().kind())))
}

/// `wanted` is 1 for points, 2 for lines, 3 for polygons, or 0 for the highest dimension.
fn extract(geometry: &Geometry, wanted: i32) -> SqlResult<Geometry> {
    let shape = geometry.shape();
    let kind = match wanted {
        0 => shape.leaves().map(Shape::kind).max_by_key(|kind| *kind as u8),
        1..=3 => Some(Kind::ALL[wanted as usize - 1]),
        _ => return refuse("ST_CollectionExtract: only point, linestring and polygon may be extracted"),
    };
    geometry.with(match (shape, kind) {
        (Shape::Multi(..), Some(kind)) => Shape::Multi(
            kind.multi(),
            shape.leaves().filter(|leaf| leaf.kind() == kind && !leaf.is_empty()).cloned().collect(),
        ),
        (_, None) => Shape::empty(Kind::GeometryCollection),
        (simple, Some(kind)) => {
            if simple.kind() == kind {
                simple.clone()
            } else {
                Shape::empty(kind)
            }
        }
    })
}
