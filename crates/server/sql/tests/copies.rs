//! Statements that read a whole table beside its writers: which of them commit, and what a copy contains.

use crate::support::{block_on, last_value, run, two_sessions};

const SETUP: &str = "CREATE DOMAIN amount AS int; CREATE TABLE source (id int PRIMARY KEY, n amount);
    INSERT INTO source VALUES (1, 1), (2, 2); CREATE TABLE log (n int);
    CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM source; CREATE UNIQUE INDEX ON total (n);
    CREATE FUNCTION is_sane(n int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN n > 0; END';
    CREATE FUNCTION logged(n int) RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (n) RETURNING n';
    ALTER TABLE source ADD CONSTRAINT sane CHECK (is_sane(n)) NOT VALID";

const COPY: &str = "CREATE TABLE copied AS TABLE source";

/// Another session updates `source` and reads all tables between `before` and `after`. Returns the last value, or the SQLSTATE.
fn beside_writer(level: &str, before: &str, after: &str) -> String {
    block_on(async {
        let (mut one, mut two) = two_sessions().await;
        run(&mut one, SETUP).await.unwrap();
        run(&mut one, &format!("BEGIN ISOLATION LEVEL {level}; {before}")).await.unwrap();
        run(&mut two, "UPDATE source SET n = 10 WHERE id = 1; TABLE source; TABLE log").await.unwrap();
        last_value(&mut one, after).await
    })
}

#[test]
fn copies_and_validations_commit_at_every_level() {
    let (copied, total) = ("COMMIT; SELECT sum(n) FROM copied", "COMMIT; TABLE total");
    let cases = [
        (COPY, copied, "3"),
        ("SELECT * INTO copied FROM source; CREATE INDEX ON copied (n)", copied, "3"),
        ("CREATE MATERIALIZED VIEW copied AS TABLE source", copied, "3"),
        (
            "CREATE MATERIALIZED VIEW copied AS TABLE source; CREATE UNIQUE INDEX ON copied (id); INSERT INTO log VALUES (1)",
            copied,
            "3",
        ),
        ("REFRESH MATERIALIZED VIEW total; ANALYZE total; INSERT INTO log VALUES (1)", total, "3"),
        ("REFRESH MATERIALIZED VIEW total; INSERT INTO log VALUES (1)", total, "3"),
        ("REFRESH MATERIALIZED VIEW CONCURRENTLY total", total, "3"),
        ("ALTER TABLE source VALIDATE CONSTRAINT sane", "INSERT INTO log VALUES (1); COMMIT", "ok"),
        ("TABLE log", "ALTER DOMAIN amount ADD CHECK (VALUE < 11); COMMIT", "ok"),
        ("TABLE log", "ALTER DOMAIN amount ADD CHECK (VALUE < 10)", "23514"),
    ];
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        for (before, after, expected) in cases {
            assert_eq!(beside_writer(level, before, after), expected, "{level}: {before}; {after}");
        }
    }
}

#[test]
fn writes_that_may_depend_on_a_copy_stay_serializable() {
    let cases = [
        (COPY, "INSERT INTO log SELECT n FROM copied; COMMIT"),
        ("CREATE TEMP TABLE copied AS TABLE source", "INSERT INTO log SELECT sum(n) FROM copied; COMMIT"),
        ("REFRESH MATERIALIZED VIEW total", "INSERT INTO log SELECT n FROM total WHERE n = 3; COMMIT"),
        (COPY, "INSERT INTO log SELECT n FROM copied; CREATE INDEX ON copied (n); COMMIT"),
        (COPY, "CREATE INDEX ON copied (n); INSERT INTO log SELECT n FROM copied WHERE n = 1; COMMIT"),
        (COPY, "DELETE FROM source WHERE id = 1; COMMIT"),
(COPY, "TRUNCATE log; INSERT INTO log SELECT n FROM copied; COMMIT"),
        (COPY, "TRUNCATE source; COMMIT"),
        (COPY, "DROP TABLE source CASCADE; COMMIT"),
        ("CREATE TABLE copied AS SELECT logged(n) FROM source", "COMMIT"),
("CREATE TABLE copied AS SELECT set_config('app.n', n::text, true) FROM source WHERE id = 1", "INSERT INTO log VALUES (current_setting('app.n')::int); COMMIT"),
("CREATE TABLE staged (n int);
            CREATE TABLE copied AS WITH i AS (INSERT INTO staged SELECT n FROM source RETURNING 1 AS n) SELECT n FROM i", "INSERT INTO log SELECT n FROM staged; COMMIT"),
        ("TABLE source; CREATE TABLE copied AS TABLE source", "COMMIT"),
    ];
    for (before, after) in cases {
        assert_eq!(beside_writer("SERIALIZABLE", before, after), "40001", "{before}; {after}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_writer_that_has_read_the_old_view_fails() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, SETUP).await.unwrap();
    run(&mut one, "BEGIN; REFRESH MATERIALIZED VIEW CONCURRENTLY total").await.unwrap();
    run(&mut two, "BEGIN; INSERT INTO source SELECT 3, n FROM total").await.unwrap();
    run(&mut one, "COMMIT").await.unwrap();
    assert_eq!(run(&mut two, "COMMIT").await.err().map(|error| error.state().to_owned()).as_deref(), Some("40001"));
}

#[tokio::test(start_paused = true)]
async fn a_large_statement_is_retried_once() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, &format!("{SETUP}; CREATE SEQUENCE attempts")).await.unwrap();
    let copy = "CREATE TABLE copied AS SELECT repeat('x', 5000) FROM generate_series(1, 4000)
        WHERE (SELECT logged(n) + nextval('attempts') FROM source, pg_sleep(2) WHERE id = 1) > 0";
    let updates = async {
        for _ in 0..10 {
            run(&mut two, "SELECT pg_sleep(1)").await.unwrap();
            run(&mut two, "UPDATE source SET n = n + 1").await.unwrap();
        }
    };
    let (copied, ()) = tokio::join!(run(&mut one, copy), updates);
    assert_eq!(copied.err().map(|error| error.state().to_owned()).as_deref(), Some("40001"));
    let attempts = run(&mut one, "SELECT last_value FROM attempts").await.unwrap();
    assert_eq!(attempts.rows[0][0].as_deref(), Some("2"));
}
