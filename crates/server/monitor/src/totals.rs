//! The counts of a session's statements and transactions. Each session has its own, and readers add them up.

use syntax::ast::Statement;

use crate::Latency;
use crate::latency::add_counts;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Merge,
    Ddl,
    Utility,
}

impl StatementKind {
    /// With their labels in metrics.
    pub const ALL: [(StatementKind, &str); 7] = [
        (StatementKind::Select, "select"),
        (StatementKind::Insert, "insert"),
        (StatementKind::Update, "update"),
        (StatementKind::Delete, "delete"),
        (StatementKind::Merge, "merge"),
        (StatementKind::Ddl, "ddl"),
        (StatementKind::Utility, "utility"),
    ];

    pub fn of(statement: Option<&Statement>) -> StatementKind {
        match statement {
            Some(Statement::Query(_)) => StatementKind::Select,
            Some(Statement::Insert(_)) => StatementKind::Insert,
            Some(Statement::Update(_)) => StatementKind::Update,
            Some(Statement::Delete(_)) => StatementKind::Delete,
            Some(Statement::Merge(_)) => StatementKind::Merge,
            Some(Statement::Ddl(_)) => StatementKind::Ddl,
            _ => StatementKind::Utility,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Totals {
    by_kind: [u64; StatementKind::ALL.len()],
    pub latency: Latency,
    /// Errors that were sent to clients, including those of statements that never started.
    pub errors: u64,
    pub deadlocks: u64,
    /// Restarts of statements and transactions that the client did not see.
    pub retries: u64,
    pub commits: u64,
    pub rollbacks: u64,
    /// Sessions that were opened.
    pub sessions: u64,
}

impl Totals {
    /// The statements that have ended, with or without an error.
    pub fn statements(&self) -> u64 {
        self.by_kind.iter().sum()
    }

    pub fn statements_of(&self, kind: StatementKind) -> u64 {
        self.by_kind[kind as usize]
    }

    pub fn count_statement(&mut self, kind: StatementKind, micros: u64) {
        self.by_kind[kind as usize] += 1;
        self.latency.record(micros);
    }

    pub fn count_transaction(&mut self, has_committed: bool) {
        *(if has_committed { &mut self.commits } else { &mut self.rollbacks }) += 1;
    }

    pub fn add(&mut self, other: &Totals) {
        add_counts(&mut self.by_kind, &other.by_kind);
        self.latency.add(&other.latency);
        self.errors += other.errors;
        self.deadlocks += other.deadlocks;
        self.retries += other.retries;
        self.commits += other.commits;
        self.rollbacks += other.rollbacks;
        self.sessions += other.sessions;
    }
}
