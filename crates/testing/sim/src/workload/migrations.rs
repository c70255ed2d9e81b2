//! Runs migrations as frameworks do: one transaction changes the schema and records that in a table. Several run at once,
//! beside writers. The schema must match the record on every node, and `CHECK TABLE` must pass. Run numbers,
//! which only LOCK TABLE or an advisory lock protects, must be unique.

use super::scripted::Script;
use crate::Random;

pub(super) const MIGRATIONS: Script = Script {
    name: "migrations",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: AUDIT,
    tokens: TOKENS,
    checks_catalog: true,
};

/// Two clients may apply one migration, and some amounts violate the constraint that it adds. A session is terminated when
/// the cluster has released its advisory lock, because its node was unreachable.
const ERRORS: &[&str] =
    &[sqlstate::DEADLOCK_DETECTED, sqlstate::UNIQUE_VIOLATION, sqlstate::CHECK_VIOLATION, sqlstate::ADMIN_SHUTDOWN];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS migrations (name text PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS migration_runs (number bigint, token bigint);
    CREATE TABLE IF NOT EXISTS advisory_runs (number bigint, token bigint);
    CREATE TABLE IF NOT EXISTS model0 (id int PRIMARY KEY, amount int);
    CREATE TABLE IF NOT EXISTS model1 (id int PRIMARY KEY, amount int);
    CREATE TABLE IF NOT EXISTS model2 (id int PRIMARY KEY, amount int)";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT NOT EXISTS (
            SELECT FROM migrations FULL JOIN (
                SELECT relname::text FROM pg_class WHERE relname LIKE 'added%'
                UNION ALL SELECT conname FROM pg_constraint WHERE conname LIKE 'added%'
                UNION ALL SELECT attname FROM pg_attribute
                    WHERE attrelid IN ('model0'::regclass, 'model1'::regclass, 'model2'::regclass) AND attname LIKE 'added%'
            ) AS schema (object) ON name = object
            WHERE name IS NULL OR object IS NULL
        ), 'the schema differs from the recorded migrations';
        ASSERT (SELECT count(*) = count(DISTINCT number) FROM migration_runs), 'two transactions have held one table lock';
        ASSERT (SELECT count(*) = count(DISTINCT number) FROM advisory_runs), 'two sessions have held one advisory lock';
    END $$;
    CHECK TABLE migrations, model0, model1, model2";

const NUMBER_A_RUN: &str = "
    LOCK TABLE migration_runs IN EXCLUSIVE MODE;
    INSERT INTO migration_runs SELECT count(*), $token FROM migration_runs;
    SELECT pg_sleep(0.2)";

/// At another level the snapshot would be older than the lock.
const NUMBER_AN_ADVISORY_RUN: &str = "
    BEGIN ISOLATION LEVEL READ COMMITTED;
    SELECT pg_advisory_xact_lock(1);
    INSERT INTO advisory_runs SELECT count(*), $token FROM advisory_runs;
    SELECT pg_sleep(0.2);
    COMMIT";

const TOKENS: &str = "SELECT token FROM migration_runs UNION ALL SELECT token FROM advisory_runs";

fn next_statement(random: &mut Random) -> String {
    let (table, id, amount) = (format!("model{}", random.below(3)), random.below(12), random.below(100));
    let isolation = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"][random.below(3) as usize];
    let work = match random.below(16) {
        0..6 => migration(random, &table),
        6 => format!("ALTER TABLE {table} ALTER amount TYPE int USING (amount + 1) % 50"),
        7 | 8 => return AUDIT.to_owned(),
        9 => format!("DELETE FROM {table} WHERE id = {id}"),
        10 | 11 => NUMBER_A_RUN.to_owned(),
        12 => return NUMBER_AN_ADVISORY_RUN.to_owned(),
        _ => format!("INSERT INTO {table} VALUES ({id}, {amount}) ON CONFLICT (id) DO UPDATE SET amount = {amount}"),
    };
    format!("BEGIN ISOLATION LEVEL {isolation}; {work}; COMMIT")
}

/// Reverts a migration if it is recorded, and otherwise applies it.
fn migration(random: &mut Random, table: &str) -> String {
    let kind = random.below(3);
    let name = format!("added{kind}_to_{table}");
    let (apply, revert) = match kind {
        0 => (format!("CREATE INDEX {name} ON {table} (amount)"), format!("DROP INDEX {name}")),
        1 => (format!("ALTER TABLE {table} ADD {name} int DEFAULT 7"), format!("ALTER TABLE {table} DROP {name}")),
        _ => (
            format!("ALTER TABLE {table} ADD CONSTRAINT {name} CHECK (amount < 85)"),
            format!("ALTER TABLE {table} DROP CONSTRAINT {name}"),
        ),
    };
    format!(
        "DO $$ BEGIN
            DELETE FROM migrations WHERE name = '{name}';
            IF FOUND THEN {revert}; ELSE INSERT INTO migrations VALUES ('{name}'); {apply}; END IF;
        END $$"
    )
}
