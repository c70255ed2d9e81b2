//! Why a file, or one of its rows, cannot be loaded.

use thiserror::Error;

#[derive(Debug, Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[cfg(feature = "parquet")]
    #[error(transparent)]
    Parquet(#[from] parquet::errors::ParquetError),
    #[error("line {line} is not valid {encoding}; name the file's encoding, as in --encoding windows-1251")]
    Encoding { line: u64, encoding: &'static str },
    #[error("this build lacks the feature \"{0}\"; `make build` includes it")]
    MissingFeature(&'static str),
    /// The message says what to do.
    #[error("{0}")]
    Unreadable(String),
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("line {line}{}: {problem}", .column.as_ref().map(|name| format!(", column {name}")).unwrap_or_default())]
pub struct BadRow {
    pub line: u64,
    pub column: Option<String>,
    pub problem: String,
    /// The row as the file has it.
    pub raw: String,
}

/// A value for a message: quoted, shortened, and with control characters escaped.
pub(crate) fn shown(value: &str) -> String {
    const CHARS_MAX: usize = 60;
    match value.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &value[..end]),
        None => format!("{value:?}"),
    }
}

/// The first few names, for a message that asks for a choice.
pub(crate) fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    const NAMES_MAX: usize = 10;
    let more = (names.len() > NAMES_MAX).then(|| "…".to_owned());
    names.take(NAMES_MAX).map(shown).chain(more).collect::<Vec<_>>().join(", ")
}
