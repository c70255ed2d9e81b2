//! Encodes result rows. Each value is written once, into its place in the message, and its length is filled in afterwards.

use planner::plan::Field;
use sql::session::Formats;
use sql::{SqlError, SqlResult};
use types::encoding::Converter;
use types::{Datum, EvalContext, SqlType};

/// Leaves room for the lengths of all columns within a 32-bit message length.
const ROW_BYTES_MAX: usize = i32::MAX as usize - (1 << 20);

const LENGTH_BYTES: usize = size_of::<i32>();

/// A message up to this size needs no check of the limits.
const SMALL_BYTES_MAX: usize = 64 << 10;

pub(crate) struct RowEncoder<'a> {
    fields: &'a [Field],
    formats: &'a Formats,
    converter: Converter,
    /// Strings are sent as they are stored.
    copies_strings: bool,
    ctx: &'a EvalContext<'a>,
}

impl<'a> RowEncoder<'a> {
    pub fn new(fields: &'a [Field], formats: &'a Formats, ctx: &'a EvalContext<'a>) -> RowEncoder<'a> {
        let converter = ctx.environment.client_encoding();
        // Only `"char"` has a binary form that differs from its text.
        let is_copied = |(position, field): (usize, &Field)| match formats.of(position) {
            0 => true,
            format => format == 1 && field.ty.oid != SqlType::CHAR.oid,
        };
        let copies_strings =
            converter.is_identity() && (formats.are_text() || fields.iter().enumerate().all(is_copied));
        RowEncoder { fields, formats, converter, copies_strings, ctx }
    }

    /// Appends a DataRow, or nothing if it fails.
    pub fn data_row(&self, row: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        let [high, low] = (row.len() as i16).to_be_bytes();
        self.message([b'D', 0, 0, 0, 0, high, low], row, out)
    }

    /// Appends a FunctionCallResponse with the only value of `row`, or nothing if it fails.
    pub fn function_call_response(&self, row: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        self.message([b'V', 0, 0, 0, 0], row, out)
    }

    /// `header` begins with the type of the message and the place for its length.
    fn message<const N: usize>(&self, header: [u8; N], row: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        let mut message = Unfinished { start: out.len(), is_finished: false, out };
        let (start, out) = (message.start, &mut *message.out);
        out.extend_from_slice(&header);
        for (position, (value, field)) in row.iter().zip(self.fields).enumerate() {
            match value {
                Datum::Null => out.extend_from_slice(&(-1_i32).to_be_bytes()),
                Datum::Text(text) if self.copies_strings && out.len() - start + text.len() <= SMALL_BYTES_MAX => {
                    out.extend_from_slice(&(text.len() as i32).to_be_bytes());
                    out.extend_from_slice(text.as_bytes());
                }
                _ => self.value(value, field.ty, self.formats.of(position), start, out)?,
            }
        }
        fill_length(out, start + 1, start + 1);
        message.is_finished = true;
        Ok(())
    }

    fn value(&self, value: &Datum, ty: SqlType, format: i16, message_start: usize, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend_from_slice(&[0; LENGTH_BYTES]);
        let start = out.len();
        interrupt::reserve_encoded(value.shallow_bytes())?;
        match format {
            0 => {
                value.to_text_bytes(ty, self.ctx, out)?;
                self.converter.encode(out, start)?;
            }
            1 => value.to_binary(ty, self.ctx, out)?,
            other => return Err(SqlError::invalid_parameter(format!("unsupported format code: {other}"))),
        }
        if out.len() - message_start > ROW_BYTES_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "a row is larger than a message can be"));
        }
        interrupt::reserve_encoded(out.len() - message_start)?;
        fill_length(out, start - LENGTH_BYTES, start);
        Ok(())
    }
}

/// Removes the beginning of a message after an error, and when a checkpoint unwinds.
struct Unfinished<'o> {
    out: &'o mut Vec<u8>,
    start: usize,
    is_finished: bool,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.out.truncate(self.start);
        }
    }
}

/// Writes at `position` the number of bytes from `start` on.
fn fill_length(out: &mut [u8], position: usize, start: usize) {
    let length = (out.len() - start) as i32;
    out[position..][..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_fails_leaves_the_earlier_ones_whole() {
        let fields = [SqlType::TEXT, SqlType::INT4, SqlType::INT4];
        let fields = fields.map(|ty| Field { name: "x".into(), ty, origin: None });
        let (ctx, formats) = (EvalContext::detached(), Formats::new(&[0, 1, 7]));
        let (encoder, mut out) = (RowEncoder::new(&fields, &formats, &ctx), Vec::new());
        encoder.data_row(&[Datum::text("ab"), Datum::Int4(5), Datum::Null], &mut out).unwrap();
        let error = encoder.data_row(&[Datum::text("cd"), Datum::Int4(6), Datum::Int4(7)], &mut out).unwrap_err();
        assert_eq!(error.state(), sqlstate::INVALID_PARAMETER_VALUE);
        assert_eq!(out, b"D\0\0\0\x18\0\x03\0\0\0\x02ab\0\0\0\x04\0\0\0\x05\xff\xff\xff\xff");
    }

    #[test]
    fn a_copied_string_equals_an_encoded_one() {
        let fields = [SqlType::TEXT; 3].map(|ty| Field { name: "x".into(), ty, origin: None });
        let (ctx, formats) = (EvalContext::detached(), Formats::new(&[1, 0, 1]));
        assert!(RowEncoder::new(&fields, &formats, &ctx).copies_strings);
        for length in [0, 1, SMALL_BYTES_MAX / 2, SMALL_BYTES_MAX] {
            let row = [Datum::text("ä"), Datum::text("x".repeat(length)), Datum::text("y".repeat(length))];
            let [copied, encoded] = [true, false].map(|copies_strings| {
                let mut out = Vec::new();
                let encoder = RowEncoder { copies_strings, ..RowEncoder::new(&fields, &formats, &ctx) };
                encoder.data_row(&row, &mut out).unwrap();
                out
            });
            assert_eq!(copied, encoded, "{length}");
        }
    }
}
