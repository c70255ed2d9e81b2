//! The steps of a round, each with its SQL and its meaning for the model.
//!
//! Any subset of a script's steps is a valid script: a statement may fail, but if it succeeds it has its stated effect.

use std::ops::RangeInclusive;

/// The session that creates the schema, holds the gates and checks the result. The others are numbered from 1.
pub const CONTROL: usize = 0;

#[derive(Clone, Debug)]
pub struct Script {
    /// The level of each session, starting with [`CONTROL`].
    pub levels: Vec<Isolation>,
    pub setup: Vec<Statement>,
    pub steps: Vec<Step>,
    /// Queries that run after all sessions have finished.
    pub audit: Vec<Statement>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

impl Isolation {
    pub fn command(self) -> String {
        let name = match self {
            Isolation::ReadCommitted => "read committed",
            Isolation::RepeatableRead => "repeatable read",
            Isolation::Serializable => "serializable",
        };
        format!("SET default_transaction_isolation = '{name}'")
    }
}

#[derive(Clone, Debug)]
pub enum Step {
    /// The gate is an advisory lock at which the request may pause. The control session takes it first.
    Send { session: usize, request: Request, gate: Option<usize> },
    /// Releases the gate of the session's running request, if there is one.
    Resume { session: usize },
}

#[derive(Clone, Debug)]
pub enum Request {
    Begin,
    Commit,
    Rollback,
    /// The transaction is named after its session.
    Prepare {
        session: usize,
    },
    Decide {
        session: usize,
        commits: bool,
    },
    Savepoint,
    RollbackToSavepoint,
    Statement(Statement),
    Routine(Routine),
}

impl Request {
    pub fn sql(&self) -> String {
        match self {
            Request::Begin => "BEGIN".into(),
            Request::Commit => "COMMIT".into(),
            Request::Rollback => "ROLLBACK".into(),
            Request::Prepare { session } => format!("PREPARE TRANSACTION 'racefuzz{session}'"),
            Request::Decide { session, commits: true } => format!("COMMIT PREPARED 'racefuzz{session}'"),
            Request::Decide { session, commits: false } => format!("ROLLBACK PREPARED 'racefuzz{session}'"),
            Request::Savepoint => "SAVEPOINT s".into(),
            Request::RollbackToSavepoint => "ROLLBACK TO s".into(),
            Request::Statement(statement) => format!("{}{}", statement.prelude, statement.sql),
            Request::Routine(routine) => routine.call(),
        }
    }

    pub fn statements(&self) -> &[Statement] {
        match self {
            Request::Statement(statement) => std::slice::from_ref(statement),
            Request::Routine(routine) => &routine.body,
            _ => &[],
        }
    }
}

#[derive(Clone, Debug)]
pub struct Statement {
    /// Commands without rows that run first, in the same transaction. Each ends with a semicolon.
    pub prelude: String,
    pub sql: String,
    pub effect: Effect,
}

impl Statement {
    pub fn new(sql: impl Into<String>, effect: Effect) -> Statement {
        Statement { prelude: String::new(), sql: sql.into(), effect }
    }

    pub fn after(self, command: &str) -> Statement {
        Statement { prelude: format!("{command}; {}", self.prelude), ..self }
    }
}

/// What a statement has done if it succeeds.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Nothing that the model follows.
    None,
    /// Returns rows that the model does not follow.
    Query,
    /// Returns the rows that it has read or written.
    Rows(Access, Target),
    /// Returns the final rows of this table, or of one of its present or former partitions.
    Contents(usize),
    /// Fails or returns rows only if the database is corrupt.
    Verify,
    Schema(Change),
    Nextval,
    /// Writes to one of a pair of tables that swap their names, and returns which.
    Side(usize),
    /// Opens the session's cursor, which counts from 1.
    Declare,
    Fetch,
    /// In a routine, waits at the gate.
    Pause,
    /// In a routine, commits.
    Commit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    /// A locking read, whose rows need not come from one snapshot.
    Lock,
    /// Inserts rows at version 0, or increments their versions and assigns these columns.
    Write(Vec<String>),
    Delete,
}

/// The rows of a table that satisfy all conditions.
#[derive(Clone, Debug)]
pub struct Target {
    pub table: usize,
    pub conditions: Vec<Condition>,
    /// False if the statement may leave some of them out.
    pub is_exhaustive: bool,
}

impl Target {
    pub fn all(table: usize) -> Target {
        Target { table, conditions: Vec::new(), is_exhaustive: true }
    }

    pub fn some(table: usize) -> Target {
        Target { is_exhaustive: false, ..Target::all(table) }
    }
}

#[derive(Clone, Debug)]
pub struct Condition {
    pub column: &'static str,
    pub values: RangeInclusive<usize>,
}

#[derive(Clone, Debug)]
pub enum Change {
    /// Keeps all rows as they are.
    Neutral,
    Truncate(Vec<Target>),
    /// Takes rows out of their partitioned table, but keeps them.
    Detach(Target),
    /// Adds a column or an attribute whose name is never used again.
    AddColumn {
        name: String,
        default: Option<String>,
    },
    /// Adds a foreign key whose actions change the column, and may delete the row.
    Cascade {
        table: usize,
        column: &'static str,
        deletes: bool,
    },
    RestartSequence,
    /// Swaps the names that lead to this pair of tables.
    Swap(usize),
}

/// PL/pgSQL code. It reports through notices, which reach the client even if it fails after a commit. A notice has the
/// position of a statement, and then a row as JSON, `committed` or `failed`.
#[derive(Clone, Debug)]
pub struct Routine {
    pub name: String,
    pub form: Form,
    /// Each write has an EXCEPTION block for constraint violations.
    pub catches: bool,
    pub body: Vec<Statement>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Block,
    Function,
    Procedure,
}

impl Routine {
    pub fn definition(&self) -> Option<String> {
        let head = match self.form {
            Form::Block => return None,
            Form::Function => format!("FUNCTION {}() RETURNS void", self.name),
            Form::Procedure => format!("PROCEDURE {}()", self.name),
        };
        Some(format!("CREATE {head} LANGUAGE plpgsql AS {}", self.code()))
    }

    fn call(&self) -> String {
        match self.form {
            Form::Block => format!("DO {}", self.code()),
            Form::Function => format!("SELECT {}()", self.name),
            Form::Procedure => format!("CALL {}()", self.name),
        }
    }

    fn code(&self) -> String {
        let fetches = self.body.iter().any(|statement| matches!(statement.effect, Effect::Fetch));
        let cursor = if fetches { " numbers refcursor := 'numbers';" } else { "" };
        let lines: Vec<String> = (0..self.body.len()).map(|position| self.line(position)).collect();
        format!("$$ DECLARE r record;{cursor} BEGIN\n    {}\nEND $$", lines.join("\n    "))
    }

    fn line(&self, position: usize) -> String {
        let Statement { prelude, sql, effect } = &self.body[position];
        let report = format!("RAISE NOTICE '{position} %', to_json(r);");
        let line = match effect {
            Effect::Query
            | Effect::Rows(..)
            | Effect::Contents(_)
            | Effect::Verify
            | Effect::Nextval
            | Effect::Side(_) => {
                format!("{prelude}FOR r IN {sql} LOOP {report} END LOOP;")
            }
            Effect::Fetch => format!("{sql} INTO r; {report}"),
            Effect::Commit => format!("{sql}; RAISE NOTICE '{position} committed';"),
            Effect::None | Effect::Schema(_) | Effect::Declare | Effect::Pause => format!("{prelude}{sql};"),
        };
        if self.catches && matches!(effect, Effect::Rows(Access::Write(_) | Access::Delete, _)) {
            format!(
                "BEGIN {line} EXCEPTION WHEN integrity_constraint_violation THEN RAISE NOTICE '{position} failed'; END;"
            )
        } else {
            line
        }
    }
}
