//! SQL and the background tasks on ranges whose spans are interleaved.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use external::{ExternalDir, MemoryFiles};
use keyspace::{Key, SYSTEM_RANGE, Span, system_span};
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;
use txn::TxnOptions;

use crate::sql_client::{check, connect, connect_to, execute, run, start_cluster};

const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int);
    CREATE TABLE u (id int PRIMARY KEY, n int);
    INSERT INTO t SELECT id, 0 FROM generate_series(0, 59) id;
    INSERT INTO u SELECT id, 0 FROM generate_series(0, 59) id";

const SPANS: &str = "SELECT spans FROM cairn.ranges ORDER BY range_id";

/// One range gets the rows of `t` from 10 to 19, from 30 to 39 and from 50 on, and those of `u` below 10 and from 20 to 29.
async fn interleave(cluster: &Cluster) -> Client {
    let (client, txns) = (connect(cluster.node(0)).await, cluster.node(0).txn());
    execute(&client, &[TABLES]).await;
    let txn = txns.begin(TxnOptions::default()).await.unwrap();
    let rows = txn.reads().scan_span(Span::new(system_span().end, Key::MAX)).await.unwrap();
    let span = |(start, end): (usize, usize)| Span::new(rows[start].key.clone(), rows[end].key.clone());
    txns.split_off([(10, 20), (30, 40), (50, 70), (80, 90)].into_iter().map(span).collect()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    check(&client, &[(SPANS, "1 5 4")]).await;
    client
}

async fn check_order(client: &Client, table: &str) {
    let mut ids: Vec<String> = (0..60).map(|id: u32| id.to_string()).collect();
    for order in ["ASC", "DESC"] {
        assert_eq!(run(client, &format!("SELECT id FROM {table} ORDER BY id {order}")).await, ids.join(" "));
        ids.reverse();
    }
}

#[tokio::test(start_paused = true)]
async fn statements_see_each_row_once_and_commit_by_range() {
    let cluster = start_cluster(3, Knobs::default()).await;
    let client = interleave(&cluster).await;
    let other = connect(cluster.node(2)).await;
    check_order(&other, "t").await;
    let commits = "SELECT commits, one_range_commits FROM cairn.statements WHERE starts_with(query, 'DELETE')";
    let cases = [
        ("SELECT count(*), count(DISTINCT range_id) FROM cairn.range_spans WHERE table_name = 't'", "6 2"),
        ("UPDATE t SET n = 1", "60 rows"),
        ("SELECT sum(n), count(*) FROM t", "60 60"),
        ("SELECT id FROM t WHERE id > 17 ORDER BY id LIMIT 4 FOR UPDATE SKIP LOCKED", "18 19 20 21"),
        ("DELETE FROM t WHERE id IN (11, 33, 55)", "3 rows"),
        (commits, "1 1"),
        ("DELETE FROM t WHERE id IN (12, 22, 34)", "3 rows"),
        (commits, "2 1"),
    ];
    check(&client, &cases).await;
    check(&other, &[("SELECT count(*) FROM t", "54")]).await;
}

#[tokio::test(start_paused = true)]
async fn backups_and_branches_follow_the_spans() {
    let mut cluster = start_cluster(1, Knobs::default()).await;
    cluster.set_external_dir(ExternalDir::Memory(Arc::new(MemoryFiles::default())));
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let client = interleave(&cluster).await;
    let copies = [
        "BACKUP TO 'file:b'",
        "RESTORE DATABASE cairn AS restored FROM 'file:b'",
        "CREATE DATABASE branch TEMPLATE cairn",
    ];
    execute(&client, &copies).await;
    for database in ["restored", "branch"] {
        check_order(&connect_to(cluster.node(0), database).await, "t").await;
    }
}

#[tokio::test(start_paused = true)]
async fn garbage_and_dropped_tables_are_removed_from_all_spans() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = interleave(&cluster).await;
    execute(&client, &["DROP TABLE t", "UPDATE u SET n = 1", "CALL cairn.collect_garbage()"]).await;
    check_order(&client, "u").await;
    let of_rows = cluster.node(0).store().statuses().into_iter().filter(|it| it.descriptor.id != SYSTEM_RANGE);
    assert_eq!(of_rows.map(|status| status.keys).sum::<u64>(), 60);
}

#[tokio::test(start_paused = true)]
async fn a_table_with_placement_rules_shares_no_range() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = interleave(&cluster).await;
    execute(&client, &["ALTER TABLE u SET (replicas = 1)"]).await;
    sleep(Duration::from_secs(10)).await;
    let of_table =
        |table: &str| format!("SELECT DISTINCT range_id FROM cairn.range_spans WHERE table_name = '{table}'");
    let shared = format!("{} INTERSECT {}", of_table("t"), of_table("u"));
    assert_eq!(run(&client, &shared).await, "0 rows");
    check(&client, &[("SELECT count(*) FROM cairn.ranges", "5")]).await;
    check_order(&client, "u").await;
}
