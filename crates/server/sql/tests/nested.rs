//! A conflict in a nested statement restarts the outermost one, which then takes effect exactly once.

use sql::session::Session;

use crate::support::{commit_later, must, run, two_sessions};

async fn value(session: &mut Session, text: &str) -> String {
    let result = must(session, text).await;
    result.rows.iter().flatten().flatten().cloned().collect::<Vec<_>>().join(" ")
}

/// Its UPDATE waits for another transaction. Everything before it would fail or show twice if a restart did not undo it.
const BUMP: &str = "
    CREATE TABLE counter (id int PRIMARY KEY, n int);
    INSERT INTO counter VALUES (1, 0);
    CREATE TABLE log (what text);
    CREATE SEQUENCE attempts;
    CREATE FUNCTION bump() RETURNS int LANGUAGE plpgsql AS $$
    DECLARE
        result int;
        rows CURSOR FOR SELECT 1;
    BEGIN
        PERFORM nextval('attempts');
        INSERT INTO log VALUES ('called');
        CREATE TABLE made (a int);
        OPEN rows;
        PERFORM set_config('app.calls', coalesce(current_setting('app.calls', true), '') || 'x', false);
        RAISE NOTICE 'called';
        BEGIN
            UPDATE counter SET n = n + 1 RETURNING n INTO result;
        EXCEPTION WHEN OTHERS THEN
            result := -1;
        END;
        RETURN result;
    END $$";

#[tokio::test(start_paused = true)]
async fn a_restart_undoes_all_that_a_function_did() {
    for begin in ["BEGIN ISOLATION LEVEL READ COMMITTED", "BEGIN ISOLATION LEVEL SERIALIZABLE", "SELECT"] {
        for call in ["SELECT bump()", "DO $$ BEGIN PERFORM bump(); END $$"] {
            let (mut caller, mut other) = two_sessions().await;
            value(&mut caller, BUMP).await;
            value(&mut other, "BEGIN; UPDATE counter SET n = 10").await;
            value(&mut caller, begin).await;
            let (called, _) = tokio::join!(run(&mut caller, call), commit_later(&mut other));
            let notices = called.unwrap_or_else(|error| panic!("{begin}; {call}: {error}")).notices;
            assert_eq!(notices.len(), 1, "{begin}; {call}");
            value(&mut caller, "COMMIT").await;
            let state = "SELECT n, (SELECT count(*) FROM log), current_setting('app.calls'), currval('attempts') > 1
                         FROM counter";
            assert_eq!(value(&mut caller, state).await, "11 1 x t", "{begin}; {call}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_procedure_that_has_committed_restarts_only_its_statement() {
    let (mut caller, mut other) = two_sessions().await;
    value(&mut caller, BUMP).await;
    value(&mut other, "BEGIN; UPDATE counter SET n = 10").await;
    let call = "DO $$ BEGIN INSERT INTO log VALUES ('once'); COMMIT; UPDATE counter SET n = n + 1; END $$";
    let (called, _) = tokio::join!(run(&mut caller, call), commit_later(&mut other));
    called.unwrap();
    assert_eq!(value(&mut caller, "SELECT n, (SELECT count(*) FROM log) FROM counter").await, "11 1");
}

#[tokio::test(start_paused = true)]
async fn a_restart_restores_cursors_prepared_statements_and_currval() {
    let function = "
        CREATE FUNCTION advance(a refcursor, b refcursor, c refcursor) RETURNS text LANGUAGE plpgsql AS $$
        DECLARE
            x int;
            y int;
            earlier bigint := currval('attempts');
        BEGIN
            PERFORM nextval('attempts');
            FETCH a INTO x;
            FETCH b INTO y;
            CLOSE c;
            EXECUTE 'PREPARE added AS SELECT 1';
            EXECUTE 'DEALLOCATE removed';
            UPDATE counter SET n = n + 1;
            RETURN concat_ws(' ', x, y, earlier);
        END $$";
    let begin = [
        "SELECT nextval('attempts'), set_config('app.calls', '', false)",
        "PREPARE removed AS SELECT 1",
        "BEGIN ISOLATION LEVEL READ COMMITTED",
        "DECLARE a SCROLL CURSOR FOR SELECT generate_series(1, 3)",
        "DECLARE b NO SCROLL CURSOR FOR SELECT generate_series(4, 6)",
        "DECLARE c CURSOR FOR SELECT 1",
    ];
    let (mut caller, mut other) = two_sessions().await;
    for text in [BUMP, function].into_iter().chain(begin) {
        value(&mut caller, text).await;
    }
    value(&mut other, "BEGIN; UPDATE counter SET n = 10").await;
    let call = "SELECT set_config('app.calls', current_setting('app.calls') || 'x', false), advance('a', 'b', 'c')";
    let (called, _) = tokio::join!(value(&mut caller, call), commit_later(&mut other));
    assert_eq!(called, "x 1 4 1");
    assert_eq!(value(&mut caller, "FETCH ALL a").await, "2 3");
    assert_eq!(value(&mut caller, "FETCH ALL b").await, "5 6");
}

/// Its first attempt changes the session, and then meets a conflict.
const FORGET: &str = "
    CREATE TABLE tag (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
    CREATE FUNCTION forget() RETURNS text LANGUAGE plpgsql AS $$
    DECLARE
        seen text := concat_ws(' ', currval('attempts'), lastval(), round(random()::numeric, 4));
    BEGIN
        INSERT INTO tag VALUES (1), (1);
        DELETE FROM tag;
        SET CONSTRAINTS ALL IMMEDIATE;
        EXECUTE 'DISCARD SEQUENCES';
        UPDATE counter SET n = n + 1;
        RETURN seen;
    END $$";

#[tokio::test(start_paused = true)]
async fn a_retry_restores_random_discarded_sequences_and_constraint_modes() {
    // The statement restarts in the first case, and the whole transaction in the second.
    for (level, call) in [("read committed", "SELECT forget()"), ("repeatable read", "SELECT 1; SELECT forget()")] {
        let (mut caller, mut other) = two_sessions().await;
        let isolation = format!("SET default_transaction_isolation = '{level}'");
        for text in [BUMP, FORGET, isolation.as_str(), "SELECT nextval('attempts'), setseed(0.5)"] {
            value(&mut caller, text).await;
        }
        value(&mut other, "BEGIN; UPDATE counter SET n = 10").await;
        let (called, _) = tokio::join!(value(&mut caller, call), commit_later(&mut other));
        assert!(called.ends_with("1 1 0.9852"), "{level}: {called}");
    }
}
