//! Inheritance children, and the columns and constraints that PostgreSQL 18 has added.
//!
//! The model knows only the parent. Later statements reach its children through it, and `TABLE` shows its virtual columns.

use super::Generator;
use super::schema::{Schema, Table};
use crate::sql::{Sql, sql};
use crate::statement::Statement;

const TEMPORAL_TABLES: &str = "\
    CREATE TABLE IF NOT EXISTS term (id int4range, during int4range, PRIMARY KEY (id, during WITHOUT OVERLAPS)); \
    CREATE TABLE IF NOT EXISTS term_use (id int4range, during int4range, FOREIGN KEY (id, PERIOD during) REFERENCES term)";

impl Generator<'_> {
    pub(super) fn table_feature(mut self, unique: usize) -> (Statement, Schema) {
        let table = self.random.pick(&self.schema.tables);
        let (name, column) = (&table.name, self.random.pick(&table.columns));
        self.latitude.any_violation = true;
        let statement = match if self.schema.additions { self.random.below(7) } else { 0 } {
            0..3 => self.child_of(&table, unique),
            3 => sql!("ALTER TABLE {} ADD virtual{} bool GENERATED ALWAYS AS ({} IS NULL)", name, unique, &column.name),
            4 => sql!("ALTER TABLE {} ADD {} NOT ENFORCED", name, self.check(&table)),
            _ => self.temporal_writes(),
        };
        self.finish_ddl(statement, table)
    }

    /// Moves some rows to a new child, which has its columns at other positions.
    fn child_of(&mut self, parent: &Table, unique: usize) -> Sql {
        let (child, column) = (format!("child{unique}"), self.random.pick(&parent.columns));
        let operator = self.random.pick(&["<", "<>", ">="]);
        let condition = sql!("{} {} {}", &column.name, operator, self.stored_literal(&column));
        let check = self.maybe(50, |_| sql!(", CHECK ({})", condition.clone()));
        let (kind, name) = (if parent.temporary { "TEMP TABLE" } else { "TABLE" }, &parent.name);
        let columns = Sql::commas(parent.columns.iter().map(|column| &column.name));
        let create = sql!(
            "CREATE {} {} (own int DEFAULT 7, LIKE {} INCLUDING CONSTRAINTS INCLUDING GENERATED{})",
            kind,
            &child,
            name,
            check
        );
        let moved = sql!("DELETE FROM ONLY {} WHERE {} RETURNING {}", name, condition, columns.clone());
        let fill = sql!("WITH moved AS ({}) INSERT INTO {} ({}) TABLE moved", moved, &child, columns);
        sql!("{}; ALTER TABLE {} INHERIT {}; {}", create, &child, name, fill)
    }

    /// Writes whose outcome depends on a temporal key and on a foreign key to it.
    fn temporal_writes(&mut self) -> Sql {
        let mut period = || {
            let start = self.random.below(4);
            format!("'[{start},{})'", start + 1 + self.random.below(3))
        };
        let terms =
            sql!("INSERT INTO term VALUES ('[1,2)', {}), ('[1,2)', {}) ON CONFLICT DO NOTHING", period(), period());
        let usage = sql!("INSERT INTO term_use VALUES ('[1,2)', {})", period());
        sql!("{}; {}; {}; DELETE FROM term WHERE during <@ {}::int4range", TEMPORAL_TABLES, terms, usage, period())
    }
}
