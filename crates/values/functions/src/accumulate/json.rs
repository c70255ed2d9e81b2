//! `json_agg`, `json_object_agg` and their jsonb counterparts.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::json::{Jsonb, escape_into};
use types::{Datum, EvalContext, SqlType, TypeCategory};

use crate::scalar::{jsonb_of, key_of, write_json};

#[derive(Clone, Debug)]
pub(super) struct Document {
    content: Content,
    /// The types of the first argument and, for objects, the second.
    types: [SqlType; 2],
    /// The memory of a jsonb document, updated with each value.
    bytes: usize,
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
        let content = match name {
            "json_agg" => Content::ArrayText(String::new()),
            "json_object_agg" => Content::ObjectText(String::new()),
            "jsonb_agg" => Content::Array(Vec::new()),
            "jsonb_object_agg" => Content::Object(Vec::new()),
            _ => return None,
        };
        Some(Document { content, types, bytes: 0 })
    }

    pub fn add(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<()> {
        let (first, second) = (args.first().unwrap_or(&Datum::Null), args.get(1).unwrap_or(&Datum::Null));
        match &mut self.content {
            Content::ArrayText(text) => {
                if !text.is_empty() {
                    let is_structured =
                        matches!(self.types[0].category(), TypeCategory::Array | TypeCategory::Composite)
                            || self.types[0].oid == SqlType::RECORD.oid;
                    text.push_str(if is_structured && !first.is_null() { ", \n " } else { ", " });
                }
                write_json(text, first, self.types[0], ctx)?;
            }
            Content::ObjectText(text) => {
                let key = key(first, self.types[0], ctx)?;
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
                let key = key(first, self.types[0], ctx)?;
                self.bytes += 2 * size_of::<Datum>() + key.len() + second.heap_bytes();
                pairs.push((key.into(), jsonb_of(second, self.types[1], ctx)?.within_depth_limit(1)?));
            }
        }
        Ok(())
    }

    /// NULL if there was no row.
    pub fn finish(self) -> Datum {
        match self.content {
            Content::ArrayText(text) if !text.is_empty() => Datum::text(format!("[{text}]")),
            Content::ObjectText(text) if !text.is_empty() => Datum::text(format!("{{ {text} }}")),
            Content::Array(elements) if !elements.is_empty() => Datum::Jsonb(Jsonb::Array(elements.into()).into()),
            Content::Object(pairs) if !pairs.is_empty() => Datum::Jsonb(Jsonb::object(pairs).into()),
            _ => Datum::Null,
        }
    }

    pub fn bytes(&self) -> usize {
        match &self.content {
            Content::ArrayText(text) | Content::ObjectText(text) => text.len(),
            Content::Array(_) | Content::Object(_) => self.bytes,
        }
    }
}

fn key(value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
    if value.is_null() {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "field name must not be null"));
    }
    key_of(value, ty, ctx)
}
