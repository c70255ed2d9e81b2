//! Changes of the objects around tables: types, triggers, views, copies and sequences.

use super::generator::{Generator, Kind, SCHEMA, ddl};
use crate::script::{Access, Change, Effect, Statement, Target};

impl Generator {
    pub fn change_enum(&mut self, table: usize) -> Option<Statement> {
        Some(ddl(match self.below(16) {
            0..4 => {
                let next = self.existing(Kind::Label, SCHEMA).filter(|_| self.percent(40));
                let position = next.map(|label| format!(" BEFORE '{label}'")).unwrap_or_default();
                format!("ALTER TYPE mood ADD VALUE '{}'{position}", self.create(Kind::Label, SCHEMA, "l"))
            }
            4 => {
                let old = self.dropped(Kind::Label, SCHEMA)?;
                let new = self.create(Kind::Label, SCHEMA, &format!("{old}_"));
                format!("ALTER TYPE mood RENAME VALUE '{old}' TO '{new}'")
            }
            5 => self.create_enum(),
            6 | 7 => {
                let (name, of) = (format!("tag{}", self.next_number()), self.existing(Kind::Type, SCHEMA)?);
                let sql = format!("ALTER TABLE t{table} ADD {name} {of} DEFAULT 'one'");
                return Some(Statement::new(
                    sql,
                    Effect::Schema(Change::AddColumn { name, default: Some("one".into()) }),
                ));
            }
            8..11 => {
                let of = self.existing(Kind::Type, SCHEMA)?;
                let (temporary, name) = (self.maybe(60, " TEMP"), self.create(Kind::Copy, SCHEMA, "copy"));
                format!("CREATE{temporary} TABLE {name} AS SELECT 'one'::{of}")
            }
            11 | 12 => format!("DROP TYPE {}{}", self.dropped(Kind::Type, SCHEMA)?, self.maybe(40, " CASCADE")),
            _ => {
                return Some(Statement::new(
                    format!("SELECT * FROM {}", self.existing(Kind::Copy, SCHEMA)?),
                    Effect::Query,
                ));
            }
        }))
    }

    /// Creates a type that no table needs, so that it can be dropped.
    pub fn create_enum(&mut self) -> String {
        format!("CREATE TYPE {} AS ENUM ('one')", self.create(Kind::Type, SCHEMA, "type"))
    }

    pub fn change_composite(&mut self) -> Option<Statement> {
        if self.percent(30) {
            return Some(ddl(format!("ALTER TYPE pair DROP ATTRIBUTE {}", self.dropped(Kind::Attribute, SCHEMA)?)));
        }
        let name = self.create(Kind::Attribute, SCHEMA, "a");
        let sql = format!("ALTER TYPE pair ADD ATTRIBUTE {name} int");
        Some(Statement::new(sql, Effect::Schema(Change::AddColumn { name, default: None })))
    }

    pub fn change_trigger(&mut self, table: usize) -> Option<Statement> {
        Some(match self.below(6) {
            0 | 1 => self.create_trigger(table),
            2 => self.trigger_function(),
            3 => {
                let name = self.existing(Kind::Trigger, table)?;
                ddl(format!("ALTER TABLE t{table} {} TRIGGER {name}", self.pick(&["ENABLE", "DISABLE"])))
            }
            _ => ddl(format!("DROP TRIGGER {} ON t{table}", self.dropped(Kind::Trigger, table)?)),
        })
    }

    pub fn trigger_function(&mut self) -> Statement {
        let work = self.pick(&["INSERT INTO log VALUES (1)", "PERFORM count(*) FROM t0", "NULL"]);
        ddl(format!(
            "CREATE OR REPLACE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql \
             AS 'BEGIN {work}; IF TG_OP = ''DELETE'' THEN RETURN OLD; END IF; RETURN NEW; END'"
        ))
    }

    pub fn create_trigger(&mut self, table: usize) -> Statement {
        let name = self.create(Kind::Trigger, table, "trigger");
        let (events, time) = (format!("INSERT OR UPDATE OR DELETE ON t{table}"), self.pick(&["BEFORE", "AFTER"]));
        let trigger = match self.below(5) {
            0 => format!("CONSTRAINT TRIGGER {name} AFTER {events} INITIALLY DEFERRED FOR EACH ROW"),
            1 => format!("TRIGGER {name} {time} TRUNCATE OR {events}"),
            _ => format!("TRIGGER {name} {time} {events} FOR EACH ROW"),
        };
        ddl(format!("CREATE {trigger} EXECUTE FUNCTION fire()"))
    }

    pub fn change_event_trigger(&mut self) -> Option<Statement> {
        if self.percent(50) {
            return Some(self.create_event_trigger());
        }
        Some(ddl(format!("DROP EVENT TRIGGER {}", self.dropped(Kind::EventTrigger, SCHEMA)?)))
    }

    /// The trigger makes a schema change a compound statement that also writes.
    pub fn create_event_trigger(&mut self) -> Statement {
        let name = self.create(Kind::EventTrigger, SCHEMA, "event");
        let event = self.pick(&["ddl_command_start", "ddl_command_end", "sql_drop", "table_rewrite"]);
        ddl(format!("CREATE EVENT TRIGGER {name} ON {event} EXECUTE FUNCTION log_event()"))
    }

    /// A statement that fills a copy of the table is checked like a query, by reading the copy in its transaction.
    pub fn change_view(&mut self, table: usize) -> Option<Statement> {
        let (name, create) = match self.below(10) {
            0 => return Some(self.create_view(table)),
            1 => return Some(ddl(format!("DROP VIEW {}", self.dropped(Kind::View, table)?))),
            2 => return Some(ddl(format!("DROP MATERIALIZED VIEW {}", self.dropped(Kind::MaterializedView, table)?))),
            3 | 4 => (self.create(Kind::Copy, SCHEMA, "copy"), Some(self.pick(&["TABLE", "TEMP TABLE"]))),
            5 | 6 => (self.create(Kind::MaterializedView, table, "stored"), Some("MATERIALIZED VIEW")),
            _ => (self.existing(Kind::MaterializedView, table)?, None),
        };
        let fill = match create {
            Some(kind) => {
                let filter = self.pause().map(|pause| format!(" WHERE {pause}")).unwrap_or_default();
                format!("CREATE {kind} {name} AS {}{filter}", self.view_query(table))
            }
            None => format!("REFRESH MATERIALIZED VIEW {name}"),
        };
        let query = format!("SELECT {} FROM {name}", self.output());
        Some(Statement::new(query, Effect::Rows(Access::Read, Target::all(table))).after(&fill))
    }

    pub fn create_view(&mut self, table: usize) -> Statement {
        self.remember(Kind::View, table, format!("view{table}"));
        let options = self.maybe(30, " WITH (security_barrier)");
        ddl(format!("CREATE OR REPLACE VIEW view{table}{options} AS {}", self.view_query(table)))
    }

    /// Leaves out added columns, whose old names a view would keep after a RENAME.
    fn view_query(&self, table: usize) -> String {
        let columns: Vec<&str> = self.columns().into_iter().map(|(name, _)| name).collect();
        format!("SELECT {} FROM t{table}", columns.join(", "))
    }

    pub fn change_sequence(&mut self) -> Statement {
        let restart = match self.below(6) {
            0 | 1 => return ddl(format!("ALTER SEQUENCE counter INCREMENT {}", 1 + self.below(2))),
            2 => "ALTER SEQUENCE counter RESTART".into(),
            _ => format!("ALTER SEQUENCE counter RESTART {}", 1 + self.below(4)),
        };
        Statement::new(restart, Effect::Schema(Change::RestartSequence))
    }
}
