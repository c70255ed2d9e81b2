//! The extension hstore: a set of text keys with text values.

use std::sync::Arc;

use keyspace::encoding::{put_bytes, put_uint};

use super::CustomType;
use crate::binary::{self, Input};
use crate::json::key_order;
use crate::quoted::is_blank;
use crate::{CustomValue, Datum, EvalContext, SqlType, lookup3};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::HSTORE,
    parse: |text, _, _| parse(text).map(Datum::custom),
    receive: |input, _, ctx| receive(input, ctx).map(Datum::custom),
    load: None,
    ordered: true,
};

/// A key, and a value that is text or NULL.
pub type Pair = (Arc<str>, Datum);

/// Sorted by the length of the key, then by the key.
#[derive(Debug, Default)]
pub struct Hstore(pub Vec<Pair>);

impl Hstore {
    /// The first of several pairs with one key is kept.
    pub fn new(pairs: impl IntoIterator<Item = Pair>) -> Hstore {
        let mut pairs: Vec<Pair> = pairs.into_iter().collect();
        pairs.sort_by(|a, b| key_order(&a.0, &b.0));
        pairs.dedup_by(|a, b| a.0 == b.0);
        Hstore(pairs)
    }

    pub fn get(&self, key: &str) -> Option<&Datum> {
        self.0.binary_search_by(|(own, _)| key_order(own, key)).ok().map(|index| &self.0[index].1)
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0.iter().map(|(key, value)| (&**key, if let Datum::Text(value) = value { Some(&**value) } else { None }))
    }

    /// The value after `map[key] = value`. NULL counts as the empty map.
    pub(crate) fn assign(map: &Datum, key: &Datum, value: &Datum) -> SqlResult<Datum> {
        let existing = map.downcast::<Hstore>().into_iter().flat_map(|map| map.0.iter().cloned());
        Ok(Datum::custom(Hstore::new([pair(key, value)?].into_iter().chain(existing))))
    }
}

pub fn pair(key: &Datum, value: &Datum) -> SqlResult<Pair> {
    match key {
        Datum::Text(key) => Ok((key.clone(), value.clone())),
        _ => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")),
    }
}

fn parse(text: &str) -> SqlResult<Hstore> {
    let error = |rest: &str| {
        let message = match rest.chars().next() {
            Some(c) => format!("Syntax error near \"{c}\" at position {}", text.len() - rest.len()),
            None => "Unexpected end of string".to_owned(),
        };
        SqlError::new(sqlstate::SYNTAX_ERROR, message)
    };
    let (mut rest, mut pairs) = (text.trim_start_matches(is_blank), Vec::new());
    while !rest.is_empty() {
        let key = take_word(&mut rest, '=').ok_or_else(|| error(rest))?;
        rest = rest.strip_prefix("=>").ok_or_else(|| error(rest))?.trim_start_matches(is_blank);
        let is_quoted = rest.starts_with('"');
        let value = take_word(&mut rest, ',').ok_or_else(|| error(rest))?;
        pairs.push((
            key.into(),
            if !is_quoted && value.eq_ignore_ascii_case("null") { Datum::Null } else { Datum::text(value) },
        ));
        if !rest.is_empty() {
            rest = rest.strip_prefix(',').ok_or_else(|| error(rest))?.trim_start_matches(is_blank);
        }
    }
    Ok(Hstore::new(pairs))
}

/// Reads a quoted word, or a bare one up to a blank or `delimiter`, and the blanks after it.
fn take_word(rest: &mut &str, delimiter: char) -> Option<String> {
    interrupt::checkpoint();
    let is_quoted = rest.starts_with('"');
    let (mut chars, mut word) = (rest[usize::from(is_quoted)..].chars(), String::new());
    while is_quoted || chars.as_str().starts_with(|c| c != delimiter && !is_blank(c)) {
        *rest = chars.as_str();
        match chars.next()? {
            '\\' => word.push(chars.next()?),
            '"' if is_quoted => break,
            c => word.push(c),
        }
    }
    *rest = chars.as_str().trim_start_matches(is_blank);
    (is_quoted || !word.is_empty()).then_some(word)
}

fn receive(input: &mut Input<'_>, ctx: &EvalContext<'_>) -> SqlResult<Hstore> {
    let pairs =
        (0..input.count(8)?).map(|_| pair(&input.sized(SqlType::TEXT, ctx)?, &input.sized(SqlType::TEXT, ctx)?));
    pairs.collect::<SqlResult<Vec<_>>>().map(Hstore::new)
}

impl CustomValue for Hstore {
    fn ty(&self) -> SqlType {
        SqlType::HSTORE
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        for (number, (key, value)) in self.pairs().enumerate() {
            out.extend([
                if number > 0 { ", " } else { "" },
                &quote(key),
                "=>",
                value.map(quote).as_deref().unwrap_or("NULL"),
            ]);
        }
        Ok(())
    }

    fn write_binary(&self, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend((self.0.len() as i32).to_be_bytes());
        let mut texts = self.0.iter().flat_map(|(key, value)| [Datum::Text(key.clone()), value.clone()]);
        texts.try_for_each(|text| binary::write_sized(out, &text, SqlType::TEXT, ctx))
    }

    /// PostgreSQL's order: by the concatenation of all keys and values, the number of pairs, and then each length.
    fn write_key(&self, out: &mut Vec<u8>) {
        let texts = || self.pairs().flat_map(|(key, value)| [Some(key), value]);
        put_bytes(out, texts().flatten().collect::<String>().as_bytes());
        put_uint(out, self.0.len() as u64);
        for text in texts() {
            put_uint(out, text.map_or(0, str::len) as u64);
            out.push(u8::from(text.is_none()));
        }
    }

    fn hash(&self, seed: i64) -> SqlResult<i64> {
        let mut stored = Vec::new();
        self.store(&mut stored);
        Ok(lookup3::bytes(&stored, seed))
    }

    fn shallow_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    fn heap_bytes(&self) -> usize {
        self.0.iter().map(|(key, value)| size_of::<Pair>() + key.len() + 16 + value.heap_bytes()).sum()
    }
}
