//! A change of the catalog binds the next statement on every node, and statements ask for none (protocol.md, rule 62).

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use rpc::cluster::ClusterRequest;
use rpc::{Fate, Request};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{connect, connect_as, execute, requests, run, start_cluster};

const SCHEMA: &str = "
    CREATE TABLE t (n int); INSERT INTO t VALUES (1); CREATE VIEW v AS TABLE t; CREATE SEQUENCE s;
    CREATE FUNCTION f() RETURNS int RETURN 1;
    CREATE ROLE readers; CREATE ROLE ann LOGIN IN ROLE readers; GRANT ALL ON t, v, s TO readers";

const REVOKE: &str = "REVOKE SELECT ON t FROM readers";
const POINT_READ: &str = "SELECT n FROM p WHERE id = 1";
const DONE: &str = "0 rows";
const DENIED: &str = "42501";

/// Returns a superuser on the second node. The first node is the oracle.
async fn set_up(cluster: &Cluster) -> Client {
    let root = connect(cluster.node(1)).await;
    execute(&root, &[SCHEMA, "CALL cairn.move_leader(1, 1)"]).await;
    sleep(Duration::from_secs(3)).await;
    root
}

async fn start() -> (Cluster, Client) {
    let cluster = start_cluster(3, Knobs::default()).await;
    let root = set_up(&cluster).await;
    (cluster, root)
}

/// An ordinary role on the third node, in a block that has checked its privileges once.
async fn in_block(cluster: &Cluster, begin: &str) -> Client {
    let ann = connect_as(cluster.node(2), "ann", "cairn").await;
    execute(&ann, &[begin, "SELECT 1 FROM t", "SELECT 2 FROM t"]).await;
    ann
}

async fn timestamps(cluster: &Cluster, client: &Client, statements: &[&str]) -> u64 {
    // Lets the tasks that are due finish first.
    sleep(Duration::from_millis(7)).await;
    let count = || cluster.node(2).env().metrics().counted("txn_timestamps");
    let before = count();
    execute(client, statements).await;
    count() - before
}

/// The third node hears no announcements. Unless it `stays_live`, its heartbeats fail too.
fn deafen_third_node(cluster: &Cluster, stays_live: bool) {
    let address = cluster.address(2).to_owned();
    cluster.network().set_message_filter(move |passage| match passage.request.filter(|_| !passage.is_answer) {
        Some(Request::Cluster(request)) if request.is_heartbeat() && passage.from == address && !stays_live => {
            Fate::Refuse
        }
        Some(Request::Cluster(ClusterRequest::Sessions { .. })) if passage.to == address => Fate::Refuse,
        _ => Fate::Deliver,
    });
}

#[tokio::test(start_paused = true)]
async fn later_statements_of_a_block_fetch_no_timestamp() {
    let (cluster, _root) = start().await;
    for (mode, each) in [("on", 0), ("off", 1)] {
        for level in ["ISOLATION LEVEL SERIALIZABLE", "ISOLATION LEVEL REPEATABLE READ", "AS OF SYSTEM TIME '-1s'"] {
            let ann = in_block(&cluster, &format!("BEGIN {level}")).await;
            execute(&ann, &[&format!("SET cairn.fast_paths = {mode}")]).await;
            let statements = ["SELECT 1 FROM t", "SET LOCAL ROLE readers", "SELECT 2 FROM t"];
            assert_eq!(timestamps(&cluster, &ann, &statements).await, 3 * each, "{level}, {mode}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_change_binds_the_next_statement() {
    let (cluster, root) = start().await;
    for (change, query, expected, undo) in [
        (REVOKE, "TABLE t", DENIED, "GRANT SELECT ON t TO readers"),
        ("REVOKE readers FROM ann", "TABLE t", DENIED, "GRANT readers TO ann"),
        ("REVOKE readers FROM ann", "SET ROLE readers", DENIED, "GRANT readers TO ann"),
        ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "TABLE t", DONE, "ALTER TABLE t DISABLE ROW LEVEL SECURITY"),
        (
            "REVOKE USAGE ON SCHEMA public FROM PUBLIC",
            "TABLE public.t",
            DENIED,
            "GRANT USAGE ON SCHEMA public TO PUBLIC",
        ),
        ("REVOKE EXECUTE ON FUNCTION f FROM PUBLIC", "SELECT f()", DENIED, "GRANT EXECUTE ON FUNCTION f TO PUBLIC"),
        ("CREATE OR REPLACE VIEW v AS SELECT 7 AS n", "TABLE v", "7", "SELECT"),
        ("ALTER SEQUENCE s RESTART 50", "SELECT nextval('s')", "50", "SELECT"),
        ("GRANT pg_read_all_data TO ann", "SELECT 3 FROM pg_authid LIMIT 1", "3", "REVOKE pg_read_all_data FROM ann"),
        (
            "BEGIN; REVOKE ALL ON t FROM readers; SAVEPOINT a; DROP VIEW v; ROLLBACK TO a; COMMIT",
            "TABLE t",
            DENIED,
            "SELECT",
        ),
    ] {
        let ann = in_block(&cluster, "BEGIN").await;
        execute(&root, &[change]).await;
        assert_eq!(run(&ann, query).await, expected, "{change}");
        execute(&ann, &["ROLLBACK"]).await;
        execute(&root, &[undo]).await;
        // The announcements end, so that they hide no missing one.
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_prepared_revocation_binds_from_its_commit() {
    let (cluster, root) = start().await;
    execute(&root, &["BEGIN", REVOKE, "PREPARE TRANSACTION 'x'"]).await;
    sleep(Duration::from_secs(1)).await;
    let ann = in_block(&cluster, "BEGIN").await;
    execute(&connect(cluster.node(0)).await, &["COMMIT PREPARED 'x'"]).await;
    assert_eq!(run(&ann, "TABLE t").await, DENIED);
}

#[tokio::test(start_paused = true)]
async fn a_change_waits_for_a_node_and_the_wait_can_be_ended() {
    let (cluster, root) = start().await;
    let ann = in_block(&cluster, "BEGIN").await;
    deafen_third_node(&cluster, true);
    execute(&root, &["SET lock_timeout = '1s'"]).await;
    assert_eq!(run(&root, "CREATE TEMP TABLE scratch (n int)").await, DONE);
    assert_eq!(run(&root, "CREATE SCHEMA other").await, "55P03");
    assert_eq!(run(&root, REVOKE).await, "55P03");
    assert_eq!(run(&ann, "TABLE t").await, "1");
}

/// Only a read of the past outlives the death of its node.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_skipped_as_dead_asks_the_oracle() {
    let (cluster, root) = start().await;
    let (while_dead, after_return) = (
        in_block(&cluster, "BEGIN AS OF SYSTEM TIME '-1s'").await,
        in_block(&cluster, "BEGIN AS OF SYSTEM TIME '-1s'").await,
    );
    deafen_third_node(&cluster, false);
    execute(&root, &["REVOKE SELECT ON v FROM readers"]).await;
    assert_eq!(run(&while_dead, "TABLE v").await, DENIED);
    // A node that is known to be dead delays no further change.
    cluster.network().isolate(&[cluster.address(2)]);
    execute(&root, &["SET lock_timeout = '500ms'", REVOKE]).await;
    sleep(Duration::from_secs(1)).await;
    cluster.network().heal();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(run(&after_return, "TABLE t").await, DENIED);
}

/// The table `p` has a range of its own, which the second node leads. Returns a session on the third node that has read its row.
async fn point_reader(cluster: &Cluster, root: &Client) -> Client {
    let table = "CREATE TABLE p (id int PRIMARY KEY, n int); INSERT INTO p VALUES (1, 10); CREATE SCHEMA first";
    execute(root, &[table, "ALTER TABLE p SPLIT AT VALUES (0)"]).await;
    let range = run(root, "SELECT max(range_id) FROM cairn.ranges").await;
    execute(root, &[&format!("CALL cairn.move_leader({range}, 2)")]).await;
    sleep(Duration::from_secs(3)).await;
    let reader = connect(cluster.node(2)).await;
    execute(&reader, &["SET search_path = first, public", POINT_READ, POINT_READ, POINT_READ]).await;
    reader
}

#[tokio::test(start_paused = true)]
async fn point_reads_do_not_ask_the_oracle() {
    let (cluster, root) = start().await;
    let reader = point_reader(&cluster, &root).await;
    for (node, expected) in [(2, vec!["range"; 3]), (1, Vec::new())] {
        assert_eq!(requests(&cluster, node, execute(&reader, &[POINT_READ; 3])).await.1, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_point_read_follows_every_kind_of_change() {
    let (cluster, root) = start().await;
    let reader = point_reader(&cluster, &root).await;
    for (change, expected) in [
        ("UPDATE p SET n = 11", "11"),
        ("CREATE TABLE first.p (id int PRIMARY KEY, n int); INSERT INTO first.p VALUES (1, 20)", "20"),
        ("ALTER SCHEMA first RENAME TO second", "11"),
        ("TRUNCATE p", DONE),
        ("DROP TABLE p", "42P01"),
    ] {
        execute(&root, &[change]).await;
        // The announcement ends, so that the read takes its fast path.
        sleep(Duration::from_secs(1)).await;
        for _ in 0..3 {
            assert_eq!(run(&reader, POINT_READ).await, expected, "{change}");
        }
    }
}
