//! A change feed follows changes of the schema and of roles. If it cannot, it pauses and later continues without a loss.

use std::collections::{BTreeMap, BTreeSet};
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
    /// The values that those messages leave a consumer with, by key.
    rows: BTreeMap<String, String>,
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
        let store = Store::of_url("file:", Some(&files), false).unwrap();
        Site { cluster, client, store, seen: BTreeSet::new(), rows: BTreeMap::new() }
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
                    match &value["after"] {
                        Value::Null => self.rows.remove(&key.to_string()),
                        after => self.rows.insert(key.to_string(), after.to_string().replace('"', "")),
                    };
                }
            }
        }
        messages
    }

    fn keys(&self) -> Vec<&str> {
        self.rows.keys().map(String::as_str).collect()
    }

    fn values(&self) -> Vec<&str> {
        self.rows.values().map(String::as_str).collect()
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
    assert_eq!(site.sends(&["ALTER TABLE t ADD b bigint DEFAULT 1", "RESUME JOB 1"]).await, ["c {a:2}", "c {a:3}"]);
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
async fn a_retyped_key_column_replaces_the_keys_whose_json_changes() {
    let tables = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 7)";
    let mut site = Site::new(tables, "INTO 'file:f' AS SELECT n FROM t").await;
    let script = ["ALTER TABLE t ALTER id TYPE bigint", "ALTER TABLE t ALTER id TYPE numeric"];
    assert_eq!(site.sends(&script).await, ["r {n:7}"]);
    for (ty, key) in [
        ("text", r#"{"id":"1"}"#),
        ("uuid USING md5(id)::uuid", r#"{"id":"c4ca4238-a0b9-2382-0dcc-509a6f75849b"}"#),
        ("timestamp USING '2020-01-01'", r#"{"id":"2020-01-01T00:00:00"}"#),
        ("timestamptz", r#"{"id":"2020-01-01T00:00:00+00:00"}"#),
    ] {
        let change = format!("ALTER TABLE t ALTER id TYPE {ty}");
        assert_eq!(site.sends(&[change.as_str()]).await, ["d {n:7}", "c {n:7}"], "{ty}");
        assert_eq!(site.keys(), [key]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_key_column_keeps_its_name_in_the_keys_of_a_select_list() {
    for (list, key) in [("n", r#"{"id":1}"#), ("*", r#"{"tid":1}"#)] {
        let feed = format!("INTO 'file:f' AS SELECT {list} FROM t");
        let mut site = Site::new("CREATE TABLE t (id int PRIMARY KEY, n int)", &feed).await;
        site.sends(&["ALTER TABLE t RENAME id TO tid"]).await;
        // The job restarts from a checkpoint that follows the rename.
        site.sends(&[]).await;
        let alter = format!("ALTER CHANGEFEED 1 AS SELECT {list} FROM t WHERE n > 0");
        site.sends(&["PAUSE JOB 1", alter.as_str(), "RESUME JOB 1", "INSERT INTO t VALUES (1, 7)"]).await;
        assert_eq!(site.keys(), [key]);
        site.sends(&["ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n)"]).await;
        assert_eq!(site.keys(), [r#"{"n":7}"#]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_keeps_the_keys_of_a_table_whose_partitions_come_and_go() {
    let tables = "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF t DEFAULT;
        INSERT INTO t VALUES (1), (2); CREATE TABLE a (LIKE t); CREATE TABLE b (LIKE t INCLUDING ALL);
        CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO a VALUES (3); INSERT INTO c VALUES (3), (4)";
    let mut site = Site::new(tables, "FOR TABLE t INTO 'file:f'").await;
    site.sends(&[]).await;
    let steps: [(&str, &[&str]); 7] = [
        ("ALTER TABLE t ATTACH PARTITION a FOR VALUES IN (3)", &["c {id:3}"]),
        (
            "DELETE FROM t WHERE id = 2; INSERT INTO b VALUES (2); ALTER TABLE t ATTACH PARTITION b FOR VALUES IN (2, 5)",
            &["d {id:2}", "c {id:2}"],
        ),
        (
            "ALTER TABLE t DETACH PARTITION a; ALTER TABLE t ATTACH PARTITION c FOR VALUES IN (3, 4)",
            &["d {id:3}", "c {id:3}", "c {id:4}"],
        ),
        ("TRUNCATE b; INSERT INTO t VALUES (5)", &["d {id:2}", "c {id:5}"]),
        ("DELETE FROM t WHERE id = 3; DROP TABLE c", &["d {id:3}", "d {id:4}"]),
        ("CREATE TABLE d PARTITION OF t FOR VALUES IN (6); INSERT INTO t VALUES (6)", &["c {id:6}"]),
        ("ALTER TABLE t DETACH PARTITION d", &["d {id:6}"]),
    ];
    for (step, expected) in steps {
        assert_eq!(site.sends(&[step]).await, expected, "{step}");
        let rows = run(&site.client, "SELECT '{id:' || id || '}' FROM t ORDER BY id").await;
        assert_eq!(site.values().join(" "), rows, "{step}");
    }
    assert_eq!(site.sends(&["TRUNCATE t"]).await, ["t null"]);
}

#[tokio::test(start_paused = true)]
async fn a_feed_pauses_at_a_child_that_it_does_not_list() {
    let mut site = Site::new("CREATE TABLE t (a int)", "FOR TABLE t INTO 'file:f'").await;
    assert!(site.sends(&["CREATE TABLE u () INHERITS (t); INSERT INTO t VALUES (1)"]).await.is_empty());
    assert_eq!(site.state().await, "paused");
    assert_eq!(site.sends(&["ALTER TABLE u NO INHERIT t", "RESUME JOB 1"]).await, ["c {a:1}"]);
    assert!(site.sends(&["ALTER TABLE u INHERIT t; INSERT INTO t VALUES (2)"]).await.is_empty());
    assert_eq!(site.sends(&["ALTER CHANGEFEED 1 SET (omit_children)"]).await, ["c {a:2}"]);
}

#[tokio::test(start_paused = true)]
async fn renamed_labels_fields_and_key_columns_are_sent() {
    let tables =
        "CREATE TYPE mood AS ENUM ('calm', 'cross'); CREATE DOMAIN state AS mood; CREATE TYPE pair AS (s state);
        CREATE TABLE t (id pair PRIMARY KEY, seen mood[]); INSERT INTO t VALUES ('(calm)', '{cross}')";
    let mut site = Site::new(tables, "FOR TABLE t INTO 'file:f'").await;
    site.sends(&[]).await;
    for (change, count, key) in [
        ("ALTER TYPE mood ADD VALUE 'sad'", 0, r#"{"id":{"s":"calm"}}"#),
        ("ALTER TYPE mood RENAME VALUE 'cross' TO 'angry'", 1, r#"{"id":{"s":"calm"}}"#),
        ("ALTER TYPE mood RENAME VALUE 'calm' TO 'still'", 2, r#"{"id":{"s":"still"}}"#),
        ("ALTER TYPE pair RENAME ATTRIBUTE s TO m", 2, r#"{"id":{"m":"still"}}"#),
        ("ALTER TABLE t RENAME id TO key", 2, r#"{"key":{"m":"still"}}"#),
    ] {
        assert_eq!(site.sends(&[change]).await.len(), count, "{change}");
        assert_eq!(site.keys(), [key], "{change}");
    }
    assert_eq!(site.values(), ["{key:{m:still},seen:[angry]}"]);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_gets_the_values_of_a_column_that_replaces_another() {
    let tables =
        "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 10), (2, 200), (3, 300), (4, 150)";
    let (add, fill) = ("ALTER TABLE t ADD new bigint", "UPDATE t SET new = 400 - id * 100");
    let (aside, swap) = ("ALTER TABLE t RENAME n TO old", "ALTER TABLE t RENAME new TO n");
    let migrations: [&[&str]; 5] = [
        &[add, fill, "ALTER TABLE t RENAME n TO old; ALTER TABLE t RENAME new TO n"],
        &[add, fill, aside, swap, "ALTER TABLE t DROP old"],
        &[add, fill, "ALTER TABLE t DROP n", swap],
        &["ALTER TABLE t DROP n, ADD n bigint; UPDATE t SET n = 400 - id * 100"],
        &[aside, add, fill, "ALTER TABLE t DROP old; ALTER TABLE t RENAME new TO old"],
    ];
    for migration in migrations {
        let mut site = Site::new(tables, "INTO 'file:f' AS SELECT id, n FROM t WHERE n > 100").await;
        assert_eq!(site.sends(&[]).await.len(), 3);
        let mut sent = Vec::new();
        for &statement in migration {
            sent.extend(site.sends(&[statement]).await);
            // The job restarts between the steps, and may have paused while the column was missing.
            sent.extend(site.sends(&["PAUSE JOB 1", "RESUME JOB 1"]).await);
        }
        sent.sort();
        assert_eq!(sent, ["c {id:1,n:300}", "d {id:3,n:300}", "d {id:4,n:150}"], "{migration:?}");
        assert_eq!(site.values(), ["{id:1,n:300}", "{id:2,n:200}"], "{migration:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_of_all_columns_sends_the_rows_in_which_a_name_gets_other_values() {
    let plain = "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a')";
    let partitioned = "CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY LIST (id);
        CREATE TABLE rest PARTITION OF t DEFAULT; INSERT INTO t VALUES (1, 'a')";
    let steps: [(&str, &[&str]); 9] = [
        ("ALTER TABLE t ADD n int", &[]),
        ("ALTER TABLE t DROP n, ADD w int NOT NULL DEFAULT 5", &["u {id:1,v:a,w:5}"]),
        (
            "ALTER TABLE t RENAME v TO o; ALTER TABLE t RENAME w TO v; ALTER TABLE t RENAME o TO w",
            &["u {id:1,w:a,v:5}"],
        ),
        ("ALTER TABLE t RENAME w TO x", &["u {id:1,x:a,v:5}"]),
        ("ALTER TABLE t DROP x", &[]),
        ("ALTER TABLE t ADD x text", &["u {id:1,v:5,x:null}"]),
        ("ALTER TABLE t ALTER v TYPE text USING v + 1", &["u {id:1,v:6,x:null}"]),
        ("ALTER TABLE t ADD y int DEFAULT 7, ALTER v TYPE text USING v || ''", &["u {id:1,v:6,x:null,y:7}"]),
        ("ALTER TABLE t ALTER y TYPE bigint", &[]),
    ];
    for tables in [plain, partitioned] {
        let mut site = Site::new(tables, "FOR TABLE t INTO 'file:f'").await;
        site.sends(&[]).await;
        for (step, expected) in steps {
            assert_eq!(site.sends(&[step]).await, expected, "{step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_follows_its_new_column_and_a_whole_row_has_both() {
    let mut site =
        Site::new("CREATE TABLE t AS SELECT 1 AS a, 2 AS b", "INTO 'file:f' AS SELECT a, t AS c FROM t").await;
    let script = ["ALTER TABLE t RENAME a TO a0; ALTER TABLE t RENAME b TO a", "UPDATE t SET a = 3"];
    assert_eq!(site.sends(&script).await.len(), 3);
    let row: Value = serde_json::json!({"a": 3, "c": {"a0": 1, "a": 3}});
    assert_eq!(site.values(), [row.to_string().replace('"', "")]);
}

#[tokio::test(start_paused = true)]
async fn a_new_expression_of_a_virtual_column_is_sent() {
    let tables = "CREATE TABLE t (a int, b int GENERATED ALWAYS AS (a * 2) VIRTUAL); INSERT INTO t VALUES (1)";
    let mut site = Site::new(tables, "INTO 'file:f' AS SELECT b FROM t").await;
    assert_eq!(site.sends(&["ALTER TABLE t ALTER b SET EXPRESSION AS (a * 3)"]).await, ["r {b:2}", "u {b:3}"]);
}

#[tokio::test(start_paused = true)]
async fn no_feed_is_created_whose_history_cannot_be_protected() {
    let mut options = options(3);
    options.knobs.gc_ttl = Duration::from_secs(1);
    let mut cluster = start_in_virtual_time(options).await;
    let leader = (0..3).find(|index| cluster.node(*index).placement().cluster_state().is_some()).unwrap();
    let gateway = (leader + 1) % 3;
    cluster.set_external_dir(ExternalDir::Memory(Arc::default()));
    cluster.stop(gateway).await;
    cluster.restart(gateway).await.unwrap();
    let client = connect(cluster.node(gateway)).await;
    execute(&client, &["CREATE TABLE t (id int PRIMARY KEY)"]).await;
    // The next leader cannot know that this transaction has kept the history.
    let holder = cluster.node(gateway).txn().begin(txn::TxnOptions::default()).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    cluster.stop(leader).await;
    let create = format!("CREATE CHANGEFEED FOR TABLE t INTO 'file:f' AS OF SYSTEM TIME '{}'", holder.timestamp().at.0);
    assert_eq!(run(&client, &create).await, "40001");
    assert_eq!(run(&client, "SELECT count(*) FROM cairn.jobs WHERE kind = 'changefeed'").await, "0");
}

#[tokio::test(start_paused = true)]
async fn only_the_owner_controls_a_feed() {
    let site = Site::new("CREATE TABLE t (a int)", "FOR TABLE t INTO 'file:f'").await;
    for (action, state) in [("PAUSE", "paused"), ("RESUME", "running")] {
        let control = format!("{action} JOB 1");
        execute(&site.client, &["SET ROLE bob"]).await;
        assert_eq!(run(&site.client, &control).await, "42501");
        execute(&site.client, &["SET ROLE ann", control.as_str(), "RESET ROLE"]).await;
        assert_eq!(site.state().await, state);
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
