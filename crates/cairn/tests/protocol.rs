//! The wire protocol of a real node. The expected messages are those that PostgreSQL 15 sends.

use std::time::Duration;

use crate::process::Node;
use crate::wire::{Wire, bind, execute, execute_rows, message, parse, query, sync};

fn node(arguments: &[&str]) -> (tempfile::TempDir, Node) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(&folder.path().join("node"), arguments);
    (folder, node)
}

/// Parse and Bind of a statement without parameters.
fn portal(text: &str) -> Vec<u8> {
    [parse(text, &[]), bind(&[], &[], &[])].concat()
}

#[test]
fn a_newer_minor_version_is_negotiated_down_to_3_0() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::connect(&node.sql);
    let mut packet = crate::wire::startup(b"user\0root\0database\0cairn\0\0");
    packet[7] = 2;
    wire.send(&packet);
    assert_eq!(wire.next(), Some((b'v', vec![0, 3, 0, 0, 0, 0, 0, 0])));
    assert!(wire.until_ready().errors.is_empty());
}

#[test]
fn a_row_limit_suspends_every_statement_that_returns_rows() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key); prepare three as select generate_series(1, 3)");
    let mut fetch = |text: &str, limits: &[u8]| {
        let executes = limits.iter().flat_map(|limit| execute_rows(*limit)).collect();
        wire.exchange(&[portal(text), executes, sync()])
    };
    assert_eq!(
        fetch("insert into t values (1), (2), (3) returning a", &[1, 1, 5, 1]),
        "1 2 D:1 s D:2 s D:3 C:INSERT 0 1 C:INSERT 0 0 Z:I"
    );
    assert_eq!(fetch("insert into t values (4), (5) returning a", &[1]), "1 2 D:4 s Z:I");
    assert_eq!(fetch("insert into t values (6)", &[1]), "1 2 C:INSERT 0 1 Z:I");
    assert_eq!(fetch("select count(*) from t", &[0]), "1 2 D:6 C:SELECT 1 Z:I");
    assert_eq!(fetch("select a from t where a = 2", &[1]), "1 2 D:2 s Z:I");
    assert_eq!(fetch("select a from t where a = 9", &[1]), "1 2 C:SELECT 0 Z:I");
    assert_eq!(fetch("execute three", &[2, 2]), "1 2 D:1 D:2 s D:3 C:SELECT 1 Z:I");
    assert_eq!(fetch("show enable_seqscan", &[1, 1]), "1 2 D:on s C:SHOW Z:I");
}

#[test]
fn a_query_that_fails_while_running_has_been_described() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key); insert into t values (1); set statement_timeout = '1s'");
    assert_eq!(wire.exchange(&[query("select pg_sleep(600)")]), "T E:57014 Z:I");
    wire.query("reset statement_timeout");
    assert_eq!(wire.exchange(&[query("select 1 / (a - 1) from t for update")]), "T E:22012 Z:I");
    assert_eq!(wire.exchange(&[query("insert into t values (1) returning a")]), "E:23505 Z:I");
}

#[test]
fn commands_that_forbid_a_transaction_block_need_no_sync_behind_them() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key, b int)");
    for (text, tag) in [("vacuum", "C:VACUUM"), ("create index concurrently on t (b)", "C:CREATE INDEX")] {
        wire.send(&[portal(text), execute(), message(b'H', &[])].concat());
        assert_eq!([(); 3].map(|()| wire.summary()), ["1", "2", tag]);
        assert_eq!(wire.exchange(&[sync()]), "Z:I");
    }
    let pipeline = [portal("select 1"), execute(), portal("vacuum"), execute(), sync()];
    assert_eq!(wire.exchange(&pipeline), "1 2 D:1 C:SELECT 1 1 2 E:25001 Z:I");
    assert_eq!(wire.exchange(&[query("vacuum; select 1")]), "E:25001 Z:I");
}

#[test]
fn a_malformed_message_fails_its_transaction_and_not_the_session() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::session(&node.sql);
    assert_eq!(wire.exchange(&[message(b'S', b"more")]), "E:08P01 Z:I");
    let skipped = [parse("selec", &[]), message(b'E', &[0]), message(b'Q', b"\xff\0"), sync()];
    assert_eq!(wire.exchange(&skipped), "E:42601 Z:I");
    wire.query("begin");
    assert_eq!(wire.exchange(&[message(b'Q', b"select 1")]), "E:08P01 Z:E");
    wire.query("rollback; begin");
    assert_eq!(wire.exchange(&[message(b'F', &[0; 10])]), "E:0A000 Z:E");
}

#[test]
fn sync_closes_the_portals_of_its_transaction() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::session(&node.sql);
    let named = [parse("select 1", &[]), message(b'B', b"p\0\0\0\0\0\0\0\0"), sync()];
    assert_eq!(wire.exchange(&named), "1 2 Z:I");
    assert_eq!(wire.exchange(&named), "1 2 Z:I");
}

#[test]
fn a_statement_finishes_after_the_end_of_the_input() {
    let (_folder, node) = node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.send(&query("select 1 from pg_sleep(0.2)"));
    wire.finish();
    assert_eq!(wire.exchange(&[]), "T D:1 C:SELECT 1 Z:I");
}

#[test]
fn an_abandoned_statement_releases_its_locks() {
    let (_folder, node) = node(&[]);
    let mut abandoned = Wire::session(&node.sql);
    abandoned.query("create table t (a int primary key); insert into t values (1)");
    assert_eq!(abandoned.query("begin; delete from t returning a").rows, 1);
    abandoned.send(&query("select pg_sleep(100000)"));
    drop(abandoned);
    assert_eq!(Wire::session(&node.sql).query("delete from t returning a").rows, 1);
}

#[test]
fn a_cancel_request_reaches_a_session_of_another_node() {
    let (_first_folder, first) = node(&[]);
    let (_second_folder, second) = node(&["--join", &first.rpc]);
    let mut wire = Wire::session(&first.sql);
    let cancel = |request: &[u8]| {
        let mut other = Wire::connect(&second.sql);
        other.send(request);
        assert_eq!(other.summary(), "closed");
    };
    wire.send(&query("select pg_sleep(100000)"));
    let mut wrong_key = wire.cancel_request();
    wrong_key[15] ^= 1;
    for _ in 0..5 {
        cancel(&wrong_key);
        assert!(!wire.has_answer(Duration::from_millis(50)));
    }
    // A request that arrives before the statement has begun has no effect.
    let is_cancelled = (0..100).any(|_| {
        cancel(&wire.cancel_request());
        wire.has_answer(Duration::from_millis(200))
    });
    assert!(is_cancelled);
    assert_eq!(wire.until_ready().state(), "57014");
}
