//! The disk space of dropped tables and indexes is reclaimed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog_store::rows;
use env::{Env, Knobs, Os};
use keyspace::{IndexId, Key, Span, TableId, table_span};
use node::{Cluster, ClusterOptions, Disk, Listeners, ListenersConfig, NodeConfig};
use rpc::range::{AdminReply, AdminRequest, RangeBody, RangeReply};
use txn::{ScanSpec, TxnClient, TxnOptions};

const TIMEOUT: Duration = Duration::from_secs(60);

fn quick() -> Knobs {
    Knobs { gc_ttl: Duration::from_secs(1), ..crate::cluster::quick() }
}

async fn limited<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("{what} takes too long"))
}

fn key(table: u64, row: usize) -> Key {
    Key::from([&table_span(TableId(table)).start[..], &[1, 1], format!("{row:05}").as_bytes()].concat())
}

async fn write(client: &TxnClient, rows: Vec<(Key, Bytes)>) {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    for (key, value) in rows {
        txn.writes().put(key, Some(value), false).unwrap();
    }
    txn.commit().await.unwrap();
}

async fn fill(client: &TxnClient, table: u64, rows: usize) {
    for begin in (0..rows).step_by(500) {
        let value = Bytes::from_static(&[7; 100]);
        write(client, (begin..rows.min(begin + 500)).map(|row| (key(table, row), value.clone())).collect()).await;
    }
}

/// Rows that a reader sees in a span, and all versions in the ranges that it touches.
async fn rows_and_versions(client: &TxnClient, span: Span) -> (usize, u64) {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    let spec = ScanSpec::new(txn.snapshot().with_own_writes(), span.clone());
    let rows = txn.reads().scan_to_end(spec).await.unwrap().len();
    let (mut from, mut versions) = (span.start, 0);
    while from < span.end {
        let RangeReply::Admin(AdminReply::Measured { versions: more, .. }) =
            client.ask(&from, RangeBody::Admin(AdminRequest::Measure)).await.unwrap()
        else {
            panic!("a range is measured")
        };
        let RangeReply::Admin(AdminReply::Descriptors(ranges)) =
            client.ask(&from, RangeBody::Admin(AdminRequest::Describe)).await.unwrap()
        else {
            panic!("a range is described")
        };
        (from, versions) = (ranges[0].spans.end().clone(), versions + more);
    }
    (rows, versions)
}

async fn until_forgotten(client: &TxnClient, notes: impl Fn() -> Span) {
    while rows_and_versions(client, notes()).await.0 > 0 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_spans_are_cleared_during_splits_and_node_failures() {
    let options = ClusterOptions { nodes: 3, disk: Disk::Memory, knobs: quick() };
    let mut cluster = limited("starting", Cluster::start(options)).await.unwrap();
    let client = cluster.node(0).txn().clone();
    const ROWS: usize = 6_000;
    // 2000 was dropped; the commit that 2001 was written for failed, that of 2002 did not.
    for table in [2000, 2001, 2002] {
        fill(&client, table, ROWS).await;
    }
    let ahead = [2001, 2002].map(|table| rows::ahead_rows(TableId(table), None));
    write(&client, ahead.iter().map(|rows| rows.note.clone()).collect()).await;
    write(&client, vec![(ahead[1].claim.clone(), Bytes::new())]).await;
    write(&client, vec![(rows::dropped_key(TableId(2000), None), rows::dropped_value())]).await;

    limited("beginning", async {
        while rows_and_versions(&client, table_span(TableId(2000))).await.0 == ROWS {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    client.split_at(key(2000, 4_500)).await.unwrap();
    let leader = (0..3).find(|index| cluster.node(*index).placement().cluster_state().is_some()).unwrap_or_default();
    limited("stopping", cluster.stop(leader)).await;
    let client = cluster.running().next().unwrap().txn().clone();
    client.split_at(key(2001, 3_000)).await.unwrap();

    limited("clearing", async {
        until_forgotten(&client, rows::ahead_span).await;
        until_forgotten(&client, rows::dropped_span).await;
    })
    .await;
    for (table, left) in [(2000, 0), (2001, 0), (2002, ROWS)] {
        assert_eq!(rows_and_versions(&client, table_span(TableId(table))).await.0, left, "{table}");
    }
    let all = Span::new(keyspace::system_span().end, Key::MAX);
    assert_eq!(rows_and_versions(&client, all).await, (ROWS, ROWS as u64), "nothing is left, seen or not");
    let claims = Span::point(ahead[1].claim.clone());
    assert_eq!(rows_and_versions(&client, claims).await.0, 0);
    limited("stopping", cluster.shut_down()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adjacent_tables_are_cleared_together_and_those_between_them_stay() {
    let options = ClusterOptions { nodes: 1, disk: Disk::Memory, knobs: quick() };
    let cluster = limited("starting", Cluster::start(options)).await.unwrap();
    let client = cluster.node(0).txn().clone();
    // 3100 is not dropped, and 3200 loses only an index that has no rows.
    let (tables, kept) = (3000..3600_u64, [3100, 3200]);
    write(&client, tables.clone().map(|table| (key(table, 0), Bytes::from_static(b"row"))).collect()).await;
    let log_entries = || {
        let statuses = cluster.node(0).store().statuses().into_iter();
        statuses.filter(|it| it.descriptor.id != keyspace::SYSTEM_RANGE).map(|it| it.applied).sum::<u64>()
    };
    let before = log_entries();
    let note = |table: u64| {
        (rows::dropped_key(TableId(table), (table == kept[1]).then_some(IndexId(2))), rows::dropped_value())
    };
    write(&client, tables.filter(|table| *table != kept[0]).map(note).collect()).await;

    limited("clearing", until_forgotten(&client, rows::dropped_span)).await;
    let entries = log_entries() - before;
    assert!(entries < 200, "{entries}");
    for table in kept {
        assert_eq!(rows_and_versions(&client, table_span(TableId(table))).await, (1, 2), "{table}");
    }
    limited("stopping", cluster.shut_down()).await;
}

#[test]
fn files_shrink_and_ranges_merge_after_drop_table() {
    crate::on_disk::run(async |folder| {
        let any = || "127.0.0.1:0".to_owned();
        let config = ListenersConfig { rpc: any(), sql: any(), http: any(), ..ListenersConfig::default() };
        let listeners = Listeners::bind(&config).await.unwrap();
        let address = listeners.addresses().sql.clone();
        // Clearing a range is one request, which takes longer than the quick timeout on a busy machine.
        let rpc_timeout = Knobs::default().rpc_timeout;
        let knobs = Knobs { flush_bytes: 8 << 20, merge_after: Duration::from_secs(1), rpc_timeout, ..quick() };
        let env = Env::new(Arc::new(Os::new()), knobs);
        let process = listeners.start(folder, NodeConfig::default(), env).await.unwrap();
        assert!(limited("starting", process.node().until_ready()).await);

        let (host, port) = address.split_once(':').unwrap();
        let url = format!("host={host} port={port} user=root dbname=cairn");
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        let used = || files(folder).values().sum::<u64>();
        client.batch_execute("CREATE TABLE kept (id int PRIMARY KEY); INSERT INTO kept VALUES (1)").await.unwrap();
        client.batch_execute("CREATE TABLE t (n int PRIMARY KEY, text text)").await.unwrap();
        let fill = "INSERT INTO t SELECT n, md5(n::text) || md5(n || 'a') || md5(n || 'b') || md5(n || 'c') AS text
                    FROM generate_series(1, 200000) AS n";
        client.batch_execute(fill).await.unwrap();
        // The scan waits until the rows are versions, most of them in files.
        client.batch_execute("SELECT count(*) FROM t").await.unwrap();
        client.batch_execute("ALTER TABLE t SPLIT AT VALUES (50000), (100000)").await.unwrap();
        // The nodes report their ranges with the next heartbeat.
        limited("splitting", until_ranges(&client, |ranges| ranges == 4)).await;
        let full = used();
        assert!(full > 20 << 20, "{full}");
        client.batch_execute("DROP TABLE t").await.unwrap();
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while used() > 12 << 20 {
            assert!(tokio::time::Instant::now() < deadline, "these files remain: {:#?}", files(folder));
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        limited("merging what was cut apart by hand", until_ranges(&client, |ranges| ranges == 2)).await;
        // A table with placement rules is split off at both of its ends.
        client.batch_execute("CREATE TABLE ruled (id int PRIMARY KEY) WITH (constraints = 'region=eu')").await.unwrap();
        client.batch_execute("CREATE TABLE behind (id int PRIMARY KEY); INSERT INTO behind VALUES (1)").await.unwrap();
        limited("cutting a table off", until_ranges(&client, |ranges| ranges == 4)).await;
        client.batch_execute("DROP TABLE ruled").await.unwrap();
        limited("merging its ranges, and the one behind", until_ranges(&client, |ranges| ranges == 2)).await;
        assert_eq!(client.query("SELECT id FROM kept", &[]).await.unwrap().len(), 1);
        limited("stopping", process.stop()).await;
    });
}

async fn until_ranges(client: &tokio_postgres::Client, are_enough: impl Fn(i64) -> bool) {
    while !are_enough(client.query_one("SELECT count(*) FROM cairn.ranges", &[]).await.unwrap().get(0)) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The sizes of the files, without the log segment that is being written. That is never purged, and how full it is depends on
/// timing.
fn files(folder: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(meta) if meta.is_dir() => found.append(&mut files(&entry.path())),
            Ok(meta) => found.extend([(entry.path(), meta.len())]),
            Err(_) => {}
        }
    }
    let is_segment = |path: &&PathBuf| folder.ends_with("data/log") && path.extension().is_some_and(|it| it == "log");
    if let Some(open) = found.keys().rfind(is_segment).cloned() {
        found.remove(&open);
    }
    found
}
