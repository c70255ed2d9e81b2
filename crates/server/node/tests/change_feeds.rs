//! A change feed follows changes of the schema and of roles. If it cannot, it pauses and later continues without a loss.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use external::{ExternalDir, MemoryFiles, Store};
use node::Cluster;
use serde_json::Value;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::cluster::{options, start_in_virtual_time};
use crate::sql_client::{check, connect, connect_to, execute, run};

const STATE: &str = "SELECT state FROM cairn.jobs WHERE job_id = 1";

/// One node with a feed, which is job 1.
struct Site {
    cluster: Cluster,
    client: Client,
    store: Store,
    /// The messages that [`Site::sends`] has returned.
    seen: BTreeSet<String>,
}

impl Site {
    /// `ann` creates the feed. She and `bob` may read all tables.
    async fn new(tables: &str, feed: &str) -> Site {
        let mut cluster = start_in_virtual_time(options(1)).await;
        let files = ExternalDir::Memory(Arc::new(MemoryFiles::default()));
        cluster.set_external_dir(files.clone());
        cluster.stop(0).await;
        cluster.restart(0).await.unwrap();
        let client = connect(cluster.node(0)).await;
        let roles = "CREATE ROLE ann IN ROLE pg_write_server_files; CREATE ROLE bob IN ROLE pg_write_server_files;
            GRANT SELECT ON ALL TABLES IN SCHEMA public TO ann, bob; SET ROLE ann";
        execute(&client, &[tables, roles, format!("CREATE CHANGEFEED {feed}").as_str(), "RESET ROLE"]).await;
        Site { cluster, client, store: Store::of_url("file:", Some(&files), false).unwrap(), seen: BTreeSet::new() }
    }

    /// Runs the statements, and returns the new messages once the feed has had the time to restart and to catch up.
    async fn sends(&mut self, statements: &[&str]) -> Vec<String> {
        execute(&self.client, statements).await;
        sleep(Duration::from_secs(5)).await;
        let mut messages = Vec::new();
        for file in self.store.files("f").await.unwrap().keys() {
            let bytes = self.store.get(&format!("f/{file}")).await.unwrap().unwrap();
            for line in String::from_utf8_lossy(&bytes).lines() {
                let message: Value = serde_json::from_str(line).unwrap();
                let (key, value) = (&message["key"], &message["value"]);
                let row = if value["after"].is_null() { &value["before"] } else { &value["after"] };
                let text = format!("{} {row}", value["op"]).replace('"', "");
                if self.seen.insert(format!("{text} {key} {}", value["source"]["lsn"])) {
                    messages.push(text);
                }
            }
        }
        messages
    }

    async fn state(&self) -> String {
        run(&self.client, STATE).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_table_leaves_its_feed_and_the_last_one_ends_it() {
    let mut site = Site::new("CREATE TABLE t (a int); CREATE TABLE u (b int)", "FOR TABLE t, u INTO 'file:f'").await;
    let script = ["INSERT INTO u VALUES (1); DROP TABLE u", "ALTER TABLE t RENAME TO v", "INSERT INTO v VALUES (2)"];
    assert_eq!(site.sends(&script).await, ["c {b:1}", "c {a:2}"]);
    assert_eq!(run(&site.client, "SELECT description ~ 'public.u' FROM cairn.jobs WHERE job_id = 1").await, "f");
    assert_eq!(site.sends(&["TRUNCATE v", "DROP TABLE v"]).await, ["t null"]);
    assert_eq!(site.state().await, "failed");
}

#[tokio::test(start_paused = true)]
async fn a_query_follows_retyped_renamed_and_replaced_columns() {
    let tables = "CREATE TYPE mood AS ENUM ('calm', 'cross'); CREATE TABLE t (id int PRIMARY KEY, m varchar(9), n int)";
    let feed = "INTO 'file:f' AS SELECT id, m, n * 2 AS twice FROM t WHERE n > 0 AND m <> 'cross'";
    let mut site = Site::new(tables, feed).await;
    let script = [
        "ALTER TABLE CONCURRENTLY t ALTER id TYPE bigint, ALTER m TYPE text, ALTER n TYPE numeric",
        "INSERT INTO t VALUES (5000000000, 'calm', 0.25), (1, 'cross', 1)",
        "ALTER TABLE t ALTER m TYPE mood USING m::mood; ALTER TABLE t RENAME n TO old",
        "INSERT INTO t VALUES (2, 'calm', 2), (3, 'cross', 3)",
        "DELETE FROM t WHERE id > 2",
        "ALTER TABLE t ADD new int DEFAULT 2; ALTER TABLE t DROP old",
        "UPDATE t SET new = 4",
        "ALTER TABLE t RENAME new TO n",
        "RESUME JOB 1",
    ];
    let sent: Vec<String> = site.sends(&script).await.iter().map(|text| text.replace("0.50", "0.5")).collect();
    let expected = [
        "c {id:5000000000,m:calm,twice:0.5}",
        "c {id:2,m:calm,twice:4}",
        "d {id:5000000000,m:calm,twice:0.5}",
        "u {id:2,m:calm,twice:8}",
    ];
    assert_eq!(sent, expected);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_column_leaves_the_select_list_and_the_whole_row() {
    let mut site = Site::new("CREATE TABLE t (a int, b int)", "INTO 'file:f' AS SELECT a, b, t AS c FROM t").await;
    let script = ["ALTER TABLE t DROP b, ADD d int", "INSERT INTO t VALUES (1, 2)"];
    assert_eq!(site.sends(&script).await, ["c {a:1,c:{a:1,d:2}}"]);
}

#[tokio::test(start_paused = true)]
async fn a_feed_whose_filter_loses_a_column_waits_for_a_new_column_or_query() {
    let mut site = Site::new("CREATE TABLE t (a int, b int)", "INTO 'file:f' AS SELECT a FROM t WHERE b > 0").await;
    assert_eq!(site.sends(&["INSERT INTO t VALUES (1, 1), (2, 0)", "ALTER TABLE t DROP b"]).await, ["c {a:1}"]);
    assert!(site.sends(&["INSERT INTO t VALUES (3)", "RESUME JOB 1"]).await.is_empty());
    assert_eq!(site.state().await, "paused");
    assert_eq!(site.sends(&["ALTER TABLE t ADD b bigint DEFAULT 1", "RESUME JOB 1"]).await, ["c {a:3}"]);
    assert!(site.sends(&["ALTER TABLE t DROP b", "INSERT INTO t VALUES (4), (5)"]).await.is_empty());
    assert_eq!(site.sends(&["ALTER CHANGEFEED 1 AS SELECT a AS x FROM t WHERE a > 4"]).await, ["c {x:5}"]);
    check(&site.client, &[("CREATE TABLE u ()", "0 rows"), ("ALTER CHANGEFEED 1 AS SELECT * FROM u", "0A000")]).await;
}

#[tokio::test(start_paused = true)]
async fn rows_that_get_a_new_key_are_sent_again() {
    let mut site = Site::new("CREATE TABLE t AS SELECT 1 AS a", "FOR TABLE t INTO 'file:f'").await;
    assert_eq!(site.sends(&["ALTER TABLE CONCURRENTLY t ALTER a TYPE bigint"]).await, ["r {a:1}"]);
    for change in ["ALTER TABLE t ADD PRIMARY KEY (a)", "ALTER TABLE t DROP CONSTRAINT t_pkey"] {
        assert_eq!(site.sends(&[change]).await, ["d {a:1}", "c {a:1}"], "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_without_its_privileges_pauses_and_keeps_its_history() {
    let mut site = Site::new("CREATE TABLE t AS SELECT 0 AS a", "FOR TABLE t INTO 'file:f'").await;
    assert_eq!(site.sends(&["ALTER SYSTEM SET cairn.history_retention = '1s'"]).await, ["r {a:0}"]);
    let causes = [
        ("REVOKE SELECT ON t FROM ann", "GRANT SELECT ON t TO ann"),
        ("REVOKE CONNECT ON DATABASE cairn FROM public", "GRANT CONNECT ON DATABASE cairn TO ann"),
        ("REVOKE USAGE ON SCHEMA public FROM public", "GRANT USAGE ON SCHEMA public TO ann"),
        ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "ALTER ROLE ann BYPASSRLS"),
    ];
    for (a, (cause, remedy)) in (1..).zip(causes) {
        assert!(site.sends(&[cause, "UPDATE t SET a = a + 1"]).await.is_empty());
        let summary = site.cluster.node(0).status().await["summary"].to_string();
        assert!(summary.contains("The changefeed job 1 is paused with error 42501."), "{summary}");
        assert_eq!(site.sends(&[remedy, "RESUME JOB 1"]).await, [format!("u {{a:{a}}}")]);
    }
    // Dropping the table does not lift the revocation.
    assert!(site.sends(&["REVOKE SELECT ON t FROM ann", "DELETE FROM t"]).await.is_empty());
    assert!(site.sends(&["DROP TABLE t", "RESUME JOB 1"]).await.is_empty());
    assert_eq!(site.sends(&["ALTER CHANGEFEED 1 OWNER TO root"]).await, ["d {a:4}"]);
}

#[tokio::test(start_paused = true)]
async fn a_table_in_a_closed_schema_is_not_sent() {
    let mut site = Site::new("CREATE TABLE t (a int); CREATE SCHEMA vault", "FOR TABLE t INTO 'file:f'").await;
    assert!(site.sends(&["ALTER TABLE t SET SCHEMA vault", "INSERT INTO vault.t VALUES (1)"]).await.is_empty());
    check(&site.client, &[(STATE, "paused"), ("ALTER CHANGEFEED 1 OWNER TO bob", "42501")]).await;
    assert!(site.sends(&["DROP TABLE vault.t", "RESUME JOB 1"]).await.is_empty());
    assert_eq!(site.sends(&["ALTER CHANGEFEED 1 OWNER TO root"]).await, ["c {a:1}"]);
}

#[tokio::test(start_paused = true)]
async fn a_feed_keeps_its_owner_from_being_dropped_until_it_is_reassigned() {
    let mut site = Site::new("CREATE TABLE t (a int)", "FOR TABLE t INTO 'file:f'").await;
    execute(&site.client, &["CREATE DATABASE other"]).await;
    execute(&connect_to(site.cluster.node(0), "other").await, &["REASSIGN OWNED BY ann TO bob"]).await;
    execute(&site.client, &["BEGIN; REASSIGN OWNED BY ann TO bob; ROLLBACK", "SET ROLE ann"]).await;
    assert_eq!(run(&site.client, "ALTER CHANGEFEED 1 OWNER TO bob").await, "42501");
    assert_eq!(run(&site.client, "RESET ROLE; DROP OWNED BY ann; DROP ROLE ann").await, "2BP01");
    let script =
        ["RESET ROLE; REASSIGN OWNED BY ann TO bob; DROP OWNED BY ann; DROP ROLE ann", "INSERT INTO t VALUES (1)"];
    assert_eq!(site.sends(&script).await, ["c {a:1}"]);
    assert!(site.sends(&["DROP OWNED BY bob"]).await.is_empty());
    check(&site.client, &[("DROP ROLE bob", "2BP01"), (STATE, "paused")]).await;
    execute(&site.client, &["SET ROLE bob", "CANCEL JOB 1", "RESET ROLE", "DROP ROLE bob"]).await;
}
