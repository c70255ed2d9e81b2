//! The SQL/JSON constructs without a path: the constructors and IS JSON.

use std::borrow::Cow;
use std::collections::BTreeSet;

use sqlstate::{SqlError, SqlResult};
use types::convert::{FromDatum, IntoDatum};
use types::encoding::utf8_text;
use types::json::{Node, NodeKind, escape_into, parse};
use types::{Datum, Jsonb, SqlType};

use crate::native::{Call, wrong_count};
use crate::scalar::{duplicate_key, jsonb_of, key_of, null_key, write_json};
use crate::sql_json::{Construct, Form};

/// `operands` are the arguments of `call` after the first.
pub(super) fn evaluate(call: &Call<'_>, form: Form, operands: &[&Datum]) -> SqlResult<Datum> {
    match (form.construct, operands) {
        (Construct::Object | Construct::Array, _) => container(call, form, operands),
        (_, [Datum::Null]) => Ok(Datum::Null),
        (Construct::Scalar, [value]) => {
            let mut text = String::new();
            write_json(&mut text, value, call.arg_type(1), call.ctx)?;
            text.into_datum()
        }
        (Construct::Parse | Construct::Format | Construct::Serialize, [value]) => {
            let text = text_of(value)?;
            if form.unique_keys && !has_unique_keys(&parse(&text)?) {
                return Err(duplicate_key(None));
            }
            if matches!(call.result.base(), SqlType::JSON | SqlType::JSONB) {
                return Datum::parse(&text, call.result, call.ctx);
            }
            Datum::parse(&text, SqlType::JSON, call.ctx)?;
            output(call, &text)
        }
        (_, [value]) => is_json(call, form, &text_of(value)?).into_datum(),
        _ => Err(wrong_count("sql_json", operands.len())),
    }
}

fn text_of(value: &Datum) -> SqlResult<Cow<'_, str>> {
    Ok(match value {
        Datum::Jsonb(document) => document.to_string().into(),
        Datum::Bytea(bytes) => utf8_text(bytes)?.into(),
        other => <&str>::from_datum(other)?.into(),
    })
}

/// Converts valid JSON to the result type.
fn output(call: &Call<'_>, text: &str) -> SqlResult<Datum> {
    match call.result {
        SqlType::JSON => text.into_datum(),
        SqlType::BYTEA => Ok(Datum::Bytea(text.as_bytes().into())),
        ty => Datum::parse(text, ty, call.ctx),
    }
}

fn container(call: &Call<'_>, form: Form, operands: &[&Datum]) -> SqlResult<Datum> {
    let (is_object, is_binary) = (form.construct == Construct::Object, call.result.base() == SqlType::JSONB);
    let width = 1 + usize::from(is_object);
    let (mut members, mut keys) = (Vec::new(), BTreeSet::new());
    for (number, member) in operands.chunks_exact(width).enumerate() {
        let (position, value) = (number * width + 1, member[width - 1]);
        let key = match member {
            [Datum::Null, _] if is_binary => {
                return Err(SqlError::invalid_parameter(format!("argument {position}: key must not be null")));
            }
            [Datum::Null, _] => return Err(null_key()),
            [key, _] => key_of(key, call.arg_type(position), call.ctx)?,
            _ => String::new(),
        };
        if form.unique_keys && !keys.insert(key.clone()) {
            return Err(duplicate_key((!is_binary).then_some(key.as_str())));
        }
        if !(form.absent_on_null && value.is_null()) {
            members.push((key, value, call.arg_type(position + width - 1)));
        }
    }

    if is_binary {
        let pairs = members.into_iter().map(|(key, value, ty)| Ok((key.into(), jsonb_of(value, ty, call.ctx)?)));
        let mut pairs: Vec<types::json::Pair> = pairs.collect::<SqlResult<_>>()?;
        let document = if is_object {
            // As in PostgreSQL, a jsonb object leaves out JSON nulls too.
            pairs.retain(|(_, value)| !(form.absent_on_null && matches!(value, Jsonb::Null)));
            Jsonb::object(pairs)
        } else {
            Jsonb::Array(pairs.into_iter().map(|(_, value)| value).collect())
        };
        return document.into_datum();
    }
    let mut text = String::from(if is_object { "{" } else { "[" });
    for (key, value, ty) in members {
        text.push_str(if text.len() > 1 { ", " } else { "" });
        if is_object {
            // Writing to a string cannot fail.
            let _ = escape_into(&mut text, &key);
            text.push_str(" : ");
        }
        write_json(&mut text, value, ty, call.ctx)?;
    }
    text.push(if is_object { '}' } else { ']' });
    output(call, &text)
}

fn is_json(call: &Call<'_>, form: Form, text: &str) -> SqlResult<bool> {
    let kind = match text.trim_ascii_start().bytes().next() {
        Some(b'{') => Construct::IsObject,
        Some(b'[') => Construct::IsArray,
        _ => Construct::IsScalar,
    };
    if form.construct != Construct::IsValue && form.construct != kind {
        return Ok(false);
    }
    let checked = match form.unique_keys {
        true => parse(text).map(|node| has_unique_keys(&node)),
        false => Datum::parse(text, SqlType::JSON, call.ctx).map(|_| true),
    };
    checked.or_else(|error| if error.kind().is_invalid_input() { Ok(false) } else { Err(error) })
}

fn has_unique_keys(node: &Node<'_>) -> bool {
    interrupt::checkpoint();
    let mut keys = BTreeSet::new();
    match &node.kind {
        NodeKind::Array(elements) => elements.iter().all(has_unique_keys),
        NodeKind::Object(pairs) => pairs.iter().all(|(key, value)| keys.insert(key) && has_unique_keys(value)),
        _ => true,
    }
}
