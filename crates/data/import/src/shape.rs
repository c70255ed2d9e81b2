//! The inverse of `to_json`: turns a JSON value into PostgreSQL's text form of a type, spelled as the server spells it.

use crate::json;

/// PostgreSQL's limit for an array.
const DIMENSIONS_MAX: usize = 6;

/// The structure of a type. A domain has that of its base type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Shape {
    #[default]
    Scalar,
    Boolean,
    Timestamp,
    Bytes,
    Json,
    Hstore,
    /// The type `box`, a scalar whose arrays separate their elements with semicolons.
    Box,
    /// `geometry` and `geography`, which also read GeoJSON. Their arrays separate their elements with colons.
    Spatial,
    Array(Box<Shape>),
    Composite(Vec<(String, Shape)>),
}

impl Shape {
    /// True if the JSON form of a value may be an array or an object.
    pub fn is_nested(&self) -> bool {
        match self {
            Shape::Scalar | Shape::Boolean | Shape::Timestamp | Shape::Bytes | Shape::Box => false,
            Shape::Json | Shape::Hstore | Shape::Spatial | Shape::Array(_) | Shape::Composite(_) => true,
        }
    }

    /// True for a composite type, and for an array of one.
    pub(crate) fn has_fields(&self) -> bool {
        match self {
            Shape::Array(element) => element.has_fields(),
            shape => matches!(shape, Shape::Composite(_)),
        }
    }

    /// `value` is valid JSON. A string is taken for the text form itself. `None` if the value has another structure.
    pub(crate) fn text_of(&self, value: &str) -> Option<String> {
        match self {
            Shape::Json => Some(value.to_owned()),
            Shape::Timestamp => json::string(value).map(timestamp),
            _ if value.starts_with('"') => json::string(value),
            Shape::Boolean if matches!(value, "true" | "false") => Some(value[..1].to_owned()),
            Shape::Scalar | Shape::Boolean | Shape::Bytes | Shape::Box | Shape::Spatial => Some(value.to_owned()),
            Shape::Hstore => hstore(value),
            Shape::Array(element) => array(element, value, 1),
            Shape::Composite(fields) => composite(fields, value),
        }
    }
}

/// `2025-02-17T10:00:00+01:00` becomes `2025-02-17 10:00:00+01`.
fn timestamp(text: String) -> String {
    let Some((date, time)) = text.split_once('T').filter(|(date, _)| !date.contains(char::is_alphabetic)) else {
        return text;
    };
    let has_whole_hours = matches!(time.as_bytes(), [.., b'+' | b'-', _, _, b':', b'0', b'0']);
    match time.starts_with(|letter: char| letter.is_ascii_digit()) {
        true => format!("{date} {}", if has_whole_hours { &time[..time.len() - ":00".len()] } else { time }),
        false => text,
    }
}

fn array(shape: &Shape, value: &str, dimension: usize) -> Option<String> {
    let element = |element: &str| match element {
        "null" => Some("NULL".to_owned()),
        _ if element.starts_with('[') && !matches!(shape, Shape::Json | Shape::Array(_)) => {
            (dimension < DIMENSIONS_MAX).then(|| array(shape, element, dimension + 1))?
        }
        _ => shape.text_of(element).map(|text| {
            if needs_quotes(&text, ['{', '}']) || text.eq_ignore_ascii_case("null") { quoted(&text) } else { text }
        }),
    };
    let elements: Vec<String> = json::elements(value)?.into_iter().map(element).collect::<Option<_>>()?;
    let delimiter = match shape {
        Shape::Box => ";",
        Shape::Spatial => ":",
        _ => ",",
    };
    Some(format!("{{{}}}", elements.join(delimiter)))
}

/// A field without a key is NULL. A key without a field is an error.
fn composite(fields: &[(String, Shape)], value: &str) -> Option<String> {
    let mut texts = vec![String::new(); fields.len()];
    for (key, value) in json::members(value)?.into_iter().filter(|(_, value)| *value != "null") {
        let position = fields.iter().position(|(name, _)| *name == key)?;
        let text = fields[position].1.text_of(value)?;
        texts[position] = match needs_quotes(&text, ['(', ')']) {
            true => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\"")),
            false => text,
        };
    }
    Some(format!("({})", texts.join(",")))
}

fn hstore(value: &str) -> Option<String> {
    let pair = |(key, value): (String, &str)| {
        let value = if value == "null" { "NULL".to_owned() } else { quoted(&Shape::Scalar.text_of(value)?) };
        Some(format!("{}=>{value}", quoted(&key)))
    };
    Some(json::members(value)?.into_iter().map(pair).collect::<Option<Vec<_>>>()?.join(", "))
}

fn needs_quotes(text: &str, brackets: [char; 2]) -> bool {
    text.is_empty() || text.contains(brackets) || text.contains(|it| matches!(it, '"' | '\\' | ',' | ' ' | '\t'..='\r'))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
