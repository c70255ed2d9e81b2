//! Writes beside other writes and beside schema changes: which of them wait, and which constraints hold afterwards.

use sql::session::Session;

use crate::support::{last_value, must, run, two_sessions};

/// Two READ COMMITTED sessions of a new cluster in which `setup` has run.
async fn sessions(setup: &str) -> (Session, Session) {
    let (mut one, mut two) = two_sessions().await;
    for session in [&mut one, &mut two] {
        run(session, "SET default_transaction_isolation = 'read committed'; SET lock_timeout = '20s'").await.unwrap();
    }
    run(&mut one, setup).await.unwrap();
    (one, two)
}

/// Runs the statements one by one, once the other session has finished or waits. The clock is virtual.
async fn later(session: &mut Session, statements: &[&str]) {
    run(session, "SELECT pg_sleep(1)").await.unwrap();
    for text in statements {
        must(session, text).await;
    }
}

#[tokio::test(start_paused = true)]
async fn removing_a_duplicate_during_an_index_build_keeps_the_entry_of_the_other_row() {
    let setup = "CREATE TABLE seat (id int PRIMARY KEY, code int);
        INSERT INTO seat SELECT g, g % 4200 FROM generate_series(1, 4201) g;
        CREATE FUNCTION gate(id int) RETURNS bool IMMUTABLE LANGUAGE plpgsql
        AS 'BEGIN IF id = 4150 THEN PERFORM pg_advisory_xact_lock_shared(7); END IF; RETURN true; END'";
    for removal in ["DELETE FROM seat WHERE id = 4201", "UPDATE seat SET code = -1 WHERE id = 4201"] {
        let (mut one, mut two) = sessions(setup).await;
        run(&mut two, "SELECT pg_advisory_lock(7)").await.unwrap();
        let build = last_value(&mut one, "CREATE UNIQUE INDEX CONCURRENTLY ON seat (code) WHERE gate(id)");
        let steps = [removal, "SELECT pg_advisory_unlock(7)"];
        let (built, ()) = tokio::join!(build, later(&mut two, &steps));
        assert_eq!(built, "ok", "{removal}");
        assert_eq!(last_value(&mut two, "INSERT INTO seat VALUES (5000, 1)").await, "23505", "{removal}");
    }
}

const SHELVES: &str =
    "CREATE TABLE shelf (id int PRIMARY KEY, code int UNIQUE); INSERT INTO shelf VALUES (1, 10), (2, 20);
    CREATE TABLE book (shelf int REFERENCES shelf (code), spare int); CREATE INDEX by_shelf ON book (shelf);
    CREATE TABLE unrelated (n int)";

#[tokio::test(start_paused = true)]
async fn reindex_waits_for_a_transaction_that_references_a_row() {
    let (mut one, mut two) = sessions(SHELVES).await;
    run(&mut one, "BEGIN; INSERT INTO book VALUES (10)").await.unwrap();
    let delete = async {
        run(&mut two, "REINDEX INDEX shelf_code_key").await.unwrap();
        last_value(&mut two, "DELETE FROM shelf").await
    };
    let (deleted, ()) = tokio::join!(delete, later(&mut one, &["COMMIT"]));
    assert_eq!(deleted, "23503");
}

#[tokio::test(start_paused = true)]
async fn an_old_snapshot_does_not_miss_children_in_new_storage() {
    for change in ["DROP INDEX by_shelf", "TRUNCATE book"] {
        let (mut one, mut two) = sessions(SHELVES).await;
        run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM unrelated").await.unwrap();
        run(&mut two, change).await.unwrap();
        run(&mut two, "INSERT INTO book VALUES (10)").await.unwrap();
        assert_ne!(last_value(&mut one, "DELETE FROM shelf; COMMIT").await, "ok", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn changes_at_the_other_end_of_a_foreign_key_do_not_fail_a_writer() {
    let changes = [
        "TRUNCATE book",
        "DROP INDEX by_shelf",
        "REINDEX TABLE book",
        "ALTER TABLE book ADD title text",
        "CREATE INDEX CONCURRENTLY ON book (spare)",
    ];
    for change in changes {
        let (mut one, mut two) = sessions(SHELVES).await;
        run(&mut one, "BEGIN; DELETE FROM shelf WHERE id = 2").await.unwrap();
        let (changed, ()) = tokio::join!(last_value(&mut two, change), later(&mut one, &["SELECT 1", "COMMIT"]));
        assert_eq!(changed, "ok", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_snapshot_does_not_write_under_outdated_rules() {
    let setup =
        "CREATE TABLE unrelated (n int); CREATE DOMAIN digit AS int CHECK (VALUE < 10); CREATE TABLE dial (n int);
        CREATE TYPE size AS (width int); CREATE TABLE room (id int PRIMARY KEY); INSERT INTO room VALUES (1), (2);
        CREATE TABLE door (inside int REFERENCES room ON UPDATE CASCADE, outside int, sizes size[]);
        INSERT INTO door VALUES (1, 2, NULL)";
    let cases = [
        ("ALTER TABLE dial ALTER n TYPE digit", "INSERT INTO dial VALUES (10)"),
        ("ALTER TABLE door ADD FOREIGN KEY (outside) REFERENCES room", "DELETE FROM room WHERE id = 2"),
        // The new row keeps a SERIALIZABLE cascade from restarting under the new type.
        (
            "ALTER TYPE size ADD ATTRIBUTE height int; INSERT INTO unrelated VALUES (1)",
            "UPDATE room SET id = 3 WHERE id = 1",
        ),
    ];
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        for (change, write) in cases {
            let (mut one, mut two) = sessions(setup).await;
            run(&mut one, &format!("BEGIN ISOLATION LEVEL {level}; SELECT * FROM unrelated")).await.unwrap();
            run(&mut two, change).await.unwrap();
            // This read rules out a commit before the change.
            run(&mut two, "SELECT * FROM dial").await.unwrap();
            assert_eq!(last_value(&mut one, &format!("{write}; COMMIT")).await, "40001", "{level}: {change}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_statement_in_a_routine_uses_the_schema_of_its_own_snapshot() {
    let setup = "CREATE TABLE note (id int PRIMARY KEY, topic int); CREATE INDEX by_topic ON note (topic);
        CREATE FUNCTION stable_count() RETURNS bigint STABLE LANGUAGE plpgsql
        AS 'BEGIN RETURN (SELECT count(*) FROM note WHERE topic = 5); END';
        CREATE FUNCTION count_later() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2);
        RETURN (SELECT count(*) + stable_count() FROM note WHERE topic = 5); END'";
    for change in ["DROP INDEX by_topic", "TRUNCATE note"] {
        let (mut one, mut two) = sessions(setup).await;
        let steps = [change, "INSERT INTO note VALUES (1, 5)"];
        let (count, ()) = tokio::join!(last_value(&mut one, "SELECT count_later()"), later(&mut two, &steps));
        assert_eq!(count, "2", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn ddl_in_a_routine_sees_what_was_committed_since_the_routine_began() {
    for (other, own, indexes) in [
        ("CREATE INDEX newer ON note (topic)", "DROP INDEX newer", "older"),
        ("CREATE INDEX newer ON note (topic)", "DROP INDEX IF EXISTS newer", "older"),
        ("DROP INDEX older", "CREATE INDEX older ON note (id)", "older"),
        ("CREATE TABLE memo (id int)", "CREATE INDEX newer ON memo (id)", "newer,older"),
    ] {
        let (mut one, mut two) =
            sessions("CREATE TABLE note (id int, topic int); CREATE INDEX older ON note (topic)").await;
        let text = format!(
            "DO 'BEGIN PERFORM pg_sleep(2); {own}; END';
             SELECT string_agg(indexname, ',' ORDER BY indexname) FROM pg_indexes WHERE schemaname = 'public'"
        );
        let steps = [other];
        let (found, ()) = tokio::join!(last_value(&mut one, &text), later(&mut two, &steps));
        assert_eq!(found, indexes, "{own}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_update_that_changes_a_key_blocks_key_share() {
    let setup = "CREATE TABLE team (id int PRIMARY KEY, code int UNIQUE, n int); INSERT INTO team VALUES (1, 10, 0);
        CREATE TABLE club (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
        CREATE TABLE club_1 PARTITION OF club FOR VALUES IN (1); CREATE TABLE club_2 PARTITION OF club DEFAULT;
        INSERT INTO club VALUES (1, 0)";
    let cases = [
        ("team", "UPDATE team SET id = 1, code = 10, n = 1", "1"),
        ("team", "INSERT INTO team VALUES (1, 10, 1) ON CONFLICT (id) DO UPDATE SET n = 1", "1"),
        ("club", "UPDATE club SET n = 1", "1"),
        ("team", "UPDATE team SET id = 2", "55P03"),
        ("team", "UPDATE team SET code = 11", "55P03"),
        ("team", "INSERT INTO team VALUES (1, 10, 1) ON CONFLICT (id) DO UPDATE SET code = 11", "55P03"),
        ("club", "UPDATE club SET id = 2", "55P03"),
    ];
    for (table, write, expected) in cases {
        let (mut one, mut two) = sessions(setup).await;
        run(&mut one, &format!("BEGIN; {write}")).await.unwrap();
        let lock = format!("SELECT id FROM {table} FOR KEY SHARE NOWAIT");
        assert_eq!(last_value(&mut two, &lock).await, expected, "{write}");
    }
}

#[tokio::test(start_paused = true)]
async fn do_nothing_waits_for_a_deletion_and_leaves_an_existing_row_unlocked() {
    let (mut one, mut two) = sessions("CREATE TABLE word (id int PRIMARY KEY); INSERT INTO word VALUES (1)").await;
    let insert = "INSERT INTO word VALUES (1) ON CONFLICT DO NOTHING RETURNING id";
    assert_eq!(last_value(&mut one, &format!("BEGIN; {insert}")).await, "ok");
    assert_eq!(last_value(&mut two, "BEGIN; DELETE FROM word").await, "ok");
    let (inserted, ()) = tokio::join!(last_value(&mut one, insert), later(&mut two, &["COMMIT"]));
    assert_eq!(inserted, "1");
    assert_eq!(last_value(&mut one, "COMMIT").await, "ok");
}

#[tokio::test(start_paused = true)]
async fn an_exclusion_check_waits_for_the_writer_of_the_conflicting_row() {
    let setup =
        "CREATE TABLE stay (nights int4range, is_live bool, EXCLUDE USING gist (nights WITH &&) WHERE (is_live));
        INSERT INTO stay VALUES ('[1,9)', true)";
    let cases = [
        ("DELETE FROM stay", "COMMIT", "ok"),
        ("UPDATE stay SET is_live = false", "COMMIT", "ok"),
        ("DELETE FROM stay", "ROLLBACK", "23P01"),
        ("DELETE FROM stay", "INSERT INTO stay VALUES ('[20,21)', true); COMMIT", "ok"),
    ];
    for (write, end, expected) in cases {
        let (mut one, mut two) = sessions(setup).await;
        run(&mut two, &format!("BEGIN; {write}")).await.unwrap();
        let (insert, steps) = ("INSERT INTO stay VALUES ('[3,4)', true)", [end]);
        let (inserted, ()) = tokio::join!(last_value(&mut one, insert), later(&mut two, &steps));
        assert_eq!(inserted, expected, "{write}; {end}");
    }
}
