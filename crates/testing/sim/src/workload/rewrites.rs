//! Rewrites a table online, again and again, beside writers. They make each change also in a twin that is never rewritten.
//! The two must have the same rows, and `CHECK TABLE` must pass, which during a job covers the new storage. A child row
//! has no key, and leaves its token among the orphans when its parent is deleted.

use super::scripted::Script;
use crate::Random;

pub(super) const REWRITES: Script = Script {
    name: "rewrites",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: AUDIT,
    tokens: TOKENS,
    checks_catalog: true,
};

/// Keys are random, one of the changes may fail, and a table has one rewrite at a time.
const ERRORS: &[&str] = &[
    sqlstate::DEADLOCK_DETECTED,
    sqlstate::UNIQUE_VIOLATION,
    sqlstate::FOREIGN_KEY_VIOLATION,
    sqlstate::DIVISION_BY_ZERO,
    sqlstate::OBJECT_IN_USE,
];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS rewritten (id int PRIMARY KEY, amount int NOT NULL, code int NOT NULL UNIQUE);
    CREATE TABLE IF NOT EXISTS rewritten_twin (id int PRIMARY KEY, amount int, code int UNIQUE);
    CREATE TABLE IF NOT EXISTS rewritten_child (code int REFERENCES rewritten (code) ON DELETE CASCADE, token bigint);
    CREATE TABLE IF NOT EXISTS rewritten_orphans (token bigint);
    CREATE OR REPLACE FUNCTION keep_orphan() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO rewritten_orphans VALUES (OLD.token); RETURN NULL; END';
    CREATE OR REPLACE TRIGGER keep_orphan AFTER DELETE ON rewritten_child FOR EACH ROW EXECUTE FUNCTION keep_orphan();
    CREATE OR REPLACE FUNCTION slowly(amount numeric) RETURNS numeric LANGUAGE sql AS 'SELECT amount FROM pg_sleep(0.05)'";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT array_agg((id, amount, code)::text ORDER BY id) FROM rewritten)
            IS NOT DISTINCT FROM (SELECT array_agg((id, amount, code)::text ORDER BY id) FROM rewritten_twin),
            'the rewritten table differs from its twin';
    END $$;
    CHECK TABLE rewritten, rewritten_child";

const CHANGES: [&str; 8] = [
    "ALTER id TYPE bigint, ALTER code TYPE bigint",
    "ALTER id TYPE int, ALTER code TYPE int",
    "ALTER amount TYPE numeric USING slowly(amount)",
    // This one fails if a row has the amount 7.
    "ALTER amount TYPE int USING slowly(amount) + 0 / (amount - 7)",
    "DROP CONSTRAINT IF EXISTS rewritten_pkey, ADD PRIMARY KEY (id) WITH (hash_shards = 2)",
    "DROP CONSTRAINT IF EXISTS rewritten_pkey, ADD PRIMARY KEY (amount, id)",
    "DROP CONSTRAINT IF EXISTS rewritten_pkey",
    "DROP CONSTRAINT IF EXISTS rewritten_pkey, DROP IF EXISTS number, ADD number bigserial PRIMARY KEY",
];

const TOKENS: &str = "SELECT token FROM rewritten_child UNION ALL SELECT token FROM rewritten_orphans";

fn next_statement(random: &mut Random) -> String {
    let (id, other, amount) = (random.below(16), random.below(16), random.below(30));
    let write = match random.below(16) {
        0 | 1 => return format!("ALTER TABLE CONCURRENTLY rewritten {}", CHANGES[random.below(8) as usize]),
        2 | 3 => return AUDIT.to_owned(),
        4 => return format!("INSERT INTO rewritten_child VALUES ({other}, $token)"),
        5 => format!("DELETE FROM @ WHERE id = {id}"),
        6 | 7 => format!("UPDATE @ SET id = {other} WHERE id = {id}"),
        8..12 => format!("UPDATE @ SET amount = {amount} WHERE id = {id}"),
        _ => format!("INSERT INTO @ VALUES ({id}, {amount}, {other})"),
    };
    let isolation = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"][random.below(3) as usize];
    // The lock on the twin's row orders the writers of a row at every isolation level.
    let [first, second] = ["rewritten_twin", "rewritten"].map(|table| write.replace('@', table));
    format!("BEGIN ISOLATION LEVEL {isolation}; DO $$ BEGIN {first}; IF FOUND THEN {second}; END IF; END $$; COMMIT")
}
