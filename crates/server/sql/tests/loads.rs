//! Bulk loads in which one request fails. A load that is acknowledged has all its rows, and one that fails has none.

use std::time::Duration;

use crate::support::{Answer, connect, remote_cluster, run};
use bytes::Bytes;
use keyspace::{FIRST_USER_TABLE, Key, encoding};
use sql::session::Session;

/// `{t}` is the table.
struct Load {
    prepare: &'static [&'static str],
    load: &'static str,
    /// The row counts before and after the load. `None` means that the table does not exist.
    before: Option<usize>,
    after: usize,
}

const LOADS: [Load; 3] = [
    // The rows exceed one request, so they are written ahead of the commit that creates their table.
    Load {
        prepare: &[],
        load: "CREATE TABLE {t} AS SELECT g AS id, g AS code, repeat('x', 400) FROM generate_series(1, 1300) g",
        before: None,
        after: 1300,
    },
    Load {
        prepare: &["CREATE TABLE {t} (id int PRIMARY KEY, code int)", "CREATE INDEX ON {t} (code)"],
        load: "COPY {t} FROM STDIN",
        before: Some(0),
        after: 200,
    },
    Load {
        prepare: &["CREATE TABLE {t} AS SELECT g AS id, g AS code FROM generate_series(1, 200) g"],
        load: "CREATE INDEX ON {t} (code)",
        before: Some(200),
        after: 200,
    },
];

/// The primary index of each table begins in one range and ends in another.
fn split_keys() -> Vec<Key> {
    let cut = |table: u64| {
        let mut key = Vec::new();
        encoding::put_uint(&mut key, table);
        encoding::put_uint(&mut key, 1);
        encoding::put_int(&mut key, 100);
        Key::from(key)
    };
    (FIRST_USER_TABLE.0..FIRST_USER_TABLE.0 + 200).map(cut).collect()
}

/// The table's row count by a full scan, and through the index on `code` if there is one.
async fn count(session: &mut Session, table: &str) -> Option<[usize; 2]> {
    let mut counts = [0; 2];
    for (count, filter) in counts.iter_mut().zip(["id + 0 > 0", "code > 0"]) {
        let rows = match run(session, &format!("SELECT count(*) FROM {table} WHERE {filter}")).await {
            Ok(answer) => answer.rows,
            Err(error) if error.state() == "42P01" => return None,
            Err(error) => panic!("{table}: {error}"),
        };
        *count = rows[0][0].as_ref().unwrap().parse().unwrap();
    }
    Some(counts)
}

#[tokio::test(start_paused = true)]
async fn a_load_is_done_or_undone() {
    let (server, below) = remote_cluster(split_keys()).await;
    let mut session = connect(&server).await;
    // Lets background work finish too.
    let settle = || below.env().sleep(Duration::from_millis(50));
    for (kind, Load { prepare, load, before, after }) in LOADS.iter().enumerate() {
        for request in 1.. {
            let table = format!("load_{kind}_{request}");
            for text in *prepare {
                run(&mut session, &text.replace("{t}", &table)).await.unwrap();
            }
            settle().await;
            below.fail_at(Some(request));
            let lines: String = (1..=*after).map(|id| format!("{id}\t{id}\n")).collect();
            let mut answer = Answer { copy_in: vec![Bytes::from(lines)], ..Answer::default() };
            let outcome = session.simple(&load.replace("{t}", &table), &mut answer).await;
            settle().await;
            let has_failed = below.fail_at(None).is_none();
            let found = count(&mut session, &table).await;
            let (nothing, all) = (before.map(|rows| [rows; 2]), Some([*after; 2]));
            match outcome {
                Ok(()) => assert_eq!(found, all, "{load}: reported as done, without request {request}"),
                // The outcome is unknown, but the load must be atomic.
                Err(error) if error.state() == "40003" => {
                    assert!(found == nothing || found == all, "{load}: {found:?} without request {request}");
                }
                Err(_) => assert_eq!(found, nothing, "{load}: failed at request {request}"),
            }
            if !has_failed {
                assert!(request > 3, "{load} makes {request} requests at most");
                break;
            }
        }
    }
}
