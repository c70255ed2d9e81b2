//! Splits CSV and TSV into records, by RFC 4180. Spaces around a value are dropped unless they are within its quotes.

use crate::source::{Lines, RECORD_BYTES_MAX};
use crate::{Cell, Error, Origin, Record};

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
}

#[derive(Default)]
struct Splitter {
    record: Record,
    cell: Cell,
    position: Position,
}

/// The next record that has a value. Empty rows are skipped.
pub(crate) fn next_record(lines: &mut Lines, separator: char) -> Result<Option<Record>, Error> {
    let mut splitter = Splitter::default();
    splitter.record.line = lines.number + 1;
    while let Some(line) = lines.next()? {
        let content = line.trim_end_matches(['\r', '\n']);
        content.chars().for_each(|letter| splitter.push(letter, separator));
        if splitter.position == Position::InQuotes {
            splitter.cell.text.push_str(&line[content.len()..]);
            splitter.record.raw.push_str(line);
            if splitter.record.raw.len() > RECORD_BYTES_MAX {
                break;
            }
            continue;
        }
        splitter.record.raw.push_str(content);
        splitter.end_cell();
        if !splitter.record.cells.iter().all(|cell| cell.text.is_empty()) {
            return Ok(Some(splitter.record));
        }
        splitter = Splitter::default();
        splitter.record.line = lines.number + 1;
    }
    match splitter.position {
        Position::InQuotes => Err(Error::Unreadable(format!("a quote on line {} is not closed", splitter.record.line))),
        _ => Ok(None),
    }
}

impl Splitter {
    fn push(&mut self, letter: char, separator: char) {
        use Position::*;
        self.position = match (self.position, letter) {
            (InQuotes, '"') => AfterQuote,
            (InQuotes, _) | (AfterQuote, '"') => {
                self.cell.text.push(letter);
                InQuotes
            }
            _ if letter == separator => return self.end_cell(),
            (BeforeValue, '"') => {
                self.cell.origin = Origin::Quoted;
                InQuotes
            }
            (BeforeValue, ' ' | '\t') => BeforeValue,
            (AfterQuote | AfterValue, ' ' | '\t') => AfterValue,
            (AfterQuote | AfterValue, _) => {
                let field = self.record.cells.len() + 1;
                self.record.problem = Some(format!("field {field} continues after its closing quote"));
                InValue
            }
            (BeforeValue | InValue, _) => {
                self.cell.text.push(letter);
                InValue
            }
        };
    }

    fn end_cell(&mut self) {
        if self.cell.origin == Origin::Unquoted {
            self.cell.text.truncate(self.cell.text.trim_end_matches([' ', '\t']).len());
        }
        self.record.cells.push(std::mem::take(&mut self.cell));
        self.position = Position::BeforeValue;
    }
}
