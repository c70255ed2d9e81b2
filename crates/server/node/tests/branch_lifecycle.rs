//! A branch has its parent's settings and the state of its views. It can be reset, and can expire.

use std::time::Duration;

use env::Knobs;
use keyspace::RangeId;
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{connect, connect_as, connect_to, execute, run, start_cluster};

const INCREMENTAL: &str = "WITH (refresh = 'incremental') AS";
const BRANCHES: &str = "SELECT name FROM cairn.branches ORDER BY name";
const RESET: &str = "ALTER DATABASE b RESET FROM PARENT";

async fn start(nodes: usize) -> (Cluster, Client) {
    let cluster = start_cluster(nodes, Knobs::default()).await;
    let root = connect(cluster.node(0)).await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, i FROM generate_series(1, 10) i";
    execute(&root, &[table]).await;
    (cluster, root)
}

#[tokio::test(start_paused = true)]
async fn a_branch_admits_only_the_roles_that_its_parent_admits() {
    let (_cluster, root) = start(1).await;
    let roles = "CREATE USER app; CREATE USER reader; CREATE USER tester; CREATE USER outsider";
    let close = "REVOKE CONNECT ON DATABASE prod FROM PUBLIC; GRANT CONNECT ON DATABASE prod TO reader";
    execute(&root, &[roles, "CREATE DATABASE prod OWNER app", close]).await;
    for (database, options, admitted, creators) in [
        ("same", "OWNER app", "app reader", "app"),
        ("other", "OWNER tester", "app reader tester", "tester"),
        ("copied", "OWNER app STRATEGY wal_log", "app outsider reader tester", "app"),
    ] {
        execute(&root, &[&format!("CREATE DATABASE {database} TEMPLATE prod {options}")]).await;
        for (privilege, expected) in [("CONNECT", admitted), ("CREATE", creators)] {
            let holders = format!(
                "SELECT usename FROM pg_user
                 WHERE NOT usesuper AND has_database_privilege(usename, '{database}', '{privilege}') ORDER BY 1"
            );
            assert_eq!(run(&root, &holders).await, expected, "{privilege} on {database}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reset_closes_a_branch_to_the_roles_that_its_parent_has_stopped_admitting() {
    let (_cluster, root) = start(1).await;
    let roles = "CREATE USER ann; CREATE USER bob; CREATE USER eve; CREATE ROLE staff ROLE ann, bob";
    execute(&root, &[roles, "CREATE DATABASE b TEMPLATE cairn"]).await;
    let admitted =
        "SELECT usename FROM pg_user WHERE NOT usesuper AND has_database_privilege(usename, 'b', 'CONNECT') ORDER BY 1";
    for (change, expected) in [
        ("REVOKE CONNECT ON DATABASE cairn FROM PUBLIC; GRANT CONNECT ON DATABASE cairn TO staff", "ann bob"),
        ("REVOKE CONNECT ON DATABASE cairn FROM staff; GRANT CONNECT ON DATABASE cairn TO ann, eve", "ann"),
        ("GRANT CONNECT ON DATABASE cairn TO PUBLIC", "ann"),
    ] {
        execute(&root, &[change, RESET]).await;
        assert_eq!(run(&root, admitted).await, expected, "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_branch_has_the_connection_limit_of_its_parent_unless_that_is_closed() {
    let (_cluster, root) = start(1).await;
    for (limit, option, expected) in [(5, "", "5"), (5, "CONNECTION LIMIT -1", "-1"), (0, "", "-1")] {
        let alter = format!("ALTER DATABASE cairn CONNECTION LIMIT {limit}");
        execute(&root, &[&alter, &format!("CREATE DATABASE b TEMPLATE cairn {option}")]).await;
        assert_eq!(run(&root, "SELECT datconnlimit FROM pg_database WHERE datname = 'b'").await, expected);
        execute(&root, &["DROP DATABASE b"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_is_copied_only_if_its_values_of_type_oid_keep_their_meaning() {
    let (_cluster, root) = start(1).await;
    let setup =
        "CREATE ROLE ann; CREATE TYPE pair AS (id oid); CREATE TABLE u (id oid PRIMARY KEY, many oid[], p pair);
        INSERT INTO u VALUES (7), ('ann'::regrole), ('pg_class'::regclass), (lo_create(0)), (lo_create('u'::regclass))";
    execute(&root, &[setup, "CREATE DATABASE plain TEMPLATE cairn"]).await;
    for row in [
        "'t'::regclass",
        "1, ARRAY[8, 'pair'::regtype::oid]",
        "1, NULL, ROW('t_pkey'::regclass)",
        "1, array_fill('t'::regclass, '{9000}')",
    ] {
        execute(&root, &["DELETE FROM u", &format!("INSERT INTO u VALUES ({row})")]).await;
        for option in ["", "STRATEGY wal_log"] {
            assert_eq!(
                run(&root, &format!("CREATE DATABASE b TEMPLATE cairn {option}")).await,
                "0A000",
                "{row} {option}"
            );
        }
    }
    execute(&root, &["CREATE DATABASE b TEMPLATE cairn KEEP_OIDS true"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_branch_has_the_settings_that_its_creator_may_take() {
    let (cluster, root) = start(1).await;
    let settings = "CREATE USER ann CREATEDB; ALTER DATABASE cairn IS_TEMPLATE true;
        ALTER DATABASE cairn SET default_transaction_isolation = 'read committed';
        ALTER DATABASE cairn SET session_replication_role = replica;
        ALTER ROLE ann IN DATABASE cairn SET lock_timeout = '7s'";
    let copy = "CREATE DATABASE copied TEMPLATE cairn STRATEGY wal_log";
    execute(&root, &[settings, "CREATE DATABASE b TEMPLATE cairn", copy]).await;
    execute(&root, &["SET ROLE ann", "CREATE DATABASE hers TEMPLATE cairn"]).await;
    let show = "SHOW transaction_isolation; SHOW session_replication_role; SHOW lock_timeout";
    for (database, expected) in
        [("b", "read committed replica 7s"), ("hers", "read committed origin 7s"), ("copied", "serializable origin 0")]
    {
        assert_eq!(run(&connect_as(cluster.node(0), "ann", database).await, show).await, expected, "{database}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_writer_commits_into_a_new_branch() {
    let (cluster, root) = start(1).await;
    let writer = connect(cluster.node(0)).await;
    execute(&writer, &["BEGIN; SELECT n FROM t WHERE id = 1"]).await;
    execute(&root, &["UPDATE t SET n = 0 WHERE id = 1"]).await;
    let commit = async {
        sleep(Duration::from_millis(800)).await;
        execute(&writer, &["INSERT INTO t VALUES (11, 11)", "COMMIT"]).await;
    };
    tokio::join!(commit, execute(&root, &["CREATE DATABASE b TEMPLATE cairn"]));
    assert_eq!(run(&connect_to(cluster.node(0), "b").await, "SELECT sum(n) FROM t").await, "65");
}

#[tokio::test(start_paused = true)]
async fn a_reset_replaces_the_contents_and_keeps_the_properties() {
    let (cluster, root) = start(1).await;
    let properties = "CREATE USER ann; ALTER DATABASE b OWNER TO ann; REVOKE CONNECT ON DATABASE b FROM PUBLIC;
        ALTER DATABASE b SET lock_timeout = '7s'; COMMENT ON DATABASE b IS 'preview'";
    execute(&root, &["CREATE DATABASE b TEMPLATE cairn EXPIRES '7 days'", properties]).await;
    let describe = "SELECT datdba, datacl, shobj_description(oid, 'pg_database'), expires_at
        FROM pg_database JOIN cairn.branches ON name = datname WHERE name = 'b'";
    let (before, branch) = (run(&root, describe).await, connect_to(cluster.node(0), "b").await);
    execute(&branch, &["DELETE FROM t; ALTER TABLE t ADD note text"]).await;
    assert_eq!(run(&branch, RESET).await, "55006");
    execute(&root, &["DELETE FROM t WHERE id > 1", "BEGIN", RESET, "ROLLBACK"]).await;
    assert_eq!(run(&branch, "SELECT count(note) FROM t").await, "0");
    execute(&root, &["CREATE DATABASE child TEMPLATE b", RESET, "CALL cairn.collect_garbage()"]).await;
    assert_eq!(run(&connect_to(cluster.node(0), "b").await, "TABLE t; SHOW lock_timeout").await, "1 1 7s");
    assert_eq!(run(&root, describe).await, before);
    sleep(Duration::from_secs(5)).await;
    assert!(branch.is_closed(), "a pool would keep the session of the old branch");
    assert_eq!(run(&root, "ALTER DATABASE child RESET FROM PARENT").await, "55000");
    assert_eq!(run(&root, "ALTER DATABASE postgres RESET FROM PARENT").await, "42809");
    // The owner of the branch may not read the parent.
    execute(&root, &["ALTER ROLE ann CREATEDB", "SET ROLE ann"]).await;
    assert_eq!(run(&root, RESET).await, "42501");
    execute(&root, &["RESET ROLE", "DROP DATABASE b, child", "CALL cairn.collect_garbage()"]).await;
    assert!(cluster.node(0).txn().links().await.unwrap().by_storage.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_a_branch_that_is_still_due_is_dropped() {
    let (cluster, root) = start(3).await;
    for name in ["due", "extended", "kept", "detached"] {
        execute(&root, &[&format!("CREATE DATABASE {name} TEMPLATE cairn EXPIRES '20s'")]).await;
    }
    let (other, hung) = (connect(cluster.node(1)).await, connect_to(cluster.node(2), "due").await);
    execute(&root, &["CREATE DATABASE child TEMPLATE due", "ALTER DATABASE kept EXPIRES DEFAULT"]).await;
    execute(&root, &["CALL cairn.detach_branch('detached')", "ALTER DATABASE due IS_TEMPLATE true"]).await;
    execute(&hung, &["BEGIN; ALTER TABLE t ADD note text"]).await;
    execute(&other, &["BEGIN; ALTER DATABASE extended EXPIRES '1 hour'"]).await;
    sleep(Duration::from_secs(30)).await;
    execute(&other, &["COMMIT"]).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(run(&root, BRANCHES).await, "child extended kept");
    assert_eq!(run(&connect_to(cluster.node(0), "detached").await, "SELECT count(*) FROM t").await, "10");
    for (statement, state) in [
        ("ALTER DATABASE detached EXPIRES '1 day'", "42809"),
        ("CREATE DATABASE plain EXPIRES '1 day'", "42809"),
        ("ALTER DATABASE kept EXPIRES '-1 day'", "22023"),
        ("ALTER DATABASE kept EXPIRES 7", "22023"),
        ("CREATE ROLE ann; SET ROLE ann; ALTER DATABASE kept EXPIRES '1 day'", "42501"),
    ] {
        assert_eq!(run(&root, statement).await, state, "{statement}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_views_of_a_branch_continue_from_those_of_its_parent() {
    let (cluster, root) = start(1).await;
    let objects =
        "CREATE DOMAIN amount AS int; CREATE TYPE parity AS ENUM ('even', 'odd'); CREATE TABLE u (id int, p parity);
        INSERT INTO u VALUES (1, 'odd'), (2, 'even');
        CREATE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * $1; END'";
    execute(&root, &[objects]).await;
    for (name, query) in [
        ("sums", "SELECT (id % 2)::amount AS odd, sum(twice(n)), max(n) FROM t GROUP BY 1"),
        ("joined", "SELECT n FROM t JOIN u USING (id) WHERE p = 'odd'"),
        ("upper", "SELECT min(sum) FROM sums"),
        ("by_enum", "SELECT p, count(*) FROM u GROUP BY p"),
    ] {
        execute(&root, &[&format!("CREATE MATERIALIZED VIEW {name} {INCREMENTAL} {query}")]).await;
    }
    // The parent's views have not seen these changes at the snapshot.
    let changes =
        "DELETE FROM t WHERE id = 10; TRUNCATE u; INSERT INTO u VALUES (3, 'odd'); ALTER TABLE t ADD note text";
    execute(&root, &[changes, "CREATE DATABASE b TEMPLATE cairn", "UPDATE t SET n = -n"]).await;
    let recomputed = "SELECT name FROM cairn.incremental_views own JOIN cairn.incremental_views parent USING (name)
        WHERE own.database = current_database() AND parent.database = 'cairn' AND own.computed_as_of <> parent.computed_as_of";
    let rows =
        "TABLE sums ORDER BY odd; TABLE joined; TABLE upper; TABLE by_enum; CHECK TABLE sums, joined, upper, by_enum";
    for (database, change, next) in [("b", "id = 9", "c"), ("c", "false", "d")] {
        let branch = connect_to(cluster.node(0), database).await;
        execute(&branch, &[&format!("DELETE FROM t WHERE {change}")]).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(run(&branch, rows).await, "0 40 8 1 32 7 3 32 odd 1");
        assert_eq!(run(&branch, recomputed).await, "by_enum");
        execute(&root, &[&format!("CREATE DATABASE {next} TEMPLATE {database}")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_does_not_continue_under_another_definition() {
    let (cluster, root) = start(1).await;
    let returning = |value: i32| {
        format!(
            "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {value}; END'"
        )
    };
    execute(&root, &[&returning(1), &format!("CREATE MATERIALIZED VIEW v {INCREMENTAL} SELECT sum(f(n)) FROM t")])
        .await;
    execute(&root, &["CREATE DATABASE later TEMPLATE cairn"]).await;
    execute(&connect_to(cluster.node(0), "later").await, &[&returning(2)]).await;
    execute(&root, &["BEGIN", &returning(3), "CREATE DATABASE together TEMPLATE cairn", "COMMIT"]).await;
    execute(&root, &[&returning(4), "CREATE DATABASE earlier TEMPLATE cairn"]).await;
    for (database, sum) in [("later", "20"), ("together", "30"), ("earlier", "40")] {
        let branch = connect_to(cluster.node(0), database).await;
        execute(&branch, &["REFRESH MATERIALIZED VIEW v"]).await;
        assert_eq!(run(&branch, "TABLE v").await, sum, "{database}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_recomputation_gives_way_to_schema_changes() {
    let (cluster, root) = start(1).await;
    let slow = "CREATE FUNCTION slow(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
        BEGIN IF current_database() <> 'cairn' THEN PERFORM pg_sleep(3); END IF; RETURN n; END $$";
    execute(&root, &[slow, &format!("CREATE MATERIALIZED VIEW v {INCREMENTAL} SELECT sum(slow(n)) FROM t")]).await;
    execute(&root, &["SET lock_timeout = '1s'", "CREATE DATABASE copied TEMPLATE cairn STRATEGY wal_log"]).await;
    let copy = connect_to(cluster.node(0), "copied").await;
    execute(&copy, &["SET lock_timeout = '1s'", "DELETE FROM t WHERE id = 10"]).await;
    for change in ["ALTER TABLE t ADD note text", "ALTER TABLE t RENAME n TO m", "CREATE INDEX ON v (sum)"] {
        sleep(Duration::from_secs(5)).await;
        execute(&copy, &[change]).await;
    }
    assert_eq!(run(&copy, "TABLE v").await, "55");
    // It does not give way to another recomputation.
    execute(&copy, &["RESET lock_timeout", "REFRESH MATERIALIZED VIEW v"]).await;
    assert_eq!(run(&copy, "TABLE v").await, "45");
    execute(&root, &["CREATE DATABASE dropped TEMPLATE cairn STRATEGY wal_log"]).await;
    sleep(Duration::from_secs(5)).await;
    execute(&root, &["DROP DATABASE dropped WITH (FORCE)"]).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_view_writes_nothing_and_shows_no_lag_on_any_node() {
    let (cluster, root) = start(3).await;
    execute(&root, &[&format!("CREATE MATERIALIZED VIEW v {INCREMENTAL} SELECT sum(n) FROM t")]).await;
    sleep(Duration::from_secs(10)).await;
    let versions = || cluster.node(0).store().status(RangeId(2)).unwrap().keys;
    let before = versions();
    sleep(Duration::from_secs(20)).await;
    let past = cluster.node(0).txn().timestamp().await.unwrap().at.0;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(versions(), before);
    let is_current =
        format!("SELECT as_of > {past}, materialized_view_timestamp('v') > {past} FROM cairn.incremental_views");
    for node in 0..3 {
        assert_eq!(run(&connect(cluster.node(node)).await, &is_current).await, "t t");
    }
}
