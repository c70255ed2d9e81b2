//! Reads the geometry objects of GeoJSON (RFC 7946), and the member `crs` of its earlier specification.

use sqlstate::{SqlError, SqlResult};

use super::geometry::check_depth;
use super::{Axes, Coord, Geometry, Kind, Shape, WGS_84};
use crate::json::{self, Node, NodeKind};

/// `srid` applies if the object names no reference system.
pub fn read(text: &str, srid: i32) -> SqlResult<Geometry> {
    let object = json::parse(text)?;
    let mut reader = Reader { has_z: false };
    let shape = reader.object(&object, 0)?;
    let name = member(&object, "crs").and_then(|crs| member(member(crs, "properties")?, "name")?.as_text());
    Geometry::new(shape, name.map_or(Ok(srid), |name| srid_named(&name))?, Axes { z: reader.has_z, m: false })
}

/// Reads a name such as `EPSG:3857` or `urn:ogc:def:crs:EPSG::3857`.
fn srid_named(name: &str) -> SqlResult<i32> {
    let code = name.rsplit(':').next().unwrap_or_default();
    match code.parse() {
        Ok(srid) if name.to_ascii_uppercase().contains("EPSG:") => Ok(srid),
        _ if code == "CRS84" => Ok(WGS_84),
        _ => Err(SqlError::not_supported(format!("reference system \"{name}\""))),
    }
}

fn member<'n, 't>(object: &'n Node<'t>, name: &str) -> Option<&'n Node<'t>> {
    let NodeKind::Object(members) = &object.kind else { return None };
    members.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

fn elements<'n, 't>(array: &'n Node<'t>, otherwise: &str) -> SqlResult<&'n [Node<'t>]> {
    interrupt::checkpoint();
    match &array.kind {
        NodeKind::Array(elements) => Ok(elements),
        _ => Err(SqlError::of_extension(format!("The 'coordinates' in GeoJSON are not {otherwise}"))),
    }
}

struct Reader {
    has_z: bool,
}

impl Reader {
    fn object(&mut self, object: &Node<'_>, depth: usize) -> SqlResult<Shape> {
        check_depth(depth)?;
        let name = member(object, "type").and_then(Node::as_text);
        let name = name.ok_or_else(|| SqlError::of_extension("unknown GeoJSON type"))?;
        let kind = Kind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(&name));
        let kind = kind.ok_or_else(|| SqlError::of_extension("invalid GeoJson representation"))?;
        let key = if kind == Kind::GeometryCollection { "geometries" } else { "coordinates" };
        let content = member(object, key).filter(|content| !matches!(content.kind, NodeKind::Null));
        let content =
            content.ok_or_else(|| SqlError::of_extension(format!("Unable to find '{key}' in GeoJSON string")))?;
        elements(content, "an array")?;
        self.body(kind, content, depth)
    }

    fn body(&mut self, kind: Kind, content: &Node<'_>, depth: usize) -> SqlResult<Shape> {
        let items = elements(content, "sufficiently nested")?.iter();
        Ok(match kind {
            Kind::Point => Shape::Point(self.position(content)?),
            Kind::LineString => Shape::Line(self.path(content)?),
            Kind::Polygon => {
                let rings = items.map(|ring| self.path(ring)).collect::<SqlResult<Vec<_>>>()?;
                let has_shell = rings.first().is_some_and(|shell| !shell.is_empty());
                Shape::Polygon(rings.into_iter().filter(|ring| has_shell && !ring.is_empty()).collect())
            }
            multi => {
                let read = |item| match multi.member() {
                    Some(kind) => self.body(kind, item, depth + 1),
                    None => self.object(item, depth + 1),
                };
                Shape::Multi(multi, items.map(read).collect::<SqlResult<_>>()?)
            }
        })
    }

    fn path(&mut self, array: &Node<'_>) -> SqlResult<Vec<Coord>> {
        elements(array, "sufficiently nested")?.iter().filter_map(|item| self.position(item).transpose()).collect()
    }

    fn position(&mut self, array: &Node<'_>) -> SqlResult<Option<Coord>> {
        let number = |item: &Node<'_>| {
            let parsed = item.text.trim_matches('"').parse();
            parsed.map_err(|_| SqlError::of_extension("The 'coordinates' in GeoJSON are not numbers"))
        };
        match elements(array, "sufficiently nested")? {
            [] => Ok(None),
            [_] => Err(SqlError::of_extension("Too few ordinates in GeoJSON")),
            [x, y, rest @ ..] => {
                self.has_z |= !rest.is_empty();
                Ok(Some(Coord { z: rest.first().map_or(Ok(0.0), number)?, ..Coord::new(number(x)?, number(y)?) }))
            }
        }
    }
}
