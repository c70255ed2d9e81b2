//! COPY FROM into relations other than plain tables, and the context of its errors.

use crate::support::{Answer, block_on, connect, last_value, run, server, two_sessions};
use sql::SqlResult;
use sql::session::Session;

async fn copy_in(session: &mut Session, target: &str, data: &'static str) -> SqlResult<()> {
    let mut answer = Answer { copy_in: vec![data.into()], ..Answer::default() };
    session.simple(&format!("COPY {target} FROM STDIN"), &mut answer).await
}

#[tokio::test(start_paused = true)]
async fn a_view_takes_rows_only_through_a_trigger() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "CREATE TABLE t (a int); CREATE VIEW v AS TABLE t").await.unwrap();
    assert_eq!(copy_in(&mut session, "v", "1\n").await.unwrap_err().state(), sqlstate::WRONG_OBJECT_TYPE);
    let trigger = "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS \
                   'BEGIN INSERT INTO t VALUES (NEW.a * 10); RETURN NEW; END'; \
                   CREATE TRIGGER f INSTEAD OF INSERT ON v FOR EACH ROW EXECUTE FUNCTION f()";
    run(&mut session, trigger).await.unwrap();
    copy_in(&mut session, "v", "1\n2\n").await.unwrap();
    assert_eq!(run(&mut session, "SELECT sum(a) FROM t").await.unwrap().rows, [[Some("30".to_owned())]]);
}

#[tokio::test(start_paused = true)]
async fn a_violated_constraint_names_the_lines_of_its_batch() {
    let mut session = connect(&server(Vec::new()).await).await;
    let schema = "CREATE DOMAIN digit AS int CHECK (VALUE < 10); CREATE TABLE t (a digit CHECK (a > 0))";
    run(&mut session, schema).await.unwrap();
    for (data, context) in
        [("0\n", "COPY t, line 1"), ("10\n", "COPY t, line 1"), ("1\n0\n2\n", "COPY t, lines 1 to 3")]
    {
        let error = copy_in(&mut session, "t", data).await.unwrap_err();
        assert_eq!(error.0.context.as_deref(), Some(context), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_domain_of_a_field_can_call_a_routine() {
    let mut session = connect(&server(Vec::new()).await).await;
    // A volatile check makes COPY read single lines.
    let schema = "CREATE FUNCTION ok(int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN $1 > 0; END'; \
                  CREATE DOMAIN positive AS int CHECK (ok(VALUE)); CREATE TYPE item AS (n positive); \
                  CREATE TABLE batched (a item); CREATE TABLE single (a item CHECK (ok(1)))";
    run(&mut session, schema).await.unwrap();
    for table in ["batched", "single"] {
        copy_in(&mut session, table, "(1)\n(2)\n").await.unwrap();
        let error = copy_in(&mut session, table, "(1)\n(0)\n").await.unwrap_err();
        assert_eq!(error.state(), sqlstate::CHECK_VIOLATION);
    }
}

/// Sends `data` in messages of `size` bytes.
/// Returns the command tag.
async fn copy_in_pieces(session: &mut Session, data: &str, size: usize) -> SqlResult<String> {
    let copy_in = data.as_bytes().chunks(size).map(bytes::Bytes::copy_from_slice).collect();
    let mut answer = Answer { copy_in, ..Answer::default() };
    session.simple("COPY t FROM STDIN", &mut answer).await?;
    Ok(answer.tags.concat())
}

#[tokio::test(start_paused = true)]
async fn the_size_of_the_messages_changes_neither_rows_nor_errors() {
    const LINES: u64 = 20_000;
    // The line `zero` violates the constraint, and the line `word` cannot be parsed.
    let data = |zero: u64, word: u64| -> String {
        let line =
            |n| format!("{}\t{}\tpadding\n", if n == zero { 0 } else { n }, if n == word { "x" } else { "1.26" });
        (1..=LINES).map(line).collect()
    };
    let mut session = connect(&server(Vec::new()).await).await;
    for size in [7, 5000, usize::MAX] {
        let begin = "BEGIN; CREATE TABLE t (a int CHECK (a > 0), b numeric(3, 1), c char(9)); SAVEPOINT empty";
        run(&mut session, begin).await.unwrap();
        for (data, context) in [
            (data(12_000, 12_300), "COPY t, lines 11265 to 12288"),
            (data(12_300, 12_000), "COPY t, line 12000, column b: \"x\""),
        ] {
            let error = copy_in_pieces(&mut session, &data, size).await.unwrap_err();
            assert_eq!(error.0.context.as_deref(), Some(context), "messages of {size} bytes");
            run(&mut session, "ROLLBACK TO empty").await.unwrap();
        }
        copy_in_pieces(&mut session, data(0, 0).trim_end(), size).await.unwrap();
        let totals = "SELECT concat_ws(' ', count(*), sum(a), sum(b), sum(octet_length(c))) FROM t";
        let totals = run(&mut session, totals).await.unwrap().rows;
        assert_eq!(totals, [[Some("20000 200010000 26000.0 180000".to_owned())]], "messages of {size} bytes");
        run(&mut session, "ROLLBACK").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_lines_are_skipped_and_markers_take_defaults() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "CREATE DOMAIN d AS int NOT NULL; CREATE TABLE t (a serial, b d, c varchar(1) DEFAULT 'z')")
        .await
        .unwrap();
    let mixed = "x,1,a\n7,,a\n7,1,long\n7,1,\"\"\n";
    // The options, the data, and the number of notices or the error.
    for (options, data, expected) in [
        ("ON_ERROR ignore, FORCE_NULL *", mixed, Ok(1)),
        ("ON_ERROR ignore, LOG_VERBOSITY verbose, REJECT_LIMIT 3", mixed, Ok(4)),
        ("ON_ERROR ignore, LOG_VERBOSITY silent", "x,1,a\n", Ok(0)),
        ("ON_ERROR ignore, REJECT_LIMIT 2", mixed, Err("22P02")),
        ("ON_ERROR stop", mixed, Err("22P02")),
        ("REJECT_LIMIT 2", "", Err("22023")),
        ("ON_ERROR ignore", "1,1\n", Err("22P04")),
        ("ON_ERROR ignore", ",1,a\n", Err("23502")),
        ("DEFAULT 'D'", "D,2,D\nD,3,\"D\"\n", Ok(0)),
        ("DEFAULT 'D'", "1,D,a\n", Err("22P04")),
    ] {
        let mut answer = Answer { copy_in: vec![data.into()], ..Answer::default() };
        let outcome = session.simple(&format!("COPY t FROM STDIN (FORMAT csv, {options})"), &mut answer).await;
        assert_eq!(
            outcome.as_ref().map(|_| answer.notices.len()).map_err(|error| error.state()),
            expected,
            "{options}"
        );
    }
    let rows = run(&mut session, "SELECT string_agg(t::text, '' ORDER BY a, c) FROM t").await.unwrap().rows;
    assert_eq!(rows, [[Some("(1,2,z)(2,3,D)(7,1,\"\")(7,1,)".to_owned())]]);
}

#[tokio::test(start_paused = true)]
async fn a_trigger_continues_after_it_has_waited_for_a_row() {
    let (mut loader, mut other) = two_sessions().await;
    let schema = "SET default_transaction_isolation = 'read committed'; CREATE TABLE t (a int); CREATE TABLE total AS SELECT 0 n;
        CREATE FUNCTION tally() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE total SET n = n + 1; RETURN NULL; END';
        CREATE TRIGGER tally AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION tally()";
    run(&mut loader, schema).await.unwrap();
    run(&mut other, "BEGIN; UPDATE total SET n = 10").await.unwrap();
    let (copied, committed) =
        tokio::join!(copy_in(&mut loader, "t", "1\n2\n"), run(&mut other, "SELECT pg_sleep(1); COMMIT"));
    copied.and(committed).unwrap();
    assert_eq!(run(&mut loader, "TABLE total").await.unwrap().rows[0][0].as_deref(), Some("12"));
}

#[tokio::test(start_paused = true)]
async fn a_line_is_read_under_the_settings_that_the_trigger_of_the_last_has_left() {
    let mut session = connect(&server(Vec::new()).await).await;
    let schema = "SET TimeZone = 'UTC';
        CREATE TABLE t (zone text PRIMARY KEY, at timestamptz, seen text DEFAULT current_setting('TimeZone'));
        CREATE FUNCTION enter() RETURNS trigger LANGUAGE plpgsql AS
          $$ BEGIN PERFORM set_config('TimeZone', NEW.zone, true); RETURN NEW; END $$;
        CREATE TRIGGER enter BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION enter()";
    run(&mut session, schema).await.unwrap();
    let data = "Asia/Tokyo\t2020-01-01 12:00\nEurope/Oslo\t2020-01-01 12:00\nUTC\t2020-01-01 12:00";
    copy_in(&mut session, "t (zone, at)", data).await.unwrap();
    let seen = "SELECT string_agg(seen || ' ' || at::time::text, ', ' ORDER BY zone) FROM t";
    let rows = run(&mut session, seen).await.unwrap().rows;
    assert_eq!(rows, [[Some("UTC 12:00:00, Asia/Tokyo 03:00:00, Europe/Oslo 11:00:00".to_owned())]]);

    // A duplicate precedes a later line that cannot be parsed.
    let data = "Asia/Seoul\t\\N\nEurope/Rome\t\\N\nUTC\t\\N\nAsia/Baku\tx\n";
    let error = copy_in(&mut session, "t (zone, at)", data).await.unwrap_err();
    assert_eq!(error.state(), sqlstate::UNIQUE_VIOLATION);
}

#[test]
fn an_export_by_ranges_of_blocks_gets_each_row_once() {
    block_on(async {
        let mut session = connect(&server(Vec::new()).await).await;
        run(&mut session, "CREATE TABLE t AS SELECT generate_series(1, 3) a").await.unwrap();
        for blocks in [[0, 1000, 2000, u32::MAX], [0, 10, 20, 30]] {
            let mut answer = Answer::default();
            for range in blocks.windows(2) {
                let query = format!("SELECT a FROM t WHERE ctid BETWEEN '({},0)' AND '({},0)'", range[0], range[1]);
                session.simple(&format!("COPY ({query}) TO STDOUT"), &mut answer).await.unwrap();
            }
            assert_eq!(answer.copied, b"1\n2\n3\n");
        }
    });
}

/// The rows of `t` in their stored order, or the error.
async fn outcome_in_mode(session: &mut Session, mode: &str, statement: &str, data: &str) -> String {
    let begin = format!("BEGIN; SET LOCAL cairn.fast_paths = {mode}; CREATE TABLE t (a int UNIQUE, b text NOT NULL)");
    run(session, &begin).await.unwrap();
    let mut answer = Answer { copy_in: vec![data.to_owned().into()], ..Answer::default() };
    let outcome = match session.simple(statement, &mut answer).await {
        Ok(()) => format!("{:?}", run(session, "SELECT md5(string_agg(a || b, ',')) FROM t").await.unwrap().rows),
        Err(error) => format!("{} {:?} {:?}", error.state(), error.0.detail, error.0.context),
    };
    run(session, "ROLLBACK").await.unwrap();
    outcome
}

#[tokio::test(start_paused = true)]
async fn a_parallel_load_has_the_rows_and_the_first_error_of_a_serial_one() {
    let mut session = connect(&server(Vec::new()).await).await;
    // A large value sends its batch through the whole pipeline, while later ones are being encoded.
    let large = format!("2100\t{}\n", "x".repeat(20_000));
    let (duplicate, null, word, marker) = ("7\tx\n", "0\t\\N\n", "x\tx\n", "\\.x\n");
    let mut cases = Vec::new();
    for (early, late) in [(&large[..], "3300\ty\n"), (duplicate, word), (word, duplicate), (null, marker)] {
        let line = |n: u32| match n {
            2100 => early.to_owned(),
            3300 => late.to_owned(),
            _ => format!("{n}\tx\n"),
        };
        cases.push(("COPY t FROM STDIN", (1..=5500).map(line).collect::<String>()));
    }
    for statement in [
        "INSERT INTO t SELECT 9000 - g, repeat('x', CASE g WHEN 2100 THEN 20000 ELSE 1 END) FROM generate_series(1, 5500) g",
        "INSERT INTO t SELECT g % 2100, 1 / (g - 3300) FROM generate_series(1, 5500) g",
        "INSERT INTO t SELECT g, g % 2100 FROM generate_series(1, 5500) g; CREATE UNIQUE INDEX ON t (b)",
    ] {
        cases.push((statement, String::new()));
    }
    for (statement, data) in cases {
        let serial = outcome_in_mode(&mut session, "off", statement, &data).await;
        for mode in ["on", "eager"] {
            assert_eq!(outcome_in_mode(&mut session, mode, statement, &data).await, serial, "{mode}: {statement}");
        }
    }
    let uses = run(&mut session, "SELECT 1 FROM cairn.fast_paths WHERE name = 'parallel load' AND uses > 30").await;
    assert_eq!(uses.unwrap().rows.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_parallel_load_stores_nothing_and_can_be_repeated() {
    let (mut loader, mut other) = two_sessions().await;
    run(&mut loader, "CREATE TABLE t (a int PRIMARY KEY, b text)").await.unwrap();
    let (cancel, lines) = (format!("SELECT pg_cancel_backend({})", loader.id()), 1..=20_000);
    let data: String = lines.map(|n| format!("{n}\tx\n")).collect();
    let uses = "SELECT coalesce(sum(uses), 0) FROM cairn.fast_paths WHERE name = 'parallel load'";
    // The load waits for this key, while its later batches are being parsed and encoded.
    run(&mut other, "BEGIN; INSERT INTO t VALUES (6000, 'y')").await.unwrap();
    for statement in ["COPY t FROM STDIN", "INSERT INTO t SELECT g, 'x' FROM generate_series(1, 20000) g"] {
        let before = last_value(&mut loader, uses).await;
        let mut answer = Answer { copy_in: vec![data.clone().into()], ..Answer::default() };
        let cancel_later = async {
            kv_cluster::env().sleep(std::time::Duration::from_secs(1)).await;
            run(&mut other, &cancel).await.unwrap();
        };
        let (loaded, ()) = tokio::join!(loader.simple(statement, &mut answer), cancel_later);
        assert_eq!(loaded.unwrap_err().state(), sqlstate::QUERY_CANCELED, "{statement}");
        assert_ne!(last_value(&mut loader, uses).await, before, "{statement}");
        assert_eq!(last_value(&mut loader, "SELECT count(*) FROM t").await, "0");
    }
    // The keys that were loaded are free again.
    run(&mut other, "INSERT INTO t VALUES (3000, 'y'); ROLLBACK").await.unwrap();
    assert_eq!(copy_in_pieces(&mut loader, &data, usize::MAX).await.unwrap(), "COPY 20000");
    assert_eq!(last_value(&mut loader, "SELECT count(b) FROM t WHERE a IN (1, 3000, 6000, 20000)").await, "4");
}
