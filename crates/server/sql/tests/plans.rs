//! A statement has the same result however it is planned: with or without indexes and statistics, and with literals,
//! parameters or a cached plan.

use crate::support::{Answer, connect, must, new_session, run, server, server_of};
use bytes::Bytes;
use env::{Env, Knobs};
use sql::session::Session;
use types::Oid;

type Rows = Vec<Vec<Option<String>>>;

async fn rows(session: &mut Session, text: &str) -> Rows {
    must(session, text).await.rows
}

// ---- the optimiser ----

const TABLES: &str = "CREATE TABLE a (id int PRIMARY KEY, k int, v int, s text);
    CREATE INDEX ON a (k, v); CREATE INDEX ON a (s DESC);
    CREATE TABLE b (id int PRIMARY KEY, k int, v int NOT NULL); CREATE INDEX ON b (k) INCLUDE (v);
    INSERT INTO a SELECT g, NULLIF(g % 5, 4), NULLIF(g * 3 % 7, 6),
        CASE g % 4 WHEN 0 THEN 'x' WHEN 1 THEN 'xy' WHEN 2 THEN 'z' END FROM generate_series(1, 12) g;
    INSERT INTO b SELECT g, NULLIF(g * 2 % 6, 4), g % 4 FROM generate_series(1, 8) g";

/// Some read only one side, by which an outer join must not filter.
const JOINED_ON: [&str; 6] = [
    "a.k = b.k",
    "a.id = b.id",
    "a.k = b.v AND b.id > 3",
    "a.v < b.v",
    "a.k = b.k AND a.v > 2",
    "a.s = 'x' AND b.v = 1",
];

/// Random conditions over the tables that a query reads.
struct Conditions<'e> {
    env: &'e Env,
    tables: &'static [&'static str],
}

impl Conditions<'_> {
    fn pick<T: Copy>(&self, from: &[T]) -> T {
        from[self.env.random_below(from.len() as u64) as usize]
    }

    fn column(&self) -> String {
        format!("{}.{}", self.pick(self.tables), self.pick(&["id", "k", "v"]))
    }

    fn simple(&self) -> String {
        let (column, number) = (self.column(), self.env.random_below(7));
        match self.env.random_below(9) {
            0..3 => format!("{column} {} {number}", self.pick(&["=", "<>", "<", "<=", ">", ">="])),
            3 => format!("{column} = {}", self.column()),
            4 => format!("{column} {}", self.pick(&["IS NULL", "IS NOT NULL", "IN (1, 3, 6)", "NOT IN (2, 5)"])),
            5 => format!("{column} BETWEEN {number} AND {}", number + 2),
            6 => format!("{column} + 1 > {}", self.column()),
            7 if self.tables.contains(&"a") => {
                format!("a.s {}", self.pick(&["= 'x'", "LIKE 'x%'", "> 'x'", "<> 'z'", "IS NULL"]))
            }
            _ => {
                let inner = format!("SELECT c.k FROM b c WHERE c.v > {}", number % 4);
                match self.pick(&[0, 1, 2]) {
                    0 => format!("{column} IN ({inner})"),
                    1 => format!("{column} NOT IN ({inner} AND c.k IS NOT NULL)"),
                    _ => format!("EXISTS ({inner} AND c.id = {column})"),
                }
            }
        }
    }

    fn any(&self, depth: u32) -> String {
        if depth == 0 {
            return self.simple();
        }
        let (left, right) = (self.any(depth - 1), self.any(depth - 1));
        match self.env.random_below(5) {
            0 | 1 => format!("({left} AND {right})"),
            2 | 3 => format!("({left} OR {right})"),
            _ => format!("(NOT {left})"),
        }
    }
}

/// A filter must return exactly the rows for which its condition is true. The reference computes the condition in the
/// select list, where no rewrite can move it into a join, an index or a subquery, or lose it.
#[tokio::test(start_paused = true)]
async fn a_filter_returns_the_rows_for_which_it_is_true() {
    let mut session = new_session().await;
    run(&mut session, TABLES).await.unwrap();
    let env = kv_cluster::env();
    let mut found = 0;
    for round in 0..200 {
        if round == 100 {
            run(&mut session, "ANALYZE").await.unwrap();
        }
        let tables: &[&str] = if round % 3 == 0 { &["a"] } else { &["a", "b"] };
        let conditions = Conditions { env: &env, tables };
        let (condition, on) = (conditions.any(1 + round % 2), conditions.pick(&JOINED_ON));
        // The FROM clause, its unfiltered equivalent, and the condition over that.
        let (from, naive, whole) = match round % 3 {
            0 => ("a".to_owned(), "a".to_owned(), condition.clone()),
            1 => (format!("a JOIN b ON {on}"), "a CROSS JOIN b".to_owned(), format!("({on}) AND ({condition})")),
            _ => (format!("a LEFT JOIN b ON {on}"), format!("a LEFT JOIN b ON {on}"), condition.clone()),
        };
        let ids = tables.iter().map(|table| format!("{table}.id")).collect::<Vec<_>>().join(", ");
        let query = format!("SELECT {ids} FROM {from} WHERE {condition}");
        let mut filtered = rows(&mut session, &query).await;
        let evaluated = rows(&mut session, &format!("SELECT {ids}, ({whole}) FROM {naive}")).await;
        let is_true = |row: &Vec<Option<String>>| row[tables.len()].as_deref() == Some("t");
        let mut expected: Rows =
            evaluated.into_iter().filter(is_true).map(|row| row[..tables.len()].to_vec()).collect();
        filtered.sort();
        expected.sort();
        assert_eq!(filtered, expected, "{query}");
        found += filtered.len();
    }
    assert!(found > 300, "{found} rows: the conditions are too narrow");
}

/// A LIMIT over an index agrees with a sort of all rows by equivalent expressions.
#[tokio::test(start_paused = true)]
async fn a_limit_over_an_index_agrees_with_a_full_sort() {
    let mut session = new_session().await;
    run(&mut session, TABLES).await.unwrap();
    let env = kv_cluster::env();
    let conditions = Conditions { env: &env, tables: &["a"] };
    let orders = [
        ("a.k, a.v", "a.k + 0, a.v + 0"),
        ("a.k DESC, a.v DESC", "a.k + 0 DESC, a.v + 0 DESC"),
        ("a.k, a.v DESC", "a.k + 0, a.v + 0 DESC"),
        ("a.s DESC", "a.s || '' DESC"),
        ("a.s NULLS FIRST", "a.s || '' NULLS FIRST"),
    ];
    for _ in 0..150 {
        let (condition, (by_index, by_sorting)) = (conditions.any(1), conditions.pick(&orders));
        let (limit, offset) = (env.random_below(6) as usize, env.random_below(4) as usize);
        let query =
            format!("SELECT a.id FROM a WHERE {condition} ORDER BY {by_index}, a.id LIMIT {limit} OFFSET {offset}");
        let all = format!("SELECT a.id FROM a WHERE {condition} ORDER BY {by_sorting}, a.id + 0");
        let expected: Rows = rows(&mut session, &all).await.into_iter().skip(offset).take(limit).collect();
        assert_eq!(rows(&mut session, &query).await, expected, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn temporary_files_are_limited_and_their_space_is_reused() {
    let env = kv_cluster::env_with(Knobs { spill_bytes_max: 64 << 10, ..Knobs::default() });
    let server = server_of(env.clone(), kv_cluster::Cluster::start(env, 1, []).await.gateway()).await;
    let mut session = connect(&server).await;
    run(&mut session, "SET statement_memory = '64kB'").await.unwrap();
    let sort = |count| format!("SELECT n FROM generate_series(1, {count}) AS n ORDER BY n DESC OFFSET {count} - 1");
    let Err(error) = run(&mut session, &sort(30_000)).await else { panic!("the runs exceed the quota") };
    assert_eq!(error.state(), sqlstate::CONFIGURATION_LIMIT_EXCEEDED);
    for _ in 0..2 {
        assert_eq!(rows(&mut session, &sort(12_000)).await, [[Some("1".to_owned())]]);
    }
}

/// The kilobytes that a query with one spilling operator writes to temporary files.
async fn disk_usage(session: &mut Session, query: &str) -> usize {
    let lines = rows(session, &format!("EXPLAIN ANALYZE {query}")).await;
    let usage = lines.iter().flatten().flatten().find_map(|line| line.split_once("Disk Usage: ")).unwrap().1;
    usage.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_few_more_runs_than_one_merge_takes_do_not_double_the_temporary_files() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "SET statement_memory = '64kB'").await.unwrap();
    // Each batch of 1,024 rows becomes a run.
    let sort = |runs: usize| format!("SELECT n FROM generate_series(1, {runs} * 1024) AS n ORDER BY n DESC");
    let (one_pass, more) = (disk_usage(&mut session, &sort(60)).await, disk_usage(&mut session, &sort(70)).await);
    assert!((one_pass * 72 / 60..one_pass * 3 / 2).contains(&more), "{one_pass} and {more} kB");
    let descending: Rows = (1..=70 * 1024).rev().map(|n| vec![Some(n.to_string())]).collect();
    assert!(rows(&mut session, &sort(70)).await == descending);
}

/// Rows of a kilobyte, so that few of them fill the memory.
fn wide_rows(count: usize) -> String {
    format!("(SELECT n, lpad(n::text, 1000) AS s FROM generate_series(1, {count}) AS n OFFSET 0)")
}

#[tokio::test(start_paused = true)]
async fn a_sort_with_the_memory_to_merge_many_runs_writes_its_rows_once() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "SET statement_memory = '4MB'").await.unwrap();
    let sort =
        format!("SELECT count(s) FROM (SELECT s FROM {} AS a ORDER BY n DESC OFFSET 0) AS b", wide_rows(190_000));
    let kilobytes = disk_usage(&mut session, &sort).await;
    assert!((185_000..195_000).contains(&kilobytes), "{kilobytes} kB");
}

#[tokio::test(start_paused = true)]
async fn a_join_with_the_memory_for_many_partitions_writes_its_rows_once() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "SET statement_memory = '4MB'").await.unwrap();
    let rows_of_side = wide_rows(80_000);
    let join =
        format!("SELECT count(a.s), count(b.s) FROM {rows_of_side} AS a JOIN {rows_of_side} AS b ON a.n = b.n + 1");
    let kilobytes = disk_usage(&mut session, &join).await;
    assert!((155_000..165_000).contains(&kilobytes), "{kilobytes} kB");
    assert_eq!(rows(&mut session, &join).await, [[Some("79999".to_owned()), Some("79999".to_owned())]]);
}

#[tokio::test(start_paused = true)]
async fn a_spilled_group_key_is_written_only_as_a_column_and_for_sorting() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "SET statement_memory = '1MB'").await.unwrap();
    let texts = "SELECT lpad((n % 5000)::text, 1000, 'x') AS s FROM generate_series(1, 10000) AS n OFFSET 0";
    let groups = format!("SELECT s, count(*) AS n FROM ({texts}) AS texts GROUP BY s");
    let kilobytes = disk_usage(&mut session, &groups).await;
    assert!(kilobytes < 20_000, "{kilobytes} kB");
    let totals = rows(&mut session, &format!("SELECT count(*) FILTER (WHERE n = 2) FROM ({groups}) AS groups")).await;
    assert_eq!(totals, [[Some("5000".to_owned())]]);
}

// ---- prepared statements ----

/// Queries, with some values for each of their parameters. A value that is not a number is quoted when it is put into
/// the text.
const PREPARED: [(&str, &[&[&str]]); 7] = [
    ("SELECT v, s FROM a WHERE id = $1", &[&["3", "4", "99"]]),
    ("SELECT id FROM a WHERE k = $1 AND v > $2 ORDER BY id", &[&["1", "2", "0"], &["0", "3", "1"]]),
    ("SELECT id FROM a WHERE s LIKE $1 ORDER BY id LIMIT $2", &[&["x%", "z", "%y"], &["2", "9", "1"]]),
    (
        "SELECT id FROM a WHERE s = $1 OR k IN ($2, $3) ORDER BY id",
        &[&["x", "xy", ""], &["1", "9", "0"], &["2", "2", "3"]],
    ),
    ("SELECT a.id, b.id FROM a JOIN b ON a.k = b.k WHERE b.v < $1 ORDER BY 1, 2", &[&["1", "3", "0"]]),
    (
        "SELECT k, count(*) FROM a WHERE id <= $1 GROUP BY k HAVING count(*) >= $2 ORDER BY k",
        &[&["9", "16", "2"], &["2", "3", "1"]],
    ),
    ("SELECT id FROM a WHERE (v > $1) = $2 ORDER BY id", &[&["1", "3", "5"], &["true", "false", "true"]]),
];

/// The value in binary format, as a client sends it. `None` for a type that this test cannot encode.
fn binary(ty: Oid, text: &str) -> Option<Bytes> {
    let number = || text.parse::<i64>().expect("a number");
    Some(match ty.0 {
        16 => Bytes::copy_from_slice(&[u8::from(text == "true")]),
        20 => Bytes::copy_from_slice(&number().to_be_bytes()),
        23 => Bytes::copy_from_slice(&(number() as i32).to_be_bytes()),
        25 => Bytes::copy_from_slice(text.as_bytes()),
        _ => return None,
    })
}

/// Executes a prepared statement: its parameters as text, or in binary and as the last message before Sync.
async fn execute(session: &mut Session, name: &str, params: &[&str], in_binary: bool) -> Rows {
    let (types, _) = session.describe_statement(name).await.unwrap();
    let encoded = |(ty, text): (&Oid, &&str)| binary(*ty, text).filter(|_| in_binary).map(|bytes| (1, bytes));
    let as_text = |text: &str| (0, Bytes::copy_from_slice(text.as_bytes()));
    let (formats, values): (Vec<i16>, Vec<Option<Bytes>>) = types
        .iter()
        .zip(params)
        .map(|param| encoded(param).unwrap_or_else(|| as_text(param.1)))
        .map(|(format, value)| (format, Some(value)))
        .unzip();
    session.bind("", name, values, &formats).await.unwrap_or_else(|error| panic!("{name} {params:?}: {error}"));
    if in_binary {
        session.sync_follows();
    }
    let mut answer = Answer::default();
    session.execute("", 0, &mut answer).await.unwrap_or_else(|error| panic!("{name} {params:?}: {error}"));
    session.sync(&mut answer).await.unwrap();
    answer.rows
}

/// Each plan is made once and used again, also when tables, indexes and the search path have changed under it.
#[tokio::test(start_paused = true)]
async fn a_cached_plan_agrees_with_a_fresh_one() {
    let mut session = new_session().await;
    run(&mut session, TABLES).await.unwrap();
    let elsewhere = "CREATE SCHEMA elsewhere; CREATE TABLE elsewhere.a (s text, id int PRIMARY KEY, v int, k int);
        INSERT INTO elsewhere.a VALUES ('x', 3, 4, 1), ('xyz', 4, 2, 2)";
    run(&mut session, elsewhere).await.unwrap();
    for (number, (query, _)) in PREPARED.iter().enumerate() {
        session.parse(&format!("q{number}"), query, &[]).await.unwrap_or_else(|error| panic!("{query}: {error}"));
        run(&mut session, &format!("PREPARE s{number} AS {query}")).await.unwrap();
    }
    let changes = [
        "SELECT 1",
        "CREATE INDEX ON a (v)",
        "SET search_path = elsewhere, public",
        "RESET search_path; UPDATE a SET k = k + 1 WHERE k < 2",
        "ALTER TABLE a ADD COLUMN more int DEFAULT 1",
    ];
    for change in changes {
        run(&mut session, change).await.unwrap();
        for (number, (query, values)) in PREPARED.iter().enumerate() {
            for turn in 0..3 {
                let params: Vec<&str> = values.iter().map(|values| values[turn]).collect();
                let is_plain = |text: &str| text.parse::<i64>().is_ok() || matches!(text, "true" | "false");
                let literal = |text: &&str| if is_plain(text) { (*text).to_owned() } else { format!("'{text}'") };
                let literals: Vec<String> = params.iter().map(literal).collect();
                let with_literals = literals
                    .iter()
                    .zip(1..)
                    .fold((*query).to_owned(), |text, (literal, at)| text.replace(&format!("${at}"), literal));
                let expected = rows(&mut session, &with_literals).await;
                for in_binary in [false, true] {
                    let found = execute(&mut session, &format!("q{number}"), &params, in_binary).await;
                    assert_eq!(found, expected, "{with_literals} after {change}, binary: {in_binary}");
                }
                let by_name = format!("EXECUTE s{number}({})", literals.join(", "));
                assert_eq!(rows(&mut session, &by_name).await, expected, "{with_literals} after {change}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_rows_of_series_arrays_and_ctes_are_estimated() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "CREATE TABLE t AS SELECT n, n % 4 AS k FROM generate_series(1, 80) AS n").await.unwrap();
    run(&mut session, "ANALYZE t").await.unwrap();
    for (query, expected) in [
        ("SELECT * FROM generate_series(1, 5000000)", 5_000_000),
        ("SELECT generate_series(100, 1, -3)", 34),
        ("SELECT * FROM generate_series(5, 1)", 1),
        ("SELECT * FROM generate_series(1, 5, 0)", 1000),
        ("SELECT * FROM generate_series(timestamp '2024-01-01', '2024-01-03', '1 hour')", 49),
        ("SELECT * FROM unnest(ARRAY[1, 2, 3])", 3),
        ("WITH c AS MATERIALIZED (TABLE t) TABLE c", 80),
        ("WITH c AS (TABLE t) SELECT * FROM c WHERE k = 1 UNION ALL SELECT * FROM c WHERE k > 1", 60),
    ] {
        let top = rows(&mut session, &format!("EXPLAIN {query}")).await[0][0].clone().unwrap();
        assert!(top.contains(&format!(" rows={expected} ")), "{query}: {top}");
    }
}
