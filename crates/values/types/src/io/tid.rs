//! `tid`: a 32-bit block and a 16-bit offset, packed into one integer.

use std::fmt::Write;

use super::invalid_syntax;
use sqlstate::SqlResult;

/// As in PostgreSQL, text outside the parentheses is ignored. DuckDB sends quotes there.
pub(super) fn parse(text: &str) -> SqlResult<i64> {
    let inner = text.split_once(')').and_then(|(rest, _)| rest.split_once('(')).map(|(_, inner)| inner);
    let tid = inner.and_then(|inner| {
        let (block, offset) = inner.split_once(',')?;
        let (block, offset): (u32, u16) = (block.trim().parse().ok()?, offset.trim().parse().ok()?);
        Some(i64::from(block) << 16 | i64::from(offset))
    });
    tid.ok_or_else(|| invalid_syntax("tid", text))
}

pub(super) fn write(out: &mut String, tid: i64) {
    let _a_string_takes_everything = write!(out, "({},{})", tid >> 16, tid & 0xffff);
}
