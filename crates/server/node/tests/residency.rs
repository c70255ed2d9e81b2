//! The keys and values of a table with constraints reach no disk outside them.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use external::ExternalDir;
use node::{Cluster, ClusterOptions, Disk};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::host::TestHost;
use crate::sql_client::{check, connect, connect_to, execute, run};

const SECRET: &str = "not-for-us";
const IN_EU: &str = "WITH (replicas = 1, constraints = 'region=eu')";

/// The founder is in `us`, and has the system range and the client. The other nodes are in `eu`.
async fn start(eu_nodes: usize, knobs: Knobs) -> (Cluster, Client) {
    let options = ClusterOptions { nodes: 1, disk: Disk::Memory, knobs };
    let mut cluster = Cluster::without_nodes(Arc::new(TestHost::new(1)), options);
    cluster.set_external_dir(ExternalDir::in_memory());
    for region in ["us"].into_iter().chain(["eu"].repeat(eu_nodes)) {
        cluster.set_locality(format!("region={region}").parse().unwrap());
        cluster.grow().await.unwrap();
    }
    let client = connect(cluster.node(0)).await;
    (cluster, client)
}

/// Runs statements in which `@` is the secret and `IN_EU` the rules, and searches the disk in `us` after each.
async fn execute_in_secret(cluster: &Cluster, client: &Client, statements: &[&str]) {
    for statement in statements {
        execute(client, &[&statement.replace('@', SECRET).replace("IN_EU", IN_EU)]).await;
        for pause in [Duration::ZERO, Duration::from_secs(1)] {
            sleep(pause).await;
            assert!(!cluster.disk_contains(0, SECRET.as_bytes()), "{statement}");
        }
    }
    assert!((1..cluster.len()).any(|node| cluster.disk_contains(node, SECRET.as_bytes())));
}

#[tokio::test(start_paused = true)]
async fn new_storage_is_placed_before_its_first_row() {
    fill_new_storage("SET cairn.fast_paths = on").await;
}

#[tokio::test(start_paused = true)]
async fn new_storage_is_placed_before_rows_are_written_ahead() {
    fill_new_storage("SET cairn.fast_paths = eager").await;
}

async fn fill_new_storage(setting: &str) {
    let (cluster, client) = start(1, Knobs::default()).await;
    execute(&client, &[setting]).await;
    let statements = [
        "CREATE TABLE t (id int PRIMARY KEY, secret text) IN_EU; INSERT INTO t VALUES (1, '@')",
        "CREATE TABLE copy IN_EU AS TABLE t",
        "CREATE MATERIALIZED VIEW v IN_EU AS TABLE t",
        "REFRESH MATERIALIZED VIEW v",
        "DROP MATERIALIZED VIEW v",
        "CREATE INDEX ON t (secret)",
        "INSERT INTO copy VALUES (2, '@'); TRUNCATE copy; INSERT INTO copy VALUES (3, '@')",
        "ALTER TABLE t ALTER id TYPE bigint",
        "ALTER TABLE CONCURRENTLY t ALTER id TYPE numeric",
        "CREATE TABLE brief IN_EU AS TABLE t; DROP TABLE brief",
        "CREATE TABLE later (secret text); INSERT INTO later VALUES ('@'); ALTER TABLE later SET (replicas = 1, constraints = 'region=eu')",
        "CREATE TABLE whole (secret text) PARTITION BY LIST (secret);
         CREATE TABLE part PARTITION OF whole DEFAULT IN_EU;
         INSERT INTO whole VALUES ('@')",
        "CREATE TABLE empty (secret text PRIMARY KEY)",
        "ALTER TABLE empty SET (replicas = 1, constraints = 'region=eu')",
        // The keys are locked while the leader moves.
        "BEGIN; INSERT INTO empty VALUES ('@ 1'), ('@ 2'); SELECT pg_sleep(10); COMMIT",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
    check(&client, &[("SELECT id FROM t UNION ALL SELECT id FROM copy", "1 3")]).await;
}

#[tokio::test(start_paused = true)]
async fn three_replicas_are_placed_at_once_and_stay_after_a_drop() {
    let (cluster, client) = start(3, Knobs::default()).await;
    execute(&client, &["ALTER SYSTEM SET cairn.primary_region = 'eu'"]).await;
    sleep(Duration::from_secs(20)).await;
    let statements = [
        "CREATE TABLE t WITH (constraints = 'region=eu') AS SELECT '@'::text AS secret",
        "CREATE TABLE u (secret text) WITH (constraints = 'region=eu')",
        "INSERT INTO u VALUES ('@')",
        "TRUNCATE u; DROP TABLE t",
        // The node in us keeps a replica of every range without rules.
        "SELECT pg_sleep(20)",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
}

#[tokio::test(start_paused = true)]
async fn restores_copies_and_branches_keep_the_constraints() {
    let (cluster, client) = start(1, Knobs::default()).await;
    execute(&client, &["CREATE DATABASE shop"]).await;
    let shop = connect_to(cluster.node(0), "shop").await;
    let statements = [
        "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1)",
        "CREATE TABLE t (secret text PRIMARY KEY) IN_EU; INSERT INTO t VALUES ('@')",
        "BACKUP TO 'file:b'",
        "RESTORE TABLE t AS restored FROM 'file:b'",
        "RESTORE DATABASE shop AS again FROM 'file:b'",
        "CREATE DATABASE copy TEMPLATE shop STRATEGY wal_log",
        "CREATE DATABASE branch TEMPLATE shop",
    ];
    execute_in_secret(&cluster, &shop, &statements).await;
    let branch = connect_to(cluster.node(0), "branch").await;
    execute_in_secret(&cluster, &branch, &["INSERT INTO t VALUES ('@ 2')", "CALL cairn.detach_branch('branch')"]).await;
    for (database, rows) in [("again", "1"), ("copy", "1"), ("branch", "2")] {
        check(&connect_to(cluster.node(0), database).await, &[("SELECT count(*) FROM t", rows)]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn records_intents_and_statistics_have_no_constrained_key() {
    let (cluster, client) = start(1, Knobs::default()).await;
    let statements = [
        "ALTER SYSTEM SET max_prepared_transactions = 2",
        "CREATE TABLE before (id int PRIMARY KEY);
         CREATE TABLE t (secret text PRIMARY KEY, n int) IN_EU;
         CREATE TABLE after (id int PRIMARY KEY);
         CREATE TABLE american (id int PRIMARY KEY) WITH (replicas = 1, constraints = 'region=us')",
        "INSERT INTO before VALUES (1); INSERT INTO t VALUES ('@ 1')",
        "INSERT INTO after VALUES (1); INSERT INTO t VALUES ('@ 2')",
        "INSERT INTO american VALUES (1); INSERT INTO t VALUES ('@ 3')",
        "BEGIN; INSERT INTO t VALUES ('@ 4'); PREPARE TRANSACTION 'writer'",
        "COMMIT PREPARED 'writer'",
        "BEGIN; SELECT FROM t WHERE secret = '@ 1'; INSERT INTO after VALUES (2); PREPARE TRANSACTION 'reader'",
        "COMMIT PREPARED 'reader'",
        "CREATE STATISTICS ON secret, n FROM t",
        "ANALYZE t",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
    let elsewhere = connect(cluster.node(1)).await;
    let counts = "SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM after), (SELECT count(*) FROM american)";
    let distinct = "SELECT n_distinct FROM pg_stats WHERE tablename = 't' AND attname = 'secret'";
    check(&elsewhere, &[(counts, "4 2 1"), (distinct, "-1")]).await;
}

#[tokio::test(start_paused = true)]
async fn ranges_are_split_between_shards_and_never_at_a_value() {
    let knobs = Knobs::default();
    knobs.range_bytes_max.set(20_000);
    let (cluster, client) = start(1, knobs).await;
    let statements = [
        "CREATE TABLE t (secret text PRIMARY KEY) IN_EU",
        "INSERT INTO t SELECT '@' || n FROM generate_series(1, 1500) n",
        "CREATE TABLE sharded (secret text PRIMARY KEY WITH (hash_shards = 16)) IN_EU; INSERT INTO sharded TABLE t",
        "CREATE TABLE keyless IN_EU AS TABLE t",
        "SELECT pg_sleep(15)",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
    let ranges = |table| format!("SELECT count(*) > 1 FROM cairn.ranges WHERE table_name = '{table}'");
    check(&client, &[(&ranges("t"), "f"), (&ranges("sharded"), "t"), (&ranges("keyless"), "t")]).await;
    let range = run(&client, "SELECT range_id FROM cairn.ranges WHERE table_name = 't'").await;
    let split = format!("CALL cairn.split_range({range})");
    check(&client, &[("ALTER TABLE t SPLIT AT VALUES ('a')", "0A000"), (&split, "0A000")]).await;
}

#[tokio::test(start_paused = true)]
async fn what_would_leave_the_constraints_is_refused() {
    let (cluster, client) = start(1, Knobs::default()).await;
    let statements = [
        "CREATE TABLE nowhere (secret text) WITH (constraints = 'region=mars')",
        "CREATE TABLE too_few (secret text) WITH (constraints = 'region=eu')",
        "CREATE TABLE plain (secret text)",
        "CREATE TABLE t (secret text PRIMARY KEY) IN_EU; INSERT INTO t VALUES ('@')",
        "CREATE PUBLICATION p FOR TABLE t",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
    let refused = [
        ("INSERT INTO nowhere TABLE t", "55000"),
        ("INSERT INTO too_few TABLE t", "55000"),
        ("CREATE TABLE copy WITH (constraints = 'region=mars') AS TABLE t", "55000"),
        ("ALTER TABLE plain SET (replicas = 1, constraints = 'region=eu'); INSERT INTO plain TABLE t", "0A000"),
        ("UPDATE t SET secret = secret || '!'", "0A000"),
        ("DROP PUBLICATION p", "0 rows"),
        ("ALTER TABLE CONCURRENTLY t ALTER secret TYPE int USING secret::int", "22P02"),
    ];
    check(&client, &refused).await;
    let repaired = ["ALTER TABLE too_few SET (replicas = 1)", "INSERT INTO too_few TABLE t"];
    execute_in_secret(&cluster, &client, &repaired).await;
}

#[tokio::test(start_paused = true)]
async fn large_new_storage_is_written_ahead_within_its_constraints() {
    let knobs = Knobs::default();
    knobs.range_bytes_max.set(200_000);
    let (cluster, client) = start(1, knobs).await;
    execute(&client, &["ALTER SYSTEM SET max_prepared_transactions = 1", "CREATE DATABASE shop"]).await;
    let shop = connect_to(cluster.node(0), "shop").await;
    let statements = [
        "CREATE TABLE t (secret text PRIMARY KEY, s text) IN_EU; CREATE TABLE other (n int);
         INSERT INTO t SELECT '@' || n, repeat(md5(n::text), 30) FROM generate_series(1, 700) n;
         INSERT INTO other VALUES (1)",
        "CREATE TABLE copy IN_EU AS TABLE t",
        "BEGIN; TRUNCATE copy; INSERT INTO copy TABLE t; PREPARE TRANSACTION 'load'",
        "COMMIT PREPARED 'load'",
        "ALTER TABLE t ADD r float DEFAULT random()",
        "CREATE DATABASE twin TEMPLATE shop STRATEGY wal_log",
    ];
    execute_in_secret(&cluster, &shop, &statements).await;
    let twin = connect_to(cluster.node(0), "twin").await;
    check(&twin, &[("SELECT count(r) FROM t JOIN copy USING (secret, s)", "700")]).await;
}

#[tokio::test(start_paused = true)]
async fn an_incremental_view_with_groups_needs_the_constraints_of_its_tables() {
    let (cluster, client) = start(1, Knobs::default()).await;
    let statements = [
        "CREATE TABLE t (secret text) IN_EU; INSERT INTO t VALUES ('@')",
        "CREATE MATERIALIZED VIEW inside WITH (refresh = 'incremental', replicas = 1, constraints = 'region=eu')
         AS SELECT count(DISTINCT secret) FROM t",
        "CREATE MATERIALIZED VIEW lengths WITH (refresh = 'incremental') AS SELECT length(secret) FROM t",
        "CREATE MATERIALIZED VIEW ordinary AS SELECT count(DISTINCT secret) FROM t",
        "CREATE TABLE whole (secret text) PARTITION BY LIST (secret);
         CREATE TABLE part PARTITION OF whole FOR VALUES IN ('a');
         CREATE VIEW indirect AS TABLE whole",
        "CREATE MATERIALIZED VIEW outside WITH (refresh = 'incremental') AS SELECT count(DISTINCT secret) FROM indirect",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
    let refused = [
        "CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS SELECT count(DISTINCT secret) FROM t",
        "ALTER MATERIALIZED VIEW ordinary SET (refresh = 'incremental')",
        "ALTER MATERIALIZED VIEW inside RESET (constraints)",
        "ALTER TABLE part SET (replicas = 1, constraints = 'region=eu')",
        "ALTER TABLE whole ATTACH PARTITION t DEFAULT",
        "CREATE OR REPLACE VIEW indirect AS TABLE t",
    ];
    check(&client, &refused.map(|statement| (statement, "55000"))).await;
    let repaired = [
        "ALTER MATERIALIZED VIEW outside SET (replicas = 1, constraints = 'region=eu')",
        "ALTER TABLE whole ATTACH PARTITION t DEFAULT",
        "REFRESH MATERIALIZED VIEW outside",
    ];
    execute_in_secret(&cluster, &client, &repaired).await;
    check(&client, &[("TABLE inside UNION ALL TABLE outside", "1 1")]).await;
}

#[tokio::test(start_paused = true)]
async fn statistics_lose_their_values_when_the_table_gets_constraints() {
    let (cluster, client) = start(1, Knobs::default()).await;
    let elsewhere = connect(cluster.node(1)).await;
    let alter = "ALTER TABLE t SET (replicas = 1, constraints = 'region=eu')";
    let statistics = "SELECT n_distinct, most_common_vals IS NULL FROM pg_stats WHERE tablename = 't'";
    for script in [
        ["BEGIN", "ANALYZE t", "COMMIT", alter],
        ["BEGIN", "ANALYZE t", alter, "COMMIT"],
        ["ANALYZE t", "BEGIN ISOLATION LEVEL REPEATABLE READ; ALTER TABLE t ALTER n TYPE bigint", alter, "COMMIT"],
    ] {
        execute(&client, &["CREATE TABLE t AS SELECT n % 3 AS v, n FROM generate_series(1, 60) n"]).await;
        let query = format!("{statistics} AND attname = 'v'");
        for statement in script {
            // The other node keeps a copy of what it has seen.
            run(&elsewhere, &query).await;
            execute(&client, &[statement]).await;
        }
        check(&elsewhere, &[(&query, "3 t")]).await;
        execute(&client, &["DROP TABLE t"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_errors_of_jobs_have_no_constrained_value() {
    let (cluster, client) = start(1, Knobs::default()).await;
    let statements = [
        "CREATE TABLE t (secret text PRIMARY KEY, seen timestamptz DEFAULT '2000-01-01') IN_EU;
         CREATE TABLE child (secret text REFERENCES t) IN_EU",
        "CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS SELECT secret::int FROM t",
        "INSERT INTO t VALUES ('@'); INSERT INTO child VALUES ('@')",
        "ALTER TABLE t SET (ttl_column = 'seen', ttl = '1 day')",
        "CREATE CHANGEFEED INTO 'file:waits' AS SELECT secret::int AS n FROM t",
        "CREATE CHANGEFEED INTO 'file:skips' WITH (on_error = 'skip') AS SELECT secret::int AS n FROM t",
        "SELECT pg_sleep(20)",
    ];
    execute_in_secret(&cluster, &client, &statements).await;
    let failing = [
        ("ALTER TABLE CONCURRENTLY t ADD CHECK (secret::int > 0)", "22P02"),
        ("SELECT count(*) FROM cairn.jobs WHERE concat(error, result) ~ 'details are withheld'", "5"),
    ];
    check(&client, &failing).await;
    assert!(!cluster.disk_contains(0, SECRET.as_bytes()));
}
