//! How many timestamps a statement fetches. On most nodes of a cluster each is a round trip to the oracle.

use std::sync::Arc;

use bytes::Bytes;
use kv_cluster::Cluster;
use sql::session::Session;
use types::SqlType;

use crate::support::{Answer, cluster, connect, run};

async fn session_with_table() -> (Arc<Cluster>, Session) {
    let (server, below) = cluster(Vec::new()).await;
    let mut session = connect(&server).await;
    run(&mut session, "CREATE TABLE t (a int PRIMARY KEY, b text); INSERT INTO t VALUES (1, 'one')").await.unwrap();
    // This loads the new catalog, which takes timestamps too.
    run(&mut session, "SELECT FROM t").await.unwrap();
    (below, session)
}

/// Bind, Execute and Sync of the unnamed portal, with the parameter 1.
async fn execute(session: &mut Session, statement: &str) -> Vec<Vec<Option<String>>> {
    let mut answer = Answer::default();
    session.bind("", statement, vec![Some(Bytes::from_static(b"1"))], &[]).await.unwrap();
    session.sync_follows();
    session.execute("", 0, &mut answer).await.unwrap();
    session.sync(&mut answer).await.unwrap();
    answer.rows
}

#[tokio::test(start_paused = true)]
async fn a_prepared_point_read_stays_on_its_fast_path() {
    let (below, mut session) = session_with_table().await;
    session.parse("point", "SELECT b FROM t WHERE a = $1", &[]).await.unwrap();
    // After a schema change, the node confirms its catalog once.
    let mut fetched = Vec::new();
    for change in ["CREATE TABLE other (a int)", "SET TimeZone = 'Asia/Tokyo'", "ALTER TABLE t ADD c int"] {
        run(&mut session, change).await.unwrap();
        run(&mut session, "SELECT FROM t").await.unwrap();
        let mut counts = [0; 2];
        for count in &mut counts {
            let before = below.oracle().issued();
            assert_eq!(execute(&mut session, "point").await, [[Some("one".to_owned())]]);
            *count = below.oracle().issued() - before;
        }
        fetched.push(counts);
    }
    assert_eq!(fetched, [[2, 1], [1, 1], [2, 1]]);
}

#[tokio::test(start_paused = true)]
async fn parse_and_the_execute_behind_it_share_one_timestamp() {
    let (below, mut session) = session_with_table().await;
    for text in ["SELECT b FROM t WHERE a = $1", "SELECT b FROM t WHERE a >= $1"] {
        let before = below.oracle().issued();
        session.execute_follows();
        session.parse("", text, &[SqlType::INT4.oid]).await.unwrap();
        assert_eq!(execute(&mut session, "").await, [[Some("one".to_owned())]]);
        assert_eq!(below.oracle().issued() - before, 1, "{text}");
    }
}
