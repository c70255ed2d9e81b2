//! The extension ltree: paths of labels, and the two types of patterns for them.
//!
//! Labels follow the rules of PostgreSQL 16 and later: they may have hyphens, and up to 1000 characters.

mod label;
mod lquery;
mod path;

use sqlstate::{SqlError, SqlResult};

pub use self::label::LabelPattern;
pub use self::lquery::{Level, Lquery};
pub use self::path::Ltree;
use super::CustomType;
use super::boolean_query::{BooleanQuery, Step, syntax_error};
use super::scanner::Scanner;
use crate::{CustomValue, Datum, EvalContext, SqlType, binary};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::LTREE,
    parse: |text, ty, _| parse(text, ty),
    receive: |input, ty, ctx| match input.u8()? {
        BINARY_VERSION => parse(&input.text(ctx)?, ty),
        other => Err(binary::invalid(&format!("unsupported {ty} version number {other}"))),
    },
    load: None,
    ordered: true,
};

pub(super) const PATTERN_TYPES: CustomType =
    CustomType { is: |ty| matches!(ty, SqlType::LQUERY | SqlType::LTXTQUERY), ordered: false, ..TYPE };

/// The binary form of each type is this byte and the text form.
const BINARY_VERSION: u8 = 1;

/// A condition on the labels of a path, wherever they are in it.
pub type LtxtQuery = BooleanQuery<LabelPattern>;

fn parse(text: &str, ty: SqlType) -> SqlResult<Datum> {
    match ty.base() {
        SqlType::LTREE => Ltree::parse(text).map(Datum::custom),
        SqlType::LQUERY => Lquery::parse(text).map(Datum::custom),
        _ => LtxtQuery::parse(text, word).map(Datum::custom),
    }
}

fn word(input: &mut Scanner<'_>) -> SqlResult<LabelPattern> {
    if !input.rest.starts_with(label::is_label_char) {
        return Err(syntax_error("operand syntax error"));
    }
    let pattern = LabelPattern::read(input).map_err(|_| SqlError::invalid_parameter("word is too long"))?;
    if input.rest.starts_with(label::is_label_char) { Err(syntax_error("modifiers syntax error")) } else { Ok(pattern) }
}

fn query_bytes(query: &LtxtQuery) -> usize {
    query.item_bytes()
        + query.fold(|step: Step<'_, LabelPattern, usize>| match step {
            Step::Operand(pattern) => pattern.text.len(),
            Step::Not(only) => only,
            Step::And(left, right) | Step::Or(left, right) => left + right,
        })
}

macro_rules! textual {
    ($name:ty, $ty:ident, $bytes:path) => {
        impl CustomValue for $name {
            fn ty(&self) -> SqlType {
                SqlType::$ty
            }

            fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
                out.push_str(&self.to_string());
                Ok(())
            }

            fn write_binary(&self, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
                out.push(BINARY_VERSION);
                binary::write_text(out, &self.to_string(), ctx)
            }

            /// The end of a label sorts below every character.
            fn write_key(&self, out: &mut Vec<u8>) {
                out.extend(self.to_string().bytes().map(|byte| if byte == b'.' { 1 } else { byte }));
            }

            fn heap_bytes(&self) -> usize {
                size_of::<Self>() + $bytes(self)
            }
        }
    };
}

textual!(Ltree, LTREE, Ltree::text_bytes);
textual!(Lquery, LQUERY, Lquery::level_bytes);
textual!(LtxtQuery, LTXTQUERY, query_bytes);
