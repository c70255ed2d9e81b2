//! Hash-sharded indexes return the same results as other indexes, and are stored in ranges of their own.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Key, NodeId};
use kv_cluster::Cluster;
use peers::{ClusterView, NodeRow, RangeRow};
use proptest::prelude::*;
use sql::SqlResult;
use sql::session::Session;

use crate::pair::live_node;
use crate::support::{Answer, block_on, cluster, connect, new_session, run, two_sessions};

const PLAIN: &str = "CREATE TABLE plain (a int, b int, c int, PRIMARY KEY (a, b), UNIQUE (c));
    CREATE INDEX ON plain (b DESC, c)";

const SHARDED: &str = "CREATE TABLE sharded (
        a int, b int, c int, PRIMARY KEY (a, b) WITH (hash_shards = 5), UNIQUE (c) WITH (hash_shards = 3));
    CREATE INDEX ON sharded (b DESC, c) WITH (hash_shards = 2)";

/// `{t}` is the table, `{n}` a small number.
const QUERIES: [&str; 14] = [
    "SELECT * FROM {t} ORDER BY a, b",
    "SELECT * FROM {t} ORDER BY a DESC, b DESC LIMIT 3",
    "SELECT * FROM {t} WHERE a = {n} ORDER BY b",
    "SELECT * FROM {t} WHERE a >= {n} ORDER BY a, b LIMIT 4 OFFSET 1",
    "SELECT * FROM {t} WHERE a = {n} AND b IN (4, 1, 2) ORDER BY b DESC",
    "SELECT * FROM {t} WHERE a IN (5, {n}) AND b > 2 ORDER BY a, b FOR UPDATE",
    "SELECT b, c, a FROM {t} WHERE b <= {n} ORDER BY b DESC, c, a",
    "SELECT b, c, a FROM {t} ORDER BY b DESC, c, a LIMIT 5",
    "SELECT b, c, a FROM {t} WHERE b = {n} ORDER BY c DESC, a DESC",
    "SELECT a, b FROM {t} WHERE c = {n}",
    "SELECT c, a FROM {t} WHERE c > {n} ORDER BY c LIMIT 4",
    "SELECT count(*), count(c), sum(a * b) FROM {t} WHERE b <> {n}",
    "SELECT x.a, x.b, y.b FROM {t} x JOIN {t} y ON y.a = x.b WHERE x.a = {n} ORDER BY 1, 2, 3",
    "SELECT max(a), min(c) FROM {t}",
];

/// None of these statements takes a key that it also frees, because the outcome would depend on the order of the rows.
const CHANGES: [&str; 9] = [
    "UPDATE {t} SET a = a + 6 WHERE a = {n}",
    "UPDATE {t} SET b = b + 10 WHERE a > {n} AND b < 6",
    "UPDATE {t} SET c = c + 20 WHERE c = {n}",
    "UPDATE {t} SET c = NULL WHERE c = {n}",
    "DELETE FROM {t} WHERE a = {n} AND b > 2",
    "DELETE FROM {t} WHERE c < {n}",
    "BEGIN",
    "COMMIT",
    "ROLLBACK",
];

fn insert() -> impl Strategy<Value = String> {
    let endings = vec!["", " ON CONFLICT DO NOTHING", " ON CONFLICT (a, b) DO UPDATE SET c = excluded.c"];
    let number = prop::option::weighted(0.8, 0..20_i32);
    (0..6_i32, 0..6_i32, number, prop::sample::select(endings)).prop_map(|(a, b, c, ending)| {
        let c = c.map_or("NULL".to_owned(), |c| c.to_string());
        format!("INSERT INTO {{t}} VALUES ({a}, {b}, {c}){ending}")
    })
}

fn statement() -> impl Strategy<Value = String> {
    let one_of = |texts: &[&'static str]| {
        let text = prop::sample::select(texts.to_vec());
        (text, 0..6_i32).prop_map(|(text, number)| text.replace("{n}", &number.to_string()))
    };
    prop_oneof![6 => insert(), 2 => one_of(&CHANGES), 4 => one_of(&QUERIES)]
}

/// Rows and tags, or the SQLSTATE.
async fn outcome(session: &mut Session, text: &str) -> Result<(Vec<Vec<Option<String>>>, Vec<String>), String> {
    match run(session, text).await {
        Ok(answer) => Ok((answer.rows, answer.tags)),
        Err(error) => Err(error.state().to_owned()),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_sharded_table_answers_as_its_twin_does(statements in prop::collection::vec(statement(), 1..80)) {
        block_on(async {
            let (mut one, mut two) = two_sessions().await;
            run(&mut one, PLAIN).await.unwrap();
            run(&mut two, SHARDED).await.unwrap();
            for statement in &statements {
                let plain = outcome(&mut one, &statement.replace("{t}", "plain")).await;
                let sharded = outcome(&mut two, &statement.replace("{t}", "sharded")).await;
                assert_eq!(sharded, plain, "{statement}");
            }
        });
    }
}

/// Scans in both directions, with more rows than one request reads from each shard.
#[tokio::test(start_paused = true)]
async fn many_rows_come_in_order() {
    let mut session = new_session().await;
    run(&mut session, "CREATE TABLE t (a int PRIMARY KEY WITH (hash_shards = 3), b text)").await.unwrap();
    for first in (1..40000).step_by(1000) {
        let rows = format!("INSERT INTO t SELECT g, 'x' FROM generate_series({first}, {}) g", first + 999);
        run(&mut session, &rows).await.unwrap();
    }
    for (order, first) in [("ASC", 1), ("DESC", 40000)] {
        let rows = run(&mut session, &format!("SELECT a FROM t ORDER BY a {order}")).await.unwrap().rows;
        let numbers: Vec<i32> = rows.iter().map(|row| row[0].as_ref().unwrap().parse().unwrap()).collect();
        assert_eq!((numbers.len(), numbers[0]), (40000, first));
        assert!(numbers.windows(2).all(|pair| pair[0].abs_diff(pair[1]) == 1), "{order}");
    }
}

/// A prepared query for one row, alone in its transaction, takes a fast path.
#[tokio::test(start_paused = true)]
async fn a_row_is_found_by_its_whole_key() {
    let mut session = new_session().await;
    let table = "CREATE TABLE t (a int, b text, PRIMARY KEY (a, b) WITH (hash_shards = 16))";
    run(&mut session, table).await.unwrap();
    run(&mut session, "INSERT INTO t SELECT g, 'x' FROM generate_series(1, 50) g").await.unwrap();
    session.parse("q", "SELECT a FROM t WHERE b = 'x' AND a = $1", &[]).await.unwrap();
    for number in 1..=50 {
        let number = number.to_string();
        session.bind("", "q", vec![Some(Bytes::from(number.clone()))], &[]).await.unwrap();
        session.sync_follows();
        let mut answer = Answer::default();
        session.execute("", 0, &mut answer).await.unwrap();
        session.sync(&mut answer).await.unwrap();
        assert_eq!(answer.rows, [[Some(number)]]);
    }
}

/// A cluster view with this many live nodes.
struct View {
    nodes: u64,
}

impl ClusterView for View {
    fn nodes(&self) -> BoxFuture<'_, SqlResult<Vec<NodeRow>>> {
        Box::pin(std::future::ready(Ok((1..=self.nodes).map(live_node).collect())))
    }

    /// The other nodes are not running, so no schema change may wait for them.
    fn liveness(&self) -> BoxFuture<'_, SqlResult<BTreeMap<NodeId, bool>>> {
        Box::pin(std::future::ready(Ok(BTreeMap::new())))
    }

    fn ranges(&self) -> BoxFuture<'_, SqlResult<Vec<RangeRow>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

fn ranges(cluster: &Cluster) -> usize {
    let (mut at, mut count) = (Key::MIN, 0);
    while at < Key::MAX {
        let (range, _) = cluster.range_of(&at);
        at = range.spans.end().clone();
        count += 1;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn shards_are_ranges_where_several_nodes_can_serve_them() {
    // If there are more shards than useful ranges, some shards share a range. One more range holds the keys after the index.
    for (nodes, shards, more) in [(1, 8, 0), (2, 4, 5), (2, 256, 9), (3, 8, 9)] {
        let (server, cluster) = cluster(Vec::new()).await;
        server.register_cluster(Arc::new(View { nodes }));
        let mut session = connect(&server).await;
        let before = ranges(&cluster);
        let table = format!("CREATE TABLE t (a int PRIMARY KEY WITH (hash_shards = {shards}))");
        run(&mut session, &table).await.unwrap();
        assert_eq!(ranges(&cluster), before + more, "{shards} shards, {nodes} nodes");
        run(&mut session, "INSERT INTO t SELECT generate_series(1, 100)").await.unwrap();
        let answer = run(&mut session, "SELECT a FROM t ORDER BY a DESC LIMIT 1").await.unwrap();
        assert_eq!(answer.rows, [[Some("100".to_owned())]]);
    }
}

#[tokio::test(start_paused = true)]
async fn constraints_that_no_node_satisfies_give_one_warning() {
    let (server, _) = cluster(Vec::new()).await;
    // The node has no locality.
    server.register_cluster(Arc::new(View { nodes: 1 }));
    let mut session = connect(&server).await;
    for (statement, expected) in [
        ("CREATE TABLE t (a int) WITH (constraints = 'regoin=eu')", Some("constraints \"regoin=eu\"")),
        ("ALTER TABLE t ADD COLUMN b int", None),
        ("ALTER TABLE t SET (constraints = '-zone=b')", None),
        ("ALTER TABLE t SET (leader_preference = 'zone=a')", Some("leader_preference \"zone=a\"")),
    ] {
        let notices = run(&mut session, statement).await.unwrap().notices;
        let warnings: Vec<String> = notices.iter().map(|notice| notice.error.0.message.clone()).collect();
        let expected = expected.map(|rule| format!("no node satisfies {rule} of table \"t\""));
        assert_eq!(warnings, Vec::from_iter(expected), "{statement}");
    }
}
