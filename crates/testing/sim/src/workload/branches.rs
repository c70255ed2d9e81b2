//! A tree of databases that are branched, written, reset, detached and dropped. Each write also updates a digest of its table, so a
//! row that is lost, that returns after its deletion, or that leaks from another database makes the two differ. Each database
//! also has an incremental view, which continues from that of its parent.

use super::scripted::Script;
use crate::Random;

pub(super) const BRANCHES: Script = Script {
    name: "branches",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: FINAL_AUDIT,
    tokens: r"\c tree0 SELECT token FROM tokens",
    checks_catalog: false,
};

/// Keys and databases are random, so the one to detach or reset may not be a branch, or have no parent. Several clients create the schema. A copy may be
/// of a time before the schema existed, or below the GC threshold.
const ERRORS: &[&str] = &[
    sqlstate::DEADLOCK_DETECTED,
    sqlstate::UNIQUE_VIOLATION,
    sqlstate::INVALID_CATALOG_NAME,
    sqlstate::DUPLICATE_DATABASE,
    sqlstate::DUPLICATE_OBJECT,
    sqlstate::OBJECT_IN_USE,
    sqlstate::WRONG_OBJECT_TYPE,
    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
    sqlstate::UNDEFINED_TABLE,
    sqlstate::UNDEFINED_FUNCTION,
    sqlstate::SNAPSHOT_TOO_OLD,
    sqlstate::ADMIN_SHUTDOWN,
];

/// Clients run it at the same time. One may meet the objects of another at any statement, and must then fail to commit.
const SCHEMA: &str = r"CREATE DATABASE tree0
    \c tree0
    CREATE TYPE colour AS ENUM ('green', 'red');
    CREATE TABLE IF NOT EXISTS leaf (id int PRIMARY KEY, size int, colour colour DEFAULT 'green');
    CREATE INDEX ON leaf (size);
    CREATE TABLE IF NOT EXISTS tokens (token bigint);
    INSERT INTO leaf SELECT id, 1 FROM generate_series(1, 24) id;
    CREATE TABLE IF NOT EXISTS digest AS SELECT sum(id * size) AS total FROM leaf;
    CREATE OR REPLACE FUNCTION digest_change() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        UPDATE digest SET total = total + coalesce(new.id * new.size, 0) - coalesce(old.id * old.size, 0);
        RETURN NULL;
    END $$;
    CREATE TRIGGER digest_change AFTER INSERT OR UPDATE OR DELETE ON leaf FOR EACH ROW EXECUTE FUNCTION digest_change();
    CREATE OR REPLACE PROCEDURE audit() LANGUAGE plpgsql AS $$ BEGIN
        ASSERT (SELECT coalesce(sum(id * size), 0) FROM leaf WHERE colour = 'green') = (TABLE digest), 'a scan differs';
        ASSERT (SELECT coalesce(sum(id * size), 0) FROM (TABLE leaf ORDER BY id DESC LIMIT 99) every_row) = (TABLE digest),
            'a reverse scan differs';
    END $$
    \c tree0
    CREATE MATERIALIZED VIEW IF NOT EXISTS sizes WITH (refresh = 'incremental')
        AS SELECT id % 3 AS side, sum(size), max(size) FROM leaf GROUP BY 1
    \c cairn
    CREATE DATABASE tree1 TEMPLATE tree0
    \c tree0
    CALL audit()";

const AUDIT: &str = "CALL audit(); CHECK TABLE leaf, digest, sizes";

/// Only the root is sure to exist. Branches keep the dropped spans that they read, so they go before all must be cleared.
const FINAL_AUDIT: &str = r"
    \c tree3 CALL audit(); CHECK TABLE leaf
    \c tree2 CALL audit(); CHECK TABLE leaf
    \c tree1 CALL audit(); CHECK TABLE leaf
    \c tree0 CALL audit(); CHECK TABLE leaf;
    DROP DATABASE IF EXISTS tree1, tree2, tree3";

fn next_statement(random: &mut Random) -> String {
    let (database, branch) = (random.below(4), 1 + random.below(3));
    let (id, size) = (1 + random.below(30), 1 + random.below(99));
    let work = match random.below(32) {
        0..4 => return format!("CREATE DATABASE tree{branch} TEMPLATE tree{database}"),
        4 => return format!("CREATE DATABASE tree{branch} TEMPLATE tree{database} AS OF SYSTEM TIME '-300ms'"),
        5 => return format!("DROP DATABASE tree{branch}"),
        6 => return format!("CALL cairn.detach_branch('tree{branch}')"),
        7 => format!("ALTER TABLE leaf SPLIT AT VALUES ({})", id / 10 * 10),
        8 => "REINDEX INDEX leaf_size_idx".to_owned(),
        9..13 => format!("INSERT INTO leaf VALUES ({id}, {size})"),
        13..16 => format!("DELETE FROM leaf WHERE id = {id}"),
        16 => "DELETE FROM leaf WHERE id = (SELECT id FROM leaf ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)".to_owned(),
        17..20 => format!("UPDATE leaf SET size = {size} WHERE id = {id}"),
        20..23 => format!("UPDATE leaf SET size = {size} WHERE id % 11 = {id} % 11; {AUDIT}"),
        23 => return format!("ALTER DATABASE tree{branch} RESET FROM PARENT"),
        _ => AUDIT.to_owned(),
    };
    let fast_paths = ["on", "off", "eager"][random.below(3) as usize];
    // The writes to a branch end with it, so only those to the root can be counted.
    let is_counted = database == 0 && ["INSERT", "UPDATE", "DELETE"].iter().any(|verb| work.starts_with(verb));
    let token = if is_counted { "INSERT INTO tokens VALUES ($token)" } else { "" };
    format!(r"\c tree{database} SET cairn.fast_paths = {fast_paths}; {work}; {token}")
}
