//! The sequence of statements in one round: tables, rows, and then a mix of queries, writes and schema changes.

use super::ddl::HOME_POSITION;
use super::derived::{AUDIT, PRELUDE};
use super::random::Random;
use super::schema::Schema;
use super::types::Family;
use super::{Generator, scenario, spatial};
use crate::sql::{VARIANTS, sql};
use crate::statement::{Kind, Statement};

const TABLES: usize = 3;
/// Each table is loaded by several short INSERTs, so that one constraint violation does not leave it empty.
const INSERTS_PER_TABLE: usize = 4;

pub struct Round {
    random: Random,
    schema: Schema,
    prelude: std::array::IntoIter<&'static str, { PRELUDE.len() }>,
    steps: usize,
    /// In a transaction block, the schema to which ROLLBACK returns.
    committed: Option<Schema>,
    /// The variants of the last statement that are still to run.
    repetitions: Vec<Statement>,
    /// Earlier queries, whose cached plans later schema changes must invalidate.
    history: Vec<Statement>,
    /// The round's scenario, which runs without interruption after `scenario_start` steps.
    scenario: std::vec::IntoIter<Statement>,
    scenario_start: usize,
    /// The step before which the tenants are declared next.
    next_declaration: usize,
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
    Commit,
    Rollback,
}

impl Round {
    pub fn new(seed: u64, additions: bool) -> Round {
        // With random numbers of its own, a change of a grammar leaves the other statements of a seed as they are.
        let mut random = Random::new(!seed);
        Round {
            random: Random::new(seed),
            schema: Schema { additions, ..Schema::default() },
            prelude: PRELUDE.into_iter(),
            steps: 0,
            committed: None,
            repetitions: Vec::new(),
            history: Vec::new(),
            scenario: scenario::script(&mut random, additions).into_iter(),
            scenario_start: random.between(20, 150),
            next_declaration: random.between(2, 20),
        }
    }

    /// Makes the subject store the tables by tenant, with other buckets from time to time.
    pub fn with_tenants(mut self, has_tenants: bool) -> Round {
        self.schema.has_tenants = has_tenants;
        self
    }

    pub fn in_transaction(&self) -> bool {
        self.committed.is_some()
    }

    pub fn next_step(&mut self) -> Step {
        if let Some(text) = self.prelude.next() {
            return Step { statement: Statement::new(Kind::Utility, text), change: Change::None };
        }
        // A probe could leave deferred events, so that only the subject would fail to commit.
        let must_wait = self.in_transaction() && self.scenario.as_slice().iter().any(|it| it.kind == Kind::Probe);
        if self.steps >= self.scenario_start
            && !must_wait
            && let Some(statement) = self.scenario.next()
        {
            return Step { statement, change: Change::None };
        }
        if self.schema.has_tenants && self.steps >= self.next_declaration && !self.in_transaction() {
            return Step { statement: self.declare_tenants(), change: Change::Rows };
        }
        self.steps += 1;
        let (statement, change) = self.setup_step().unwrap_or_else(|| self.random_step());
        Step { statement, change }
    }

    /// The tenants have a table of their own, so the generated ones join by the name of a column.
    fn declare_tenants(&mut self) -> Statement {
        self.next_declaration = self.steps + self.random.between(10, 150);
        let (column, buckets) = (Family::Integer.column_name(HOME_POSITION), self.random.pick(&[2, 3, 7, 251]));
        let text = format!(
            "CREATE TABLE IF NOT EXISTS tenant (id int PRIMARY KEY); \
             ALTER TABLE tenant SET TENANTS (tenant_column = '{column}', buckets = {buckets})"
        );
        Statement::new(Kind::Probe, text)
    }

    /// The next statement that creates or loads the tables, until all are loaded.
    fn setup_step(&mut self) -> Option<(Statement, Change)> {
        if self.steps == 1 && self.random.percent(25) {
            return Some((Statement::new(Kind::Utility, "SET TimeZone = 'America/New_York'"), Change::None));
        }
        let mut generator = Generator::new(&mut self.random, &self.schema);
        if self.schema.tables.len() < TABLES {
            return Some(ddl(generator.create_table(self.steps)));
        }
        let Some(inserts) = self.steps.checked_sub(2 * TABLES + 1) else {
            return Some(ddl(generator.create_index(self.steps)));
        };
        // Parents are created, and loaded, before their children.
        let table = self.schema.tables.get(inserts / INSERTS_PER_TABLE)?;
        let insert = if table.large && inserts == 0 { generator.bulk_load(table) } else { generator.load(table) };
        Some((generator.finish(Kind::Write, insert), Change::None))
    }

    fn random_step(&mut self) -> (Statement, Change) {
        if self.repetitions.is_empty() && self.random.percent(28) {
            return self.administrative_step();
        }
        let mut statement = self.repetitions.pop().unwrap_or_else(|| self.data_statement());
        statement.unprivileged = self.schema.has_policies() && self.random.percent(40);
        let change = if statement.kind == Kind::Write { Change::Rows } else { Change::None };
        (statement, change)
    }

    /// Transaction control, a schema change, or a statement about sequences.
    fn administrative_step(&mut self) -> (Statement, Change) {
        let (choice, unique, in_transaction) = (self.random.below(31), self.steps, self.in_transaction());
        let generator = Generator::new(&mut self.random, &self.schema);
        match choice {
            0..8 if in_transaction => (Statement::new(Kind::End, "COMMIT"), Change::Commit),
            8..12 if in_transaction => (Statement::new(Kind::End, "ROLLBACK"), Change::Rollback),
            0..2 => (Statement::new(Kind::Begin, "BEGIN"), Change::Begin),
            2..4 => ddl(generator.create_view(unique)),
            4..6 => ddl(generator.create_index(unique)),
            6..12 => ddl(generator.alter(unique)),
            12..17 => ddl(generator.create_derived(unique)),
            17 => ddl(generator.create_writable_view(unique)),
            18..20 => ddl(generator.create_policy(unique)),
            20..22 => {
                let table = generator.random.pick(&self.schema.tables);
                (Statement::new(Kind::Utility, sql!("ANALYZE {}", table.name)), Change::None)
            }
            22..24 => ddl(generator.table_feature(unique)),
            25 => (generator.text_search_statement(unique), Change::None),
            24 => {
                for _ in 0..3 {
                    self.repetitions.push(spatial::query(generator.random));
                }
                (spatial::write(generator.random), Change::None)
            }
            _ if self.schema.has_sequences => (generator.sequence_statement(), Change::None),
            _ => ddl(generator.create_sequences()),
        }
    }

    /// A query or a write. Some are followed by their variants.
    fn data_statement(&mut self) -> Statement {
        if self.random.percent(6)
            && let Some(earlier) = self.random.choose(&self.history)
        {
            return variant(&earlier, self.random.below(VARIANTS));
        }
        let choice = self.random.below(100);
        let generator = Generator::new(&mut self.random, &self.schema);
        let (statement, chance_of_repetition) = match choice {
            90.. if self.schema.additions => (generator.json_statement(), 10),
            0..19 => (generator.with_features().write_statement(), 5),
            19..22 => (generator.with_features().merge_statement(), 5),
            22..27 => (generator.with_features().point_write(), 50),
            27..34 => (generator.with_features().point_query(), 90),
            34..39 => (generator.scalar_statement(), 20),
            39..55 => (generator.with_features().index_probe(), 15),
            55..62 => (generator.with_features().derived_probe(), 20),
            _ => (generator.with_features().query_statement(), 5),
        };
        if statement.parameters.is_empty() && self.random.percent(chance_of_repetition) {
            self.repetitions.extend((1..VARIANTS).map(|number| variant(&statement, number)));
        }
        // What is left open in a write depends on the constraints, which may change.
        if statement.kind == Kind::Query {
            self.history.push(statement.clone());
        }
        statement
    }

    /// Records that a statement succeeded, and returns queries that compare the contents of the tables.
    pub fn apply(&mut self, change: Change) -> Vec<Statement> {
        match change {
            Change::None => return Vec::new(),
            Change::Rows => {}
            Change::Schema(schema) => {
                if !schema.extends(&self.schema) {
                    self.history.clear();
                }
                self.schema = schema;
            }
            Change::Begin => self.committed = Some(self.schema.clone()),
            Change::Commit => self.committed = None,
            Change::Rollback => self.schema = self.committed.take().expect("ROLLBACK follows BEGIN"),
        }
        let tables = self.schema.tables.iter().map(|table| table.name.as_str()).chain([AUDIT]);
        tables.map(|table| Statement::new(Kind::Query, sql!("TABLE {}", table))).collect()
    }
}

fn variant(statement: &Statement, number: usize) -> Statement {
    Statement { sql: statement.sql.variant(number), ..statement.clone() }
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
        let mut round = Round::new(seed, false);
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
