//! Why a command ends early.

use std::fmt::Display;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Failed(String),
    #[error("{0}")]
    Usage(String),
    /// This machine cannot inject the fault, so nothing was done.
    #[error("NOT DONE: {0}")]
    Unsupported(String),
    #[error("interrupted")]
    Interrupted,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Http(#[from] reqwest::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Workload(#[from] workloads::Error),
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn exit_code(&self) -> u8 {
        match self {
            Error::Failed(_) | Error::Io(_) | Error::Http(_) | Error::Json(_) | Error::Workload(_) => 1,
            Error::Usage(_) => 2,
            Error::Unsupported(_) => 3,
            Error::Interrupted => 130,
        }
    }
}

impl From<rustix::io::Errno> for Error {
    fn from(error: rustix::io::Errno) -> Error {
        Error::Io(error.into())
    }
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Error {
        Error::Workload(error.into())
    }
}

/// Adds what was attempted to an error.
pub trait Context<T> {
    fn context(self, what: impl Display) -> Result<T>;

    /// The error shows that this machine lacks something.
    fn or_unsupported(self, what: impl Display) -> Result<T>;
}

impl<T, E: Into<Error>> Context<T> for std::result::Result<T, E> {
    fn context(self, what: impl Display) -> Result<T> {
        self.map_err(|error| wrap(error.into(), what, Error::Failed))
    }

    fn or_unsupported(self, what: impl Display) -> Result<T> {
        self.map_err(|error| wrap(error.into(), what, Error::Unsupported))
    }
}

fn wrap(error: Error, what: impl Display, kind: fn(String) -> Error) -> Error {
    match error {
        Error::Interrupted | Error::Unsupported(_) => error,
        _ => kind(format!("{what}: {error}")),
    }
}

/// Fails with `why` unless `condition` holds.
pub fn ensure(condition: bool, why: impl Display) -> Result<()> {
    if condition { Ok(()) } else { Err(Error::Failed(why.to_string())) }
}
