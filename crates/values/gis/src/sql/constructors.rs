//! Makes geometries from numbers, from other geometries, and from PostgreSQL's own geometric types.

use sqlstate::SqlResult;
use types::modules::geometry::{Path, Point, Polygon};
use types::modules::postgis::{Axes, Coord, Geometry, Kind, Shape, check_points};

use super::accessors::line;
use super::signature::{Geom, Table, check_srids, refuse, scalar};

pub const FUNCTIONS: Table = &[
    scalar!("st_makepoint", |x: f64, y: f64, z: Option<f64>, m: Option<f64>| point(x, y, z, m, None)),
    scalar!("st_makepointm" | "st_pointm", |x: f64, y: f64, m: f64, srid: Option<i32>| point(
        x,
        y,
        None,
        Some(m),
        srid
    )),
    scalar!("st_point", |x: f64, y: f64, srid: Option<i32>| point(x, y, None, None, srid)),
    scalar!("st_pointz", |x: f64, y: f64, z: f64, srid: i32| point(x, y, Some(z), None, Some(srid))),
    scalar!("st_pointzm", |x: f64, y: f64, z: f64, m: f64, srid: i32| point(x, y, Some(z), Some(m), Some(srid))),
    scalar!("st_makeline", |a: Geom, b: Geom| match [&a, &b].map(|it| it.shape().kind()) {
        [Kind::Point | Kind::LineString, Kind::Point | Kind::LineString] => make_line(&[&a, &b]),
        _ => refuse("Input geometries must be points or lines"),
    }),
    scalar!("st_makeline", |all: Vec<&Geometry>| make_line(&all)),
    scalar!("st_linefrommultipoint", |it: Geom| match it.shape().kind() {
        Kind::MultiPoint => it.with(Shape::Line(it.shape().coords().collect())),
        _ => refuse("makeline: input must be a multipoint"),
    }),
    scalar!("st_makepolygon", |shell: Geom, holes: Option<Vec<&Geometry>>| make_polygon(
        &shell,
        &holes.unwrap_or_default()
    )),
    scalar!("st_polygon", |shell: Geom, srid: i32| make_polygon(&shell, &[])?.with_srid(srid)),
    scalar!("st_collect", |a: Option<Geom>, b: Option<Geom>| match (a, b) {
        (Some(a), Some(b)) => collect(&[&a, &b]),
        (a, b) => Ok(a.or(b).map(Geom::owned)),
    }),
    scalar!("st_collect", |all: Vec<&Geometry>| collect(&all)),
    scalar!("geometry", |it: &Point| point(it.x, it.y, None, None, None)),
    scalar!("geometry", |it: &Path| Geometry::new(
        Shape::Line(it.points.iter().map(from_native).collect()),
        0,
        Axes::XY
    )),
    scalar!("geometry", |it: &Polygon| {
        let closing = it.0.first().filter(|first| it.0.last().map(from_native) != Some(from_native(first)));
        Geometry::new(Shape::Polygon(vec![it.0.iter().chain(closing).map(from_native).collect()]), 0, Axes::XY)
    }),
    scalar!("point", |it: Geom| to_native(&it, Kind::Point)?.map(|points| points[0])),
    scalar!("path", |it: Geom| to_native(&it, Kind::LineString)?.map(|points| Path { points, is_closed: false })),
    scalar!("polygon", |it: Geom| to_native(&it, Kind::Polygon)?.map(Polygon)),
];

fn point(x: f64, y: f64, z: Option<f64>, m: Option<f64>, srid: Option<i32>) -> SqlResult<Geometry> {
    let coord = Coord { x, y, z: z.unwrap_or(0.0), m: m.unwrap_or(0.0) };
    Geometry::new(Shape::point(coord), srid.unwrap_or(0), Axes { z: z.is_some(), m: m.is_some() })
}

fn from_native(point: &Point) -> Coord {
    Coord::new(point.x, point.y)
}

/// The vertices of the first path; `None` if there are none.
fn to_native(geometry: &Geometry, kind: Kind) -> SqlResult<Option<Vec<Point>>> {
    if geometry.shape().kind() != kind {
        let target = ["point", "path", "polygon"][kind as usize - 1];
        return refuse(format!("geometry_to_{target} only accepts {}s", kind.name()));
    }
    let path = geometry.shape().paths().next().filter(|path| !path.is_empty());
    Ok(path.map(|path| path.iter().map(|&Coord { x, y, .. }| Point { x, y }).collect()))
}

/// Other shapes than points and lines are skipped. A line does not repeat the position at which the previous part has ended.
pub fn make_line(all: &[&Geometry]) -> SqlResult<Option<Geometry>> {
    let is_used = |part: &&&Geometry| part.shape().dimension() < 2 && part.shape().kind() != Kind::GeometryCollection;
    let Some(first) = all.iter().find(is_used) else { return Ok(None) };
    let (mut line, mut axes) = (Vec::<Coord>::new(), Axes::XY);
    for part in all.iter().filter(is_used) {
        check_srids("LWGEOM_makeline", first, part)?;
        axes = axes.or(part.axes());
        for path in part.shape().paths() {
            let repeats = part.shape().dimension() == 1
                && path.first().is_some_and(|start| line.last().is_some_and(|end| end.xy() == start.xy()));
            line.extend(&path[usize::from(repeats)..]);
            check_points(line.len())?;
        }
    }
    Geometry::new(Shape::Line(line), first.srid, axes).map(Some)
}

fn make_polygon(shell: &Geometry, holes: &[&Geometry]) -> SqlResult<Geometry> {
    let (mut rings, mut size) = (Vec::new(), 0);
    for (at, ring) in [&shell].into_iter().chain(holes).enumerate() {
        let name = if at == 0 { "shell" } else { "holes" };
        check_srids("lwpoly_from_lwlines", shell, ring)?;
        match line(ring) {
            None if at == 0 => return refuse("Shell is not a line"),
            None => return refuse(format!("Hole {} is not a line", at - 1)),
            Some(ring) if ring.len() < 4 => {
                return refuse(format!("lwpoly_from_lwlines: {name} must have at least 4 points"));
            }
            Some([first, .., last]) if first.xy() != last.xy() => {
                return refuse(format!("lwpoly_from_lwlines: {name} must be closed"));
            }
            Some(ring) => {
                size += ring.len();
                check_points(size)?;
                rings.push(ring.to_vec());
            }
        }
    }
    shell.with(Shape::Polygon(rings))
}

pub fn collect(all: &[&Geometry]) -> SqlResult<Option<Geometry>> {
    let Some(first) = all.first() else { return Ok(None) };
    let mut size = 0;
    for member in all {
        if member.axes() != first.axes() {
            return refuse("Cannot ST_Collect geometries with differing dimensionality.");
        }
        check_srids("LWGEOM_collect", first, member)?;
        size += member.shape().paths().map(<[Coord]>::len).sum::<usize>();
        check_points(size)?;
    }
    first.with(Shape::collect(all.iter().map(|member| member.shape().clone()).collect())).map(Some)
}
