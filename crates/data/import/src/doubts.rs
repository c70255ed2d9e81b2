//! Finds the signs that a delimited file is not quoted like CSV.

use std::collections::BTreeMap;

use crate::error::shown;
use crate::layout::Layout;
use crate::quoting::{self, ESCAPED_NULL, SEPARATORS};
use crate::{Cell, Error, NO_SEPARATOR, Origin, Record};

/// The note for the first value with each kind of doubt.
#[derive(Default)]
pub(crate) struct Doubts(BTreeMap<&'static str, String>);

impl Doubts {
    /// Fails where the other reading is the likelier one. TSV has no standard that says how it is quoted.
    pub fn check(&mut self, record: &Record, layout: &Layout) -> Result<(), Error> {
        if !record.raw.contains(['"', '\\']) {
            return Ok(());
        }
        let (is_tsv, is_single) = (layout.separator == '\t', layout.separator == NO_SEPARATOR);
        let is_bare = |cell: &Cell| cell.origin == Origin::Unquoted && !cell.text.is_empty();
        let has_bare_value = record.cells.iter().any(is_bare);
        for (cell, name) in record.cells.iter().zip(&layout.names) {
            let text = cell.text.as_str();
            let about = |what: &str| format!("line {}, column {name}: {} {what}", record.line, shown(text));
            let joins_rows = text.contains(['\r', '\n']) && has_only_whole_lines(record, layout);
            let doubt = match is_bare(cell) {
                true if text == ESCAPED_NULL && is_tsv => {
                    let what = "may be NULL; choose with --quoting backslash or --quoting csv";
                    return Err(Error::Unreadable(about(what)));
                }
                false if joins_rows && is_tsv && has_bare_value => {
                    let what = "may be one value or several rows; choose with --quoting csv or --quoting none";
                    return Err(Error::Unreadable(about(what)));
                }
                true if text == ESCAPED_NULL => "was not read as NULL (see --null and --quoting)",
                true if (is_tsv || is_single) && quoting::has_escape(text) => "keeps its backslashes (see --quoting)",
                false if joins_rows => "was read as one value, not as several rows (see --quoting)",
                false if is_tsv && has_bare_value && has_needless_quotes(cell, layout) => {
                    let what = "may have quotes of its own; choose with --quoting csv or --quoting none";
                    return Err(Error::Unreadable(about(what)));
                }
                _ => continue,
            };
            self.0.entry(doubt).or_insert_with(|| about(doubt));
        }
        Ok(())
    }

    pub fn into_notes(self) -> impl Iterator<Item = String> {
        self.0.into_values()
    }
}

/// True if each line of the record would be a complete row.
fn has_only_whole_lines(record: &Record, layout: &Layout) -> bool {
    let mut lines = record.raw.split(['\r', '\n']).filter(|line| !line.is_empty());
    lines.all(|line| line.split(layout.separator).count() == layout.names.len())
}

/// Spreadsheets quote a comma even in TSV.
fn has_needless_quotes(cell: &Cell, layout: &Layout) -> bool {
    let text = cell.text.as_str();
    let has_reason = quoting::needs_quotes(text, '\t') || text.contains(SEPARATORS) || quoting::mentions_totals(text);
    layout.is_deliberate(cell) && !has_reason && !layout.is_protected(cell)
}
