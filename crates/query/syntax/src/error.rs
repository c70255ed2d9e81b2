//! Errors of the lexer and the parsers.

use sqlstate::SqlError;

pub type SyntaxResult<T> = Result<T, SyntaxError>;

/// Boxed, because it is rare and travels through every result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError(pub Box<SyntaxFailure>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxFailure {
    pub state: &'static str,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// 1-based, in characters of the source.
    pub position: Option<u32>,
}

impl SyntaxError {
    pub fn new(state: &'static str, message: impl Into<String>) -> SyntaxError {
        let message = message.into();
        SyntaxError(Box::new(SyntaxFailure { state, message, detail: None, hint: None, position: None }))
    }

    pub fn not_supported(what: impl std::fmt::Display) -> SyntaxError {
        SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    pub fn with_hint(mut self, hint: impl Into<String>) -> SyntaxError {
        self.0.hint = Some(hint.into());
        self
    }

    /// Sets the position, unless an inner rule has set a more precise one.
    pub fn at(mut self, position: Option<u32>) -> SyntaxError {
        self.0.position = self.0.position.or(position);
        self
    }

    pub fn state(&self) -> &str {
        self.0.state
    }
}

/// Runs a parser under the limits of `interrupt`. A tree can be a hundred times as large as its text.
pub(crate) fn limited<T>(source: &str, parse: impl FnOnce() -> SyntaxResult<T>) -> SyntaxResult<T> {
    /// A session that is out of memory must still be able to say ROLLBACK or DISCARD ALL.
    const SHORT_BYTES: usize = 16;
    if source.len() <= SHORT_BYTES {
        return interrupt::uninterrupted(parse);
    }
    interrupt::process(source.len(), &interrupt::never_cancelled, || Ok(parse())).unwrap_or_else(|error| {
        let kept = [sqlstate::OUT_OF_MEMORY, sqlstate::QUERY_CANCELED, sqlstate::ADMIN_SHUTDOWN];
        let state = kept.into_iter().find(|state| *state == error.state()).unwrap_or(sqlstate::STATEMENT_TOO_COMPLEX);
        let failure = *error.0;
        let (message, detail, hint) = (failure.message, failure.detail, failure.hint);
        Err(SyntaxError(Box::new(SyntaxFailure { state, message, detail, hint, position: None })))
    })
}

impl std::fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (SQLSTATE {})", self.0.message, self.0.state)
    }
}

impl std::error::Error for SyntaxError {}

impl From<SyntaxError> for SqlError {
    fn from(error: SyntaxError) -> SqlError {
        let failure = *error.0;
        let mut out = SqlError::new(failure.state, failure.message).at(failure.position);
        (out.0.detail, out.0.hint) = (failure.detail, failure.hint);
        out
    }
}
