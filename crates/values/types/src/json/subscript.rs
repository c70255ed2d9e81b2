//! Subscripts of jsonb: `document['a'][0]`, read and assigned.

use std::sync::Arc;

use super::{Jsonb, array_index, value_at};
use crate::Datum;
use sqlstate::{SqlError, SqlResult};

/// An assignment pads an array with nulls up to this index at most.
const INDEX_MAX: i64 = 1 << 23;
const STEPS_MAX: usize = 400;

/// `None` if a subscript is NULL.
fn steps(subscripts: &[Datum]) -> Option<Vec<String>> {
    let step = |subscript: &Datum| match subscript {
        Datum::Text(key) => Some(key.to_string()),
        Datum::Int4(index) => Some(index.to_string()),
        _ => None,
    };
    subscripts.iter().map(step).collect()
}

pub(crate) fn subscript(document: &Jsonb, subscripts: &[Datum]) -> Option<Datum> {
    let steps = steps(subscripts)?;
    let found = value_at(document, &steps.iter().map(String::as_str).collect::<Vec<_>>())?;
    Some(Datum::Jsonb(found.into()))
}

/// Creates the containers on the path that do not exist. After an error, the document is unchanged.
pub(crate) fn assign(document: &mut Datum, subscripts: &[Datum], value: Datum) -> SqlResult<()> {
    let steps = steps(subscripts).ok_or_else(|| {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "jsonb subscript in assignment must not be null")
    })?;
    if steps.len() > STEPS_MAX {
        return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
    }
    let value = if let Datum::Jsonb(value) = value { Arc::unwrap_or_clone(value) } else { Jsonb::Null };
    let value = value.within_depth_limit(steps.len())?;
    if let Datum::Jsonb(root) = document {
        return set(Arc::make_mut(root), &steps, 1, value);
    }
    let mut root = empty(matches!(subscripts, [Datum::Int4(_), ..]));
    set(&mut root, &steps, 1, value)?;
    *document = Datum::Jsonb(root.into());
    Ok(())
}

fn empty(is_array: bool) -> Jsonb {
    if is_array { Jsonb::Array(Vec::new().into()) } else { Jsonb::object(Vec::new()) }
}

/// A new document that has `value` at the end of `steps`.
fn created(steps: &[String], position: usize, value: Jsonb) -> SqlResult<Jsonb> {
    let Some(step) = steps.first() else { return Ok(value) };
    let index = step.parse::<i32>().ok();
    if index.is_some_and(i32::is_negative) {
        return Ok(Jsonb::Array(vec![created(&steps[1..], position + 1, value)?].into()));
    }
    let mut container = empty(index.is_some());
    set(&mut container, steps, position, value)?;
    Ok(container)
}

/// `position` is that of the first of `steps` in the whole path.
fn set(target: &mut Jsonb, steps: &[String], position: usize, value: Jsonb) -> SqlResult<()> {
    let Some((step, rest)) = steps.split_first() else {
        *target = value;
        return Ok(());
    };
    let error =
        |state, problem: String| SqlError::new(state, format!("path element at position {position} is {problem}"));
    match target {
        Jsonb::Object(pairs) => match pairs.search(step) {
            Ok(index) => pairs.update(index, |member| set(member, rest, position + 1, value)),
            Err(index) => {
                pairs.insert(index, [(Arc::from(step.as_str()), created(rest, position + 1, value)?)]);
                Ok(())
            }
        },
        Jsonb::Array(elements) => {
            let index: i32 = step
                .parse()
                .map_err(|_| error(sqlstate::INVALID_TEXT_REPRESENTATION, format!("not an integer: \"{step}\"")))?;
            let length = elements.len();
            if (length as i64..INDEX_MAX).contains(&i64::from(index)) {
                let (gap, new) = (length..index as usize, created(rest, position + 1, value)?);
                crate::size::check_length(new.extent().bytes)?;
                interrupt::reserve(gap.len() * size_of::<Jsonb>())?;
                elements.insert(length, gap.map(|_| Jsonb::Null).chain([new]));
                return Ok(());
            }
            let found = array_index(i64::from(index), length)
                .ok_or_else(|| error(sqlstate::INVALID_PARAMETER_VALUE, format!("out of range: {index}")))?;
            elements.update(found, |element| set(element, rest, position + 1, value))
        }
        _ => Err(SqlError::invalid_parameter("cannot replace existing key")
            .with_detail("The path assumes key is a composite object, but it is a scalar value.")),
    }
}
