//! The indexes that the console suggests for a table, by statement.

use types::Oid;

use crate::cluster::{options, start_in_virtual_time};
use crate::sql_client::{connect, run};

const SETUP: [&str; 5] = [
    "CREATE EXTENSION pg_stat_statements",
    "CREATE TABLE customers AS SELECT n AS id, n::text AS name FROM generate_series(0, 499) n",
    "CREATE TABLE orders (id int PRIMARY KEY, customer int, placed int, is_open bool, paid int)",
    "INSERT INTO orders SELECT n, n % 500, n, n < 3, nullif(n, 1) FROM generate_series(1, 1500) n",
    "ANALYZE",
];

/// With the positions of the suggested columns.
const CASES: [(&str, &[u32]); 13] = [
    ("SELECT * FROM orders WHERE customer = 7", &[2]),
    ("SELECT count(*) FROM orders WHERE is_open", &[4]),
    ("SELECT count(*) FROM orders WHERE NOT is_open", &[]),
    ("SELECT * FROM orders WHERE paid IS NULL", &[5]),
    ("SELECT count(*) FROM orders WHERE placed > 1490", &[3]),
    ("SELECT sum(paid) FROM orders WHERE placed > 0", &[]),
    ("SELECT * FROM orders WHERE placed > 0 LIMIT 1", &[]),
    ("SELECT * FROM orders ORDER BY placed DESC LIMIT 5", &[3]),
    ("SELECT * FROM orders ORDER BY placed DESC NULLS LAST LIMIT 5", &[]),
    ("SELECT paid + 1 FROM orders WHERE customer = 7 ORDER BY placed LIMIT 1", &[2, 3]),
    ("SELECT * FROM customers c JOIN orders ON customer = c.id WHERE name = '7'", &[2]),
    ("SELECT count(*) FROM customers c JOIN orders ON customer = c.id", &[]),
    ("SELECT 1 / length(pg_sleep(0.2)::text) AS fails FROM orders WHERE customer = 7", &[2]),
];

#[tokio::test(start_paused = true)]
async fn an_index_is_suggested_only_where_it_saves_most_reads() {
    let cluster = start_in_virtual_time(options(1)).await;
    let client = connect(cluster.node(0)).await;
    for statement in SETUP {
        client.batch_execute(statement).await.expect(statement);
    }
    let table = Oid(run(&client, "SELECT 'orders'::regclass::oid").await.parse().unwrap());
    for (statement, expected) in CASES {
        client.batch_execute("SELECT pg_stat_statements_reset()").await.unwrap();
        assert_eq!(client.batch_execute(statement).await.is_err(), statement.contains("fails"), "{statement}");
        let advice = cluster.node(0).sql().index_advice(table).expect("the table is analysed");
        let columns: Vec<u32> = advice.into_iter().flat_map(|it| it.columns).collect();
        assert_eq!(columns, expected, "{statement}");
    }
}
