//! INSERTs from a gateway that leads nothing: their requests, their sequence values, and their outcome after a lost message.

use std::time::Duration;

use node::Cluster;
use rpc::Fate;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::forwarding::{GATEWAY, compare_paths, forwarded, set_fate, start};
use crate::sql_client::{connect, requests, run};

const SCHEMA: &str = "
    CREATE TABLE sale (id bigserial PRIMARY KEY, buyer int REFERENCES t, token int UNIQUE);
    CREATE TABLE random (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n int);
    CREATE TABLE log (n int)";

/// The session has inserted the sale 1, and knows the catalog.
async fn start_selling() -> (Cluster, Client) {
    let (cluster, client) = start().await;
    client.batch_execute(SCHEMA).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(run(&client, "INSERT INTO sale (buyer) VALUES (1) RETURNING id").await, "1");
    (cluster, client)
}

#[tokio::test(start_paused = true)]
async fn an_insert_is_one_request() {
    let (cluster, client) = start_selling().await;
    let statements = [
        "INSERT INTO sale (buyer, token) VALUES (1, 1) RETURNING id",
        "INSERT INTO sale (buyer, token) VALUES (1, 2), (2, 3)",
        "INSERT INTO plain VALUES (2, 0) ON CONFLICT DO NOTHING",
        "INSERT INTO random (n) VALUES (1) RETURNING id",
        "INSERT INTO log VALUES (1)",
    ];
    for text in statements {
        let ((), mut sent) = requests(&cluster, GATEWAY, async { client.batch_execute(text).await.unwrap() }).await;
        // A heartbeat may fall due meanwhile. Requests for timestamps and to ranges have other names.
        sent.retain(|name| *name != "cluster");
        assert_eq!(sent, ["forward"], "{text}");
    }
}

/// Each statement with its result, and whether it runs at the leader.
const CASES: &[(&str, &str, bool)] = &[
    (SCHEMA, "0 rows", false),
    // The session's first value tells where the next rows go.
    ("INSERT INTO sale (buyer, token) VALUES (1, 1) RETURNING id", "1", false),
    ("INSERT INTO sale (buyer, token) VALUES (1, 2) RETURNING token, id", "2 2", true),
    ("INSERT INTO sale (token) VALUES (4), (3)", "2 rows", true),
    ("SELECT currval('sale_id_seq'), lastval()", "4 4", false),
    // A failure takes one value, and a duplicate is reported before a missing parent.
    ("INSERT INTO sale (buyer, token) VALUES (9, 1)", "23505", false),
    ("INSERT INTO sale (buyer, token) VALUES (9, 5)", "23503", false),
    ("INSERT INTO sale (buyer, token) VALUES (1, 1)", "23505", false),
    ("INSERT INTO sale (token) VALUES (5), (5)", "23505", false),
    ("INSERT INTO sale (buyer, token) VALUES (1, 5) RETURNING id", "10", true),
    // So does a row outside the write scope.
    ("SELECT setval('sale_id_seq', 100000, false)", "100000", false),
    ("INSERT INTO sale (buyer, token) VALUES (1, 6) RETURNING id", "100000", false),
    ("INSERT INTO sale (buyer, token) VALUES (1, 7) RETURNING id", "100001", true),
    ("INSERT INTO sale (token) VALUES (nextval('sale_id_seq') * 2) RETURNING id, token", "100002 200006", false),
    ("CREATE ROLE app; GRANT ALL ON sale TO app; SET ROLE app", "0 rows", false),
    ("INSERT INTO sale DEFAULT VALUES", "42501", false),
    ("RESET ROLE", "0 rows", false),
    // The values of a cache come from the session.
    (
        "CREATE TABLE cached (tenant text, id int GENERATED ALWAYS AS IDENTITY (CACHE 3 INCREMENT -1), PRIMARY KEY (tenant, id))",
        "0 rows",
        false,
    ),
    ("INSERT INTO cached VALUES ('a') RETURNING id", "-1", false),
    ("INSERT INTO cached VALUES ('b') RETURNING id", "-2", true),
    ("INSERT INTO cached VALUES ('a'), ('b') RETURNING id", "-3 -4", false),
    ("INSERT INTO cached VALUES ('b'), ('a') RETURNING id", "-5 -6", true),
    // Keys of the client.
    ("INSERT INTO plain VALUES (3, 0), (1 + 1, 0) RETURNING id", "3 2", true),
    ("INSERT INTO plain VALUES (3, 1) ON CONFLICT DO NOTHING", "0 rows", true),
    ("INSERT INTO plain VALUES (3, 1), (4, 1) ON CONFLICT (id) DO UPDATE SET n = 7 RETURNING n", "7 1", true),
    ("INSERT INTO t VALUES (7, 0, 1) ON CONFLICT (u) DO UPDATE SET n = 7 RETURNING id", "1", false),
    ("INSERT INTO random (n) VALUES (1), (2) RETURNING n", "1 2", true),
    ("INSERT INTO t (id, s) VALUES (8, clock_timestamp())", "1 rows", false),
    // Rows without a key stay in the order of their insertion.
    ("INSERT INTO log VALUES (1)", "1 rows", true),
    ("INSERT INTO log SELECT generate_series(2, 2)", "1 rows", false),
    ("INSERT INTO log VALUES (3), (4) RETURNING n", "3 4", true),
    ("SELECT n FROM log", "1 2 3 4", false),
];

#[tokio::test(start_paused = true)]
async fn both_paths_give_the_same_results() {
    compare_paths(CASES).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_message_neither_repeats_nor_loses_a_row() {
    let (cluster, client) = start_selling().await;
    let (other, before) = (connect(cluster.node(0)).await, forwarded(&client).await);

    // The search passes over the row of another session, and finds a row that has been deleted since.
    set_fate(&cluster, true, Fate::Refuse);
    let interfere = async {
        sleep(Duration::from_millis(100)).await;
        other.batch_execute("INSERT INTO sale (token) VALUES (3); DELETE FROM sale WHERE token = 1").await.unwrap();
    };
    let insert = run(&client, "INSERT INTO sale (token) VALUES (1), (2) RETURNING id, token");
    assert_eq!(tokio::join!(insert, interfere).0, "2 1 3 2");
    assert_eq!(run(&client, "SELECT lastval()").await, "3");
    assert_eq!(run(&client, "INSERT INTO log VALUES (1)").await, "1 rows");
    let id = run(&client, "INSERT INTO random (n) VALUES (1) RETURNING id").await;
    assert_eq!(forwarded(&client).await, before + 3);

    // A row outside the write scope could not be found, so the proxy must not commit it.
    other.batch_execute("SELECT setval('sale_id_seq', 100000)").await.unwrap();
    assert_eq!(run(&client, "INSERT INTO sale (buyer) VALUES (2)").await, "1 rows");

    set_fate(&cluster, false, Fate::Delay(Duration::from_secs(3)));
    assert_eq!(run(&client, "SELECT count(*) FROM sale").await, "4");
    assert_eq!(run(&client, "INSERT INTO sale (buyer) VALUES (3)").await, "1 rows");
    sleep(Duration::from_secs(2)).await;
    assert_eq!(run(&client, "SELECT buyer, token FROM sale ORDER BY id").await, "1 NULL NULL 2 NULL 3 2 NULL 3 NULL");
    assert_eq!(run(&client, "SELECT n, id FROM log JOIN random USING (n)").await, format!("1 {id}"));
}
