//! The one classification of errors. Code that must decide what an error means asks its [`ErrorKind`].
//!
//! A function can raise any SQLSTATE, and clients classify the errors of other servers too. So every code has a kind.

/// The class of a SQLSTATE (appendix A of PostgreSQL's manual), or a single code that means something else than its class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// Success, a warning, or no data.
    Completion,
    Connection,
    Unsupported,
    Cardinality,
    Data,
    Constraint,
    TransactionState,
    /// A login was refused.
    Authorization,
    UnknownSchema,
    /// A conflict, a deadlock, or a commit with an unknown outcome.
    Rollback,
    Privilege,
    /// A syntax error, or a name or type that does not fit the catalog.
    InvalidStatement,
    CheckOption,
    /// A lack of memory, disk space or connections.
    Resources,
    /// NOWAIT or `lock_timeout`.
    LockNotAvailable,
    /// A cancellation, a shutdown, or an unavailable range.
    Intervention,
    System,
    SnapshotTooOld,
    /// An exception of PL/pgSQL.
    Raised,
    Internal,
    Other,
}

impl ErrorKind {
    pub fn of(code: &str) -> ErrorKind {
        match code.get(..2).unwrap_or_default() {
            "00" | "01" | "02" => ErrorKind::Completion,
            "08" => ErrorKind::Connection,
            "0A" => ErrorKind::Unsupported,
            "21" => ErrorKind::Cardinality,
            "22" => ErrorKind::Data,
            "23" => ErrorKind::Constraint,
            "25" => ErrorKind::TransactionState,
            "28" => ErrorKind::Authorization,
            "3F" => ErrorKind::UnknownSchema,
            "40" => ErrorKind::Rollback,
            "42" if code == crate::INSUFFICIENT_PRIVILEGE => ErrorKind::Privilege,
            "42" => ErrorKind::InvalidStatement,
            "44" => ErrorKind::CheckOption,
            "53" => ErrorKind::Resources,
            "55" if code == crate::LOCK_NOT_AVAILABLE => ErrorKind::LockNotAvailable,
            "57" => ErrorKind::Intervention,
            "58" => ErrorKind::System,
            "72" => ErrorKind::SnapshotTooOld,
            "P0" => ErrorKind::Raised,
            "XX" => ErrorKind::Internal,
            _ => ErrorKind::Other,
        }
    }

    /// The work was cancelled, lost a conflict, ran out of resources or met an outage. That says nothing about the statement.
    pub fn is_interruption(self) -> bool {
        use ErrorKind::{Connection, Intervention, Resources, Rollback, System};
        matches!(self, Connection | Rollback | Resources | Intervention | System)
    }

    /// The error is about the transaction, its writes and locks, or the node, and not only about the expression that met it.
    pub fn concerns_transaction(self) -> bool {
        use ErrorKind::{Constraint, Internal, LockNotAvailable, SnapshotTooOld, TransactionState};
        self.is_interruption()
            || matches!(self, Constraint | TransactionState | LockNotAvailable | SnapshotTooOld | Internal)
    }

    /// An expression has failed on the values that it was given.
    pub fn is_caused_by_values(self) -> bool {
        matches!(self, ErrorKind::Cardinality | ErrorKind::Data | ErrorKind::Raised)
    }

    /// An input function or a domain has refused a value. That includes a name in a value, as in a `regclass`.
    pub fn is_invalid_input(self) -> bool {
        matches!(self, ErrorKind::Data | ErrorKind::Constraint | ErrorKind::UnknownSchema | ErrorKind::InvalidStatement)
    }

    /// A type, a constraint, a check option or a trigger has refused a row that was to be written.
    pub fn refuses_row(self) -> bool {
        self.may_quote_row() || self == ErrorKind::Raised
    }

    /// The server's own message or detail may contain values of a stored row.
    pub fn may_quote_row(self) -> bool {
        matches!(self, ErrorKind::Data | ErrorKind::Constraint | ErrorKind::CheckOption)
    }

    /// The statement is invalid, unsupported or not permitted, or the stored rows contradict it.
    pub fn refuses_statement(self) -> bool {
        use ErrorKind::{Constraint, Data, InvalidStatement, Privilege, Unsupported};
        matches!(self, Unsupported | Data | Constraint | Privilege | InvalidStatement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Those among some classes and single codes for which the predicate holds.
    fn codes(predicate: fn(ErrorKind) -> bool) -> String {
        let all = "01000 08006 0A000 21000 22012 23505 25006 28P01 3F000 40001 42501 42P01 44000 53200 54000 55006 55P03 \
                   57014 58030 72000 P0001 XX000 ZZ999";
        all.split(' ').filter(|code| predicate(ErrorKind::of(code))).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_predicate_holds_for_its_codes() {
        assert_eq!(codes(ErrorKind::is_interruption), "08006 40001 53200 57014 58030");
        assert_eq!(
            codes(ErrorKind::concerns_transaction),
            "08006 23505 25006 40001 53200 55P03 57014 58030 72000 XX000"
        );
        assert_eq!(codes(ErrorKind::is_caused_by_values), "21000 22012 P0001");
        assert_eq!(codes(ErrorKind::is_invalid_input), "22012 23505 3F000 42P01");
        assert_eq!(codes(ErrorKind::refuses_row), "22012 23505 44000 P0001");
        assert_eq!(codes(ErrorKind::may_quote_row), "22012 23505 44000");
        assert_eq!(codes(ErrorKind::refuses_statement), "0A000 22012 23505 42501 42P01");
    }

    #[test]
    fn any_text_has_a_kind() {
        assert_eq!(["", "2", "2é000", "55006"].map(ErrorKind::of), [ErrorKind::Other; 4]);
    }
}
