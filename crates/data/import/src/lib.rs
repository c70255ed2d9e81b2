//! Reads CSV, TSV, JSON and GeoJSON files as people save them, and turns their values into PostgreSQL's text forms. The feature `dumps`
//! adds the dumps of MySQL and SQLite, `xlsx` adds workbooks and ZIP archives, and `parquet` reads and writes Parquet files.
//!
//! A file is read twice. [`Plan::of`] finds its encoding, separator and header, and the type and spelling of each column.
//! [`Plan::rows`] then converts the rows. Where a file can be read in two ways, the error names the flag of `cairn import`
//! that decides. So does the error for anything that would be dropped or changed: a [`Loss`], or a field without a column.
//!
//! The writers of `cairn export` are here too, because they must write only what the readers read back unchanged.

// Some of the shared code serves only the optional formats.
#![cfg_attr(not(all(feature = "dumps", feature = "parquet", feature = "xlsx")), allow(dead_code))]

#[cfg(feature = "xlsx")]
mod archive;
mod code_page;
mod column;
#[cfg(feature = "parquet")]
mod columnar;
mod date;
mod delimited;
mod delimited_writer;
mod dialect;
mod doubts;
#[cfg(feature = "dumps")]
mod dump;
mod error;
mod features;
mod folder;
mod formula;
mod json;
mod json_array;
mod json_lines;
mod layout;
mod narrowing;
#[cfg(not(feature = "parquet"))]
mod no_parquet;
#[cfg(not(feature = "xlsx"))]
mod no_xlsx;
mod note;
mod number;
mod options;
mod plan;
mod profile;
mod quoting;
mod records;
mod reference_system;
#[cfg(test)]
mod round_trips;
mod shape;
mod sheet;
mod source;
mod spelling;
mod targets;
#[cfg(test)]
mod tests;
mod text;
mod totals;
mod units;
#[cfg(feature = "xlsx")]
mod workbook;

#[cfg(feature = "xlsx")]
pub use archive::unpack;
pub use column::{Column, Kind, TableColumn, identifier};
#[cfg(feature = "parquet")]
pub use columnar::{ExportColumn, ExportType, ParquetWriter};
pub use date::DateOrder;
pub use delimited_writer::DelimitedWriter;
pub use dialect::Dialect;
#[cfg(feature = "dumps")]
pub use dump::{Dump, DumpRows, DumpTable, RowShape, Step};
pub use error::{BadRow, Error};
pub use formula::runs_as_formula;
pub use json_lines::json_line;
pub use narrowing::{BaseType, Parts};
#[cfg(not(feature = "xlsx"))]
pub use no_xlsx::unpack;
pub use note::{Loss, Note};
pub use number::{DecimalMark, Percent};
pub use options::{Header, MergedNumbers, NO_SEPARATOR, Options, Quoting, Treatment};
pub use plan::{Plan, Row, Rows};
pub use shape::Shape;
pub use source::{Contents, Source};

/// One row of a file, before its values are interpreted.
#[derive(Clone, Debug, Default)]
struct Record {
    /// The line on which it begins, from 1. In a sheet or in Parquet files, the number of its row.
    line: u64,
    /// As the file has it, without the final line break.
    raw: String,
    cells: Vec<Cell>,
    /// Why it could not be split into cells.
    problem: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Cell {
    text: String,
    origin: Origin,
    /// PostgreSQL's text form of a JSON value, if the file has that too.
    exact: Option<String>,
    /// Why it makes a bad row if its column is loaded.
    problem: Option<String>,
}

/// How a value was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Origin {
    /// An empty one is NULL.
    #[default]
    Unquoted,
    Quoted,
    JsonString,
    /// Any other JSON value, as JSON text. Also a number or a truth value of a sheet.
    Json,
    /// A Parquet value other than a string, in PostgreSQL's text form.
    Typed,
    /// A JSON object lacks the key, or one Parquet file of a folder lacks the column.
    Absent,
}

impl Cell {
    fn new(text: String, origin: Origin) -> Cell {
        Cell { text, origin, exact: None, problem: None }
    }

    fn is_blank(&self) -> bool {
        self.text.trim().is_empty()
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

fn unhex(digits: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_ref().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}
