//! What an operator sees and changes on real nodes: lock waits across nodes, ALTER SYSTEM, the slow-statement log and the
//! debug bundle.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio_postgres::{Client, NoTls};

use crate::process::operator::{Operator, commands_of};
use crate::process::{Node, command, free_address, psql};

async fn connect(node: &Node) -> (Client, i32) {
    let (client, connection) = tokio_postgres::connect(&node.url, NoTls).await.unwrap();
    tokio::spawn(connection);
    let pid = client.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    (client, pid)
}

#[track_caller]
fn wait_for(node: &Node, query: &str, expected: &str) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let found = psql(&node.url, query);
        if found.trim_end() == expected {
            return;
        }
        assert!(Instant::now() < deadline, "{query}: {found:?}, not {expected:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_a_row_is_seen_and_cancelled_from_another_node() {
    let folder = tempfile::tempdir().unwrap();
    let first = Node::start(&folder.path().join("1"), &[]);
    let second = Node::start(&folder.path().join("2"), &["--join", &first.rpc]);
    psql(&first.url, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (7, 0)");
    let ((holder, holder_pid), (waiter, waiter_pid)) = (connect(&first).await, connect(&second).await);
    holder.batch_execute("BEGIN; UPDATE t SET n = 1").await.unwrap();
    let waiting = tokio::spawn(async move { waiter.batch_execute("UPDATE t SET n = 2 WHERE id = 7").await });

    let blocked = "SELECT node_id, session_id, blocked_by, waiting_for FROM cairn.sessions WHERE blocked_by <> '{}'";
    wait_for(&first, blocked, &format!("2|{waiter_pid}|{{{holder_pid}}}|row t.t_pkey (id)=(7)"));
    let activity = "SELECT wait_event, pg_blocking_pids(pid) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    wait_for(&first, activity, &format!("transactionid|{{{holder_pid}}}"));
    let pairs = "SELECT w.pid, h.pid FROM pg_locks w JOIN pg_locks h USING (locktype, transactionid) \
                 WHERE h.granted AND NOT w.granted";
    wait_for(&second, pairs, &format!("{waiter_pid}|{holder_pid}"));

    psql(&first.url, &format!("SELECT pg_cancel_backend({waiter_pid})"));
    assert_eq!(waiting.await.unwrap().unwrap_err().code().map(|code| code.code()), Some("57014"));
}

#[test]
fn alter_system_overrides_a_flag_and_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let flag = ["--range-bytes-max", "100MiB"];
    let mut node = Node::start(folder.path(), &flag);
    assert_eq!(psql(&node.url, "SHOW cairn.range_bytes_max"), "100MB\n");
    psql(&node.url, "ALTER SYSTEM SET cairn.range_bytes_max = '64kB'");

    node.restart(folder.path(), &flag);
    assert_eq!(psql(&node.url, "SHOW cairn.range_bytes_max"), "64kB\n");
    psql(&node.url, "CREATE TABLE t (id int PRIMARY KEY, filler text)");
    psql(&node.url, "INSERT INTO t SELECT id, repeat('x', 1000) FROM generate_series(1, 100) id");
    wait_for(&node, "SELECT count(*) > 0 FROM cairn.ranges WHERE start_name ~ '^t.t_pkey \\(id\\)=\\(\\d+\\)$'", "t");
    wait_for(&node, "SELECT count(*) > 0 FROM cairn.placement_log WHERE key_name LIKE 't.t_pkey (id)=(%'", "t");

    psql(&node.url, "ALTER SYSTEM RESET cairn.range_bytes_max");
    assert_eq!(psql(&node.url, "SHOW cairn.range_bytes_max"), "100MB\n");
}

#[test]
fn slow_statements_and_errors_are_logged_without_their_values() {
    let [sql, rpc, http] = [(); 3].map(|()| free_address());
    let mut start = command();
    start.args(["start", "--in-memory", "--sql-addr", &sql, "--rpc-addr", &rpc, "--http-addr", &http]);
    let child = start.env_remove("CAIRN_LOG").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut node = Node { child, url: format!("postgresql://root@{sql}/cairn"), sql, rpc, http };
    BufReader::new(node.child.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    psql(&node.url, "SELECT 'unlogged' AS first");
    psql(&node.url, "ALTER SYSTEM SET log_min_duration_statement = '20ms'");
    psql(&node.url, "SELECT pg_sleep(0.03), 'sesame' AS second");
    psql(&node.url, "CREATE TABLE guest (name text CONSTRAINT short CHECK (length(name) < 3))");
    let mut wire = crate::wire::Wire::session(&node.sql);
    (0..3).for_each(|_| assert_eq!(wire.query("INSERT INTO guest VALUES ('sesame')").state(), "23514"));
    assert_eq!(wire.query("ALTER USER root PASSWORD 'it's sesame'").state(), "42601");
    assert_eq!(
        wire.query("SET log_min_error_statement = fatal").errors.len() + wire.query("SELECT 1 / 0").errors.len(),
        1
    );
    node.stop();

    let log = std::io::read_to_string(node.child.stderr.take().unwrap()).unwrap();
    assert!(log.contains("\"statement\":\"SELECT pg_sleep($1), $2 AS second\""), "{log}");
    assert!(!log.contains("sesame") && !log.contains("AS first"), "{log}");
    let errors: Vec<&str> = log.lines().filter(|line| line.contains("client_error")).collect();
    let [violation, malformed] = errors[..] else { panic!("{log}") };
    assert!(violation.contains("constraint short of public.guest") && violation.contains("VALUES ($1)"), "{log}");
    assert!(malformed.contains(r#""statement":"ALTER USER""#), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_debug_bundle_has_no_values() {
    let operator = Operator::new();
    for statement in [
        "CREATE TABLE t (name text PRIMARY KEY DEFAULT 'sesame' CHECK (name <> 'sesame!'), n int)",
        "CREATE INDEX ON t (n) WHERE name > 'sesame'",
        "INSERT INTO t VALUES ('sesame', 1), ('sesame seed', 2)",
        "ALTER TABLE t SPLIT AT VALUES ('sesame seed')",
    ] {
        psql(&operator.node.url, statement);
    }
    wait_for(&operator.node, "SELECT count(*) FROM cairn.ranges WHERE start_name LIKE '%sesame%'", "1");
    let (holder, _) = connect(&operator.node).await;
    holder.batch_execute("BEGIN; UPDATE t SET n = 3 WHERE name = 'sesame'").await.unwrap();

    operator.prints("cairn debug bundle -o bundle.tar.gz", "wrote bundle.tar.gz");
    operator.fails_with("cairn debug bundle -o bundle.tar.gz", "cannot write bundle.tar.gz");
    assert_eq!(operator.shell("tar -xzOf bundle.tar.gz cairn-debug/errors.txt").unwrap(), "");
    let contents = operator.shell("tar -xzOf bundle.tar.gz").unwrap();
    for kept in ["BEGIN; UPDATE t SET n = $1 WHERE name = $2", "t.t_pkey (name)=(…)", "cairn_sql_statements_total"] {
        assert!(contents.contains(kept), "{kept}");
    }
    assert_eq!(contents.lines().find(|line| line.contains("sesame")), None);
}

#[test]
fn the_commands_of_the_manual_work() {
    let page = std::fs::read_to_string("../../../docs/operations/monitoring.md").unwrap();
    Operator::new().shell(&commands_of(&page)).unwrap();
}
