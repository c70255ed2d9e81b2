//! Writes and searches vectors while their index is merged, split and rebuilt. A search that asks for all rows must return
//! exactly those of its snapshot, with its own writes, and `CHECK TABLE` must pass.

use super::scripted::Script;
use crate::Random;

pub(super) static VECTORS: Script = Script {
    name: "vectors",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: AUDIT,
    tokens: "SELECT token FROM vectors_tokens",
    checks_catalog: false,
};

/// A row may move to a key that exists, and an index may be replaced while it is being rebuilt.
const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED, sqlstate::UNIQUE_VIOLATION, sqlstate::UNDEFINED_OBJECT];

const SCHEMA: &str = "
    CREATE EXTENSION IF NOT EXISTS vector;
    CREATE TABLE IF NOT EXISTS spots (id int PRIMARY KEY, v vector(2));
    CREATE TABLE IF NOT EXISTS vectors_tokens (token bigint);
    CREATE INDEX IF NOT EXISTS spots_near ON spots USING hnsw (v vector_l2_ops) WITH (m = 2)";

const AUDIT: &str = "
    SET enable_seqscan = off;
    DO $$ BEGIN
        ASSERT ARRAY(SELECT v <-> '[3,4]' FROM spots ORDER BY 1 LIMIT 200)
            = (SELECT coalesce(array_agg(v <-> '[3,4]' ORDER BY (v <-> '[3,4]') * 2), '{}') FROM spots), 'a search is wrong';
    END $$;
    CHECK TABLE spots";

fn next_statement(random: &mut Random) -> String {
    let (first, salt) = (random.below(100), random.below(50));
    let last = first + random.below(40);
    let write = match random.below(20) {
        0 => return "REINDEX INDEX spots_near".to_owned(),
        1 => return "REINDEX INDEX CONCURRENTLY spots_near".to_owned(),
        2..5 => return "VACUUM spots".to_owned(),
        5..7 => return AUDIT.to_owned(),
        7..10 => format!("DELETE FROM spots WHERE id BETWEEN {first} AND {last}"),
        10 => format!("UPDATE spots SET v = NULL WHERE id = {first}"),
        11 => format!("UPDATE spots SET id = {last} WHERE id = {first}"),
        _ => format!(
            "INSERT INTO spots SELECT n, ARRAY[n * {salt} % 31, {salt}] FROM generate_series({first}, {last}) n
             ON CONFLICT (id) DO UPDATE SET v = excluded.v"
        ),
    };
    let isolation = if random.chance(0.5) { "READ COMMITTED" } else { "SERIALIZABLE" };
    let audit = if random.chance(0.2) { AUDIT } else { "SELECT 1" };
    format!("BEGIN ISOLATION LEVEL {isolation}; {write}; INSERT INTO vectors_tokens VALUES ($token); {audit}; COMMIT")
}
