//! Operators that run many times, and scans that call a local replica, return what the general path returns.

use env::Knobs;
use tokio_postgres::types::{FromSql, Type};
use tokio_postgres::{Client, Error, Row};

use crate::sql_client::{check, connect, execute, run, start_cluster};

const SCHEMA: &str = "
    CREATE TABLE item (id int PRIMARY KEY, code text UNIQUE, kind int, label char(12), tags int[], body text);
    CREATE INDEX ON item (kind); CREATE INDEX ON item USING gin (tags);
    INSERT INTO item SELECT i, 'c' || i, i % 7, repeat('x', i % 11) || i % 3, ARRAY[i % 5, 10 + i % 9] FROM generate_series(1, 700) i;
    UPDATE item SET body = (SELECT string_agg(md5(id || '.' || n), '') FROM generate_series(1, 1000) n) WHERE id IN (5, 40);
    CREATE TABLE part (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF part FOR VALUES FROM (0) TO (10); CREATE TABLE high PARTITION OF part DEFAULT;
    INSERT INTO part SELECT i, i * 2 FROM generate_series(1, 60) i;
    ANALYZE";

/// Each has one integer parameter, and a defined order.
const STATEMENTS: &[&str] = &[
    "SELECT label FROM item WHERE id = $1",
    "SELECT body FROM item WHERE id = $1",
    "SELECT label FROM item WHERE id = $1::int / 2.0",
    "SELECT label FROM item WHERE id = 100 / $1",
    "SELECT label FROM item WHERE id = $1 AND 12 / kind > 2",
    "SELECT label FROM item WHERE id = 3 AND $1 > 4",
    "SELECT id FROM item WHERE code = 'c' || $1::int",
    "SELECT kind, body FROM item WHERE code = 'c' || $1::int",
    "SELECT id FROM item WHERE code = 'c' || $1::int FOR UPDATE",
    "SELECT kind FROM item WHERE id = $1 AND kind < 4 FOR SHARE",
    "SELECT id, label FROM item WHERE id BETWEEN $1 AND $1 + 20 ORDER BY id",
    "SELECT id, length(body) FROM item WHERE id < $1 + 10 ORDER BY id DESC",
    "SELECT id, label FROM item WHERE id > $1 ORDER BY id LIMIT 3 OFFSET 2",
    "SELECT id FROM item WHERE id > $1 AND kind = 2 ORDER BY id LIMIT 3",
    "SELECT id FROM item WHERE id < 90 AND kind + 0 = $1 ORDER BY id",
    "SELECT id, label FROM item WHERE kind = $1 ORDER BY id",
    "SELECT id, label FROM item WHERE kind = $1 ORDER BY id LIMIT 2 OFFSET 70",
    "SELECT id FROM item WHERE tags @> ARRAY[$1::int] ORDER BY id",
    "SELECT sum(kind), count(*) FROM item WHERE id BETWEEN $1 AND $1 + 20",
    "SELECT kind, count(*) FROM item WHERE id BETWEEN $1 AND $1 + 20 GROUP BY kind ORDER BY kind",
    "SELECT DISTINCT label FROM item WHERE id BETWEEN $1 AND $1 + 40 ORDER BY label",
    "SELECT DISTINCT ON (kind) kind, id FROM item WHERE kind >= $1 ORDER BY kind, id LIMIT 2",
    "SELECT id FROM item WHERE id < 30 ORDER BY id * $1 % 13, id",
    "SELECT id FROM item WHERE id > $1 ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED",
    "SELECT id FROM item WHERE kind = $1 ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED",
    "SELECT id FROM item WHERE id BETWEEN $1 AND $1 + 5 ORDER BY label, id LIMIT 2 FOR UPDATE",
    "SELECT a.id, b.label FROM item a LEFT JOIN item b ON b.id = a.kind WHERE a.id BETWEEN $1 AND $1 + 3 ORDER BY 1",
    "SELECT count(*) FROM low JOIN high ON low.n % 5 = high.n % 5 WHERE low.id < $1",
    "SELECT id FROM low WHERE EXISTS (SELECT FROM high WHERE high.n < low.n * $1) ORDER BY id",
    "SELECT n FROM part WHERE id BETWEEN $1 AND $1 + 4 ORDER BY n",
    "SELECT id FROM part WHERE id > $1 ORDER BY id LIMIT 7",
    "SELECT id FROM item WHERE id = $1 UNION ALL SELECT n FROM part WHERE id = $1",
    "SELECT * FROM generate_series($1::int, 6) WITH ORDINALITY",
    "SELECT unnest(tags) FROM item WHERE id = $1",
    "WITH c AS MATERIALIZED (SELECT id FROM item WHERE id BETWEEN $1 AND $1 + 3) SELECT sum(a.id * b.id) FROM c a, c b",
    "SELECT (SELECT max(id) FROM item WHERE kind = low.id AND id < $1 * 9) FROM low ORDER BY id",
    "UPDATE item SET kind = kind + 1 WHERE code = 'c' || $1::int AND kind < 6 RETURNING kind",
    "DELETE FROM item WHERE id = $1 + 1 RETURNING code",
];

const VALUES: [Option<i32>; 8] = [Some(2), Some(5), None, Some(0), Some(7), Some(40), Some(9000), Some(3)];

/// A value in its binary form.
struct Binary<'v>(&'v [u8]);

impl<'v> FromSql<'v> for Binary<'v> {
    fn from_sql(_: &Type, raw: &'v [u8]) -> Result<Binary<'v>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Binary(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

/// The rows, or the SQLSTATE.
type Outcome = Result<Vec<Vec<Option<Vec<u8>>>>, String>;

fn outcome(rows: Result<Vec<Row>, Error>) -> Outcome {
    let value = |row: &Row, at: usize| row.get::<_, Option<Binary<'_>>>(at).map(|value| value.0.to_vec());
    let rows = rows.map_err(|error| error.code().expect("the server has responded").code().to_owned())?;
    Ok(rows.iter().map(|row| (0..row.len()).map(|at| value(row, at)).collect()).collect())
}

/// Runs the statement alone, then in a block that stops after one row, and then after writes of that block.
async fn outcomes(client: &mut Client, text: &str) -> Vec<Outcome> {
    let (statement, mut outcomes) = (client.prepare_typed(text, &[Type::INT4]).await.expect(text), Vec::new());
    for value in VALUES {
        outcomes.push(outcome(client.query(&statement, &[&value]).await));
        let block = client.transaction().await.unwrap();
        let stopped = async {
            let portal = block.bind(&statement, &[&value]).await?;
            let mut rows = block.query_portal(&portal, 1).await?;
            drop(portal);
            block.batch_execute("UPDATE item SET kind = 3 WHERE id = 7; DELETE FROM item WHERE id = 3").await?;
            rows.extend(block.query(&statement, &[&value]).await?);
            Ok(rows)
        };
        outcomes.push(outcome(stopped.await));
        block.rollback().await.unwrap();
    }
    outcomes
}

async fn all_outcomes(nodes: usize, mode: &str) -> Vec<Vec<Outcome>> {
    let cluster = start_cluster(nodes, Knobs::default()).await;
    let mut client = connect(cluster.node(nodes - 1)).await;
    execute(&client, &[SCHEMA, &format!("SET cairn.fast_paths = {mode}")]).await;
    let mut all = Vec::new();
    for text in STATEMENTS {
        all.push(outcomes(&mut client, text).await);
    }
    all
}

#[tokio::test(start_paused = true)]
async fn each_run_of_a_prepared_statement_has_the_result_of_the_general_path() {
    let expected = all_outcomes(1, "off").await;
    for (nodes, mode) in [(1, "on"), (1, "eager"), (3, "on")] {
        for ((text, found), expected) in STATEMENTS.iter().zip(all_outcomes(nodes, mode).await).zip(&expected) {
            assert!(expected.iter().any(|rows| rows.as_ref().is_ok_and(|rows| !rows.is_empty())), "{text}");
            let differing = found.iter().zip(expected).position(|(found, expected)| found != expected);
            assert_eq!(differing, None, "{text} on {nodes} nodes with {mode}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_locks_its_row_only_if_it_passes_the_filter() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (holder, other) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    execute(&holder, &[SCHEMA, "BEGIN"]).await;
    check(
        &holder,
        &[
            ("UPDATE item SET label = 'a' WHERE id = 1 AND kind + 0 = 1", "1 rows"),
            ("UPDATE item SET label = 'a' WHERE id = 2 AND kind + 0 = 1", "0 rows"),
            ("SELECT id FROM item WHERE code = 'c3' FOR UPDATE", "3"),
            ("SELECT kind FROM item WHERE code = 'c4' FOR UPDATE", "4"),
        ],
    )
    .await;
    check(&other, &[("SELECT id FROM item WHERE id < 5 FOR UPDATE SKIP LOCKED", "2")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_page_that_is_decoded_in_place_is_counted_and_enters_the_read_set() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (one, two) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    let query = "SELECT kind FROM item WHERE id BETWEEN 100 AND 104";
    execute(&one, &[SCHEMA, query]).await;
    let local_calls = async || -> u64 {
        run(&one, "SELECT uses FROM cairn.fast_paths WHERE name = 'local call'").await.parse().unwrap()
    };
    let before = local_calls().await;
    check(&one, &[(query, "2 3 4 5 6")]).await;
    assert!(local_calls().await > before);

    let mut reads = Vec::new();
    for mode in ["off", "on"] {
        execute(&one, &[&format!("SET cairn.fast_paths = {mode}")]).await;
        let plan = run(&one, &format!("EXPLAIN ANALYZE {query}")).await;
        let totals = plan.split_once("Range Reads: ").unwrap().1;
        reads.push(totals.split(' ').take_while(|count| count.contains('=')).collect::<Vec<_>>().join(" "));
    }
    assert_eq!(reads[0], reads[1]);

    // Each block writes into the span that the other has read.
    execute(&one, &["BEGIN ISOLATION LEVEL SERIALIZABLE", query]).await;
    execute(&two, &["BEGIN ISOLATION LEVEL SERIALIZABLE", query, "UPDATE item SET kind = 0 WHERE id = 100", "COMMIT"])
        .await;
    check(&one, &[("UPDATE item SET kind = 0 WHERE id = 104; COMMIT", "40001")]).await;
}
