//! GeoJSON (RFC 7946). A feature is a row: its id and its properties are columns, and its geometry is one more.

use std::collections::BTreeSet;

use crate::json_array::Elements;
use crate::reference_system::{self, WGS_84};
use crate::text::Lines;
use crate::{Cell, Error, Origin, Shape, Source, TableColumn, json};

/// The members of a feature that are no columns of their own. Its `bbox` follows from its geometry.
const STRUCTURAL_MEMBERS: [&str; 4] = ["type", "geometry", "properties", "bbox"];

/// What has been found out about the geometries of a file.
#[derive(Clone, Debug)]
pub(crate) struct Features {
    /// The name of the column with the geometry.
    pub column: String,
    srid: u32,
    /// Each type that occurs, and whether it has heights.
    types: BTreeSet<(String, bool)>,
}

impl Features {
    /// The geometry goes to the column `geometry`, or to the table's only spatial column.
    fn new(table: Option<&[TableColumn]>, srid: u32) -> Features {
        let column = match spatial_columns(table)[..] {
            [only] => only.name.clone(),
            _ => "geometry".to_owned(),
        };
        Features { column, srid, types: BTreeSet::new() }
    }

    /// `None` unless the file is a FeatureCollection.
    pub fn of_collection(lines: Lines, table: Option<&[TableColumn]>) -> Result<Option<Features>, Error> {
        let Some(mut elements) = open_collection(lines)? else { return Ok(None) };
        let is_collection = match elements.next_element()? {
            Some((_, first)) => is_feature(&first),
            None => elements.sibling("type") == Some("\"FeatureCollection\""),
        };
        let takes_the_document = table.into_iter().flatten().any(|column| column.name == "features");
        if !is_collection || takes_the_document {
            return Ok(None);
        }
        Ok(Some(Features::new(table, srid_of(elements.sibling("crs"))?)))
    }

    /// Call it at the end of a collection, which may name its reference system after its features.
    pub fn finish(&mut self, collection: &Elements) -> Result<(), Error> {
        srid_of(collection.sibling("crs")).map(|srid| self.srid = srid)
    }

    /// For a feature on each line. That is also JSON Lines, so the file's name or the table must tell.
    pub fn of_sequence(source: &Source, table: Option<&[TableColumn]>) -> Option<Features> {
        let is_meant = if table.is_some() { !spatial_columns(table).is_empty() } else { source.is_named_geojson() };
        is_meant.then(|| Features::new(table, WGS_84))
    }

    /// Replaces the members of a feature by its id, its own members and its properties, and returns its geometry. `None` for any other object.
    pub fn flatten(&mut self, members: &mut Vec<(String, &str)>) -> Option<Cell> {
        let value = |name: &str| members.iter().find(|(key, _)| key == name).map(|(_, value)| *value);
        value("type").filter(|name| *name == "\"Feature\"")?;
        let geometry = value("geometry").filter(|geometry| *geometry != "null");
        let properties = value("properties").and_then(json::members).unwrap_or_default();
        members.retain(|it| !STRUCTURAL_MEMBERS.contains(&it.0.as_str()) && !properties.contains(it));
        for (key, _) in members.iter_mut().filter(|(key, _)| properties.iter().any(|(other, _)| other == key)) {
            key.insert_str(0, "feature_");
        }
        members.extend(properties);
        members.iter_mut().filter(|(key, _)| *key == self.column).for_each(|(key, _)| key.push_str("_property"));
        let Some(geometry) = geometry else { return Some(Cell::default()) };
        self.types.extend(member(geometry, "type").and_then(json::string).map(|name| (name, has_heights(geometry))));
        let prefix = if member(geometry, "crs").is_some() { String::new() } else { format!("SRID={};", self.srid) };
        Some(Cell::new(prefix + geometry, Origin::Quoted))
    }

    /// The narrowest type that takes all the geometries. A column of multi-shapes takes simple ones too.
    pub fn sql_type(&self) -> String {
        const SIMPLE: [&str; 3] = ["Point", "LineString", "Polygon"];
        let heights: BTreeSet<bool> = self.types.iter().map(|(_, has_heights)| *has_heights).collect();
        let names: BTreeSet<&str> = self.types.iter().map(|(name, _)| name.as_str()).collect();
        let simple =
            SIMPLE.into_iter().find(|simple| names.iter().all(|name| name.trim_start_matches("Multi") == *simple));
        let name = match simple.filter(|_| !names.is_empty()) {
            Some(simple) if names.iter().any(|name| *name != simple) => format!("Multi{simple}"),
            simple => simple.unwrap_or("Geometry").to_owned(),
        };
        match heights.len() {
            2 => "geometry".to_owned(),
            _ => format!("geometry({name}{},{})", if heights.contains(&true) { "Z" } else { "" }, self.srid),
        }
    }
}

fn spatial_columns(table: Option<&[TableColumn]>) -> Vec<&TableColumn> {
    table.into_iter().flatten().filter(|column| column.shape == Shape::Spatial && !column.is_generated()).collect()
}

fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    json::members(object)?.into_iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

fn is_feature(text: &str) -> bool {
    member(text, "type") == Some("\"Feature\"")
}

/// Whether a position, which is an array without arrays in it, has more than two numbers.
fn has_heights(geometry: &str) -> bool {
    let positions =
        |text: &str| text.split('[').filter_map(|rest| rest.split_once(']')).any(|(it, _)| it.matches(',').count() > 1);
    match member(geometry, "geometries").and_then(json::elements) {
        Some(members) => members.into_iter().filter_map(|it| member(it, "coordinates")).any(positions),
        None => member(geometry, "coordinates").is_some_and(positions),
    }
}

/// Reads the member `crs` of the specification of 2008.
fn srid_of(crs: Option<&str>) -> Result<u32, Error> {
    let Some(crs) = crs.filter(|crs| *crs != "null") else { return Ok(WGS_84) };
    let name =
        member(crs, "properties").and_then(|properties| json::string(member(properties, "name")?)).unwrap_or_default();
    reference_system::srid(&name).ok_or_else(|| {
        Error::Unreadable(format!("its reference system \"{name}\" is not one of EPSG; convert the file to EPSG:4326"))
    })
}

/// The features of a collection. `None` if the file has no such array.
pub(crate) fn open_collection(lines: Lines) -> Result<Option<Elements>, Error> {
    Elements::of_member(lines, "features")
}

#[cfg(test)]
mod tests {
    use crate::tests::{column, read_with};
    use crate::{Kind, Options, Shape, TableColumn};

    const POINT: &str = r#"{"type": "Point", "coordinates": [1, 2]}"#;

    fn feature(geometry: &str) -> String {
        format!(r#"{{"type": "Feature", "id": 7, "properties": {{"name": "a ] b"}}, "geometry": {geometry}}}"#)
    }

    fn read(head: &str, geometries: &[&str], tail: &str) -> String {
        let features: Vec<String> = geometries.iter().map(|geometry| feature(geometry)).collect();
        let text = format!("\u{feff}{{\r\n{head} \"features\" : [\r\n{}\r\n]{tail}\r\n", features.join(",\r\n"));
        read_with(text.as_bytes(), &Options::default(), None)
    }

    #[test]
    fn a_collection_becomes_rows_with_the_narrowest_type() {
        let rows = format!("id bigint|name text|geometry geometry(Point,4326)\n7|a ] b|SRID=4326;{POINT}");
        assert_eq!(read(r#""type": "FeatureCollection", "bbox": [1, 2, 1, 2],"#, &[POINT], "}"), rows);
        assert_eq!(read("", &[POINT], r#", "type": "FeatureCollection"}"#), rows);
        let multi = r#"{"type": "MultiPoint", "coordinates": [[1, 2]]}"#;
        let high = r#"{"type": "LineString", "coordinates": [[1, 2, 3], [4, 5, 6]]}"#;
        let crs = r#""crs": {"type": "name", "properties": {"name": "urn:ogc:def:crs:EPSG::3857"}}"#;
        for (geometries, ty) in [
            (&[POINT, "null", multi][..], "geometry(MultiPoint,3857)"),
            (&[high], "geometry(LineStringZ,3857)"),
            (&[high, POINT], "geometry"),
        ] {
            let read = read(&format!("{crs},"), geometries, "}");
            assert!(read.contains(&format!("geometry {ty}\n")) && read.contains("SRID=3857;"), "{read}");
        }
        assert!(read("", &[POINT], &format!(", {crs}}}")).contains("geometry(Point,3857)\n7|a ] b|SRID=3857;"));
        assert!(read("", &[POINT], "").contains("is not closed"));
        let url = crs.replace("urn:ogc:def:crs:EPSG::3857", "http://www.opengis.net/def/crs/EPSG/0/25832");
        assert!(read(&format!("{url},"), &[POINT], "}").contains("SRID=25832;"));
    }

    #[test]
    fn a_feature_keeps_its_own_members() {
        let feature = r#"{"type": "Feature", "id": 7, "title": "a", "properties": {"id": 8}, "geometry": null}"#;
        let read = crate::tests::read(format!(r#"{{"size": 1, "features": [{feature}]}}"#));
        assert!(read.starts_with("feature_id bigint|title text|id bigint|") && read.ends_with("7|a|8|NULL"), "{read}");
    }

    #[test]
    fn features_on_lines_go_to_the_spatial_column_of_a_table() {
        let table = [
            column("id", Kind::Integer),
            column("name", Kind::Text),
            TableColumn { shape: Shape::Spatial, ..column("at", Kind::Text) },
        ];
        let read = read_with(format!("\x1e{}\n", feature(POINT)).as_bytes(), &Options::default(), Some(&table));
        assert!(read.ends_with(&format!("|at text\n7|a ] b|SRID=4326;{POINT}")), "{read}");
    }
}
