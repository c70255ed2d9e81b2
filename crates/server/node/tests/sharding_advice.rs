//! The statements that the console and `cairn.ranges` give for an ascending key.

use std::time::Duration;

use futures::future::join_all;
use monitor::sharding_statements;
use tokio::time::sleep;
use types::Oid;

use crate::sql_client::{connect, execute, run, start_cluster};

const SCHEMA: &str = r#"
    CREATE SCHEMA "my app"; SET search_path = "my app";
    CREATE TABLE "a ""log""; --" ("select" int CONSTRAINT "the key" PRIMARY KEY, at int, code int, late int,
        CONSTRAINT code UNIQUE NULLS NOT DISTINCT (code) INCLUDE (at) WITH (fillfactor = 90),
        CONSTRAINT late UNIQUE (late) DEFERRABLE);
    CREATE INDEX "INDEX x ON " ON "a ""log""; --" (at DESC, (code + 1)) WHERE code::text <> 'INDEX';
    CREATE TABLE note (entry int REFERENCES "a ""log""; --");
    CREATE TABLE part (id int PRIMARY KEY, at int) PARTITION BY RANGE (id); CREATE INDEX ON part (at);
    CREATE TABLE part_1 PARTITION OF part DEFAULT;
    INSERT INTO "a ""log""; --" SELECT i, i, i, i FROM generate_series(1, 10) i;
    INSERT INTO note VALUES (1); INSERT INTO part VALUES (1, 1)"#;

/// Each index, with the number of its statements.
const CASES: [(&str, usize); 6] =
    [("the key", 1), ("code", 1), ("INDEX x ON ", 2), ("late", 0), ("part_1_pkey", 1), ("part_1_at_idx", 2)];

/// What the indexes of the schema are on, and their constraints.
const DEFINITIONS: &str = r#"
    SELECT indrelid::regclass::text, indkey::text, indisunique, indisvalid, indnullsnotdistinct, indoption::text,
           pg_get_expr(indpred, indrelid), (SELECT count(*) FROM pg_constraint WHERE conindid = indexrelid)
    FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE relnamespace = '"my app"'::regnamespace ORDER BY 1, 2"#;

#[tokio::test(start_paused = true)]
async fn the_statements_run_and_change_only_the_shards() {
    let cluster = start_cluster(1, env::Knobs::default()).await;
    let (owner, client) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    execute(&owner, &[SCHEMA]).await;
    let before = run(&client, DEFINITIONS).await;
    assert!(before.contains("part_1"), "{before}");
    for (name, count) in CASES {
        let oid = run(&client, &format!("SELECT oid FROM pg_class WHERE relname = '{name}'")).await;
        let catalog = cluster.node(0).sql().catalogs().newest().unwrap();
        let (table, index) = catalog.index(Oid(oid.parse().unwrap())).unwrap();
        let statements = sharding_statements(&catalog, table, index, 3);
        assert_eq!(statements.len(), count, "{statements:?}");
        execute(&client, &statements.iter().map(String::as_str).collect::<Vec<_>>()).await;
    }
    assert_eq!(run(&client, DEFINITIONS).await, before);
    let unsharded = r#"SELECT relname FROM pg_class WHERE relnamespace = '"my app"'::regnamespace AND relkind IN ('i', 'I')
                       AND ('hash_shards=6' = ANY (reloptions)) IS NOT TRUE"#;
    assert_eq!(run(&client, unsharded).await, "late");
}

#[tokio::test(start_paused = true)]
async fn the_views_show_the_load_of_an_ascending_key_and_its_remedy() {
    let knobs = env::Knobs { range_load_seconds: 3, ..env::Knobs::default() };
    knobs.range_load_max.set(10);
    let (cluster, mut clients) = (start_cluster(5, knobs).await, Vec::new());
    cluster.until_replicated().await;
    for index in 0..5 {
        clients.push(connect(cluster.node(index)).await);
    }
    execute(&clients[0], &["CREATE TABLE event (id int PRIMARY KEY)"]).await;
    let advice = "SELECT unnest(sharding) FROM cairn.ranges WHERE load > 0";
    for round in 0_u32.. {
        let insert =
            |(client, id): (_, u32)| async move { run(client, &format!("INSERT INTO event VALUES ({id})")).await };
        assert_eq!(join_all(clients.iter().zip(5 * round..).map(insert)).await, ["1 rows"; 5]);
        sleep(Duration::from_millis(100)).await;
        if round % 10 == 0 && run(&clients[1], advice).await != "0 rows" {
            break;
        }
        assert!(round < 200, "no range is reported: {}", run(&clients[1], "TABLE cairn.ranges").await);
    }
    let replacement = "DROP CONSTRAINT event_pkey, ADD CONSTRAINT event_pkey PRIMARY KEY (id) WITH (hash_shards = 10)";
    assert_eq!(run(&clients[1], advice).await, format!("ALTER TABLE CONCURRENTLY public.event {replacement}"));
    let shares = "SELECT round(sum(load_share)), max(load_share) > 0.2, count(load) FROM cairn.nodes";
    assert_eq!(run(&clients[1], shares).await, "1 t 5");
}
