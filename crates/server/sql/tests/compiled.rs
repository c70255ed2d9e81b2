//! Compiled statements, and what else a session keeps from one execution for the next.

use bytes::Bytes;
use sql::session::Session;

use crate::support::{Answer, last_value, must, new_session};

/// Runs a prepared statement with the parameter 1. Returns its first value, or the SQLSTATE.
async fn execute(session: &mut Session, name: &str) -> String {
    let mut answer = Answer::default();
    session.bind("", name, vec![Some(Bytes::from_static(b"1"))], &[]).await.unwrap();
    session.sync_follows();
    let outcome = match session.execute("", 0, &mut answer).await {
        Ok(()) => answer.rows[0][0].clone().unwrap_or_default(),
        Err(error) => {
            session.fail().await;
            error.state().to_owned()
        }
    };
    session.sync(&mut answer).await.unwrap();
    outcome
}

async fn reuses(session: &mut Session) -> usize {
    last_value(session, "SELECT uses FROM cairn.fast_paths WHERE name = 'compiled statement'").await.parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn compiled_statements_keep_to_their_memory_limit() {
    // The limit is 2 MiB, and a statement counts for at least 4 KiB.
    for (count, expected) in [(200, 200..=201), (600, 0..=512)] {
        let mut session = new_session().await;
        let names: Vec<String> = (0..count).map(|number| format!("s{number}")).collect();
        for (number, name) in names.iter().enumerate() {
            session.parse(name, &format!("SELECT $1::int + {number}"), &[]).await.unwrap();
        }
        let mut before = 0;
        for _ in 0..5 {
            before = reuses(&mut session).await;
            for (number, name) in names.iter().enumerate() {
                assert_eq!(execute(&mut session, name).await, (number + 1).to_string());
            }
        }
        let in_last_round = reuses(&mut session).await - before;
        assert!(expected.contains(&in_last_round), "{in_last_round} of {count}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_compiled_statement_follows_each_change_of_its_conditions() {
    let schema = "CREATE ROLE reader; CREATE SCHEMA other; GRANT USAGE ON SCHEMA other TO reader;
        CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'public');
        CREATE TABLE other.t (id int PRIMARY KEY, v text); INSERT INTO other.t VALUES (1, 'other')";
    let steps = [
        ("SET TimeZone = 'UTC'", "public 00"),
        ("SET TimeZone = 'Asia/Tokyo'", "public 09"),
        ("SET search_path = other", "other 09"),
        ("BEGIN; SET LOCAL search_path = public", "public 09"),
        ("UPDATE t SET v = 'own'", "own 09"),
        ("ROLLBACK", "other 09"),
        ("SET ROLE reader", "42501"),
        ("RESET ROLE; GRANT SELECT ON t TO reader; SET ROLE reader", "other 09"),
        ("RESET ROLE; REVOKE SELECT ON t FROM reader; SET ROLE reader", "42501"),
        ("RESET ROLE; DISCARD PLANS", "other 09"),
        ("CREATE TEMP TABLE t AS SELECT 1 AS id, 'temporary' AS v", "temporary 09"),
        ("DROP TABLE pg_temp.t", "other 09"),
        ("ALTER TABLE t ALTER id TYPE bigint", "0A000"),
    ];
    for mode in ["on", "off", "eager"] {
        let mut session = new_session().await;
        must(&mut session, &format!("SET cairn.fast_paths = {mode}; {schema}")).await;
        let query = "SELECT v || to_char(to_timestamp(id - 1), ' HH24'), id FROM t WHERE id = $1";
        session.parse("q", query, &[]).await.unwrap();
        for (change, expected) in steps {
            must(&mut session, change).await;
            for run in 0..6 {
                assert_eq!(execute(&mut session, "q").await, expected, "{mode}: run {run} after {change}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_inherits_nothing_from_the_last_one() {
    let session = &mut new_session().await;
    must(session, "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1)").await;
    must(session, "CREATE TABLE c (id int REFERENCES p DEFERRABLE)").await;
    for end in ["COMMIT", "ROLLBACK"] {
        must(session, "BEGIN; SET CONSTRAINTS ALL DEFERRED").await;
        let ctid = last_value(session, "SELECT ctid FROM p").await;
        must(session, end).await;
        assert_eq!(last_value(session, &format!("SELECT id FROM p WHERE ctid = '{ctid}'")).await, "55000");
        must(session, "BEGIN").await;
        assert_eq!(last_value(session, "INSERT INTO c VALUES (2)").await, "23503");
        must(session, "ROLLBACK").await;
    }
}
