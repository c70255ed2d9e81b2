//! No statement ends or stalls a node. These tests need a real process, whose allocator and threads are supervised.

use std::time::Duration;

use crate::process::{Node, temporary_node};
use crate::wire::{Wire, message, parse, sync};

/// A small node reaches its limits quickly.
fn small_node() -> (tempfile::TempDir, Node) {
    temporary_node(&["--memory", "128MiB"])
}

/// An empty `state` is success.
#[track_caller]
fn check(wire: &mut Wire, state: &str, statement: &str) {
    let replies = wire.query(statement);
    assert_eq!((replies.state(), replies.closed), (state, false), "{statement:.200}: {:?}", replies.errors);
}

fn repeated(variables: &str, times: u32, body: &str) -> String {
    format!("DO $$ DECLARE {variables} BEGIN FOR i IN 1..{times} LOOP {body}; END LOOP; END $$")
}

fn nested(before: &str, inner: &str, after: &str, levels: usize) -> String {
    format!("SELECT {}{inner}{}", before.repeat(levels), after.repeat(levels))
}

#[test]
fn what_grows_without_bound_gets_an_error() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    for (state, statement) in [
        ("54000", "SELECT array_fill(repeat('x', 100000), ARRAY[100000])::text".to_owned()),
        (
            "54000",
            repeated("a text[] := array_fill(''::text, '{999}'); x text := repeat('x', 1000000);", 999, "a[i] := x"),
        ),
        ("54000", repeated("j jsonb := to_jsonb(repeat('x', 1000000));", 12, "j := jsonb_build_array(j, j)")),
        ("54000", repeated("r record := ROW(repeat('x', 1000000));", 12, "r := ROW(r, r)")),
        ("54001", repeated("r record := ROW(1);", 2000, "r := ROW(r)")),
        ("53200", repeated("j jsonb := '[0]';", 24, "j := j || j")),
        ("53200", nested("(", "true", " BETWEEN SYMMETRIC false AND true)", 11)),
        (
            "53200",
            format!(
                "CREATE TABLE t (a int, v int GENERATED ALWAYS AS (least({}1)) CHECK (least({}1) > 0)); {}",
                "a + 1, ".repeat(2000),
                "v, ".repeat(2000),
                "INSERT INTO t VALUES (1)"
            ),
        ),
        ("53200", "SELECT length(repeat('x', 200000000))".to_owned()),
        ("53200", "SELECT cardinality(string_to_array(repeat('x', 8000000), NULL))".to_owned()),
        ("53200", "SELECT (repeat('a.', 4000000) || 'a')::regclass".to_owned()),
        ("53200", "SELECT g FROM generate_series(1, 32) g ORDER BY repeat('x', 10000000 + g)".to_owned()),
        ("53200", "SELECT length(string_agg(repeat('x', 1000000), '')) FROM generate_series(1, 200)".to_owned()),
        ("53200", "SELECT length(\"bit\"(1, 200000000))".to_owned()),
        ("53200", repeated("", 1, &format!("EXECUTE repeat('SELECT;', 5000) USING 1{}", ", 1".repeat(5000)))),
    ] {
        check(wire, state, &statement);
    }
}

/// Each level uses the one below it twice. Replacing the levels from the top expands none of them.
fn doubling(first: impl Fn(u32) -> String, uses: &str, replacement: impl Fn(u32, u32) -> String) -> String {
    let created = (0..=40).map(first);
    let replaced = (0..40).rev().map(|below| replacement(below + 1, below));
    created.chain([uses.to_owned()]).chain(replaced).collect::<Vec<_>>().join("; ")
}

#[test]
fn definitions_that_double_at_each_level_do_not_end_the_session() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    let function = |level: u32, default: &str| {
        format!("CREATE OR REPLACE FUNCTION f{level}(int DEFAULT {default}) RETURNS int IMMUTABLE RETURN 1")
    };
    let uses = "CREATE TABLE checked (a int CHECK (a < f40())); CREATE DOMAIN small int CHECK (VALUE < f40())";
    let functions = doubling(
        |level| function(level, "1"),
        uses,
        |level, below| function(level, &format!("f{below}() + f{below}()")),
    );
    let views = doubling(
        |level| format!("CREATE VIEW v{level} AS SELECT 1 AS a"),
        "CREATE TABLE plain (a int)",
        |level, below| format!("CREATE OR REPLACE VIEW v{level} AS TABLE v{below} UNION ALL TABLE v{below}"),
    );
    let types = doubling(
        |level| format!("CREATE TYPE t{level} AS (a int)"),
        "CREATE TABLE wide (a t40)",
        |level, below| format!("ALTER TYPE t{level} ADD ATTRIBUTE b t{below}, ADD ATTRIBUTE c t{below}"),
    );
    for definitions in [functions, views, types] {
        check(wire, "", &definitions);
    }
    // A slow machine reaches the timeout first, and a fast one may reach the memory limit.
    check(wire, "", "SET statement_timeout = '50ms'");
    for statement in [
        "CREATE TABLE other (a int DEFAULT f40())",
        "CREATE INDEX ON plain ((a + f40()))",
        "INSERT INTO checked VALUES (1)",
        "SELECT * FROM plain AS OF SYSTEM TIME f40()",
        "SELECT * FROM wide",
    ] {
        let replies = wire.query(statement);
        assert!(matches!(replies.state(), "57014" | "53200") && !replies.closed, "{statement}: {:?}", replies.errors);
    }
    check(wire, "57014", "DO 'DECLARE a int := f40(); BEGIN END'");
    check(wire, "57014", "DO 'DECLARE a small; BEGIN END'");
    check(wire, "57014", "BEGIN; LOCK v40");
}

#[test]
fn a_schema_change_that_never_waits_times_out() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", "CREATE TEMPORARY TABLE t (a int); SET statement_timeout = '200ms'");
    check(wire, "57014", &format!("GRANT ALL ON t{} TO public{}", ", t".repeat(10_000), ", public".repeat(10_000)));
}

#[test]
fn batches_of_large_values_end_early() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    let rows = "SELECT repeat('x', 200000 + g) a FROM generate_series(1, 1000) g OFFSET 0";
    let replies = wire.query(&format!("SELECT sum(octet_length(a)) FROM ({rows}) q"));
    assert_eq!(replies.first.as_deref(), Some("200500500"), "{replies:?}");
    check(wire, "", "CREATE TABLE t (k int PRIMARY KEY, v text); BEGIN");
    check(wire, "", "INSERT INTO t SELECT g, repeat('x', 100000) FROM generate_series(1, 1000) g");
    assert_eq!(wire.query("SELECT sum(k) FROM t").first.as_deref(), Some("500500"));
}

#[test]
fn the_partial_groups_of_a_range_cannot_fill_the_heap() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", "CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 4000)");
    check(wire, "", "SET cairn.fast_paths = eager");
    let sums: Vec<String> = (1..=1000).map(|term| format!("sum(k + {term})")).collect();
    let replies = wire.query(&format!("SELECT {} FROM t GROUP BY k % 4000 ORDER BY 1 LIMIT 1", sums.join(", ")));
    assert_eq!(replies.first.as_deref(), Some("2"), "{:?}", replies.errors);
    assert_eq!(wire.query("SELECT count(*) FROM t").first.as_deref(), Some("4000"));
}

#[test]
fn the_result_formats_of_a_portal_end_with_it() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    let bind_binary = message(b'B', b"p\0\0\0\0\0\0\0\x01\0\x01");
    assert_eq!(wire.exchange(&[parse("SELECT 1", &[]), bind_binary, sync()]), "1 2 Z:I");
    check(wire, "", "BEGIN; DECLARE p CURSOR FOR SELECT 7");
    let replies = wire.exchange(&[message(b'E', b"p\0\0\0\0\0"), sync()]);
    assert!(replies.starts_with("D:7 "), "{replies}");
}

#[test]
fn what_a_session_keeps_is_limited() {
    let (_folder, node) = small_node();
    check(&mut Wire::session(&node.sql), "", "ALTER ROLE root SET statement_memory = '16MB'");
    for (what, body, release) in [
        ("notice", "RAISE NOTICE '%', x", ""),
        ("notification", "PERFORM pg_notify('c', i || '.' || g || left(x, 7000)) FROM generate_series(1, 30) g", ""),
        ("prepared statement", "EXECUTE format('PREPARE p%s AS SELECT repeat(''x'', 200000)', i)", "DEALLOCATE ALL"),
        ("cursor", "c := NULL; OPEN c FOR SELECT repeat('x', 200000)", ""),
        ("custom setting", "PERFORM set_config('my.s' || i, x, false)", ""),
    ] {
        let wire = &mut Wire::session(&node.sql);
        let variables = "x text := repeat('x', 200000); c refcursor;";
        assert_eq!(wire.query(&repeated(variables, 100, body)).state(), "53200", "{what}");
        check(wire, "", release);
        check(wire, "", &repeated(variables, 10, body));
    }
}

#[test]
fn channels_and_savepoints_count_for_the_session() {
    let (_folder, node) = temporary_node(&[]);
    check(&mut Wire::session(&node.sql), "", "ALTER ROLE root SET statement_memory = '16MB'");
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", "SELECT set_config('my.filler', repeat('x', 16500000), false) IS NULL");
    let listen = |prefix: &str| repeated("", 200, &format!("EXECUTE 'LISTEN {prefix}' || i"));
    check(wire, "", &listen("a"));
    check(wire, "53200", &listen("b"));
    check(wire, "", "UNLISTEN *");
    check(wire, "", &listen("b"));
    check(wire, "", &format!("BEGIN; {}", "SAVEPOINT s; RELEASE s;".repeat(500)));
    check(wire, "53200", &"SAVEPOINT s;".repeat(500));
    check(wire, "", "ROLLBACK; BEGIN; SAVEPOINT s; COMMIT");
}

#[test]
fn the_plans_of_routines_cannot_fill_the_heap() {
    let (_folder, node) = small_node();
    check(&mut Wire::session(&node.sql), "", "ALTER ROLE root SET statement_memory = '16MB'");
    let wire = &mut Wire::session(&node.sql);
    for (number, language) in ["plpgsql", "sql"].into_iter().cycle().take(60).enumerate() {
        let value = "$1 < repeat(repeat('x', 2000), 1000)";
        let body =
            if language == "sql" { format!("SELECT; SELECT {value}") } else { format!("BEGIN RETURN {value}; END") };
        check(wire, "", &format!("CREATE FUNCTION f{number}(text) RETURNS bool LANGUAGE {language} AS $${body}$$"));
        check(wire, "", &format!("SELECT f{number}('a')"));
    }
}

#[test]
fn huge_numerics_are_aggregated_in_steps() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", "CREATE TABLE t (k int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 2000)");
    check(wire, "", "SET cairn.fast_paths = eager");
    assert_eq!(wire.query("SELECT max(1e131000 + k + 1) - 1e131000 FROM t").first.as_deref(), Some("2001"));
}

#[test]
fn compiled_patterns_cannot_fill_the_heap() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", r"SELECT count(*) FROM generate_series(1, 16) g WHERE 'a' ~ ('\y(?:a{200}){150}' || g)");
    check(wire, "53200", r"SELECT 'a' ~ repeat('\w', 30000)");
    check(wire, "", "SELECT length(repeat('x', 5000000))");
}

#[test]
fn many_small_statements_cannot_fill_the_heap() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", "BEGIN");
    let keeps_a_value = "SELECT set_config('my.s', repeat('x', 200000), true) IS NULL; SAVEPOINT s";
    assert!((0..600).any(|_| wire.query(keeps_a_value).state() == "53200"));
    check(&mut Wire::session(&node.sql), "", "SELECT count(*) FROM pg_stat_activity");
    check(wire, "", "ROLLBACK");
    check(wire, "", "SELECT length(repeat('x', 5000000))");
}

#[test]
fn the_column_lists_of_records_cannot_fill_the_heap() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    let columns: Vec<String> = (0..1500).map(|n| format!("c{n:060} int")).collect();
    check(wire, "", &format!("CREATE TABLE wide ({})", columns.join(", ")));
    check(wire, "53200", &repeated("r record;", 100, "EXECUTE format('SELECT *, 1 x%s FROM wide', i) INTO r"));
    check(wire, "53200", "SELECT q FROM (SELECT *, 1 another FROM wide) q");
    check(wire, "", "SELECT q, length(repeat('x', 5000000)) FROM (SELECT 1 narrow) q");
}

#[test]
fn temporary_and_replaced_definitions_cannot_fill_the_heap() {
    let (_folder, node) = small_node();
    check(&mut Wire::session(&node.sql), "", "CREATE ROLE plain LOGIN; GRANT CREATE ON SCHEMA public TO plain");
    let [first, second] = &mut [(); 2].map(|()| Wire::session(&node.sql));
    check(first, "", "SET SESSION AUTHORIZATION plain");
    check(second, "", "SET SESSION AUTHORIZATION plain");
    let define = |name: &str, times| {
        let statement = format!("CREATE OR REPLACE FUNCTION {name}() RETURNS int LANGUAGE sql AS ''SELECT 1 --%2$s''");
        repeated("", times, &format!("EXECUTE format('{statement}', i, repeat('x', 400000))"))
    };
    check(first, "", &define("pg_temp.f%1$s", 5));
    check(second, "53200", &define("pg_temp.f%1$s", 5));
    check(first, "", "DISCARD TEMP");
    check(second, "", &define("pg_temp.f%1$s", 5));
    check(second, "", "DISCARD TEMP");
    // Only the versions that a session keeps count.
    (0..10).for_each(|_| check(second, "", &define("f", 1)));
    check(second, "", "BEGIN");
    assert!((0..10).any(|_| second.query(&format!("SAVEPOINT s; {}", define("f", 1))).state() == "53200"));
    check(second, "", "ROLLBACK");
    check(second, "", &define("f", 1));
}

#[test]
fn definitions_that_another_node_holds_are_limited_too() {
    let (folder, first) = small_node();
    let second = Node::start(&folder.path().join("second"), &["--memory", "128MiB", "--join", &first.rpc]);
    let wire = &mut Wire::session(&first.sql);
    check(wire, "", "CREATE ROLE plain; GRANT CREATE ON SCHEMA public TO plain; SET ROLE plain");
    let define =
        format!("CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1 --{}'", "x".repeat(400_000));
    let mut holders = Vec::new();
    while wire.query(&define).state() != "53200" {
        assert!(holders.len() < 12, "the versions that the second node holds exceed its limit by far");
        let mut holder = Wire::session(&second.sql);
        check(&mut holder, "", "BEGIN; SELECT count(*) FROM pg_namespace");
        holders.push(holder);
    }
    assert!(holders.len() > 3);
    check(wire, "", "CREATE TEMP TABLE scratch ()");
    holders.iter_mut().for_each(|holder| check(holder, "", "COMMIT; SELECT count(*) FROM pg_namespace"));
    check(wire, "", &define);
}

#[test]
fn a_statement_does_not_evaluate_the_literals_of_another_session() {
    let (_folder, node) = small_node();
    let [first, second] = &mut [(); 2].map(|()| Wire::session(&node.sql));
    let product = |factor: u32| format!("SELECT {}1 > 0", format!("factorial({factor}) % 7 * ").repeat(200));
    check(first, "", "SET statement_timeout = 100");
    // The second statement of a shape becomes its template. This one would take many minutes to plan.
    (0..2).for_each(|_| check(first, "57014", &product(30_000)));
    check(second, "", "SET statement_timeout = '30s'");
    check(second, "", &product(3));
}

#[test]
fn the_number_of_jobs_is_limited() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    check(wire, "", "CREATE ROLE plain; GRANT CREATE ON SCHEMA public TO plain; SET ROLE plain");
    let create = "EXECUTE format('CREATE TABLE t%s (at timestamptz) WITH (ttl_column = at, ttl = ''1 day'')', i)";
    check(wire, "53200", &repeated("", 200, create));
    check(wire, "", &repeated("", 2, create));
}

#[test]
fn a_role_cannot_raise_its_memory() {
    let (_folder, node) = small_node();
    let root = &mut Wire::session(&node.sql);
    check(root, "", "CREATE ROLE plain LOGIN");
    check(root, "", "ALTER SYSTEM SET statement_memory = '32MB'");
    let plain = &mut Wire::session(&node.sql);
    check(plain, "", "SET SESSION AUTHORIZATION plain");
    check(plain, "", "SET statement_memory = '1MB'; SET statement_memory = '32MB'; RESET statement_memory");
    for statement in [
        "SET statement_memory = '33MB'",
        "SELECT set_config('statement_memory', '1TB', true)",
        "ALTER ROLE plain SET statement_memory = '1TB'",
        "ALTER ROLE plain RESET statement_memory",
        "CREATE FUNCTION pg_temp.f() RETURNS int LANGUAGE sql SET statement_memory = '1TB' AS 'SELECT 1'",
    ] {
        check(plain, "42501", statement);
    }
    let mut login = Wire::connect(&node.sql);
    login.send(&crate::wire::startup(b"user\0plain\0database\0cairn\0statement_memory\x0033MB\0\0"));
    assert_eq!(login.until_ready().state(), "42501");
    check(root, "", "CREATE FUNCTION large() RETURNS int LANGUAGE sql SET statement_memory = '1GB' AS 'SELECT 1'");
    check(plain, "", "SELECT large()");
    check(root, "", "GRANT SET ON PARAMETER statement_memory TO plain");
    check(plain, "", "SET statement_memory = '1GB'");
}

/// Each call would take days, so the test ends only if other sessions run beside them, and if they can be cancelled.
#[test]
fn more_endless_calls_than_workers_leave_the_node_available() {
    let (_folder, node) = small_node();
    let other = &mut Wire::session(&node.sql);
    check(other, "", "CREATE EXTENSION pgcrypto; CREATE TABLE t (k int)");
    let count = std::thread::available_parallelism().unwrap().get() + 1;
    let mut busy: Vec<Wire> = (0..count).map(|_| Wire::session(&node.sql)).collect();
    busy.iter_mut().for_each(|wire| wire.send(&crate::wire::query("SELECT crypt('x', gen_salt('bf', 31))")));
    let running = "FROM pg_stat_activity WHERE query LIKE 'SELECT crypt%'";
    while other.query(&format!("SELECT pid {running}")).rows < count {
        std::thread::sleep(Duration::from_millis(10));
    }
    check(other, "", "INSERT INTO t VALUES (1)");
    check(other, "", &format!("SELECT pg_cancel_backend(pid) {running}"));
    busy.iter_mut().for_each(|wire| assert_eq!(wire.until_ready().state(), "57014"));
    check(other, "", "CREATE DOMAIN slow AS text CHECK (crypt(VALUE, VALUE) > '')");
    assert_eq!(other.exchange(&[message(b'P', b"s\0SELECT $1::slow[]\0\0\0"), sync()]), "1 Z:I");
    check(other, "", "SET statement_timeout = 200");
    let bind = message(b'B', b"\0s\0\0\0\0\x01\0\0\0\x1f{$2a$31$abcdefghijklmnopqrstuu}\0\0");
    assert_eq!(other.exchange(&[bind, sync()]), "E:57014 Z:I");
    check(other, "", "RESET statement_timeout");
    // The range evaluates this filter, and knows nothing of the session. The stored value is small enough to be in its row.
    check(other, "", "CREATE TABLE letters AS SELECT 'a' v");
    let at_the_range = "v || repeat('a', 2000000) LIKE '%' || repeat('a_', 500000) || 'b%'";
    check(other, "57014", &format!("SET statement_timeout = 200; SELECT 1 FROM letters WHERE {at_the_range}"));
    let rules = "SELECT 'a'::tsquery, ('a & a & ' || repeat('x', 2000))::tsquery FROM generate_series(1, 900)";
    check(other, "57014", &format!("SET statement_timeout = 200; SELECT ts_rewrite('a', $${rules}$$)"));
    // For a large value, the gateway evaluates it in the range's place.
    check(other, "", "CREATE TABLE texts AS SELECT repeat('a', 2000000) v");
    check(
        other,
        "57014",
        "SET statement_timeout = 200; SELECT 1 FROM texts WHERE v LIKE '%' || repeat('a_', 500000) || 'b%'",
    );
}

#[test]
fn an_endless_call_in_a_job_can_be_cancelled() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    let setup = "CREATE EXTENSION pgcrypto; CREATE TABLE t (salt text);
        CREATE FUNCTION slow(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT crypt($1, $1)); END';
        CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS SELECT slow(salt) FROM t";
    check(wire, "", setup);
    let wait_for = |wire: &mut Wire, query: &str| {
        let attempt = |_| {
            std::thread::sleep(Duration::from_millis(20));
            wire.query(query).first
        };
        (0..6000).find_map(attempt).unwrap_or_else(|| panic!("no row of {query}"))
    };
    let job = wait_for(wire, "SELECT job_id FROM cairn.jobs WHERE node_id IS NOT NULL");
    check(wire, "", "INSERT INTO t VALUES (gen_salt('bf', 31))");
    // One of the two computes, and the other one waits for its lock.
    check(wire, "57014", "SET statement_timeout = 1000; REFRESH MATERIALIZED VIEW v");
    check(wire, "", &format!("PAUSE JOB {job}"));
    wait_for(wire, "SELECT 1 FROM pg_stat_activity WHERE application_name = 'cairn job' HAVING count(*) = 0");
    // After this change the view's session runs the whole query, as a statement with a cancellation of its own.
    check(wire, "", "ALTER FUNCTION slow STRICT");
    check(wire, "57014", "SET statement_timeout = 500; REFRESH MATERIALIZED VIEW v");
}

#[test]
fn only_a_superuser_grows_the_catalog_beyond_its_limit() {
    let (_folder, node) = small_node();
    let wire = &mut Wire::session(&node.sql);
    let create =
        |name: &str| format!("CREATE TABLE {name} (); COMMENT ON TABLE {name} IS '{}';", "x".repeat(1_300_000));
    check(wire, "", "CREATE ROLE plain; GRANT CREATE ON SCHEMA public TO plain; SET ROLE plain");
    check(wire, "", &create("a"));
    check(wire, "53200", &format!("{}{}", create("b"), create("c")));
    check(wire, "", &format!("RESET ROLE; {}{} SET ROLE plain", create("b"), create("c")));
    check(wire, "53200", "CREATE TABLE d ()");
    check(wire, "", "TRUNCATE a; CREATE TEMP TABLE scratch ()");
    check(wire, "", "DROP TABLE a");
    check(wire, "", "CREATE TABLE d ()");
}
