//! `json_agg`, `json_object_agg` and their jsonb, strict and unique variants.

use std::collections::BTreeSet;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::json::{Jsonb, escape_into};
use types::{Datum, EvalContext, SqlType, TypeCategory};

use crate::scalar::{duplicate_key, jsonb_of, key_of, write_json};

/// The capacity with which the text of an array begins. It is not charged, and each group has one.
const FIRST_BYTES: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct Document {
    content: Content,
    /// The types of the first argument and, for objects, the second.
    types: [SqlType; 2],
    /// The memory of a jsonb document and of `keys`, updated with each value.
    bytes: usize,
    skips_nulls: bool,
    has_rows: bool,
    /// The keys so far, if they must be unique.
    keys: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug)]
enum Content {
    /// The text of the elements, without the brackets.
    ArrayText(String),
    ObjectText(String),
    Array(Vec<Jsonb>),
    /// If a key repeats, the last value wins.
    Object(Vec<(Arc<str>, Jsonb)>),
}

impl Document {
    /// `None` for names of other aggregates.
    pub fn of(name: &str, types: [SqlType; 2]) -> Option<Document> {
        let content = match name.trim_end_matches("_strict").trim_end_matches("_unique") {
            "json_agg" => Content::ArrayText(String::new()),
            "json_object_agg" => Content::ObjectText(String::new()),
            "jsonb_agg" => Content::Array(Vec::new()),
            "jsonb_object_agg" => Content::Object(Vec::new()),
            _ => return None,
        };
        Some(Document {
            content,
            types,
            bytes: 0,
            skips_nulls: name.ends_with("_strict"),
            has_rows: false,
            keys: name.contains("_unique").then(BTreeSet::new),
        })
    }

    pub fn add(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<()> {
        let (first, second) = (args.first().unwrap_or(&Datum::Null), args.get(1).unwrap_or(&Datum::Null));
        self.has_rows = true;
        let key = if args.len() > 1 { key(first, self.types[0], ctx)? } else { String::new() };
        if let Some(keys) = &mut self.keys {
            self.bytes += size_of::<String>() + key.len();
            if !keys.insert(key.clone()) {
                return Err(duplicate_key(matches!(self.content, Content::ObjectText(_)).then_some(key.as_str())));
            }
        }
        match &mut self.content {
            _ if self.skips_nulls && args.last().is_some_and(Datum::is_null) => {}
            Content::ArrayText(text) => {
                if text.is_empty() {
                    text.reserve(FIRST_BYTES);
                } else {
                    let is_structured =
                        matches!(self.types[0].category(), TypeCategory::Array | TypeCategory::Composite)
                            || self.types[0].oid == SqlType::RECORD.oid;
                    text.push_str(if is_structured && !first.is_null() { ", \n " } else { ", " });
                }
                write_json(text, first, self.types[0], ctx)?;
            }
            Content::ObjectText(text) => {
                text.push_str(if text.is_empty() { "" } else { ", " });
                // Writing to a string cannot fail.
                let _ = escape_into(text, &key);
                text.push_str(" : ");
                write_json(text, second, self.types[1], ctx)?;
            }
            Content::Array(elements) => {
                self.bytes += size_of::<Datum>() + first.heap_bytes();
                elements.push(jsonb_of(first, self.types[0], ctx)?.within_depth_limit(1)?);
            }
            Content::Object(pairs) => {
                self.bytes += 2 * size_of::<Datum>() + key.len() + second.heap_bytes();
                let value = jsonb_of(second, self.types[1], ctx)?.within_depth_limit(1)?;
                if !(self.skips_nulls && matches!(value, Jsonb::Null)) {
                    pairs.push((key.into(), value));
                }
            }
        }
        Ok(())
    }

    /// NULL if there was no row.
    pub fn finish(self) -> Datum {
        match self.content {
            _ if !self.has_rows => Datum::Null,
            Content::ArrayText(text) => Datum::text(["[", &text, "]"].concat()),
            Content::ObjectText(text) => Datum::text(format!("{{ {text} }}")),
            Content::Array(elements) => Datum::Jsonb(Jsonb::Array(elements.into()).into()),
            Content::Object(pairs) => Datum::Jsonb(Jsonb::object(pairs).into()),
        }
    }

    pub fn bytes(&self) -> usize {
        match &self.content {
            Content::ArrayText(text) | Content::ObjectText(text) => text.len() + self.bytes,
            Content::Array(_) | Content::Object(_) => self.bytes,
        }
    }
}

fn key(value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
    if value.is_null() {
        return Err(SqlError::invalid_parameter("field name must not be null"));
    }
    key_of(value, ty, ctx)
}
