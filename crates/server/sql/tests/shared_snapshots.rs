//! `pg_export_snapshot()` and `SET TRANSACTION SNAPSHOT`: on the session's own node and from another one.

use sql::session::{Session, Startup};

use crate::pair::pair;
use crate::support::{connect, must, run};

async fn texts(session: &mut Session, text: &str) -> Vec<String> {
    let answer = must(session, text).await;
    answer.rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect()
}

async fn refusal(session: &mut Session, text: &str) -> (String, String) {
    let error = run(session, text).await.err().unwrap_or_else(|| panic!("{text} is refused"));
    (error.state().to_owned(), error.0.message)
}

async fn export(session: &mut Session) -> String {
    texts(session, "SELECT pg_catalog.pg_export_snapshot()").await.remove(0)
}

#[tokio::test(start_paused = true)]
async fn an_exported_snapshot_can_be_imported_on_any_node() {
    let [first, second] = pair().await;
    let (mut one, mut near, mut far) = (connect(&first).await, connect(&first).await, connect(&second).await);
    run(&mut one, "CREATE TABLE t (a int PRIMARY KEY, b text)").await.unwrap();
    let rows = "SELECT a, b FROM t ORDER BY a";
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        run(&mut one, "DELETE FROM t; INSERT INTO t VALUES (1, 'old'), (2, 'old')").await.unwrap();
        run(&mut one, &format!("BEGIN ISOLATION LEVEL {level}")).await.unwrap();
        let id = export(&mut one).await;
        let import = format!("BEGIN ISOLATION LEVEL {level}; SET TRANSACTION SNAPSHOT '{id}'");
        run(&mut one, "UPDATE t SET b = 'mine' WHERE a = 2").await.unwrap();
        run(&mut near, "UPDATE t SET b = 'new' WHERE a = 1").await.unwrap();
        // A row that no other transaction has changed since the snapshot can be written.
        run(&mut far, &format!("{import}; INSERT INTO t VALUES (3, 'more'); COMMIT")).await.unwrap();
        for session in [&mut near, &mut far] {
            run(session, &import).await.unwrap();
            assert_eq!(texts(session, rows).await, ["1old", "2old"], "{level}");
        }
        run(&mut one, "COMMIT").await.unwrap();
        assert_eq!(texts(&mut one, rows).await, ["1new", "2mine", "3more"], "{level}");
        for session in [&mut near, &mut far] {
            assert_eq!(texts(session, rows).await, ["1old", "2old"], "{level}: it is theirs, too");
            let (state, _) = refusal(session, "UPDATE t SET b = b || '!' WHERE a = 1").await;
            assert_eq!(state, "40001", "{level}: somebody has changed the row since");
            run(session, "ROLLBACK").await.unwrap();
            let (state, message) = refusal(session, &import).await;
            assert_eq!(state, "22023", "{level}: the transaction that exported it is over");
            assert!(message.starts_with("invalid snapshot identifier: \""), "{message}");
            run(session, "ROLLBACK").await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn postgresqls_rules() {
    const READ: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ";
    const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";
    let [first, _] = pair().await;
    let (mut one, mut two) = (connect(&first).await, connect(&first).await);
    let cases = [
        (READ, "BEGIN ISOLATION LEVEL READ COMMITTED", "0A000"),
        (READ, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1", "25001"),
        (READ, "BEGIN ISOLATION LEVEL REPEATABLE READ; SAVEPOINT s", "25001"),
        (READ, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", ""),
        (READ, SERIALIZABLE, "0A000"),
        ("BEGIN ISOLATION LEVEL READ COMMITTED", READ, ""),
        (SERIALIZABLE, READ, ""),
        (SERIALIZABLE, SERIALIZABLE, ""),
        (SERIALIZABLE, "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE", "0A000"),
        ("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY", SERIALIZABLE, "0A000"),
        ("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY", "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY", ""),
    ];
    for (theirs, own, refused) in cases {
        run(&mut one, theirs).await.unwrap();
        let id = export(&mut one).await;
        let import = format!("SET TRANSACTION SNAPSHOT '{id}'");
        run(&mut two, own).await.unwrap();
        let state = run(&mut two, &import).await.err().map_or(String::new(), |error| error.state().to_owned());
        assert_eq!(state, refused, "{theirs}, {own}");
        if refused.is_empty() {
            assert_eq!(refusal(&mut two, &import).await.0, "25001", "once");
        }
        for session in [&mut one, &mut two] {
            run(session, "ROLLBACK").await.unwrap();
        }
    }
    for id in ["", "x", "../../etc/passwd", "00000003-0000001B-1"] {
        run(&mut two, READ).await.unwrap();
        let message = format!("invalid snapshot identifier: \"{id}\"");
        let import = format!("SET TRANSACTION SNAPSHOT '{id}'");
        assert_eq!(refusal(&mut two, &import).await, ("22023".to_owned(), message));
        run(&mut two, "ROLLBACK").await.unwrap();
    }
    run(&mut one, "BEGIN; SAVEPOINT s").await.unwrap();
    let nested = refusal(&mut one, "SELECT pg_export_snapshot()").await;
    assert_eq!(nested, ("25001".to_owned(), "cannot export a snapshot from a subtransaction".to_owned()));
    run(&mut one, "ROLLBACK TO s; RELEASE s").await.unwrap();
    let id = export(&mut one).await;
    let import = format!("{SERIALIZABLE}; SET TRANSACTION SNAPSHOT '{id}'");
    let startup = Startup { user: "root".into(), database: "postgres".into(), ..Startup::default() };
    let mut elsewhere = Session::connect(&first, startup).await.expect("the database is there from the beginning");
    assert_eq!(refusal(&mut elsewhere, &import).await.0, "0A000", "of another database");
}

/// The exporter's node protects the snapshot until the importer's node has reported its reader.
#[tokio::test(start_paused = true)]
async fn garbage_collection_stays_below_an_imported_snapshot() {
    let [first, second] = pair().await;
    let (mut one, mut far) = (connect(&first).await, connect(&second).await);
    run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ").await.unwrap();
    let id = export(&mut one).await;
    let oldest = first.oldest_read().expect("a transaction is open");
    let import = format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{id}'");
    run(&mut far, &import).await.unwrap();
    run(&mut one, "COMMIT").await.unwrap();
    assert_eq!((first.oldest_read(), second.oldest_read()), (Some(oldest), Some(oldest)));
    run(&mut one, "SELECT pg_sleep(3600)").await.unwrap();
    assert_eq!((first.oldest_read(), second.oldest_read()), (None, Some(oldest)));
}
