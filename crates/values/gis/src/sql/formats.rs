//! Reads and writes geometries in text and binary formats.

use sqlstate::SqlError;
use types::modules::postgis::{
    Axes, Box2d, DEFAULT_DIGITS, Geography, Geometry, Kind, Shape, WGS_84, geojson, normal_srid, wkb, wkt,
};
use types::{Jsonb, RecordValue};

use super::signature::{Geom, Spatial, Table, refuse, scalar};
use crate::formats::geojson::{Feature, WITH_SHORT_CRS, text as geojson_text};
use crate::formats::{compact, geohash, tile_geometry};

/// A reader that returns NULL for another kind of shape, from text and from bytes.
macro_rules! reader_of {
    (text $kind:ident, $($name:literal)|+) => {
        scalar!($($name)|+, |text: &str, srid: Option<i32>| of_kind(with_srid(wkt::read(text)?, srid), Kind::$kind))
    };
    (bytes $kind:ident, $($name:literal)|+) => {
        scalar!($($name)|+, |bytes: &[u8], srid: Option<i32>| of_kind(with_srid(wkb::read_checked(bytes)?, srid), Kind::$kind))
    };
}

pub const FUNCTIONS: Table = &[
    scalar!("geometry" | "st_geomfromewkt" | "geomfromewkt", |text: &str| Geometry::parse(text)),
    scalar!("st_geomfromtext" | "st_geometryfromtext" | "st_wkttosql", |text: &str, srid: Option<i32>| with_srid(
        wkt::read(text)?,
        srid
    )),
    scalar!(
        "geometry" | "st_geomfromwkb" | "st_geomfromewkb" | "geomfromewkb" | "st_wkbtosql",
        |bytes: &[u8], srid: Option<i32>| { with_srid(wkb::read_checked(bytes)?, srid) }
    ),
    reader_of!(text Point, "st_pointfromtext"),
    reader_of!(text LineString, "st_linefromtext"),
    reader_of!(text Polygon, "st_polygonfromtext" | "st_polyfromtext"),
    reader_of!(text MultiPoint, "st_multipointfromtext" | "st_mpointfromtext"),
    reader_of!(text MultiLineString, "st_multilinestringfromtext" | "st_mlinefromtext"),
    reader_of!(text MultiPolygon, "st_multipolygonfromtext" | "st_mpolyfromtext"),
    reader_of!(text GeometryCollection, "st_geomcollfromtext"),
    reader_of!(bytes Point, "st_pointfromwkb"),
    reader_of!(bytes LineString, "st_linestringfromwkb" | "st_linefromwkb"),
    reader_of!(bytes Polygon, "st_polygonfromwkb" | "st_polyfromwkb"),
    scalar!("st_geomfromgeojson", |text: &str| geojson::read(text, WGS_84)),
    scalar!("st_geomfromgeojson", |document: &Jsonb| geojson::read(&document.to_string(), WGS_84)),
    scalar!("st_geogfromtext" | "st_geographyfromtext", |call; text: &str| Geography::of(wkt::read(text)?, call.ctx)),
    scalar!("geography" | "st_geogfromwkb", |call; bytes: &[u8]| Geography::of(wkb::read(bytes)?, call.ctx)),
    scalar!("st_astext", |it: Spatial, digits: Option<i32>| as_text(&it, false, digits)),
    scalar!("st_asewkt", |it: Spatial, digits: Option<i32>| as_text(&it, true, digits)),
    scalar!("st_asbinary", |it: Spatial, order: Option<&str>| as_binary(&it, false, order)),
    scalar!("bytea" | "st_asewkb", |it: Spatial, order: Option<&str>| as_binary(&it, true, order)),
    scalar!("text" | "st_ashexewkb", |it: Geom, order: Option<&str>| {
        let mut text = String::new();
        wkb::write_hex(&mut text, &as_binary(&it, true, order)).map(|()| text)
    }),
    scalar!("st_asgeojson", |it: Spatial, digits: Option<i32>, options: Option<i32>| {
        geojson_text(&it, digits.unwrap_or(9), options.unwrap_or(0))
    }),
    scalar!("st_asgeojson", |call; row: &RecordValue, geometry_column: &str, digits: i32, is_pretty: bool, id_column: &str| {
        Feature { geometry_column, id_column, digits, is_pretty }.text(row, call.arg_type(0), call.ctx)
    }),
    scalar!("json", |it: Geom| geojson_text(&it, DEFAULT_DIGITS, WITH_SHORT_CRS)),
    scalar!("jsonb", |it: Geom| Jsonb::parse(&geojson_text(&it, DEFAULT_DIGITS, WITH_SHORT_CRS)?)),
    scalar!("st_astwkb", |it: Geom,
                          xy: Option<i32>,
                          z: Option<i32>,
                          m: Option<i32>,
                          has_sizes: Option<bool>,
                          has_boxes: Option<bool>| {
        match has_sizes == Some(true) || has_boxes == Some(true) {
            true => Err(SqlError::not_supported("TWKB with sizes or boxes")),
            false => compact::tiny_wkb(&it, [xy, z, m].map(Option::unwrap_or_default)),
        }
    }),
    scalar!("st_asencodedpolyline", |it: Geom, digits: i32| match it.shape().kind() {
        _ if it.srid != WGS_84 => refuse("Only SRID 4326 is supported."),
        Kind::LineString | Kind::MultiPoint => Ok(compact::polyline(it.shape().coords(), digits)),
        other => refuse(format!("lwgeom_to_encoded_polyline: '{}' geometry type not supported", other.name())),
    }),
    scalar!("st_linefromencodedpolyline", |text: &str, digits: i32| Geometry::new(
        Shape::Line(compact::read_polyline(text, digits)?),
        WGS_84,
        Axes::XY
    )),
    scalar!("st_geohash", |it: Spatial, length: i32| {
        it.bounds().map(|bounds| geohash::encode(bounds, usize::try_from(length).ok().filter(|length| *length > 0)))
    }),
    scalar!("st_asmvtgeom", |it: Geom,
                             tile: Option<&Box2d>,
                             extent: Option<i32>,
                             margin: Option<i32>,
                             clips: Option<bool>| {
        let tile = tile.ok_or_else(|| SqlError::of_extension("ST_AsMVTGeom: Geometric bounds cannot be null"))?;
        let margin = clips.unwrap_or(true).then(|| margin.unwrap_or(256));
        tile_geometry::to_tile(&it, tile.0, extent.unwrap_or(4096), margin)
    }),
];

fn with_srid(mut geometry: Geometry, srid: Option<i32>) -> Geometry {
    geometry.srid = srid.map_or(geometry.srid, normal_srid);
    geometry
}

fn of_kind(geometry: Geometry, kind: Kind) -> Option<Geometry> {
    (geometry.shape().kind() == kind).then_some(geometry)
}

fn as_text(geometry: &Geometry, is_extended: bool, digits: Option<i32>) -> String {
    wkt::Format { is_extended, digits: digits.unwrap_or(DEFAULT_DIGITS) }.text(geometry)
}

fn as_binary(geometry: &Geometry, is_extended: bool, order: Option<&str>) -> Vec<u8> {
    wkb::Format { is_extended, is_big_endian: order.is_some_and(|order| order.eq_ignore_ascii_case("XDR")) }
        .bytes(geometry)
}
