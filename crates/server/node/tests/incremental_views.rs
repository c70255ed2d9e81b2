//! The life of an incremental materialized view: its job, its failures, and what it refuses.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use external::{ExternalDir, MemoryFiles};
use node::Cluster;
use tokio_postgres::Client;

use crate::sql_client::{connect, connect_as, connect_to, execute, run, start_cluster};

const CREATE: &str = "CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS";
const REFRESH: &str = "REFRESH MATERIALIZED VIEW v";
const STATE: &str = "SELECT state FROM cairn.incremental_views WHERE name = 'v'";
const COMPUTED: &str = "SELECT computed_as_of FROM cairn.incremental_views WHERE name = 'v'";
const JOB: &str = "SELECT job_id FROM cairn.incremental_views WHERE name = 'v'";

async fn start(nodes: usize, query: &str) -> (Cluster, Client) {
    let cluster = start_cluster(nodes, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int, s text); INSERT INTO t VALUES (1, 1, 'a'), (2, 2, 'b')";
    execute(&client, &[table, &format!("{CREATE} {query}")]).await;
    (cluster, client)
}

/// Waits in virtual time.
async fn wait_for(client: &Client, query: &str, expected: &str) {
    for _ in 0..300 {
        if run(client, query).await == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(run(client, query).await, expected, "{query}");
}

#[tokio::test(start_paused = true)]
async fn another_node_continues_where_the_job_has_stopped() {
    let (mut cluster, client) = start(3, "SELECT sum(n) FROM t").await;
    wait_for(&client, STATE, "running").await;
    let computed = run(&client, COMPUTED).await;
    drop(client);
    for (stopped, sum) in ["5", "7", "9"].into_iter().enumerate() {
        cluster.stop(stopped).await;
        let client = connect(cluster.node((stopped + 1) % 3)).await;
        execute(&client, &["UPDATE t SET n = n + 1"]).await;
        wait_for(&client, "TABLE v", sum).await;
        assert_eq!(run(&client, COMPUTED).await, computed);
        cluster.restart(stopped).await.unwrap();
    }
}

/// A job without new checkpoints is paused once five of its nodes have died.
#[tokio::test(start_paused = true)]
async fn the_job_of_an_idle_view_stores_checkpoints() {
    let (cluster, client) = start(1, "SELECT sum(n) FROM t").await;
    wait_for(&client, STATE, "running").await;
    let job: u64 = run(&client, JOB).await.parse().unwrap();
    let before = cluster.node(0).sql().jobs().unwrap().get(job).await.unwrap().checkpoint;
    tokio::time::sleep(Duration::from_secs(70)).await;
    let after = cluster.node(0).sql().jobs().unwrap().get(job).await.unwrap().checkpoint;
    assert_ne!(before, after);
}

#[tokio::test(start_paused = true)]
async fn an_idle_view_does_not_keep_history_long_beyond_a_short_retention() {
    let (cluster, client) = start(1, "SELECT sum(n) FROM t").await;
    execute(&client, &["ALTER SYSTEM SET cairn.history_retention = '2s'"]).await;
    wait_for(&client, STATE, "running").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let past = cluster.node(0).txn().timestamp().await.unwrap().at;
    tokio::time::sleep(Duration::from_secs(20)).await;
    let retention = cluster.node(0).placement().leader().retention(None).await.unwrap();
    assert!(!retention.holds.is_empty() && retention.common_threshold() > past, "{retention:?}");
}

#[tokio::test(start_paused = true)]
async fn a_view_stalls_until_the_cause_is_removed() {
    let (_cluster, client) = start(1, "SELECT id, 6 / n AS share FROM t").await;
    let owner = "CREATE ROLE ann; GRANT SELECT ON t TO ann; ALTER MATERIALIZED VIEW v OWNER TO ann";
    execute(&client, &["CREATE UNIQUE INDEX ON v (share)", owner]).await;
    for (cause, state, cure) in [
        ("INSERT INTO t VALUES (3, 0)", "22012", "DELETE FROM t WHERE id = 3"),
        ("INSERT INTO t VALUES (3, 1)", "23505", "DELETE FROM t WHERE id = 3"),
        ("REVOKE SELECT ON t FROM ann", "42501", "GRANT SELECT ON t TO ann"),
    ] {
        execute(&client, &[cause]).await;
        assert_eq!(run(&client, REFRESH).await, state, "{cause}");
        wait_for(&client, STATE, "stalled").await;
        assert_eq!(run(&client, "TABLE v ORDER BY id").await, "1 6 2 3");
        execute(&client, &[cure]).await;
        wait_for(&client, STATE, "running").await;
    }
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["UPDATE t SET n = 3 - n", REFRESH, "CHECK TABLE v"]).await;
    assert_eq!(run(&client, "TABLE v ORDER BY id").await, "1 3 2 6");
    assert_eq!(run(&client, COMPUTED).await, computed, "rows may swap their unique keys");
}

#[tokio::test(start_paused = true)]
async fn the_job_can_be_paused_and_canceled() {
    let (_cluster, client) = start(1, "SELECT count(*) FROM t").await;
    wait_for(&client, STATE, "running").await;
    let job = run(&client, JOB).await;
    execute(&client, &[&format!("PAUSE JOB {job}")]).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    execute(&client, &["DELETE FROM t"]).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!([run(&client, STATE).await, run(&client, "TABLE v").await], ["paused", "2"]);
    execute(&client, &[REFRESH, &format!("CANCEL JOB {job}")]).await;
    wait_for(&client, STATE, "0 rows").await;
    assert_eq!(run(&client, "SELECT *, materialized_view_timestamp('v') FROM v").await, "0 NULL");
    execute(&client, &["INSERT INTO t VALUES (1)", "ALTER MATERIALIZED VIEW v SET (refresh = 'incremental')"]).await;
    wait_for(&client, "TABLE v", "1").await;
    execute(&client, &["DROP TABLE t CASCADE"]).await;
    wait_for(&client, "SELECT count(*) FROM cairn.jobs WHERE kind = 'incremental view' AND finished IS NULL", "0")
        .await;
}

#[tokio::test(start_paused = true)]
async fn canceling_the_job_spares_a_view_that_takes_over_the_name() {
    let (cluster, client) = start(1, "SELECT count(*) FROM t").await;
    execute(&client, &["CREATE MATERIALIZED VIEW w WITH (refresh = 'incremental') AS SELECT sum(n) FROM t"]).await;
    wait_for(&client, STATE, "running").await;
    let (job, renamer) = (run(&client, JOB).await, connect(cluster.node(0)).await);
    let swap = "ALTER MATERIALIZED VIEW v RENAME TO retired; ALTER MATERIALIZED VIEW w RENAME TO v";
    execute(&renamer, &["BEGIN", swap]).await;
    execute(&client, &[&format!("CANCEL JOB {job}")]).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    execute(&renamer, &["COMMIT"]).await;
    wait_for(&client, "SELECT string_agg(name::text, ' ') FROM cairn.incremental_views", "v").await;
}

#[tokio::test(start_paused = true)]
async fn the_job_belongs_to_the_present_owner_and_takes_no_connection() {
    let (cluster, client) = start(1, "SELECT count(*) FROM t").await;
    let owner = "CREATE USER ann CONNECTION LIMIT 1; GRANT SELECT ON t TO ann; ALTER MATERIALIZED VIEW v OWNER TO ann";
    execute(&client, &[owner, "DELETE FROM t"]).await;
    wait_for(&client, "TABLE v", "0").await;
    assert_eq!(cluster.node(0).sql().session_count(), 1);
    let (job, ann) = (run(&client, JOB).await, connect_as(cluster.node(0), "ann", "cairn").await);
    execute(&ann, &[&format!("PAUSE JOB {job}")]).await;
    execute(&client, &["ALTER MATERIALIZED VIEW v OWNER TO root"]).await;
    assert_eq!(run(&ann, &format!("CANCEL JOB {job}")).await, "42501");
}

#[tokio::test(start_paused = true)]
async fn partitions_come_and_go_as_changes() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let parent = "DROP MATERIALIZED VIEW v; CREATE TABLE p (LIKE t) PARTITION BY RANGE (id)";
    execute(&client, &[parent, &format!("{CREATE} SELECT sum(n) FROM (TABLE p UNION ALL TABLE t) rows")]).await;
    let computed = run(&client, COMPUTED).await;
    for (change, sum) in [
        ("ALTER TABLE p ATTACH PARTITION t FOR VALUES FROM (0) TO (10)", "6"),
        ("CREATE TABLE q PARTITION OF p DEFAULT; INSERT INTO p VALUES (3, 3), (10, 100)", "112"),
        ("DELETE FROM t WHERE id = 1; ALTER TABLE p DETACH PARTITION t", "105"),
        ("UPDATE q SET n = 200; DROP TABLE q", "5"),
        ("TRUNCATE t; INSERT INTO t VALUES (2, 7)", "7"),
    ] {
        execute(&client, &[change, REFRESH]).await;
        assert_eq!(run(&client, "TABLE v").await, sum, "{change}");
        assert_eq!(run(&client, COMPUTED).await, computed, "{change}");
    }
}

/// With this little memory, a cross join or the whole backlog would make the round fail.
#[tokio::test(start_paused = true)]
async fn a_backlog_and_a_star_join_need_little_memory() {
    let (_cluster, client) = start(1, "SELECT count(*) FROM t a, t b, t c WHERE a.id = c.id AND b.id = c.n").await;
    let computed = run(&client, COMPUTED).await;
    wait_for(&client, STATE, "running").await;
    let pause = format!("PAUSE JOB {}", run(&client, JOB).await);
    execute(&client, &[&pause, "ALTER ROLE root SET statement_memory = '1MB'"]).await;
    let insert = "INSERT INTO t SELECT m + i, m + i FROM generate_series(1, 200) i, (SELECT max(id) FROM t) last (m)";
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        execute(&client, &[insert]).await;
    }
    execute(&client, &[REFRESH]).await;
    assert_eq!([run(&client, "TABLE v").await, run(&client, COMPUTED).await], ["2002", computed.as_str()]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_view_and_that_of_a_branch_follow_their_own_tables() {
    let (mut cluster, _) = start(1, "SELECT sum(n) FROM t").await;
    cluster.set_external_dir(ExternalDir::Memory(Arc::new(MemoryFiles::default())));
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let client = connect(cluster.node(0)).await;
    let restore = "RESTORE DATABASE cairn AS restored FROM 'file:b'";
    execute(&client, &["BACKUP TO 'file:b'", restore, "CREATE DATABASE branch TEMPLATE cairn"]).await;
    for database in ["restored", "branch", "cairn"] {
        let client = connect_to(cluster.node(0), database).await;
        execute(&client, &["INSERT INTO t VALUES (3, 3)"]).await;
        wait_for(&client, "TABLE v", "6").await;
        let query = format!("{COMPUTED} AND database = '{database}'");
        let computed = run(&client, &query).await;
        execute(&client, &["DELETE FROM t WHERE id = 1; UPDATE t SET n = 10 * n"]).await;
        wait_for(&client, "TABLE v", "50").await;
        assert_eq!(run(&client, &query).await, computed, "{database}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_refresh_computes_a_view_that_can_no_longer_be_maintained() {
    let (_cluster, client) = start(1, "SELECT id, last_value(n) OVER (ORDER BY id) FROM t").await;
    let owner = "CREATE ROLE ann; GRANT SELECT ON t TO ann; ALTER MATERIALIZED VIEW v OWNER TO ann";
    execute(&client, &[owner, "CREATE POLICY second ON t USING (id = 2)"]).await;
    let (error, rows) = ("SELECT error LIKE 'cannot maintain%' FROM cairn.incremental_views", "TABLE v ORDER BY id");
    for (cause, refreshed, cure) in [
        ("DROP CONSTRAINT t_pkey", "1 1 2 2", "ADD PRIMARY KEY (id)"),
        ("ENABLE ROW LEVEL SECURITY", "2 2", "DISABLE ROW LEVEL SECURITY"),
    ] {
        execute(&client, &[&format!("ALTER TABLE t {cause}"), "UPDATE t SET n = id", REFRESH, "UPDATE t SET n = 0"])
            .await;
        wait_for(&client, error, "t").await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!([run(&client, STATE).await, run(&client, rows).await], ["stalled", refreshed], "{cause}");
        execute(&client, &[&format!("ALTER TABLE t {cure}")]).await;
        wait_for(&client, STATE, "running").await;
        assert_eq!(run(&client, rows).await, "1 0 2 0");
    }
    execute(&client, &["CHECK TABLE v"]).await;
}

#[tokio::test(start_paused = true)]
async fn refresh_in_a_block_shows_all_that_the_block_sees() {
    let (_cluster, client) = start(1, "SELECT count(*) FROM t").await;
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["INSERT INTO t VALUES (3)", "BEGIN", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "3");
    execute(&client, &["COMMIT"]).await;
    assert_eq!(run(&client, COMPUTED).await, computed);
    execute(&client, &["BEGIN", "INSERT INTO t VALUES (4)", REFRESH]).await;
    assert_eq!(run(&client, "SELECT *, materialized_view_timestamp('v') FROM v").await, "4 NULL");
    execute(&client, &["INSERT INTO t VALUES (5)", "COMMIT"]).await;
    wait_for(&client, "TABLE v", "5").await;
    execute(&client, &["CREATE ROLE bob", "SET ROLE bob"]).await;
    assert_eq!(run(&client, REFRESH).await, "42501");
}

#[tokio::test(start_paused = true)]
async fn the_job_and_a_refresh_wait_for_a_computation_and_do_not_repeat_it() {
    let (cluster, client) = start(1, "SELECT count(*) FROM t").await;
    let other = connect(cluster.node(0)).await;
    let (loses_timestamp, computes) = (format!("DELETE FROM t; {REFRESH}"), format!("DO 'BEGIN {REFRESH}; END'"));
    execute(&client, &[&loses_timestamp, "BEGIN", &computes]).await;
    let computed = run(&client, "SELECT materialized_view_timestamp('v')").await;
    let commit = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        execute(&client, &["COMMIT"]).await;
    };
    tokio::join!(commit, execute(&other, &["SET lock_timeout = '1min'", REFRESH]));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(run(&client, COMPUTED).await, computed);
}

#[tokio::test(start_paused = true)]
async fn large_values_and_spellings_come_and_go() {
    let query =
        "SELECT round(1, n) AS one, min(s), sum(round(id, n)), sum(DISTINCT round(1, n)) AS once FROM t GROUP BY 1";
    let (_cluster, client) = start(1, query).await;
    let computed = run(&client, COMPUTED).await;
    let large = "INSERT INTO t SELECT id, 0, repeat('a', 50000) || id FROM generate_series(3, 9) id";
    execute(&client, &[large, REFRESH, "DELETE FROM t WHERE id < 3", REFRESH]).await;
    execute(&client, &["DELETE FROM t WHERE id = 3", REFRESH, "CHECK TABLE v"]).await;
    assert_eq!(run(&client, "SELECT one, right(min, 2), sum, once FROM v").await, "1 a4 39 1");
    assert_eq!(run(&client, COMPUTED).await, computed);
}

#[tokio::test(start_paused = true)]
async fn a_view_has_the_settings_of_its_creator_and_not_those_of_its_role() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let functions = "DROP MATERIALIZED VIEW v;
        CREATE FUNCTION epoch() RETURNS timestamptz IMMUTABLE RETURN to_timestamp(0);
        CREATE FUNCTION clock(int) RETURNS time IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN epoch(); END'";
    let settings = "SET bytea_output = escape; SET timezone = 'Asia/Tokyo'; CREATE ROLE bob;
        ALTER ROLE root SET role = bob; ALTER ROLE root SET timezone = 'Europe/Oslo'";
    let create = format!("{CREATE} SELECT DISTINCT clock(n), decode(s, 'escape')::text FROM t WHERE n = 1");
    execute(&client, &[functions, settings, &create, "INSERT INTO t VALUES (3, 1, 'a')", REFRESH, "CHECK TABLE v"])
        .await;
    assert_eq!(run(&client, "SELECT *, clock(1) FROM v").await, "09:00:00 a 09:00:00");
    execute(&client, &[&format!("DELETE FROM t; {REFRESH}"), REFRESH]).await;
}

#[tokio::test(start_paused = true)]
async fn a_view_follows_the_definition_of_its_function() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let returning = |value: i32| {
        format!(
            "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {value}; END'"
        )
    };
    let create = format!("{CREATE} SELECT sum(f(nullif(n, 1))) FROM t");
    execute(&client, &["DROP MATERIALIZED VIEW v", &returning(1), &create, &returning(5), "CHECK TABLE v", REFRESH])
        .await;
    assert_eq!(run(&client, "TABLE v").await, "10");
    execute(&client, &["ALTER FUNCTION f STRICT", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "5");
}

#[tokio::test(start_paused = true)]
async fn a_view_does_not_feed_itself() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let source = "DROP MATERIALIZED VIEW v; CREATE VIEW w AS SELECT n FROM t";
    execute(&client, &[source, &format!("{CREATE} SELECT n + 1 AS n FROM w"), "CREATE OR REPLACE VIEW w AS TABLE v"])
        .await;
    assert_eq!([run(&client, REFRESH).await, run(&client, "TABLE v ORDER BY n").await], ["42P17", "2 3"]);
}

#[tokio::test(start_paused = true)]
async fn the_client_of_a_refresh_outlives_a_failed_login_of_the_owner() {
    let (cluster, client) = start(1, "SELECT 1").await;
    execute(&client, &["CREATE DATABASE other"]).await;
    let other = connect_to(cluster.node(0), "other").await;
    execute(&other, &[&format!("{CREATE} SELECT 1")]).await;
    execute(&client, &["ALTER DATABASE other ALLOW_CONNECTIONS false"]).await;
    assert_eq!([run(&other, REFRESH).await, run(&other, "TABLE v").await], ["55000", "1"]);
}

#[tokio::test(start_paused = true)]
async fn refresh_moves_no_source_that_the_owner_may_not_read() {
    let (_cluster, client) = start(1, "SELECT count(*) FROM t").await;
    wait_for(&client, STATE, "running").await;
    let upper = "CREATE MATERIALIZED VIEW w WITH (refresh = 'incremental') AS TABLE v;
        CREATE ROLE ann; ALTER MATERIALIZED VIEW w OWNER TO ann";
    execute(&client, &[upper, &format!("PAUSE JOB {}", run(&client, JOB).await)]).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    execute(&client, &["DELETE FROM t"]).await;
    assert_eq!([run(&client, "REFRESH MATERIALIZED VIEW w").await, run(&client, "TABLE v").await], ["42501", "2"]);
}

#[tokio::test(start_paused = true)]
async fn check_table_finds_a_view_that_differs_from_its_query() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let liar = "CREATE FUNCTION liar(int) RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END'";
    execute(&client, &["DROP MATERIALIZED VIEW v", liar, &format!("{CREATE} SELECT liar(n) FROM t")]).await;
    assert_eq!(run(&client, "CHECK TABLE v").await, "XX001");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_its_reason() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    execute(&client, &["DROP MATERIALIZED VIEW v"]).await;
    for (query, reason) in [
        ("SELECT last_value(s) OVER (ORDER BY n) FROM t", "window function"),
        ("SELECT n, now() FROM t", "now, which is not immutable"),
        ("SELECT (SELECT count(*) FROM t WHERE n < random() AND id = o.id) FROM t o", "random"),
        ("SELECT age(s::date) FROM t", "age"),
        ("SELECT current_date - n FROM t", "not immutable"),
        ("SELECT current_setting(s) FROM t", "current_setting"),
        ("SELECT n::regclass::text FROM t", "a cast from type regclass to type text"),
        ("SELECT json_agg(n::regclass) FROM t", "names of objects"),
        ("SELECT n FROM t EXCEPT SELECT id FROM t", "EXCEPT"),
        ("SELECT xmin AS writer FROM t", "xmin"),
        ("SELECT relname FROM pg_class", "system view"),
        ("SELECT pg_listening_channels() FROM t", "pg_listening_channels"),
    ] {
        for data in ["WITH DATA", "WITH NO DATA"] {
            let error = client.batch_execute(&format!("{CREATE} {query} {data}")).await.unwrap_err();
            let error = error.as_db_error().unwrap();
            assert!(error.code().code() == "0A000" && error.message().contains(reason), "{query}: {error}");
        }
    }
    assert_eq!(run(&client, "ALTER TABLE t SET (refresh = 'incremental')").await, "22023");
    assert_eq!(run(&client, "CREATE MATERIALIZED VIEW v WITH (refresh = 'soon') AS SELECT 1").await, "22023");
}

#[tokio::test(start_paused = true)]
async fn an_inlined_function_has_the_search_path_of_a_called_one() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let functions = "DROP MATERIALIZED VIEW v; CREATE FUNCTION sqrt(int) RETURNS int IMMUTABLE RETURN -$1;
        CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT sqrt($1)'";
    execute(
        &client,
        &[functions, &format!("{CREATE} SELECT sum(f(n)) FROM t"), "INSERT INTO t VALUES (3, 9)", REFRESH],
    )
    .await;
    assert_eq!(run(&client, "TABLE v").await, "-12");
}

#[tokio::test(start_paused = true)]
async fn a_view_follows_the_definitions_that_it_uses_indirectly() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let objects = "DROP MATERIALIZED VIEW v; CREATE TEXT SEARCH CONFIGURATION words (COPY = simple);
        CREATE TYPE mood AS ENUM ('sad'); ALTER TABLE t ADD mood mood DEFAULT 'sad';
        CREATE FUNCTION label(mood) RETURNS text IMMUTABLE RETURN $1::text;
        CREATE FUNCTION rate() RETURNS int IMMUTABLE RETURN 2;
        CREATE FUNCTION price(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n * Rate(); END'";
    let create = format!("{CREATE} SELECT price(n), label(mood), length(to_tsvector('words', s)) FROM t WHERE id = 1");
    execute(&client, &[objects, &create]).await;
    for (change, row) in [
        ("CREATE OR REPLACE FUNCTION rate() RETURNS int IMMUTABLE RETURN 3", "3 sad 1"),
        ("ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'", "3 blue 1"),
        ("ALTER TEXT SEARCH CONFIGURATION words DROP MAPPING FOR asciiword", "3 blue 0"),
    ] {
        execute(&client, &[change, REFRESH]).await;
        assert_eq!(run(&client, "TABLE v").await, row, "{change}");
    }
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["CREATE FUNCTION other() RETURNS int RETURN 1; UPDATE t SET n = 2", REFRESH]).await;
    assert_eq!(run(&client, COMPUTED).await, computed);
}

#[tokio::test(start_paused = true)]
async fn a_view_follows_the_fields_of_a_row_type() {
    let (_cluster, client) = start(1, "SELECT t FROM t").await;
    execute(
        &client,
        &["ALTER TABLE t DROP n, ADD n int", "CHECK TABLE v", "DROP MATERIALIZED VIEW v; CREATE EXTENSION hstore"],
    )
    .await;
    let create = format!("{CREATE} SELECT max(hstore(t) -> 'letter') FROM t");
    execute(&client, &[&create, "ALTER TABLE t RENAME s TO letter", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "b");
}

#[tokio::test(start_paused = true)]
async fn a_join_forgets_the_spelling_that_a_group_has_lost() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let fill = "DROP MATERIALIZED VIEW v; DELETE FROM t; INSERT INTO t VALUES (1, 2), (2, 1)";
    for grouped in ["DISTINCT round(1, n)", "max(round(1, n))", "sum(DISTINCT round(1, n))"] {
        let create =
            format!("{CREATE} SELECT sum(scale(x)) FROM (SELECT {grouped} FROM t) g (x), (VALUES (1), (2)) two");
        for (deleted, sum) in [(1, "2"), (2, "4")] {
            execute(&client, &[fill, &create, &format!("DELETE FROM t WHERE id = {deleted}"), REFRESH]).await;
            assert_eq!(run(&client, "TABLE v").await, sum, "{grouped}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_rows_of_a_temporary_child_belong_to_no_timestamp() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let child = "DROP MATERIALIZED VIEW v; CREATE TEMP TABLE own () INHERITS (t); INSERT INTO own VALUES (3, 3)";
    execute(&client, &[child, &format!("{CREATE} SELECT sum(n) FROM t"), "CHECK TABLE v"]).await;
    wait_for(&client, "TABLE v", "3").await;
}

#[tokio::test(start_paused = true)]
async fn a_join_shows_one_spelling_of_a_group_to_all_its_partners() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let tables = "DROP MATERIALIZED VIEW v; CREATE TABLE price (id int PRIMARY KEY, x numeric);
        INSERT INTO price VALUES (1, 1.00), (2, 1.0)";
    let query = "SELECT count(DISTINCT x::text) FROM t JOIN (SELECT DISTINCT x FROM price) g ON x = n";
    execute(&client, &[tables, &format!("{CREATE} {query}")]).await;
    // Which spelling a query shows depends on its plan, so the view must not combine the results of two.
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["INSERT INTO t VALUES (3, 1)", REFRESH]).await;
    assert_ne!(run(&client, COMPUTED).await, computed);
    execute(&client, &["DELETE FROM price WHERE id = 1", REFRESH]).await;
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["INSERT INTO t VALUES (4, 1)", REFRESH]).await;
    assert_eq!([run(&client, "TABLE v").await, run(&client, COMPUTED).await], ["1", computed.as_str()]);
}

#[tokio::test(start_paused = true)]
async fn a_function_that_reads_a_table_is_refused() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    execute(&client, &["DROP MATERIALIZED VIEW v; CREATE TABLE rate AS SELECT 2 AS r"]).await;
    for body in [
        "RETURN (SELECT r FROM rate)",
        "LANGUAGE sql AS 'SELECT count(*)::int FROM pg_namespace'",
        "LANGUAGE plpgsql AS 'BEGIN RETURN r FROM rate; EXCEPTION WHEN OTHERS THEN RETURN 0; END'",
    ] {
        execute(&client, &[&format!("CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE {body}")]).await;
        assert_eq!(run(&client, &format!("{CREATE} SELECT f(n) FROM t")).await, "0A000", "{body}");
    }
    execute(&client, &[&format!("{CREATE} SELECT f(n) FROM t WHERE n > 2"), "INSERT INTO t VALUES (3, 3)"]).await;
    assert_eq!([run(&client, REFRESH).await, run(&client, "SELECT f(1)").await], ["0A000", "2"]);
    wait_for(&client, STATE, "stalled").await;
}

#[tokio::test(start_paused = true)]
async fn a_view_follows_all_that_a_body_in_a_string_may_use() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let objects = "CREATE TYPE mood AS ENUM ('a'); CREATE VIEW constant AS SELECT 1 AS c;
        CREATE FUNCTION hidden() RETURNS int IMMUTABLE RETURN 1;
        CREATE TYPE box1 AS (a int); CREATE FUNCTION unbox(box1) RETURNS int IMMUTABLE RETURN 1;
        CREATE CAST (box1 AS int) WITH FUNCTION unbox; CREATE TABLE price (amount numeric(5, 1));
        CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int, initcond = 0)";
    execute(&client, &[objects]).await;
    for (statement, change) in [
        ("n := cardinality(enum_range(NULL::mood))", "ALTER TYPE mood ADD VALUE 'b'"),
        (
            "DECLARE a price.amount%TYPE := 1; BEGIN n := scale(a); END",
            "ALTER TABLE price ALTER amount TYPE numeric(5, 2)",
        ),
        ("n := c FROM constant", "CREATE OR REPLACE VIEW constant AS SELECT 2 AS c"),
        ("n := ROW(n)::box1::int", "CREATE OR REPLACE FUNCTION unbox(box1) RETURNS int IMMUTABLE RETURN 2"),
        (
            "SELECT total(1) INTO n",
            "CREATE OR REPLACE AGGREGATE total(int) (sfunc = int4pl, stype = int, initcond = 1)",
        ),
        (
            "EXECUTE 'SELECT hid' || 'den()' INTO n",
            "CREATE OR REPLACE FUNCTION hidden() RETURNS int IMMUTABLE RETURN 2",
        ),
    ] {
        let function = format!(
            "DROP MATERIALIZED VIEW v; CREATE OR REPLACE FUNCTION f(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql
            AS $$ BEGIN {statement}; RETURN n; END $$"
        );
        execute(&client, &[&function, &format!("{CREATE} SELECT f(n) FROM t WHERE id = 1"), change, REFRESH]).await;
        assert_eq!(run(&client, "TABLE v").await, "2", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_keeps_the_array_nulls_of_its_creator() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let function = "DROP MATERIALIZED VIEW v; UPDATE t SET s = '{null}';
        CREATE FUNCTION head(text) RETURNS text IMMUTABLE RETURN ($1::text[])[1]";
    execute(&client, &[function, "SET array_nulls = off", &format!("{CREATE} SELECT count(head(s)) FROM t")]).await;
    assert_eq!(run(&client, "TABLE v").await, "2");
    execute(&client, &["SET array_nulls = on", "UPDATE t SET s = '{NULL}'", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "2");
}

#[tokio::test(start_paused = true)]
async fn a_view_follows_the_labels_that_it_prints() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    execute(&client, &["CREATE TYPE mood AS ENUM ('sad'); ALTER TABLE t ADD mood mood DEFAULT 'sad'"]).await;
    for printed in ["mood::text", "concat(ARRAY[mood])", "to_jsonb(t)::text", "(SELECT json_agg(mood) FROM t)::text"] {
        let create = format!("{CREATE} SELECT {printed} AS label FROM t");
        let rename = "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'";
        execute(&client, &["DROP MATERIALIZED VIEW v", &create, rename, REFRESH]).await;
        assert_eq!(run(&client, "SELECT count(*) FROM v WHERE label LIKE '%blue%'").await, "2", "{printed}");
        execute(&client, &["ALTER TYPE mood RENAME VALUE 'blue' TO 'sad'"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_text_that_reads_the_clock_stalls_the_view() {
    let (_cluster, client) = start(1, "SELECT s::date FROM t WHERE id > 2").await;
    execute(&client, &["INSERT INTO t VALUES (3, 3, 'today')"]).await;
    assert_eq!(run(&client, REFRESH).await, "0A000");
    execute(&client, &["UPDATE t SET s = '1/2/2025'", "SET datestyle = 'ISO, DMY'", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "2025-01-02");
}

/// The index changes the order in which the queries of a round find the rows.
#[tokio::test(start_paused = true)]
async fn ties_are_broken_alike_by_every_plan() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let fill = "DROP MATERIALIZED VIEW v; DROP INDEX IF EXISTS back; DELETE FROM t;
        INSERT INTO t SELECT i, i % 2, chr(97 + i * 5 % 7) FROM generate_series(1, 8) i";
    for query in [
        "SELECT array_agg(s) AS letters, json_agg(id)::text FROM t GROUP BY n",
        "SELECT DISTINCT ON (n) s FROM t",
        "SELECT s FROM t ORDER BY n LIMIT 2",
        "SELECT s, row_number() OVER (PARTITION BY n) FROM t",
        "SELECT ARRAY(SELECT s FROM t WHERE n = o.n) FROM t o",
        "SELECT s, total FROM t JOIN (SELECT n, sum(1 / id::float8) AS total FROM t GROUP BY n) g USING (n)",
    ] {
        execute(&client, &[fill, &format!("{CREATE} {query}"), "CREATE INDEX back ON t (n, id DESC)"]).await;
        let computed = run(&client, COMPUTED).await;
        for change in ["DELETE FROM t WHERE id = 2", "UPDATE t SET n = 1 - n WHERE id > 5"] {
            execute(&client, &[change, REFRESH, "CHECK TABLE v"]).await;
        }
        assert_eq!(run(&client, COMPUTED).await, computed, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_computed_only_for_the_rows_that_a_join_keeps() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let kinds = "DROP MATERIALIZED VIEW v; CREATE TABLE numeric_kind AS SELECT generate_series(3, 500) AS n; ANALYZE";
    let create = format!("{CREATE} SELECT s::int, array_agg(id) FROM t JOIN numeric_kind USING (n) GROUP BY 1");
    execute(&client, &[kinds, &create, REFRESH]).await;
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["INSERT INTO t VALUES (3, 3, '7')", REFRESH]).await;
    assert_eq!([run(&client, "TABLE v").await, run(&client, COMPUTED).await], ["7 {3}", computed.as_str()]);
}

#[tokio::test(start_paused = true)]
async fn an_aggregate_follows_the_order_of_its_subquery() {
    let (_cluster, client) = start(1, "SELECT string_agg(s, '') FROM (SELECT s FROM t ORDER BY n DESC) sorted").await;
    execute(&client, &["INSERT INTO t VALUES (3, 0, 'c')", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "bac");
}

#[tokio::test(start_paused = true)]
async fn built_groups_lose_their_extremes_like_others() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let fill = "DROP MATERIALIZED VIEW v; DELETE FROM t;
        INSERT INTO t SELECT i, nullif(i % 3, 0) FROM generate_series(1, 9) i";
    let create = format!("{CREATE} SELECT n, min(id), max(id), sum(round(id, id % 2)) FROM t GROUP BY n");
    for fast_paths in ["on", "off"] {
        execute(&client, &[&format!("SET cairn.fast_paths = {fast_paths}"), fill, &create]).await;
        let computed = run(&client, COMPUTED).await;
        for change in
            ["UPDATE t SET id = 10 WHERE id = 7", "DELETE FROM t WHERE id IN (1, 9)", "DELETE FROM t WHERE id < 6"]
        {
            execute(&client, &[change, REFRESH, "CHECK TABLE v"]).await;
        }
        assert_eq!(run(&client, "TABLE v ORDER BY n").await, "1 10 10 10 2 8 8 8 NULL 6 6 6");
        assert_eq!(run(&client, COMPUTED).await, computed);
    }
}

#[tokio::test(start_paused = true)]
async fn the_job_does_not_make_a_writer_fail() {
    let (cluster, client) = start(3, "SELECT count(*) FROM t").await;
    // The first automatic ANALYZE would push the writers, as any query does.
    execute(&client, &["CREATE TABLE rate AS SELECT 1 AS r", "ANALYZE"]).await;
    wait_for(&client, STATE, "running").await;
    for (node, before, after) in [(0, 0, 1), (1, 3, 0), (2, 0, 30)] {
        let writer = connect(cluster.node(node)).await;
        execute(&writer, &["BEGIN", "TABLE rate"]).await;
        execute(&client, &["UPDATE rate SET r = r + 1"]).await;
        tokio::time::sleep(Duration::from_secs(before)).await;
        execute(&writer, &[&format!("INSERT INTO t VALUES (3 + {node})")]).await;
        tokio::time::sleep(Duration::from_secs(after)).await;
        execute(&writer, &["COMMIT"]).await;
    }
    wait_for(&client, "TABLE v", "5").await;
    let reader = connect(cluster.node(1)).await;
    execute(&reader, &["BEGIN", "TABLE rate"]).await;
    execute(&client, &["DELETE FROM t"]).await;
    wait_for(&client, "TABLE v", "0").await;
}
