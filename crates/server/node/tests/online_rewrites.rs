//! ALTER TABLE CONCURRENTLY: its result against that of the plain form, and what happens while its job is half done.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{check, connect, connect_to, run, start_cluster};

/// While `closed` has a row, a job that converts `n` by `gate` copies the rows before 1050, and keeps retrying that one.
const SCHEMA: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int, code int UNIQUE, at timestamp DEFAULT '2025-01-01', body text);
    INSERT INTO t SELECT i, i, i FROM generate_series(1, 1100) i;
    UPDATE t SET body = repeat('ab', 9000) WHERE id IN (5, 6, 1095);
    CREATE TABLE closed AS SELECT 1 AS one;
    CREATE FUNCTION gate(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
        IF n = 1050 THEN IF EXISTS (SELECT FROM closed) THEN RAISE serialization_failure; END IF; END IF;
        RETURN n;
    END $$";

const GATED: &str = "ALTER n TYPE smallint USING gate(n)";

/// Each kind of write, to rows with and without a copy.
const WRITES: &str = "
    UPDATE @ SET n = -n WHERE id = 1;
    UPDATE @ SET n = -n, at = '2025-06-01' WHERE id IN (2, 5, 1090, 1095);
    UPDATE @ SET id = 2000 WHERE id = 3;
    UPDATE @ SET id = 3 WHERE id = 1091;
    UPDATE @ SET id = 1099 - id, code = 1099 - code WHERE id IN (7, 1092);
    DELETE FROM @ WHERE id IN (4, 6, 1093);
    INSERT INTO @ (id, n, code) VALUES (0, 0, 4), (8, 0, 0), (1093, 0, 1093) ON CONFLICT (id) DO UPDATE SET body = 'x';
    UPDATE @ SET body = repeat('cd', 9000) WHERE id = 0";

async fn start(nodes: usize) -> (Cluster, Client) {
    let cluster = start_cluster(nodes, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    sleep(Duration::from_secs(2)).await;
    (cluster, client)
}

/// Returns when the job is held up at the gate.
async fn begin_rewrite(client: Client, changes: &str) -> JoinHandle<String> {
    let statement = format!("ALTER TABLE CONCURRENTLY t {GATED}, {changes}");
    let running = tokio::spawn(async move { run(&client, &statement).await });
    sleep(Duration::from_secs(2)).await;
    assert!(!running.is_finished(), "{changes}: {:?}", running.await);
    running
}

#[tokio::test(start_paused = true)]
async fn the_commands_of_the_guide_work() {
    let (_cluster, client) = start(1).await;
    let page = include_str!("../../../../docs/guide/online-rewrites.md");
    let blocks = page.split("```sql\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    for statement in blocks.flat_map(|block| block.split_terminator(";\n")) {
        client.batch_execute(statement).await.expect(statement);
    }
    let cases = [
        ("SELECT pg_typeof(max(id)), count(DISTINCT token), max(euros)::int FROM account", "bigint 100 1"),
        ("SELECT count(*) FROM account WHERE opened = '2025-01-01 11:00+00'", "100"),
        ("SELECT count(*) FROM cairn.jobs WHERE state = 'succeeded' AND progress = 1", "5"),
        ("DELETE FROM account", "23503"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn writes_during_a_rewrite_give_the_rows_of_the_plain_form() {
    let (cluster, client) = start(1).await;
    for changes in [
        "ALTER id TYPE bigint USING -id, ALTER at TYPE timestamptz, ADD twice int GENERATED ALWAYS AS (code * 2) STORED",
        "DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (code) WITH (hash_shards = 2)",
        "DROP CONSTRAINT @_pkey",
    ] {
        client.batch_execute(SCHEMA).await.unwrap();
        client.batch_execute("CREATE TABLE twin (LIKE t INCLUDING ALL); INSERT INTO twin TABLE t").await.unwrap();
        let other = connect(cluster.node(0)).await;
        other.batch_execute("SET timezone = 'Asia/Tokyo'").await.unwrap();
        let rewrite = begin_rewrite(other, &changes.replace('@', "t")).await;
        for statement in WRITES.split(';') {
            for table in ["t", "twin"] {
                client.batch_execute(&statement.replace('@', table)).await.expect(statement);
            }
        }
        client.batch_execute("CHECK TABLE t; DELETE FROM closed").await.unwrap();
        assert_eq!(rewrite.await.unwrap(), "0 rows", "{changes}");
        let plain = format!("SET timezone = 'Asia/Tokyo'; ALTER TABLE twin {GATED}, {changes}; RESET timezone");
        client.batch_execute(&plain.replace('@', "twin")).await.unwrap();
        let differences = "(TABLE t EXCEPT ALL TABLE twin) UNION ALL (TABLE twin EXCEPT ALL TABLE t)";
        assert_eq!(run(&client, differences).await, "0 rows", "{changes}");
        client.batch_execute("CHECK TABLE t; DROP TABLE t, twin, closed; DROP FUNCTION gate").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn another_node_finishes_the_job_and_the_new_sequence_continues() {
    let (mut cluster, client) = start(3).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let changes = "DROP CONSTRAINT t_pkey, ADD number bigserial PRIMARY KEY";
    begin_rewrite(connect(cluster.node(2)).await, changes).await.abort();
    // The writer has no privilege on the new sequence, and must not notice it.
    let write = "CREATE ROLE writer; GRANT ALL ON t TO writer; SET ROLE writer;
        INSERT INTO t VALUES (0, 0, 0); UPDATE t SET n = 0 WHERE id = 9; RESET ROLE";
    client.batch_execute(write).await.unwrap();
    check(&client, &[("SELECT lastval()", "55000")]).await;
    cluster.stop(2).await;
    client.batch_execute("DELETE FROM closed").await.unwrap();
    sleep(Duration::from_secs(20)).await;
    let cases = [
        ("SELECT state FROM cairn.jobs", "succeeded"),
        ("SELECT count(*), pg_get_serial_sequence('t', 'number') FROM t", "1101 public.t_number_seq"),
        ("SELECT max(number) - min(number) FROM t WHERE id IN (8, 9)", "1"),
        ("SELECT nextval('t_number_seq') > max(number) FROM t", "t"),
        ("CHECK TABLE t", "0 rows"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_excludes_other_changes_until_it_is_canceled() {
    let (cluster, client) = start(1).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let functions = "CREATE FUNCTION rate() RETURNS int RETURN 1;
        CREATE FUNCTION factor() RETURNS int LANGUAGE sql AS 'SELECT rate()';
        CREATE FUNCTION scaled(int) RETURNS int RETURN $1 * factor()";
    client.batch_execute(functions).await.unwrap();
    let changes = "ADD number serial, ADD UNIQUE (n), ALTER code TYPE bigint USING scaled(code)";
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, changes).await;
    let cases = [
        ("CREATE OR REPLACE FUNCTION rate() RETURNS int RETURN 2", "55006"),
        ("TRUNCATE t", "55006"),
        ("DROP TABLE t", "55006"),
        ("CREATE INDEX ON t (n)", "55006"),
        ("ALTER TABLE CONCURRENTLY t ALTER id TYPE bigint", "55006"),
        ("ALTER FUNCTION gate RENAME TO door", "55006"),
        ("DROP FUNCTION gate CASCADE", "55006"),
        ("CREATE VIEW v AS SELECT scaled(code) FROM t", "55006"),
        ("CREATE POLICY p ON t USING (scaled(code) > 0)", "55006"),
        ("CREATE POLICY p ON t USING (id > 0)", "0 rows"),
        ("INSERT INTO t VALUES (0, 100000)", "22003"),
        ("INSERT INTO t VALUES (0, 1)", "23505"),
    ];
    check(&client, &cases).await;
    let job = run(&client, "SELECT job_id FROM cairn.jobs").await;
    client.batch_execute(&format!("CANCEL JOB {job}")).await.unwrap();
    assert_eq!(rewrite.await.unwrap(), "57014");
    let cases = [
        ("SET statement_timeout = '1s'", "0 rows"),
        ("ALTER TABLE CONCURRENTLY t ALTER n TYPE smallint USING gate(n)", "57014"),
        ("SELECT state FROM cairn.jobs", "canceled canceled"),
        ("INSERT INTO t VALUES (0, 100000)", "1 rows"),
        ("SELECT to_regclass('t_number_seq')", "NULL"),
        ("DROP FUNCTION gate; DROP TABLE t", "0 rows"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_change_reaches_all_partitions_or_none() {
    let (_cluster, client) = start(1).await;
    let schema = "
        CREATE TABLE p (k int, id int, n int, PRIMARY KEY (k, id)) PARTITION BY LIST (k);
        CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
        CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2);
        CREATE TABLE child (k int, id int, FOREIGN KEY (k, id) REFERENCES p);
        INSERT INTO p VALUES (1, 1, 1), (2, 1, 100000), (2, 2, 100000), (2, 3, NULL);
        INSERT INTO child VALUES (2, 2);
        CREATE ROLE stranger";
    client.batch_execute(schema).await.unwrap();
    let cases = [
        ("ALTER TABLE CONCURRENTLY p ALTER n TYPE smallint", "22003"),
        ("ALTER TABLE CONCURRENTLY p ADD UNIQUE (k, n)", "23505"),
        ("ALTER TABLE CONCURRENTLY p ALTER n SET NOT NULL", "23502"),
        ("ALTER TABLE CONCURRENTLY p ALTER id TYPE bigint USING id + 1", "0A000"),
        ("ALTER TABLE CONCURRENTLY p ADD UNIQUE (id, k) DEFERRABLE", "0A000"),
        ("ALTER TABLE CONCURRENTLY p OWNER TO stranger", "0A000"),
        ("ALTER TABLE CONCURRENTLY p RENAME TO q", "0A000"),
        ("ALTER TABLE CONCURRENTLY p DROP CONSTRAINT p_pkey", "2BP01"),
        ("SELECT 1; ALTER TABLE CONCURRENTLY p ALTER id TYPE bigint", "25001"),
        ("ALTER TABLE CONCURRENTLY IF EXISTS absent ALTER id TYPE bigint", "0 rows"),
        ("ALTER TABLE CONCURRENTLY p ALTER id TYPE bigint", "0 rows"),
        ("SELECT pg_typeof(id), pg_typeof(n) FROM p1", "bigint integer"),
        ("SELECT count(*) FROM p", "4"),
        ("DELETE FROM p2", "23503"),
        ("CHECK TABLE p, child", "0 rows"),
        ("SET ROLE stranger", "0 rows"),
        ("ALTER TABLE CONCURRENTLY p ALTER n TYPE bigint", "42501"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_after_the_snapshot_of_a_writer_is_no_conflict() {
    let (cluster, client) = start(1).await;
    client.batch_execute(&format!("{SCHEMA}; CREATE INDEX ON t (at)")).await.unwrap();
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (code)").await;
    let mut writers = Vec::new();
    for (id, level) in [(1095, "REPEATABLE READ"), (1097, "SERIALIZABLE"), (1099, "READ COMMITTED")] {
        let writer = connect(cluster.node(0)).await;
        // This write keeps the job from ending.
        let begin = format!("BEGIN ISOLATION LEVEL {level}; UPDATE t SET n = 0 WHERE id = {id} - 1000");
        writer.batch_execute(&begin).await.unwrap();
        writers.push((writer, id, level));
    }
    client.batch_execute("DELETE FROM closed").await.unwrap();
    sleep(Duration::from_secs(5)).await;
    check(&client, &[("SELECT state, progress FROM cairn.jobs", "running 0.99")]).await;
    for (writer, id, level) in writers {
        let writes =
            format!("UPDATE t SET code = -id, body = 'x' WHERE id = {id}; DELETE FROM t WHERE id = {id} + 1; COMMIT");
        assert_eq!(run(&writer, &writes).await, "0 rows", "{level}");
    }
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    let codes = "SELECT code FROM t WHERE id >= 1095 ORDER BY id";
    check(&client, &[(codes, "-1095 -1097 -1099"), ("CHECK TABLE t", "0 rows")]).await;
}

#[tokio::test(start_paused = true)]
async fn branches_views_slots_and_prepared_transactions_follow() {
    let (cluster, client) = start(1).await;
    for statement in [
        SCHEMA,
        "CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS SELECT min(code) FROM t",
        "SELECT pg_create_logical_replication_slot('slot', 'test_decoding')",
    ] {
        client.batch_execute(statement).await.expect(statement);
    }
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, "ALTER id TYPE bigint").await;
    for statement in [
        "CREATE DATABASE branch TEMPLATE cairn",
        "BEGIN; UPDATE t SET code = -id WHERE id IN (1, 1100); PREPARE TRANSACTION 'p'",
        "DELETE FROM closed",
        "SELECT pg_sleep(3)",
        "COMMIT PREPARED 'p'",
    ] {
        client.batch_execute(statement).await.expect(statement);
    }
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    let sent = r"SELECT substring(data FROM 'id\[\w+\]:\d+') FROM pg_logical_slot_get_changes('slot', NULL, NULL)
        WHERE data LIKE '%code[integer]:-%' LIMIT 2";
    let cases = [
        ("REFRESH MATERIALIZED VIEW v", "0 rows"),
        ("TABLE v", "-1100"),
        (sent, "id[integer]:1 id[integer]:1100"),
        ("INSERT INTO t VALUES (1e10, 0, -2)", "1 rows"),
        (sent, "id[bigint]:10000000000"),
        ("CHECK TABLE t, v", "0 rows"),
    ];
    check(&client, &cases).await;
    let cases = [
        ("ALTER TABLE CONCURRENTLY t ALTER n TYPE numeric", "0 rows"),
        ("SELECT count(*), min(code), pg_typeof(min(id)) FROM t", "1100 1 integer"),
        ("CHECK TABLE t", "0 rows"),
    ];
    check(&connect_to(cluster.node(0), "branch").await, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn short_transactions_that_read_before_they_write_do_not_fail() {
    let (cluster, client) = start(1).await;
    client
        .batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)")
        .await
        .unwrap();
    let mut writers = Vec::new();
    for (id, level) in [(1, "REPEATABLE READ"), (2, "SERIALIZABLE")] {
        let writer = connect(cluster.node(0)).await;
        writers.push(tokio::spawn(async move {
            let read = format!("BEGIN ISOLATION LEVEL {level}; SELECT pg_typeof(n) FROM t WHERE id = {id}");
            let write = format!("UPDATE t SET n = n + 1 WHERE id = {id}; COMMIT");
            loop {
                let seen = run(&writer, &read).await;
                sleep(Duration::from_millis(20)).await;
                writer.batch_execute(&write).await.expect(level);
                if seen.contains("bigint") {
                    return;
                }
            }
        }));
    }
    sleep(Duration::from_millis(30)).await;
    client.batch_execute("ALTER TABLE CONCURRENTLY t ALTER n TYPE bigint").await.unwrap();
    for writer in writers {
        writer.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_passes_a_long_reader_and_gives_way_to_open_ddl() {
    let (cluster, client) = start(1).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, "ALTER id TYPE bigint").await;
    let (reader, definer) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    reader.batch_execute("BEGIN; SELECT count(*) FROM t").await.unwrap();
    definer.batch_execute("BEGIN; CREATE VIEW v AS SELECT code FROM t").await.unwrap();
    client.batch_execute("DELETE FROM closed; SET lock_timeout = '1s'").await.unwrap();
    for _ in 0..8 {
        sleep(Duration::from_secs(1)).await;
        check(&client, &[("UPDATE t SET n = 0 WHERE id = 1", "1 rows")]).await;
    }
    definer.batch_execute("COMMIT").await.unwrap();
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    check(&reader, &[("SELECT n, pg_typeof(n) FROM t WHERE id = 1", "1 integer")]).await;
    check(&client, &[("SELECT count(*) FROM v", "1100")]).await;
}

#[tokio::test(start_paused = true)]
async fn conversions_see_the_custom_settings_of_the_statement_only() {
    let (cluster, client) = start(1).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let other = connect(cluster.node(0)).await;
    other.batch_execute("SET app.tenant = 'a'").await.unwrap();
    let (tenant, writer) = ("current_setting('app.tenant', true)", "current_setting('app.writer', true)");
    let changes = format!("ALTER body TYPE text USING concat({tenant}, {writer}), ADD tenant text DEFAULT {tenant}");
    let rewrite = begin_rewrite(other, &changes).await;
    client.batch_execute("SET app.writer = 'b'; INSERT INTO t VALUES (0, 0); DELETE FROM closed").await.unwrap();
    assert_eq!(run(&client, &format!("SELECT {tenant}, {writer}")).await, "NULL b");
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    check(&client, &[("SELECT DISTINCT body, tenant FROM t", "a a")]).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_changes_end_after_an_event_trigger_has_written() {
    let (_cluster, client) = start(1).await;
    let schema = "
        CREATE TABLE t (id int PRIMARY KEY, n int);
        CREATE TABLE whole (a int) PARTITION BY LIST (a);
        CREATE TABLE part PARTITION OF whole FOR VALUES IN (1);
        CREATE TABLE log (tag text);
        CREATE FUNCTION log_tag() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (tg_tag); END';
        CREATE EVENT TRIGGER log_start ON ddl_command_start EXECUTE FUNCTION log_tag();
        SET statement_timeout = '60s'";
    client.batch_execute(schema).await.unwrap();
    let cases = [
        ("ALTER TABLE CONCURRENTLY t ALTER n TYPE bigint", "0 rows"),
        ("ALTER TABLE whole DETACH PARTITION part CONCURRENTLY", "0 rows"),
        ("SELECT count(*) FROM log", "2"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn the_settings_of_the_client_decide_whether_event_triggers_fire() {
    let (_cluster, client) = start(1).await;
    let schema = "
        CREATE TABLE t (id int PRIMARY KEY, n int);
        CREATE TABLE log (tag text);
        CREATE FUNCTION log_tag() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (tg_tag); END';
        CREATE EVENT TRIGGER log_end ON ddl_command_end EXECUTE FUNCTION log_tag()";
    client.batch_execute(schema).await.unwrap();
    for (settings, count) in [
        ("SET event_triggers = off", "0"),
        ("RESET ALL; SET session_replication_role = replica", "0"),
        ("RESET ALL; ALTER DATABASE cairn SET event_triggers = off", "1"),
    ] {
        client.batch_execute(settings).await.unwrap();
        let alter = "ALTER TABLE CONCURRENTLY t ALTER n TYPE bigint USING n + 1";
        check(&client, &[(alter, "0 rows"), ("SELECT count(*) FROM log", count)]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_takes_the_key_of_a_later_one_while_another_leaves_the_partition() {
    let (cluster, client) = start(1).await;
    let partitions = "ALTER TABLE t RENAME TO low; CREATE TABLE t (LIKE low) PARTITION BY RANGE (id);
        ALTER TABLE t ATTACH PARTITION low FOR VALUES FROM (0) TO (2000); CREATE TABLE high PARTITION OF t DEFAULT";
    client.batch_execute(&format!("{SCHEMA}; {partitions}")).await.unwrap();
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, "ALTER code TYPE bigint").await;
    let update = "UPDATE t SET id = CASE id WHEN 1 THEN 1100 WHEN 2 THEN 2000 ELSE 0 END WHERE id IN (1, 2, 1100);
        UPDATE t SET id = CASE id WHEN 3 THEN 5 WHEN 4 THEN 2001 ELSE 3 END WHERE id IN (3, 4, 5)";
    client.batch_execute(update).await.unwrap();
    client.batch_execute("CHECK TABLE t; DELETE FROM closed").await.unwrap();
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    check(&client, &[("SELECT id FROM t WHERE id <> code ORDER BY code", "1100 2000 5 2001 3 0")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_conversion_shows_no_value_that_the_writer_cannot_read() {
    let (cluster, client) = start(1).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let setup = "UPDATE t SET body = CASE id WHEN 1100 THEN 'secret' END WHERE id IN (5, 6, 1095, 1100);
        CREATE ROLE ann; GRANT SELECT (id), UPDATE (id) ON t TO ann";
    client.batch_execute(setup).await.unwrap();
    let _rewrite = begin_rewrite(connect(cluster.node(0)).await, "ALTER body TYPE int USING body::int").await;
    for (role, is_shown) in [("root", true), ("ann", false)] {
        let script = format!("SET ROLE {role}; UPDATE t SET id = 0 WHERE id = 1100");
        let error = client.batch_execute(&script).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert_eq!((error.code().code(), error.message().contains("secret")), ("22P02", is_shown));
    }
}

#[tokio::test(start_paused = true)]
async fn the_functions_that_a_body_may_call_stay_as_they_are() {
    let (cluster, client) = start(1).await;
    let functions = "CREATE FUNCTION rate(bigint) RETURNS int IMMUTABLE RETURN 1;
        CREATE FUNCTION hidden() RETURNS int RETURN 1;
        CREATE FUNCTION price(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 * rate(1); END';
        CREATE FUNCTION computed(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
            IF n = 1 THEN EXECUTE 'SELECT hid' || 'den()' INTO n; END IF;
            RETURN n;
        END $$";
    client.batch_execute(&format!("{SCHEMA}; {functions}")).await.unwrap();
    for (changes, new_body, of_hidden) in [
        ("ADD price int GENERATED ALWAYS AS (price(code)) STORED", "1 + 0", "0 rows"),
        ("DROP price, ALTER code TYPE bigint USING computed(code)", "1 - 0", "55006"),
    ] {
        let rewrite = begin_rewrite(connect(cluster.node(0)).await, changes).await;
        let replace_hidden = format!("CREATE OR REPLACE FUNCTION hidden() RETURNS int RETURN {new_body}");
        let cases = [
            ("CREATE OR REPLACE FUNCTION rate(bigint) RETURNS int IMMUTABLE RETURN 2", "55006"),
            ("CREATE FUNCTION rate(int) RETURNS int IMMUTABLE RETURN 2", "55006"),
            (replace_hidden.as_str(), of_hidden),
            ("DELETE FROM closed", "1 rows"),
        ];
        check(&client, &cases).await;
        assert_eq!(rewrite.await.unwrap(), "0 rows", "{changes}");
        client.batch_execute("CHECK TABLE t; INSERT INTO closed VALUES (1)").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_row_types_that_a_body_declares_stay_as_they_are() {
    let (cluster, client) = start(1).await;
    let objects = "CREATE TABLE shape (x int); CREATE TABLE unrelated (x int);
        CREATE MATERIALIZED VIEW summary AS SELECT 1 AS x;
        CREATE FUNCTION wrap(int) RETURNS text LANGUAGE plpgsql
            AS 'DECLARE r shape; s summary; BEGIN r.x := $1; s.x := $1; RETURN r::text || s::text; END'";
    client.batch_execute(&format!("{SCHEMA}; {objects}")).await.unwrap();
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, "ALTER code TYPE text USING wrap(code)").await;
    let cases = [
        ("ALTER TABLE shape ADD y int", "55006"),
        ("ALTER TABLE shape RENAME TO form", "55006"),
        ("DROP TABLE shape", "55006"),
        ("CREATE SCHEMA root", "0 rows"),
        ("CREATE TABLE root.shape (x int, y int)", "55006"),
        ("CREATE TABLE root.form (x int, y int)", "0 rows"),
        ("ALTER TABLE root.form RENAME TO shape", "55006"),
        ("CREATE TEMPORARY TABLE summary ()", "0 rows"),
        ("DROP TABLE pg_temp.summary", "0 rows"),
        ("DROP MATERIALIZED VIEW summary", "55006"),
        ("CREATE INDEX ON shape (x)", "0 rows"),
        ("ALTER TABLE unrelated ADD y int", "0 rows"),
        ("DELETE FROM closed", "1 rows"),
    ];
    check(&client, &cases).await;
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    check(&client, &[("SELECT count(*) FROM t WHERE code = wrap(id)", "1100"), ("DROP TABLE shape", "0 rows")]).await;
}

/// The table has the wanted key when the job begins, and another one when its event trigger has run.
#[tokio::test(start_paused = true)]
async fn a_job_that_had_nothing_to_copy_begins_again_after_a_schema_change() {
    let (cluster, client) = start(1).await;
    let schema = "CREATE TABLE t (id int PRIMARY KEY, code int NOT NULL); INSERT INTO t VALUES (1, 2);
        CREATE FUNCTION linger() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(4); END';
        CREATE EVENT TRIGGER linger ON ddl_command_start EXECUTE FUNCTION linger(); SET event_triggers = off";
    client.batch_execute(schema).await.unwrap();
    let other = connect(cluster.node(0)).await;
    let change_key = async {
        sleep(Duration::from_millis(2_500)).await;
        run(&client, "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (code)").await
    };
    let rewrite = run(&other, "ALTER TABLE CONCURRENTLY t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id)");
    assert_eq!(<[String; 2]>::from(tokio::join!(rewrite, change_key)), ["0 rows"; 2]);
    let key = "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 't_pkey'";
    check(&client, &[(key, "PRIMARY KEY (id)"), ("TABLE t", "1 2")]).await;
}

#[tokio::test(start_paused = true)]
async fn an_older_transaction_that_changes_a_declared_row_type_fails_the_job() {
    let (cluster, client) = start(1).await;
    let objects = "CREATE SCHEMA root; CREATE TABLE public.shape (x int);
        CREATE FUNCTION public.wrap(int) RETURNS text LANGUAGE plpgsql
            AS 'DECLARE r shape; BEGIN r.x := $1; RETURN r::text; END'";
    client.batch_execute(&format!("{SCHEMA}; {objects}")).await.unwrap();
    for change in ["CREATE TABLE root.shape (x int, y int)", "DROP TABLE root.shape"] {
        client.batch_execute(&format!("BEGIN; {change}")).await.unwrap();
        let rewrite = begin_rewrite(connect(cluster.node(0)).await, "ALTER code TYPE text USING wrap(code)").await;
        client.batch_execute("COMMIT").await.unwrap();
        client.batch_execute("DELETE FROM closed").await.unwrap();
        assert_eq!(rewrite.await.unwrap(), "55000", "{change}");
        client.batch_execute("CHECK TABLE t; INSERT INTO closed VALUES (1)").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_old_types_of_converted_columns_stay_as_they_are() {
    let (cluster, client) = start(1).await;
    let columns = "CREATE TYPE mood AS ENUM ('calm'); CREATE TYPE spot AS (x int);
        ALTER TABLE t ADD mood mood DEFAULT 'calm', ADD spots spot[]; ALTER TABLE t ALTER mood DROP DEFAULT";
    client.batch_execute(&format!("{SCHEMA}; {columns}")).await.unwrap();
    let changes = "ALTER mood TYPE text, ALTER spots TYPE jsonb USING to_jsonb(spots)";
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, changes).await;
    let cases = [
        ("ALTER TYPE mood RENAME VALUE 'calm' TO 'quiet'", "55006"),
        ("ALTER TYPE spot ADD ATTRIBUTE y int", "55006"),
        ("DELETE FROM closed", "1 rows"),
    ];
    check(&client, &cases).await;
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    check(&client, &[("SELECT DISTINCT mood FROM t", "calm"), ("DROP TYPE mood, spot", "0 rows")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_keeps_the_values_of_generated_columns() {
    let (_cluster, client) = start(1).await;
    let schema = "CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
        CREATE TABLE t (id int PRIMARY KEY, n int, parent int GENERATED ALWAYS AS (f(id)) STORED);
        INSERT INTO t VALUES (1);
        CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2; END'";
    client.batch_execute(schema).await.unwrap();
    let cases = [
        ("ALTER TABLE CONCURRENTLY t ALTER n TYPE bigint", "0 rows"),
        ("SELECT parent FROM t", "1"),
        ("ALTER TABLE CONCURRENTLY t ALTER parent SET EXPRESSION AS (f(id))", "0 rows"),
        ("SELECT parent FROM t", "2"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_conversion_cannot_change_its_own_table() {
    let (_cluster, client) = start(1).await;
    let schema = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1), (2);
        CREATE FUNCTION f(int) RETURNS int LANGUAGE sql AS 'DELETE FROM t WHERE id = $1 + 1; SELECT $1'";
    client.batch_execute(schema).await.unwrap();
    let cases = [("ALTER TABLE CONCURRENTLY t ALTER n TYPE bigint USING f(id)", "55006"), ("SELECT f(1)", "1")];
    check(&client, &cases).await;
}

/// Runs `during` while the job is held at the gate, and `after` when it has succeeded.
async fn check_around(setup: &str, changes: &str, during: &[(&str, &str)], after: &[(&str, &str)]) {
    let (cluster, client) = start(1).await;
    client.batch_execute(SCHEMA).await.unwrap();
    client.batch_execute(setup).await.unwrap();
    let rewrite = begin_rewrite(connect(cluster.node(0)).await, changes).await;
    check(&client, during).await;
    client.batch_execute("CHECK TABLE t; DELETE FROM closed").await.unwrap();
    assert_eq!(rewrite.await.unwrap(), "0 rows");
    check(&client, after).await;
    client.batch_execute("CHECK TABLE t").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn partitions_come_and_go_during_a_rewrite() {
    check_around(
        "CREATE TABLE older (body text, id int NOT NULL, n int, code int, at timestamp);
        INSERT INTO older (id, n, code) SELECT i, i, i FROM generate_series(5001, 7000) i;
        CREATE TABLE unfit (LIKE t); INSERT INTO unfit VALUES (9000, 100000);
        ALTER TABLE t RENAME TO low; CREATE TABLE t (LIKE low, PRIMARY KEY (id)) PARTITION BY RANGE (id);
        ALTER TABLE t ATTACH PARTITION low FOR VALUES FROM (0) TO (2000);
        CREATE TABLE dropped PARTITION OF t FOR VALUES FROM (2000) TO (3000);
        CREATE TABLE detached PARTITION OF t FOR VALUES FROM (3000) TO (4000);
        INSERT INTO t VALUES (2000, 0), (3000, 0)",
        "ALTER code TYPE bigint, ADD number serial",
        &[
            ("CREATE TABLE added PARTITION OF t (UNIQUE (code)) FOR VALUES FROM (4000) TO (5000)", "0 rows"),
            ("INSERT INTO t VALUES (4000, 1, 1)", "1 rows"),
            ("INSERT INTO t VALUES (4001, 100000)", "22003"),
            ("ALTER TABLE t ATTACH PARTITION older FOR VALUES FROM (5000) TO (8000)", "0 rows"),
            ("ALTER TABLE t ATTACH PARTITION unfit FOR VALUES FROM (9000) TO (9001)", "22003"),
            ("UPDATE t SET id = id - 1000 WHERE id = 5002", "1 rows"),
            ("DROP TABLE dropped", "0 rows"),
            ("ALTER TABLE t DETACH PARTITION detached", "0 rows"),
            ("INSERT INTO detached VALUES (3001, 100000)", "1 rows"),
            ("ALTER TABLE t ADD note text DEFAULT 'old'", "0 rows"),
            ("ALTER TABLE added RENAME TO newest", "0 rows"),
            ("TRUNCATE newest", "55006"),
            ("ALTER TABLE t RENAME TO u", "55006"),
            ("DROP TABLE low, older, newest", "55006"),
        ],
        &[
            ("SELECT count(*), count(DISTINCT number), count(note) FROM t", "3101 3101 3101"),
            ("SELECT id, pg_typeof(code) FROM newest ORDER BY id", "4000 bigint 4002 bigint"),
            ("SELECT sum(n), pg_typeof(min(n)) FROM older", "11995998 smallint"),
            ("SELECT count(*), pg_typeof(min(n)) FROM detached", "2 integer"),
            ("SELECT nextval(pg_get_serial_sequence('t', 'number')) > max(number) FROM t", "t"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn columns_that_a_rewrite_keeps_can_change() {
    check_around(
        "CREATE TYPE mood AS ENUM ('calm'); CREATE INDEX by_time ON t (at);
        ALTER TABLE t ADD mood mood DEFAULT 'calm', ADD label varchar(5), ADD spare int DEFAULT 1",
        "ALTER id TYPE bigint, ADD token uuid NOT NULL DEFAULT gen_random_uuid(), DROP IF EXISTS spare",
        &[
            ("ALTER TYPE mood ADD VALUE 'glad' BEFORE 'calm'", "0 rows"),
            ("CREATE TYPE size AS ENUM ('small', 'large')", "0 rows"),
            ("ALTER TABLE t ADD size size NOT NULL DEFAULT 'small', ADD note text", "0 rows"),
            ("ALTER TABLE t ALTER label TYPE text, ALTER label SET DEFAULT 'unnamed'", "0 rows"),
            ("ALTER TABLE t ALTER code SET NOT NULL, ADD CHECK (code < 5000)", "0 rows"),
            ("ALTER TABLE t RENAME note TO remark", "0 rows"),
            ("DROP INDEX by_time", "0 rows"),
            ("UPDATE t SET mood = 'glad', size = 'large', remark = 'new' WHERE id IN (5, 1095)", "2 rows"),
            ("ALTER TABLE t DROP body", "0 rows"),
            ("INSERT INTO t (id, n, code) VALUES (0, 0, 0)", "1 rows"),
            ("GRANT EXECUTE ON FUNCTION gate TO root", "0 rows"),
            ("ALTER TABLE t ADD token text", "55006"),
            ("ALTER TABLE t ADD chance float DEFAULT random()", "55006"),
            ("ALTER TABLE t ADD CHECK (n < 5000)", "55006"),
            ("ALTER TABLE t DROP n", "55006"),
            ("ALTER TABLE t RENAME n TO m", "55006"),
            ("ALTER TABLE t RENAME spare TO needed", "55006"),
            ("ALTER SCHEMA public RENAME TO private", "55006"),
        ],
        &[
            ("SELECT count(DISTINCT token), count(*) FILTER (WHERE size = 'small') FROM t", "1101 1099"),
            ("SELECT id, mood, size FROM t WHERE remark = 'new' ORDER BY id", "5 glad large 1095 glad large"),
            ("SELECT label, pg_typeof(id) FROM t WHERE id = 0", "unnamed bigint"),
            ("ALTER TABLE t ADD last int DEFAULT 7", "0 rows"),
            ("SELECT sum(last), count(token), count(remark) FROM t", "7707 1101 2"),
            ("UPDATE t SET code = 5000 WHERE id = 1", "23514"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn views_and_policies_can_be_created_during_a_rewrite() {
    check_around(
        "CREATE VIEW early AS SELECT code FROM t; CREATE FUNCTION narrow(int) RETURNS int RETURN $1",
        "ALTER code TYPE bigint",
        &[
            ("CREATE VIEW late AS SELECT max(code) FROM early", "0 rows"),
            ("CREATE POLICY p ON t USING (code > 0)", "0 rows"),
            ("CREATE VIEW unfit AS SELECT narrow(code) FROM early", "55006"),
            ("CREATE POLICY unfit ON t USING (narrow(code) > 0)", "55006"),
            ("CREATE MATERIALIZED VIEW stored AS TABLE late", "55006"),
            ("CREATE TEMPORARY VIEW own AS SELECT code FROM t", "55006"),
            ("CREATE TEMPORARY VIEW own AS SELECT id FROM t", "0 rows"),
        ],
        &[("SELECT max, pg_typeof(max) FROM late", "1100 bigint")],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_last_step_outlasts_the_lock_timeout_and_can_be_canceled() {
    let (cluster, client) = start(1).await;
    client.batch_execute(SCHEMA).await.unwrap();
    for (is_canceled, outcome, ty) in [(true, "57014", "integer"), (false, "0 rows", "bigint")] {
        let (other, writer) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
        other.batch_execute("SET lock_timeout = '100ms'").await.unwrap();
        let rewrite = begin_rewrite(other, "ALTER id TYPE bigint").await;
        writer.batch_execute("BEGIN; UPDATE t SET n = 0 WHERE id = 1").await.unwrap();
        client.batch_execute("DELETE FROM closed").await.unwrap();
        sleep(Duration::from_secs(20)).await;
        let job = run(&client, "SELECT job_id FROM cairn.jobs WHERE state = 'running'").await;
        if is_canceled {
            client.batch_execute(&format!("CANCEL JOB {job}")).await.unwrap();
        }
        writer.batch_execute("COMMIT").await.unwrap();
        assert_eq!(rewrite.await.unwrap(), outcome);
        check(&client, &[("SELECT pg_typeof(min(id)) FROM t", ty), ("INSERT INTO closed VALUES (1)", "1 rows")]).await;
    }
}
