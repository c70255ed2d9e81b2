//! The cells of one sheet in a temporary file, so that a workbook is decoded once and read in several passes.
//!
//! Line N of the file is row N of the sheet, as a JSON array of its [`SheetCell`]s.

use std::collections::BTreeSet;
use std::ops::Range;

use encoding_rs::UTF_8;
use serde::{Deserialize, Serialize};

use crate::text::Lines;
use crate::{Cell, DelimitedWriter, Error, Origin, Record, Source};

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct SheetCell {
    pub column: usize,
    pub text: String,
    /// It is a number or a truth value, and not a string.
    pub is_typed: bool,
    /// See [`Cell::problem`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Sheet {
    pub workbook: Source,
    pub rows: Source,
    /// From the first to the last column that has a value.
    pub columns: Range<usize>,
    /// The numbers of the rows whose formulas add up other rows.
    pub total_rows: BTreeSet<u64>,
    pub notes: Vec<String>,
}

impl Sheet {
    pub fn lines(&self) -> Result<Lines, Error> {
        self.rows.lines(UTF_8)
    }

    /// Strings are interpreted like the fields of a CSV file, because sheets often store numbers and dates as text.
    pub fn next_record(&self, lines: &mut Lines) -> Result<Option<Record>, Error> {
        let Some(line) = lines.next()? else { return Ok(None) };
        let mut cells = vec![Cell::default(); self.columns.len()];
        let stored: Vec<SheetCell> = serde_json::from_str(line).map_err(std::io::Error::other)?;
        for SheetCell { column, text, is_typed, problem } in stored {
            let origin = if is_typed { Origin::Json } else { Origin::Unquoted };
            cells[column - self.columns.start] = Cell { problem, ..Cell::new(text, origin) };
        }
        let values: Vec<_> = cells.iter().map(|cell| Some(cell.text.as_str()).filter(|it| !it.is_empty())).collect();
        let raw = DelimitedWriter::CSV.row(&[], &values).trim_end_matches('\n').to_owned();
        self.workbook.set_progress(self.rows.position(), self.rows.length());
        Ok(Some(Record { line: lines.number, raw, cells, problem: None }))
    }
}
