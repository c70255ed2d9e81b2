//! The schema and the rows with which a round starts, and the queries with which it ends.

use super::generator::{FIRST_ROWS, Feature, Generator, Kind, PARTITIONS, SCHEMA, bounds, ddl};
use crate::script::{Access, Effect, Statement, Target};

/// It claims to be immutable so that indexes and constraints can call it.
const PAUSE: &str = "CREATE FUNCTION pause(gate int, here bool) RETURNS bool IMMUTABLE LANGUAGE plpgsql \
    AS 'BEGIN IF here THEN PERFORM pg_advisory_xact_lock_shared(gate); END IF; RETURN true; END'";

const LOG_EVENT: &str =
    "CREATE FUNCTION log_event() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (2); END'";

impl Generator {
    pub fn setup(&mut self) -> Vec<Statement> {
        let mut setup = vec![ddl(PAUSE), ddl("CREATE TABLE log (id int)")];
        let objects = [
            (Feature::Domains, "CREATE DOMAIN amount AS int"),
            (Feature::Enums, "CREATE TYPE mood AS ENUM ('l0')"),
            (Feature::Composites, "CREATE TYPE pair AS (a0 int)"),
            (Feature::Sequences, "CREATE SEQUENCE counter"),
            (Feature::EventTriggers, LOG_EVENT),
        ];
        setup.extend(objects.iter().filter(|(feature, _)| self.has(*feature)).map(|(_, sql)| ddl(*sql)));
        self.remember(Kind::Label, SCHEMA, "l0".into());
        if self.has(Feature::Triggers) {
            setup.push(self.trigger_function());
        }
        let tables = self.pick(&[1, 1, 1, 2]) + usize::from(self.has(Feature::ForeignKeys));
        let surely_partitioned = self.below(tables);
        for table in 0..tables {
            let is_partitioned = self.has(Feature::Partitions) && (table == surely_partitioned || self.percent(30));
            self.partitioned.push(is_partitioned);
            setup.push(ddl(self.create_table(table)));
            let rows =
                if table == 0 && tables > 1 { FIRST_ROWS } else { self.pick(&[0, 3, 5, FIRST_ROWS, FIRST_ROWS]) };
            setup.push(self.insert_series(table, 0, rows));
            // An exclusion constraint does not cover children, but its audit would.
            if self.has(Feature::Inheritance) && !self.has(Feature::Exclusions) && !is_partitioned {
                setup.push(Self::move_rows_to_child(table));
            }
            self.audit_contents(table);
        }
        for feature in self.features.clone() {
            let table = self.table();
            setup.extend(match feature {
                Feature::Indexes => Some(self.create_index(table)),
                Feature::ForeignKeys => Some(self.add_foreign_key()),
                Feature::Exclusions => Some(self.add_exclusion(table)),
                Feature::Domains => Some(self.add_domain_check()),
                Feature::Triggers => Some(self.create_trigger(table)),
                Feature::Views => Some(self.create_view(table)),
                Feature::Enums => Some(ddl(self.create_enum())),
                Feature::EventTriggers => Some(self.create_event_trigger()),
                _ => None,
            });
        }
        if self.has(Feature::Swaps) {
            setup.extend(self.create_pairs());
        }
        setup
    }

    /// The columns that every table of the round starts with. The model relies on `id` and `v`. Column `w` marks the
    /// rows of a write that has no RETURNING.
    pub fn columns(&self) -> Vec<(&'static str, &'static str)> {
        let mut columns = ["id", "v", "w", "k", "u", "n"].map(|name| (name, "int")).to_vec();
        let optional = [
            (Feature::ForeignKeys, ("f", "int")),
            (Feature::ForeignKeys, ("g", "int")),
            (Feature::Enums, ("e", "mood")),
            (Feature::Composites, ("c", "pair")),
            (Feature::Exclusions, ("s", "int4range")),
        ];
        columns.extend(optional.iter().filter(|(feature, _)| self.has(*feature)).map(|(_, column)| *column));
        columns
    }

    pub fn create_table(&mut self, table: usize) -> String {
        let has_domain = self.has(Feature::Domains) && self.percent(50);
        let define = |(name, base)| format!("{name} {}", if name == "n" && has_domain { "amount" } else { base });
        let mut elements: Vec<String> = self.columns().into_iter().map(define).collect();
        let key = self.pick(&["PRIMARY KEY", "PRIMARY KEY", "UNIQUE"]);
        elements.push(format!("CONSTRAINT t{table}_key {key} (k)"));
        if !self.partitioned[table] {
            if (table == 0 && self.has(Feature::ForeignKeys)) || self.percent(25) {
                elements.push("UNIQUE (u)".into());
            }
            return format!("CREATE TABLE t{table} ({})", elements.join(", "));
        }
        let mut commands = vec![format!("CREATE TABLE t{table} ({}) PARTITION BY RANGE (k)", elements.join(", "))];
        for (suffix, keys) in &PARTITIONS[..2] {
            if self.percent(75) {
                commands.push(format!("CREATE TABLE t{table}_{suffix} PARTITION OF t{table} {}", bounds(keys)));
                continue;
            }
            // This partition stores its rows by a row id, even if its table has a primary key.
            commands.push(format!("CREATE TABLE t{table}_{suffix} (LIKE t{table}, UNIQUE (k))"));
            commands.push(format!("ALTER TABLE t{table} ATTACH PARTITION t{table}_{suffix} {}", bounds(keys)));
        }
        if self.percent(40) {
            commands.push(format!("CREATE TABLE t{table}_default PARTITION OF t{table} DEFAULT"));
        }
        commands.join("; ")
    }

    fn audit_contents(&mut self, table: usize) {
        let output = self.output();
        let query = |suffix: &str, effect| Statement::new(format!("SELECT {output} FROM t{table}{suffix}"), effect);
        if self.partitioned[table] {
            let suffixes = PARTITIONS.iter().map(|(suffix, _)| *suffix).chain(["default"]);
            self.audit.extend(suffixes.map(|suffix| query(&format!("_{suffix}"), Effect::Contents(table))));
            self.audit.push(query("", Effect::Rows(Access::Read, Target::all(table))));
        } else {
            self.audit.push(query("", Effect::Contents(table)));
        }
    }
}
