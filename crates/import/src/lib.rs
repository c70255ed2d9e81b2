//! Reads CSV, TSV and JSON Lines files as people save them, and turns their values into PostgreSQL's text forms.
//!
//! A file is read twice. [`Plan::of`] finds its encoding, separator and header, and the type and spelling of each column.
//! [`Plan::rows`] then converts the rows. Where a file can be read in two ways, the error names the flag of `cairn import`
//! that decides.

mod column;
mod date;
mod delimited;
mod error;
mod json_lines;
mod layout;
mod number;
mod plan;
mod source;
#[cfg(test)]
mod tests;

pub use column::{Column, Kind, TableColumn, identifier};
pub use date::DateOrder;
pub use error::{BadRow, Error};
pub use layout::Header;
pub use number::DecimalMark;
pub use plan::{Options, Plan, Row, Rows};
pub use source::Source;

/// One row of a file, before its values are interpreted.
#[derive(Clone, Debug, Default)]
struct Record {
    /// The line on which it begins, from 1.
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
}

/// How a value was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Origin {
    /// An empty one is NULL.
    #[default]
    Unquoted,
    Quoted,
    JsonString,
    /// Any other JSON value, as JSON text.
    Json,
}

impl Cell {
    fn is_blank(&self) -> bool {
        self.text.trim().is_empty()
    }
}
