//! Reading and writing the parts of PostgreSQL's binary value formats.

use std::borrow::Cow;

use crate::{Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

/// The bytes that remain to be read.
pub(crate) struct Input<'a>(pub &'a [u8]);

pub(crate) fn insufficient() -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message")
}

pub(crate) fn invalid(message: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_BINARY_REPRESENTATION, message)
}

impl<'a> Input<'a> {
    pub fn take<const N: usize>(&mut self) -> SqlResult<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk().ok_or_else(insufficient)?;
        self.0 = rest;
        Ok(*head)
    }

    pub fn u8(&mut self) -> SqlResult<u8> {
        self.take().map(u8::from_be_bytes)
    }

    pub fn u16(&mut self) -> SqlResult<u16> {
        self.take().map(u16::from_be_bytes)
    }

    pub fn i32(&mut self) -> SqlResult<i32> {
        self.take().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> SqlResult<i64> {
        self.take().map(i64::from_be_bytes)
    }

    pub fn f64(&mut self) -> SqlResult<f64> {
        self.take().map(f64::from_be_bytes)
    }

    /// The number of items that follow, each of at least `item_bytes`. The check precedes any allocation.
    pub fn count(&mut self, item_bytes: usize) -> SqlResult<usize> {
        usize::try_from(self.i32()?).ok().filter(|count| *count <= self.0.len() / item_bytes).ok_or_else(insufficient)
    }

    pub fn bytes(&mut self, length: usize) -> SqlResult<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(insufficient)
    }

    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// The remaining bytes, which are text in the client's encoding.
    pub fn text(&mut self, ctx: &EvalContext<'_>) -> SqlResult<Cow<'a, str>> {
        ctx.environment.client_encoding().text(self.rest())
    }

    /// A value preceded by its length; length -1 is NULL.
    pub fn sized(&mut self, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        match self.i32()? {
            -1 => Ok(Datum::Null),
            length => Datum::from_binary(self.bytes(usize::try_from(length).map_err(|_| insufficient())?)?, ty, ctx),
        }
    }
}

/// The counterpart of [`Input::text`].
pub(crate) fn write_text(out: &mut Vec<u8>, text: &str, ctx: &EvalContext<'_>) -> SqlResult<()> {
    let start = out.len();
    out.extend_from_slice(text.as_bytes());
    ctx.environment.client_encoding().encode(out, start)
}

/// The counterpart of [`Input::sized`].
pub(crate) fn write_sized(out: &mut Vec<u8>, value: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<()> {
    if value.is_null() {
        out.extend_from_slice(&(-1_i32).to_be_bytes());
        return Ok(());
    }
    with_length(out, |out| value.to_binary(ty, ctx, out))
}

/// Precedes the bytes that `write` appends by their length.
pub(crate) fn with_length(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> SqlResult<()>) -> SqlResult<()> {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out)?;
    let length = i32::try_from(out.len() - start - 4)
        .map_err(|_| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "value is too long for the binary format"))?;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}
