//! Turns rows into the data of COPY TO.

use planner::plan::Field;
use sqlstate::SqlResult;
use syntax::ast::{CopyFormat, CopyHeader};
use types::{Datum, EvalContext};

use crate::options::Options;
use crate::{binary, csv, text};

/// Messages for the client, one for each row.
pub struct Piece {
    pub data: Vec<u8>,
    /// Where each of them ends.
    pub ends: Vec<usize>,
}

impl Piece {
    pub fn with_capacity(bytes: usize) -> Piece {
        Piece { data: Vec::with_capacity(bytes), ends: Vec::new() }
    }

    fn end_message(&mut self) {
        self.ends.push(self.data.len());
    }

    pub fn clear(&mut self) {
        self.data.clear();
        self.ends.clear();
    }
}

/// Encodes the rows of one COPY TO.
pub struct Writer<'a> {
    options: &'a Options,
    fields: &'a [Field],
    /// For CSV, whether each column is always quoted (FORCE_QUOTE).
    force: Vec<bool>,
    /// A value's text before it is escaped.
    form: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub fn new(options: &'a Options, fields: &'a [Field]) -> SqlResult<Writer<'a>> {
        let names: Vec<String> = fields.iter().map(|field| field.name.clone()).collect();
        Ok(Writer { options, fields, force: options.force_quote.flags("FORCE_QUOTE", &names)?, form: Vec::new() })
    }

    pub fn begin(&self, piece: &mut Piece) -> SqlResult<()> {
        let out = &mut piece.data;
        if self.options.format == CopyFormat::Binary {
            // As in PostgreSQL, the header shares the first row's message.
            binary::put_header(out);
        } else if self.options.header != CopyHeader::No {
            for (at, field) in self.fields.iter().enumerate() {
                if at > 0 {
                    out.push(self.options.delimiter);
                }
                match self.options.format {
                    CopyFormat::Csv => {
                        csv::put(out, field.name.as_bytes(), self.options, false, self.fields.len() == 1);
                    }
                    _ => text::put(out, field.name.as_bytes(), self.options.delimiter),
                }
            }
            out.push(b'\n');
            self.options.converter.encode(out, 0)?;
            piece.end_message();
        }
        Ok(())
    }

    pub fn put(&mut self, piece: &mut Piece, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        let (start, out) = (piece.data.len(), &mut piece.data);
        if self.options.format == CopyFormat::Binary {
            self.put_binary(out, row, eval)?;
        } else {
            self.put_line(out, row, eval)?;
            self.options.converter.encode(out, start)?;
        }
        piece.end_message();
        Ok(())
    }

    fn put_line(&mut self, out: &mut Vec<u8>, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        let form = &mut self.form;
        for (at, (field, value)) in self.fields.iter().zip(row).enumerate() {
            if at > 0 {
                out.push(self.options.delimiter);
            }
            if value.is_null() {
                out.extend_from_slice(&self.options.null);
                continue;
            }
            interrupt::reserve_encoded(out.len() + value.shallow_bytes())?;
            interrupt::checkpoint();
            let form = if let Datum::Text(text) = value {
                text.as_bytes()
            } else {
                form.clear();
                value.to_text_bytes(field.ty, eval, form)?;
                &form[..]
            };
            match self.options.format {
                CopyFormat::Csv => csv::put(out, form, self.options, self.force[at], self.fields.len() == 1),
                _ => text::put(out, form, self.options.delimiter),
            }
        }
        out.push(b'\n');
        Ok(())
    }

    fn put_binary(&self, out: &mut Vec<u8>, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        out.extend_from_slice(&binary::column_count(self.fields.len())?.to_be_bytes());
        for (field, value) in self.fields.iter().zip(row) {
            interrupt::reserve_encoded(out.len() + value.shallow_bytes())?;
            if value.is_null() {
                out.extend_from_slice(&(-1_i32).to_be_bytes());
                continue;
            }
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            value.to_binary(field.ty, eval, out)?;
            let length = (out.len() - at - 4) as i32;
            out[at..at + 4].copy_from_slice(&length.to_be_bytes());
        }
        Ok(())
    }

    pub fn end(&self, piece: &mut Piece) {
        if self.options.format == CopyFormat::Binary {
            binary::put_trailer(&mut piece.data);
            piece.end_message();
        }
    }
}
