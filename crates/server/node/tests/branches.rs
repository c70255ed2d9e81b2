//! A branch behaves like a copy of its template, stores only its changes, and keeps only one snapshot of its parent.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use external::{ExternalDir, MemoryFiles};
use keyspace::{FIRST_USER_TABLE, Key, RangeId, Span, table_span};
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::piped_client::single_node;
use crate::sql_client::{connect, connect_to, execute, requests, run, start_cluster};

const CONTENT: &str = "
    CREATE TYPE size AS ENUM ('small', 'large');
    CREATE TABLE item (id serial PRIMARY KEY, code int UNIQUE, n int DEFAULT 0, sizes size[] DEFAULT '{small}');
    CREATE TABLE part (id int PRIMARY KEY, item int REFERENCES item ON DELETE CASCADE);
    CREATE TABLE plain (id int PRIMARY KEY);
    INSERT INTO item (code) SELECT generate_series(1, 300);
    INSERT INTO part SELECT id, id FROM generate_series(1, 20) id;
    INSERT INTO plain VALUES (1), (2), (150);
    UPDATE item SET sizes = array_fill('large'::size, '{2000}') WHERE id = 77;
    SELECT lo_from_bytea(700, 'manual')";

const READS: [&str; 7] = [
    "SELECT count(*), sum(id * n), min(id) FROM item WHERE n >= 0",
    "SELECT md5(string_agg(item::text, '' ORDER BY id)), count(*) FILTER (WHERE sizes = '{small}') FROM item",
    "SELECT id, n FROM item WHERE id < 160 ORDER BY id DESC LIMIT 25",
    "SELECT id, to_json(sizes[1]) FROM item WHERE code IN (1, 7, 8, 77, 301) ORDER BY id",
    "SELECT (SELECT id FROM item WHERE id > part.id * 9 ORDER BY id LIMIT 1) FROM part ORDER BY part.id",
    "SELECT n FROM item WHERE id = 9",
    "SELECT lo_get(700), sum(id) FROM plain",
];

/// Some of them violate a constraint.
const WRITES: [&str; 16] = [
    "INSERT INTO plain VALUES (1)",
    "INSERT INTO plain SELECT generate_series(100, 200)",
    "DELETE FROM plain WHERE id = 2",
    "INSERT INTO plain VALUES (2)",
    "INSERT INTO item VALUES (1000, 250)",
    "INSERT INTO item VALUES (1000, 250) ON CONFLICT (code) DO UPDATE SET n = item.n + 1 RETURNING id, n",
    "INSERT INTO item SELECT max(id) + 1, max(code) + 1 FROM item RETURNING code",
    "INSERT INTO part SELECT max(id) + 1, 299 FROM part",
    "UPDATE item SET n = n + 1 WHERE id = 9",
    "UPDATE item SET n = n + 1, sizes = '{large}' WHERE id % 13 = (SELECT min(id) FROM item)",
    "DELETE FROM item WHERE id % 7 = 0 AND id <> 77",
    "DELETE FROM item WHERE id IN (SELECT id FROM item ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED)",
    "UPDATE item SET n = n + 5 WHERE id = 200; SELECT sum(n) FROM item",
    "DELETE FROM item WHERE id IN (99, 151); INSERT INTO item VALUES (151, 151, 4, '{large}');
        SELECT count(*), sum(id * n) FROM item WHERE sizes <> '{small}' OR id > 90",
    "SELECT lo_put(700, length(lo_get(700)), '!')",
    "CREATE INDEX ON item (n)",
];

const TEN_ROWS: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 10), 1";
const COLLECT: &str = "CALL cairn.collect_garbage()";

async fn assert_same(branch: &Client, copy: &Client, fast_paths: &str, statements: &[&str]) {
    execute(branch, &[&format!("SET cairn.fast_paths = {fast_paths}")]).await;
    for statement in statements {
        let expected = run(copy, statement).await;
        assert!(expected.len() != 5 || !expected.starts_with("42"), "{statement}: {expected}");
        assert_eq!(run(branch, statement).await, expected, "{fast_paths}: {statement}");
    }
}

async fn assert_same_rows(branch: &Client, copy: &Client) {
    for fast_paths in ["on", "off", "eager"] {
        assert_same(branch, copy, fast_paths, &READS).await;
    }
    execute(branch, &["CHECK TABLE"]).await;
}

#[tokio::test(start_paused = true)]
async fn each_branch_of_a_chain_equals_a_copy() {
    let cluster = single_node(Knobs { scan_page_rows: 64, ..Knobs::default() }).await;
    let root = connect(cluster.node(0)).await;
    let copy = "CREATE DATABASE copied TEMPLATE cairn STRATEGY file_copy";
    execute(&root, &[CONTENT, "ALTER TABLE item SPLIT AT VALUES (150)", copy]).await;
    let copy = connect_to(cluster.node(0), "copied").await;
    let mut last = connect(cluster.node(0)).await;
    for (parent, name, fast_paths) in [("cairn", "a", "on"), ("a", "b", "eager"), ("b", "c", "off")] {
        execute(&root, &[&format!("CREATE DATABASE {name} TEMPLATE {parent}")]).await;
        execute(&last, &["UPDATE item SET n = -1", "DELETE FROM item WHERE id % 2 = 1", "TRUNCATE plain"]).await;
        last = connect_to(cluster.node(0), name).await;
        execute(&last, &["ALTER TABLE item SPLIT AT VALUES (100)"]).await;
        assert_same(&last, &copy, fast_paths, &WRITES).await;
        assert_same_rows(&last, &copy).await;
    }
    assert_ne!(run(&last, "SELECT uses FROM cairn.fast_paths WHERE name = 'base scan'").await, "0");
    let listed = "SELECT name, parent, shared_tables FROM cairn.branches ORDER BY name";
    assert_eq!(run(&root, listed).await, "a cairn 2 b a 2 c b 3");
    for step in ["CALL cairn.detach_branch('b')", "DROP DATABASE a WITH (FORCE)", "CALL cairn.detach_branch('c')"] {
        execute(&root, &[step, COLLECT]).await;
        assert_same_rows(&last, &copy).await;
    }
    assert_eq!(run(&root, listed).await, "0 rows");
}

/// The node of three that leads nothing.
const GATEWAY: usize = 2;

async fn three_nodes() -> Cluster {
    let cluster = start_cluster(3, Knobs::default()).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster
}

async fn with_ten_rows() -> (Cluster, Client) {
    let cluster = single_node(Knobs::default()).await;
    let root = connect(cluster.node(0)).await;
    execute(&root, &[TEN_ROWS]).await;
    (cluster, root)
}

#[tokio::test(start_paused = true)]
async fn only_changes_and_one_snapshot_are_stored() {
    let (cluster, root) = with_ten_rows().await;
    let versions = || cluster.node(0).store().status(RangeId(2)).unwrap().keys;
    let update = "UPDATE t SET n = n + 1";
    execute(&root, &[update, "CREATE DATABASE b TEMPLATE cairn", update, update, COLLECT]).await;
    assert_eq!(versions(), 10 + 10);
    let branch = connect_to(cluster.node(0), "b").await;
    execute(&branch, &["DELETE FROM t WHERE id = 1"]).await;
    execute(&root, &["DROP TABLE t", COLLECT]).await;
    assert_eq!((versions(), &*run(&branch, "SELECT sum(n) FROM t").await), (10 + 10 + 1, "18"));
    execute(&root, &["CALL cairn.detach_branch('b')", COLLECT]).await;
    assert_eq!((versions(), &*run(&branch, "SELECT sum(n) FROM t").await), (9, "18"));
    execute(&root, &["CREATE DATABASE c TEMPLATE b", "DROP DATABASE b WITH (FORCE)", "DROP DATABASE c", COLLECT]).await;
    let (client, tables) = (cluster.node(0).txn(), Span::new(table_span(FIRST_USER_TABLE).start, Key::MAX));
    assert_eq!(client.stored_bytes(vec![tables]).await.unwrap(), 0);
    assert!(client.links().await.unwrap().by_storage.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_branch_has_what_was_committed_at_its_time() {
    let (cluster, root) = with_ten_rows().await;
    let (writer, at) = (connect(cluster.node(0)).await, cluster.node(0).txn().timestamp().await.unwrap().at.0);
    execute(&writer, &["BEGIN; UPDATE t SET n = 100 WHERE id = 5"]).await;
    execute(&root, &["CREATE DATABASE beside TEMPLATE cairn"]).await;
    execute(&writer, &["COMMIT", "DROP TABLE t"]).await;
    let create = |name: &str| format!("CREATE DATABASE {name} TEMPLATE cairn AS OF SYSTEM TIME {at}");
    execute(&root, &[&create("past"), "SET cairn.fast_paths = off", &create("copied"), "RESET ALL", COLLECT]).await;
    for name in ["beside", "past", "copied"] {
        assert_eq!(run(&connect_to(cluster.node(0), name).await, "SELECT sum(n) FROM t").await, "10", "{name}");
    }
    assert_eq!(run(&root, &create("late")).await, "72000");
    assert_eq!(run(&root, "CALL cairn.detach_branch('copied')").await, "42809");
    execute(&root, &["CREATE ROLE clerk CREATEDB; ALTER DATABASE cairn IS_TEMPLATE true; SET ROLE clerk"]).await;
    for refused in ["CALL cairn.detach_branch('past')", &create("own")] {
        assert_eq!(run(&root, refused).await, "42501");
    }
    assert_eq!(run(&root, "TABLE cairn.branches").await, "0 rows");
}

#[tokio::test(start_paused = true)]
async fn inherited_rows_are_locked_and_streamed_like_stored_ones() {
    let (cluster, root) = with_ten_rows().await;
    execute(&root, &["ALTER TABLE t REPLICA IDENTITY FULL", "CREATE DATABASE b TEMPLATE cairn"]).await;
    let (holder, other) = (connect_to(cluster.node(0), "b").await, connect_to(cluster.node(0), "b").await);
    execute(&other, &["SELECT pg_create_logical_replication_slot('s', 'test_decoding')"]).await;
    execute(&holder, &["BEGIN; UPDATE t SET n = 2 WHERE id = 1"]).await;
    let lock = "SELECT n FROM t WHERE id = 1 FOR UPDATE NOWAIT";
    assert_eq!([run(&root, lock).await, run(&other, lock).await], ["1", "55P03"]);
    assert_eq!(run(&other, "SELECT id FROM t ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED").await, "2 3");
    execute(&holder, &["COMMIT", "DELETE FROM t WHERE id = 2", "INSERT INTO t VALUES (2, 3)"]).await;
    let changes = "SELECT substr(data, 17) FROM pg_logical_slot_peek_changes('s', NULL, NULL) WHERE data LIKE 'table%'";
    let expected = "UPDATE: old-key: id[integer]:1 n[integer]:1 new-tuple: id[integer]:1 n[integer]:2 \
        DELETE: id[integer]:2 n[integer]:1 INSERT: id[integer]:2 n[integer]:3";
    assert_eq!(run(&other, changes).await, expected);
    execute(&root, &["CALL cairn.detach_branch('b')"]).await;
    // The cached link expires.
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(run(&other, changes).await, expected);
}

#[tokio::test(start_paused = true)]
async fn an_insert_waits_for_the_deletion_of_an_inherited_row() {
    let (cluster, root) = with_ten_rows().await;
    execute(&root, &["CREATE DATABASE b TEMPLATE cairn"]).await;
    let (deleter, inserter) = (connect_to(cluster.node(0), "b").await, connect_to(cluster.node(0), "b").await);
    for (end, expected) in [("ROLLBACK", "23505"), ("COMMIT", "1 rows")] {
        execute(&deleter, &["BEGIN; DELETE FROM t WHERE id = 1"]).await;
        let finish = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            execute(&deleter, &[end]).await;
        };
        assert_eq!(tokio::join!(run(&inserter, "INSERT INTO t VALUES (1, 2)"), finish).0, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_point_read_costs_one_request_for_each_layer() {
    let cluster = three_nodes().await;
    execute(&connect(cluster.node(0)).await, &[TEN_ROWS, "CREATE DATABASE b TEMPLATE cairn"]).await;
    let branch = connect_to(cluster.node(GATEWAY), "b").await;
    execute(&branch, &["DELETE FROM t WHERE id = 2; UPDATE t SET n = 5 WHERE id = 3"]).await;
    // The announcement of the new database ends, and the first point read after that asks the oracle.
    sleep(Duration::from_secs(1)).await;
    for (id, expected) in [(1, "1"), (2, "0 rows"), (3, "5")] {
        let query = format!("SELECT n FROM t WHERE id = {id}");
        execute(&branch, &[&*query; 3]).await;
        let (found, sent) = requests(&cluster, GATEWAY, run(&branch, &query)).await;
        assert_eq!((&*found, sent), (expected, vec!["range"; 2]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_does_not_fetch_its_deleted_rows_again() {
    let cluster = three_nodes().await;
    let fill = "INSERT INTO t SELECT generate_series(11, 5000)";
    execute(&connect(cluster.node(0)).await, &[TEN_ROWS, fill, "CREATE DATABASE b TEMPLATE cairn"]).await;
    let (branch, old) = (connect_to(cluster.node(GATEWAY), "b").await, connect_to(cluster.node(GATEWAY), "b").await);
    execute(&old, &["BEGIN READ ONLY; SELECT FROM t LIMIT 1"]).await;
    execute(&branch, &["DELETE FROM t WHERE id <> 2500"]).await;
    for (order, locks) in [("ASC LIMIT 1", 0), ("DESC LIMIT 1", 0), ("ASC LIMIT 1 FOR UPDATE SKIP LOCKED", 1)] {
        let query = format!("SELECT id FROM t ORDER BY id {order}");
        execute(&branch, &["BEGIN", &query]).await;
        let (found, sent) = requests(&cluster, GATEWAY, run(&branch, &query)).await;
        // Two known spans, and a page of each layer. Locking the candidate asks both layers again.
        assert!(sent.iter().filter(|name| **name == "range").count() <= 4 + 2 * locks, "{query}: {sent:?}");
        assert_eq!(found, "2500");
        execute(&branch, &["COMMIT"]).await;
    }
    execute(&branch, &["INSERT INTO t VALUES (7), (4000)"]).await;
    let summary = "SELECT count(*), min(id), max(id) FROM t";
    assert_eq!([run(&branch, summary).await, run(&old, summary).await], ["3 7 4000", "5000 1 5000"]);
}

async fn branch_of_3000_rows() -> (Cluster, Client) {
    let (cluster, root) = with_ten_rows().await;
    execute(&root, &["INSERT INTO t SELECT generate_series(11, 3000), 1", "CREATE DATABASE b TEMPLATE cairn"]).await;
    let branch = connect_to(cluster.node(0), "b").await;
    execute(&branch, &["ANALYZE t; SET cairn.fast_paths = eager"]).await;
    (cluster, branch)
}

/// The result of a statement, and whether it has scanned at a base.
async fn run_at_base(client: &Client, statement: &str) -> (String, bool) {
    let uses = "SELECT uses FROM cairn.fast_paths WHERE name = 'base scan'";
    let (before, result) = (run(client, uses).await, run(client, statement).await);
    (result, run(client, uses).await != before)
}

#[tokio::test(start_paused = true)]
async fn the_scans_of_a_writer_run_at_the_base() {
    let (cluster, branch) = branch_of_3000_rows().await;
    execute(&branch, &["BEGIN"]).await;
    assert_eq!(run_at_base(&branch, "UPDATE t SET n = 5 WHERE id % 1000 = 0").await, ("3 rows".to_owned(), true));
    let other = connect_to(cluster.node(0), "b").await;
    assert_eq!(run(&other, "SELECT n FROM t WHERE id = 2000 FOR UPDATE NOWAIT").await, "55P03");
    execute(&branch, &["DELETE FROM t WHERE id = 7; INSERT INTO t VALUES (0, 100), (3001, 200)"]).await;
    assert_eq!(run_at_base(&branch, "SELECT count(*), sum(n) FROM t").await, ("3001 3311".to_owned(), true));
}

#[tokio::test(start_paused = true)]
async fn a_scan_leaves_out_the_base_where_nothing_is_inherited() {
    let (cluster, branch) = branch_of_3000_rows().await;
    let old = connect_to(cluster.node(0), "b").await;
    execute(&old, &["SET cairn.fast_paths = eager; BEGIN READ ONLY; SELECT FROM t LIMIT 1"]).await;
    execute(&branch, &["UPDATE t SET n = 2 WHERE id > 100", "INSERT INTO t SELECT generate_series(3001, 5000), 3"])
        .await;
    // The intents become versions.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let all = "SELECT count(*), sum(n) FROM t";
    execute(&branch, &["SET cairn.fast_paths = on", all]).await;
    let middle = format!("{all} WHERE id > 1000 AND id <= 4000");
    assert_eq!(run_at_base(&branch, &middle).await, ("3000 7000".to_owned(), false));
    assert_eq!([run(&branch, all).await, run(&old, all).await], ["5000 11900", "3000 3000"]);
    execute(&branch, &["DELETE FROM t WHERE id IN (50, 2000, 4000)", all, "CALL cairn.detach_branch('b')"]).await;
    // The cached link expires in between.
    for _ in 0..2 {
        assert_eq!([run(&branch, all).await, run(&old, all).await], ["4997 11894", "3000 3000"]);
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_plan_of_a_branch_has_the_statistics_of_its_parent() {
    let (cluster, root) = with_ten_rows().await;
    execute(&root, &["ANALYZE t", "CREATE DATABASE b TEMPLATE cairn"]).await;
    let explain = "EXPLAIN SELECT * FROM t WHERE n = 1";
    assert_eq!(run(&connect_to(cluster.node(0), "b").await, explain).await, run(&root, explain).await);
}

#[tokio::test(start_paused = true)]
async fn a_branch_from_the_past_follows_a_renamed_role() {
    let (cluster, root) = with_ten_rows().await;
    execute(&root, &["CREATE ROLE clerk; ALTER TABLE t OWNER TO clerk"]).await;
    let at = cluster.node(0).txn().timestamp().await.unwrap().at.0;
    for (name, change) in [("renamed", "ALTER ROLE clerk RENAME TO manager"), ("replaced", "CREATE ROLE clerk")] {
        execute(&root, &[change, &format!("CREATE DATABASE {name} TEMPLATE cairn AS OF SYSTEM TIME {at}")]).await;
        let branch = connect_to(cluster.node(0), name).await;
        assert_eq!(run(&branch, "SELECT tableowner FROM pg_tables WHERE tablename = 't'").await, "manager");
    }
}

#[tokio::test(start_paused = true)]
async fn a_branch_from_the_past_keeps_the_rows_that_have_expired_since() {
    let (cluster, root) = with_ten_rows().await;
    let table =
        "CREATE TABLE visit (at date) WITH (ttl_column = at, ttl = '0'); INSERT INTO visit VALUES ('2001-01-01')";
    execute(&root, &[table]).await;
    let at = cluster.node(0).txn().timestamp().await.unwrap().at.0;
    let create = format!("CREATE DATABASE past TEMPLATE cairn AS OF SYSTEM TIME {at}");
    assert_eq!(run(&root, &format!("BEGIN; {create}")).await, "25001");
    execute(&root, &["ROLLBACK", &create]).await;
    tokio::time::sleep(Duration::from_secs(15)).await;
    let (past, count) = (connect_to(cluster.node(0), "past").await, "SELECT count(*) FROM visit");
    assert_eq!([run(&root, count).await, run(&past, count).await], ["0", "1"]);
    let paused = "SELECT description FROM cairn.jobs WHERE state = 'paused'";
    assert_eq!(run(&root, paused).await, "of past.public.visit");
}

const STORED_OIDS: &str = "
    CREATE TEXT SEARCH CONFIGURATION own (COPY = english);
    CREATE TYPE mood AS ENUM ('calm');
    CREATE TABLE doc (body text, source regclass CHECK (source IN ('t'::regclass, 'pg_class'::regclass)), config regconfig, types regtype[],
        n numeric UNIQUE, PRIMARY KEY (body, source));
    CREATE INDEX ON doc USING gin (to_tsvector(config, body));
    CREATE INDEX ON doc (n DESC, config DESC) INCLUDE (types) WHERE source = 't'::regclass;
    INSERT INTO doc VALUES ('cats', 't', 'own', '{mood[],NULL}', NULL), ('dogs', 'pg_class', 'simple', NULL, 1);
    CREATE TABLE log (source regclass) PARTITION BY LIST (source);
    CREATE TABLE log_t PARTITION OF log FOR VALUES IN ('t');
    INSERT INTO log VALUES ('t')";

#[tokio::test(start_paused = true)]
async fn stored_oids_name_the_objects_of_the_new_database() {
    let (mut cluster, _) = with_ten_rows().await;
    cluster.set_external_dir(ExternalDir::Memory(Arc::new(MemoryFiles::default())));
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let root = connect(cluster.node(0)).await;
    execute(&root, &[STORED_OIDS, "BACKUP TO 'file:b'"]).await;
    for (name, statement) in [
        ("branch", "CREATE DATABASE branch TEMPLATE cairn"),
        ("copied", "CREATE DATABASE copied TEMPLATE branch STRATEGY wal_log"),
        ("restored", "RESTORE DATABASE cairn AS restored FROM 'file:b'"),
    ] {
        execute(&root, &[statement]).await;
        let client = connect_to(cluster.node(0), name).await;
        let read = "SELECT config, types FROM doc WHERE body = 'cats' AND source = 't'::regclass";
        assert_eq!(run(&client, read).await, "own {mood[],NULL}", "{name}");
        assert_eq!(run(&client, "SELECT count(*) FROM log WHERE source = 't'::regclass").await, "1", "{name}");
        execute(&client, &["CHECK TABLE doc", "CHECK TABLE log_t", "BEGIN; DELETE FROM doc; ROLLBACK"]).await;
    }
    for obstacle in [
        "(d doc)",
        "(r regclass) PARTITION BY HASH (r)",
        "(r regclass[] UNIQUE)",
        "(r regclass, n oid GENERATED ALWAYS AS (r::oid) STORED)",
        "AS SELECT array_fill('t'::regclass, '{9000}')",
    ] {
        execute(&root, &[&format!("DROP TABLE IF EXISTS u; CREATE TABLE u {obstacle}")]).await;
        assert_eq!(run(&root, "CREATE DATABASE refused TEMPLATE cairn").await, "0A000", "{obstacle}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_template_must_have_no_writes_of_the_transaction_that_copies_it() {
    let (cluster, root) = with_ten_rows().await;
    execute(&root, &["CREATE TABLE child (id serial, parent int REFERENCES t INITIALLY DEFERRED)"]).await;
    for (change, template) in [
        ("INSERT INTO child (parent) VALUES (99)", "cairn"),
        ("DELETE FROM t WHERE id > 4", "cairn STRATEGY wal_log"),
        ("CREATE INDEX ON t (n)", "cairn"),
        ("SELECT lo_from_bytea(700, 'abc')", "cairn"),
        // The value of its sequence is not committed.
        ("CREATE DATABASE middle TEMPLATE cairn", "middle"),
    ] {
        execute(&root, &["BEGIN", change]).await;
        assert_eq!(run(&root, &format!("CREATE DATABASE b TEMPLATE {template}")).await, "0A000", "{change}");
        execute(&root, &["ROLLBACK"]).await;
    }
    execute(&root, &["BEGIN", "SAVEPOINT s", "DELETE FROM t", "CREATE DATABASE unrelated", "ROLLBACK TO s"]).await;
    execute(&root, &["CREATE DATABASE b TEMPLATE cairn", "COMMIT"]).await;
    assert_eq!(run(&connect_to(cluster.node(0), "b").await, "SELECT count(*) FROM t").await, "10");
}
