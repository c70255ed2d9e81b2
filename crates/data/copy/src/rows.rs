//! Turns the client's data into rows of values for the copied columns.

use std::mem::{replace, take};
use std::ops::RangeInclusive;
use std::sync::Arc;

use executor::{BATCH_ROWS, Batch};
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

/// A batch of wide lines ends at about this size.
const BATCH_BYTES: usize = 1 << 20;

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
        let (forced, relation, columns) = (Arc::new(forced), relation.into(), columns.into());
        let parser =
            RowParser { options, forced, relation, columns, fields: Fields::default(), line: 0, rejects: None };
        RowReader { source, parser, awaits_header, is_complete: false }
    }

    /// Chooses the rules of version 18 for the end-of-copy marker.
    pub fn with_strict_marker(mut self, is_strict: bool) -> RowReader {
        if let Source::Lines(lines) = &mut self.source {
            lines.is_marker_strict = is_strict;
        }
        self
    }

    /// Applies the options DEFAULT and ON_ERROR.
    pub fn tolerating(mut self, default_marker: Option<String>, rejects: Option<Arc<Rejects>>) -> RowReader {
        self.parser.fields = Fields::with_default_marker(default_marker.map(String::into_bytes));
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

    pub fn skips_errors(&self) -> bool {
        self.parser.rejects.is_some()
    }

    /// An empty batch for the next lines, which are expected to be as long as those of `previous`.
    pub fn begin_batch(&self, previous: Option<&LineBatch>) -> LineBatch {
        let RowParser { options, forced, relation, columns, fields, rejects, line } = &self.parser;
        let parser = RowParser {
            options: options.clone(),
            forced: forced.clone(),
            relation: relation.clone(),
            columns: columns.clone(),
            fields: Fields::with_default_marker(fields.default_marker.clone()),
            rejects: rejects.clone(),
            line: *line,
        };
        let parsed =
            ParsedLines { rows: Batch::default(), checks: PostponedChecks::default(), numbers: line + 1..=*line };
        let (bytes, lines) = previous.map_or((0, 0), |it| (BATCH_BYTES.min(it.bytes + it.bytes / 8), it.lines));
        LineBatch {
            parser,
            data: Vec::with_capacity(bytes),
            ends: Vec::with_capacity(lines),
            bounds: Vec::new(),
            lines: 0,
            bytes: 0,
            parsed,
        }
    }

    /// Appends the next row, unless it is rejected, and adds the checks that it still needs. Returns false until more is fed, and
    /// after the last.
    pub fn next(&mut self, eval: &EvalContext<'_>, rows: &mut Batch, checks: &mut PostponedChecks) -> SqlResult<bool> {
        self.next_line(|parser, line| parser.postponing(checks, |parser| parser.row(line, eval, rows)))
    }

    /// Calls `visit` with the next line, or with `None` for a binary tuple, whose fields are then in the parser.
    #[inline]
    fn next_line(&mut self, visit: impl FnOnce(&mut RowParser, Option<&[u8]>) -> SqlResult<()>) -> SqlResult<bool> {
        let parser = &mut self.parser;
        match &mut self.source {
            Source::Binary(reader) => {
                if reader.next(parser.columns.len(), &mut parser.fields)? {
                    parser.line += 1;
                    return visit(parser, None).map(|()| true);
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
                if !take(&mut self.awaits_header) {
                    return visit(parser, Some(line)).map(|()| true);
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

pub(crate) struct ParsedLines {
    /// The fields of each line.
    pub rows: Batch,
    pub checks: PostponedChecks,
    pub numbers: RangeInclusive<u64>,
}

/// Consecutive lines or binary tuples, which any thread can parse.
pub(crate) struct LineBatch {
    parser: RowParser,
    /// The lines that are not parsed yet, and the end and the number of each.
    data: Vec<u8>,
    ends: Vec<(usize, u64)>,
    /// The bounds of all fields of binary tuples, each within its tuple.
    bounds: Vec<Option<(usize, usize)>>,
    /// The count and the size of all lines.
    lines: usize,
    bytes: usize,
    parsed: ParsedLines,
}

impl LineBatch {
    pub fn is_empty(&self) -> bool {
        self.lines == 0
    }

    /// An estimate of the memory that the lines and their rows take.
    pub fn memory_bytes(&self) -> usize {
        2 * self.bytes + self.lines * self.parser.columns.len() * size_of::<Datum>()
    }

    /// Adds the lines that the reader has. Returns true if the batch is full.
    pub fn fill(&mut self, reader: &mut RowReader) -> SqlResult<bool> {
        while self.lines < BATCH_ROWS && self.bytes < BATCH_BYTES {
            if !reader.next_line(|parser, line| self.push(parser, line))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    #[inline]
    fn push(&mut self, from: &RowParser, line: Option<&[u8]>) -> SqlResult<()> {
        let bytes = line.unwrap_or(&from.fields.bytes);
        interrupt::reserve_encoded(bytes.len())?;
        self.data.extend_from_slice(bytes);
        self.ends.push((self.data.len(), from.line));
        if line.is_none() {
            self.bounds.extend_from_slice(&from.fields.bounds);
        }
        (self.lines, self.bytes) = (self.lines + 1, self.bytes + bytes.len());
        self.parsed.numbers = *self.parsed.numbers.start()..=from.line;
        Ok(())
    }

    /// Parses the lines that were added since the last call.
    pub fn parse(&mut self, eval: &EvalContext<'_>) -> SqlResult<()> {
        let (data, ends, bounds) = (take(&mut self.data), take(&mut self.ends), take(&mut self.bounds));
        let (ParsedLines { rows, checks, .. }, width) = (&mut self.parsed, self.parser.columns.len());
        if rows.is_empty() {
            *rows = Batch::with_capacity(ends.len(), width);
        }
        self.parser.postponing(checks, |parser| {
            let mut start = 0;
            for (position, (end, number)) in ends.into_iter().enumerate() {
                let bytes = &data[replace(&mut start, end)..end];
                parser.line = number;
                let is_binary = parser.options.format == CopyFormat::Binary;
                if is_binary {
                    parser.fields.clear();
                    parser.fields.extend(bytes);
                    parser.fields.bounds.extend_from_slice(&bounds[position * width..][..width]);
                }
                parser.row((!is_binary).then_some(bytes), eval, rows)?;
            }
            Ok(())
        })
    }

    pub fn finish(self) -> ParsedLines {
        assert!(self.ends.is_empty(), "all lines are parsed");
        self.parsed
    }
}

/// Makes a row of one line, or of one binary tuple.
struct RowParser {
    options: Arc<Options>,
    forced: Arc<Forced>,
    relation: Arc<str>,
    columns: Arc<[Column]>,
    fields: Fields,
    rejects: Option<Arc<Rejects>>,
    /// The number of the line, for errors.
    line: u64,
}

impl RowParser {
    /// Calls `parse`, and adds the checks of domains that its rows still need. ON_ERROR must know of a violation at once.
    fn postponing<T>(&mut self, checks: &mut PostponedChecks, parse: impl FnOnce(&mut RowParser) -> T) -> T {
        if self.rejects.is_some() { parse(self) } else { checks.collect(|| parse(self)) }
    }

    /// Without a line, it parses the binary tuple in its fields.
    fn row(&mut self, line: Option<&[u8]>, eval: &EvalContext<'_>, rows: &mut Batch) -> SqlResult<()> {
        match line {
            Some(line) => self.text_row(line, eval, rows),
            None => self.binary_row(eval, rows),
        }
    }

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
