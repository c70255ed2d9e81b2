//! Functions that build JSON from SQL values: to_json, row_to_json, json_build_object and their relatives.

use std::fmt::Write;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::convert::IntoDatum;
use types::datetime::write_json_moment;
use types::json::{Jsonb, escape_into, parse};
use types::{ArrayValue, Datum, EvalContext, Numeric, SqlType};

use crate::native::{Call, Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("to_json", |call; value: &Datum| text_of(value, call.arg_type(0), call.ctx)),
    scalar!("to_jsonb", |call; value: &Datum| jsonb_of(value, call.arg_type(0), call.ctx)),
    scalar!("array_to_json", |call; value: &Datum| text_of(value, call.arg_type(0), call.ctx)),
    scalar!("array_to_json_pretty", |call; value: &Datum, pretty: bool| lines_of(call, value, pretty)),
    scalar!("row_to_json", |call; value: &Datum| text_of(value, call.arg_type(0), call.ctx)),
    scalar!("row_to_json_pretty", |call; value: &Datum, pretty: bool| lines_of(call, value, pretty)),
    ("json_build_array", |call, args| build_array_text(call, args).map(Datum::text)),
    scalar!("json_build_array_noargs", || "[]"),
    ("json_build_object", |call, args| build_object_text(call, args).map(Datum::text)),
    scalar!("json_build_object_noargs", || "{}"),
    ("jsonb_build_array", |call, args| build_array(call, args).into_datum()),
    scalar!("jsonb_build_array_noargs", || Jsonb::Array(Vec::new().into())),
    ("jsonb_build_object", |call, args| build_object(call, args).into_datum()),
    scalar!("jsonb_build_object_noargs", || Jsonb::object(Vec::new())),
    scalar!("json_object", |list: &ArrayValue| object_text(&pairs_of_list(list)?)),
    scalar!("json_object_two_arg", |keys: &ArrayValue, values: &ArrayValue| object_text(&pairs_of_two(keys, values)?)),
    scalar!("jsonb_object", |list: &ArrayValue| object_of(pairs_of_list(list)?)),
    scalar!("jsonb_object_two_arg", |keys: &ArrayValue, values: &ArrayValue| object_of(pairs_of_two(keys, values)?)),
]];

/// The capacity with which a JSON text begins. It spares a small row the first five reallocations.
const FIRST_JSON_BYTES: usize = 256;

/// How a value is written in JSON.
enum Form {
    Bare,
    Quoted,
}

/// Dates and times as ISO 8601, whatever DateStyle is.
fn scalar_text(value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<(Form, String)> {
    Ok(match value {
        Datum::Bool(value) => (Form::Bare, value.to_string()),
        Datum::Int8(_) if matches!(ty, SqlType::TID | SqlType::XID8) => (Form::Quoted, value.text_form(ty, ctx)?),
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => (Form::Bare, value.text_form(ty, ctx)?),
        Datum::Float4(v) if v.is_finite() => (Form::Bare, value.text_form(ty, ctx)?),
        Datum::Float8(v) if v.is_finite() => (Form::Bare, value.text_form(ty, ctx)?),
        Datum::Numeric(v) if v.is_finite() => (Form::Bare, v.to_string()),
        Datum::Date(_) | Datum::Timestamp(_) | Datum::TimestampTz(_) => {
            let mut out = String::new();
            write_json_moment(&mut out, value, ctx);
            (Form::Quoted, out)
        }
        _ => (Form::Quoted, value.text_form(ty, ctx)?),
    })
}

/// The JSON text of a value whose type has a cast to json, as hstore does.
fn cast_to_json(value: &Datum, ctx: &EvalContext<'_>) -> Option<String> {
    let from = value.natural_type();
    let method = types::casts::find(from.oid, SqlType::JSON.oid)?.method;
    crate::native::evaluate_cast(value.clone(), SqlType::JSON, method, ctx).ok()?.text_form(SqlType::JSON, ctx).ok()
}

/// Appends a value as JSON text, without blanks.
pub fn write_json(out: &mut String, value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<()> {
    write_json_lines(out, value, ty, ctx, false)
}

/// With `lines`, each element of the outermost array or record gets its own line.
fn write_json_lines(out: &mut String, value: &Datum, ty: SqlType, ctx: &EvalContext<'_>, lines: bool) -> SqlResult<()> {
    interrupt::checkpoint();
    let separator = if lines { ",\n " } else { "," };
    match value {
        Datum::Null => out.push_str("null"),
        Datum::Text(text) if ty.oid == SqlType::JSON.oid => out.push_str(text),
        // Writing to a string cannot fail.
        Datum::Text(text) => drop(escape_into(out, text)),
        Datum::Jsonb(document) => drop(write!(out, "{document}")),
        Datum::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Datum::Int2(_) | Datum::Int4(_) => value.to_text(ty, ctx, out)?,
        Datum::Int8(_) if ty == SqlType::INT8 => value.to_text(ty, ctx, out)?,
        Datum::Numeric(number) if number.is_finite() => value.to_text(ty, ctx, out)?,
        Datum::Custom(_) if let Some(json) = cast_to_json(value, ctx) => out.push_str(&json),
        Datum::Array(array) => write_dimension(out, array, 0, &mut array.elements.iter(), ctx, separator)?,
        Datum::Record(fields) => {
            out.push('{');
            for (at, (name, ty)) in ctx.columns_of(fields, ty)?.iter().enumerate() {
                out.push_str(if at > 0 { separator } else { "" });
                // Writing to a string cannot fail.
                let _ = escape_into(out, name);
                out.push(':');
                write_json(out, &fields[at], *ty, ctx)?;
            }
            out.push('}');
        }
        scalar => match scalar_text(scalar, ty, ctx)? {
            (Form::Bare, text) => out.push_str(&text),
            // Writing to a string cannot fail.
            (Form::Quoted, text) => drop(escape_into(out, &text)),
        },
    }
    Ok(())
}

fn write_dimension<'a>(
    out: &mut String,
    array: &ArrayValue,
    depth: usize,
    elements: &mut impl Iterator<Item = &'a Datum>,
    ctx: &EvalContext<'_>,
    separator: &str,
) -> SqlResult<()> {
    out.push('[');
    let length = array.dimensions.get(depth).map_or(0, |(length, _)| *length);
    for at in 0..length {
        out.push_str(if at > 0 { separator } else { "" });
        if depth + 1 < array.dimensions.len() {
            write_dimension(out, array, depth + 1, elements, ctx, ",")?;
        } else if let Some(element) = elements.next() {
            write_json(out, element, array.element, ctx)?;
        }
    }
    out.push(']');
    Ok(())
}

fn text_of(value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
    let mut out = String::with_capacity(FIRST_JSON_BYTES);
    write_json(&mut out, value, ty, ctx)?;
    Ok(out)
}

fn lines_of(call: &Call<'_>, value: &Datum, pretty: bool) -> SqlResult<String> {
    let mut out = String::new();
    write_json_lines(&mut out, value, call.arg_type(0), call.ctx, pretty)?;
    Ok(out)
}

/// Converts a SQL value to jsonb.
pub(crate) fn jsonb_of(value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Jsonb> {
    interrupt::checkpoint();
    Ok(match value {
        Datum::Null => Jsonb::Null,
        Datum::Bool(value) => Jsonb::Bool(*value),
        Datum::Int2(v) => Jsonb::Number(Numeric::from(i32::from(*v))),
        Datum::Int4(v) => Jsonb::Number(Numeric::from(*v)),
        Datum::Int8(v) if ty == SqlType::INT8 => Jsonb::Number(Numeric::from(*v)),
        Datum::Numeric(v) if v.is_finite() => Jsonb::Number(v.clone()),
        Datum::Text(text) if ty.oid == SqlType::JSON.oid => Jsonb::from_node(&parse(text)?)?,
        Datum::Custom(_) if let Some(json) = cast_to_json(value, ctx) => Jsonb::parse(&json)?,
        Datum::Jsonb(document) => (**document).clone(),
        Datum::Array(array) => dimension_of(array, 0, &mut array.elements.iter(), ctx)?,
        Datum::Record(fields) => {
            let pair = |((name, ty), field): ((Arc<str>, SqlType), &Datum)| Ok((name, jsonb_of(field, ty, ctx)?));
            Jsonb::object(
                ctx.columns_of(fields, ty)?.iter().cloned().zip(fields.iter()).map(pair).collect::<SqlResult<_>>()?,
            )
        }
        scalar => match scalar_text(scalar, ty, ctx)? {
            (Form::Bare, text) => Jsonb::Number(text.parse()?),
            (Form::Quoted, text) => Jsonb::String(text.into()),
        },
    })
}

fn dimension_of<'a>(
    array: &ArrayValue,
    depth: usize,
    elements: &mut impl Iterator<Item = &'a Datum>,
    ctx: &EvalContext<'_>,
) -> SqlResult<Jsonb> {
    let length = array.dimensions.get(depth).map_or(0, |(length, _)| *length);
    let mut list = Vec::new();
    for _ in 0..length {
        if depth + 1 < array.dimensions.len() {
            list.push(dimension_of(array, depth + 1, elements, ctx)?);
        } else if let Some(element) = elements.next() {
            list.push(jsonb_of(element, array.element, ctx)?);
        }
    }
    Ok(Jsonb::Array(list.into()))
}

fn build_array_text(call: &Call<'_>, args: &[&Datum]) -> SqlResult<String> {
    let mut out = String::from("[");
    for (at, value) in args.iter().enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        write_json(&mut out, value, call.arg_type(at), call.ctx)?;
    }
    out.push(']');
    Ok(out)
}

fn build_array(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Jsonb> {
    let element = |(at, value): (usize, &&Datum)| jsonb_of(value, call.arg_type(at), call.ctx);
    Ok(Jsonb::Array(args.iter().enumerate().map(element).collect::<SqlResult<_>>()?))
}

/// Converts a scalar to an object key.
pub(crate) fn key_of(value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
    match value {
        Datum::Array(_) | Datum::Record(_) | Datum::Jsonb(_) => Err(not_a_key()),
        Datum::Text(_) if ty.oid == SqlType::JSON.oid => Err(not_a_key()),
        scalar => Ok(scalar_text(scalar, ty, ctx)?.1),
    }
}

fn not_a_key() -> SqlError {
    SqlError::invalid_parameter("key value must be scalar, not array, composite, or json")
}

fn even(args: &[&Datum], name: &str) -> SqlResult<()> {
    if args.len().is_multiple_of(2) {
        return Ok(());
    }
    Err(SqlError::invalid_parameter("argument list must have even number of elements")
        .with_hint(format!("The arguments of {name}() must consist of alternating keys and values.")))
}

fn build_object_text(call: &Call<'_>, args: &[&Datum]) -> SqlResult<String> {
    even(args, "json_build_object")?;
    let mut out = String::with_capacity(FIRST_JSON_BYTES);
    out.push('{');
    for (number, pair) in args.chunks_exact(2).enumerate() {
        let at = number * 2;
        out.push_str(if number > 0 { ", " } else { "" });
        if pair[0].is_null() {
            return Err(SqlError::invalid_parameter(format!("argument {} cannot be null", at + 1))
                .with_hint("Object keys should be text."));
        }
        // Writing to a string cannot fail.
        let _ = escape_into(&mut out, &key_of(pair[0], call.arg_type(at), call.ctx)?);
        out.push_str(" : ");
        write_json(&mut out, pair[1], call.arg_type(at + 1), call.ctx)?;
    }
    out.push('}');
    Ok(out)
}

fn build_object(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Jsonb> {
    even(args, "jsonb_build_object")?;
    let pair = |(number, pair): (usize, &[&Datum])| {
        let at = number * 2;
        if pair[0].is_null() {
            return Err(SqlError::invalid_parameter(format!("argument {}: key must not be null", at + 1)));
        }
        let key = key_of(pair[0], call.arg_type(at), call.ctx)?;
        Ok((Arc::from(key), jsonb_of(pair[1], call.arg_type(at + 1), call.ctx)?))
    };
    Ok(Jsonb::object(args.chunks_exact(2).enumerate().map(pair).collect::<SqlResult<_>>()?))
}

type Pairs = Vec<(Arc<str>, Option<Arc<str>>)>;

fn pair(key: &Datum, value: &Datum) -> SqlResult<(Arc<str>, Option<Arc<str>>)> {
    let Datum::Text(key) = key else {
        return Err(null_key());
    };
    let value = if let Datum::Text(value) = value { Some(value.clone()) } else { None };
    Ok((key.clone(), value))
}

/// `{k, v, k, v}` or `{{k, v}, {k, v}}`.
fn pairs_of_list(list: &ArrayValue) -> SqlResult<Pairs> {
    match list.dimensions[..] {
        [] => return Ok(Vec::new()),
        [(length, _)] if length % 2 != 0 => {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must have even number of elements"));
        }
        [_] | [_, (2, _)] => {}
        [_, _] => return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must have two columns")),
        _ => return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts")),
    }
    list.elements.chunks_exact(2).map(|two| pair(&two[0], &two[1])).collect()
}

fn pairs_of_two(keys: &ArrayValue, values: &ArrayValue) -> SqlResult<Pairs> {
    if keys.dimensions.len() > 1 || keys.dimensions.len() != values.dimensions.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"));
    }
    if keys.elements.len() != values.elements.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions"));
    }
    keys.elements.iter().zip(&values.elements).map(|(key, value)| pair(key, value)).collect()
}

fn object_text(pairs: &Pairs) -> String {
    let mut out = String::from("{");
    for (at, (key, value)) in pairs.iter().enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        // Writing to a string cannot fail.
        let _ = escape_into(&mut out, key);
        out.push_str(" : ");
        match value {
            Some(value) => drop(escape_into(&mut out, value)),
            None => out.push_str("null"),
        }
    }
    out.push('}');
    out
}

fn object_of(pairs: Pairs) -> Jsonb {
    let value = |value: Option<Arc<str>>| value.map_or(Jsonb::Null, Jsonb::String);
    Jsonb::object(pairs.into_iter().map(|(key, v)| (key, value(v))).collect())
}

pub(crate) fn null_key() -> SqlError {
    SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")
}

pub(crate) fn duplicate_key(key: Option<&str>) -> SqlError {
    let key = key.map(|key| format!(": {}", Jsonb::String(key.into()))).unwrap_or_default();
    SqlError::new(sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE, format!("duplicate JSON object key value{key}"))
}
