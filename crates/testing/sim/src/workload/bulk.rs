//! Inserts, updates and deletes batches of rows that are large enough for sorted runs, beside small transactions on the same
//! rows and in the gaps between them. Other clients copy, index and split the table. Each batch must be whole and balanced
//! or absent, and `CHECK TABLE` must pass. A small table takes the same paths under `cairn.fast_paths = eager`, while others claim
//! the unique keys that are being freed.

use super::scripted::Script;
use crate::Random;

pub(super) const BULK: Script = Script {
    name: "bulk",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: AUDIT,
    tokens: "SELECT token FROM bulk_tokens",
    checks_catalog: false,
};

/// Above the count of keys that a transaction locks when it inserts them. [`AUDIT`] has it too.
const ROWS: u64 = 1100;

/// A batch may be inserted while it exists.
const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED, sqlstate::UNIQUE_VIOLATION];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS loaded (id int PRIMARY KEY, batch int, amount int, padding text);
    CREATE INDEX IF NOT EXISTS loaded_batch ON loaded (batch);
    CREATE UNIQUE INDEX IF NOT EXISTS loaded_place ON loaded (batch, id);
    CREATE INDEX IF NOT EXISTS loaded_wide ON loaded (amount) INCLUDE (padding);
    CREATE TABLE IF NOT EXISTS claimed (id int PRIMARY KEY, code int UNIQUE);
    CREATE TABLE IF NOT EXISTS copied (LIKE loaded);
    CREATE TABLE IF NOT EXISTS bulk_tokens (token bigint, rows_added int DEFAULT 0)";

const STORE_TOKEN: &str = "INSERT INTO bulk_tokens VALUES ($token)";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT count(*) IN (0, 3) FROM loaded WHERE id IN (0, 1100, 2198)), 'a batch is torn for point reads';
        ASSERT NOT EXISTS (SELECT FROM loaded GROUP BY batch HAVING count(*) <> 1100 OR sum(amount) <> 0), 'a batch is torn';
        ASSERT NOT EXISTS (SELECT FROM copied GROUP BY batch HAVING count(*) <> 1100 OR sum(amount) <> 0), 'the copy is torn';
        ASSERT (SELECT count(*) FROM loaded) = (SELECT coalesce(sum(rows_added), 0) FROM bulk_tokens), 'a batch is lost, or has returned';
    END $$;
    CHECK TABLE loaded, copied, claimed";

/// The rows of the two batches alternate.
fn next_statement(random: &mut Random) -> String {
    let (batch, row) = (random.below(2), random.below(ROWS));
    let [one, other] = [row, (row + ROWS / 2) % ROWS].map(|row| 2 * row + batch);
    let any_level = if random.chance(0.5) { "READ COMMITTED" } else { "SERIALIZABLE" };
    let ending = if random.chance(0.3) { "ROLLBACK TO s" } else { "RELEASE s" };
    let on_conflict =
        ["", "ON CONFLICT DO NOTHING", "ON CONFLICT (code) DO UPDATE SET id = excluded.id"][random.below(3) as usize];
    match random.below(50) {
        0..4 => format!(
            "BEGIN ISOLATION LEVEL {any_level};
             INSERT INTO loaded SELECT 2 * n + {batch}, {batch}, 0, repeat('x', 700) FROM generate_series(0, {ROWS} - 1) n;
             INSERT INTO bulk_tokens VALUES ($token, {ROWS}); COMMIT"
        ),
        4..7 => format!("UPDATE loaded SET amount = amount + 1 - id / 2 % 2 * 2 WHERE id % 2 = {batch}; {STORE_TOKEN}"),
        7 => format!(
            "BEGIN ISOLATION LEVEL {any_level}; UPDATE loaded SET padding = repeat('y', 600 + {row} % 100); {STORE_TOKEN}; COMMIT"
        ),
        8 | 9 => format!(
            "DO $$ DECLARE deleted int; BEGIN
                DELETE FROM loaded WHERE id % 2 = {batch};
                GET DIAGNOSTICS deleted = ROW_COUNT;
                INSERT INTO bulk_tokens VALUES ($token, -deleted);
             END $$"
        ),
        10..14 => format!(
            "UPDATE loaded SET amount = amount + CASE id WHEN {one} THEN 5 ELSE -5 END WHERE id IN ({one}, {other}); {STORE_TOKEN}"
        ),
        14 => "DROP TABLE copied; CREATE TABLE copied AS SELECT * FROM loaded".to_owned(),
        15 => "DROP INDEX IF EXISTS loaded_wide; CREATE INDEX loaded_wide ON loaded (amount) INCLUDE (padding)".to_owned(),
        16 => format!("ALTER TABLE loaded SPLIT AT VALUES ({one})"),
        17..20 => AUDIT.to_owned(),
        20..24 => format!(
            "SET cairn.fast_paths = eager;
             INSERT INTO claimed SELECT n, (n + {row}) * 5 % 12 FROM generate_series(0, 11) n ON CONFLICT DO NOTHING; {STORE_TOKEN}"
        ),
        24..28 => format!(
            "BEGIN ISOLATION LEVEL {any_level}; SET cairn.fast_paths = eager;
             SAVEPOINT s; DELETE FROM claimed WHERE id % 2 = {batch}; SELECT pg_sleep(0.5); {ending}; {STORE_TOKEN}; COMMIT"
        ),
        28..34 => format!("INSERT INTO claimed VALUES ({row} % 24, {row} % 13) {on_conflict}; {STORE_TOKEN}"),
        _ => "SELECT pg_sleep(1)".to_owned(),
    }
}
