//! Bounding boxes, their casts and their operators.

use sqlstate::{SqlError, SqlResult};
use types::modules::geometry::{Point, Rectangle};
use types::modules::postgis::{Axes, Bounds, Box2d, Box3d, Coord, Geography, Geometry, Shape};

use super::signature::{Geom, Table, check_srids, refuse, scalar};
use crate::formats::tile_geometry::tile_bounds;
use crate::plane::summary::{envelope, rectangle};

pub const FUNCTIONS: Table = &[
    scalar!("box2d", |it: Geom| it.bounds().map(Box2d)),
    scalar!("box2d", |it: &Box3d| Box2d(flat(it.bounds))),
    scalar!("box3d", |it: Geom| box3d(&it)),
    scalar!("box3d", |it: &Box2d| Box3d {
        bounds: Bounds::around([it.0.min, it.0.max].map(|[x, y]| [x, y, 0.0])),
        srid: 0
    }),
    scalar!("box", |it: Geom| it.bounds().map(native)),
    scalar!("box" | "box3dtobox", |it: &Box3d| native(flat(it.bounds))),
    scalar!("geometry", |it: &Box2d| Geometry::new(envelope(it.0), 0, Axes::XY)),
    scalar!("geometry", |it: &Box3d| from_box3d(it)),
    scalar!("st_xmin", |it: &Box3d| it.bounds.min[0]),
    scalar!("st_ymin", |it: &Box3d| it.bounds.min[1]),
    scalar!("st_zmin", |it: &Box3d| it.bounds.min[2]),
    scalar!("st_xmax", |it: &Box3d| it.bounds.max[0]),
    scalar!("st_ymax", |it: &Box3d| it.bounds.max[1]),
    scalar!("st_zmax", |it: &Box3d| it.bounds.max[2]),
    scalar!("st_makebox2d", |a: Geom, b: Geom| Box2d(flat(between("BOX2D_construct", &a, &b)?.bounds))),
    scalar!("st_3dmakebox", |a: Geom, b: Geom| between("BOX3D_construct", &a, &b)),
    scalar!("st_envelope", |it: Geom| match it.bounds() {
        Some(bounds) => Geometry::new(envelope(bounds), it.srid, Axes::XY),
        None => Ok(it.owned()),
    }),
    scalar!("st_makeenvelope", |left: f64, bottom: f64, right: f64, top: f64, srid: i32| {
        Geometry::new(rectangle(Bounds { min: [left, bottom], max: [right, top] }), srid, Axes::XY)
    }),
    scalar!("st_tileenvelope", |zoom: i32, x: i32, y: i32, world: Geom, margin: f64| {
        let bounds = tile_bounds(world.bounds().unwrap_or(Bounds::EMPTY), zoom, [x, y], margin)?;
        Geometry::new(rectangle(bounds), world.srid, Axes::XY)
    }),
    scalar!("st_expand", |it: Geom, x: f64, y: Option<f64>, z: Option<f64>, m: Option<f64>| {
        expand(&it, [x, y.unwrap_or(x), z.unwrap_or(x), m.unwrap_or(x)])
    }),
    scalar!("st_expand", |it: &Box2d, x: f64, y: Option<f64>| Box2d(it.0.expanded([x, y.unwrap_or(x)]))),
    scalar!("st_expand", |it: &Box3d, x: f64, y: Option<f64>, z: Option<f64>| {
        Box3d { bounds: it.bounds.expanded([x, y.unwrap_or(x), z.unwrap_or(x)]), ..*it }
    }),
    scalar!("_st_expand", |it: &Geography, metres: f64| it.widened(metres)),
    scalar!("geography_overlaps", |a: &Geography, b: &Geography| {
        a.bounds().zip(b.bounds()).is_some_and(|(a, b)| a.rounded().overlaps(&b.rounded()))
    }),
    scalar!("geometry_overlaps", |a: Geom, b: Geom| {
        a.bounds().zip(b.bounds()).is_some_and(|(a, b)| a.overlaps(&b) || a.rounded().overlaps(&b.rounded()))
    }),
    scalar!("geometry_contains", |a: Geom, b: Geom| contains(&a, &b)),
    scalar!("geometry_within", |a: Geom, b: Geom| contains(&b, &a)),
    scalar!("geometry_same", |a: Geom, b: Geom| a.bounds().map(Bounds::rounded) == b.bounds().map(Bounds::rounded)),
    scalar!("geometry_left", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.max[0] < b.min[0])),
    scalar!("geometry_right", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.min[0] > b.max[0])),
    scalar!("geometry_below", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.max[1] < b.min[1])),
    scalar!("geometry_above", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.min[1] > b.max[1])),
    scalar!("geometry_overleft", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.max[0] <= b.max[0])),
    scalar!("geometry_overright", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.min[0] >= b.min[0])),
    scalar!("geometry_overbelow", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.max[1] <= b.max[1])),
    scalar!("geometry_overabove", |a: Geom, b: Geom| compare(&a, &b, |a, b| a.min[1] >= b.min[1])),
    scalar!("geometry_distance_box", |a: Geom, b: Geom| {
        a.bounds().zip(b.bounds()).map_or(f32::MAX.into(), |(a, b)| a.rounded().distance(&b.rounded()))
    }),
];

fn compare(a: &Geometry, b: &Geometry, test: impl Fn(&Bounds<2>, &Bounds<2>) -> bool) -> bool {
    a.bounds().zip(b.bounds()).is_some_and(|(a, b)| test(&a.rounded(), &b.rounded()))
}

/// As in PostGIS, it is true if either is empty.
fn contains(outer: &Geometry, inner: &Geometry) -> bool {
    inner.is_empty() || outer.is_empty() || compare(outer, inner, Bounds::contains)
}

pub fn flat(Bounds { min, max }: Bounds<3>) -> Bounds<2> {
    Bounds { min: [min[0], min[1]], max: [max[0], max[1]] }
}

fn native(Bounds { min, max }: Bounds<2>) -> Rectangle {
    Rectangle { high: Point { x: max[0], y: max[1] }, low: Point { x: min[0], y: min[1] } }
}

pub fn box3d(geometry: &Geometry) -> Option<Box3d> {
    let bounds = Bounds::around(geometry.shape().coords().map(|coord| [coord.x, coord.y, coord.z]));
    (!geometry.is_empty()).then_some(Box3d { bounds, srid: geometry.srid })
}

fn between(function: &str, a: &Geometry, b: &Geometry) -> SqlResult<Box3d> {
    check_srids(function, a, b)?;
    match a.as_point().zip(b.as_point()) {
        Some((low, high)) => {
            Ok(Box3d { bounds: Bounds::around([low, high].map(|it| [it.x, it.y, it.z])), srid: a.srid })
        }
        None => refuse(format!("{function}: arguments must be points")),
    }
}

/// A box with a volume would be a polyhedral surface.
fn from_box3d(&Box3d { bounds, srid }: &Box3d) -> SqlResult<Geometry> {
    let Bounds { min, max } = bounds;
    let mut shape = match [0, 1, 2].map(|axis| min[axis] == max[axis]) {
        [_, _, true] => envelope(flat(bounds)),
        _ => return Err(SqlError::not_supported("a geometry from a box3d with a height")),
    };
    shape.change_coords(|coord| coord.z = min[2]);
    Geometry::new(shape, srid, Axes { z: true, m: false })
}

fn expand(geometry: &Geometry, margins: [f64; 4]) -> SqlResult<Geometry> {
    if geometry.is_empty() {
        return Ok(geometry.clone());
    }
    let Bounds { min, max } =
        Bounds::around(geometry.shape().coords().map(|it| [it.x, it.y, it.z, it.m])).expanded(margins);
    let corner = |side: [f64; 4], y: f64| Coord { x: side[0], y, z: side[2], m: side[3] };
    let ring =
        [corner(min, min[1]), corner(min, max[1]), corner(max, max[1]), corner(max, min[1]), corner(min, min[1])];
    geometry.with(Shape::Polygon(vec![ring.into()]))
}
