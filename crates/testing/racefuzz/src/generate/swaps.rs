//! Pairs of tables, schemas and views that swap their names under writers and under the job of row TTL.
//!
//! Every row shows in `side` which table of its pair has it. Both tables start with an expired row, but only side 0 has a TTL.

use super::generator::{Generator, ddl};
use crate::script::{Change, Effect, Statement};

struct Pair {
    kind: &'static str,
    names: [&'static str; 2],
    tables: [&'static str; 2],
    /// The relation that statements write. It leads to side 0 at first.
    written: &'static str,
}

static PAIRS: [Pair; 3] = [
    Pair { kind: "TABLE", names: ["front", "back"], tables: ["front", "back"], written: "front" },
    Pair { kind: "SCHEMA", names: ["live", "staged"], tables: ["live.twin", "staged.twin"], written: "live.twin" },
    Pair { kind: "VIEW", names: ["shown", "hidden"], tables: ["base0", "base1"], written: "shown" },
];

impl Generator {
    pub fn create_pairs(&mut self) -> Vec<Statement> {
        let mut setup = Vec::new();
        for Pair { kind, names, tables, .. } in &PAIRS {
            let mut commands = Vec::new();
            for (side, (name, table)) in names.iter().zip(tables).enumerate() {
                commands.extend((*kind == "SCHEMA").then(|| format!("CREATE SCHEMA {name}")));
                commands.push(format!("CREATE TABLE {table} (side int DEFAULT {side}, at date)"));
                commands.push(format!("INSERT INTO {table} (at) VALUES ('2000-01-01')"));
                commands.extend((*kind == "VIEW").then(|| format!("CREATE VIEW {name} AS TABLE {table}")));
            }
            setup.push(ddl(commands.join("; ")));
            let rows = format!("(TABLE {} UNION ALL TABLE {}) pair", tables[0], tables[1]);
            let lost = format!("SELECT count(at) AS rows_without_ttl FROM {rows} WHERE side = 1 HAVING count(at) = 0");
            self.audit.push(Statement::new(lost, Effect::Verify));
        }
        // A job takes seconds to start.
        if self.percent(50) {
            setup.extend(swap_under_job(self.below(2)));
        }
        setup
    }

    pub fn swap_names(&mut self) -> Statement {
        swap(self.below(PAIRS.len()))
    }

    pub fn write_pair(&mut self) -> Statement {
        let pair = self.below(PAIRS.len());
        Statement::new(
            format!("INSERT INTO {} (at) VALUES (NULL) RETURNING side", PAIRS[pair].written),
            Effect::Side(pair),
        )
    }
}

fn swap(pair: usize) -> Statement {
    let Pair { kind, names: [first, second], .. } = PAIRS[pair];
    let renames = [(first, "spare"), (second, first), ("spare", second)];
    let commands = renames.map(|(from, to)| format!("ALTER {kind} {from} RENAME TO {to}"));
    Statement::new(commands.join("; "), Effect::Schema(Change::Swap(pair)))
}

/// Swaps the names while the job's DELETE waits for its table. PostgreSQL refuses the option, so nothing waits there.
fn swap_under_job(pair: usize) -> [Statement; 2] {
    let table = PAIRS[pair].written;
    let has_no_job = format!("(SELECT reloptions IS NULL FROM pg_class WHERE oid = '{table}'::regclass)");
    let is_waiting = format!("EXISTS (SELECT FROM pg_locks WHERE relation = '{table}'::regclass AND NOT granted)");
    let wait = format!(
        "DO $$ BEGIN LOCK {table} IN EXCLUSIVE MODE; \
         FOR i IN 1..80 LOOP EXIT WHEN {has_no_job} OR {is_waiting}; PERFORM pg_sleep(0.1); END LOOP; END $$"
    );
    [ddl(format!("ALTER TABLE {table} SET (ttl_column = at, ttl = '0')")), swap(pair).after(&wait)]
}
