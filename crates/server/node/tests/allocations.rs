//! The heap allocations of prepared statements, from the client's message to the response. A change that raises a limit must
//! justify it.
//!
//! The whole node runs on the test's thread, so the counts include Raft, and the in-memory engine in place of RocksDB.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use env::Knobs;
use node::Cluster;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use crate::piped_client::{connect, pipes_to, run};
use crate::sql_client::{requests, start_cluster};

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

// SAFETY: it only forwards to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's contract is that of `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const SCHEMA: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, balance int, filler char(84));
    CREATE TABLE tellers (LIKE accounts INCLUDING ALL);
    CREATE TABLE branches (LIKE accounts INCLUDING ALL);
    CREATE TABLE history (account int, delta int, at timestamp);
    CREATE TABLE events (id bigserial PRIMARY KEY, name text UNIQUE, kind int);
    CREATE INDEX ON events (kind);
    INSERT INTO accounts SELECT id, 0, '' FROM generate_series(0, 99) id;
    INSERT INTO tellers TABLE accounts;
    INSERT INTO branches TABLE accounts;
    CREATE ROLE app LOGIN;
    GRANT ALL ON ALL TABLES IN SCHEMA public TO app;
    GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO app";

const SELECT: &str = "SELECT balance FROM accounts WHERE id = $1";
const UPDATE: &str = "UPDATE accounts SET balance = balance + 1 WHERE id = $1";
const INSERT: &str = "INSERT INTO events (name, kind) VALUES ($1, 7)";
const TPC_B: [&str; 7] = [
    "BEGIN",
    UPDATE,
    SELECT,
    "UPDATE tellers SET balance = balance + 1 WHERE id = $1",
    "UPDATE branches SET balance = balance + 1 WHERE id = $1",
    "INSERT INTO history VALUES ($1, 1, current_timestamp)",
    "END",
];

fn message(kind: &[u8], body: &[&[u8]]) -> Vec<u8> {
    let body = body.concat();
    [kind, &(body.len() as u32 + 4).to_be_bytes(), &body].concat()
}

/// Sends messages, and reads up to ReadyForQuery without allocating.
async fn exchange(pipe: &mut DuplexStream, request: &[u8]) {
    pipe.write_all(request).await.unwrap();
    let mut buffer = [0; 512];
    loop {
        let (kind, length) = (pipe.read_u8().await.unwrap(), pipe.read_u32().await.unwrap());
        let body = &mut buffer[..length as usize - 4];
        pipe.read_exact(body).await.unwrap();
        assert_ne!(kind, b'E', "{}", String::from_utf8_lossy(body));
        if kind == b'Z' {
            return;
        }
    }
}

/// The median, which leaves out the first runs and those during which a timer fires.
async fn allocations(pipe: &mut DuplexStream, statements: &[&str]) -> u64 {
    let sync = message(b"S", &[]);
    for (name, text) in (b'a'..).zip(statements) {
        let close = message(b"C", &[&[b'S', name, 0]]);
        exchange(pipe, &[close, message(b"P", &[&[name, 0], text.as_bytes(), &[0; 3]]), sync.clone()].concat()).await;
    }
    let mut counts = Vec::new();
    for id in 10..60 {
        let mut count = 0;
        for (name, text) in (b'a'..).zip(statements) {
            let params = match text.contains("$1") {
                true => [&[0, 1, 0, 0, 0, 2], id.to_string().as_bytes()].concat(),
                false => vec![0, 0],
            };
            let bind = message(b"B", &[&[0, name, 0, 0, 0], &params, &[0, 0]]);
            let request = [bind, message(b"D", &[b"P\0"]), message(b"E", &[&[0; 5]]), sync.clone()].concat();
            let before = ALLOCATIONS.get();
            exchange(pipe, &request).await;
            count += ALLOCATIONS.get() - before;
        }
        counts.push(count);
    }
    counts.sort_unstable();
    counts[counts.len() / 2]
}

/// A cluster whose first node leads everything, and a session at its last node.
async fn start(nodes: usize) -> (Cluster, DuplexStream) {
    let cluster = start_cluster(nodes, Knobs { checks_invariants: false, ..Knobs::default() }).await;
    run(&connect(&cluster, 1).await[0], SCHEMA).await;
    // The announcement of the schema change ends.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let mut pipe = pipes_to(cluster.node(nodes - 1), 1).remove(0);
    exchange(&mut pipe, &message(b"", &[&[0, 3, 0, 0], b"user\0app\0database\0cairn\0\0"])).await;
    (cluster, pipe)
}

#[tokio::test(start_paused = true)]
async fn prepared_statements_allocate_little() {
    let ((_cluster, mut pipe), mut counts) = (start(1).await, Vec::new());
    for (statements, limit) in [(&[SELECT][..], 6), (&[UPDATE], 30), (&[INSERT], 40), (&TPC_B, 60)] {
        counts.push((allocations(&mut pipe, statements).await, limit));
    }
    assert!(counts.iter().all(|(count, limit)| count <= limit), "the counts with their limits: {counts:?}");
}

/// The count includes both ends, and the test's network in place of TCP.
#[tokio::test(start_paused = true)]
async fn a_remote_point_read_takes_one_request_and_few_allocations() {
    let (cluster, mut pipe) = start(3).await;
    let count = allocations(&mut pipe, &[SELECT]).await;
    assert!(count <= 48, "{count}");
    let bind = message(b"B", &[&[0, b'a', 0, 0, 0, 0, 1, 0, 0, 0, 1], b"7", &[0, 0]]);
    let read = [bind, message(b"E", &[&[0; 5]]), message(b"S", &[])].concat();
    assert_eq!(requests(&cluster, 2, exchange(&mut pipe, &read)).await.1.len(), 1);
}
