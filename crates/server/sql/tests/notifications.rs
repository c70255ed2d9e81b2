//! LISTEN and NOTIFY on two nodes whose wake-ups never arrive, so that the other node finds everything by polling.
#![expect(clippy::disallowed_methods, reason = "the tests advance the paused clock of their own runtime")]

use std::time::Duration;

use keyspace::{IndexId, NodeId, TableId, index_span};
use sql::session::{Session, Startup};
use txn::{ScanSpec, TxnOptions};

use crate::pair::pair;
use crate::support::{cluster, connect, run};

/// The payloads that have arrived after more than one poll.
async fn heard(session: &mut Session) -> Vec<String> {
    tokio::time::sleep(Duration::from_secs(3)).await;
    session.take_notifications().unwrap().iter().map(|notification| notification.payload.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn notifications_committed_after_listen_arrive_in_commit_order() {
    let [one, two] = pair().await;
    let (mut early, mut late) = (connect(&one).await, connect(&two).await);
    let mut listeners = [connect(&one).await, connect(&two).await];
    run(&mut early, "CREATE TABLE t (a int PRIMARY KEY); NOTIFY c, 'before'").await.unwrap();
    run(&mut early, "BEGIN; INSERT INTO t VALUES (1); NOTIFY c, 'began first'").await.unwrap();
    for listener in &mut listeners {
        run(listener, "LISTEN c").await.unwrap();
    }
    for text in [
        "BEGIN; NOTIFY c, 'rolled back'; ROLLBACK",
        "BEGIN; SAVEPOINT s; NOTIFY c, 'undone'; NOTIFY c, 'b'; ROLLBACK TO s; NOTIFY c, 'a'; NOTIFY c, 'b'",
        "NOTIFY c, 'a'; NOTIFY other, 'x'; COMMIT",
        "BEGIN READ ONLY; SELECT * FROM t WHERE a = 2; NOTIFY c, 'read only'; COMMIT",
    ] {
        run(&mut late, text).await.unwrap();
    }
    run(&mut late, "NOTIFY c, 'failed'; SELECT 1 / 0").await.err().unwrap();
    run(&mut early, "COMMIT").await.unwrap();
    for listener in &mut listeners {
        assert_eq!(heard(listener).await, ["a", "b", "read only", "began first"]);
    }
}

#[tokio::test(start_paused = true)]
async fn listen_and_unlisten_take_effect_at_commit() {
    let [one, _] = pair().await;
    let mut session = connect(&one).await;
    for (text, expected) in [
        ("NOTIFY c, 'own'; LISTEN c", &["own"][..]),
        ("BEGIN; UNLISTEN c; LISTEN d; ROLLBACK; NOTIFY c, 'kept'; NOTIFY d, 'never'", &["kept"]),
        ("NOTIFY c, 'dropped'; NOTIFY d, 'switched'; UNLISTEN *; LISTEN d", &["switched"]),
    ] {
        run(&mut session, text).await.unwrap();
        assert_eq!(heard(&mut session).await, expected, "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_database_has_its_own_channels() {
    let [one, _] = pair().await;
    let mut listener = connect(&one).await;
    run(&mut listener, "CREATE DATABASE other").await.unwrap();
    run(&mut listener, "LISTEN c").await.unwrap();
    let startup = Startup { user: "root".into(), database: "other".into(), ..Startup::default() };
    run(&mut Session::connect(&one, startup).await.unwrap(), "NOTIFY c, 'elsewhere'").await.unwrap();
    run(&mut connect(&one).await, "NOTIFY c, 'here'").await.unwrap();
    assert_eq!(heard(&mut listener).await, ["here"]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_only_reads_notifies_although_its_reads_are_out_of_date() {
    let [one, two] = pair().await;
    let (mut reader, mut writer) = (connect(&one).await, connect(&two).await);
    run(&mut writer, "CREATE TABLE t (a int PRIMARY KEY); LISTEN c").await.unwrap();
    run(&mut reader, "BEGIN; SELECT * FROM t; NOTIFY c, 'done'").await.unwrap();
    run(&mut writer, "INSERT INTO t VALUES (1)").await.unwrap();
    run(&mut reader, "COMMIT").await.unwrap();
    assert_eq!(heard(&mut writer).await, ["done"]);
}

#[tokio::test(start_paused = true)]
async fn a_large_transaction_loses_nothing() {
    let [one, two] = pair().await;
    let mut listener = connect(&two).await;
    run(&mut listener, "LISTEN c").await.unwrap();
    let text = "SELECT pg_notify('c', n::text) FROM generate_series(1, 20000) n";
    run(&mut connect(&one).await, text).await.unwrap();
    assert!(heard(&mut listener).await.into_iter().eq((1..=20_000).map(|n| n.to_string())));
}

#[tokio::test(start_paused = true)]
async fn notifications_continue_after_the_log_is_trimmed() {
    let (server, below) = cluster(Vec::new()).await;
    let rows = async || {
        let txn = below.client(NodeId(1)).begin(TxnOptions::default()).await.unwrap();
        let spec = ScanSpec::new(txn.snapshot(), index_span(TableId(9), IndexId::PRIMARY));
        txn.reads().scan(spec).next_page().await.unwrap().len()
    };
    let mut session = connect(&server).await;
    run(&mut session, "NOTIFY c, 'old'").await.unwrap();
    assert_eq!(rows().await, 1);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(rows().await, 0);
    run(&mut session, "LISTEN c; NOTIFY c, 'new'").await.unwrap();
    assert_eq!(heard(&mut session).await, ["new"]);
}
