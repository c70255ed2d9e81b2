//! JSON Lines: one object on each line, whose keys are the columns.
//!
//! JSON cannot express every value: the document `null` looks like NULL, and an array has no bounds. An exported row with
//! such a value gets one more key, which pairs the JSON value with PostgreSQL's text form:
//!
//! ```text
//! {"id":1,"slots":[7,8],"cairn.exact":{"slots":[[7,8],"[0:1]={7,8}"]}}
//! ```
//!
//! The text form counts only while the column still has that JSON value, so the file can be edited.

use std::collections::BTreeMap;

use crate::features::Features;
use crate::text::Lines;
use crate::{Cell, Error, Origin, Record, Shape, json};

const EXACT_KEY: &str = "cairn.exact";

/// PostgreSQL's limit on the columns of a table.
const KEYS_MAX: usize = 1600;

/// The keys that were seen so far, each with the position of its cell.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    positions: BTreeMap<String, usize>,
    /// If the objects are the features of GeoJSON.
    pub features: Option<Features>,
}

impl Keys {
    pub fn new(features: Option<Features>) -> Keys {
        Keys { positions: BTreeMap::new(), features }
    }

    /// The type of a new column, if it holds the geometries of features.
    pub fn spatial_type(&self, position: usize) -> Option<String> {
        self.features.as_ref().filter(|it| self.positions.get(&it.column) == Some(&position)).map(Features::sql_type)
    }

    pub fn in_order(&self) -> Vec<String> {
        let by_position: BTreeMap<usize, &String> =
            self.positions.iter().map(|(key, position)| (*position, key)).collect();
        by_position.into_values().cloned().collect()
    }

    pub fn record(&mut self, line: u64, raw: String) -> Result<Record, Error> {
        let mut cells = Vec::new();
        let problem = self.split(&raw, &mut cells).is_none().then(|| match json::validate(&raw) {
            Ok(()) if raw.starts_with('{') => "it has a string that is not valid Unicode".to_owned(),
            Ok(()) => "it is not a JSON object".to_owned(),
            Err(error) => format!("it is not a complete JSON object (at character {})", error.column()),
        });
        if self.positions.len() > KEYS_MAX {
            return Err(Error::Unreadable(format!("its objects have more than {KEYS_MAX} different keys")));
        }
        Ok(Record { line, raw, cells, problem })
    }

    fn split(&mut self, object: &str, cells: &mut Vec<Cell>) -> Option<()> {
        let mut members = json::members(object)?;
        let mut exact = take_exact(&mut members).unwrap_or_default();
        let geometry = self.features.as_mut().and_then(|it| Some((it.flatten(&mut members)?, it.column.clone())));
        let mut put = |key: String, cell: Cell| {
            let next = self.positions.len();
            let position = *self.positions.entry(key).or_insert(next);
            cells.resize(self.positions.len(), Cell::new(String::new(), Origin::Absent));
            // Parsers disagree on which value of a repeated key counts.
            let earlier = std::mem::replace(&mut cells[position], cell);
            if earlier.problem.is_some() || earlier.origin != Origin::Absent && earlier != cells[position] {
                cells[position].problem = Some("the object repeats its key with another value".to_owned());
            }
        };
        for (key, value) in members {
            let exact = exact.remove(&key).filter(|(written, _)| json::are_equal(written, value)).map(|(_, text)| text);
            let cell = cell_of(value).or_else(|| exact.is_some().then(|| Cell::new(value.to_owned(), Origin::Json)))?;
            put(key, Cell { exact, ..cell });
        }
        geometry.into_iter().for_each(|(cell, column)| put(column, cell));
        Some(())
    }
}

/// Removes the member [`EXACT_KEY`], and returns its pairs by column.
fn take_exact<'a>(members: &mut Vec<(String, &'a str)>) -> Option<BTreeMap<String, (&'a str, String)>> {
    let position = members.iter().rposition(|(key, _)| key == EXACT_KEY)?;
    let mut pairs = BTreeMap::new();
    for (column, pair) in json::members(members[position].1)? {
        let [value, text] = json::elements(pair)?[..] else { return None };
        pairs.insert(column, (value, json::string(text)?));
    }
    members.remove(position);
    Some(pairs)
}

fn cell_of(value: &str) -> Option<Cell> {
    Some(match value {
        "null" => Cell::default(),
        _ if value.starts_with('"') => Cell::new(json::string(value)?, Origin::JsonString),
        _ => Cell::new(value.to_owned(), Origin::Json),
    })
}

/// The text form of a cell of JSON, for a column of a nested type.
pub(crate) fn nested_text(cell: &Cell, shape: &Shape) -> Option<String> {
    match cell.origin {
        Origin::JsonString => shape.text_of(&json::quoted(&cell.text)),
        Origin::Json => shape.text_of(&cell.text),
        Origin::Unquoted | Origin::Quoted | Origin::Typed | Origin::Absent => None,
    }
}

/// The line of an exported row. `object` is its `row_to_json`, and `columns` has the text forms of its values.
pub fn json_line<'a>(object: &str, columns: impl ExactSizeIterator<Item = (&'a Shape, Option<&'a str>)>) -> String {
    // A value of type json keeps the line breaks between its tokens.
    let object = object.replace(['\r', '\n'], " ");
    let members = (columns.len() > 0).then(|| json::members(&object)).flatten().unwrap_or_default();
    let mut pairs = Vec::new();
    for ((key, value), (shape, text)) in members.into_iter().zip(columns) {
        if let Some(text) = text.filter(|_| shape.is_nested())
            && cell_of(value).and_then(|cell| nested_text(&cell, shape)).as_deref() != Some(text)
        {
            pairs.push(format!("{}:[{value},{}]", json::quoted(&key), json::quoted(text)));
        }
    }
    match object.strip_suffix('}').filter(|_| !pairs.is_empty()) {
        Some(open) => format!("{open},\"{EXACT_KEY}\":{{{}}}}}\n", pairs.join(",")),
        None => object + "\n",
    }
}

/// A sequence of JSON texts (RFC 7464) begins each with a record separator.
pub(crate) fn trimmed(line: &str) -> &str {
    line.trim().trim_start_matches('\x1e')
}

/// True for a comment, and for the code fence of Markdown.
pub(crate) fn is_comment(line: &str) -> bool {
    ["#", "//", "--", "```"].iter().any(|mark| line.starts_with(mark))
}

/// True if an object begins the file, or stands below a few other lines of which none `is_header`.
pub(crate) fn is_json_lines(mut lines: Lines, is_header: impl Fn(&str) -> bool) -> Result<bool, Error> {
    const TITLES_MAX: usize = 20;
    let mut titles = 0;
    while let Some(line) = lines.next()?.map(trimmed).filter(|_| titles <= TITLES_MAX) {
        if titles == 0 && (matches!(line, "{" | "[") || begins_array(line) && !is_header(line)) {
            return Err(not_rows("rows"));
        } else if titles == 0 && line.starts_with('{') || json::members(line).is_some_and(|it| !it.is_empty()) {
            return Ok(true);
        } else if !line.is_empty() && is_header(line) {
            break;
        }
        titles += usize::from(!line.is_empty() && !is_comment(line));
    }
    Ok(false)
}

/// Fails for a file that is one object around an array of rows, as APIs return them, unless that array `is_column`.
pub(crate) fn check_not_wrapped(mut lines: Lines, is_column: impl Fn(&str) -> bool) -> Result<(), Error> {
    let mut next = || loop {
        match lines.next()?.map(trimmed) {
            Some("") => {}
            line => return Ok::<_, Error>(line.map(str::to_owned)),
        }
    };
    let (Some(object), None) = (next()?, next()?) else { return Ok(()) };
    let has_rows = |value: &str| value.strip_prefix('[').is_some_and(|it| it.trim_start().starts_with(['{', '[']));
    let members = json::members(&object).unwrap_or_default();
    members.iter().find(|(key, value)| has_rows(value) && !is_column(key)).map_or(Ok(()), |(key, _)| Err(not_rows(key)))
}

fn not_rows(key: &str) -> Error {
    Error::Unreadable(format!(
        "it is one JSON document, but no array of objects and no FeatureCollection; extract its rows, as `jq '.{key}'` does"
    ))
}

/// True for a JSON array, and for the first line of one.
fn begins_array(line: &str) -> bool {
    line.starts_with('[') && json::validate(line).err().is_none_or(|error| error.is_eof())
}
