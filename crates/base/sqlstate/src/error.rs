//! The errors and notices that a client sees. A crate with an error type of its own converts it to [`SqlError`] itself.

use keyspace::{Key, RangeId};

use crate::ErrorKind;

/// Five characters, as in PostgreSQL's errcodes.txt.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SqlState(pub [u8; 5]);

impl SqlState {
    pub const fn new(code: &str) -> SqlState {
        let bytes = code.as_bytes();
        assert!(bytes.len() == 5);
        SqlState([bytes[0], bytes[1], bytes[2], bytes[3], bytes[4]])
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or(crate::INTERNAL_ERROR)
    }
}

impl std::fmt::Debug for SqlState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

pub type SqlResult<T> = Result<T, SqlError>;

/// The fields of PostgreSQL's ErrorResponse. They are boxed to keep results small.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError(pub Box<SqlFailure>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlFailure {
    pub severity: Severity,
    pub state: SqlState,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// 1-based, in characters of the statement.
    pub position: Option<u32>,
    pub schema: Option<String>,
    pub table: Option<String>,
    pub column: Option<String>,
    pub data_type: Option<String>,
    pub constraint: Option<String>,
    /// The CONTEXT lines.
    pub context: Option<String>,
    /// The statement inside a function that failed, and the 1-based position in it.
    pub internal_query: Option<String>,
    pub internal_position: Option<u32>,
    /// The key of a conflict. The session adds its table and row before the client sees the error.
    pub key: Option<Key>,
    /// The unavailable range. The session adds its table.
    pub range: Option<RangeId>,
    /// What the server may retry, as long as it has sent no results.
    pub retry: Retry,
    /// True if the error has ended a function that had written. The statement must then fail, even if it does not need
    /// the function's result.
    pub needs_rollback: bool,
    /// True if a value has caused the error, although its SQLSTATE does not say so.
    pub is_data_error: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Severity {
    #[default]
    Error,
    /// Ends the session.
    Fatal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Retry {
    #[default]
    No,
    /// The statement, at a new timestamp, with its locks kept (`Transaction::restart_statement`).
    Statement,
    /// The transaction, under a new id.
    Transaction,
}

/// A message for the client that does not end the statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub severity: &'static str,
    pub error: SqlError,
}

impl Notice {
    pub fn warning(state: &'static str, message: impl Into<String>) -> Notice {
        Notice { severity: "WARNING", error: SqlError::new(state, message) }
    }
}

impl SqlError {
    pub fn new(state: &'static str, message: impl Into<String>) -> SqlError {
        SqlError(Box::new(SqlFailure {
            severity: Severity::Error,
            state: SqlState::new(state),
            message: message.into(),
            detail: None,
            hint: None,
            position: None,
            schema: None,
            table: None,
            column: None,
            data_type: None,
            constraint: None,
            context: None,
            internal_query: None,
            internal_position: None,
            key: None,
            range: None,
            retry: Retry::No,
            needs_rollback: false,
            is_data_error: false,
        }))
    }

    /// 0A000: "… is not supported".
    pub fn not_supported(what: impl std::fmt::Display) -> SqlError {
        SqlError::new(crate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// 0A000 for something that the nodes of the previous release would not understand.
    pub fn needs_cluster_version(what: impl std::fmt::Display, version: u32) -> SqlError {
        SqlError::new(crate::FEATURE_NOT_SUPPORTED, format!("{what} requires cluster version {version}"))
            .with_hint("Finish the upgrade of all nodes.")
    }

    /// 0A000 for something whose Cargo feature is off.
    pub fn missing_feature(feature: &str) -> SqlError {
        SqlError::new(crate::FEATURE_NOT_SUPPORTED, format!("this build lacks the feature \"{feature}\""))
            .with_hint("`make build` includes it.")
    }

    /// An error with which an extension refuses a value, and to which it gives no SQLSTATE. Clients see XX000, as they do in
    /// PostgreSQL, but the server treats it as a data error.
    pub fn of_extension(message: impl Into<String>) -> SqlError {
        let mut error = SqlError::new(crate::INTERNAL_ERROR, message);
        error.0.is_data_error = true;
        error
    }

    /// 22023.
    pub fn invalid_parameter(message: impl Into<String>) -> SqlError {
        SqlError::new(crate::INVALID_PARAMETER_VALUE, message)
    }

    /// 42501.
    pub fn permission_denied(message: impl Into<String>) -> SqlError {
        SqlError::new(crate::INSUFFICIENT_PRIVILEGE, message)
    }

    pub fn with_detail(mut self, detail: impl Into<String>) -> SqlError {
        self.0.detail = Some(detail.into());
        self
    }

    pub fn with_hint(mut self, hint: impl Into<String>) -> SqlError {
        self.0.hint = Some(hint.into());
        self
    }

    /// Sets the position, unless an inner caller has set a more exact one.
    pub fn at(mut self, position: Option<u32>) -> SqlError {
        self.0.position = self.0.position.or(position);
        self
    }

    /// Appends a line to CONTEXT. The innermost caller comes first.
    pub fn in_context(mut self, line: impl std::fmt::Display) -> SqlError {
        self.0.context =
            Some(self.0.context.take().map_or_else(|| line.to_string(), |inner| format!("{inner}\n{line}")));
        self
    }

    pub fn on_table(mut self, schema: &str, table: &str) -> SqlError {
        self.0.schema = Some(schema.to_owned());
        self.0.table = Some(table.to_owned());
        self
    }

    pub fn on_column(mut self, column: &str) -> SqlError {
        self.0.column = Some(column.to_owned());
        self
    }

    pub fn on_constraint(mut self, constraint: &str) -> SqlError {
        self.0.constraint = Some(constraint.to_owned());
        self
    }

    /// Sets the key at which two transactions conflicted.
    pub fn conflict_at(mut self, key: Option<Key>) -> SqlError {
        self.0.key = key;
        self
    }

    pub fn retryable(mut self, retry: Retry) -> SqlError {
        self.0.retry = retry;
        self
    }

    /// The wire form of an error of a push-down program: the SQLSTATE, the message, the detail and the hint.
    pub fn encode(&self) -> Vec<u8> {
        let failure = &self.0;
        let mut out = failure.state.0.to_vec();
        for part in [Some(&failure.message), failure.detail.as_ref(), failure.hint.as_ref()] {
            match part {
                None => out.push(0),
                Some(text) => {
                    out.push(1);
                    out.extend_from_slice(&(text.len() as u32).to_be_bytes());
                    out.extend_from_slice(text.as_bytes());
                }
            }
        }
        out.extend(failure.is_data_error.then_some(1));
        out
    }

    /// The inverse of [`SqlError::encode`].
    pub fn decode(bytes: &[u8]) -> Option<SqlError> {
        fn part(input: &mut &[u8]) -> Option<Option<String>> {
            let (there, rest) = input.split_first()?;
            *input = rest;
            if *there == 0 {
                return Some(None);
            }
            let (len, rest) = input.split_first_chunk::<4>()?;
            let (text, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
            *input = rest;
            Some(Some(std::str::from_utf8(text).ok()?.to_owned()))
        }
        let (state, mut rest) = bytes.split_first_chunk::<5>()?;
        let (message, detail, hint) = (part(&mut rest)??, part(&mut rest)?, part(&mut rest)?);
        let mut error = SqlError::new(crate::INTERNAL_ERROR, message);
        (error.0.state, error.0.detail, error.0.hint) = (SqlState(*state), detail, hint);
        error.0.is_data_error = rest == [1];
        Some(error)
    }

    pub fn state(&self) -> &str {
        self.0.state.as_str()
    }

    pub fn kind(&self) -> ErrorKind {
        if self.0.is_data_error { ErrorKind::Data } else { ErrorKind::of(self.state()) }
    }
}

impl std::fmt::Display for SqlError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (SQLSTATE {})", self.0.message, self.0.state.as_str())
    }
}

impl std::error::Error for SqlError {}

/// The hint of 57P03 when no quorum responds in time. It names no recovery, because a client cannot tell slow nodes from lost ones.
pub const NO_QUORUM: &str = "Nodes may be down, or their network or disks may be congested. \
    Try again later. cairn status says which nodes do not respond.";

/// PostgreSQL's hint for 40001.
pub const TRY_AGAIN: &str = "The transaction might succeed if retried.";

/// The message of 40001 after a schema change.
pub const SCHEMA_CHANGED: &str = "could not serialize access due to a concurrent schema change";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_one_pointer_wide() {
        assert_eq!(size_of::<SqlResult<()>>(), size_of::<usize>());
    }

    #[test]
    fn the_wire_form_is_stable() {
        let error = SqlError::new(crate::DIVISION_BY_ZERO, "m").with_hint("h");
        let bytes = b"22012\x01\0\0\0\x01m\0\x01\0\0\0\x01h";
        assert_eq!(error.encode(), bytes);
        assert_eq!(SqlError::decode(bytes), Some(error));
        assert_eq!(SqlError::decode(&SqlError::of_extension("m").encode()).map(|it| it.kind()), Some(ErrorKind::Data));
        assert_eq!(SqlError::decode(&bytes[..bytes.len() - 1]), None);
    }
}
