//! Several sessions of one server at once: what a COMMIT that fails leaves behind.

use std::time::Duration;

use crate::support::{self, Answer, connect, new_session, run, server, two_sessions};
use sql::SqlError;
use sql::session::Session;

/// Write skew: each transaction reads what the other writes. Exactly one may commit, and the other's COMMIT fails with 40001.
/// That COMMIT must not be retried like a statement outside a block, because it would then do nothing and be acknowledged.
#[tokio::test(start_paused = true)]
async fn a_commit_that_fails_is_not_acknowledged() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, "CREATE TABLE duty (who text PRIMARY KEY, on_call bool)").await.unwrap();
    run(&mut one, "INSERT INTO duty VALUES ('ann', true), ('ben', true)").await.unwrap();
    for (session, who) in [(&mut one, "ann"), (&mut two, "ben")] {
        run(session, "BEGIN ISOLATION LEVEL SERIALIZABLE").await.unwrap();
        let on_call = run(session, "SELECT count(*) FROM duty WHERE on_call").await.unwrap();
        assert_eq!(on_call.rows, [[Some("2".to_owned())]]);
        run(session, &format!("INSERT INTO duty VALUES ('{who} left', false)")).await.unwrap();
    }
    assert_eq!(run(&mut one, "COMMIT").await.unwrap().tags, ["COMMIT"]);
    let refused = run(&mut two, "COMMIT").await.err().expect("the second reads what the first wrote");
    assert_eq!(refused.state(), "40001");
    let left = run(&mut two, "SELECT who FROM duty WHERE NOT on_call").await.unwrap();
    assert_eq!(left.rows, [[Some("ann left".to_owned())]]);
}

/// A transaction that is contained in one message is retried as a whole after a conflict, and the client sees one result.
#[tokio::test(start_paused = true)]
async fn a_transaction_in_one_message_starts_over() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, "CREATE TABLE account (id int PRIMARY KEY, balance int)").await.unwrap();
    run(&mut one, "INSERT INTO account VALUES (1, 100), (2, 0)").await.unwrap();
    let interest = "BEGIN; SELECT sum(balance) FROM account; SELECT pg_sleep(1);
        UPDATE account SET balance = balance + 1 WHERE id = 2; COMMIT; SELECT 'the end'";
    let deposit = async {
        run(&mut two, "SELECT pg_sleep(0.5)").await.unwrap();
        let all = "UPDATE account SET balance = (SELECT sum(balance) FROM account) + 10 WHERE id = 1";
        run(&mut two, all).await.unwrap();
    };
    let (answer, ()) = tokio::join!(run(&mut one, interest), deposit);
    let answer = answer.unwrap();
    assert_eq!(answer.tags, ["BEGIN", "SELECT 1", "SELECT 1", "UPDATE 1", "COMMIT", "SELECT 1"]);
    let text = |value: &str| vec![Some(value.to_owned())];
    assert_eq!(answer.rows, [text("110"), text(""), text("the end")], "what it read first was no longer true");
    let after = run(&mut two, "SELECT balance FROM account ORDER BY id").await.unwrap();
    assert_eq!(after.rows, [text("110"), text("1")], "and nothing was done twice");
}

/// The work that `COMMIT AND CHAIN` has committed is not repeated when the chained transaction meets a conflict.
#[tokio::test(start_paused = true)]
async fn a_chained_transaction_does_not_start_over() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, "CREATE TABLE account (id int PRIMARY KEY, balance int)").await.unwrap();
    run(&mut one, "INSERT INTO account VALUES (1, 100), (2, 0), (3, 0)").await.unwrap();
    let chained = "BEGIN; UPDATE account SET balance = balance + 1 WHERE id = 3; COMMIT AND CHAIN;
        SELECT sum(balance) FROM account; SELECT pg_sleep(1);
        UPDATE account SET balance = balance + 1 WHERE id = 2; COMMIT";
    let deposit = async {
        run(&mut two, "SELECT pg_sleep(0.5)").await.unwrap();
        let all = "UPDATE account SET balance = (SELECT sum(balance) FROM account) + 10 WHERE id = 1";
        run(&mut two, all).await.unwrap();
    };
    let (answer, ()) = tokio::join!(run(&mut one, chained), deposit);
    let Err(error) = answer else { panic!("what it read first was no longer true") };
    assert_eq!(error.0.state.as_str(), "40001");
    run(&mut one, "ROLLBACK").await.unwrap();
    let after = run(&mut two, "SELECT balance FROM account ORDER BY id").await.unwrap();
    let text = |value: &str| vec![Some(value.to_owned())];
    assert_eq!(after.rows, [text("111"), text("0"), text("1")]);
}

/// A setting for the transaction of a message applies to its whole result, including rows that are buffered until the commit.
#[tokio::test(start_paused = true)]
async fn the_settings_of_a_message_end_after_its_response() {
    let mut session = new_session().await;
    run(&mut session, "CREATE TABLE t (a date PRIMARY KEY)").await.unwrap();
    let insert = "SET LOCAL DateStyle = 'German'; INSERT INTO t VALUES ('2026-12-31') RETURNING a";
    let answer = run(&mut session, insert).await.unwrap();
    assert_eq!(answer.rows, [[Some("31.12.2026".to_owned())]]);
    assert!(answer.notices.is_empty(), "{:?}", answer.notices);
    let after = run(&mut session, "SELECT a FROM t").await.unwrap();
    assert_eq!(after.rows, [[Some("2026-12-31".to_owned())]]);
}

/// An error in the data of COPY names its line.
#[tokio::test(start_paused = true)]
async fn copy_names_the_line() {
    let mut session = new_session().await;
    run(&mut session, "CREATE TABLE u (id int, b text)").await.unwrap();
    for (options, data, context) in [
        ("(FORMAT csv)", "1,a\n2,\"abc\n", "COPY u, line 3: \"2,\"abc\n\""),
        ("(FORMAT csv, HEADER match)", "id,c\n", "COPY u, line 1: \"id,c\""),
        ("(HEADER match)", "id\n", "COPY u, line 1: \"id\""),
        ("(HEADER)", "what\never\tx\n", "COPY u, line 2, column id: \"ever\""),
    ] {
        let mut answer = Answer { copy_in: vec![data.into()], ..Answer::default() };
        let error = session.simple(&format!("COPY u FROM STDIN {options}"), &mut answer).await.unwrap_err();
        assert_eq!(error.0.context.as_deref(), Some(context), "{error}");
    }
}

/// The GC threshold stays below the timestamps at which open transactions may still read.
#[tokio::test(start_paused = true)]
async fn the_oldest_read_is_that_of_the_oldest_open_transaction() {
    let server = server(Vec::new()).await;
    let (mut one, mut two) = (connect(&server).await, connect(&server).await);
    run(&mut one, "CREATE TABLE t (a int)").await.unwrap();
    assert_eq!(server.oldest_read(), None);
    run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t").await.unwrap();
    let oldest = server.oldest_read().expect("a transaction is open");
    run(&mut two, "BEGIN; SELECT * FROM t").await.unwrap();
    run(&mut two, "INSERT INTO t VALUES (1)").await.unwrap();
    assert_eq!(server.oldest_read(), Some(oldest));
    run(&mut one, "COMMIT").await.unwrap();
    assert!(server.oldest_read().expect("the other one is open") > oldest);
    run(&mut two, "ROLLBACK").await.unwrap();
    assert_eq!(server.oldest_read(), None);
}

/// The locks of an open transaction are visible in Cairn's views and in PostgreSQL's.
#[tokio::test(start_paused = true)]
async fn locks_and_transactions_can_be_seen() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, "CREATE TABLE stock (item int PRIMARY KEY); INSERT INTO stock VALUES (7)").await.unwrap();
    run(&mut one, "BEGIN; SELECT * FROM stock FOR UPDATE; LOCK TABLE stock IN SHARE MODE").await.unwrap();
    let seen = "SELECT table_name, key, mode, granted FROM cairn.locks WHERE table_name = 'stock' ORDER BY mode";
    let text = |words: &[&str]| words.iter().map(|word| Some((*word).to_owned())).collect::<Vec<_>>();
    let rows = run(&mut two, seen).await.unwrap().rows;
    assert!(rows.contains(&text(&["stock", "Key (item)=(7)", "FOR UPDATE", "t"])), "{rows:?}");
    let mode = "SELECT mode FROM pg_locks WHERE relation = 'stock'::regclass AND NOT fastpath";
    assert_eq!(run(&mut two, mode).await.unwrap().rows, [text(&["ShareLock"])]);
    let open = "SELECT isolation, state, locks FROM cairn.transactions WHERE session_id <> pg_backend_pid()";
    let idle = text(&["serializable", "idle in transaction", "2"]);
    assert_eq!(run(&mut two, open).await.unwrap().rows, [idle]);
    run(&mut one, "COMMIT").await.unwrap();
    assert!(run(&mut two, seen).await.unwrap().rows.is_empty());
    assert!(run(&mut two, open).await.unwrap().rows.is_empty());
}

/// The deletion of a parent races with a child whose check is deferred. In either order and at each isolation level, one of the
/// two transactions fails.
#[tokio::test(start_paused = true)]
async fn a_deferred_child_and_its_parents_end_exclude_each_other() {
    let (mut one, mut two) = two_sessions().await;
    let tables = "CREATE TABLE parent (id int PRIMARY KEY);
        CREATE TABLE child (p int REFERENCES parent DEFERRABLE INITIALLY DEFERRED)";
    run(&mut one, tables).await.unwrap();
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        for parent_first in [true, false] {
            run(&mut one, "TRUNCATE parent, child; INSERT INTO parent VALUES (1)").await.unwrap();
            for session in [&mut one, &mut two] {
                run(session, &format!("BEGIN ISOLATION LEVEL {level}")).await.unwrap();
            }
            run(&mut one, "INSERT INTO child VALUES (1)").await.unwrap();
            run(&mut two, "DELETE FROM parent").await.unwrap();
            let (first, second) = if parent_first { (&mut two, &mut one) } else { (&mut one, &mut two) };
            // The transaction that commits second may wait for the first.
            let (kept, refused) = tokio::join!(run(first, "COMMIT"), run(second, "COMMIT"));
            let outcomes = [kept, refused].map(|outcome| outcome.err().map(|error| error.state().to_owned()));
            let failed = outcomes.iter().flatten().count();
            assert_eq!(failed, 1, "{level}, {parent_first}: {outcomes:?}");
            let orphans = "SELECT count(*) FROM child WHERE p NOT IN (SELECT id FROM parent)";
            assert_eq!(run(&mut one, orphans).await.unwrap().rows, [[Some("0".to_owned())]], "{level}");
        }
    }
}

/// A deferred check sees what other transactions have committed by the time of COMMIT, even if its snapshot is older.
#[tokio::test(start_paused = true)]
async fn a_deferred_check_sees_the_rows_at_commit() {
    let (mut one, mut two) = two_sessions().await;
    let tables = "CREATE TABLE parent (id int PRIMARY KEY);
        CREATE TABLE child (p int REFERENCES parent DEFERRABLE INITIALLY DEFERRED)";
    run(&mut one, tables).await.unwrap();
    for (id, level) in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"].into_iter().enumerate() {
        run(&mut one, &format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO child VALUES ({id})")).await.unwrap();
        run(&mut two, &format!("INSERT INTO parent VALUES ({id})")).await.unwrap();
        assert_eq!(run(&mut one, "COMMIT").await.unwrap().tags, ["COMMIT"], "{level}");
    }
}

/// An index that is built while its table is written to has every row once, and is not used before it has.
#[tokio::test(start_paused = true)]
async fn an_index_is_built_while_rows_change() {
    let (mut builder, mut writer) = two_sessions().await;
    run(&mut builder, "CREATE TABLE item (id int PRIMARY KEY, code int, note int DEFAULT 0)").await.unwrap();
    run(&mut builder, "INSERT INTO item SELECT g, g FROM generate_series(1, 20000) g").await.unwrap();
    let build = async {
        run(&mut builder, "CREATE UNIQUE INDEX CONCURRENTLY item_code ON item (code) INCLUDE (note)").await.unwrap();
    };
    let write = async {
        for at in 0..200 {
            // Changes rows on both sides of the build's position, and moves codes between rows.
            let (one, other) = (at * 97 % 20000 + 1, at * 31 % 20000 + 1);
            let text = format!(
                "BEGIN; UPDATE item SET code = -{at} WHERE id = {one}; UPDATE item SET note = note + 1 WHERE id = {other};
                DELETE FROM item WHERE id = {}; INSERT INTO item VALUES ({}, {}); COMMIT",
                at * 53 + 2,
                30000 + at,
                30000 + at
            );
            if run(&mut writer, &text).await.is_err() {
                run(&mut writer, "ROLLBACK").await.unwrap();
            }
            run(&mut writer, "SELECT pg_sleep(0.001)").await.unwrap();
        }
    };
    tokio::join!(build, write);
    let plan = run(&mut writer, "EXPLAIN SELECT code, note FROM item WHERE code > -1000000").await.unwrap();
    assert!(plan.rows.iter().flatten().flatten().any(|line| line.contains("item_code")), "{:?}", plan.rows);
    let by_index = run(&mut writer, "SELECT code, note FROM item WHERE code > -1000000 ORDER BY code").await.unwrap();
    let by_rows = run(&mut writer, "SELECT code + 0, note FROM item WHERE id > 0 ORDER BY 1").await.unwrap();
    assert!(by_index.rows == by_rows.rows, "{} entries, {} rows", by_index.rows.len(), by_rows.rows.len());
}

/// The build waits for an open transaction that has written to the table. Other transactions can write meanwhile.
#[tokio::test(start_paused = true)]
async fn an_index_that_is_built_beside_them_waits_for_open_writers() {
    let server = server(Vec::new()).await;
    let (mut builder, mut writer) = (connect(&server).await, connect(&server).await);
    let mut other = connect(&server).await;
    run(&mut builder, "CREATE TABLE item (id int PRIMARY KEY, code int)").await.unwrap();
    for (round, level) in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"].into_iter().enumerate() {
        let begin = format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO item VALUES ({round}, 0)");
        run(&mut writer, &begin).await.unwrap();
        let build = format!("CREATE INDEX CONCURRENTLY item_code{round} ON item (code)");
        let write = async {
            for at in 0..20 {
                run(&mut other, "SELECT pg_sleep(0.1)").await.unwrap();
                let row = 100 * (round + 1) + at;
                run(&mut other, &format!("INSERT INTO item VALUES ({row}, 1)")).await.unwrap();
            }
            let end = format!("INSERT INTO item VALUES ({}, 2); COMMIT", 10 + round);
            assert_eq!(run(&mut writer, &end).await.unwrap().tags, ["INSERT 0 1", "COMMIT"], "{level}");
        };
        let (built, ()) = tokio::join!(run(&mut builder, &build), write);
        assert_eq!(built.unwrap().tags, ["CREATE INDEX"], "{level}");
        let by_index = "SELECT count(*) FROM item WHERE code >= 0";
        let rows = (22 * (round + 1)).to_string();
        assert_eq!(run(&mut other, by_index).await.unwrap().rows, [[Some(rows)]], "{level}");
    }
}

/// A statement that has waited for a schema change uses the new definition, so an unrelated later change does not abort it.
#[tokio::test(start_paused = true)]
async fn a_writer_that_waited_for_a_schema_change_commits_after_it() {
    let (mut changer, mut writer) = two_sessions().await;
    run(&mut changer, "CREATE TABLE item (id int PRIMARY KEY, code int); INSERT INTO item VALUES (1, 1)")
        .await
        .unwrap();
    for (round, level) in ["READ COMMITTED", "SERIALIZABLE"].into_iter().enumerate() {
        run(&mut changer, &format!("BEGIN; CREATE INDEX code{round} ON item (code)")).await.unwrap();
        run(&mut writer, &format!("BEGIN ISOLATION LEVEL {level}")).await.unwrap();
        let end = async {
            run(&mut changer, "SELECT pg_sleep(0.5)").await.unwrap();
            run(&mut changer, "COMMIT").await.unwrap();
        };
        let (updated, ()) = tokio::join!(run(&mut writer, "UPDATE item SET code = code + 1"), end);
        assert_eq!(updated.unwrap().tags, ["UPDATE 1"], "{level}");
        run(&mut changer, &format!("CREATE TABLE another{round} (a int)")).await.unwrap();
        // A later statement moves to a later timestamp, which makes the transaction compare the schema.
        run(&mut writer, "UPDATE item SET code = code + 1").await.unwrap();
        assert_eq!(run(&mut writer, "COMMIT").await.unwrap().tags, ["COMMIT"], "{level}");
    }
    let found = run(&mut writer, "SELECT id FROM item WHERE code = 5").await.unwrap().rows;
    assert_eq!(found, [[Some("1".to_owned())]]);
}

#[tokio::test(start_paused = true)]
async fn an_index_that_cannot_be_built_is_gone() {
    let mut session = new_session().await;
    run(&mut session, "CREATE TABLE item (id int PRIMARY KEY, code int)").await.unwrap();
    run(&mut session, "INSERT INTO item VALUES (1, 7), (2, 7)").await.unwrap();
    let build = "CREATE UNIQUE INDEX CONCURRENTLY item_code ON item (code)";
    let Err(error) = run(&mut session, build).await else { panic!("two rows have one code") };
    assert_eq!(error.0.state.as_str(), "23505");
    assert_eq!(error.0.message, "could not create unique index \"item_code\"");
    let left = run(&mut session, "SELECT 1 FROM pg_class WHERE relname = 'item_code'").await.unwrap();
    assert!(left.rows.is_empty());
    run(&mut session, "INSERT INTO item VALUES (3, 7)").await.unwrap();
    run(&mut session, "BEGIN").await.unwrap();
    let Err(error) = run(&mut session, build).await else { panic!("it cannot be part of a transaction") };
    assert_eq!(error.0.state.as_str(), "25001");
}

/// A prepared point read that is alone in its transaction takes a fast path. That must return the same rows as the general path,
/// and must not be taken where it does not apply.
#[tokio::test(start_paused = true)]
async fn a_point_read_returns_the_current_row() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, "CREATE TABLE t (a int, b text, c numeric, PRIMARY KEY (a, b))").await.unwrap();
    run(&mut one, "INSERT INTO t VALUES (1, 'x', 1.50), (1, 'y', NULL)").await.unwrap();
    one.parse("q", "SELECT c, b FROM t WHERE b = $2 AND a = $1", &[]).await.unwrap();
    let ask = async |session: &mut Session, params: [Option<&'static str>; 2]| {
        let params = params.map(|param| param.map(|text| bytes::Bytes::from_static(text.as_bytes()))).to_vec();
        session.bind("", "q", params, &[]).await?;
        session.sync_follows();
        let mut answer = Answer::default();
        session.execute("", 0, &mut answer).await?;
        session.sync(&mut answer).await?;
        Ok::<_, SqlError>((answer.rows, answer.tags.concat()))
    };
    let row = |c: Option<&str>, b: &str| vec![c.map(str::to_owned), Some(b.to_owned())];
    let found = ask(&mut one, [Some("1"), Some("x")]).await.unwrap();
    assert_eq!(found, (vec![row(Some("1.50"), "x")], "SELECT 1".to_owned()));
    assert_eq!(ask(&mut one, [Some("1"), Some("y")]).await.unwrap().0, [row(None, "y")]);
    assert_eq!(ask(&mut one, [Some("2"), Some("x")]).await.unwrap(), (vec![], "SELECT 0".to_owned()));
    assert_eq!(ask(&mut one, [None, Some("x")]).await.unwrap(), (vec![], "SELECT 0".to_owned()));

    run(&mut two, "UPDATE t SET c = 2 WHERE b = 'x'").await.unwrap();
    assert_eq!(ask(&mut one, [Some("1"), Some("x")]).await.unwrap().0, [row(Some("2"), "x")]);
    // Within a transaction the read sees the transaction's snapshot and its own writes.
    run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ; UPDATE t SET c = 3 WHERE b = 'x'").await.unwrap();
    run(&mut two, "UPDATE t SET c = 7 WHERE b = 'y'").await.unwrap();
    assert_eq!(ask(&mut one, [Some("1"), Some("x")]).await.unwrap().0, [row(Some("3"), "x")]);
    assert_eq!(ask(&mut one, [Some("1"), Some("y")]).await.unwrap().0, [row(None, "y")]);
    run(&mut one, "ROLLBACK").await.unwrap();
    // The table changes under the plan.
    run(&mut two, "ALTER TABLE t ADD COLUMN d int DEFAULT 4").await.unwrap();
    assert_eq!(ask(&mut one, [Some("1"), Some("x")]).await.unwrap().0, [row(Some("2"), "x")]);
    run(&mut two, "ALTER TABLE t DROP COLUMN c").await.unwrap();
    assert_eq!(ask(&mut one, [Some("1"), Some("x")]).await.unwrap_err().0.state.as_str(), "42703");
}

/// A table that is being created is either invisible or complete, so a concurrent insert gets its defaults.
#[tokio::test(start_paused = true)]
async fn a_new_table_is_there_as_a_whole() {
    let (server, below) = support::remote_cluster(Vec::new()).await;
    below.set_latency(Duration::from_millis(2));
    let (mut maker, mut writer) = (connect(&server).await, connect(&server).await);
    for round in 0..5 {
        let make = async {
            let text = format!(
                "BEGIN; CREATE TABLE fresh{round} (id int PRIMARY KEY, state text NOT NULL);
                ALTER TABLE fresh{round} ALTER state SET DEFAULT 'new';
                CREATE INDEX ON fresh{round} (state); COMMIT"
            );
            run(&mut maker, &text).await.unwrap();
        };
        let write = async {
            let insert = format!("INSERT INTO fresh{round} (id) VALUES (1) RETURNING state");
            let mut too_early = 0;
            loop {
                match run(&mut writer, &insert).await {
                    Ok(answer) => break (answer.rows, too_early),
                    Err(error) => assert_eq!(error.state(), "42P01", "{error}"),
                }
                too_early += 1;
                below.env().sleep(Duration::from_micros(300)).await;
            }
        };
        let ((), (rows, too_early)) = tokio::join!(make, write);
        assert_eq!(rows, [[Some("new".to_owned())]]);
        assert!(too_early > 0, "nobody came while it was made");
        let indexed = format!("SELECT id FROM fresh{round} WHERE state = 'new'");
        assert_eq!(run(&mut writer, &indexed).await.unwrap().rows, [[Some("1".to_owned())]]);
    }
}

/// A restart waits for the transactions that use the sequence. Others get the new values, whatever their snapshots are.
#[tokio::test(start_paused = true)]
async fn a_restart_of_a_sequence_waits_for_its_users() {
    let (mut one, mut two) = two_sessions().await;
    let draw = async |session: &mut Session| {
        let answer = run(session, "SELECT nextval('s')").await.unwrap();
        answer.rows[0][0].clone().unwrap()
    };
    run(&mut one, "CREATE SEQUENCE s").await.unwrap();
    run(&mut two, "BEGIN ISOLATION LEVEL SERIALIZABLE").await.unwrap();
    assert_eq!(draw(&mut two).await, "1");
    let finish = async {
        run(&mut two, "SELECT pg_sleep(1)").await.unwrap();
        assert_eq!(draw(&mut two).await, "2");
        run(&mut two, "COMMIT").await.unwrap();
    };
    let (restarted, ()) = tokio::join!(run(&mut one, "BEGIN; ALTER SEQUENCE s RESTART WITH 70"), finish);
    restarted.unwrap();
    run(&mut two, "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1").await.unwrap();
    assert_eq!((draw(&mut one).await, draw(&mut one).await), ("70".to_owned(), "71".to_owned()));
    run(&mut one, "COMMIT").await.unwrap();
    assert_eq!((draw(&mut one).await, draw(&mut two).await), ("72".to_owned(), "73".to_owned()));
    run(&mut two, "COMMIT").await.unwrap();
    assert_eq!(draw(&mut two).await, "74");
}

/// A key that was free when a statement read it, and is taken when the statement writes, is a conflict. The statement is retried
/// if it is alone or first in its block. A key that was taken all along is a duplicate.
#[tokio::test(start_paused = true)]
async fn a_pushed_statement_commits_at_a_later_timestamp() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut one, "CREATE TABLE mo (id int PRIMARY KEY); INSERT INTO mo VALUES (0)").await.unwrap();
    let next = "INSERT INTO mo SELECT max(id) + 1 FROM mo RETURNING id";
    for (round, begin) in ["", "BEGIN ISOLATION LEVEL SERIALIZABLE"].into_iter().enumerate() {
        run(&mut one, &format!("BEGIN; {next}")).await.unwrap();
        run(&mut two, begin).await.unwrap();
        let end = async {
            run(&mut one, "SELECT pg_sleep(0.5)").await.unwrap();
            run(&mut one, "COMMIT").await.unwrap();
        };
        let (inserted, ()) = tokio::join!(run(&mut two, next), end);
        assert_eq!(inserted.unwrap().rows, [[Some((2 * round + 2).to_string())]], "{begin}");
    }
    run(&mut two, "COMMIT").await.unwrap();
    let Err(error) = run(&mut two, "INSERT INTO mo SELECT max(id) FROM mo").await else { panic!("it is there") };
    assert_eq!(error.state(), "23505");
}

#[tokio::test(start_paused = true)]
async fn a_parameter_may_have_a_domain_whose_check_calls_a_function() {
    let server = server(Vec::new()).await;
    let mut session = connect(&server).await;
    let objects = "CREATE FUNCTION is_odd(int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN $1 % 2 = 1; END';
        CREATE DOMAIN odd AS int CHECK (is_odd(VALUE)); CREATE TABLE t (one odd, many odd[])";
    run(&mut session, objects).await.unwrap();
    for (params, expected) in [(["1", "{3}"], None), (["2", "{3}"], Some("23514")), (["1", "{4}"], Some("23514"))] {
        let mut session = connect(&server).await;
        session.parse("q", "INSERT INTO t VALUES ($1, $2)", &[]).await.unwrap();
        let params = params.map(|text| Some(bytes::Bytes::from_static(text.as_bytes()))).to_vec();
        session.bind("", "q", params, &[]).await.unwrap();
        let error = session.execute("", 0, &mut Answer::default()).await.err();
        assert_eq!(error.as_ref().map(SqlError::state), expected);
        session.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_domains_of_a_parameter_are_checked_even_if_it_is_unused() {
    let (mut session, mut other) = two_sessions().await;
    let objects = "CREATE FUNCTION is_odd(int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN $1 % 2 = 1; END';
        CREATE DOMAIN odd AS int NOT NULL CHECK (is_odd(VALUE)); CREATE TYPE boxed AS (v odd);
        CREATE DOMAIN small AS int CONSTRAINT low CHECK (VALUE < 10)";
    run(&mut session, objects).await.unwrap();
    for (change, ty, value, expected) in [
        ("", "odd", Some("1"), None),
        ("", "odd", Some("2"), Some("23514")),
        ("", "odd", None, Some("23502")),
        ("", "boxed", Some("(1)"), None),
        ("", "boxed", Some("(2)"), Some("23514")),
        ("ALTER DOMAIN small DROP CONSTRAINT low", "small", Some("10"), None),
    ] {
        session.parse("", &format!("SELECT $1::{ty} WHERE false"), &[]).await.unwrap();
        run(&mut other, change).await.unwrap();
        let execute = async {
            session.bind("", "", vec![value.map(bytes::Bytes::from)], &[]).await?;
            session.execute("", 0, &mut Answer::default()).await
        };
        assert_eq!(execute.await.err().as_ref().map(SqlError::state), expected, "{ty} {value:?}");
        session.fail().await;
    }
}

#[tokio::test(start_paused = true)]
async fn parameters_are_read_under_the_catalog_of_their_statement() {
    let (mut session, mut other) = two_sessions().await;
    let objects = "CREATE TYPE letter AS ENUM ('a', 'b'); CREATE TYPE pair AS (x int, y int);
        CREATE SEQUENCE a; CREATE SEQUENCE b START 100";
    run(&mut session, objects).await.unwrap();
    for (query, value, change, expected) in [
        (
            "SELECT $1::letter",
            "a",
            "ALTER TYPE letter RENAME VALUE 'a' TO 'c'; ALTER TYPE letter RENAME VALUE 'b' TO 'a'",
            "a",
        ),
        ("SELECT $1::pair", "(1,2)", "ALTER TYPE pair DROP ATTRIBUTE x, ADD ATTRIBUTE z int", "(1,2)"),
        ("SELECT nextval($1)", "a", "ALTER SEQUENCE a RENAME TO c; ALTER SEQUENCE b RENAME TO a", "100"),
    ] {
        session.parse("", query, &[]).await.unwrap();
        run(&mut other, change).await.unwrap();
        let mut result = Answer::default();
        session.bind("", "", vec![Some(value.into())], &[]).await.unwrap();
        session.execute("", 0, &mut result).await.unwrap();
        session.sync(&mut result).await.unwrap();
        assert_eq!(result.rows, [[Some(expected.to_owned())]], "{query}");
    }
}
