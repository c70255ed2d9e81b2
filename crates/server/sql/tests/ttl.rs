//! Row TTL.

use external::ExternalDir;

use crate::backup::Cluster;

const JOB: &str = "SELECT state, user_name, result, error FROM cairn.jobs";

#[tokio::test(start_paused = true)]
async fn expired_rows_are_deleted_as_the_owner_until_the_ttl_is_reset() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE ROLE app NOLOGIN;
        CREATE TABLE visits (id int PRIMARY KEY, seen timestamptz) WITH (ttl_column = seen, ttl = '1 hour', ttl_job_interval = '1 min');
        ALTER TABLE visits OWNER TO app;
        INSERT INTO visits SELECT n, now() - n * interval '1 day' FROM generate_series(1, 1500) n;
        INSERT INTO visits VALUES (0, NULL), (-1, now() - interval '59 min'), (-2, now())";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT id FROM visits ORDER BY id").await, "-2\n-1\n0");
    assert_eq!(cluster.run(JOB).await, "scheduled|app|rows deleted by the last run: 1500|");
    cluster.sleep(120).await;
    assert_eq!(cluster.run("SELECT id FROM visits ORDER BY id").await, "-2\n0");
    cluster
        .run("ALTER TABLE visits RESET (ttl_column, ttl, ttl_job_interval); UPDATE visits SET seen = '2001-01-01'")
        .await;
    cluster.sleep(120).await;
    assert_eq!(cluster.run("SELECT count(*) FROM visits").await, "2");
    assert_eq!(cluster.run(JOB).await, "succeeded|app|the table has no TTL any more|");
}

#[tokio::test(start_paused = true)]
async fn a_referenced_row_stays_and_the_job_reports_it() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE TABLE carts (id int PRIMARY KEY, expires date) WITH (ttl_column = 'expires', ttl = '0');
        CREATE TABLE orders (cart int REFERENCES carts);
        INSERT INTO carts VALUES (1, '2001-01-01'); INSERT INTO orders VALUES (1)";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert!(cluster.run(JOB).await.contains("violates foreign key constraint"));
    cluster.run("DELETE FROM orders").await;
    cluster.run("RESUME JOB 1").await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT count(*) FROM carts").await, "0");
}

#[tokio::test(start_paused = true)]
async fn foreign_keys_apply_whatever_the_replication_role_of_the_owner_is() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE ROLE loader NOLOGIN;
        ALTER ROLE loader SET session_replication_role = replica;
        CREATE TABLE carts (id int PRIMARY KEY, expires date) WITH (ttl_column = 'expires', ttl = '0');
        CREATE TABLE orders (cart int REFERENCES carts);
        INSERT INTO carts VALUES (1, '2001-01-01'), (2, '2001-01-01'); INSERT INTO orders VALUES (1);
        ALTER TABLE carts OWNER TO loader";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT id FROM carts").await, "1");
}

#[tokio::test(start_paused = true)]
async fn the_job_ignores_the_search_path_of_its_database() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE FUNCTION never(timestamptz, timestamptz) RETURNS boolean LANGUAGE sql AS 'SELECT false';
        CREATE OPERATOR < (LEFTARG = timestamptz, RIGHTARG = timestamptz, FUNCTION = never);
        ALTER DATABASE cairn SET search_path = public, pg_catalog;
        CREATE TABLE tokens (expires timestamptz) WITH (ttl_column = 'expires', ttl = '0');
        INSERT INTO tokens VALUES ('2001-01-01')";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT count(*) FROM tokens").await, "0");
}

#[tokio::test(start_paused = true)]
async fn the_job_ignores_the_statement_timeout_of_the_owner() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE ROLE app NOLOGIN;
        ALTER ROLE app SET statement_timeout = '1s';
        CREATE TABLE tokens (expires timestamptz) WITH (ttl_column = 'expires', ttl = '0');
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2); RETURN OLD; END';
        CREATE TRIGGER slow BEFORE DELETE ON tokens FOR EACH ROW EXECUTE FUNCTION slow();
        INSERT INTO tokens VALUES ('2001-01-01');
        ALTER TABLE tokens OWNER TO app";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT count(*) FROM tokens").await, "0");
}

#[tokio::test(start_paused = true)]
async fn a_trigger_of_the_job_finds_unqualified_names() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE TABLE tokens (expires timestamptz) WITH (ttl_column = 'expires', ttl = '0');
        CREATE TABLE expired (at timestamptz);
        CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO expired VALUES (OLD.expires); RETURN NULL; END';
        CREATE TRIGGER keep AFTER DELETE ON tokens FOR EACH ROW EXECUTE FUNCTION keep();
        INSERT INTO tokens VALUES ('2001-01-01')";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT count(*) FROM expired").await, "1");
}

#[tokio::test(start_paused = true)]
async fn the_column_must_exist_and_hold_times() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.run("CREATE TABLE t (n int, at timestamp) WITH (ttl_column = at, ttl = '0')").await;
    for (statement, state) in [
        ("ALTER TABLE t SET (ttl_column = n, ttl = '0')", "22023"),
        ("ALTER TABLE t SET (ttl = 'soon')", "22023"),
        ("ALTER TABLE t SET (ttl_time_zone = 'Mars/Olympus')", "22023"),
        ("ALTER TABLE t DROP at", "22023"),
        ("ALTER TABLE t RENAME at TO seen", "22023"),
        ("CREATE TABLE u (at date) WITH (ttl = '1 day')", "22023"),
        ("CREATE TEMP TABLE u (at date) WITH (ttl_column = at, ttl = '0')", "0A000"),
    ] {
        assert!(cluster.fails(statement).await.starts_with(state), "{statement}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_column_makes_no_row_older() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "SET timezone = 'Asia/Tokyo';
        CREATE TABLE wall (at timestamp, other timestamptz) WITH (ttl_column = at, ttl = '2 hours');
        CREATE TABLE instants (at timestamptz) WITH (ttl_column = at, ttl = '2 hours');
        SET timezone = 'UTC'";
    cluster.run(schema).await;
    for statement in [
        "ALTER TABLE wall ALTER at TYPE timestamptz",
        "ALTER TABLE wall ALTER at TYPE date",
        "ALTER TABLE instants ALTER at TYPE timestamp USING at AT TIME ZONE 'America/Los_Angeles'",
        "ALTER TABLE instants DROP at, ADD at timestamptz DEFAULT 'epoch'",
    ] {
        assert!(cluster.fails(statement).await.starts_with("22023"), "{statement}");
    }
    for (statement, zone) in [
        ("ALTER TABLE wall ALTER at TYPE timestamp(3)", "Asia/Tokyo"),
        ("SET timezone = 'Asia/Tokyo'; ALTER TABLE wall ALTER at TYPE timestamptz", "none"),
        ("SET timezone = 'UTC'; ALTER TABLE wall ALTER at TYPE timestamp", "UTC"),
        ("ALTER TABLE wall SET (ttl_column = other)", "none"),
    ] {
        cluster.run(statement).await;
        let stored = "SELECT coalesce(max(option_value), 'none') FROM pg_class, pg_options_to_table(reloptions)
            WHERE relname = 'wall' AND option_name = 'ttl_time_zone'";
        assert_eq!(cluster.run(stored).await, zone, "{statement}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_part_of_a_rule_is_guessed() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.run("CREATE TABLE t (at timestamp) WITH (ttl_column = at, ttl = '1 day'); CREATE TABLE u (at date)").await;
    for statement in [
        "ALTER TABLE t RESET (ttl)",
        "ALTER TABLE t RESET (ttl_time_zone)",
        "ALTER TABLE t RESET (ttl_column)",
        "ALTER TABLE u SET (ttl_column = at)",
        "ALTER TABLE u SET (ttl_time_zone = 'UTC')",
        "CREATE TABLE v (at timestamptz) WITH (ttl_column = at)",
        "CREATE TABLE v WITH (ttl_column = at) AS SELECT now() AS at",
    ] {
        assert!(cluster.fails(statement).await.starts_with("22023"), "{statement}");
    }
    cluster.run("ALTER TABLE t RESET (ttl_column, ttl, ttl_job_interval)").await;
    assert_eq!(cluster.run("SELECT reloptions IS NULL FROM pg_class WHERE relname = 't'").await, "t");
}

#[tokio::test(start_paused = true)]
async fn local_times_expire_in_the_zone_in_which_the_rule_was_made() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let rule = "ttl_column = at, ttl = '2 hours', ttl_job_interval = '1 min'";
    let schema = format!(
        "SET timezone = 'America/Los_Angeles';
         CREATE TABLE created (at timestamp) WITH ({rule});
         CREATE TABLE altered (at timestamp); ALTER TABLE altered SET ({rule});
         CREATE TABLE retyped (at timestamptz) WITH ({rule}); ALTER TABLE retyped ALTER at TYPE timestamp;
         CREATE TABLE days (at date) WITH ({rule});
         SET timezone = 9;
         CREATE TABLE eastern (at timestamp) WITH ({rule});
         CREATE TABLE named (at timestamp) WITH ({rule}, ttl_time_zone = 'America/Los_Angeles');
         ALTER TABLE altered SET ({rule});
         ALTER DATABASE cairn SET timezone = 'Europe/Berlin'"
    );
    cluster.run(&schema).await;
    let rows = "VALUES (now() - interval '1 hour'), (now() - interval '3 hours')";
    cluster.run(&format!("INSERT INTO eastern {rows}; SET timezone = 'America/Los_Angeles'")).await;
    for table in ["created", "altered", "retyped", "named"] {
        cluster.run(&format!("INSERT INTO {table} {rows}")).await;
    }
    cluster.sleep(120).await;
    for table in ["created", "altered", "retyped", "named", "eastern"] {
        assert_eq!(cluster.run(&format!("SELECT count(*) FROM {table}")).await, "1", "{table}");
    }
    let zone_of_days = "SELECT reloptions[4] FROM pg_class WHERE relname = 'days'";
    assert_eq!(cluster.run(zone_of_days).await, "ttl_time_zone=America/Los_Angeles");
}

#[tokio::test(start_paused = true)]
async fn a_table_that_takes_over_the_name_keeps_its_rows() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE TABLE logs (at date) WITH (ttl_column = at, ttl = '0', ttl_job_interval = '1 min');
        CREATE TABLE history (at date);
        INSERT INTO history VALUES ('2000-01-01')";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    cluster.run("INSERT INTO logs VALUES ('2001-01-01')").await;
    cluster.run("BEGIN; ALTER TABLE logs RENAME TO old_logs; ALTER TABLE history RENAME TO logs").await;
    cluster.sleep(60).await;
    cluster.run("COMMIT").await;
    cluster.sleep(120).await;
    assert_eq!(cluster.run("SELECT count(*) FROM logs").await, "1");
    assert_eq!(cluster.run("SELECT count(*) FROM old_logs").await, "0");
}

#[tokio::test(start_paused = true)]
async fn a_schema_that_takes_over_the_name_during_a_run_keeps_its_rows() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE SCHEMA live; CREATE SCHEMA staged;
        CREATE TABLE live.logs (at date) WITH (ttl_column = at, ttl = '0');
        CREATE TABLE staged.logs (at date);
        INSERT INTO live.logs SELECT date '1990-01-01' + n FROM generate_series(1, 1500) n;
        INSERT INTO staged.logs TABLE live.logs;
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(40); RETURN NULL; END';
        CREATE TRIGGER slow AFTER DELETE ON live.logs EXECUTE FUNCTION slow()";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    cluster.run("ALTER SCHEMA live RENAME TO retired; ALTER SCHEMA staged RENAME TO live").await;
    cluster.sleep(180).await;
    assert_eq!(cluster.run("SELECT count(*) FROM live.logs").await, "1500");
    assert_eq!(cluster.run("SELECT count(*) FROM retired.logs").await, "0");
}

#[tokio::test(start_paused = true)]
async fn the_triggers_of_a_new_owner_do_not_run_as_the_earlier_one() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE ROLE heir; CREATE TABLE seen (who name); GRANT ALL ON seen TO heir;
        CREATE FUNCTION who() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO public.seen VALUES (current_user); RETURN NULL; END';
        CREATE TABLE logs (at date) WITH (ttl_column = at, ttl = '0');
        INSERT INTO logs VALUES ('1990-01-01')";
    cluster.run(schema).await;
    let handover = "
        BEGIN; ALTER TABLE logs OWNER TO heir;
        CREATE TRIGGER who AFTER DELETE ON logs FOR EACH ROW EXECUTE FUNCTION who();
        SELECT pg_sleep(30); COMMIT";
    cluster.run(handover).await;
    cluster.sleep(180).await;
    assert_eq!(cluster.run("SELECT who FROM seen").await, "heir");
}

#[tokio::test(start_paused = true)]
async fn the_job_reports_policies_that_hide_rows_from_it() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE ROLE app NOLOGIN;
        CREATE TABLE tokens (expires date) WITH (ttl_column = expires, ttl = '0', ttl_job_interval = '1 min');
        INSERT INTO tokens VALUES ('2001-01-01');
        ALTER TABLE tokens OWNER TO app;
        ALTER TABLE tokens ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert!(cluster.run(JOB).await.contains("row-level security"));
    cluster.run("ALTER ROLE app BYPASSRLS").await;
    cluster.sleep(120).await;
    assert_eq!(cluster.run("SELECT count(*) FROM tokens").await, "0");
}

#[tokio::test(start_paused = true)]
async fn rows_that_cannot_be_deleted_keep_no_others() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let schema = "
        CREATE TABLE carts (id int UNIQUE, expires date) WITH (ttl_column = expires, ttl = '0');
        CREATE TABLE orders (cart int REFERENCES carts (id), later int REFERENCES carts (id) INITIALLY DEFERRED);
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'on hold'; END $$;
        CREATE TRIGGER hold BEFORE DELETE ON carts FOR EACH ROW WHEN (OLD.id = 40) EXECUTE FUNCTION refuse();
        INSERT INTO carts SELECT generate_series(1, 50), '2001-01-01';
        INSERT INTO carts VALUES (51, 'infinity');
        INSERT INTO orders VALUES (7, 23)";
    cluster.run(schema).await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run("SELECT id FROM carts ORDER BY id").await, "7\n23\n40\n51");
    let job = "SELECT result, error IS NOT NULL FROM cairn.jobs";
    assert_eq!(cluster.run(job).await, "rows deleted by the last run: 47|t");
}

#[tokio::test(start_paused = true)]
async fn a_restore_pauses_the_ttl() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.run("CREATE TABLE t (at date) WITH (ttl_column = at, ttl = '0', ttl_job_interval = '1s')").await;
    cluster.sleep(10).await;
    cluster.run("PAUSE JOB 1").await;
    cluster.sleep(5).await;
    cluster.run("INSERT INTO t VALUES ('2001-01-01')").await;
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("DROP TABLE t").await;
    let result = cluster.run("RESTORE FROM 'file:a'").await;
    assert!(result.ends_with("the row TTL of cairn.public.t (job 4) is paused until RESUME JOB"), "{result}");
    // The job of the dropped table has the same subject.
    cluster.run("RESUME JOB 1").await;
    cluster.run("RESTORE TABLE t AS u FROM 'file:a'").await;
    cluster.run("RESTORE DATABASE cairn AS copy FROM 'file:a'").await;
    cluster.sleep(30).await;
    let counts = "SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM u)";
    let paused = "SELECT description FROM cairn.jobs WHERE state = 'paused' ORDER BY job_id";
    assert_eq!(cluster.run(counts).await, "1|1");
    assert_eq!(cluster.run(paused).await, "of cairn.public.t\nof cairn.public.u\nof copy.public.t");
    cluster.run("RESUME JOB 4").await;
    cluster.run("DROP DATABASE copy").await;
    cluster.sleep(30).await;
    assert_eq!(cluster.run(counts).await, "0|1");
    assert_eq!(cluster.run(paused).await, "of cairn.public.u");
}
