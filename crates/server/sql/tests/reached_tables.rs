//! A write reaches a partition or the other end of a foreign key, which another node changes after the write was planned.
//! The clock is virtual.

use bytes::Bytes;
use sql::session::Session;

use crate::pair::pair;
use crate::support::{Answer, connect, must};

const SCHEMA: &str = "
    CREATE TABLE owner (id int PRIMARY KEY, code int UNIQUE); INSERT INTO owner VALUES (1, 1), (2, 2);
    CREATE TABLE pet (owner int CONSTRAINT owned REFERENCES owner (code), n int); CREATE INDEX by_owner ON pet (owner);
    CREATE TABLE car (owner int REFERENCES owner ON UPDATE CASCADE, n int);
    INSERT INTO pet VALUES (1); INSERT INTO car VALUES (1);
    CREATE TABLE trip (day int, n int) PARTITION BY LIST (day);
    CREATE TABLE trip_1 PARTITION OF trip FOR VALUES IN (1); INSERT INTO trip VALUES (1, 1);
    CREATE TABLE trip_2 PARTITION OF trip FOR VALUES IN (2) PARTITION BY LIST (n);
    CREATE TABLE trip_2_1 PARTITION OF trip_2 FOR VALUES IN (1);
    CREATE TABLE trip_other PARTITION OF trip DEFAULT; CREATE TABLE trip_3 (LIKE trip);
    CREATE FUNCTION slowly(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2); RETURN n; END'";

const CHECK: &str = "CHECK TABLE owner; CHECK TABLE pet; CHECK TABLE car; CHECK TABLE trip_1; CHECK TABLE trip_2_1";

const ATTACH: &str = "ALTER TABLE trip ATTACH PARTITION trip_3 FOR VALUES IN (3)";

/// The first value of the last row, "ok" without rows, or the SQLSTATE.
async fn outcome(session: &mut Session, text: &str, copied: &'static str) -> String {
    let mut answer = Answer { copy_in: vec![Bytes::from(copied)], ..Answer::default() };
    match session.simple(text, &mut answer).await {
        Ok(()) => answer.rows.last().and_then(|row| row[0].clone()).unwrap_or_else(|| "ok".to_owned()),
        Err(error) => error.state().to_owned(),
    }
}

/// Runs the write beside the change, which begins after one second and stays open for `seconds`.
async fn beside(level: &str, change: &str, seconds: u32, write: &str, copied: &'static str) -> String {
    let [first, second] = pair().await;
    let (mut admin, mut writer) = (connect(&first).await, connect(&second).await);
    must(&mut admin, SCHEMA).await;
    // After this query a retry of the whole transaction cannot hide a failure.
    must(&mut writer, &format!("BEGIN ISOLATION LEVEL {level}; SELECT 1")).await;
    let migrate = async {
        must(&mut admin, "SELECT pg_sleep(1)").await;
        let hold = if seconds > 0 { format!("SELECT pg_sleep({seconds})") } else { String::new() };
        must(&mut admin, &format!("{change}; {hold}")).await;
    };
    let (outcome, ()) = tokio::join!(outcome(&mut writer, write, copied), migrate);
    must(&mut writer, "ROLLBACK").await;
    must(&mut admin, CHECK).await;
    outcome
}

#[tokio::test(start_paused = true)]
async fn a_write_honours_the_new_definition() {
    let cases = [
        ("CREATE UNIQUE INDEX ON trip_1 (n)", "INSERT INTO trip VALUES (1, slowly(1))", "23505"),
        ("CREATE INDEX ON trip_2_1 (n)", "INSERT INTO trip VALUES (2, slowly(1)); COMMIT", "ok"),
        ("ALTER TABLE trip_1 ADD CHECK (n < 2)", "INSERT INTO trip VALUES (1, slowly(2))", "23514"),
        ("TRUNCATE trip_1", "INSERT INTO trip VALUES (1, slowly(2)); COMMIT; SELECT sum(n) FROM trip", "2"),
        ("CREATE INDEX ON trip_2_1 (n)", "UPDATE trip SET day = slowly(2) WHERE day = 1; COMMIT", "ok"),
        (ATTACH, "INSERT INTO trip VALUES (slowly(3)); COMMIT; TABLE trip_3", "3"),
        ("REINDEX TABLE owner; DELETE FROM owner WHERE id = 2", "INSERT INTO pet VALUES (slowly(2))", "23503"),
        ("REINDEX TABLE owner; INSERT INTO owner VALUES (3, 3)", "INSERT INTO pet VALUES (slowly(3)); COMMIT", "ok"),
        ("TRUNCATE pet; INSERT INTO pet VALUES (2)", "UPDATE owner SET code = slowly(3) WHERE id = 2", "23503"),
        ("DROP INDEX by_owner; INSERT INTO pet VALUES (2)", "UPDATE owner SET code = slowly(3) WHERE id = 2", "23503"),
        ("CREATE INDEX ON car (owner)", "UPDATE owner SET id = slowly(3) WHERE id = 1; COMMIT; TABLE car", "3"),
        (
            "ALTER TABLE car ADD seats int; UPDATE car SET seats = 4",
            "UPDATE owner SET id = slowly(3) WHERE id = 1; COMMIT; SELECT owner + seats FROM car",
            "7",
        ),
    ];
    // The change has committed when the write reaches the table, or makes it wait.
    for ((change, write, expected), seconds) in cases.into_iter().flat_map(|case| [(case, 0), (case, 3)]) {
        for level in ["READ COMMITTED", "SERIALIZABLE"] {
            assert_eq!(
                beside(level, change, seconds, write, "").await,
                expected,
                "{level}, {seconds} s: {change}; {write}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_cannot_restart_does_not_commit_under_the_old_definition() {
    let cases = [
        ("CREATE INDEX ON trip_1 (n)", "INSERT INTO trip VALUES (1, slowly(2)); COMMIT"),
        ("CREATE INDEX ON car (owner)", "UPDATE owner SET id = slowly(3) WHERE id = 1; COMMIT"),
        ("TRUNCATE pet; INSERT INTO pet VALUES (2)", "UPDATE owner SET code = slowly(3) WHERE id = 2; COMMIT"),
    ];
    for ((change, write), seconds) in cases.into_iter().flat_map(|case| [(case, 0), (case, 3)]) {
        assert_eq!(
            beside("REPEATABLE READ", change, seconds, write, "").await,
            "40001",
            "{seconds} s: {change}; {write}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_was_dropped_during_the_wait_is_not_enforced() {
    let write = "UPDATE owner SET code = slowly(3) WHERE id = 1; COMMIT";
    assert_eq!(beside("READ COMMITTED", "ALTER TABLE pet DROP CONSTRAINT owned", 3, write, "").await, "ok");
}

#[tokio::test(start_paused = true)]
async fn copy_goes_on_under_the_new_definition() {
    let cases = [
        ("CREATE UNIQUE INDEX ON trip_1 (n)", "trip", "2\t1\n1\t1\n", "", "23505"),
        ("CREATE INDEX ON trip_2_1 (n)", "trip", "1\t1\n2\t1\n", "", "ok"),
        ("TRUNCATE trip_1", "trip", "1\t2\n", "SELECT sum(n) FROM trip", "2"),
        (ATTACH, "trip", "1\t1\n3\t1\n", "TABLE trip_3", "3"),
        ("REINDEX TABLE owner; INSERT INTO owner VALUES (3, 3)", "pet", "3\t1\n", "", "ok"),
    ];
    for (change, table, copied, query, expected) in cases {
        for level in ["READ COMMITTED", "SERIALIZABLE"] {
            let write = format!("DO 'BEGIN PERFORM pg_sleep(2); END'; COPY {table} FROM STDIN; COMMIT; {query}");
            assert_eq!(beside(level, change, 3, &write, copied).await, expected, "{level}: {change}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn copy_does_not_wait_for_other_partitions() {
    let write = "SET lock_timeout = 1; DO 'BEGIN PERFORM pg_sleep(2); END'; COPY trip FROM STDIN; COMMIT";
    assert_eq!(beside("SERIALIZABLE", "TRUNCATE trip_1", 3, write, "2\t1\n").await, "ok");
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_deadlock_with_a_change_of_both_its_tables() {
    for (change, write) in [
        ("DROP TABLE trip_other", "INSERT INTO trip VALUES (9, slowly(2)); COMMIT"),
        ("REINDEX SCHEMA public", "INSERT INTO pet VALUES (slowly(2)); COMMIT"),
    ] {
        assert_eq!(beside("READ COMMITTED", change, 0, write, "").await, "ok", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_statement_does_not_deadlock_with_a_migration_of_both_tables() {
    let cases = [
        ("ALTER TABLE owner ADD a int", "INSERT INTO pet VALUES (2)", "ALTER TABLE pet ADD a int"),
        ("ALTER TABLE car ADD a int", "UPDATE owner SET id = 3 WHERE id = 1", "ALTER TABLE owner ADD a int"),
        ("CREATE INDEX ON trip_2_1 (n)", "INSERT INTO trip VALUES (1, 1), (2, 1)", "CREATE INDEX ON trip_1 (n)"),
    ];
    for ((first_change, write, second_change), begin) in cases.into_iter().flat_map(|it| [(it, ""), (it, "BEGIN")]) {
        let [first, second] = pair().await;
        let (mut admin, mut writer) = (connect(&first).await, connect(&second).await);
        must(&mut admin, SCHEMA).await;
        must(&mut admin, &format!("BEGIN; {first_change}")).await;
        must(&mut writer, begin).await;
        let rest = format!("SELECT pg_sleep(1); {second_change}; COMMIT");
        let (written, _) = tokio::join!(outcome(&mut writer, write, ""), must(&mut admin, &rest));
        assert_eq!(written, "ok", "{begin} {write}");
    }
}
