//! Functions that modify jsonb: concatenation, and setting, inserting and deleting at a path.
//!
//! Most change a document in place, and leave it as it was if they fail. SQL calls them on a copy, which shares its parts.

use sqlstate::{SqlError, SqlResult};
use types::json::{Jsonb, Members, Node, NodeKind, array_index, escape_into, parse, write_pretty};
use types::{ArrayValue, Datum};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("jsonb_concat", |a: &Jsonb, b: &Jsonb| changed(a, |a| concatenate(a, b))),
    scalar!("jsonb_delete", |json: &Jsonb, key: &str| changed(json, |json| delete_key(json, key))),
    scalar!("jsonb_delete_array", |json: &Jsonb, keys: &ArrayValue| {
        one_dimension(keys)?;
        let mut keys: Vec<&str> = keys
            .elements
            .iter()
            .filter_map(|key| if let Datum::Text(key) = key { Some(&**key) } else { None })
            .collect();
        keys.sort_unstable();
        delete_keys(json, &keys)
    }),
    scalar!("jsonb_delete_idx", |json: &Jsonb, index: i32| match json {
        Jsonb::Array(elements) => {
            let mut elements = elements.clone();
            if let Some(at) = array_index(i64::from(index), elements.len()) {
                elements.remove(at);
            }
            Ok(Jsonb::Array(elements))
        }
        Jsonb::Object(_) => Err(SqlError::invalid_parameter("cannot delete from object using integer index")),
        _ => Err(SqlError::invalid_parameter("cannot delete from scalar")),
    }),
    scalar!("jsonb_delete_path", |json: &Jsonb, path: &ArrayValue| changed(json, |json| delete_path(json, path))),
    scalar!("jsonb_set", |json: &Jsonb, path: &ArrayValue, new: &Jsonb, create: bool| {
        changed(json, |json| set(json, path, new, create))
    }),
    scalar!("jsonb_insert", |json: &Jsonb, path: &ArrayValue, new: &Jsonb, after: bool| {
        changed(json, |json| insert(json, path, new, after))
    }),
    scalar!("jsonb_set_lax", |json: Option<&Jsonb>,
                              path: Option<&ArrayValue>,
                              new: Option<&Jsonb>,
                              create: Option<bool>,
                              treatment: Option<&str>| {
        let (Some(json), Some(path), Some(create)) = (json, path, create) else { return Ok(Datum::Null) };
        let invalid = || {
            SqlError::invalid_parameter(
                "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \"raise_exception\"",
            )
        };
        match (new, treatment.ok_or_else(invalid)?) {
            (Some(new), _) => changed(json, |json| set(json, path, new, create)),
            (None, "raise_exception") => Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "JSON value must not be null",
            )
            .with_detail("Exception was raised because null_value_treatment is \"raise_exception\".")
            .with_hint(
                "To avoid, either change the null_value_treatment argument or ensure that an SQL NULL is not passed.",
            )),
            (None, "use_json_null") => changed(json, |json| set(json, path, &Jsonb::Null, create)),
            (None, "delete_key") => changed(json, |json| delete_path(json, path)),
            (None, "return_target") => Ok(json.clone()),
            (None, _) => Err(invalid()),
        }
    }),
    scalar!("jsonb_strip_nulls", |json: &Jsonb| strip(json, false)),
    scalar!("jsonb_strip_all_nulls", |json: &Jsonb, in_arrays: bool| strip(json, in_arrays)),
    scalar!("json_strip_nulls", |json: &str| stripped_text(json, false)),
    scalar!("json_strip_all_nulls", |json: &str, in_arrays: bool| stripped_text(json, in_arrays)),
    scalar!("jsonb_pretty", |json: &Jsonb| {
        let mut out = String::new();
        // Writing to a string cannot fail.
        let _ = write_pretty(&mut out, json, 0);
        out
    }),
]];

fn changed(json: &Jsonb, change: impl FnOnce(&mut Jsonb) -> SqlResult<()>) -> SqlResult<Jsonb> {
    let mut copy = json.clone();
    change(&mut copy)?;
    Ok(copy)
}

fn no_scalar(json: &Jsonb, message: &str) -> SqlResult<()> {
    if matches!(json, Jsonb::Object(_) | Jsonb::Array(_)) { Ok(()) } else { Err(SqlError::invalid_parameter(message)) }
}

fn one_dimension(array: &ArrayValue) -> SqlResult<()> {
    if array.dimensions.len() > 1 {
        Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"))
    } else {
        Ok(())
    }
}

fn is_empty(json: &Jsonb) -> bool {
    matches!(json, Jsonb::Array(elements) if elements.is_empty())
        || matches!(json, Jsonb::Object(pairs) if pairs.is_empty())
}

/// Two objects are merged. Any other operands are concatenated into an array.
pub(crate) fn concatenate(a: &mut Jsonb, b: &Jsonb) -> SqlResult<()> {
    /// An insertion moves the later pairs, so more pairs than this are merged into a new object.
    const INSERTIONS_MAX: usize = 16;
    let list = |json: &Jsonb| match json {
        Jsonb::Array(elements) => elements.to_vec(),
        other => vec![other.clone()],
    };
    match (a, b) {
        (Jsonb::Object(pairs), Jsonb::Object(new)) if new.len() <= INSERTIONS_MAX => {
            // Copying is a checkpoint, so it precedes the first change.
            let new = new.to_vec();
            for (key, value) in new {
                match pairs.search(&key) {
                    Ok(at) => pairs.update(at, |old| *old = value),
                    Err(at) => pairs.insert(at, [(key, value)]),
                }
            }
        }
        (Jsonb::Array(elements), _) => elements.insert(elements.len(), list(b)),
        (a, _) => {
            *a = match (&*a, b) {
                (Jsonb::Object(old), Jsonb::Object(new)) => Jsonb::object(old.iter().chain(new).cloned().collect()),
                (old, _) => Jsonb::Array(list(old).into_iter().chain(list(b)).collect()).within_depth_limit(0)?,
            }
        }
    }
    Ok(())
}

pub(crate) fn delete_key(json: &mut Jsonb, key: &str) -> SqlResult<()> {
    match json {
        Jsonb::Object(pairs) => {
            if let Ok(at) = pairs.search(key) {
                pairs.remove(at);
            }
        }
        other => *other = delete_keys(other, &[key])?,
    }
    Ok(())
}

/// `keys` is sorted.
fn delete_keys(json: &Jsonb, keys: &[&str]) -> SqlResult<Jsonb> {
    Ok(match json {
        Jsonb::Object(pairs) => {
            Jsonb::Object(pairs.iter().filter(|(key, _)| keys.binary_search(&&**key).is_err()).cloned().collect())
        }
        Jsonb::Array(elements) => {
            let kept = |e: &&Jsonb| !matches!(e, Jsonb::String(text) if keys.binary_search(&&**text).is_ok());
            Jsonb::Array(elements.iter().filter(kept).cloned().collect())
        }
        _ => return Err(SqlError::invalid_parameter("cannot delete from scalar")),
    })
}

pub(crate) fn delete_path(json: &mut Jsonb, path: &ArrayValue) -> SqlResult<()> {
    one_dimension(path)?;
    no_scalar(json, "cannot delete path in scalar")?;
    if is_empty(json) { Ok(()) } else { change_at(json, &path.elements, 1, &Change::Delete) }
}

pub(crate) fn set(json: &mut Jsonb, path: &ArrayValue, new: &Jsonb, create: bool) -> SqlResult<()> {
    one_dimension(path)?;
    no_scalar(json, "cannot set path in scalar")?;
    // Without `create_if_missing`, an empty document stays unchanged.
    if is_empty(json) && !create {
        return Ok(());
    }
    change_at(json, &path.elements, 1, &Change::Set { new, create })
}

pub(crate) fn insert(json: &mut Jsonb, path: &ArrayValue, new: &Jsonb, after: bool) -> SqlResult<()> {
    one_dimension(path)?;
    no_scalar(json, "cannot set path in scalar")?;
    change_at(json, &path.elements, 1, &Change::Insert { new, after })
}

/// The change to apply at the end of a path.
enum Change<'a> {
    Set { new: &'a Jsonb, create: bool },
    Insert { new: &'a Jsonb, after: bool },
    Delete,
}

/// A path that does not exist changes nothing.
fn change_at(json: &mut Jsonb, path: &[Datum], position: usize, change: &Change<'_>) -> SqlResult<()> {
    let Some((step, rest)) = path.split_first() else { return Ok(()) };
    let Datum::Text(step) = step else {
        return Err(SqlError::new(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            format!("path element at position {position} is null"),
        ));
    };
    match json {
        Jsonb::Object(pairs) => {
            match (pairs.search(step), rest.is_empty(), change) {
                (Ok(at), false, _) => pairs.update(at, |member| change_at(member, rest, position + 1, change))?,
                (Ok(at), true, Change::Set { new, .. }) => pairs.update(at, |member| *member = (*new).clone()),
                (Ok(at), true, Change::Delete) => pairs.remove(at),
                (Ok(_), true, Change::Insert { .. }) => {
                    return Err(SqlError::invalid_parameter("cannot replace existing key")
                        .with_hint("Try using the function jsonb_set to replace key value."));
                }
                (Err(at), true, Change::Set { new, create: true } | Change::Insert { new, .. }) => {
                    pairs.insert(at, [(step.clone(), (*new).clone())]);
                }
                (Err(_), ..) => {}
            }
            Ok(())
        }
        Jsonb::Array(elements) => {
            let index: i64 = step.trim_ascii_start().parse::<i32>().map(i64::from).map_err(|_| {
                SqlError::new(
                    sqlstate::INVALID_TEXT_REPRESENTATION,
                    format!("path element at position {position} is not an integer: \"{step}\""),
                )
            })?;
            change_element(elements, index, rest, position, change)
        }
        _ => Ok(()),
    }
}

/// When adding an element, an index beyond either end of the array means that end.
fn change_element(
    elements: &mut Members<Jsonb>,
    index: i64,
    rest: &[Datum],
    position: usize,
    change: &Change<'_>,
) -> SqlResult<()> {
    match (array_index(index, elements.len()), rest.is_empty(), change) {
        (Some(at), false, _) => elements.update(at, |element| change_at(element, rest, position + 1, change))?,
        (Some(at), true, Change::Set { new, .. }) => elements.update(at, |element| *element = (*new).clone()),
        (Some(at), true, Change::Insert { new, after }) => elements.insert(at + usize::from(*after), [(*new).clone()]),
        (Some(at), true, Change::Delete) => elements.remove(at),
        (None, true, Change::Set { new, create: true } | Change::Insert { new, .. }) => {
            elements.insert(if index < 0 { 0 } else { elements.len() }, [(*new).clone()]);
        }
        (None, ..) => {}
    }
    Ok(())
}

/// Fields that are null are dropped, elements of arrays are not.
fn strip(json: &Jsonb, in_arrays: bool) -> Jsonb {
    interrupt::checkpoint();
    match json {
        Jsonb::Object(pairs) => {
            let kept = pairs.iter().filter(|(_, value)| !matches!(value, Jsonb::Null));
            Jsonb::Object(kept.map(|(key, value)| (key.clone(), strip(value, in_arrays))).collect())
        }
        Jsonb::Array(elements) => {
            let kept = elements.iter().filter(|element| !(in_arrays && matches!(element, Jsonb::Null)));
            Jsonb::Array(kept.map(|element| strip(element, in_arrays)).collect())
        }
        scalar => scalar.clone(),
    }
}

fn stripped_text(json: &str, in_arrays: bool) -> SqlResult<String> {
    let mut out = String::with_capacity(json.len());
    strip_text(&mut out, &parse(json)?, in_arrays);
    Ok(out)
}

fn strip_text(out: &mut String, node: &Node<'_>, in_arrays: bool) {
    match &node.kind {
        NodeKind::Object(pairs) => {
            out.push('{');
            let kept = pairs.iter().filter(|(_, value)| !matches!(value.kind, NodeKind::Null));
            for (number, (key, value)) in kept.enumerate() {
                out.push_str(if number > 0 { "," } else { "" });
                // Writing to a string cannot fail.
                let _ = escape_into(out, key);
                out.push(':');
                strip_text(out, value, in_arrays);
            }
            out.push('}');
        }
        NodeKind::Array(elements) => {
            out.push('[');
            let kept = elements.iter().filter(|element| !(in_arrays && matches!(element.kind, NodeKind::Null)));
            for (number, element) in kept.enumerate() {
                out.push_str(if number > 0 { "," } else { "" });
                strip_text(out, element, in_arrays);
            }
            out.push(']');
        }
        NodeKind::String(text) => drop(escape_into(out, text)),
        _ => out.push_str(node.text),
    }
}
