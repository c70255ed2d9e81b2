//! The error type of the SQL layer, and the SQLSTATEs for errors of lower layers.

use expr::{EvalError, SqlState};
use keyspace::{Key, RangeId};
use txn::Conflict;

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
        }))
    }

    /// 0A000: "… is not supported".
    pub fn not_supported(what: impl std::fmt::Display) -> SqlError {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// 42501.
    pub fn permission_denied(message: impl Into<String>) -> SqlError {
        SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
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
    fn conflict_at(mut self, key: Option<Key>) -> SqlError {
        self.0.key = key;
        self
    }

    pub fn retryable(mut self, retry: Retry) -> SqlError {
        self.0.retry = retry;
        self
    }

    pub fn state(&self) -> &str {
        self.0.state.as_str()
    }
}

impl std::fmt::Display for SqlError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (SQLSTATE {})", self.0.message, self.0.state.as_str())
    }
}

impl std::error::Error for SqlError {}

impl From<syntax::SyntaxError> for SqlError {
    fn from(error: syntax::SyntaxError) -> SqlError {
        let failure = *error.0;
        let mut out = SqlError::new(failure.state, failure.message).at(failure.position);
        (out.0.detail, out.0.hint) = (failure.detail, failure.hint);
        out
    }
}

impl From<EvalError> for SqlError {
    fn from(error: EvalError) -> SqlError {
        let failure = *error.0;
        let mut out = SqlError::new(sqlstate::INTERNAL_ERROR, failure.message);
        out.0.state = failure.state;
        out.0.detail = failure.detail;
        out.0.hint = failure.hint;
        out
    }
}

impl From<env::BudgetExceeded> for SqlError {
    fn from(error: env::BudgetExceeded) -> SqlError {
        let hint = match error.is_shared {
            true => "All statements of the node share this memory. Retry when others are done, or raise --sql-memory.",
            false => "Make the statement smaller, or raise statement_memory.",
        };
        SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(error.to_string()).with_hint(hint)
    }
}

impl From<env::PinnedMemoryExceeded> for SqlError {
    fn from(error: env::PinnedMemoryExceeded) -> SqlError {
        txn::TxnError::from(error).into()
    }
}

/// The hint of 57P03 for an unavailable range.
pub const NO_QUORUM: &str = "A quorum of replicas must be up: cairn status says which nodes are missing. \
    If they are permanently lost, read \"Loss of a majority\" in docs/operations/recovery.md.";

/// PostgreSQL's hint for 40001.
pub const TRY_AGAIN: &str = "The transaction might succeed if retried.";
pub const SCHEMA_CHANGED: &str = "could not serialize access due to a concurrent schema change";

impl From<txn::TxnError> for SqlError {
    fn from(error: txn::TxnError) -> SqlError {
        use txn::TxnError as E;
        let serialization = "could not serialize access due to concurrent update";
        match error {
            E::StatementRestart { newer } => SqlError::new(sqlstate::SERIALIZATION_FAILURE, serialization)
                .conflict_at(Some(newer.key))
                .with_detail(format!("{} Other transaction: {}.", Conflict::Overwritten, newer.by.0))
                .with_hint(TRY_AGAIN)
                .retryable(Retry::Statement),
            E::Serialization { why, key, other } => {
                let message = match why {
                    Conflict::ReadChanged | Conflict::WasRead => {
                        "could not serialize access due to read/write dependencies among transactions"
                    }
                    _ => serialization,
                };
                let mut detail = why.to_string();
                if let Some(other) = other {
                    detail.push_str(&format!(" Other transaction: {}.", other.0));
                }
                SqlError::new(sqlstate::SERIALIZATION_FAILURE, message)
                    .conflict_at(key)
                    .with_detail(detail)
                    .with_hint(TRY_AGAIN)
                    .retryable(Retry::Transaction)
            }
            E::SchemaChanged { what } => SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED)
                .with_detail(what)
                .with_hint(TRY_AGAIN)
                .retryable(Retry::Transaction),
            E::Deadlock { cycle } => SqlError::new(sqlstate::DEADLOCK_DETECTED, "deadlock detected")
                .with_detail(cycle.iter().map(ToString::to_string).collect::<Vec<_>>().join(" waits for "))
                .with_hint("See server log for query details."),
            E::LockNotAvailable { timed_out: true, .. } => {
                SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout")
            }
            E::LockNotAvailable { timed_out: false, key, holder } => {
                SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "could not obtain lock on row")
                    .conflict_at(Some(key))
                    .with_detail(format!("Transaction {holder} holds it."))
            }
            E::OutcomeUnknown { why } => SqlError::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, "the outcome of the transaction is unknown")
                .with_detail(why)
                .with_hint("It may have committed. Check its effects before you retry it."),
            E::Unavailable { why, range } => {
                let mut error = SqlError::new(sqlstate::CANNOT_CONNECT_NOW, why).with_hint(NO_QUORUM);
                error.0.range = range;
                error
            }
            E::Evaluation { error } => match expr::EvalError::decode(&error) {
                Some(error) => error.into(),
                None => SqlError::new(sqlstate::INTERNAL_ERROR, "a pushed-down expression failed with an unreadable error"),
            },
            E::KeyExists { .. } => SqlError::new(sqlstate::UNIQUE_VIOLATION, "duplicate key value violates unique constraint"),
            E::SnapshotTooOld { at, floor } => SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, "snapshot too old")
                .with_detail(format!("Reading at {at}; versions are kept from {floor} on."))
                .with_hint("Versions that have been replaced are kept for ten minutes."),
            E::ReadOnly => SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, "cannot execute a writing statement in a read-only transaction"),
            E::DiskFull { why } => SqlError::new(sqlstate::DISK_FULL, "a disk is nearly full")
                .with_detail(why)
                .with_hint("DELETE, DROP and TRUNCATE are still possible; their space is free after ten minutes. You can also free disk space or add a node."),
            E::OutOfMemory { why } => SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(why),
            E::Corrupt { what } => SqlError::new(sqlstate::DATA_CORRUPTED, what),
            E::NotSupported { what } => SqlError::not_supported(what),
        }
    }
}
