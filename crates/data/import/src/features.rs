//! GeoJSON (RFC 7946). A feature is a row: its id and its properties are columns, and its geometry is one more.

use std::collections::BTreeSet;

use crate::json_array::{Elements, next_token};
use crate::source::Lines;
use crate::{Cell, Error, Origin, Shape, Source, TableColumn, json};

const WGS_84: u32 = 4326;

/// What has been found out about the geometries of a file.
#[derive(Clone, Debug)]
pub(crate) struct Features {
    /// The name of the column with the geometry.
    pub column: String,
    pub srid: u32,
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
        let Some((head, mut elements)) = open_collection(lines)? else { return Ok(None) };
        let is_collection = match elements.next_element()? {
            Some((_, first)) => is_feature(&first),
            None => head.contains("\"FeatureCollection\""),
        };
        let takes_the_document = table.into_iter().flatten().any(|column| column.name == "features");
        if !is_collection || takes_the_document {
            return Ok(None);
        }
        let head = format!("{head}null}}");
        Ok(Some(Features::new(table, member(&head, "crs").map_or(Ok(WGS_84), srid_of)?)))
    }

    /// For a feature on each line. That is also JSON Lines, so the file's name or the table must tell.
    pub fn of_sequence(source: &Source, table: Option<&[TableColumn]>) -> Option<Features> {
        let is_meant = if table.is_some() { !spatial_columns(table).is_empty() } else { source.is_named_geojson() };
        is_meant.then(|| Features::new(table, WGS_84))
    }

    /// Replaces the members of a feature by its id and its properties, and returns its geometry. `None` for any other object.
    pub fn flatten(&mut self, members: &mut Vec<(String, &str)>) -> Option<Cell> {
        let value = |name: &str| members.iter().find(|(key, _)| key == name).map(|(_, value)| *value);
        value("type").filter(|name| *name == "\"Feature\"")?;
        let (id, geometry) = (value("id"), value("geometry").filter(|geometry| *geometry != "null"));
        *members = value("properties").and_then(json::members).unwrap_or_default();
        if let Some(id) = id.filter(|_| members.iter().all(|(key, _)| key != "id")) {
            members.insert(0, ("id".to_owned(), id));
        }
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
    table.into_iter().flatten().filter(|column| column.shape == Shape::Spatial && !column.is_generated).collect()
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
fn srid_of(crs: &str) -> Result<u32, Error> {
    let name =
        member(crs, "properties").and_then(|properties| json::string(member(properties, "name")?)).unwrap_or_default();
    match name.rsplit(':').next().unwrap_or_default() {
        code if code == "CRS84" || crs == "null" => Ok(WGS_84),
        code => code.parse().ok().filter(|_| name.to_ascii_uppercase().contains("EPSG:")).ok_or_else(|| {
            Error::Unreadable(format!(
                "its reference system \"{name}\" is not one of EPSG; convert the file to EPSG:4326"
            ))
        }),
    }
}

/// The text of a file's object up to the value of its member `features`, and the elements of that. `None` if it has no such array.
pub(crate) fn open_collection(mut lines: Lines) -> Result<Option<(String, Elements)>, Error> {
    const HEAD_BYTES_MAX: usize = 1 << 16;
    let (mut head, mut depth) = (String::new(), 0);
    let (mut is_in_string, mut is_escaped) = (false, false);
    while let Some(letter) = if is_in_string { lines.next_char()? } else { next_token(&mut lines)? } {
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' if is_in_string => is_escaped = true,
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            '[' if depth == 1 && head.ends_with("\"features\":") => {
                return Ok(Some((head, Elements::within_object(lines))));
            }
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            _ => {}
        }
        head.push(letter);
        if depth == 0 || !head.starts_with('{') || head.len() > HEAD_BYTES_MAX {
            break;
        }
    }
    Ok(None)
}

/// Reads what follows the features, and returns the reference system if it is named there.
pub(crate) fn read_tail(lines: &mut Lines) -> Result<Option<u32>, Error> {
    let mut object = "{\"features\":null".to_owned();
    while let Some(letter) = lines.next_char()?.filter(|_| object.len() < crate::source::RECORD_BYTES_MAX) {
        object.push(letter);
    }
    json::validate(&object)
        .map_err(|_| Error::Unreadable("the FeatureCollection is not closed, or other text follows it".to_owned()))?;
    member(object.trim_end(), "crs").map(srid_of).transpose()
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
