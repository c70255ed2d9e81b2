//! The type jsonpath: SQL/JSON paths.

mod lexer;
mod parse;
mod syntax;

pub use parse::compile_regex;
pub use syntax::{JsonPath, LAST_LEVEL, Node, Step};

use super::CustomType;
use crate::binary::{invalid, write_text};
use crate::{CustomValue, Datum, EvalContext, SqlType};
use sqlstate::SqlResult;

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::JSONPATH,
    parse: |text, _, _| parse::parse(text).map(Datum::custom),
    receive: |input, _, ctx| match input.u8()? {
        BINARY_VERSION => parse::parse(&input.text(ctx)?).map(Datum::custom),
        _ => Err(invalid("unsupported jsonpath version number")),
    },
    load: Some(load),
    ordered: false,
};

const BINARY_VERSION: u8 = 1;

/// The stored form is the binary form, but the limit on input does not apply to it.
fn load(body: &[u8], _: SqlType) -> Option<Datum> {
    let text = std::str::from_utf8(body.strip_prefix(&[BINARY_VERSION])?).ok()?;
    parse::parse_canonical(text).ok().map(Datum::custom)
}

impl CustomValue for JsonPath {
    fn ty(&self) -> SqlType {
        SqlType::JSONPATH
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        out.push_str(&self.to_string());
        Ok(())
    }

    fn write_binary(&self, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.push(BINARY_VERSION);
        write_text(out, &self.to_string(), ctx)
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        out.extend(self.to_string().into_bytes());
    }

    fn heap_bytes(&self) -> usize {
        self.text_bytes * 16
    }
}
