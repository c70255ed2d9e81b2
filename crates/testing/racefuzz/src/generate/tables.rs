//! Changes of the columns, the storage, the partitions and the metadata of tables.

use super::generator::{Feature, Generator, Kind, PARTITIONS, bounds, ddl};
use crate::script::{Change, Effect, Statement, Target};

const LOCK_MODES: [&str; 8] = [
    "ACCESS SHARE",
    "ROW SHARE",
    "ROW EXCLUSIVE",
    "SHARE UPDATE EXCLUSIVE",
    "SHARE",
    "SHARE ROW EXCLUSIVE",
    "EXCLUSIVE",
    "ACCESS EXCLUSIVE",
];

fn removal(sql: String, targets: Vec<Target>) -> Statement {
    Statement::new(sql, Effect::Schema(Change::Truncate(targets)))
}

impl Generator {
    pub fn change_column(&mut self, table: usize) -> Option<Statement> {
        let action = match self.below(14) {
            0..5 => return Some(self.add_column(table)),
            5 => {
                let definition = self.pick(&["int GENERATED ALWAYS AS (id * 2) STORED", "serial"]);
                format!("ADD derived{} {definition}", self.next_number())
            }
            6..9 => format!("DROP {}{}", self.dropped(Kind::Column, table)?, self.maybe(50, " CASCADE")),
            9 => format!("RENAME {} TO renamed{}", self.dropped(Kind::Column, table)?, self.next_number()),
            10 => format!("ALTER n {}", self.pick(&["SET DEFAULT 2", "DROP DEFAULT"])),
            _ => return Some(self.retype(table)),
        };
        Some(ddl(format!("ALTER TABLE t{table} {action}")))
    }

    fn add_column(&mut self, table: usize) -> Statement {
        let name = self.create(Kind::Column, table, "x");
        let (definition, default) = match self.below(6) {
            0 => ("int", None),
            1 => ("int DEFAULT 1 + floor(random())", Some("1")),
            2 => ("text NOT NULL DEFAULT '1'", Some("1")),
            3 if self.has(Feature::Domains) => ("amount DEFAULT 1", Some("1")),
            _ => ("int DEFAULT 1", Some("1")),
        };
        let sql = format!("ALTER TABLE t{table} ADD {name} {definition}");
        Statement::new(sql, Effect::Schema(Change::AddColumn { name, default: default.map(str::to_owned) }))
    }

    /// All of these types print an integer in the same way.
    fn retype(&mut self, table: usize) -> Statement {
        let (column, name) = (self.column(), self.pick(&["int", "bigint", "bigint", "numeric(10)", "numeric(14)"]));
        let using = self.pause().map(|pause| format!(" USING CASE WHEN {pause} THEN {column} END"));
        ddl(format!("ALTER TABLE t{table} ALTER {column} TYPE {name}{}", using.unwrap_or_default()))
    }

    pub fn change_storage(&mut self, table: usize) -> Statement {
        let tables = 0..self.partitioned.len();
        match self.below(12) {
            0 | 1 => removal(format!("TRUNCATE t{table}"), vec![Target::all(table)]),
            2 => removal(
                format!("TRUNCATE t{table} CASCADE"),
                tables.map(Target::some).chain([Target::all(table)]).collect(),
            ),
            3 => removal(self.create_table(table), vec![Target::all(table)])
                .after(&format!("DROP TABLE t{table} CASCADE")),
            4 if self.is_alone => ddl(format!("VACUUM{} t{table}", self.maybe(50, " FULL"))),
            5 if self.is_alone => ddl(format!("ALTER TABLE t{table} SPLIT AT VALUES ({})", self.small_value())),
            6 => ddl(format!("CLUSTER t{table} USING t{table}_key")),
            7 => ddl(format!("ALTER TABLE t{table} SET {}", self.pick(&["LOGGED", "UNLOGGED"]))),
            _ => self.retype(table),
        }
    }

    pub fn change_partition(&mut self, table: usize) -> Option<Statement> {
        if !self.partitioned[table] {
            return None;
        }
        let (name, target) = self.partition(table);
        let (suffix, keys) = &PARTITIONS[2];
        let new = format!("t{table}_{suffix}");
        let attach = |name: &str, keys| ddl(format!("ALTER TABLE t{table} ATTACH PARTITION {name} {}", bounds(keys)));
        Some(match self.below(14) {
            0..4 => {
                let sql = format!("ALTER TABLE t{table} DETACH PARTITION {name}{}", self.concurrently());
                self.remember(Kind::DetachedPartition, table, name);
                Statement::new(sql, Effect::Schema(Change::Detach(target)))
            }
            4..10 => {
                let name = self.dropped(Kind::DetachedPartition, table)?;
                attach(&name, &PARTITIONS.iter().find(|(suffix, _)| name.ends_with(suffix))?.1)
            }
            10 => ddl(format!("CREATE TABLE {new} PARTITION OF t{table} {}", bounds(keys))),
            11 => attach(&new, keys).after(&format!("CREATE TABLE {new} (LIKE t{table} INCLUDING ALL)")),
            _ => removal(format!("{} {name}", self.pick(&["TRUNCATE", "TRUNCATE", "DROP TABLE"])), vec![target]),
        })
    }

    /// Moves some of the first rows to a child, where statements on the parent still reach them.
    pub fn move_rows_to_child(table: usize) -> Statement {
        let moved = format!("DELETE FROM ONLY t{table} WHERE k % 2 = 1 RETURNING *");
        ddl(format!("WITH moved AS ({moved}) INSERT INTO t{table}_heir TABLE moved"))
            .after(&format!("CREATE TABLE t{table}_heir () INHERITS (t{table})"))
    }

    /// The children that come and go are empty, so the parent keeps its rows.
    pub fn change_child(&mut self, table: usize) -> Option<Statement> {
        Some(ddl(match self.below(8) {
            0 | 1 => format!("CREATE TABLE {} () INHERITS (t{table})", self.create(Kind::Child, table, "child")),
            2 | 3 => {
                format!("ALTER TABLE {}{} INHERIT t{table}", self.existing(Kind::Child, table)?, self.maybe(60, " NO"))
            }
            4 => format!("DROP TABLE {}", self.dropped(Kind::Child, table)?),
            5 => format!("CREATE INDEX{} ON t{table}_heir ({})", self.concurrently(), self.column()),
            _ => return self.change_column(table),
        }))
    }

    pub fn change_metadata(&mut self, table: usize) -> Option<Statement> {
        let parameter = if self.partitioned[table] { "RESET (fillfactor)" } else { "SET (fillfactor = 70)" };
        let alter = format!("ALTER TABLE t{table}");
        Some(ddl(match self.below(14) {
            0 => format!("{alter} RENAME TO away; ALTER TABLE away RENAME TO t{table}"),
            1 | 2 => format!("{alter} SET SCHEMA {}", self.pick(&["fuzz", "moved"])),
            3 => format!("{alter} {}", self.pick(&["OWNER TO CURRENT_USER", parameter, "REPLICA IDENTITY FULL"])),
            4 => format!("{alter} {} ROW LEVEL SECURITY", self.pick(&["ENABLE", "DISABLE"])),
            5 => format!("CREATE POLICY {} ON t{table} USING (id > 0)", self.create(Kind::Policy, table, "policy")),
            6 => format!("DROP POLICY {} ON t{table}", self.dropped(Kind::Policy, table)?),
            7 => format!("GRANT SELECT ON t{table} TO PUBLIC"),
            8 => format!("REVOKE ALL ON t{table} FROM PUBLIC"),
            9 => format!("COMMENT ON TABLE t{table} IS '{}'", self.next_number()),
            10..13 if !self.is_alone => format!("LOCK t{table} IN {} MODE", self.pick(&LOCK_MODES)),
            _ => format!("ANALYZE t{table}"),
        }))
    }
}
