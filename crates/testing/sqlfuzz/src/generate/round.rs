//! The sequence of statements in one round: tables, rows, and then a mix of queries, writes and schema changes.

use super::Generator;
use super::derived::{AUDIT, PRELUDE};
use super::random::Random;
use super::schema::Schema;
use crate::sql::sql;
use crate::statement::{Kind, Statement};

const TABLES: usize = 3;
/// Each table is loaded by several short INSERTs, so that one constraint violation does not leave it empty.
const INSERTS_PER_TABLE: usize = 4;

pub struct Round {
    random: Random,
    schema: Schema,
    prelude: std::array::IntoIter<&'static str, { PRELUDE.len() }>,
    steps: usize,
    in_transaction: bool,
}

pub struct Step {
    pub statement: Statement,
    pub change: Change,
}

/// The effect of a statement, if it succeeds.
pub enum Change {
    None,
    Rows,
    Schema(Schema),
    Begin,
    End,
}

impl Round {
    pub fn new(seed: u64) -> Round {
        Round {
            random: Random::new(seed),
            schema: Schema::default(),
            prelude: PRELUDE.into_iter(),
            steps: 0,
            in_transaction: false,
        }
    }

    pub fn in_transaction(&self) -> bool {
        self.in_transaction
    }

    pub fn next_step(&mut self) -> Step {
        if let Some(text) = self.prelude.next() {
            return Step { statement: Statement::new(Kind::Utility, text), change: Change::None };
        }
        self.steps += 1;
        let choice = self.random.below(100);
        let mut generator = Generator::new(&mut self.random, &self.schema);
        let unique = self.steps;
        let (statement, change) = match choice {
            0..25 if self.steps == 1 => {
                (Statement::new(Kind::Utility, "SET TimeZone = 'America/New_York'"), Change::None)
            }
            _ if self.schema.tables.len() < TABLES => ddl(generator.create_table(unique)),
            _ if self.steps <= 2 * TABLES => ddl(generator.create_index(unique)),
            _ if self.steps <= 2 * TABLES + TABLES * INSERTS_PER_TABLE => {
                // Parents are created, and loaded, before their children.
                let insert = generator.load(&self.schema.tables[(self.steps - 2 * TABLES - 1) / INSERTS_PER_TABLE]);
                (generator.finish(Kind::Write, insert), Change::None)
            }
            0..12 if self.in_transaction => {
                (Statement::new(Kind::End, if choice < 8 { "COMMIT" } else { "ROLLBACK" }), Change::End)
            }
            0..2 => (Statement::new(Kind::Begin, "BEGIN"), Change::Begin),
            2..4 => ddl(generator.create_view(unique)),
            4..6 => ddl(generator.create_index(unique)),
            6..12 => ddl(generator.alter(unique)),
            12..30 => (generator.with_features().write_statement(), Change::Rows),
            30..34 => (generator.scalar_statement(), Change::None),
            34..50 => (generator.with_features().index_probe(), Change::None),
            50..56 => ddl(generator.create_derived(unique)),
            56..63 => (generator.with_features().derived_probe(), Change::None),
            63..66 => (generator.with_features().merge_statement(), Change::Rows),
            66 => ddl(generator.create_writable_view(unique)),
            67..70 => (
                Statement::new(Kind::Utility, sql!("ANALYZE {}", generator.random.pick(&self.schema.tables).name)),
                Change::None,
            ),
            _ => (generator.with_features().query_statement(), Change::None),
        };
        Step { statement, change }
    }

    /// Records that a statement succeeded, and returns queries that compare the contents of the tables.
    pub fn apply(&mut self, change: Change) -> Vec<Statement> {
        match change {
            Change::None => return Vec::new(),
            Change::Rows => {}
            Change::Schema(schema) => self.schema = schema,
            Change::Begin => self.in_transaction = true,
            Change::End => self.in_transaction = false,
        }
        let tables = self.schema.tables.iter().map(|table| table.name.as_str()).chain([AUDIT]);
        tables.map(|table| Statement::new(Kind::Query, sql!("TABLE {}", table))).collect()
    }
}

fn ddl((statement, schema): (Statement, Schema)) -> (Statement, Change) {
    (statement, Change::Schema(schema))
}

impl Generator<'_> {
    /// Enables parameters and fallible expressions, each in a share of the statements.
    fn with_features(mut self) -> Self {
        self.fallible = self.random.percent(30);
        self.parameters = self.random.percent(25).then(Vec::new);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(seed: u64) -> Vec<String> {
        let mut round = Round::new(seed);
        let mut next = || {
            let step = round.next_step();
            round.apply(step.change);
            step.statement.to_string()
        };
        (0..200).map(|_| next()).collect()
    }

    #[test]
    fn the_seed_determines_the_statements() {
        assert_eq!(script(7), script(7));
        assert_ne!(script(7), script(8));
    }
}
