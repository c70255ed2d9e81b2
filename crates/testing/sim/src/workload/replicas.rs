//! Transfers between two tables whose `replicas` keep changing. The total stays the same, and `CHECK TABLE` passes.
//!
//! A range with one replica is rightly unavailable while its node is down, and lost with its disk. A run with this workload
//! therefore destroys no data and keeps no node down until the final audit has restored the default (`run.rs`).

use super::scripted::Script;
use crate::Random;

pub(super) const REPLICAS: Script = Script {
    name: "replicas",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: FINAL_AUDIT,
    tokens: TOKENS,
    checks_catalog: false,
};

const TABLES: [&str; 2] = ["resized_a", "resized_b"];
const ROWS: u64 = 8;
/// A sole voter is the most frequent, because it differs most from the default.
const REPLICA_COUNTS: [u8; 5] = [1, 1, 3, 5, 7];

const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS resized_a (id int PRIMARY KEY, amount int NOT NULL, tokens bigint[]);
    CREATE TABLE IF NOT EXISTS resized_b (id int PRIMARY KEY, amount int NOT NULL, tokens bigint[]);
    INSERT INTO resized_a SELECT generate_series(0, 7), 100 ON CONFLICT DO NOTHING;
    INSERT INTO resized_b SELECT generate_series(0, 7), 100 ON CONFLICT DO NOTHING;
    CREATE OR REPLACE PROCEDURE audit_resized() LANGUAGE plpgsql AS $$ BEGIN
        ASSERT (SELECT count(*) = 16 AND sum(amount) = 1600 FROM (TABLE resized_a UNION ALL TABLE resized_b) AS accounts),
            'a row or a part of a transfer is lost';
    END $$";

const FINAL_AUDIT: &str = "
    CALL audit_resized();
    CHECK TABLE resized_a, resized_b;
    ALTER TABLE resized_a RESET (replicas);
    ALTER TABLE resized_b RESET (replicas)";

const TOKENS: &str = "SELECT unnest(tokens) FROM resized_a";

fn next_statement(random: &mut Random) -> String {
    let (table, id, other) = (TABLES[random.below(2) as usize], random.below(ROWS), random.below(ROWS));
    match random.below(16) {
        0..3 => {
            let replicas = random.pick(&REPLICA_COUNTS).expect("there are counts");
            format!("ALTER TABLE {table} SET (replicas = {replicas})")
        }
        3 => format!("ALTER TABLE {table} SPLIT AT VALUES ({id})"),
        4..8 => "CALL audit_resized()".to_owned(),
        _ => format!(
            "UPDATE resized_a SET amount = amount - 1, tokens = tokens || $token::bigint WHERE id = {id};
             UPDATE resized_b SET amount = amount + 1 WHERE id = {other}"
        ),
    }
}
