//! Subscriptions to a real PostgreSQL, and to another Cairn.
#![expect(clippy::disallowed_methods, reason = "a test waits for servers of its own")]

use std::time::{Duration, Instant};

use scratch_postgres::Postgres;

use crate::process::operator::{Operator, commands_of};
use crate::process::psql;
use crate::wire::Wire;

/// Repeats a query until it has the expected result.
#[track_caller]
pub fn wait_for(url: &str, query: &str, expected: &str) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while Instant::now() < deadline && psql(url, query) != expected {
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(psql(url, query), expected, "{query}");
}

const TABLES: &str = "
    CREATE TABLE keyed (id int PRIMARY KEY, serial int GENERATED ALWAYS AS IDENTITY, note text, large text,
        twice int GENERATED ALWAYS AS (id * 2) STORED);
    CREATE TABLE keyless (n numeric, document json);
    CREATE TABLE filtered (id int PRIMARY KEY, secret text);
    CREATE EXTENSION ltree; CREATE TABLE paths (path ltree PRIMARY KEY, tags text[]);
    CREATE TABLE alike (f float8, padded bpchar);
    CREATE TABLE emptied (n int)";

const PUBLISH: &str = "
    ALTER TABLE keyless REPLICA IDENTITY FULL;
    INSERT INTO keyed (id, large) SELECT 1, string_agg(md5(n::text), '') FROM generate_series(1, 500) n;
    INSERT INTO keyless VALUES (1.0, '{}'), (1.0, '{}'), (1.00, '{}'), (NULL, NULL);
    INSERT INTO filtered VALUES (1, 'a'), (2, 'b');
    INSERT INTO emptied VALUES (1);
    INSERT INTO paths VALUES ('a.b');
    ALTER TABLE alike REPLICA IDENTITY FULL;
    INSERT INTO alike VALUES (0.3, 'a'), (0.30000000000000004, 'a'), (0, 'b'), (0, 'b ');
    CREATE PUBLICATION p FOR TABLE paths, alike, keyed, keyless, emptied, filtered (id) WHERE (id % 2 = 0)";

const CHANGES: &str = r"
    INSERT INTO keyed (id, note) SELECT n, E'a\t\\N\n' || n FROM generate_series(2, 40) n;
    UPDATE keyed SET note = 'the large value is not sent' WHERE id = 1;
    UPDATE keyed SET serial = DEFAULT WHERE id IN (1, 2);
    UPDATE keyed SET id = -id WHERE id = 3;
    DELETE FROM keyed WHERE id = 4;
    UPDATE keyless SET n = 2 WHERE ctid = (SELECT ctid FROM keyless WHERE n::text = '1.0' LIMIT 1);
    DELETE FROM keyless WHERE n IS NULL OR n::text = '1.00';
    UPDATE filtered SET id = id + 3;
    UPDATE paths SET tags = '{NULL}';
    DELETE FROM alike WHERE f > 0.3 OR octet_length(padded) = 2;
    TRUNCATE emptied;
    INSERT INTO emptied VALUES (2)";

const CONTENTS: &str = "SELECT id, serial, note, md5(large), twice FROM keyed ORDER BY id;
    SELECT * FROM keyless ORDER BY n::text; TABLE emptied; TABLE paths; SELECT f > 0.3, padded FROM alike ORDER BY f";

fn copies_and_follows(publisher: &str, subscriber: &str) {
    psql(publisher, &format!("{TABLES}; {PUBLISH}"));
    psql(subscriber, TABLES);
    psql(subscriber, "ALTER DATABASE cairn SET extra_float_digits = 0; ALTER DATABASE cairn SET array_nulls = off");
    psql(subscriber, &format!("CREATE SUBSCRIPTION s CONNECTION '{publisher}' PUBLICATION p"));
    wait_for(subscriber, "SELECT string_agg(srsubstate::text, '') FROM pg_subscription_rel", "rrrrrr\n");
    assert_eq!(psql(subscriber, "TABLE filtered"), "2|\n");
    psql(publisher, CHANGES);
    wait_for(subscriber, CONTENTS, &psql(publisher, CONTENTS));
    assert_eq!(psql(subscriber, "TABLE filtered; SELECT apply_error_count FROM pg_stat_subscription_stats"), "4|\n0\n");
    psql(subscriber, "DROP SUBSCRIPTION s");
    assert_eq!(psql(publisher, "TABLE pg_replication_slots"), "");
}

#[test]
fn every_kind_of_change_of_postgresql_is_applied() {
    let (publisher, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    copies_and_follows(&publisher.url, &operator.node.url);
    let commands = commands_of(include_str!("../../../../docs/guide/subscriptions.md"));
    operator.prints(&format!("SOURCE={}\n{commands}", publisher.url), "DROP SUBSCRIPTION");
}

#[test]
fn every_kind_of_change_of_another_cairn_is_applied() {
    let (publisher, subscriber) = (Operator::new(), Operator::new());
    copies_and_follows(&publisher.node.url, &subscriber.node.url);
}

/// After a crash PostgreSQL's slot is back at its last checkpoint, so only the subscriber knows what it has applied.
#[test]
fn a_transaction_is_applied_once_or_skipped() {
    let (mut publisher, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    let (from, to) = (&publisher.url.clone(), &operator.node.url);
    psql(from, "CREATE TABLE t (n int); CREATE PUBLICATION p FOR TABLE t");
    psql(to, "CREATE TABLE t (n int CHECK (n <> 3))");
    psql(
        to,
        &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p WITH (copy_data = off, disable_on_error)"),
    );
    psql(from, "INSERT INTO t VALUES (1)");
    wait_for(to, "TABLE t", "1\n");
    publisher.restart();
    psql(from, "INSERT INTO t VALUES (2); COMMIT; INSERT INTO t VALUES (3); COMMIT; INSERT INTO t VALUES (4)");
    wait_for(to, "SELECT subenabled, error ~ 'check constraint' FROM pg_subscription, cairn.jobs", "f|t\n");
    assert_eq!(psql(to, "TABLE t ORDER BY n"), "1\n2\n");
    let lsn = psql(to, "SELECT substring(error FROM 'finished at ([0-9A-F/]+)') FROM cairn.jobs");
    psql(to, &format!("ALTER SUBSCRIPTION s SKIP (lsn = '{}'); ALTER SUBSCRIPTION s ENABLE", lsn.trim()));
    wait_for(to, "TABLE t ORDER BY n; SELECT subskiplsn FROM pg_subscription", "1\n2\n4\n0/0\n");
}

/// The job looks for changes of its subscription only a few times a second, so the steps are repeated.
#[test]
fn a_change_of_a_subscription_takes_effect_however_short_it_lasts() {
    let (publisher, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    let (from, to) = (&publisher.url, &operator.node.url);
    psql(from, "CREATE TABLE t (n int); CREATE PUBLICATION p FOR TABLE t; CREATE PUBLICATION nothing");
    psql(to, "CREATE TABLE t (n int)");
    psql(to, &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p"));
    let mut session = Wire::session(&operator.node.sql);
    let mut run = |statement: &str| assert!(session.query(statement).errors.is_empty(), "{statement}");
    let (count, is_active) =
        ("SELECT count(*) FROM t", "SELECT active FROM pg_replication_slots WHERE slot_name = 's'");
    for rows in 0..3 {
        wait_for(from, is_active, "t\n");
        run("ALTER SUBSCRIPTION s DISABLE");
        psql(from, "INSERT INTO t VALUES (1)");
        wait_for(from, is_active, "f\n");
        assert_eq!(psql(to, count), format!("{rows}\n"), "a disabled subscription applies nothing");
        run("ALTER SUBSCRIPTION s ENABLE");
        wait_for(to, count, &format!("{}\n", rows + 1));

        run("ALTER SUBSCRIPTION s SET PUBLICATION nothing");
        run("DELETE FROM t");
        run("ALTER SUBSCRIPTION s SET PUBLICATION p");
        wait_for(to, count, &format!("{}\n", rows + 1));
    }
}

#[test]
fn an_error_disables_its_own_subscription_during_a_swap_of_names() {
    let (publisher, subscriber) = (Operator::new(), Operator::new());
    let (from, to) = (&publisher.node.url, &subscriber.node.url);
    psql(from, "CREATE TABLE t (n int); CREATE PUBLICATION a FOR TABLE t; CREATE PUBLICATION b");
    psql(to, "CREATE TABLE t (n int CHECK (n <> 3))");
    for name in ["a", "b"] {
        psql(
            to,
            &format!(
                "CREATE SUBSCRIPTION {name} CONNECTION '{from}' PUBLICATION {name} WITH (copy_data = off, disable_on_error)"
            ),
        );
    }
    let mut renamer = Wire::session(&subscriber.node.sql);
    let swap =
        "BEGIN; ALTER SUBSCRIPTION a RENAME TO c; ALTER SUBSCRIPTION b RENAME TO a; ALTER SUBSCRIPTION c RENAME TO b";
    assert!(renamer.query(swap).errors.is_empty());
    psql(from, "INSERT INTO t VALUES (3)");
    wait_for(to, "SELECT count(*) FROM pg_stat_activity WHERE query = 'ALTER SUBSCRIPTION a DISABLE'", "1\n");
    assert!(renamer.query("COMMIT").errors.is_empty());
    wait_for(to, "SELECT subpublications FROM pg_subscription WHERE NOT subenabled", "{a}\n");
}

#[test]
fn a_row_is_found_by_a_key_that_the_subscriber_has_rounded() {
    let (publisher, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    let (from, to) = (&publisher.url, &operator.node.url);
    psql(from, "CREATE TABLE t (n numeric, at time, v text, PRIMARY KEY (n, at)); CREATE PUBLICATION p FOR TABLE t");
    psql(to, "CREATE DOMAIN cents AS numeric(9, 2); CREATE TABLE t (n cents, at time(0), v text, PRIMARY KEY (n, at))");
    psql(to, &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p WITH (copy_data = off)"));
    psql(from, "INSERT INTO t VALUES (1.234, '10:00', 'old'), (2, '11:00:00.25', 'old')");
    psql(from, "UPDATE t SET v = 'new' WHERE n < 2; DELETE FROM t WHERE n = 2");
    wait_for(to, "TABLE t", "1.23|10:00:00|new\n");
}

#[test]
fn a_partition_that_is_also_published_through_its_root_is_copied_once() {
    let (publisher, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    let (from, to) = (&publisher.url, &operator.node.url);
    let tables = "CREATE TABLE t (n int) PARTITION BY LIST (n); CREATE TABLE part PARTITION OF t DEFAULT";
    psql(from, &format!("{tables}; INSERT INTO t VALUES (1); CREATE PUBLICATION leaf FOR TABLE part"));
    psql(from, "CREATE PUBLICATION whole FOR TABLE t WITH (publish_via_partition_root)");
    psql(to, tables);
    psql(to, &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION leaf, whole"));
    psql(from, "INSERT INTO t VALUES (2)");
    wait_for(to, "TABLE t ORDER BY n", "1\n2\n");
}

#[test]
fn a_subscription_logs_in_with_an_md5_password() {
    let (publisher, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    let (from, to) = (&publisher.url, &operator.node.url);
    psql(from, "SET password_encryption = md5; CREATE ROLE ann LOGIN REPLICATION PASSWORD 'secret'");
    psql(from, "CREATE TABLE t AS SELECT 1 AS n; GRANT SELECT ON t TO ann; CREATE PUBLICATION p FOR TABLE t");
    let rules = "VALUES ('host all ann 127.0.0.1/32 md5'), ('host all all 127.0.0.1/32 trust')";
    psql(from, &format!("COPY ({rules}) TO '{}'; SELECT pg_reload_conf()", psql(from, "SHOW hba_file").trim()));
    psql(to, "CREATE TABLE t (n int)");
    let create = |password: &str| {
        let url = from.replace("root@", &format!("ann:{password}@"));
        format!("CREATE SUBSCRIPTION s CONNECTION '{url}' PUBLICATION p")
    };
    operator.fails_with(&format!("psql -Xc \"{}\"", create("wrong")), "password authentication failed");
    psql(to, &create("secret"));
    wait_for(to, "TABLE t", "1\n");
}

#[test]
fn the_code_of_a_table_runs_as_its_owner() {
    let (publisher, subscriber) = (Operator::new(), Operator::new());
    let (from, to) = (&publisher.node.url, &subscriber.node.url);
    psql(from, "CREATE TABLE t (n int); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t");
    let objects = "CREATE FUNCTION caller() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN current_user; END';
        CREATE FUNCTION sign_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.b := current_user; RETURN NEW; END';
        CREATE TABLE t (n int, a text DEFAULT caller(), b text,
            c tsquery DEFAULT ts_rewrite('x', $$SELECT 'x'::tsquery, current_user::text::tsquery$$),
            d text DEFAULT current_user);
        CREATE TRIGGER sign_row BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION sign_row();
        ALTER TABLE t ENABLE ALWAYS TRIGGER sign_row; CREATE ROLE ann; ALTER TABLE t OWNER TO ann";
    psql(to, objects);
    psql(to, &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p"));
    wait_for(to, "TABLE t", "1|ann|ann|'ann'|ann\n");
    psql(from, "INSERT INTO t VALUES (2)");
    wait_for(to, "SELECT * FROM t WHERE n = 2", "2|ann|ann|'ann'|ann\n");
    psql(to, "ALTER TABLE t ALTER a SET DEFAULT set_config('role', 'ann', false)");
    psql(from, "INSERT INTO t VALUES (3)");
    wait_for(to, "SELECT count(*) FROM cairn.jobs WHERE error LIKE '%cannot change the settings%'", "1\n");
    psql(to, "CREATE SEQUENCE closed; ALTER TABLE t ALTER a SET DEFAULT nextval('closed')");
    wait_for(to, "SELECT count(*) FROM cairn.jobs WHERE error LIKE '%denied for sequence closed%'", "1\n");
    psql(to, "REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC; ALTER TABLE t ALTER a SET DEFAULT md5(random()::text)");
    wait_for(to, "SELECT count(*) FROM cairn.jobs WHERE error LIKE '%denied for function md5%'", "1\n");
}

#[test]
fn the_owners_of_partitions_lend_each_other_no_privileges() {
    let (publisher, subscriber) = (Operator::new(), Operator::new());
    let (from, to) = (&publisher.node.url, &subscriber.node.url);
    psql(from, "CREATE TABLE t (n int); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t");
    let objects = "CREATE FUNCTION caller() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN current_user; END';
        CREATE TABLE t (n int, id serial) PARTITION BY LIST (n);
        CREATE TABLE part PARTITION OF t (CHECK (caller() NOT IN ('ann', 'root'))) DEFAULT;
        CREATE ROLE ann; CREATE ROLE bea; ALTER TABLE t OWNER TO ann; ALTER TABLE part OWNER TO bea";
    psql(to, objects);
    psql(to, &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p"));
    wait_for(to, "SELECT n FROM t", "1\n");
}

/// The trigger stands in for a session that renames the tables while a transaction is being applied.
#[test]
fn a_table_that_takes_over_the_name_of_a_subscribed_one_gets_no_rows() {
    let (publisher, subscriber) = (Operator::new(), Operator::new());
    let (from, to) = (&publisher.node.url, &subscriber.node.url);
    let tables = "CREATE TABLE gate (n int); CREATE TABLE t (n int)";
    psql(from, &format!("{tables}; CREATE PUBLICATION p FOR TABLE gate, t"));
    let swap = "CREATE TABLE other (n int);
        CREATE FUNCTION swap() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN ALTER TABLE public.t RENAME TO old; ALTER TABLE public.other RENAME TO t; RETURN NEW; END';
        CREATE TRIGGER swap BEFORE INSERT ON gate FOR EACH ROW EXECUTE FUNCTION swap();
        ALTER TABLE gate ENABLE ALWAYS TRIGGER swap";
    psql(to, &format!("{tables}; {swap}"));
    psql(to, &format!("CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p WITH (copy_data = false)"));
    psql(from, "BEGIN; INSERT INTO gate VALUES (1); INSERT INTO t VALUES (1); COMMIT");
    wait_for(to, "SELECT count(*) FROM cairn.jobs WHERE error LIKE '%was renamed%'", "1\n");
    assert_eq!(psql(to, "TABLE t"), "");
}
