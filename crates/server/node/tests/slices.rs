//! Where the rows of a table without a key go.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{connect, execute, run, start_cluster};

const ACCOUNTS: usize = 4;

/// One table without a key is stored before the accounts, and one after them.
const SCHEMA: &str = "
    CREATE TABLE history (n int);
    CREATE TABLE account (id int PRIMARY KEY, balance int);
    CREATE TABLE spacer (id int PRIMARY KEY);
    CREATE TABLE log (n int);
    INSERT INTO account SELECT i, 0 FROM generate_series(0, 3) i";

const SPLIT: &[&str] =
    &["ALTER TABLE account SPLIT AT VALUES (0), (1), (2), (3)", "ALTER TABLE spacer SPLIT AT VALUES (0)"];

/// Three gateways that take turns, and number the rows that they insert.
struct Load {
    cluster: Cluster,
    clients: Vec<Client>,
    rows: usize,
}

impl Load {
    async fn start(statements: &[&str]) -> Load {
        let cluster = start_cluster(3, Knobs { slice_demand_min: 4, ..Knobs::default() }).await;
        cluster.until_replicated().await;
        let mut clients = Vec::new();
        for node in cluster.running() {
            clients.push(connect(node).await);
        }
        execute(&clients[0], &[SCHEMA]).await;
        execute(&clients[0], statements).await;
        Load { cluster, clients, rows: 0 }
    }

    /// Each gateway runs four transactions in a round, which takes a quarter of a second.
    async fn run(&mut self, rounds: usize, text: impl Fn(usize) -> String) {
        for _ in 0..rounds {
            for _ in 0..ACCOUNTS * self.clients.len() {
                execute(&self.clients[self.rows % self.clients.len()], &[&text(self.rows)]).await;
                self.rows += 1;
            }
            sleep(Duration::from_millis(250)).await;
        }
    }

    fn counted(&self, metric: &str) -> u64 {
        self.cluster.running().map(|node| node.env().metrics().counted(metric)).sum()
    }

    /// The intents that one round of payments writes.
    async fn intents(&mut self, table: &str) -> u64 {
        let before = self.counted("txn_intents");
        self.run(1, |n| payment(table, n)).await;
        self.counted("txn_intents") - before
    }

    async fn rows_in_slices(&self) -> Vec<usize> {
        let mut uses = Vec::new();
        for client in &self.clients {
            uses.push(
                run(client, "SELECT uses FROM cairn.fast_paths WHERE name = 'row id slice'").await.parse().unwrap(),
            );
        }
        uses
    }

    /// Checks that `query` returns each number once and in order.
    async fn check_rows(&self, query: &str) {
        let numbers: Vec<String> = (0..self.rows).map(|n| n.to_string()).collect();
        assert_eq!(run(&self.clients[1], query).await, numbers.join(" "));
    }

    async fn ranges(&self) -> String {
        // The directory learns of splits and merges from heartbeats.
        sleep(Duration::from_secs(3)).await;
        run(&self.clients[0], "SELECT count(DISTINCT range_id) FROM cairn.ranges").await
    }
}

fn payment(table: &str, n: usize) -> String {
    let id = n % ACCOUNTS;
    format!("BEGIN; UPDATE account SET balance = balance + 1 WHERE id = {id}; INSERT INTO {table} VALUES ({n}); COMMIT")
}

#[tokio::test(start_paused = true)]
async fn a_row_goes_to_the_range_in_which_its_transaction_writes() {
    for table in ["history", "log"] {
        let mut load = Load::start(SPLIT).await;
        let ranges = load.ranges().await;
        assert!(load.intents(table).await > 0);
        load.run(32, |n| payment(table, n)).await;
        assert_eq!(load.intents(table).await, 0, "{table}");
        assert_eq!(load.ranges().await, ranges, "no slice is left over");
        let named = "SELECT count(*) FROM cairn.ranges WHERE table_name = 'account'";
        assert_eq!(run(&load.clients[0], named).await, "4", "a slice renames no range");

        execute(&load.clients[0], &["SET cairn.fast_paths = off"]).await;
        let before = load.rows_in_slices().await;
        load.run(1, |n| payment(table, n)).await;
        assert_eq!(load.rows_in_slices().await, [before[0], before[1] + ACCOUNTS, before[2] + ACCOUNTS]);
        load.check_rows(&format!("SELECT n FROM {table} ORDER BY n")).await;

        // A statement does not see its own rows, even if they go to a slice that it has not reached.
        let copy = format!("UPDATE account SET balance = 0 WHERE id = 0; INSERT INTO {table} SELECT n FROM {table}");
        assert_eq!(run(&load.clients[1], &copy).await, format!("{} rows", load.rows));
        assert_eq!(run(&load.clients[2], &format!("DELETE FROM {table}")).await, format!("{} rows", 2 * load.rows));
    }
}

#[tokio::test(start_paused = true)]
async fn each_gateway_appends_to_a_range_of_its_own() {
    let mut load = Load::start(SPLIT).await;
    let insert = |n| format!("INSERT INTO log VALUES ({n})");
    load.run(24, insert).await;
    let (before, forwarded) = (load.rows_in_slices().await, load.counted("txn_writes_forwarded"));
    load.run(1, insert).await;
    let after = load.rows_in_slices().await;
    // The leader of the table's tail needs no slice.
    assert!(before.iter().zip(after).filter(|(before, after)| *after == **before + ACCOUNTS).count() >= 2);
    assert_eq!(load.counted("txn_writes_forwarded"), forwarded);
    load.check_rows("SELECT n FROM log ORDER BY n").await;
}

#[tokio::test(start_paused = true)]
async fn a_log_leaves_the_only_range_when_that_is_overloaded() {
    let mut load = Load::start(&[]).await;
    let insert = |n| format!("INSERT INTO log VALUES ({n})");
    load.run(24, insert).await;
    assert_eq!(load.rows_in_slices().await, [0; 3]);
    load.check_rows("SELECT n FROM log").await;

    load.cluster.running().for_each(|node| node.env().knobs().range_load_max.set(10));
    load.run(120, insert).await;
    assert!(load.rows_in_slices().await.iter().filter(|rows| **rows > 0).count() >= 2);
    load.check_rows("SELECT n FROM log ORDER BY n").await;
}

#[tokio::test(start_paused = true)]
async fn rows_keep_their_order_where_a_slice_is_useless_or_forbidden() {
    let with_split = |statement| [SPLIT, &[statement][..]].concat();
    let cases = [
        Vec::new(),
        with_split("CREATE INDEX ON log (n)"),
        with_split("ALTER TABLE log SET (replicas = 3)"),
        with_split("ALTER TABLE account SET (replicas = 3)"),
    ];
    for statements in cases {
        let mut load = Load::start(&statements).await;
        load.run(18, |n| payment("log", n)).await;
        assert_eq!(load.rows_in_slices().await, [0; 3], "{statements:?}");
        load.check_rows("SELECT n FROM log").await;
    }
}
