//! The node-wide locks that each kind of statement acquires, which `lock_counts.txt` lists by the file that takes them.
//!
//! No lock is declared as node-wide. A statement runs in several sessions, on different workers and for rows in different ranges,
//! and a lock counts if every run takes it. `{id}` is the row as a literal, and `$1` as the parameter of a prepared statement.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use env::Knobs;
use env::sync::LockTrace;
use tokio_postgres::Client;

use crate::piped_client::{connect, run, single_node};

const SESSIONS: usize = 4;
/// Only the last one is traced. The others fill the caches.
const RUNS: usize = 6;

/// The rows take enough memory for several shards of the span cache.
const SCHEMA: [&str; 4] = [
    "CREATE TABLE t (id int PRIMARY KEY, n int, filler text)",
    "ALTER TABLE t SPLIT AT VALUES (400), (800), (1200)",
    "INSERT INTO t SELECT id, 0, repeat('x', 1000) FROM generate_series(0, 1599) id",
    "SET cairn.fast_paths = off; SELECT count(n) FROM t; RESET cairn.fast_paths",
];

/// By the lock, whether it is taken exclusively, and the file.
type Counts = BTreeMap<(u32, bool, &'static str), usize>;

async fn counts_of_session(client: &Client, session: usize, text: &str) -> Counts {
    let mut prepared = None;
    // Sessions share a statement from the second use of its text on.
    for _ in (0..2).filter(|_| text.contains("$1")) {
        prepared = Some(client.prepare(text).await.unwrap());
    }
    let mut acquisitions = Vec::new();
    for id in (400 * session + 100..).take(RUNS) {
        let trace = LockTrace::start(session);
        match &prepared {
            Some(statement) => drop(client.query(statement, &[&(id as i32)]).await.unwrap()),
            None => {
                for statement in text.replace("{id}", &id.to_string()).split("; ") {
                    run(client, statement).await;
                }
            }
        }
        acquisitions = trace.finish();
    }
    let mut counts = Counts::new();
    for acquisition in acquisitions {
        let file = acquisition.caller.file().trim_start_matches("crates/");
        // These stand in for the operating system and RocksDB.
        if !file.starts_with("testing/") && !file.contains("/tests/") && !file.contains("storage/src/memory/") {
            *counts.entry((acquisition.lock, acquisition.is_exclusive, file)).or_default() += 1;
        }
    }
    counts
}

async fn node_wide_locks(clients: &[Client], text: &str) -> String {
    let mut sessions = Vec::new();
    for (session, client) in clients.iter().enumerate() {
        sessions.push(counts_of_session(client, session, text).await);
    }
    let mut by_file: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for key @ (_, is_exclusive, file) in sessions[0].keys() {
        if let Some(count) = sessions.iter().map(|counts| counts.get(key)).min().flatten() {
            *by_file.entry((if *is_exclusive { "exclusive" } else { "shared" }, *file)).or_default() += count;
        }
    }
    let mut lines = format!("{text}\n");
    by_file.iter().for_each(|((mode, file), count)| writeln!(lines, "    {count} {mode} {file}").unwrap());
    lines
}

#[tokio::test(start_paused = true)]
async fn statements_take_the_listed_node_wide_locks() {
    let cluster = single_node(Knobs { checks_invariants: false, ..Knobs::default() }).await;
    let clients = connect(&cluster, SESSIONS).await;
    for statement in SCHEMA {
        run(&clients[0], statement).await;
    }
    let (listed, mut found) = (std::fs::read_to_string("tests/lock_counts.txt").unwrap(), Vec::new());
    for text in listed.lines().filter(|line| !line.starts_with(' ')) {
        found.push(node_wide_locks(&clients, text).await);
    }
    assert!(found.concat() == listed, "If this is meant, put it into tests/lock_counts.txt:\n\n{}", found.concat());
    for point_read in &found[..2] {
        assert!(!point_read.contains("exclusive"), "{point_read}");
    }
}
