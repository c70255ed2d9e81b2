//! Schema changes on one node beside the transactions of another. The clock is virtual.

use sql::session::Session;

use crate::pair::pair;
use crate::support::{connect, last_value, must};

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

const SCHEMA: &str = "
    CREATE TABLE unrelated (n int); CREATE TYPE colour AS ENUM ('red'); CREATE DOMAIN weight AS int DEFAULT 1;
    CREATE FUNCTION rate() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
    CREATE FUNCTION price() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.cost := rate(); RETURN NEW; END';
    CREATE TABLE parcel (id serial PRIMARY KEY, code int UNIQUE, cost int, size int, w weight, c colour);
    CREATE INDEX by_size ON parcel (size);
    CREATE TRIGGER price BEFORE INSERT ON parcel FOR EACH ROW EXECUTE FUNCTION price();
    CREATE TABLE trip (day int, n int) PARTITION BY LIST (day); CREATE INDEX ON trip (n);
    CREATE TABLE trip_1 PARTITION OF trip FOR VALUES IN (1); CREATE TABLE trip_2 PARTITION OF trip FOR VALUES IN (2);
    CREATE TABLE trip_3 AS SELECT 3 AS day, 0 AS n";

const WRITE: &str = "INSERT INTO parcel DEFAULT VALUES; INSERT INTO trip VALUES (1)";

const ONLINE: [&str; 6] = [
    "CREATE INDEX CONCURRENTLY ON parcel (cost)",
    "REINDEX TABLE CONCURRENTLY parcel",
    "REINDEX TABLE CONCURRENTLY trip",
    "DROP INDEX CONCURRENTLY by_size",
    "ALTER TABLE trip DETACH PARTITION trip_2 CONCURRENTLY",
    "ALTER TABLE trip ATTACH PARTITION trip_3 FOR VALUES IN (3)",
];

/// A session for DDL, and two on the other node.
async fn sessions() -> [Session; 3] {
    let [first, second] = pair().await;
    let mut admin = connect(&first).await;
    must(&mut admin, SCHEMA).await;
    [admin, connect(&second).await, connect(&second).await]
}

async fn take_snapshot(session: &mut Session, level: &str) {
    must(session, &format!("BEGIN ISOLATION LEVEL {level}; SELECT * FROM unrelated")).await;
}

#[tokio::test(start_paused = true)]
async fn an_online_change_neither_blocks_nor_fails_writers() {
    for (level, change) in LEVELS.into_iter().flat_map(|level| ONLINE.map(|change| (level, change))) {
        let [mut admin, mut open, mut other] = sessions().await;
        must(&mut open, &format!("BEGIN ISOLATION LEVEL {level}; {WRITE}")).await;
        let writers = async {
            must(&mut other, "SET lock_timeout = 1").await;
            for _ in 0..3 {
                must(&mut other, "SELECT pg_sleep(30)").await;
                assert_eq!(last_value(&mut other, WRITE).await, "ok", "{level}: {change}");
            }
            // This read rules out a commit at the snapshot.
            must(&mut other, "TABLE trip").await;
            assert_eq!(last_value(&mut open, "COMMIT").await, "ok", "{level}: {change}");
        };
        tokio::join!(must(&mut admin, change), writers);
        must(&mut admin, "CHECK TABLE parcel; CHECK TABLE trip_1").await;
        assert_eq!(last_value(&mut admin, "SELECT count(*) FROM pg_index WHERE NOT indisvalid").await, "0");
    }
}

#[tokio::test(start_paused = true)]
async fn a_serializable_writer_moves_past_an_online_change() {
    for change in ONLINE {
        let [mut admin, mut old, _] = sessions().await;
        take_snapshot(&mut old, "SERIALIZABLE").await;
        must(&mut admin, change).await;
        assert_eq!(last_value(&mut old, &format!("{WRITE}; COMMIT")).await, "ok", "{change}");
        must(&mut admin, "CHECK TABLE parcel; CHECK TABLE trip_1").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_serializable_read_conflicts_with_a_new_partition() {
    let [mut admin, mut old, _] = sessions().await;
    must(&mut old, "BEGIN; INSERT INTO trip SELECT 1, count(*) FROM trip WHERE day = 3").await;
    must(&mut admin, "ALTER TABLE trip ATTACH PARTITION trip_3 FOR VALUES IN (3)").await;
    must(&mut admin, "TABLE trip").await;
    assert_eq!(last_value(&mut old, "COMMIT").await, "40001");
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_miss_a_definition_that_was_committed_before_it() {
    let cases = [
        ("CREATE TRIGGER again AFTER INSERT ON parcel FOR EACH ROW EXECUTE FUNCTION price()", "40001"),
        ("CREATE OR REPLACE FUNCTION price() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'", "40001"),
        ("CREATE OR REPLACE FUNCTION rate() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 2; END'", "40001"),
        ("ALTER TABLE parcel ALTER size SET DEFAULT 5", "40001"),
        ("ALTER TABLE parcel RENAME TO retired; CREATE TABLE parcel (LIKE retired)", "40001"),
        ("ALTER TABLE parcel RENAME size TO old_size", "40001"),
        ("ALTER SCHEMA public RENAME TO retired", "40001"),
        ("ALTER DOMAIN weight SET DEFAULT 5", "40001"),
        ("ALTER FUNCTION price RENAME TO charge; GRANT SELECT ON parcel TO PUBLIC", "ok"),
        ("ALTER TYPE colour ADD VALUE 'blue'; ALTER TABLE trip ALTER n SET DEFAULT 5", "ok"),
    ];
    for (level, (change, expected)) in LEVELS[1..].iter().flat_map(|level| cases.map(|case| (level, case))) {
        let [mut admin, mut old, _] = sessions().await;
        take_snapshot(&mut old, level).await;
        must(&mut admin, change).await;
        assert_eq!(
            last_value(&mut old, "INSERT INTO parcel DEFAULT VALUES; COMMIT").await,
            expected,
            "{level}: {change}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_nullable_column_fails_an_older_writer_only_if_that_would_erase_a_value() {
    let fill = "UPDATE trip_3 SET note = 'x'";
    // What the older transaction does first, what others do after the change, its write, and the outcome.
    let cases = [
        ("", "TABLE trip_3", "INSERT INTO trip_3 VALUES (3, 1)", "ok"),
        ("", "TABLE trip", "INSERT INTO trip VALUES (1, 1)", "ok"),
        ("", "TABLE trip_3", "DO 'BEGIN INSERT INTO trip_3 VALUES (3, 1); END'", "ok"),
        ("TABLE trip_3", "TABLE trip_3", "UPDATE trip_3 SET n = 1", "ok"),
        (
            "",
            "INSERT INTO unrelated VALUES (1)",
            "INSERT INTO trip_3 VALUES (3, 1); INSERT INTO trip VALUES (1, 1)",
            "ok",
        ),
        ("TABLE trip_3", fill, "UPDATE trip_3 SET n = 1", "40001"),
    ];
    for (level, (first, others, write, expected)) in
        LEVELS[1..].iter().flat_map(|level| cases.map(|case| (level, case)))
    {
        let [mut admin, mut old, _] = sessions().await;
        take_snapshot(&mut old, level).await;
        must(&mut old, first).await;
        must(&mut admin, "ALTER TABLE trip_3 ADD note text; ALTER TABLE trip ADD note text").await;
        must(&mut admin, others).await;
        assert_eq!(last_value(&mut old, &format!("{write}; COMMIT")).await, expected, "{level}: {others}; {write}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_that_was_rolled_back_leaves_its_table_guarded() {
    let [mut admin, mut old, _] = sessions().await;
    take_snapshot(&mut old, "REPEATABLE READ").await;
    must(&mut admin, "CREATE INDEX ON trip_3 (n)").await;
    must(&mut old, "SAVEPOINT s; ALTER TABLE trip_3 ADD extra int; ROLLBACK TO s").await;
    assert_eq!(last_value(&mut old, "INSERT INTO trip_3 VALUES (3, 1); COMMIT").await, "40001");
}

#[tokio::test(start_paused = true)]
async fn a_new_label_is_usable_at_an_older_snapshot() {
    for level in LEVELS {
        let [mut admin, mut old, _] = sessions().await;
        take_snapshot(&mut old, level).await;
        old.parse("paint", "SELECT $1::colour", &[]).await.unwrap();
        must(&mut admin, "ALTER TYPE colour ADD VALUE 'blue'").await;
        old.bind("", "paint", vec![Some("blue".into())], &[]).await.unwrap();
        must(&mut admin, "ALTER TYPE colour ADD VALUE 'green'").await;
        must(&mut old, "INSERT INTO parcel (c) VALUES ('green'), (lower('BLUE')::colour); COMMIT").await;
        assert_eq!(last_value(&mut admin, "SELECT array_agg(c ORDER BY c) FROM parcel").await, "{blue,green}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_waits_for_the_writers_of_tables_that_it_does_not_name() {
    for change in ["DROP FUNCTION price CASCADE", "DROP TYPE colour CASCADE", "DROP SEQUENCE parcel_id_seq CASCADE"] {
        let [mut admin, mut open, _] = sessions().await;
        must(&mut open, &format!("BEGIN ISOLATION LEVEL READ COMMITTED; {WRITE}")).await;
        let rest = format!("SELECT pg_sleep(1); {WRITE}; COMMIT");
        tokio::join!(must(&mut admin, change), must(&mut open, &rest));
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_partitions_does_not_deadlock_with_a_writer() {
    let [mut admin, mut open, _] = sessions().await;
    must(&mut open, "BEGIN; INSERT INTO trip_2 VALUES (2)").await;
    let rest = must(&mut open, "SELECT pg_sleep(1); INSERT INTO trip VALUES (1); COMMIT");
    tokio::join!(must(&mut admin, "ALTER TABLE trip DETACH PARTITION trip_2"), rest);
}

#[tokio::test(start_paused = true)]
async fn writers_do_not_fail_a_change_of_options() {
    let [mut admin, mut writer, _] = sessions().await;
    must(&mut admin, "BEGIN; ALTER TABLE parcel SET (fillfactor = 70), ALTER size SET STATISTICS 5").await;
    must(&mut admin, "ALTER INDEX by_size RENAME TO sizes").await;
    must(&mut writer, "SET lock_timeout = 1").await;
    must(&mut writer, WRITE).await;
    assert_eq!(last_value(&mut admin, "COMMIT").await, "ok");
}

#[tokio::test(start_paused = true)]
async fn nextval_waits_for_a_restart() {
    for restart in ["ALTER SEQUENCE parcel_id_seq RESTART", "TRUNCATE parcel RESTART IDENTITY"] {
        let [mut admin, mut user, _] = sessions().await;
        let next = "SELECT nextval('parcel_id_seq')";
        must(&mut admin, "ALTER SEQUENCE parcel_id_seq CACHE 10").await;
        must(&mut user, next).await;
        must(&mut admin, &format!("BEGIN; {restart}")).await;
        let (value, _) = tokio::join!(last_value(&mut user, next), must(&mut admin, "SELECT pg_sleep(1); COMMIT"));
        assert_eq!(value, "1", "{restart}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_an_identity_sees_the_values_that_were_allocated_while_it_waited() {
    for (change, expected) in [("SET CYCLE", "ok"), ("SET MAXVALUE 2", "22023")] {
        let [mut admin, mut user, _] = sessions().await;
        let next = "SELECT nextval('ticket_id_seq')";
        must(&mut admin, "CREATE TABLE ticket (id int GENERATED ALWAYS AS IDENTITY)").await;
        must(&mut user, &format!("BEGIN; {next}")).await;
        let alter = format!("ALTER TABLE ticket ALTER id {change}");
        let allocate = format!("SELECT pg_sleep(0.3); {next}; {next}; COMMIT");
        let (altered, _) = tokio::join!(last_value(&mut admin, &alter), must(&mut user, &allocate));
        assert_eq!(altered, expected, "{change}");
        assert_eq!(last_value(&mut user, next).await, "4", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_temporary_objects_of_another_session_keep_what_they_depend_on() {
    let [mut admin, mut owner, _] = sessions().await;
    must(&mut admin, "CREATE DOMAIN side AS int; CREATE TYPE crate AS (width side)").await;
    must(&mut owner, "CREATE TEMP TABLE stack (c crate[]); CREATE TEMP VIEW peek AS TABLE unrelated").await;
    must(&mut owner, "CREATE TEMP TABLE load (n int CHECK ((ROW(0, n)::trip_3)::text <> ''))").await;
    for (change, expected) in [
        ("DROP TYPE crate", "2BP01"),
        ("DROP TABLE unrelated", "2BP01"),
        ("DROP TYPE crate CASCADE", "0A000"),
        ("ALTER TYPE crate ALTER ATTRIBUTE width TYPE text", "0A000"),
        ("ALTER TABLE unrelated ALTER n TYPE text", "0A000"),
        ("ALTER TABLE unrelated ADD m int", "ok"),
        ("ALTER TABLE trip_3 DROP day", "0A000"),
        ("ALTER DOMAIN side SET NOT NULL", "0A000"),
        ("ALTER TYPE crate ADD ATTRIBUTE height int", "ok"),
    ] {
        assert_eq!(last_value(&mut admin, change).await, expected, "{change}");
    }
    must(&mut owner, "DROP VIEW peek").await;
    must(&mut admin, "DROP TABLE unrelated").await;
    drop(owner);
    must(&mut admin, "DROP TYPE crate").await;
}

#[tokio::test(start_paused = true)]
async fn a_running_cascade_keeps_new_fields_and_labels() {
    let setup = "CREATE TYPE box_size AS (width int); INSERT INTO parcel (code) VALUES (1);
        CREATE TABLE tag (code int REFERENCES parcel (code) ON UPDATE CASCADE, s box_size, c colour CHECK (c::text <> ''));
        INSERT INTO tag VALUES (1, '(1)', 'red')";
    for (change, update, expected) in [
        ("ALTER TYPE box_size ADD ATTRIBUTE height int", "UPDATE tag SET s.height = 7", "2 (1,7) red"),
        ("ALTER TYPE colour ADD VALUE 'blue'", "UPDATE tag SET c = 'blue'", "2 (1) blue"),
    ] {
        let [mut admin, mut writer, _] = sessions().await;
        must(&mut admin, setup).await;
        let slow =
            "BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE parcel SET code = 2 WHERE pg_sleep(2)::text = ''; COMMIT";
        let meanwhile = async {
            for text in ["SELECT pg_sleep(1)", change, update] {
                must(&mut admin, text).await;
            }
        };
        tokio::join!(must(&mut writer, slow), meanwhile);
        assert_eq!(last_value(&mut admin, "SELECT concat_ws(' ', code, s, c) FROM tag").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_query_of_create_table_as_waits_for_table_locks() {
    let [mut admin, mut copier, _] = sessions().await;
    must(&mut admin, "BEGIN; LOCK unrelated; INSERT INTO unrelated VALUES (1)").await;
    let copy = must(&mut copier, "CREATE TABLE copied AS TABLE unrelated");
    tokio::join!(copy, must(&mut admin, "SELECT pg_sleep(1); COMMIT"));
    assert_eq!(last_value(&mut copier, "TABLE copied").await, "1");
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "the test advances the paused clock of its own runtime")]
async fn an_abandoned_index_is_built_before_an_update_of_the_catalog_makes_it_valid() {
    let [mut admin, _, mut other] = sessions().await;
    let schema = "CREATE TABLE t (n int); INSERT INTO t VALUES (1), (1);
        CREATE FUNCTION slow(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(10); RETURN n; END'";
    must(&mut admin, schema).await;
    let build = must(&mut admin, "CREATE UNIQUE INDEX CONCURRENTLY by_n ON t (slow(n))");
    assert!(tokio::time::timeout(std::time::Duration::from_secs(5), build).await.is_err());
    drop(admin);
    let validate = "UPDATE pg_index SET indisvalid = true WHERE indexrelid = 'by_n'::regclass";
    assert_eq!(last_value(&mut other, validate).await, "23505");
    must(&mut other, "DELETE FROM t; INSERT INTO t VALUES (1), (2)").await;
    must(&mut other, validate).await;
    must(&mut other, "CHECK TABLE t").await;
    assert_eq!(last_value(&mut other, "SELECT count(*) FROM pg_index WHERE NOT indisvalid").await, "0");
}
