//! What `.slt` scripts cannot compare with PostgreSQL: revocations across nodes and snapshots, Cairn's own statements,
//! objects of earlier releases, and passwords in errors and views.

use catalog::{Acl, Descriptor};
use catalog_store::rows::descriptor_key;
use sql::session::Session;
use txn::TxnOptions;

use crate::pair::pair;
use crate::support::{block_on, cluster, connect, connect_as, must, new_session, run, server, two_sessions};

/// The values of the result, or the SQLSTATE.
async fn outcome(session: &mut Session, text: &str) -> String {
    match run(session, text).await {
        Ok(result) => result.rows.into_iter().flatten().flatten().collect::<Vec<_>>().join(" "),
        Err(error) => error.state().to_owned(),
    }
}

const START_MS: u64 = 1_795_233_600_000;

const SETUP: &str =
    "CREATE ROLE ann LOGIN; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); GRANT ALL ON t TO ann";

#[tokio::test(start_paused = true)]
async fn a_revocation_binds_the_next_statement_on_another_node() {
    let [here, there] = pair().await;
    let mut root = connect(&here).await;
    must(&mut root, SETUP).await;
    let mut ann = connect_as(&there, "ann").await;
    must(&mut ann, "PREPARE one AS SELECT id FROM t WHERE id = 1").await;
    for begin in ["", "BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN ISOLATION LEVEL READ COMMITTED"] {
        for statement in ["EXECUTE one", "SELECT id FROM t WHERE id = 1", "INSERT INTO t SELECT 3 WHERE false"] {
            must(&mut root, "GRANT ALL ON t TO ann").await;
            must(&mut ann, begin).await;
            must(&mut ann, statement).await;
            must(&mut root, "REVOKE ALL ON t FROM ann").await;
            assert_eq!(outcome(&mut ann, statement).await, "42501", "{begin}; {statement}");
            must(&mut ann, "ROLLBACK").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_past_is_read_under_todays_privileges_and_policies() {
    let (server, cluster) = cluster(Vec::new()).await;
    let mut root = connect(&server).await;
    cluster.oracle().advance_to(START_MS);
    must(&mut root, SETUP).await;
    cluster.oracle().advance_to(START_MS + 10_000);
    let (mut ann, past) = (connect_as(&server, "ann").await, "SELECT id FROM t AS OF SYSTEM TIME '-5s'");
    assert_eq!(outcome(&mut ann, past).await, "1 2");
    must(&mut root, "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id = 2)").await;
    assert_eq!(outcome(&mut ann, past).await, "2");
    must(&mut root, "REVOKE ALL ON t FROM ann").await;
    assert_eq!(outcome(&mut ann, past).await, "42501");
}

#[tokio::test(start_paused = true)]
async fn a_new_grant_does_not_open_the_past() {
    let (server, cluster) = cluster(Vec::new()).await;
    let mut root = connect(&server).await;
    cluster.oracle().advance_to(START_MS);
    must(&mut root, SETUP).await;
    must(&mut root, "CREATE TABLE u (id int, secret int); INSERT INTO u VALUES (1, 7)").await;
    cluster.oracle().advance_to(START_MS + 10_000);
    must(&mut root, "ALTER TABLE u DROP secret; GRANT SELECT ON u TO ann").await;
    must(&mut root, "REVOKE ALL ON t FROM ann; DROP TABLE t").await;
    let mut ann = connect_as(&server, "ann").await;
    assert_eq!(outcome(&mut ann, "SELECT * FROM u").await, "1");
    assert_eq!(outcome(&mut ann, "SELECT * FROM u AS OF SYSTEM TIME '-5s'").await, "42501");
    assert_eq!(outcome(&mut ann, "SELECT * FROM t AS OF SYSTEM TIME '-5s'").await, "42501");
}

/// The outcome of ann's `query` AS OF a time between `before` and `after`. `t` has the rows 1 and 2, and she may read it.
/// Her open transaction has seen the change first, which must make no difference.
fn outcome_in_the_past(before: &str, after: &str, query: &str) -> String {
    block_on(async {
        let (server, cluster) = cluster(Vec::new()).await;
        let mut root = connect(&server).await;
        cluster.oracle().advance_to(START_MS);
        must(&mut root, SETUP).await;
        must(&mut root, "CREATE TABLE other (n int); GRANT SELECT ON other TO ann; CREATE SCHEMA closed").await;
        must(&mut root, before).await;
        cluster.oracle().advance_to(START_MS + 10_000);
        let mut ann = connect_as(&server, "ann").await;
        must(&mut ann, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM pg_class").await;
        must(&mut root, after).await;
        must(&mut ann, "SELECT FROM pg_class; COMMIT").await;
        let past = format!("{query} AS OF SYSTEM TIME '-5s'");
        let seen = outcome(&mut ann, &past).await;
        assert_eq!(outcome(&mut connect_as(&server, "ann").await, &past).await, seen, "{after}");
        seen
    })
}

#[test]
fn a_row_of_the_past_must_pass_the_policies_of_then_and_now() {
    let policy = "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id < 2)";
    let owned = &format!("{policy}; ALTER TABLE t OWNER TO ann")[..];
    let forced = &format!("{owned}; ALTER TABLE t FORCE ROW LEVEL SECURITY")[..];
    let function = "FUNCTION f(int) RETURNS bool LANGUAGE sql AS";
    let calling = &format!("{policy}; CREATE {function} 'SELECT $1 < 2'; ALTER POLICY p ON t USING (f(id))")[..];
    let replace = &format!("CREATE OR REPLACE {function} 'SELECT true'")[..];
    for (before, after, expected) in [
        (policy, "ALTER TABLE t ADD unrelated int", "1"),
        (policy, "ALTER POLICY p ON t USING (true)", "1"),
        (policy, "ALTER POLICY p ON t USING (id = 2)", ""),
        (policy, "CREATE POLICY q ON t USING (id = 2)", "1"),
        (policy, "ALTER TABLE t DISABLE ROW LEVEL SECURITY", "1"),
        (policy, "ALTER TABLE t OWNER TO ann", "1"),
        (policy, "ALTER TABLE other ADD id int; ALTER POLICY p ON t USING (EXISTS (SELECT id FROM other))", "42703"),
        (owned, "ALTER POLICY p ON t USING (false)", "1 2"),
        (forced, "ALTER TABLE t NO FORCE ROW LEVEL SECURITY", "1"),
        (calling, replace, "42501"),
    ] {
        assert_eq!(outcome_in_the_past(before, after, "SELECT id FROM t"), expected, "{after}");
    }
}

#[test]
fn the_past_needs_the_memberships_of_then_and_now() {
    let team = "CREATE ROLE team; REVOKE ALL ON t FROM ann; GRANT SELECT ON t TO team";
    let policy = "CREATE ROLE team; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t TO team USING (true)";
    for (before, after, expected) in [
        (team, "GRANT team TO ann", "42501"),
        (team, "GRANT pg_read_all_data TO ann", "42501"),
        (&format!("{team}; GRANT team TO ann"), "GRANT pg_monitor TO ann", "1 2"),
        (policy, "GRANT team TO ann", "42501"),
        (policy, "ALTER ROLE ann BYPASSRLS", "42501"),
    ] {
        assert_eq!(outcome_in_the_past(before, after, "SELECT id FROM t"), expected, "{before}; {after}");
    }
}

#[test]
fn an_open_transaction_gains_no_access_to_a_dropped_column() {
    const BEFORE: &str =
        "CREATE ROLE team; CREATE TABLE staff AS SELECT 1 AS id, 1000 AS pay; GRANT SELECT ON staff TO team;
        CREATE VIEW list AS SELECT NULL::text AS line; GRANT SELECT ON list TO ann;
        CREATE FUNCTION line() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT NULL'";
    let function =
        "CREATE OR REPLACE FUNCTION line() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT s::text FROM staff s'";
    for (change, query, expected) in [
        ("GRANT team TO ann", "TABLE staff", "42501"),
        ("CREATE OR REPLACE VIEW list AS SELECT s::text AS line FROM staff s", "TABLE list", "42501"),
        (function, "SELECT line()", "40001"),
    ] {
        block_on(async {
            let (server, _cluster) = cluster(Vec::new()).await;
            let mut root = connect(&server).await;
            must(&mut root, &format!("{SETUP}; {BEFORE}")).await;
            let mut ann = connect_as(&server, "ann").await;
            must(&mut ann, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t").await;
            must(&mut root, &format!("ALTER TABLE staff DROP pay; {change}")).await;
            assert_eq!(outcome(&mut ann, query).await, expected, "{change}");
        });
    }
}

#[test]
fn the_past_needs_usage_on_the_schema_of_then_and_now() {
    let (close, open) = ("ALTER TABLE t SET SCHEMA closed", "GRANT USAGE ON SCHEMA closed TO ann");
    assert_eq!(outcome_in_the_past(close, open, "SELECT id FROM closed.t"), "42501");
    assert_eq!(outcome_in_the_past("SELECT", close, "SELECT id FROM t"), "42P01");
    assert_eq!(outcome_in_the_past(open, close, "SELECT id FROM t"), "1 2");
    assert_eq!(outcome_in_the_past("SELECT", "GRANT CREATE ON SCHEMA public TO ann", "SELECT id FROM t"), "1 2");
}

#[test]
fn the_past_needs_execute_on_a_definer_of_then_and_now() {
    let open = "GRANT EXECUTE ON FUNCTION f TO ann";
    for (security, before, expected) in [("DEFINER", "", "42501"), ("DEFINER", open, "7"), ("INVOKER", "", "7")] {
        let function = format!("CREATE FUNCTION f() RETURNS int SECURITY {security} RETURN 7");
        let before = format!("{function}; REVOKE ALL ON FUNCTION f FROM PUBLIC; {before}");
        let after = "GRANT EXECUTE ON FUNCTION f TO PUBLIC";
        assert_eq!(outcome_in_the_past(&before, after, "SELECT max(f()) FROM t"), expected, "{before}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_imported_snapshot_of_the_past_needs_the_privileges_of_then() {
    let (server, cluster) = cluster(Vec::new()).await;
    let mut root = connect(&server).await;
    cluster.oracle().advance_to(START_MS);
    must(&mut root, SETUP).await;
    must(&mut root, "CREATE TABLE u AS TABLE t").await;
    cluster.oracle().advance_to(START_MS + 10_000);
    must(&mut root, "DELETE FROM t; DELETE FROM u; GRANT SELECT ON u TO ann").await;
    let (mut exporter, mut importer) = (connect_as(&server, "ann").await, connect_as(&server, "ann").await);
    must(&mut exporter, "BEGIN AS OF SYSTEM TIME '-5s'").await;
    let id = outcome(&mut exporter, "SELECT pg_export_snapshot()").await;
    must(&mut importer, &format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{id}'")).await;
    assert_eq!(outcome(&mut importer, "SELECT id FROM t").await, "1 2");
    assert_eq!(outcome(&mut importer, "SELECT id FROM u").await, "42501");
    must(&mut importer, "ROLLBACK AND CHAIN").await;
    assert_eq!(outcome(&mut importer, "SELECT count(*) FROM u").await, "0");
    assert_eq!(outcome(&mut importer, "SHOW transaction_read_only").await, "off");
}

#[test]
fn a_function_in_a_closed_schema_is_not_found_by_its_old_name() {
    let before = "CREATE FUNCTION f() RETURNS int RETURN 7; CREATE VIEW v AS SELECT f(); GRANT SELECT ON v TO ann";
    let close = "ALTER FUNCTION f SET SCHEMA closed";
    assert_eq!(outcome_in_the_past(before, close, "SELECT f() FROM t"), "42883");
    assert_eq!(outcome_in_the_past(before, close, "SELECT f FROM v"), "7");
}

#[tokio::test(start_paused = true)]
async fn a_grant_that_was_revoked_in_between_opens_the_past_again() {
    let (server, cluster) = cluster(Vec::new()).await;
    let mut root = connect(&server).await;
    cluster.oracle().advance_to(START_MS);
    must(&mut root, SETUP).await;
    cluster.oracle().advance_to(START_MS + 10_000);
    let mut ann = connect_as(&server, "ann").await;
    for (change, expected) in [("REVOKE ALL ON t FROM ann", "42501"), ("GRANT ALL ON t TO ann", "1 2")] {
        must(&mut root, change).await;
        assert_eq!(outcome(&mut ann, "SELECT id FROM t AS OF SYSTEM TIME '-5s'").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_schema_change_within_a_statement_does_not_undo_a_revocation() {
    let server = server(Vec::new()).await;
    let mut root = connect(&server).await;
    must(&mut root, SETUP).await;
    let definer = "CREATE PROCEDURE p() LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN CREATE TEMP TABLE x (); END'";
    must(&mut root, definer).await;
    let mut ann = connect_as(&server, "ann").await;
    for change in ["CREATE TEMP TABLE x ()", "CALL p()"] {
        must(&mut root, "GRANT ALL ON t TO ann").await;
        must(&mut ann, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t").await;
        must(&mut root, "REVOKE ALL ON t FROM ann").await;
        assert_eq!(outcome(&mut ann, &format!("DO 'BEGIN {change}; PERFORM FROM t; END'")).await, "42501");
        must(&mut ann, "ROLLBACK").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_very_long_statement_is_shown_only_up_to_its_first_literal() {
    let mut root = new_session().await;
    let dynamic = |start: &str| format!("DO $$ BEGIN EXECUTE '{start}, ''a'' ' || repeat(' ', 1 << 20); END $$");
    let Err(error) = run(&mut root, &dynamic("SELECT 1 / 0")).await else { panic!("it divides by zero") };
    assert!(error.0.context.is_some_and(|context| context.starts_with("SQL statement \"SELECT 1 / 0, ...\"")));
    let Err(error) = run(&mut root, &dynamic("SELECT missing")).await else { panic!("it has no such column") };
    assert!(error.0.internal_query.is_some_and(|query| query == "SELECT missing, ..."));
    let start = "SELECT query FROM pg_stat_activity WHERE pid = pg_backend_pid() AND state <> ";
    assert_eq!(outcome(&mut root, &format!("{start}'{}'", " ".repeat(1 << 20))).await, format!("{start}..."));
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_uses_todays_views_and_functions() {
    let server = server(Vec::new()).await;
    let mut root = connect(&server).await;
    must(&mut root, SETUP).await;
    let objects = "CREATE VIEW v AS SELECT 1 AS n; GRANT SELECT ON v TO ann;
        CREATE FUNCTION f() RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 1'";
    must(&mut root, objects).await;
    let mut ann = connect_as(&server, "ann").await;
    must(&mut ann, "BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    assert_eq!(outcome(&mut ann, "SELECT n, f() FROM v").await, "1 1");
    must(&mut root, "CREATE OR REPLACE VIEW v AS SELECT 2 AS n").await;
    must(&mut root, "CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 2'").await;
    assert_eq!(outcome(&mut ann, "SELECT n, f() FROM v").await, "2 2");
    must(&mut root, "DROP FUNCTION f").await;
    assert_eq!(outcome(&mut ann, "SELECT f()").await, "42883");
}

#[tokio::test(start_paused = true)]
async fn an_old_snapshot_gains_nothing_from_later_changes() {
    const OBJECTS: &str = "CREATE TABLE hidden AS TABLE t;
        CREATE VIEW inner_view AS TABLE hidden; CREATE VIEW outer_view AS TABLE inner_view;
        CREATE TABLE parent (id int); ALTER TABLE hidden INHERIT parent;
        CREATE SCHEMA closed; CREATE TABLE closed.t AS TABLE t; GRANT SELECT ON closed.t TO ann;
        CREATE TABLE child (id int REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1); ALTER TABLE child OWNER TO ann;
        CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE '%', current_user; END $$;
        CREATE TRIGGER tell BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION tell();
        CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'";
    const NEW_VIEW: &str = "TRUNCATE hidden; CREATE VIEW late AS TABLE hidden; GRANT SELECT ON late TO ann";
    const NEW_PARENT: &str =
        "TRUNCATE hidden; CREATE TABLE late (id int); ALTER TABLE hidden INHERIT late; GRANT SELECT ON late TO ann";
    const NEW_BODY: &str = "CREATE FUNCTION g() RETURNS int RETURN 2;
        CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN g(); END'";
    for (change, statement, expected) in [
        ("DROP FUNCTION tell CASCADE; ALTER TABLE child OWNER TO root", "DELETE FROM t", "40001"),
        ("TRUNCATE hidden; GRANT SELECT ON hidden TO ann", "TABLE hidden", "42501"),
        ("TRUNCATE hidden; GRANT SELECT ON outer_view TO ann", "TABLE outer_view", "42501"),
        ("TRUNCATE hidden; GRANT SELECT ON parent TO ann", "TABLE parent", "42501"),
        ("TRUNCATE hidden; GRANT SELECT ON outer_view TO ann", "LOCK t; TABLE outer_view", "42501"),
        ("TRUNCATE hidden; GRANT SELECT ON parent TO ann", "LOCK t; TABLE parent", "42501"),
        (NEW_VIEW, "TABLE late", "42501"),
        (NEW_VIEW, "CREATE TEMP TABLE own (); TABLE late", "42501"),
        (NEW_PARENT, "TABLE late", "42501"),
        (NEW_PARENT, "CREATE TEMP TABLE own (); TABLE late", "42501"),
        ("DROP TABLE closed.t; GRANT USAGE ON SCHEMA closed TO ann", "TABLE closed.t", "42501"),
        ("CREATE FUNCTION g() RETURNS int SECURITY DEFINER RETURN 2", "CREATE TEMP TABLE own (); SELECT g()", "40001"),
        ("ALTER FUNCTION f SECURITY DEFINER", "CREATE TEMP TABLE own (); SELECT f()", "40001"),
        ("CREATE VIEW late AS TABLE hidden; GRANT SELECT ON late TO ann", "SELECT count(*) FROM late", "2"),
        ("GRANT SELECT ON outer_view TO ann", "SELECT count(*) FROM outer_view", "2"),
        ("ALTER FUNCTION f SECURITY DEFINER", "SELECT f()", "40001"),
        (NEW_BODY, "SELECT f()", "40001"),
    ] {
        let server = server(Vec::new()).await;
        let mut root = connect(&server).await;
        must(&mut root, SETUP).await;
        must(&mut root, OBJECTS).await;
        let mut ann = connect_as(&server, "ann").await;
        must(&mut ann, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t").await;
        must(&mut root, change).await;
        assert_eq!(outcome(&mut ann, statement).await, expected, "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn operating_the_cluster_needs_privileges() {
    let server = server(Vec::new()).await;
    let mut root = connect(&server).await;
    must(&mut root, SETUP).await;
    let mut ann = connect_as(&server, "ann").await;
    let monitoring = [
        "SELECT * FROM cairn.ranges",
        "SELECT * FROM cairn.range_spans",
        "SELECT * FROM cairn.locks",
        "SELECT * FROM cairn.transactions",
    ];
    let others = [
        "ALTER RANGE 1 MOVE LEADER TO 1",
        "CALL cairn.drain_node(1)",
        "CHECK TABLE t",
        "ALTER TABLE t SPLIT AT VALUES (2)",
        "SET SESSION AUTHORIZATION root",
        &format!("SELECT pg_terminate_backend({})", root.id()),
    ];
    for statement in monitoring.into_iter().chain(others) {
        assert_eq!(outcome(&mut ann, statement).await, "42501", "{statement}");
    }
    must(&mut root, "GRANT pg_monitor TO ann").await;
    for statement in monitoring {
        must(&mut ann, statement).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_table_of_an_earlier_release_is_open_until_it_is_revoked() {
    let server = server(Vec::new()).await;
    let mut root = connect(&server).await;
    must(&mut root, "CREATE ROLE ann LOGIN; CREATE TABLE t (id int PRIMARY KEY)").await;
    let mut ann = connect_as(&server, "ann").await;
    assert_eq!(outcome(&mut ann, "SELECT * FROM t").await, "42501");

    let newest = || server.catalogs().newest().expect("a catalog is loaded");
    let is_table = |descriptor: &&Descriptor| matches!(descriptor, Descriptor::Relation(_));
    let mut table = newest().descriptors().find(is_table).expect("the table exists").clone();
    table.set_acl(Acl::LEGACY);
    let txn = server.catalogs().client().begin(TxnOptions::default()).await.unwrap();
    txn.writes().put(descriptor_key(table.kind(), table.oid()), Some(table.encode().into()), false).unwrap();
    catalog_store::record_changes(&txn, [table.id()]).await.unwrap();
    txn.commit().await.unwrap();

    assert_eq!(outcome(&mut ann, "INSERT INTO t VALUES (1) RETURNING id").await, "1");
    must(&mut root, "GRANT SELECT ON t TO ann").await;
    let acl = outcome(&mut root, "SELECT relacl FROM pg_class WHERE relname = 't'").await;
    assert_eq!((acl.as_str(), newest().legacy_objects().count()), ("{root=arwdDxt/root,=arwdDxt/root,ann=r/root}", 1));
    must(&mut root, "REVOKE ALL ON t FROM PUBLIC").await;
    assert_eq!(outcome(&mut ann, "INSERT INTO t VALUES (2)").await, "42501");
    assert_eq!((outcome(&mut ann, "SELECT * FROM t").await.as_str(), newest().legacy_objects().count()), ("1", 0));
}

#[tokio::test(start_paused = true)]
async fn drop_role_finds_what_a_concurrent_transaction_gave_the_role() {
    let (mut granting, mut dropping) = two_sessions().await;
    must(&mut granting, "CREATE ROLE ann; CREATE TABLE t (id int)").await;
    must(&mut granting, "BEGIN; GRANT SELECT ON t TO ann").await;
    let (dropped, ()) = futures::join!(outcome(&mut dropping, "DROP ROLE ann"), async {
        must(&mut granting, "SELECT pg_sleep(0.1)").await;
        must(&mut granting, "COMMIT").await;
    });
    assert_eq!(dropped, "2BP01");
}

#[tokio::test(start_paused = true)]
async fn maintenance_by_a_superuser_runs_functions_as_the_owner() {
    let mut root = new_session().await;
    let setup = "
        CREATE ROLE ann; GRANT CREATE ON SCHEMA public TO ann; SET ROLE ann;
        CREATE FUNCTION checked(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS $$ BEGIN ASSERT current_user = 'ann'; RETURN n; END $$;
        CREATE FUNCTION fired() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM checked(1); RETURN NULL; END $$;
        CREATE TABLE t (n int);
        CREATE INDEX ON t (checked(n));
        CREATE CONSTRAINT TRIGGER late AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fired();
        CREATE FUNCTION add_row() RETURNS int LANGUAGE sql AS 'INSERT INTO t VALUES (1) RETURNING n';
        CREATE MATERIALIZED VIEW m AS SELECT add_row() WITH NO DATA;
        RESET ROLE";
    must(&mut root, setup).await;
    for statement in ["REFRESH MATERIALIZED VIEW m", "CHECK TABLE t", "ANALYZE t", "REINDEX DATABASE cairn"] {
        must(&mut root, statement).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_password_is_in_no_error_and_no_view() {
    let (mut root, mut observer) = two_sessions().await;
    for statement in [
        "CREATE ROLE ann PASSWORD 'hunter2",
        "CREATE ROLE ann PASSWORD hunter2",
        "CREATE ROLE ann PASSWORD = 'x' 'hunter2'",
        "DO $$ BEGIN CREATE ROLE root PASSWORD 'hunter2'; END $$",
        "DO $$ BEGIN EXECUTE format('ALTER ROLE root PASSWORD %L %L', 'hunter2', 'hunter2'); END $$",
    ] {
        let error = run(&mut root, statement).await.err().expect(statement);
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    }
    must(&mut root, "BEGIN; CREATE ROLE ann PASSWORD 'hunter2'").await;
    let shown =
        outcome(&mut observer, "SELECT query FROM pg_stat_activity UNION ALL SELECT statement FROM cairn.transactions")
            .await;
    assert!(shown.contains("CREATE ROLE ann PASSWORD '[redacted]'") && !shown.contains("hunter2"), "{shown}");
}
