//! The error of this crate.

use std::fmt::Display;
use std::path::Path;

pub type Result<T> = std::result::Result<T, Error>;

/// One sentence for an operator. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    pub(crate) fn new(sentence: impl Display) -> Error {
        Error(sentence.to_string())
    }

    pub(crate) fn in_file(path: &Path, problem: impl Display) -> Error {
        Error(format!("{}: {problem}", path.display()))
    }
}

impl From<rcgen::Error> for Error {
    fn from(error: rcgen::Error) -> Error {
        Error(format!("cannot create the certificate: {error}"))
    }
}
