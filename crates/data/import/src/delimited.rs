//! Splits CSV and TSV into records, by RFC 4180 or as COPY does. Spaces around a value are dropped unless they are
//! within its quotes, or the file has the format of COPY.

use crate::text::{Lines, RECORD_BYTES_MAX};
use crate::{Cell, Error, Origin, Quoting, Record};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    #[default]
    BeforeValue,
    InValue,
    InQuotes,
    /// After a quote that either ends the value or is the first of two.
    AfterQuote,
    /// After the closing quote and a space.
    AfterValue,
    AfterBackslash,
    /// After `\N`, which is NULL if it is the whole value.
    AfterNull,
}

#[derive(Default)]
struct Splitter {
    quoting: Quoting,
    record: Record,
    cell: Cell,
    position: Position,
}

/// The line breaks that end a row. MySQL escapes the line feeds of a value, but not its carriage returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RowEnd {
    #[default]
    Any,
    /// A carriage return is part of a value unless a line feed follows it.
    ReturnAndLineFeed,
    /// Every carriage return is part of a value.
    LineFeed,
}

impl RowEnd {
    /// For a file with backslash escapes. One row that ends with a bare line feed decides for all.
    pub fn find(mut lines: Lines) -> Result<RowEnd, Error> {
        let mut end = RowEnd::Any;
        while let Some(line) = lines.next()? {
            let Some(content) = line.strip_suffix('\n') else { continue };
            let backslashes = content.len() - content.trim_end_matches('\\').len();
            if !content.ends_with('\r') && backslashes.is_multiple_of(2) {
                return Ok(RowEnd::LineFeed);
            }
            end = RowEnd::ReturnAndLineFeed;
        }
        Ok(end)
    }
}

pub(crate) fn next_record(
    lines: &mut Lines,
    separator: char,
    quoting: Quoting,
    row_end: RowEnd,
) -> Result<Option<Record>, Error> {
    let (mut splitter, number) = (Splitter { quoting, ..Splitter::default() }, lines.number + 1);
    let push = if quoting == Quoting::Backslash { Splitter::push_escaped } else { Splitter::push };
    while let Some(line) = lines.next()?.filter(|_| splitter.record.raw.len() <= RECORD_BYTES_MAX) {
        let content = match line.strip_suffix('\n') {
            Some(content) if row_end == RowEnd::LineFeed => content,
            _ => line.trim_end_matches(['\r', '\n']),
        };
        content.chars().for_each(|letter| push(&mut splitter, letter, separator));
        let has_return_in_value = row_end != RowEnd::Any && line.ends_with('\r');
        if !(has_return_in_value || matches!(splitter.position, Position::InQuotes | Position::AfterBackslash)) {
            splitter.record.raw.push_str(content);
            splitter.end_cell();
            return Ok(Some(Record { line: number, ..splitter.record }));
        }
        line[content.len()..].chars().for_each(|letter| push(&mut splitter, letter, separator));
        splitter.record.raw.push_str(line);
    }
    match splitter.position {
        Position::BeforeValue => Ok(None),
        Position::InQuotes => Err(Error::Unreadable(format!("a quote on line {number} is not closed (see --quoting)"))),
        _ if splitter.record.raw.ends_with('\r') => {
            Err(Error::Unreadable(format!("the row on line {number} does not end with a line feed (see --quoting)")))
        }
        _ => Err(Error::Unreadable(format!("the row on line {number} ends with a backslash (see --quoting)"))),
    }
}

/// True for a record without any value. `\N` counts as one.
pub(crate) fn is_empty(record: &Record) -> bool {
    record.cells.iter().all(|cell| cell.text.is_empty()) && !record.raw.contains('N')
}

impl Splitter {
    fn push_escaped(&mut self, letter: char, separator: char) {
        use Position::*;
        self.position = match (self.position, letter) {
            (AfterBackslash, _) => {
                self.cell.text.push(unescape(letter));
                if self.cell.text == "N" { AfterNull } else { InValue }
            }
            _ if letter == separator => return self.end_cell(),
            (_, '\\') => AfterBackslash,
            _ => {
                self.cell.text.push(letter);
                InValue
            }
        };
    }

    fn push(&mut self, letter: char, separator: char) {
        use Position::*;
        self.position = match (self.position, letter) {
            (InQuotes, '"') => AfterQuote,
            (InQuotes, _) | (AfterQuote, '"') => {
                self.cell.text.push(letter);
                InQuotes
            }
            _ if letter == separator => return self.end_cell(),
            (BeforeValue, '"') if self.quoting == Quoting::Csv => {
                self.cell.origin = Origin::Quoted;
                InQuotes
            }
            (BeforeValue, ' ' | '\t') => BeforeValue,
            (AfterQuote | AfterValue, ' ' | '\t') => AfterValue,
            (AfterQuote | AfterValue, _) => {
                let field = self.record.cells.len() + 1;
                self.record.problem = Some(format!("field {field} continues after its closing quote (see --quoting)"));
                InValue
            }
            (BeforeValue | InValue | AfterBackslash | AfterNull, _) => {
                self.cell.text.push(letter);
                InValue
            }
        };
    }

    fn end_cell(&mut self) {
        if self.position == Position::AfterNull {
            self.cell = Cell::default();
        } else if self.quoting == Quoting::Backslash {
            self.cell.origin = Origin::Quoted;
        } else if self.cell.origin == Origin::Unquoted {
            self.cell.text.truncate(self.cell.text.trim_end_matches([' ', '\t']).len());
        }
        self.record.cells.push(std::mem::take(&mut self.cell));
        self.position = Position::BeforeValue;
    }
}

fn unescape(letter: char) -> char {
    match letter {
        '0' => '\0',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other => other,
    }
}
