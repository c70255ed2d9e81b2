//! Subscripts of jsonb: `document['a'][0]`, read and assigned.

use std::sync::Arc;

use super::{Jsonb, array_index, key_order, value_at};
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
    Some(Datum::Jsonb(found.clone().into()))
}

/// Creates the containers on the path that do not exist.
pub(crate) fn assign(document: Datum, subscripts: &[Datum], value: Datum) -> SqlResult<Datum> {
    let steps = steps(subscripts).ok_or_else(|| {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "jsonb subscript in assignment must not be null")
    })?;
    if steps.len() > STEPS_MAX {
        return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
    }
    let mut root = match document {
        Datum::Jsonb(document) => Arc::unwrap_or_clone(document),
        _ if matches!(subscripts, [Datum::Int4(_), ..]) => Jsonb::Array(Vec::new()),
        _ => Jsonb::Object(Vec::new()),
    };
    let mut target = &mut root;
    for (position, step) in steps.iter().enumerate() {
        let missing = match steps.get(position + 1) {
            Some(next) if next.parse::<i32>().is_ok() => Jsonb::Array(Vec::new()),
            _ => Jsonb::Object(Vec::new()),
        };
        target = child(target, step, position + 1, missing)?;
    }
    *target = if let Datum::Jsonb(value) = value { Arc::unwrap_or_clone(value) } else { Jsonb::Null };
    Ok(Datum::Jsonb(root.within_depth_limit(0)?.into()))
}

/// The member or element that `step` names, which becomes `missing` if it does not exist.
fn child<'a>(parent: &'a mut Jsonb, step: &str, position: usize, missing: Jsonb) -> SqlResult<&'a mut Jsonb> {
    let error =
        |state, problem: String| SqlError::new(state, format!("path element at position {position} is {problem}"));
    match parent {
        Jsonb::Object(pairs) => {
            let index = pairs.binary_search_by(|(key, _)| key_order(key, step)).unwrap_or_else(|index| {
                pairs.insert(index, (step.into(), missing));
                index
            });
            Ok(&mut pairs[index].1)
        }
        Jsonb::Array(elements) => {
            let index: i32 = step
                .parse()
                .map_err(|_| error(sqlstate::INVALID_TEXT_REPRESENTATION, format!("not an integer: \"{step}\"")))?;
            if (elements.len() as i64..INDEX_MAX).contains(&i64::from(index)) {
                elements.resize(index as usize, Jsonb::Null);
                elements.push(missing);
            }
            let found = array_index(i64::from(index), elements.len());
            Ok(&mut elements
                [found.ok_or_else(|| error(sqlstate::INVALID_PARAMETER_VALUE, format!("out of range: {index}")))?])
        }
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "cannot replace existing key")
            .with_detail("The path assumes key is a composite object, but it is a scalar value.")),
    }
}
