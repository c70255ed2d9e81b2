//! A transaction finds relations that were created or altered after its snapshot, and reads their rows at the snapshot.

use sql::session::Session;

use crate::support::{run, two_sessions};

const LEVELS: [&str; 2] = ["SERIALIZABLE", "REPEATABLE READ"];

/// The first value of the result, or the SQLSTATE of the error.
async fn value(session: &mut Session, text: &str) -> String {
    match run(session, text).await {
        Ok(answer) => answer.rows.first().and_then(|row| row[0].clone()).unwrap_or_default(),
        Err(error) => error.state().to_owned(),
    }
}

/// A session whose snapshot has the table `old` with one row, and a second session that has run `changes` since.
async fn after(level: &str, changes: &str) -> (Session, Session) {
    let (mut one, mut two) = two_sessions().await;
    run(&mut two, "CREATE TABLE old (a int PRIMARY KEY); INSERT INTO old VALUES (1)").await.unwrap();
    run(&mut one, &format!("BEGIN ISOLATION LEVEL {level}; SELECT 1")).await.unwrap();
    run(&mut two, changes).await.unwrap();
    (one, two)
}

#[tokio::test(start_paused = true)]
async fn a_new_relation_is_found_and_has_the_rows_of_the_snapshot() {
    let changes = "CREATE SCHEMA s; CREATE TABLE s.late (a serial PRIMARY KEY); INSERT INTO s.late DEFAULT VALUES;
                   CREATE VIEW late_view AS SELECT * FROM old; INSERT INTO old VALUES (2)";
    for level in LEVELS {
        let (mut one, _two) = after(level, changes).await;
        assert_eq!(value(&mut one, "SELECT count(*) FROM s.late").await, "0", "{level}");
        assert_eq!(value(&mut one, "SELECT count(*) FROM late_view").await, "1", "{level}");
        assert_eq!(value(&mut one, "SELECT * FROM missing").await, "42P01", "{level}");

        let (mut one, mut two) = after(level, changes).await;
        assert_eq!(value(&mut one, "INSERT INTO s.late DEFAULT VALUES RETURNING a; COMMIT").await, "2", "{level}");
        assert_eq!(value(&mut two, "SELECT count(*) FROM s.late").await, "2", "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn commands_that_are_not_planned_find_a_new_table() {
    for level in LEVELS {
        for text in ["LOCK late", "COPY late TO STDOUT", "ALTER TABLE late ADD b int", "DROP TABLE late"] {
            let (mut one, _two) = after(level, "CREATE TABLE late (a int)").await;
            assert_eq!(value(&mut one, &format!("{text}; COMMIT")).await, "", "{level}: {text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn parse_finds_a_new_table_at_every_level() {
    for level in LEVELS.into_iter().chain(["READ COMMITTED"]) {
        let (mut one, _two) = after(level, "CREATE TABLE late (a int)").await;
        assert_eq!(one.parse("", "SELECT * FROM late", &[]).await, Ok(()), "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_column_is_found_and_a_new_index_is_not_read() {
    let changes = "ALTER TABLE old ADD b int DEFAULT 7; CREATE INDEX ON old (b); ALTER TABLE old RENAME TO renamed";
    for level in LEVELS {
        let (mut one, _two) = after(level, changes).await;
        assert_eq!(value(&mut one, "SELECT a FROM renamed WHERE b = 7").await, "1", "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn any_error_of_planning_gives_way_to_a_newer_definition() {
    let trigger = "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
                   CREATE TRIGGER skip INSTEAD OF INSERT ON totals FOR EACH ROW EXECUTE FUNCTION skip()";
    for level in LEVELS {
        let (mut one, mut two) = after(level, "CREATE VIEW totals AS SELECT count(*) AS n FROM old").await;
        let (begin, insert) =
            (format!("ROLLBACK; BEGIN ISOLATION LEVEL {level}; SELECT 1"), "INSERT INTO totals VALUES (5) RETURNING n");
        run(&mut one, &begin).await.unwrap();
        assert_eq!(value(&mut one, insert).await, "55000", "{level}");
        run(&mut one, &begin).await.unwrap();
        run(&mut two, trigger).await.unwrap();
        assert_eq!(value(&mut one, insert).await, "5", "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rewritten_table_is_never_read_as_empty() {
    let changes = "ALTER TABLE old ADD b int; ALTER TABLE old ALTER a TYPE text; CREATE TABLE late (a int)";
    for level in LEVELS {
        let (mut one, _two) = after(level, changes).await;
        assert_eq!(value(&mut one, "SELECT count(*) FROM old LEFT JOIN late ON true").await, "1", "{level}");
        assert_eq!(value(&mut one, "SELECT b FROM old").await, "40001", "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn write_skew_over_a_new_table_is_refused() {
    let (mut one, mut two) = after("SERIALIZABLE", "CREATE TABLE late (a int PRIMARY KEY)").await;
    run(&mut two, "INSERT INTO late SELECT count(*) FROM old").await.unwrap();
    let text = "INSERT INTO old SELECT 10 + count(*) FROM late; COMMIT";
    assert_eq!(value(&mut one, text).await, "40001");
}
