//! READ COMMITTED gives no 40001 where PostgreSQL gives none: for long statements on busy tables, for rows that are fetched piece by
//! piece, and beside schema changes.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use gateway::Server;
use sql::session::Session;

use crate::support::{Answer, block_on, commit_later, connect, must, remote_cluster, run, server};

async fn session(server: &Arc<Server>) -> Session {
    let mut session = connect(server).await;
    run(&mut session, "SET default_transaction_isolation = 'read committed'").await.unwrap();
    session
}

/// Rows as lines of values with spaces between them.
fn lines(answer: &Answer) -> Vec<String> {
    answer.rows.iter().map(|row| row.iter().flatten().cloned().collect::<Vec<_>>().join(" ")).collect()
}

async fn ask(session: &mut Session, text: &str) -> Vec<String> {
    lines(&must(session, text).await)
}

fn restarts(plan: &[String]) -> u32 {
    plan.iter().find_map(|line| line.strip_prefix("Restarts: ")).map_or(0, |count| count.parse().unwrap())
}

/// Another session keeps changing a row in each batch that the statement has not locked yet.
#[test]
fn a_long_statement_does_not_restart_for_each_batch() {
    // The third attempt locks all rows before it restarts.
    let statements = [
        ("READ COMMITTED", "UPDATE item SET n = n + 1"),
        ("SERIALIZABLE", "UPDATE item SET n = n + 1"),
        ("READ COMMITTED", "UPDATE item SET n = n + step FROM one"),
        ("READ COMMITTED", "SELECT * FROM item, one FOR UPDATE OF item"),
        ("READ COMMITTED", "DELETE FROM item USING one"),
    ];
    for (level, statement) in statements {
        block_on(async {
            let (server, below) = remote_cluster(Vec::new()).await;
            let (mut long, mut short) = (session(&server).await, session(&server).await);
            ask(&mut long, "CREATE TABLE item (id int PRIMARY KEY, n int); CREATE TABLE one AS SELECT 1 AS step").await;
            ask(&mut long, "INSERT INTO item SELECT g, 0 FROM generate_series(1, 20000) g").await;
            // Lets the load's intents be resolved.
            ask(&mut long, "SELECT pg_sleep(1)").await;
            below.set_latency(Duration::from_millis(1));
            let (is_done, changed) = (Cell::new(false), Cell::new(0));
            let explain = async {
                ask(&mut long, &format!("BEGIN ISOLATION LEVEL {level}")).await;
                let plan = ask(&mut long, &format!("EXPLAIN ANALYZE {statement}")).await;
                is_done.set(true);
                plan
            };
            let change = async {
                let ids: Vec<String> = (1..=40).map(|part| (part * 500).to_string()).collect();
                let free = format!("SELECT id FROM item WHERE id IN ({}) FOR UPDATE SKIP LOCKED", ids.join(", "));
                while !is_done.get() {
                    let mut ids = ask(&mut short, &format!("BEGIN; {free}")).await;
                    changed.set(changed.get() + ids.len());
                    ids.push("0".to_owned());
                    ask(&mut short, &format!("UPDATE item SET n = n + 1 WHERE id IN ({}); COMMIT", ids.join(", ")))
                        .await;
                }
            };
            let (plan, ()) = tokio::join!(explain, change);
            assert_eq!(restarts(&plan), 3, "{level}, {statement}: {plan:?}");
            let by_the_long_one = match statement.split(' ').next() {
                Some("UPDATE") => 20000,
                Some("SELECT") => 0,
                _ => return assert_eq!(ask(&mut long, "SELECT count(*) FROM item").await, ["0"]),
            };
            let sum = changed.get() + by_the_long_one;
            assert_eq!(ask(&mut long, "SELECT sum(n) FROM item").await, [sum.to_string()], "{statement}");
        });
    }
}

/// Jobs are added and completed continuously. At any read timestamp, one of the statement's rows is new, and changes before the
/// statement reaches it.
#[tokio::test(start_paused = true)]
async fn a_statement_ends_although_there_are_always_new_rows_that_change() {
    let server = server(Vec::new()).await;
    let (mut long, mut worker) = (session(&server).await, session(&server).await);
    ask(&mut long, "CREATE TABLE job (id int PRIMARY KEY, state text, n int); CREATE INDEX ON job (state)").await;
    ask(&mut long, "INSERT INTO job VALUES (0, 'new', 0)").await;
    let is_done = Cell::new(false);
    let update = async {
        let slow = "UPDATE job SET n = n + 100 WHERE state = 'new' AND (id > 0 OR pg_sleep(1) IS NOT NULL) RETURNING *";
        ask(&mut long, "SELECT pg_sleep(0.15)").await;
        let rows = ask(&mut long, slow).await;
        is_done.set(true);
        rows
    };
    let work = async {
        let mut id = 1;
        while !is_done.get() {
            let (done, touched, gone) = (id, id + 1, id + 2);
            let add = format!("INSERT INTO job VALUES ({done}, 'new', 0), ({touched}, 'new', 0), ({gone}, 'new', 0)");
            ask(&mut worker, &format!("BEGIN; {add}; COMMIT; SELECT pg_sleep(0.3)")).await;
            // The statement may have locked them meanwhile.
            let change = format!(
                "SET LOCAL lock_timeout = 1; UPDATE job SET state = 'done' WHERE id = {done};
                UPDATE job SET n = n + 1 WHERE id = {touched}; DELETE FROM job WHERE id = {gone}"
            );
            if let Err(error) = run(&mut worker, &change).await {
                assert_eq!(error.state(), "55P03");
            }
            id += 3;
        }
    };
    let (rows, ()) = tokio::join!(update, work);
    assert!(rows.len() > 4, "{rows:?}");
    assert!(rows[1..].iter().all(|row| row.ends_with(" new 101")), "only those that are still new: {rows:?}");
    assert_eq!(ask(&mut long, "SELECT count(*) FROM job WHERE state = 'done' AND n > 0").await, ["0"]);
}

/// More rows than are held in memory, and then one that was changed.
#[tokio::test(start_paused = true)]
async fn no_row_leaves_before_the_last_lock() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE item (id int PRIMARY KEY, n int)").await;
    ask(&mut one, "INSERT INTO item SELECT g, 0 FROM generate_series(1, 3000) g").await;
    ask(&mut two, "BEGIN; UPDATE item SET n = 1 WHERE id = 3000").await;
    let wide = "SELECT id, n, repeat('x', 5000) FROM item FOR UPDATE";
    let (rows, ()) = tokio::join!(ask(&mut one, wide), commit_later(&mut two));
    let expected = (1..=3000).map(|id| format!("{id} {} {}", id / 3000, "x".repeat(5000)));
    assert!(rows.into_iter().eq(expected));
}

/// Execute with a limit on rows, as asyncpg's `fetchrow` sends it.
#[tokio::test(start_paused = true)]
async fn the_first_row_of_a_portal_waits_for_its_writer() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 0)").await;
    let mut n = 0;
    for level in ["READ COMMITTED", "SERIALIZABLE"] {
        for from in ["item WHERE id = 1", "item JOIN generate_series(1, 1) id USING (id)"] {
            n += 1;
            ask(&mut two, "BEGIN; UPDATE item SET n = n + 1").await;
            ask(&mut one, &format!("BEGIN ISOLATION LEVEL {level}")).await;
            one.parse("", &format!("SELECT n FROM {from} FOR UPDATE OF item"), &[]).await.unwrap();
            one.bind("", "", Vec::new(), &[]).await.unwrap();
            let mut answer = Answer::default();
            let (executed, ()) = tokio::join!(one.execute("", 1, &mut answer), commit_later(&mut two));
            executed.unwrap_or_else(|error| panic!("{level}, {from}: {error}"));
            assert_eq!(lines(&answer), [n.to_string()]);
            ask(&mut one, "COMMIT").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn copy_of_a_statement_that_writes_waits_for_others() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 0)").await;
    ask(&mut two, "BEGIN; UPDATE item SET n = 1").await;
    let copy = run(&mut one, "COPY (UPDATE item SET n = n + 1 RETURNING n) TO STDOUT");
    let (answer, ()) = tokio::join!(copy, commit_later(&mut two));
    assert_eq!(answer.unwrap().copied, b"2\n");
}

/// PostgreSQL 15 returns the same results.
#[tokio::test(start_paused = true)]
async fn a_cursor_rechecks_rows_that_have_changed_since_it_was_opened() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE job (id int PRIMARY KEY, state text, n int); CREATE INDEX ON job (state)").await;
    for condition in ["state = 'new' AND n < 10", "state || '' = 'new' AND n < 10"] {
        ask(&mut one, "DELETE FROM job; INSERT INTO job SELECT g, 'new', 0 FROM generate_series(1, 7) g").await;
        let query = format!("SELECT id, n * 2 FROM job WHERE {condition} ORDER BY id + 0 LIMIT 3 FOR UPDATE");
        assert_eq!(ask(&mut one, &format!("BEGIN; DECLARE c CURSOR FOR {query}; FETCH c")).await, ["1 0"]);
        let changes = "UPDATE job SET state = 'done' WHERE id = 2; UPDATE job SET n = 10 WHERE id = 3;
            DELETE FROM job WHERE id = 4; UPDATE job SET n = 4 WHERE id = 5";
        ask(&mut two, changes).await;
        assert_eq!(ask(&mut one, "FETCH ALL c").await, ["5 8", "6 0"], "{condition}");
        ask(&mut one, "UPDATE job SET n = n + 1 WHERE id = 5; COMMIT").await;
        assert_eq!(ask(&mut two, "SELECT n FROM job WHERE id = 5").await, ["5"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cursor_skips_a_job_that_another_worker_has_replaced() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE job (id int PRIMARY KEY); INSERT INTO job VALUES (1), (2), (3)").await;
    let open = "BEGIN; DECLARE c CURSOR FOR SELECT id FROM job ORDER BY id + 0 FOR UPDATE SKIP LOCKED; FETCH c";
    assert_eq!(ask(&mut one, open).await, ["1"]);
    ask(&mut two, "DELETE FROM job WHERE id = 2; INSERT INTO job VALUES (4)").await;
    assert_eq!(ask(&mut one, "FETCH ALL c").await, ["3"]);
}

#[tokio::test(start_paused = true)]
async fn a_cursor_over_a_join_locks_its_rows_when_it_is_opened() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 0), (2, 0)").await;
    ask(&mut two, "BEGIN; UPDATE item SET n = 1 WHERE id = 2").await;
    let query = "SELECT a.id, b.n FROM item a JOIN item b USING (id) ORDER BY 1 FOR UPDATE";
    let fetch = format!("BEGIN; DECLARE c CURSOR FOR {query}; FETCH c; FETCH c; COMMIT");
    let (rows, ()) = tokio::join!(ask(&mut one, &fetch), commit_later(&mut two));
    assert_eq!(rows, ["1 0", "2 1"]);
}

const FAMILY: &str = "CREATE SCHEMA s; CREATE TABLE s.parent (id int PRIMARY KEY); CREATE TABLE s.other (a int);
    CREATE TABLE s.child (id int PRIMARY KEY, p int REFERENCES s.parent); CREATE TABLE s.grandchild (c int REFERENCES s.child);
    INSERT INTO s.parent VALUES (1); INSERT INTO s.other VALUES (1)";

/// Whether the schema change waits or not, the transaction goes on and commits.
#[tokio::test(start_paused = true)]
async fn a_writer_outlives_schema_changes() {
    let cases = [
        ("SELECT * FROM s.other; INSERT INTO s.parent VALUES (2)", "ALTER TABLE s.other ADD b int"),
        ("SELECT * FROM s.other; INSERT INTO s.parent VALUES (2)", "DROP TABLE s.other"),
        ("INSERT INTO s.parent VALUES (2)", "DROP TABLE s.child CASCADE"),
        ("INSERT INTO s.grandchild VALUES (NULL)", "DROP TABLE s.parent CASCADE"),
        ("INSERT INTO s.child VALUES (1, NULL)", "DROP TABLE s.grandchild"),
        ("INSERT INTO s.grandchild VALUES (NULL)", "TRUNCATE s.parent CASCADE"),
        ("INSERT INTO s.other VALUES (2)", "DROP SCHEMA s CASCADE"),
    ];
    for (work, change) in cases {
        let server = server(Vec::new()).await;
        let (mut writer, mut changer) = (session(&server).await, session(&server).await);
        ask(&mut writer, FAMILY).await;
        ask(&mut writer, &format!("BEGIN; {work}")).await;
        let end = async {
            ask(&mut writer, "SELECT pg_sleep(1)").await;
            run(&mut writer, "SELECT 1; COMMIT").await.map(drop)
        };
        let (_, ended) = tokio::join!(ask(&mut changer, change), end);
        ended.unwrap_or_else(|error| panic!("{change}: {error}"));
    }
}

/// The old plan would read the rows that the table had before.
#[tokio::test(start_paused = true)]
async fn a_restarted_statement_uses_the_schema_of_its_new_timestamp() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (session(&server).await, session(&server).await);
    ask(&mut one, "CREATE TABLE item (id int PRIMARY KEY, n int); CREATE TABLE price (p int)").await;
    ask(&mut one, "INSERT INTO item VALUES (1, 0); INSERT INTO price VALUES (10)").await;
    ask(&mut two, "BEGIN; UPDATE item SET n = 1; TRUNCATE price; INSERT INTO price VALUES (20)").await;
    let update = "UPDATE item SET n = n + (SELECT p FROM price) RETURNING n";
    let (rows, ()) = tokio::join!(ask(&mut one, update), commit_later(&mut two));
    assert_eq!(rows, ["21"]);
}
