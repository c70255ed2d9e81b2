//! Functions and operators that extract from json and jsonb.

use std::borrow::Cow;

use sqlstate::{SqlError, SqlResult};
use types::cancel::Progress;
use types::json::{Jsonb, Node, NodeKind, array_index, node_at, parse, parse_structure, text_of, value_at};
use types::{ArrayValue, Datum};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[TEXT_STEPS, STEPS, QUESTIONS];

/// The text of a part, as a value of type json.
fn part(node: Option<&Node<'_>>) -> Option<Datum> {
    node.map(|node| Datum::text(node.text))
}

fn part_text(node: Option<&Node<'_>>) -> Option<String> {
    node.and_then(Node::as_text)
}

fn field<'n, 'a>(node: &'n Node<'a>, key: &str) -> Option<&'n Node<'a>> {
    match &node.kind {
        NodeKind::Object(_) => node_at(node, &[key]),
        _ => None,
    }
}

fn element<'n, 'a>(node: &'n Node<'a>, index: i32) -> Option<&'n Node<'a>> {
    match &node.kind {
        NodeKind::Array(elements) => elements.get(array_index(i64::from(index), elements.len())?),
        _ => None,
    }
}

/// The steps of a path; `None` if one of them is NULL.
pub(super) fn steps(path: &ArrayValue) -> Option<Vec<&str>> {
    path.elements.iter().map(|step| if let Datum::Text(text) = step { Some(&**text) } else { None }).collect()
}

const TEXT_STEPS: Table = &[
    scalar!("json_object_field", |json: &str, key: &str| part(field(&parse(json)?, key))),
    scalar!("json_object_field_text", |json: &str, key: &str| part_text(field(&parse(json)?, key))),
    scalar!("json_array_element", |json: &str, index: i32| part(element(&parse(json)?, index))),
    scalar!("json_array_element_text", |json: &str, index: i32| part_text(element(&parse(json)?, index))),
    scalar!("json_extract_path", |json: &str, path: &ArrayValue| match steps(path) {
        Some(steps) => Ok(part(node_at(&parse(json)?, &steps))),
        None => Ok(None),
    }),
    scalar!("json_extract_path_text", |json: &str, path: &ArrayValue| match steps(path) {
        Some(steps) => Ok(part_text(node_at(&parse(json)?, &steps))),
        None => Ok(None),
    }),
    scalar!("json_typeof", |json: &str| parse_structure(json)?.type_name()),
    scalar!("json_array_length", |json: &str| match parse_structure(json)?.kind {
        NodeKind::Array(elements) => Ok(elements.len() as i32),
        NodeKind::Object(_) => Err(SqlError::invalid_parameter("cannot get array length of a non-array")),
        _ => Err(SqlError::invalid_parameter("cannot get array length of a scalar")),
    }),
];

const STEPS: Table = &[
    scalar!("jsonb_object_field", |json: &Jsonb, key: &str| json.get(key).map(Cow::into_owned)),
    scalar!("jsonb_object_field_text", |json: &Jsonb, key: &str| text_of(json.get(key).as_deref())),
    scalar!("jsonb_array_element", |json: &Jsonb, index: i64| json.element(index).map(Cow::into_owned)),
    scalar!("jsonb_array_element_text", |json: &Jsonb, index: i64| text_of(json.element(index).as_deref())),
    scalar!("jsonb_extract_path", |json: &Jsonb, path: &ArrayValue| {
        steps(path).and_then(|steps| value_at(json, &steps))
    }),
    scalar!("jsonb_extract_path_text", |json: &Jsonb, path: &ArrayValue| {
        text_of(steps(path).and_then(|steps| value_at(json, &steps)).as_ref())
    }),
    scalar!("jsonb_typeof", |json: &Jsonb| json.type_name()),
    scalar!("jsonb_array_length", |json: &Jsonb| match json {
        Jsonb::Array(elements) => Ok(elements.len() as i32),
        Jsonb::Object(_) => Err(SqlError::invalid_parameter("cannot get array length of a non-array")),
        _ => Err(SqlError::invalid_parameter("cannot get array length of a scalar")),
    }),
];

/// A key of an object, a string of an array, or the string itself.
fn exists(json: &Jsonb, key: &str) -> bool {
    match json {
        Jsonb::Object(_) => json.get(key).is_some(),
        Jsonb::Array(elements) => {
            interrupt::advance(elements.len());
            elements.iter().any(|e| matches!(e, Jsonb::String(text) if **text == *key))
        }
        Jsonb::String(text) => **text == *key,
        _ => false,
    }
}

/// Whether one of the keys exists, or with `wanted` false, whether one does not. NULLs are ignored.
fn any_key(call: &Call<'_>, json: &Jsonb, keys: &ArrayValue, wanted: bool) -> SqlResult<bool> {
    let mut progress = Progress::new(call.ctx);
    for key in &keys.elements {
        if matches!(key, Datum::Text(key) if exists(json, key) == wanted) {
            return Ok(true);
        }
        progress.advance(if let Jsonb::Array(elements) = json { elements.len() } else { 1 })?;
    }
    Ok(false)
}

fn contains(call: &Call<'_>, a: &Jsonb, b: &Jsonb) -> SqlResult<bool> {
    match (a, b) {
        // At the top level only, an array contains each of its scalars.
        (Jsonb::Array(have), scalar) if !matches!(scalar, Jsonb::Object(_) | Jsonb::Array(_)) => {
            Ok(have.contains(scalar))
        }
        _ => contains_value(a, b, &mut Progress::new(call.ctx)),
    }
}

/// Each part of `b` is found in `a`, at the same level of the structure.
fn contains_value(a: &Jsonb, b: &Jsonb, progress: &mut Progress<'_>) -> SqlResult<bool> {
    progress.advance(1)?;
    match (a, b) {
        (Jsonb::Object(_), Jsonb::Object(wanted)) => {
            for (key, value) in wanted {
                if !a.get(key).map_or(Ok(false), |have| contains_value(&have, value, progress))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Jsonb::Array(have), Jsonb::Array(wanted)) => {
            for value in wanted {
                let mut results = have.iter().map(|element| contains_value(element, value, progress));
                if !results.find(|result| *result != Ok(false)).unwrap_or(Ok(false))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        _ => Ok(a == b),
    }
}

const QUESTIONS: Table = &[
    scalar!("jsonb_exists", |json: &Jsonb, key: &str| exists(json, key)),
    scalar!("jsonb_exists_any", |call; json: &Jsonb, keys: &ArrayValue| any_key(call, json, keys, true)),
    scalar!("jsonb_exists_all", |call; json: &Jsonb, keys: &ArrayValue| !any_key(call, json, keys, false)?),
    scalar!("jsonb_contains", |call; a: &Jsonb, b: &Jsonb| contains(call, a, b)),
    scalar!("jsonb_contained", |call; a: &Jsonb, b: &Jsonb| contains(call, b, a)),
];

/// The elements of a document that must be an array.
pub(crate) fn elements_of<'n, 'a>(node: &'n Node<'a>, name: &str) -> SqlResult<&'n [Node<'a>]> {
    match &node.kind {
        NodeKind::Array(elements) => Ok(elements),
        NodeKind::Object(_) => Err(SqlError::invalid_parameter(format!("cannot call {name} on a non-array"))),
        _ => Err(SqlError::invalid_parameter(format!("cannot call {name} on a scalar"))),
    }
}
