//! The conventions that the reader and the writer of delimited files share.
//!
//! The reader tidies up after people and spreadsheets: it drops spaces and empty rows, and stops at totals and repeated headers. The
//! writer prevents each of these with quotes, which mean nothing to other readers of CSV.

use crate::formula::looks_like_formula;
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

const WORDS_FOR_TOTALS: [&str; 17] = [
    "total",
    "totals",
    "subtotal",
    "subtotals",
    "totale",
    "totales",
    "totali",
    "totalt",
    "totaux",
    "totaal",
    "subtotaal",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "gesamtergebnis",
    "zwischensumme",
];

/// True for a short text with a word such as `total`.
pub(crate) fn mentions_totals(text: &str) -> bool {
    let is_listed = |word: &str| WORDS_FOR_TOTALS.iter().any(|listed| word.eq_ignore_ascii_case(listed));
    text.len() < 60 && text.split(|letter: char| !letter.is_alphabetic()).any(is_listed)
}

/// True for a text that says nothing else, such as `Total:` and `Grand total`.
pub(crate) fn is_label_of_totals(text: &str) -> bool {
    let is_bare = |name: &str| WORDS_FOR_TOTALS.contains(&name.trim_start_matches("grand_").trim_start_matches("sub_"));
    mentions_totals(text) && is_bare(&identifier(text))
}

/// True if the texts of a row are the names of the columns. A header that was appended may begin with a byte order mark.
pub(crate) fn spells_header<'a>(names: &[String], mut texts: impl Iterator<Item = &'a str>) -> bool {
    fn bare(text: &str) -> &str {
        text.trim_start_matches('\u{feff}').trim_matches('"').trim()
    }
    names.iter().all(|name| bare(texts.next().unwrap_or_default()).eq_ignore_ascii_case(bare(name)))
}

/// True for a name that is quoted only by the programs that quote all text.
pub(crate) fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '_' | '?'))
}

/// True for the header of a program that quotes all text. Each name comes with whether it is quoted.
pub(crate) fn quotes_everything(header: &[(&str, bool)]) -> bool {
    let needs_none = |name: &str| !name.contains(SEPARATORS) && !needs_quotes(name, '\t') && !looks_like_formula(name);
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
