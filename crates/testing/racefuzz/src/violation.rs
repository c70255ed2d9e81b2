//! The ways in which a round can fail.

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Symptom {
    /// XX000.
    InternalError,
    /// XX001 or XX002, a row that violates a valid constraint, or a table that cannot be read.
    Corruption,
    /// A value or a message contains "???".
    Placeholder,
    /// A statement does not end, although no other session is left to wait for.
    Hang,
    /// The server has closed a connection.
    LostConnection,
    /// Two committed writes have replaced the same version of a row.
    LostUpdate,
    /// The acknowledged writes do not explain the rows that a statement has read or written.
    WrongRows,
    /// A committed write has reached a table by a name that had been given to another before.
    WrongTable,
    /// The rows are explained only if a transaction is ordered before its COMMIT was sent. That is strictly serializable, but
    /// PostgreSQL never does it.
    CommitOrder,
    /// A sequence has repeated a value, or a cursor has skipped or repeated a row.
    WrongCounter,
    /// 40001 at READ COMMITTED. Timeouts and elections on an overloaded machine can cause it too.
    SerializationFailure,
}

#[derive(Clone, Debug)]
pub struct Violation {
    pub symptom: Symptom,
    /// The position in the history of the event that shows it.
    pub event: usize,
    pub detail: String,
}

impl Symptom {
    pub(crate) fn at(self, event: usize, detail: impl Into<String>) -> Violation {
        Violation { symptom: self, event, detail: detail.into() }
    }
}
