//! Turns the client's data into rows of values for the copied columns.

use std::sync::Arc;

use executor::Batch;
use functions::PostponedChecks;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CopyFormat, CopyHeader};
use types::encoding::utf8_text;
use types::{Datum, EvalContext};

use crate::columns::Column;
use crate::csv::Forced;
use crate::fields::{Fields, bad_format};
use crate::lines::Lines;
use crate::options::Options;
use crate::rejects::Rejects;
use crate::{binary, csv, text};

pub(crate) struct RowReader {
    source: Source,
    parser: RowParser,
    /// The next line names the columns.
    awaits_header: bool,
    /// No more data will be fed.
    is_complete: bool,
}

enum Source {
    Lines(Lines),
    Binary(binary::Reader),
}

impl RowReader {
    pub fn new(options: Arc<Options>, forced: Forced, relation: String, columns: Vec<Column>) -> RowReader {
        let source = match options.format {
            CopyFormat::Text => Source::Lines(Lines::new(None, options.converter)),
            CopyFormat::Csv => Source::Lines(Lines::new(Some((options.quote, options.escape)), options.converter)),
            CopyFormat::Binary => Source::Binary(binary::Reader::default()),
        };
        let awaits_header = options.header != CopyHeader::No;
        let parser =
            RowParser { options, forced, relation, columns, fields: Fields::default(), line: 0, rejects: None };
        RowReader { source, parser, awaits_header, is_complete: false }
    }

    /// Applies the options DEFAULT and ON_ERROR.
    pub fn tolerating(mut self, default_marker: Option<String>, rejects: Option<Arc<Rejects>>) -> RowReader {
        self.parser.fields.default_marker = default_marker.map(String::into_bytes);
        self.parser.rejects = rejects;
        self
    }

    pub fn feed(&mut self, data: &[u8]) -> SqlResult<()> {
        match &mut self.source {
            Source::Lines(lines) => lines.feed(data)?,
            Source::Binary(reader) => reader.feed(data),
        }
        Ok(())
    }

    /// Notes that no more data will be fed.
    pub fn finish(&mut self) -> SqlResult<()> {
        self.is_complete = true;
        match &mut self.source {
            Source::Lines(lines) => lines.finish(),
            Source::Binary(_) => Ok(()),
        }
    }

    /// The number of the last line that was read.
    pub fn line(&self) -> u64 {
        self.parser.line
    }

    /// Calls `read`, and adds the checks of domains that its rows still need. ON_ERROR must know of a violation at once.
    pub fn postponing<T>(&mut self, checks: &mut PostponedChecks, read: impl FnOnce(&mut RowReader) -> T) -> T {
        if self.parser.rejects.is_some() { read(self) } else { checks.collect(|| read(self)) }
    }

    /// Appends the next row, unless it is rejected. Returns false until more is fed, and after the last.
    pub fn next(&mut self, eval: &EvalContext<'_>, rows: &mut Batch) -> SqlResult<bool> {
        let parser = &mut self.parser;
        match &mut self.source {
            Source::Binary(reader) => {
                if reader.next(parser.columns.len(), &mut parser.fields)? {
                    return parser.binary_row(eval, rows).map(|()| true);
                }
                if self.is_complete {
                    reader.end()?;
                }
                Ok(false)
            }
            Source::Lines(lines) => loop {
                let (line, number) = match lines.next() {
                    Ok(Some(line)) => line,
                    // Empty input has an empty header.
                    Ok(None) if self.is_complete && self.awaits_header => (&[][..], 1),
                    Ok(None) => return Ok(false),
                    Err(error) => {
                        parser.line = lines.number();
                        return Err(parser.in_context(error, String::new()));
                    }
                };
                parser.line = number;
                if !std::mem::take(&mut self.awaits_header) {
                    return parser.text_row(line, eval, rows).map(|()| true);
                }
                if parser.options.header == CopyHeader::Match {
                    let checked = parser
                        .split(line)
                        .and_then(|()| check_header(&parser.options, &parser.columns, &parser.fields));
                    checked.map_err(|error| parser.in_line(error, line))?;
                }
            },
        }
    }
}

/// Makes a row of one line, or of one binary tuple.
struct RowParser {
    options: Arc<Options>,
    forced: Forced,
    relation: String,
    columns: Vec<Column>,
    fields: Fields,
    rejects: Option<Arc<Rejects>>,
    /// The number of the line, for errors.
    line: u64,
}

impl RowParser {
    fn split(&mut self, line: &[u8]) -> SqlResult<()> {
        match self.options.format {
            // A table without columns has empty lines.
            _ if self.columns.is_empty() && line.is_empty() => self.fields.clear(),
            CopyFormat::Csv => csv::split(line, &self.options, &self.forced, &mut self.fields)?,
            _ => text::split(line, self.options.delimiter, &self.options.null, &mut self.fields)?,
        }
        Ok(())
    }

    fn text_row(&mut self, line: &[u8], eval: &EvalContext<'_>, rows: &mut Batch) -> SqlResult<()> {
        self.split(line).map_err(|error| self.in_line(error, line))?;
        if self.fields.len() > self.columns.len() {
            return Err(self.in_line(bad_format("extra data after last expected column"), line));
        }
        // One validation of all fields is cheaper than one of each.
        let all = utf8_text(&self.fields.bytes).unwrap_or_default();
        let value = |(at, column): (usize, &Column)| {
            if at == self.fields.len() {
                return Err(self.in_line(bad_format(format!("missing data for column \"{}\"", column.name)), line));
            }
            let Some((start, end)) = self.fields.bounds[at] else { return Ok(Datum::Null) };
            let bytes = &self.fields.bytes[start..end];
            let text = all.get(start..end).map_or_else(|| utf8_text(bytes), Ok);
            let value = text.and_then(|text| Datum::parse(text, column.ty, eval));
            value.map_err(|error| self.in_context(error, format!(", column {}: \"{}\"", column.name, shown(bytes))))
        };
        let values = self.columns.iter().enumerate().map(value);
        if self.rejects.is_none() && self.fields.default_marker.is_none() {
            return rows.try_push(values);
        }
        self.tolerant_row(values, eval, rows)
    }

    fn tolerant_row(
        &self,
        values: impl Iterator<Item = SqlResult<Datum>>,
        eval: &EvalContext<'_>,
        rows: &mut Batch,
    ) -> SqlResult<()> {
        let is_default = |at: usize| self.fields.defaulted.binary_search(&at).is_ok();
        let mut row = Vec::with_capacity(self.columns.len());
        for ((at, column), value) in self.columns.iter().enumerate().zip(values) {
            let Some(rejects) = self.rejects.as_ref().filter(|_| !is_default(at)) else {
                row.push(value?);
                continue;
            };
            match value.and_then(|value| eval.check_domain(value, column.declared)) {
                Err(error)
                    if error.kind().is_invalid_input()
                        && !matches!(
                            error.state(),
                            sqlstate::BAD_COPY_FILE_FORMAT | sqlstate::CHARACTER_NOT_IN_REPERTOIRE
                        ) =>
                {
                    let input =
                        self.fields.get(at).map_or("null input".to_owned(), |bytes| format!("\"{}\"", shown(bytes)));
                    return rejects
                        .skip(self.line, column.name.as_str(), &input)
                        .map_err(|error| self.in_context(error, format!(", column {}: {input}", column.name)));
                }
                value => row.push(value?),
            }
        }
        if self.fields.default_marker.is_some() {
            row.extend((0..self.columns.len()).map(|at| Datum::Bool(is_default(at))));
        }
        rows.push(row);
        Ok(())
    }

    fn binary_row(&mut self, eval: &EvalContext<'_>, rows: &mut Batch) -> SqlResult<()> {
        self.line += 1;
        let value = |(at, column): (usize, &Column)| {
            let value = self.fields.get(at).map_or(Ok(Datum::Null), |bytes| Datum::from_binary(bytes, column.ty, eval));
            value.map_err(|error| self.in_context(error, format!(", column {}", column.name)))
        };
        rows.try_push(self.columns.iter().enumerate().map(value))
    }

    fn in_line(&self, error: SqlError, line: &[u8]) -> SqlError {
        self.in_context(error, format!(": \"{}\"", shown(line)))
    }

    fn in_context(&self, mut error: SqlError, particulars: String) -> SqlError {
        error.0.context = Some(format!("COPY {}, line {}{particulars}", self.relation, self.line));
        error
    }
}

/// HEADER MATCH: the first line has the columns' names.
fn check_header(options: &Options, columns: &[Column], fields: &Fields) -> SqlResult<()> {
    let (got, expected) = (fields.len(), columns.len());
    if got != expected {
        let message = format!("wrong number of fields in header line: got {got}, expected {expected}");
        return Err(bad_format(message));
    }
    for (at, column) in columns.iter().enumerate() {
        let field = fields.get(at).map(String::from_utf8_lossy);
        if field.as_deref() != Some(column.name.as_str()) {
            let null = || format!("null value (\"{}\")", String::from_utf8_lossy(&options.null));
            let got = field.map_or_else(null, |field| format!("\"{field}\""));
            let expected = &column.name;
            let message =
                format!("column name mismatch in header line field {}: got {got}, expected \"{expected}\"", at + 1);
            return Err(bad_format(message));
        }
    }
    Ok(())
}

/// At most a hundred bytes of the data.
fn shown(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 100;
    let text = String::from_utf8_lossy(bytes);
    if text.len() <= BYTES_MAX {
        text.into_owned()
    } else {
        format!("{}...", &text[..text.floor_char_boundary(BYTES_MAX)])
    }
}
