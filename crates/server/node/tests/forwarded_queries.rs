//! Queries from a gateway that leads nothing: their requests, and that running them at the leader changes no result.

use std::time::Duration;

use node::Cluster;
use rpc::Fate;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::forwarding::{GATEWAY, forwarded, set_fate};
use crate::sql_client::{connect, requests, run};

const SCHEMA: &str = "
    CREATE TYPE mood AS ENUM ('calm', 'loud');
    CREATE TABLE product (tenant int, id int, title text, mood mood, PRIMARY KEY (tenant, id));
    CREATE TABLE sale (tenant int, id int, customer int, product int, at timestamptz, note text, PRIMARY KEY (tenant, id));
    CREATE INDEX ON sale (tenant, customer);
    INSERT INTO product SELECT t, p, 'p' || p, 'loud' FROM generate_series(1, 20) t, generate_series(1, 50) p;
    INSERT INTO sale SELECT t, s, s / 2, 1 + s % 50, to_timestamp(s) FROM generate_series(1, 20) t, generate_series(0, 99) s;
    ANALYZE product, sale";
const FROM: &str =
    "FROM sale s JOIN product p ON (p.tenant, p.id) = (s.tenant, s.product) WHERE s.tenant = 1 AND customer = 1";

async fn start() -> (Cluster, Client) {
    let (cluster, client) = crate::forwarding::start().await;
    client.batch_execute(SCHEMA).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    (cluster, client)
}

fn page(columns: &str) -> String {
    format!("SELECT {columns} {FROM} ORDER BY s.id")
}

/// Runs a query until its plan is kept. Returns its result, and whether the last run was forwarded.
async fn repeat(client: &Client, text: &str) -> (String, bool) {
    let results = [run(client, text).await, run(client, text).await];
    let before = forwarded(client).await;
    let result = run(client, text).await;
    assert!(results.iter().all(|earlier| *earlier == result), "{text}: {results:?}, {result}");
    (result, forwarded(client).await > before)
}

#[tokio::test(start_paused = true)]
async fn a_join_is_one_request() {
    let (cluster, client) = start().await;
    let prepared = client.prepare(&page("title").replace("customer = 1", "customer = $1")).await.unwrap();
    client.query(&prepared, &[&1]).await.unwrap();
    let (rows, sent) = requests(&cluster, GATEWAY, client.query(&prepared, &[&2])).await;
    let titles: Vec<String> = rows.unwrap().iter().map(|row| row.get(0)).collect();
    assert_eq!((titles.join(" "), sent), ("p5 p6".to_owned(), vec!["forward"]));

    client.batch_execute("SET cairn.disabled_fast_paths = 'forwarded statement'").await.unwrap();
    assert!(requests(&cluster, GATEWAY, client.query(&prepared, &[&2])).await.1.len() >= 4);
}

#[tokio::test(start_paused = true)]
async fn both_paths_give_the_same_results() {
    // What prepares the session, the select list, its result, and whether the query runs at the leader.
    let cases = [
        ("", "title, mood, note, ARRAY[s.id, NULL]", "p3 loud NULL {2,NULL} p4 loud NULL {3,NULL}", true),
        ("", "title, 1 / (s.id - 3)", "22012", false),
        ("", "(title, s.id)", "(p3,2) (p4,3)", false),
        ("", "title, s.ctid IS NULL", "p3 f p4 f", false),
        ("", "title, pg_backend_pid() = 0", "p3 f p4 f", false),
        ("", "title, now() = statement_timestamp()", "p3 t p4 t", true),
        ("SET TimeZone = 'Asia/Tokyo'", "at, title", "1970-01-01 09:00:02+09 p3 1970-01-01 09:00:03+09 p4", true),
        ("SET default_transaction_isolation = serializable", "upper(title)", "P3 P4", true),
        ("BEGIN; UPDATE product SET title = 'own' WHERE tenant = 1 AND id = 3", "title", "own p4", false),
        ("ROLLBACK", "title", "p3 p4", true),
        ("CREATE ROLE app; GRANT SELECT ON sale TO app; SET ROLE app", "title", "42501", false),
        (
            "RESET ROLE; GRANT SELECT ON product TO app; ALTER TABLE sale ENABLE ROW LEVEL SECURITY;
             CREATE POLICY own ON sale USING (id % 2 = current_setting('app.odd')::int); SET ROLE app; SET app.odd = 1",
            "title, current_user",
            "p4 app",
            true,
        ),
        ("SET app.odd = 0", "title, current_user", "p3 app", true),
        ("RESET ROLE; CREATE TEMP TABLE own ()", "title", "p3 p4", false),
    ];
    for mode in ["on", "off"] {
        let (_cluster, client) = start().await;
        client.batch_execute(&format!("SET cairn.fast_paths = {mode}")).await.unwrap();
        for (before, columns, result, is_forwarded) in cases {
            client.batch_execute(before).await.unwrap();
            sleep(Duration::from_millis(600)).await;
            let expected = (result.to_owned(), is_forwarded && mode == "on");
            assert_eq!(repeat(&client, &page(columns)).await, expected, "{mode}: {before}; {columns}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_result_stays_at_the_gateway() {
    let (cluster, client) = start().await;
    let large = page("repeat(title, 100000)");
    let (result, is_forwarded) = repeat(&client, &large).await;
    assert_eq!((result.len(), is_forwarded), (400_001, false));
    assert!(!requests(&cluster, GATEWAY, run(&client, &large)).await.1.contains(&"forward"));
}

#[tokio::test(start_paused = true)]
async fn a_query_sees_what_other_sessions_have_done() {
    let (cluster, client) = start().await;
    let (other, titles) = (connect(cluster.node(1)).await, page("title"));
    assert_eq!(repeat(&client, &titles).await, ("p3 p4".to_owned(), true));
    other.batch_execute("UPDATE product SET title = 'new' WHERE tenant = 1 AND id = 4").await.unwrap();
    assert_eq!(repeat(&client, &titles).await, ("p3 new".to_owned(), true));

    other.batch_execute("BEGIN; LOCK product").await.unwrap();
    client.batch_execute("SET lock_timeout = 100").await.unwrap();
    assert_eq!(run(&client, &titles).await, "55P03");
    other.batch_execute("ALTER TABLE product RENAME title TO name; COMMIT").await.unwrap();
    assert_eq!(run(&client, &titles).await, "42703");
}

#[tokio::test(start_paused = true)]
async fn a_query_without_a_response_runs_again_or_is_cancelled() {
    for (timeout, result) in [(0, "p3 p4"), (100, "57014")] {
        let (cluster, client) = start().await;
        client.batch_execute(&format!("SET statement_timeout = {timeout}")).await.unwrap();
        assert!(repeat(&client, &page("title")).await.1);
        set_fate(&cluster, true, Fate::Drop);
        assert_eq!(run(&client, &page("title")).await, result);
    }
}
