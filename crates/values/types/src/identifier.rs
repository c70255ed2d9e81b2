//! Identifiers as SQL text.

use std::sync::LazyLock;

use crate::table::Rows;

/// The maximum length of an identifier, and of any other `name`.
pub const NAME_BYTES_MAX: usize = 63;

/// The rows of `pg_get_keywords()`, sorted by word.
pub const KEYWORDS: &str = include_str!("../data/keywords.tsv");

/// The keywords that cannot stand for a name in every position, sorted.
static RESERVED: LazyLock<Vec<&'static str>> = LazyLock::new(|| {
    let categorized = Rows::of(KEYWORDS).map(|mut row| (row.text(), row.letter()));
    categorized.filter(|(_, category)| *category != 'U').map(|(word, _)| word).collect()
});

/// The name, in double quotes if it would not be read back as itself.
pub fn quote_identifier(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
        && RESERVED.binary_search(&name).is_err();
    if is_plain { name.to_owned() } else { quote_always(name) }
}

pub(crate) fn quote_always(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
