//! Runs every schema change of sql-tests/locks beside every access to rows, in Cairn and in PostgreSQL. A pair that does not
//! wait in PostgreSQL must not wait in Cairn, whichever statement comes first.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use scratch_postgres::Postgres;
use tokio_postgres::Config;

use crate::isolation_runner::connection::Connection;
use crate::process::temporary_node;

/// The interval at which the server is asked whether a running statement is blocked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The sessions of one server.
struct Sessions {
    holder: Connection,
    waiter: Connection,
    observer: Connection,
}

impl Sessions {
    async fn open(url: &str) -> Sessions {
        let config: Config = url.parse().expect("the URL is valid");
        let open = async || Connection::open(&config).await.expect("the server accepts sessions");
        let sessions = Sessions { holder: open().await, waiter: open().await, observer: open().await };
        sessions.observer.run(&read("schema.sql")).await.expect("the schema can be created");
        sessions
    }

    /// Divides the statements into those that wait for the open transaction of `first`, and the others. All are rolled back.
    async fn divide<'a>(&mut self, first: &str, statements: &[&'a str]) -> (Vec<&'a str>, Vec<&'a str>) {
        let Sessions { holder, waiter, observer } = self;
        let (mut waiting, mut passing, mut is_open) = (Vec::new(), Vec::new(), false);
        for &second in statements {
            if !is_open {
                // In PostgreSQL, a cached plan takes fewer locks on indexes than a new one.
                let begin = format!("BEGIN; DISCARD PLANS; {first}");
                holder.run(&begin).await.unwrap_or_else(|error| panic!("{first}: {error}"));
                is_open = true;
            }
            waiter.launch(&format!("BEGIN; {second}; ROLLBACK"));
            while !waiter.ends_within(POLL_INTERVAL).await {
                if is_open && observer.is_blocked(waiter.pid, &holder.pid.to_string()).await.expect("locks are listed")
                {
                    holder.run("ROLLBACK").await.expect("a rollback succeeds");
                    is_open = false;
                }
            }
            let output = waiter.take_output();
            assert!(!output.contains("ERROR"), "{second} after {first}: {output}");
            if is_open { passing.push(second) } else { waiting.push(second) }
        }
        holder.run("ROLLBACK").await.expect("a rollback succeeds");
        (waiting, passing)
    }
}

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new("../../../sql-tests/locks").join(file)).expect("the file exists")
}

fn lines_of(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with("--")).collect()
}

#[tokio::test]
async fn only_what_waits_in_postgresql_waits() {
    let ((_folder, node), server) = (temporary_node(&[]), Postgres::start(&[]));
    let (mut cairn, mut postgres) = (Sessions::open(&node.url).await, Sessions::open(&server.url).await);
    let [accesses, changes, known] = ["accesses.sql", "changes.sql", "longer-waits.txt"].map(read);
    let (mut longer_waits, mut compatible) = (BTreeSet::new(), BTreeMap::<&str, Vec<&str>>::new());
    for access in lines_of(&accesses) {
        let (_, passing) = postgres.divide(access, &lines_of(&changes)).await;
        let (waiting, _) = cairn.divide(access, &passing).await;
        longer_waits.extend(waiting.into_iter().map(|change| format!("{change} | {access}")));
        passing.into_iter().for_each(|change| compatible.entry(change).or_default().push(access));
    }
    // The locks of a pair that pass in one order also pass in the other.
    for (change, accesses) in compatible {
        let (waiting, _) = cairn.divide(change, &accesses).await;
        longer_waits.extend(waiting.into_iter().map(|access| format!("{change} | {access}")));
    }
    let known: BTreeSet<String> = lines_of(&known).into_iter().map(str::to_owned).collect();
    let differing: Vec<_> = longer_waits.symmetric_difference(&known).collect();
    assert!(differing.is_empty(), "longer-waits.txt is wrong about {differing:#?}");
}
