//! The conventions that the reader and the writer of delimited files share.
//!
//! The reader tidies up after people and spreadsheets: it drops spaces and empty rows, and stops at a row of totals. The
//! writer prevents each of these with quotes, which mean nothing to other readers of CSV.

use crate::identifier;

pub(crate) const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// NULL in the text format of COPY.
pub(crate) const ESCAPED_NULL: &str = "\\N";

/// True for a value that is read differently, or with a doubt, unless it is quoted. `\.` ends the data of COPY.
pub(crate) fn needs_quotes(text: &str, separator: char) -> bool {
    matches!(text, "" | ESCAPED_NULL | "\\.")
        || text.trim() != text
        || text.contains([separator, '"', '\r', '\n'])
        || separator == '\t' && has_escape(text)
}

/// True if the text has a sequence that COPY writes for another character.
pub(crate) fn has_escape(text: &str) -> bool {
    text.match_indices('\\').any(|(at, _)| text[at + 1..].starts_with(['\\', 'b', 'f', 'n', 'r', 't', 'v']))
}

pub(crate) fn is_label_of_totals(text: &str) -> bool {
    const LABELS: [&str; 6] = ["total", "totals", "grand_total", "sum", "summe", "gesamt"];
    text.len() < 16 && text.contains(char::is_alphabetic) && LABELS.contains(&identifier(text).as_str())
}

/// True for a name that is quoted only by the programs that quote all text.
pub(crate) fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '_' | '?'))
}

/// True for the header of a program that quotes all text. Each name comes with whether it is quoted.
pub(crate) fn quotes_everything(header: &[(&str, bool)]) -> bool {
    let needs_none = |name: &str| !name.contains(SEPARATORS) && !needs_quotes(name, '\t') && !is_formula(name);
    header.len() > 1
        && header.iter().any(|(name, _)| needs_none(name))
        && header.iter().all(|(_, is_quoted)| *is_quoted)
}

/// A row of NULLs looks like a spreadsheet's empty row, and has no value to quote. So a file with such rows is marked
/// in its header: the first plain name is quoted, and the other plain names are not.
pub(crate) fn marks_null_rows(header: &[(&str, bool)]) -> bool {
    let mut quoted = header.iter().filter(|(name, _)| is_plain_name(name)).map(|(_, is_quoted)| *is_quoted);
    quoted.next() == Some(true) && !quoted.any(|is_quoted| is_quoted) && !quotes_everything(header)
}

/// True for a text that a spreadsheet may run as a formula. Leading apostrophes are ignored, so that adding one can be undone.
pub(crate) fn is_formula(text: &str) -> bool {
    let bare = text.trim_start_matches('\'');
    let is_number = || matches!(bare.as_bytes(), [b'-', b'0'..=b'9', ..]) && bare.parse::<f64>().is_ok();
    bare.starts_with(['\t', '\r', '\n'])
        || bare.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) && !is_number()
}
