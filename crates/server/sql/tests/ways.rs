//! A statement does the same whichever way it is run: drivers choose the way, and their users do not know which.

use sql::SqlResult;
use sql::session::Session;

use crate::support::{Answer, block_on, commit_later, must, run, two_sessions};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Simple,
    /// Execute with this row limit. asyncpg's `fetchval` sends 1.
    Execute(u32),
    /// SQL that encloses the statement, which replaces `{}`.
    Within(&'static str),
}

/// The cursor is never fetched, so its query runs at the commit.
const UNFETCHED: Way = Way::Within("DECLARE c CURSOR WITH HOLD FOR {}");

const WAYS: [Way; 11] = [
    Way::Simple,
    Way::Execute(0),
    Way::Execute(1),
    Way::Execute(2),
    Way::Within("PREPARE p AS {}; EXECUTE p; DEALLOCATE p"),
    Way::Within("DECLARE c CURSOR FOR {}; FETCH c"),
    UNFETCHED,
    Way::Within("EXPLAIN ANALYZE {}"),
    Way::Within("COPY ({}) TO STDOUT"),
    Way::Within("CREATE TABLE made AS {}"),
    Way::Within("EXPLAIN ANALYZE CREATE TABLE made AS {}"),
];

impl Way {
    /// In a transaction block.
    async fn run(self, session: &mut Session, query: &str) -> SqlResult<Answer> {
        match self {
            Way::Simple => run(session, query).await,
            Way::Within(others) => run(session, &others.replace("{}", query)).await,
            Way::Execute(rows) => {
                let mut answer = Answer::default();
                session.parse("", query, &[]).await?;
                session.bind("", "", Vec::new(), &[]).await?;
                session.execute("", rows, &mut answer).await.map(|()| answer)
            }
        }
    }
}

async fn ask(session: &mut Session, text: &str) -> Vec<String> {
    let answer = must(session, text).await;
    answer.rows.into_iter().flatten().flatten().collect()
}

/// Two sessions, and a table with one row.
async fn pair() -> (Session, Session) {
    let (mut one, two) = two_sessions().await;
    ask(&mut one, "CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 0)").await;
    (one, two)
}

fn ways_that_fail(is_right: impl AsyncFn(Way) -> bool) -> Vec<Way> {
    WAYS.into_iter().filter(|way| !block_on(is_right(*way))).collect()
}

#[test]
fn an_advisory_lock_survives_a_restart_of_the_next_statement() {
    let failed = ways_that_fail(async |way| {
        let (mut one, mut two) = pair().await;
        ask(&mut one, "BEGIN ISOLATION LEVEL READ COMMITTED").await;
        way.run(&mut one, "SELECT pg_try_advisory_xact_lock(7) AS got").await.unwrap();
        ask(&mut two, "BEGIN; UPDATE item SET n = 1").await;
        let (n, ()) = tokio::join!(ask(&mut one, "UPDATE item SET n = n + 1 RETURNING n"), commit_later(&mut two));
        assert_eq!(n, ["2"]);
        let while_open = ask(&mut two, "SELECT pg_try_advisory_xact_lock(7)").await;
        ask(&mut one, "COMMIT").await;
        let is_free = if way == UNFETCHED { "t" } else { "f" };
        while_open == [is_free] && ask(&mut two, "SELECT pg_try_advisory_xact_lock(7)").await == ["t"]
    });
    assert!(failed.is_empty(), "{failed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_statement_that_has_released_an_advisory_lock_is_not_retried() {
    for begin in ["SELECT", "BEGIN ISOLATION LEVEL READ COMMITTED", "BEGIN ISOLATION LEVEL REPEATABLE READ"] {
        let (mut one, mut two) = pair().await;
        ask(&mut one, "SELECT pg_advisory_lock(7), pg_advisory_lock(7)").await;
        ask(&mut one, begin).await;
        ask(&mut two, "BEGIN; UPDATE item SET n = 1").await;
        let text = "WITH released AS MATERIALIZED (SELECT pg_advisory_unlock(7)::int AS id)
                    UPDATE item SET n = n + 1 WHERE id = (SELECT id FROM released)";
        let (result, ()) = tokio::join!(run(&mut one, text), commit_later(&mut two));
        assert_eq!(result.err().as_ref().map(|error| error.state()), Some("40001"), "{begin}");
        assert_eq!(ask(&mut two, "SELECT pg_try_advisory_lock(7)").await, ["f"], "{begin}: it was locked twice");
    }
}

#[test]
fn a_notification_leaves_with_the_commit_of_its_transaction_and_no_other() {
    let failed = ways_that_fail(async |way| {
        let (mut one, mut two) = pair().await;
        ask(&mut two, "LISTEN news").await;
        let mut heard = Vec::new();
        for end in ["ROLLBACK; SELECT 1", "COMMIT"] {
            ask(&mut one, "BEGIN").await;
            way.run(&mut one, &format!("SELECT pg_notify('news', '{end}') IS NULL AS never")).await.unwrap();
            ask(&mut one, end).await;
            two.wait_for_delivery().await;
            heard.extend(two.take_notifications().unwrap().iter().map(|notification| notification.payload.to_string()));
        }
        heard == ["COMMIT"]
    });
    assert!(failed.is_empty(), "{failed:?}");
}

/// The transaction has done nothing else, so the client cannot tell that it has taken another snapshot.
#[tokio::test(start_paused = true)]
async fn a_first_statement_starts_its_transaction_over() {
    for way in [Way::Simple, Way::Execute(0), Way::Execute(1)] {
        let (mut one, mut two) = pair().await;
        ask(&mut two, "BEGIN; UPDATE item SET n = 1").await;
        ask(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ").await;
        let (answer, ()) = tokio::join!(way.run(&mut one, "SELECT n FROM item FOR UPDATE"), commit_later(&mut two));
        assert_eq!(answer.unwrap_or_else(|error| panic!("{way:?}: {error}")).rows, [[Some("1".to_owned())]]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_statement_does_not_and_its_error_names_the_row() {
    for way in [Way::Simple, Way::Execute(0), Way::Execute(1)] {
        let (mut one, mut two) = pair().await;
        ask(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM item").await;
        ask(&mut two, "UPDATE item SET n = 1").await;
        let error = way.run(&mut one, "SELECT n FROM item FOR UPDATE").await.map(drop).unwrap_err();
        assert_eq!(error.state(), "40001");
        let detail = error.0.detail.unwrap_or_default();
        assert!(detail.contains("(id)=(1) of table \"item\""), "{way:?}: {detail}");
    }
}

#[tokio::test(start_paused = true)]
async fn explain_analyze_does_what_its_statement_does() {
    let (mut one, _) = pair().await;
    ask(&mut one, "PREPARE add (int, int) AS UPDATE item SET n = n + $2 WHERE id = $1").await;
    ask(&mut one, "EXPLAIN EXECUTE add (1, 100); EXPLAIN ANALYZE EXECUTE add (1, 2 + 3)").await;
    assert_eq!(ask(&mut one, "SELECT n FROM item").await, ["5"]);
    assert_eq!(run(&mut one, "EXPLAIN EXECUTE add (1)").await.map(drop).unwrap_err().state(), "42601");

    let create = "CREATE TABLE twin AS SELECT n FROM item";
    ask(&mut one, &format!("EXPLAIN {create}")).await;
    let plan = ask(&mut one, &format!("EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) {create}")).await;
    assert_eq!(plan, ["Seq Scan on item (actual rows=1 loops=1)"]);
    assert_eq!(ask(&mut one, "SELECT n FROM twin").await, ["5"]);

    let unstarted = "BEGIN; DECLARE c CURSOR FOR SELECT n FROM item; EXPLAIN ANALYZE DELETE FROM item";
    ask(&mut one, unstarted).await;
    assert_eq!(ask(&mut one, "FETCH ALL c; SELECT count(*) FROM item; COMMIT").await, ["5", "0"]);
}

/// The old plan would read the rows that the table had before.
#[tokio::test(start_paused = true)]
async fn explain_analyze_replans_after_a_restart() {
    let (mut one, mut two) = pair().await;
    ask(&mut one, "CREATE TABLE price (p int); INSERT INTO price VALUES (10)").await;
    ask(&mut two, "BEGIN; UPDATE item SET n = 1; TRUNCATE price; INSERT INTO price VALUES (20)").await;
    ask(&mut one, "BEGIN ISOLATION LEVEL READ COMMITTED").await;
    let update = "EXPLAIN ANALYZE UPDATE item SET n = n + (SELECT p FROM price)";
    tokio::join!(ask(&mut one, update), commit_later(&mut two));
    assert_eq!(ask(&mut one, "SELECT n FROM item").await, ["21"]);
}

/// JDBC, pgx and psycopg 3 send their values apart, whatever the statement.
#[tokio::test(start_paused = true)]
async fn explain_and_declare_take_parameters() {
    let (mut one, _) = pair().await;
    ask(&mut one, "BEGIN").await;
    let texts = [
        "EXPLAIN UPDATE item SET n = n + $1",
        "EXPLAIN ANALYZE UPDATE item SET n = n + $1",
        "DECLARE c CURSOR FOR SELECT n * $1 FROM item",
        "CREATE TABLE twin AS SELECT n + $1 AS n FROM item",
    ];
    for text in texts {
        one.parse("", text, &[]).await.unwrap();
        assert_eq!(one.describe_statement("").await.unwrap().0, [types::SqlType::INT4.oid], "{text}");
        one.bind("", "", vec![Some("3".into())], &[]).await.unwrap();
        one.execute("", 0, &mut Answer::default()).await.unwrap();
    }
    assert_eq!(ask(&mut one, "FETCH c").await, ["9"]);
    assert_eq!(ask(&mut one, "SELECT n FROM twin").await, ["6"]);
}

/// In PostgreSQL's words it "cannot be run". The rows that it has not given are not to look like none.
#[tokio::test(start_paused = true)]
async fn a_cursor_that_has_failed_is_not_at_its_end() {
    let failures = [
        ("1 / (2 - g)", "FETCH ALL c"),
        ("1 / (2 - g)", "DELETE FROM item; FETCH ALL c"),
        ("pg_sleep(10)", "SET LOCAL statement_timeout = 100; FETCH ALL c"),
    ];
    for (column, failure) in failures {
        let (mut one, _) = pair().await;
        let declare = format!("BEGIN; DECLARE c CURSOR FOR SELECT {column} FROM generate_series(1, 3) g");
        ask(&mut one, &format!("{declare}; SAVEPOINT s")).await;
        assert!(run(&mut one, failure).await.is_err());
        ask(&mut one, "ROLLBACK TO s; DELETE FROM item").await;
        assert_eq!(run(&mut one, "FETCH c").await.map(drop).unwrap_err().state(), "55000", "{failure}");
        ask(&mut one, "ROLLBACK TO s; COMMIT").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_modes_of_a_transaction_are_the_same_however_they_are_asked_for() {
    let (mut one, _) = pair().await;
    let blocks = [
        ("BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY", ["read committed", "on"]),
        ("BEGIN", ["serializable", "off"]),
        ("SET default_transaction_isolation = 'repeatable read'", ["repeatable read", "off"]),
    ];
    for (begin, values) in blocks {
        ask(&mut one, begin).await;
        for (name, value) in ["transaction_isolation", "transaction_read_only"].into_iter().zip(values) {
            let questions = format!(
                "SHOW {name}; SELECT current_setting('{name}'); SELECT setting FROM pg_settings WHERE name = '{name}'"
            );
            assert_eq!(ask(&mut one, &questions).await, [value; 3], "{begin}");
        }
        ask(&mut one, "ROLLBACK").await;
    }
    let change = run(&mut one, "SELECT set_config('transaction_read_only', 'on', true)").await;
    assert_eq!(change.map(drop).unwrap_err().state(), "0A000");
}
