//! Writes the lines of a CSV or TSV file. NULL is an empty field, and the empty string is quoted.

use crate::Dialect;
use crate::formula::looks_like_formula;
use crate::quoting::{self, SEPARATORS};

/// A file that begins like this is taken for another format, or loses its beginning.
const MISLEADING_STARTS: [&str; 6] = ["{", "[", "sep=", "--", "/*", "\u{feff}"];

#[derive(Clone, Copy, Debug)]
pub struct DelimitedWriter {
    pub separator: char,
    /// Adds a byte order mark, and an apostrophe before each text that looks like a formula.
    pub is_for_spreadsheet: bool,
}

impl DelimitedWriter {
    pub const CSV: DelimitedWriter = DelimitedWriter { separator: ',', is_for_spreadsheet: false };

    pub fn header(self, names: &[String]) -> String {
        self.header_line(&self.headings(names))
    }

    /// The header under which an import keeps rows that have only NULLs. `None` if the names do not allow it.
    pub fn header_for_null_rows(self, names: &[String]) -> Option<String> {
        let mut headings = self.headings(names);
        headings.iter_mut().find(|(name, _)| quoting::is_plain_name(name))?.1 = true;
        quoting::marks_null_rows(&headings).then(|| self.header_line(&headings))
    }

    /// A row below the header with these `names`.
    pub fn row(self, names: &[String], values: &[Option<&str>]) -> String {
        let has = |letters: &[char]| values.iter().flatten().any(|text| text.contains(letters));
        let could_be_several_rows = self.separator == '\t' && has(&['\t']) && has(&['\r', '\n']);
        let could_be_header = names.len() == values.len()
            && quoting::spells_header(names, values.iter().map(|it| it.unwrap_or_default()));
        self.line(values.iter().map(|value| {
            let Some(text) = *value else { return ("", false) };
            let is_label = values.len() > 1 && quoting::mentions_totals(text);
            (text, could_be_several_rows || could_be_header || is_label || self.needs_quotes(text, values.len()))
        }))
    }

    fn headings(self, names: &[String]) -> Vec<(&str, bool)> {
        let misleads = |name: &str| {
            MISLEADING_STARTS.iter().any(|start| name.starts_with(start))
                || !matches!(Dialect::of(name, false), Ok(None))
        };
        names.iter().map(|name| (name.as_str(), misleads(name) || self.needs_quotes(name, names.len()))).collect()
    }

    /// A file of one column does not show its separator, and a spreadsheet may split at any.
    fn needs_quotes(self, text: &str, width: usize) -> bool {
        quoting::needs_quotes(text, self.separator)
            || (width == 1 || self.is_for_spreadsheet) && text.contains(SEPARATORS)
            || self.protects(text)
    }

    fn protects(self, text: &str) -> bool {
        self.is_for_spreadsheet && looks_like_formula(text)
    }

    fn header_line(self, headings: &[(&str, bool)]) -> String {
        format!("{}{}", if self.is_for_spreadsheet { "\u{feff}" } else { "" }, self.line(headings.iter().copied()))
    }

    fn line<'a>(self, fields: impl Iterator<Item = (&'a str, bool)>) -> String {
        let mut line = String::new();
        for (position, (text, is_quoted)) in fields.enumerate() {
            line.extend((position > 0).then_some(self.separator));
            match is_quoted {
                true => line.extend([if self.protects(text) { "\"'" } else { "\"" }, &text.replace('"', "\"\""), "\""]),
                false => line.push_str(text),
            }
        }
        line + "\n"
    }
}
