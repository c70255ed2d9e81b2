//! Removes users' values from the texts in a debug bundle.

use serde_json::Value;

use crate::verb::Failure;

pub type Redactor = fn(&str) -> String;

/// SQL text, or a part of it.
pub fn statement(text: &str) -> String {
    syntax::normalize(text)
}

/// `orders.orders_pkey (id)=(7)` keeps its table, index and columns.
pub fn key_name(text: &str) -> String {
    text.split_once(")=(").map_or_else(|| text.to_owned(), |(names, _)| format!("{names})=(…)"))
}

/// Truncates a sentence at its first storage key, which begins with a slash and a digit.
pub fn sentence(text: &str) -> String {
    let begins_key = |at: &usize| text[at + 1..].starts_with(|c: char| c.is_ascii_digit());
    let key = text.match_indices('/').map(|(at, _)| at).find(begins_key);
    key.map_or_else(|| text.to_owned(), |at| format!("{}…", &text[..at]))
}

pub fn columns(row: &mut Value, redactors: &[(&str, Redactor)]) {
    for (column, redactor) in redactors {
        if let Some(Value::String(text)) = row.get_mut(column) {
            *text = redactor(text);
        }
    }
}

/// A node's `/status.json`.
pub fn status(text: &str) -> Result<String, Failure> {
    const KEYS: &[(&str, Redactor)] =
        &[("start", sentence), ("end", sentence), ("start_name", key_name), ("end_name", key_name)];
    let mut status: Value = serde_json::from_str(text)?;
    columns(&mut status, &[("summary", sentence), ("summary", key_name)]);
    let ranges = status.get_mut("ranges").and_then(Value::as_array_mut);
    ranges.into_iter().flatten().for_each(|range| columns(range, KEYS));
    Ok(serde_json::to_string_pretty(&status)?)
}
