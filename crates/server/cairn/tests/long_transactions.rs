//! Transactions that are long or large: their snapshot stays, and their memory is bounded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::process::{Node, temporary_node};
use crate::wire::{Wire, message, query};

#[track_caller]
fn ask(wire: &mut Wire, text: &str) -> Option<String> {
    let replies = wire.query(text);
    assert!(replies.errors.is_empty() && !replies.closed, "{text}: {replies:?}");
    replies.first
}

/// Time to live of old versions here; a transaction that is open for fifty times that is as one of eight hours with the default.
const GC_TTL_MS: &str = "200";
const OPEN_FOR: Duration = Duration::from_secs(10);

#[test]
fn an_open_transaction_holds_back_garbage_collection() {
    let (_folder, node) = temporary_node(&["--gc-ttl-ms", GC_TTL_MS]);
    let mut writer = Wire::session(&node.sql);
    ask(&mut writer, "create table t (a int primary key, v int)");
    ask(&mut writer, "insert into t select g, 0 from generate_series(1, 100) g");
    let state = "select count(*) || ' ' || sum(a) || ' ' || sum(v) from t";
    let levels = ["repeatable read", "serializable read only"];
    let mut readers: Vec<Wire> = levels.map(|_| Wire::session(&node.sql)).into();
    for (reader, level) in readers.iter_mut().zip(levels) {
        ask(reader, &format!("begin isolation level {level}"));
        assert_eq!(ask(reader, state).as_deref(), Some("100 5050 0"));
    }
    let opened =
        ask(&mut writer, "select (extract(epoch from clock_timestamp()) * 1000)::int8 * 262144").expect("a number");
    let begun = Instant::now();
    let mut rounds = 0;
    while begun.elapsed() < OPEN_FOR {
        rounds += 1;
        ask(&mut writer, "update t set v = v + 1");
        ask(&mut writer, "delete from t where a % 10 = 0");
        ask(&mut writer, "insert into t select g * 10, 7 from generate_series(1, 10) g");
        std::thread::sleep(Duration::from_millis(50));
        for reader in &mut readers {
            assert_eq!(ask(reader, state).as_deref(), Some("100 5050 0"), "in round {rounds}");
        }
    }
    // A second look at single rows, by another way to them.
    for reader in &mut readers {
        assert_eq!(ask(reader, "select v from t where a = 50").as_deref(), Some("0"));
        ask(reader, "commit");
    }
    // No session holds the GC threshold any more, so the old versions are collected soon.
    let begun = Instant::now();
    loop {
        let replies = writer.query(&format!("select count(*) from t as of system time {opened}"));
        if replies.state() == "72000" {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(30), "old versions are never collected: {replies:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(ask(&mut writer, "select count(*) from t").as_deref(), Some("100"));
}

/// Waits until the query returns `expected`.
#[track_caller]
fn wait_for(wire: &mut Wire, text: &str, expected: &str) {
    let begun = Instant::now();
    while ask(wire, text).as_deref() != Some(expected) {
        assert!(begun.elapsed() < Duration::from_secs(30), "{text}: {:?}", ask(wire, text));
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn large_transactions_conflict_only_on_their_keys() {
    let (_folder, node) = temporary_node(&[]);
    let (mut large, mut small) = (Wire::session(&node.sql), Wire::session(&node.sql));
    ask(&mut large, "create table t (a int primary key, v text)");
    ask(&mut large, "insert into t select 2 * g, repeat('x', 500) from generate_series(1, 3000) g");

    ask(&mut large, "begin isolation level read committed; update t set v = v || 'y'");
    assert_eq!(small.query("select from t where a = 3000 for update nowait").state(), "55P03");
    ask(&mut small, "begin; insert into t values (3001, 'between')");
    ask(&mut large, "commit");
    ask(&mut small, "commit");

    ask(&mut large, "begin; insert into t select 10000 + g, repeat('x', 500) from generate_series(1, 3000) g");
    ask(&mut small, "insert into t values (20000, 'other')");
    ask(&mut small, "set lock_timeout = '50ms'");
    assert_eq!(small.query("insert into t values (10500, 'later')").state(), "55P03");
    ask(&mut large, "commit");
    let total = ask(&mut small, "select count(*) || ' ' || sum(length(v)) from t");
    assert_eq!(total.as_deref(), Some("6002 3003012"));
}

#[test]
fn a_load_shows_its_progress_and_survives_a_restart() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let data = folder.path().join("node");
    let mut node = Node::start(&data, &[]);
    let (mut loader, mut watcher) = (Wire::session(&node.sql), Wire::session(&node.sql));
    ask(&mut loader, "begin; create table t (a int primary key, v text)");
    loader.send(&query("copy t from stdin where a % 4 <> 0"));
    assert_eq!(loader.summary(), "G");
    let lines: Vec<String> = (0..4096).map(|a| format!("{a}\t{}\n", "x".repeat(1000))).collect();
    loader.message(b'd', lines.concat().as_bytes());
    let progress = "select concat_ws(' ', command, tuples_processed, tuples_excluded) from pg_stat_progress_copy";
    wait_for(&mut watcher, progress, "COPY FROM 3072 1024");
    assert_eq!(loader.exchange(&[message(b'c', &[])]), "C:COPY 3072 Z:T");
    ask(&mut loader, "commit");
    assert_eq!(ask(&mut watcher, progress), None);

    node.restart(&data, &[]);
    let total = ask(&mut Wire::session(&node.sql), "select count(*) || ' ' || sum(length(v)) from t");
    assert_eq!(total.as_deref(), Some("3072 3072000"));
}

/// Highest resident memory of the process while `work` runs, and when it began, in MiB.
fn peak<T>(node: &Node, work: impl FnOnce() -> T) -> (T, u64, u64) {
    let statm = format!("/proc/{}/statm", node.child.id());
    let resident = move || {
        let text = std::fs::read_to_string(&statm).unwrap_or_default();
        let pages = text.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
        (pages.unwrap_or(0) * 4096) >> 20
    };
    let before = resident();
    let (over, highest) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(before)));
    let watch = std::thread::spawn({
        let (over, highest) = (over.clone(), highest.clone());
        move || {
            while !over.load(Ordering::Relaxed) {
                highest.fetch_max(resident(), Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    });
    let result = work();
    over.store(true, Ordering::Relaxed);
    watch.join().expect("the watch ends");
    (result, before, highest.load(Ordering::Relaxed))
}

/// MiB that a node may take beyond what it has, for one transaction of a million rows.
const BUDGET_MIB: u64 = 1_280;

#[test]
#[ignore = "takes long in a debug build: scripts/hostile"]
fn a_million_rows_in_one_transaction() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    ask(&mut wire, "create table t (a int primary key, v int, filler text)");
    let mut statement = |text: &str| {
        let begun = Instant::now();
        let ((), before, highest) = peak(&node, || {
            ask(&mut wire, "begin");
            ask(&mut wire, text);
            ask(&mut wire, "commit");
        });
        println!("{text}: {:.1?}, {before} MiB before, {highest} MiB at most", begun.elapsed());
        assert!(highest < before + BUDGET_MIB, "{text} took {} MiB", highest - before);
    };
    statement("insert into t select g, 0, repeat('x', 84) from generate_series(1, 1000000) g");
    statement("update t set v = v + 1");
    statement("select * from t for update");
    statement("delete from t");
    let counted = ask(&mut Wire::session(&node.sql), "select count(*) from t");
    assert_eq!(counted.as_deref(), Some("0"));
}

#[test]
fn a_large_update_through_a_join_locks_exactly_its_rows() {
    let (_folder, node) = temporary_node(&[]);
    let (mut large, mut small) = (Wire::session(&node.sql), Wire::session(&node.sql));
    ask(
        &mut large,
        "create table t (a int primary key, v int); insert into t select g, 0 from generate_series(1, 6000) g",
    );
    let update = "update t set v = v + 1 from generate_series(2, 6000, 2) g where a = g";
    let unlocked = "select count(*) from (select from t for update skip locked) free";

    ask(&mut large, &format!("begin; savepoint before; {update}"));
    assert_eq!(ask(&mut small, unlocked).as_deref(), Some("3000"));
    ask(&mut large, "rollback to before");
    wait_for(&mut small, unlocked, "6000");
    ask(&mut large, "rollback");

    ask(&mut large, "begin isolation level repeatable read; select count(*) from t");
    ask(&mut small, "update t set v = 7 where a = 3000");
    assert_eq!(large.query(update).state(), "40001");
}

#[test]
fn statements_and_write_buffers_share_the_memory_of_the_node() {
    let (_folder, node) = temporary_node(&["--sql-memory", "16MiB"]);
    let (mut large, mut small) = (Wire::session(&node.sql), Wire::session(&node.sql));
    let rows = |megabytes: u32| format!("(select lpad(g::text, 1000) s from generate_series(1, {megabytes}000) g) r");
    let hold = |megabytes| format!("select length(string_agg(s, '')) from {}", rows(megabytes));
    ask(&mut large, "create table t (s text)");

    ask(&mut large, &format!("begin; insert into t select s from {}", rows(5)));
    assert_eq!(small.query(&hold(14)).state(), "53200");
    ask(&mut large, "rollback");

    // The sort would fit, but spills to leave memory for others.
    ask(&mut large, &format!("begin; declare c no scroll cursor for select s from {} order by s; fetch c", rows(13)));
    assert_eq!(ask(&mut small, &hold(8)).as_deref(), Some("8000000"));
}

#[test]
fn a_transaction_with_too_many_locks_fails_and_frees_them() {
    let (_folder, node) = temporary_node(&["--lock-memory", "4MiB"]);
    let mut session = Wire::session(&node.sql);
    let rows = |count: u32| format!("select count(*) from (select from t order by k limit {count} for update) locked");
    ask(
        &mut session,
        "create table t (k text primary key); insert into t select lpad(g::text, 400, '0') from generate_series(1, 20000) g",
    );

    ask(&mut session, "begin; savepoint before");
    assert_eq!(session.query(&rows(20_000)).state(), "53200");
    ask(&mut session, "rollback to before");
    assert_eq!(ask(&mut session, &rows(2000)).as_deref(), Some("2000"));
    ask(&mut session, "commit");

    assert_eq!(session.query("delete from t").state(), "53200");
    assert_eq!(ask(&mut session, &rows(2000)).as_deref(), Some("2000"));
}
