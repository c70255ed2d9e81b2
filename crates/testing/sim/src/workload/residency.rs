//! Writes marked keys and values to tables with constraints, together with other tables and into new storage. No disk outside a
//! table's constraints may ever hold its marker (`invariant/residency.rs`), and the transactions must stay atomic.
//!
//! The tables have one replica, so a run with this workload destroys no data and keeps no node down (`run.rs`).

use super::scripted::Script;
use crate::Random;
use crate::invariant::{INSIDE_A, OUTSIDE_A};

pub(super) const RESIDENCY: Script = Script {
    name: "residency",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: AUDIT,
    tokens: "SELECT token FROM resident_a",
    checks_catalog: false,
};

/// The nodes of a region may join late.
const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED, sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE];

const IN_A: &str = "WITH (replicas = 1, constraints = 'region=a')";

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS resident_a (secret text PRIMARY KEY, token bigint UNIQUE)
        WITH (replicas = 1, constraints = 'region=a');
    CREATE TABLE IF NOT EXISTS resident_anywhere (token bigint PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS resident_elsewhere (secret text PRIMARY KEY, token bigint)
        WITH (replicas = 1, constraints = '-region=a');
    CREATE TABLE IF NOT EXISTS resident_replaced (secret text) WITH (replicas = 1, constraints = 'region=a')";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT array_agg(token ORDER BY token) FROM resident_a) IS NOT DISTINCT FROM
            (SELECT array_agg(token ORDER BY token) FROM (TABLE resident_anywhere UNION ALL SELECT token FROM resident_elsewhere) t),
            'a transaction has committed in only one of its tables';
    END $$;
    CHECK TABLE resident_a";

fn next_statement(random: &mut Random) -> String {
    let insert = format!("INSERT INTO resident_a VALUES ('{INSIDE_A} $token', $token)");
    let fill = format!("INSERT INTO resident_replaced VALUES ('{INSIDE_A}')");
    let create = format!("CREATE TABLE resident_new {IN_A} AS SELECT '{INSIDE_A}'::text");
    match random.below(64) {
        0 => format!("TRUNCATE resident_replaced; {fill}"),
        1 => "ALTER TABLE resident_replaced ALTER secret TYPE text USING secret || ''".to_owned(),
        2 => format!("{create}; DROP TABLE resident_new"),
        3 => "CREATE INDEX IF NOT EXISTS resident_index ON resident_replaced (secret)".to_owned(),
        4 => "DROP INDEX IF EXISTS resident_index".to_owned(),
        5..7 => "ANALYZE resident_a".to_owned(),
        7..12 => fill,
        12..16 => AUDIT.to_owned(),
        16..28 => format!("{insert}; INSERT INTO resident_elsewhere VALUES ('{OUTSIDE_A} $token', $token)"),
        _ => format!("{insert}; INSERT INTO resident_anywhere VALUES ($token)"),
    }
}
