//! A generated statement, with the facts that decide which differences between two servers are legitimate.

use std::collections::BTreeSet;
use std::fmt;

use crate::sql::Sql;

/// The role to which privileges and policies apply. It cannot log in.
pub const ROLE: &str = "sqlfuzz_user";

/// The letters of values that compare without regard to case. No other generated value has them.
pub const CASELESS_LETTERS: [char; 3] = ['X', 'Y', 'Z'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Query,
    /// INSERT, UPDATE or DELETE, or a query with side effects.
    Write,
    /// DDL or SET.
    Utility,
    Begin,
    /// COMMIT or ROLLBACK.
    End,
    /// `CHECK TABLE`, which runs on the subject only and must succeed.
    Check,
    /// A statement whose outcome SQL leaves open. It runs on the subject only, and may fail.
    Probe,
}

/// What SQL leaves to the implementation in one statement.
#[derive(Clone, Debug, Default)]
pub struct Latitude {
    /// SQLSTATEs that one plan may raise and another not, because it evaluates an expression on other rows.
    pub plan_dependent_errors: BTreeSet<&'static str>,
    /// The statement may violate several rules, and either violation may be reported.
    pub any_violation: bool,
    /// The statement chooses among equal values that print differently, such as 1.0 and 1.00, or `x` and `X`.
    pub any_representative: bool,
    /// The rows are calls of a function. The reference may have made needless ones, but the subject must make none beyond them.
    pub fewer_rows: bool,
}

#[derive(Clone, Debug)]
pub struct Parameter {
    pub type_name: &'static str,
    pub value: String,
}

#[derive(Clone, Debug)]
pub struct Statement {
    pub sql: Sql,
    pub kind: Kind,
    pub parameters: Vec<Parameter>,
    /// The result has a total order.
    pub ordered: bool,
    pub latitude: Latitude,
    /// The statement runs as [`ROLE`].
    pub unprivileged: bool,
    /// The result is requested in the binary format.
    pub binary: bool,
}

impl Statement {
    pub fn new(kind: Kind, sql: impl Into<Sql>) -> Statement {
        Statement {
            sql: sql.into(),
            kind,
            parameters: Vec::new(),
            ordered: false,
            latitude: Latitude::default(),
            unprivileged: false,
            binary: false,
        }
    }

    /// The PREPARE and EXECUTE commands, if the statement has parameters.
    pub fn prepared(&self) -> Option<[String; 2]> {
        let text = self.sql.to_string();
        let types = Sql::commas(self.parameters.iter().map(|parameter| parameter.type_name));
        let values = Sql::commas(self.parameters.iter().map(|parameter| &parameter.value));
        (!self.parameters.is_empty() && text.contains('$'))
            .then(|| [format!("PREPARE p({types}) AS {text}"), format!("EXECUTE p({values})")])
    }
}

/// Prints the statement as input for psql.
impl fmt::Display for Statement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.prepared() {
            Some([prepare, execute]) => format!("{prepare};\n{execute};\nDEALLOCATE p;"),
            None if self.binary => format!("{}; -- in the binary format", self.sql),
            None => format!("{};", self.sql),
        };
        if self.unprivileged { write!(out, "SET ROLE {ROLE};\n{text}\nRESET ROLE;") } else { out.write_str(&text) }
    }
}
