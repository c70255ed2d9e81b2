//! Changes of indexes and constraints. A function returns `None` if there is no object for the change that it chose.

use super::generator::{Generator, Kind, SCHEMA, ddl};
use crate::script::{Change, Effect, Statement};

impl Generator {
    pub fn change_index(&mut self, table: usize) -> Option<Statement> {
        let concurrently = self.concurrently();
        Some(ddl(match self.below(20) {
            0..8 => return Some(self.create_index(table)),
            8..12 => format!("DROP INDEX{concurrently} {}", self.dropped(Kind::Index, table)?),
            12..14 => format!("REINDEX INDEX{concurrently} {}", self.existing(Kind::Index, table)?),
            14 => format!("REINDEX INDEX{concurrently} t{table}_key"),
            15 => {
                let old = self.dropped(Kind::Index, table)?;
                format!("ALTER INDEX {old} RENAME TO {}", self.create(Kind::Index, table, "index"))
            }
            16 if self.is_alone => format!("REINDEX SCHEMA{concurrently} fuzz"),
            _ => format!("REINDEX TABLE{concurrently} t{table}"),
        }))
    }

    pub fn create_index(&mut self, table: usize) -> Statement {
        let (name, column) = (self.create(Kind::Index, table, "index"), self.column());
        let is_partitioned = self.partitioned[table];
        let (relation, concurrently) = match is_partitioned {
            true if self.percent(50) => (format!("{}t{table}", self.maybe(20, "ONLY ")), ""),
            true => (self.partition(table).0, self.concurrently()),
            false => (format!("t{table}"), self.concurrently()),
        };
        let (unique, keys) = match self.below(10) {
            0 => ("", format!("USING gin ((ARRAY[{column}::int, v]))")),
            1 => (self.maybe(35, " UNIQUE"), format!("(({column} + 1))")),
            2 => (self.maybe(35, " UNIQUE"), format!("({column} DESC, k)")),
            3 => (self.maybe(35, " UNIQUE"), format!("({column}) INCLUDE (v)")),
            _ => (self.maybe(35, " UNIQUE"), format!("({column})")),
        };
        let predicate = match self.pause() {
            Some(pause) => format!(" WHERE {pause}"),
            None => self.maybe(15, " WHERE n > 1").into(),
        };
        ddl(format!("CREATE{unique} INDEX{concurrently} {name} ON {relation} {keys}{predicate}"))
    }

    pub fn change_foreign_key(&mut self, table: usize) -> Option<Statement> {
        match self.below(10) {
            0..5 => Some(self.add_foreign_key()),
            5 => {
                let name = self.existing(Kind::Constraint, table)?;
                let timing = self.pick(&["NOT DEFERRABLE", "DEFERRABLE INITIALLY DEFERRED"]);
                Some(ddl(format!("ALTER TABLE t{table} ALTER CONSTRAINT {name} {timing}")))
            }
            _ => self.change_constraint(table),
        }
    }

    pub fn add_foreign_key(&mut self) -> Statement {
        let (table, parent) = if self.percent(80) { (1, 0) } else { (self.table(), self.table()) };
        let (name, column) = (self.create(Kind::Constraint, table, "reference"), self.pick(&["f", "g"]));
        let key = if parent == 0 && !self.partitioned[parent] { self.pick(&["k", "u"]) } else { "k" };
        let cascade = |deletes| Change::Cascade { table, column, deletes };
        let (actions, change) = match self.below(10) {
            0 | 1 => (" ON DELETE CASCADE ON UPDATE CASCADE", cascade(true)),
            2 => (" ON DELETE SET NULL ON UPDATE CASCADE", cascade(false)),
            3 => (" ON UPDATE SET NULL", cascade(false)),
            4 => (" ON DELETE RESTRICT", Change::Neutral),
            _ => ("", Change::Neutral),
        };
        let (timing, valid) = (self.timing(), self.maybe(if self.partitioned[table] { 0 } else { 20 }, " NOT VALID"));
        let key = format!("FOREIGN KEY ({column}) REFERENCES t{parent} ({key}){actions}{timing}{valid}");
        Statement::new(format!("ALTER TABLE t{table} ADD CONSTRAINT {name} {key}"), Effect::Schema(change))
    }

    fn timing(&mut self) -> &'static str {
        self.pick(&["", "", "", " DEFERRABLE", " DEFERRABLE INITIALLY DEFERRED"])
    }

    fn change_constraint(&mut self, table: usize) -> Option<Statement> {
        Some(ddl(match self.below(7) {
            0..3 => format!("ALTER TABLE t{table} VALIDATE CONSTRAINT {}", self.existing(Kind::Constraint, table)?),
            3 if !self.is_alone => format!("SET CONSTRAINTS ALL {}", self.pick(&["DEFERRED", "IMMEDIATE"])),
            _ => format!("ALTER TABLE t{table} DROP CONSTRAINT {}", self.dropped(Kind::Constraint, table)?),
        }))
    }

    pub fn change_check(&mut self, table: usize) -> Option<Statement> {
        let column = self.column();
        let test = match self.below(10) {
            0..3 => format!("{column} <> {}", self.below(8)),
            3 => format!("{column} IS NOT NULL"),
            4 | 5 => {
                let verb = self.pick(&["SET", "SET", "DROP"]);
                return Some(ddl(format!("ALTER TABLE t{table} ALTER {column} {verb} NOT NULL")));
            }
            _ => return self.change_constraint(table),
        };
        let (name, valid) = (self.create(Kind::Constraint, table, "check"), self.maybe(50, " NOT VALID"));
        let pause = self.pause().map(|pause| format!(" AND {pause}")).unwrap_or_default();
        Some(ddl(format!("ALTER TABLE t{table} ADD CONSTRAINT {name} CHECK ({test}{pause}){valid}")))
    }

    pub fn change_key(&mut self, table: usize) -> Option<Statement> {
        let action = match self.below(8) {
            0..3 => {
                let key = self.pick(&["PRIMARY KEY (k)", "PRIMARY KEY (k, id)", "UNIQUE (k)"]);
                format!("DROP CONSTRAINT t{table}_key{}, ADD CONSTRAINT t{table}_key {key}", self.maybe(30, " CASCADE"))
            }
            3 | 4 => {
                let name = self.create(Kind::Constraint, table, "unique");
                format!("ADD CONSTRAINT {name} UNIQUE ({}){}", self.column(), self.timing())
            }
            5 => {
                let index = self.dropped(Kind::Index, table)?;
                format!("ADD CONSTRAINT {} UNIQUE USING INDEX {index}", self.create(Kind::Constraint, table, "unique"))
            }
            _ => format!("DROP CONSTRAINT {}", self.dropped(Kind::Constraint, table)?),
        };
        Some(ddl(format!("ALTER TABLE t{table} {action}")))
    }

    pub fn change_exclusion(&mut self, table: usize) -> Option<Statement> {
        if self.percent(50) { Some(self.add_exclusion(table)) } else { self.change_constraint(table) }
    }

    pub fn add_exclusion(&mut self, table: usize) -> Statement {
        let name = self.create(Kind::Constraint, table, "exclusion");
        let relation = if self.partitioned[table] { self.partition(table).0 } else { format!("t{table}") };
        self.audit_constraint(
            &name,
            &format!("SELECT a.* FROM {relation} a, {relation} b WHERE a.id < b.id AND a.s && b.s"),
        );
        ddl(format!("ALTER TABLE {relation} ADD CONSTRAINT {name} EXCLUDE USING gist (s WITH &&){}", self.timing()))
    }

    pub fn change_domain(&mut self, table: usize) -> Option<Statement> {
        let action = match self.below(12) {
            0..3 => return Some(self.add_domain_check()),
            3..7 => {
                let name = self.pick(&["amount", "amount", "int"]);
                return Some(ddl(format!("ALTER TABLE t{table} ALTER n TYPE {name}")));
            }
            7 => format!("VALIDATE CONSTRAINT {}", self.existing(Kind::DomainCheck, SCHEMA)?),
            8 | 9 => format!("DROP CONSTRAINT {}", self.dropped(Kind::DomainCheck, SCHEMA)?),
            _ => self.pick(&["SET NOT NULL", "DROP NOT NULL", "SET DEFAULT 1"]).into(),
        };
        Some(ddl(format!("ALTER DOMAIN amount {action}")))
    }

    pub fn add_domain_check(&mut self) -> Statement {
        let (name, limit) = (self.create(Kind::DomainCheck, SCHEMA, "limit"), self.pick(&[2, 5, 5, 6]));
        for table in 0..self.partitioned.len() {
            self.audit_constraint(
                &name,
                &format!("SELECT * FROM t{table} WHERE n >= {limit} AND pg_typeof(n)::text = 'amount'"),
            );
        }
        ddl(format!(
            "ALTER DOMAIN amount ADD CONSTRAINT {name} CHECK (VALUE < {limit}){}",
            self.maybe(25, " NOT VALID")
        ))
    }

    /// Adds a final query for the rows that violate a constraint, in case it is valid then.
    fn audit_constraint(&mut self, name: &str, violations: &str) {
        let sql =
            format!("{violations} AND EXISTS (SELECT FROM pg_constraint WHERE conname = '{name}' AND convalidated)");
        self.audit.push(Statement::new(sql, Effect::Verify));
    }
}
