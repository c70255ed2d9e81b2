//! Sequences, and a table with an identity and a serial column.
//!
//! A failed statement keeps the values that it has allocated. Sequences therefore appear only in the statements of this
//! module, in which the number of calls does not depend on the plan.

use super::Generator;
use super::query::Ordering;
use super::schema::Schema;
use super::scope::Scope;
use super::types::Family;
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

const SEQUENCES: &[&str] = &["counter", "counter", "ticket_id_seq", "ticket_number_seq"];

/// Groups of options that exclude each other.
const OPTIONS: &[&[&str]] = &[
    &["INCREMENT 1", "INCREMENT 3", "INCREMENT -2", "INCREMENT 20000"],
    &["MINVALUE -5", "MINVALUE -100", "NO MINVALUE"],
    &["MAXVALUE 7", "MAXVALUE 100", "NO MAXVALUE"],
    &["CYCLE", "CYCLE", "NO CYCLE"],
    &["CACHE 1", "CACHE 4"],
];

impl Generator<'_> {
    pub(super) fn create_sequences(mut self) -> (Statement, Schema) {
        let temporary = self.maybe(25, |_| sql!("TEMP "));
        let (ty, options) = (self.random.pick(Family::Integer.types()), self.sequence_options());
        let sequence = sql!("CREATE {}SEQUENCE counter AS {} {}", &temporary, ty, options);
        let generation = self.random.pick(&["ALWAYS", "BY DEFAULT"]);
        let options = self.maybe(50, |this| sql!(" ({})", this.sequence_options()));
        let identity = sql!("id int4 GENERATED {} AS IDENTITY{} PRIMARY KEY", generation, options);
        let table = sql!("CREATE {}TABLE ticket ({}, number serial, item int8 UNIQUE)", temporary, identity);
        let create = Sql::join("; ", [sequence, table].map(|statement| self.removable(statement)));
        let schema = Schema { has_sequences: true, ..self.schema.clone() };
        (self.finish(Kind::Utility, create), schema)
    }

    fn sequence_options(&mut self) -> Sql {
        let groups = self.random.some(OPTIONS, 3);
        Sql::join(" ", groups.into_iter().map(|group| self.maybe(100, |this| this.random.pick(group).into())))
    }

    pub(super) fn sequence_statement(mut self) -> Statement {
        let name = self.random.pick(SEQUENCES);
        let (kind, statement) = match self.random.below(16) {
            0 => (Kind::Utility, sql!("ALTER SEQUENCE {} {}", name, self.sequence_options())),
            1 => (Kind::Utility, sql!("ALTER SEQUENCE {} RESTART{}", name, self.maybe(50, |_| sql!(" 3")))),
            2 => (Kind::Utility, sql!("TRUNCATE ticket{}", self.maybe(70, |_| sql!(" RESTART IDENTITY")))),
            3 => {
                let (value, is_called) = (self.constant(Family::Integer), self.constant(Family::Boolean));
                (Kind::Write, sql!("SELECT setval('{}', {}, {})", name, value, is_called))
            }
            4 => (Kind::Query, sql!("SELECT currval('{}'), lastval()", name)),
            5 => (Kind::Query, sql!("SELECT last_value, is_called FROM {}", name)),
            6..11 => (Kind::Write, self.allocating_query(name)),
            _ => (Kind::Write, self.ticket_insert()),
        };
        self.finish(kind, statement)
    }

    /// A query that allocates a value for each row of a random source, whether or not the value is read.
    fn allocating_query(&mut self, sequence: &str) -> Sql {
        self.scans = if self.schema.is_large() { 1 } else { 2 };
        let template = self.random.pick(&[
            "SELECT nextval('{}'){}",
            "SELECT nextval('{}'){} LIMIT 2",
            "SELECT count(*) FROM (SELECT nextval('{}'){}) unread",
            "SELECT total FROM (SELECT count(*) AS total, max(nextval('{}')){}) unread",
            "SELECT value, value + 0 FROM (SELECT nextval('{}') AS value{}) once WHERE value % 2 = 0",
            "WITH once AS (SELECT nextval('{}'){}) TABLE once UNION ALL TABLE once",
        ]);
        sql!(template, sequence, self.filtered_source(&Scope::default(), 1).0)
    }

    fn ticket_insert(&mut self) -> Sql {
        let (source, may_fail) = match self.random.below(4) {
            0 => {
                let outputs = self.outputs(&[Family::Integer]);
                (sql!("(item) {}", self.query(&Scope::default(), &outputs, 0, Ordering::First(3))), false)
            }
            1 => {
                (sql!("(item) VALUES {}", self.list(2, 3, |this| sql!("({})", this.constant(Family::Integer)))), false)
            }
            2 => {
                let overriding =
                    self.maybe(70, |this| sql!("OVERRIDING {} VALUE ", this.random.pick(&["SYSTEM", "USER"])));
                (sql!("(id) {}VALUES ({})", overriding, self.random.below(8)), true)
            }
            _ => (sql!("(item) VALUES ({})", self.constant(Family::Integer)), true),
        };
        // A server may compute all rows of a statement before it finds that one of them is a duplicate.
        let conflict = if may_fail && self.random.percent(60) { "" } else { " ON CONFLICT DO NOTHING" };
        sql!("INSERT INTO ticket {}{} RETURNING *", source, conflict)
    }
}
