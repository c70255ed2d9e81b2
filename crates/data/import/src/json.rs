//! Splits JSON text into its members or elements. Each keeps its spelling, which the type `json` preserves.
//!
//! `RawValue` is not used, because its feature lets a special key bypass the depth limit of every `Value` in the program.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

pub(crate) fn validate(text: &str) -> Result<(), serde_json::Error> {
    serde_json::from_str::<IgnoredAny>(text).map(|_| ())
}

/// `None` unless the text is an object.
pub(crate) fn members(text: &str) -> Option<Vec<(String, &str)>> {
    list(text.strip_prefix('{')?.strip_suffix('}')?, |rest| {
        let (key, rest) = first_value(rest)?;
        let (value, rest) = first_value(rest.strip_prefix(':')?)?;
        Some(((string(key)?, value), rest))
    })
}

/// `None` unless the text is an array.
pub(crate) fn elements(text: &str) -> Option<Vec<&str>> {
    list(text.strip_prefix('[')?.strip_suffix(']')?, first_value)
}

/// `None` unless the text is a string of valid Unicode.
pub(crate) fn string(text: &str) -> Option<String> {
    serde_json::from_str(text).ok()
}

pub(crate) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// True if two texts spell the same value.
pub(crate) fn are_equal(first: &str, second: &str) -> bool {
    first == second || matches!([first, second].map(str::parse::<Value>), [Ok(a), Ok(b)] if a == b)
}

fn list<'a, T>(text: &'a str, first: impl Fn(&'a str) -> Option<(T, &'a str)>) -> Option<Vec<T>> {
    let (mut items, mut rest) = (Vec::new(), text.trim_ascii_start());
    while !rest.is_empty() {
        let (item, tail) = first(if items.is_empty() { rest } else { rest.strip_prefix(',')? })?;
        items.push(item);
        rest = tail;
    }
    Some(items)
}

/// The first value, and what follows it.
fn first_value(text: &str) -> Option<(&str, &str)> {
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = text.split_at_checked(values.byte_offset())?;
    Some((value.trim_ascii(), rest.trim_ascii_start()))
}
