//! Runs every schema change of sql-tests/locks beside every access to rows, in Cairn and in PostgreSQL. A pair that does not
//! wait in PostgreSQL must not wait in Cairn, whichever statement comes first.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use scratch_postgres::Postgres;
use tokio_postgres::Config;

use crate::isolation_runner::connection::Connection;
use crate::process::temporary_node;

/// The interval at which the server is asked whether a running statement is blocked.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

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

    /// True if `second` waits for the open transaction of `first`. Both are rolled back.
    async fn waits(&mut self, first: &str, second: &str) -> bool {
        let Sessions { holder, waiter, observer } = self;
        holder.run(&format!("BEGIN; {first}")).await.unwrap_or_else(|error| panic!("{first}: {error}"));
        waiter.launch(&format!("BEGIN; {second}; ROLLBACK"));
        let mut is_blocked = false;
        while !is_blocked && !waiter.ends_within(POLL_INTERVAL).await {
            is_blocked = observer.is_blocked(waiter.pid, &holder.pid.to_string()).await.expect("locks can be listed");
        }
        holder.run("ROLLBACK").await.expect("a rollback succeeds");
        assert!(waiter.ends_within(Duration::from_secs(60)).await, "{second} still waits after {first}");
        let output = waiter.take_output();
        assert!(!output.contains("ERROR"), "{second} after {first}: {output}");
        is_blocked
    }
}

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new("../../../sql-tests/locks").join(file)).expect("the file exists")
}

fn lines_of(file: &str) -> Vec<String> {
    read(file).lines().filter(|line| !line.is_empty() && !line.starts_with("--")).map(str::to_owned).collect()
}

#[tokio::test]
async fn only_what_waits_in_postgresql_waits() {
    let ((_folder, node), server) = (temporary_node(&[]), Postgres::start(&[]));
    let (mut cairn, mut postgres) = (Sessions::open(&node.url).await, Sessions::open(&server.url).await);
    let accesses = lines_of("accesses.sql");
    let mut longer_waits = BTreeSet::new();
    for change in lines_of("changes.sql") {
        for access in &accesses {
            // Lock conflicts are symmetric, so one order is enough in PostgreSQL.
            if !postgres.waits(access, &change).await
                && (cairn.waits(&change, access).await || cairn.waits(access, &change).await)
            {
                longer_waits.insert(format!("{change} | {access}"));
            }
        }
    }
    let known = BTreeSet::from_iter(lines_of("longer-waits.txt"));
    let differing: Vec<_> = longer_waits.symmetric_difference(&known).collect();
    assert!(differing.is_empty(), "longer-waits.txt is wrong about {differing:#?}");
}
