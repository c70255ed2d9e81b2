//! How many rows a report decodes and patches after writes, and that it returns the rows of the general path.

use env::{CacheSwitches, Caching, Knobs};
use node::Cluster;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio_postgres::Client;

use crate::piped_client::{connect, run, single_node};

const REPORT: &str = "SELECT region, count(*), sum(amount) FROM sale GROUP BY region ORDER BY region";

/// The ids are even, from 2 on.
async fn sales(rows: u32, block_rows: usize, caches: CacheSwitches) -> (Cluster, Vec<Client>) {
    sales_with(rows, Knobs { scan_page_rows: block_rows, caches, ..Knobs::default() }).await
}

async fn sales_with(rows: u32, knobs: Knobs) -> (Cluster, Vec<Client>) {
    let cluster = single_node(knobs).await;
    let clients = connect(&cluster, 2).await;
    run(&clients[0], "CREATE TABLE sale (id int PRIMARY KEY, region text, amount numeric, units int, note text)").await;
    let values = "2 * i, i % 3, i % 100, i, md5(i::text) || '.'";
    run(&clients[0], &format!("INSERT INTO sale SELECT {values} FROM generate_series(1, {rows}) i")).await;
    (cluster, clients)
}

/// Runs a query as a fragment and on the general path. Returns the rows that it has decoded and patched.
async fn check(cluster: &Cluster, client: &Client, query: &str) -> [u64; 2] {
    let metrics = cluster.node(0).env().metrics();
    let counts = || ["column_rows_decoded", "column_rows_patched"].map(|name| metrics.counted(name));
    let uses = "SELECT uses FROM cairn.fast_paths WHERE name = 'fragment'";
    let fragments = run(client, &format!("SET cairn.fast_paths = eager; {uses}")).await;
    let (before, rows, after) = (counts(), run(client, query).await, counts());
    assert_ne!(run(client, &format!("SET cairn.fast_paths = off; {uses}")).await, fragments, "{query}");
    assert_eq!(rows, run(client, query).await, "{query}");
    run(client, "RESET cairn.fast_paths").await;
    [after[0] - before[0], after[1] - before[1]]
}

#[tokio::test(start_paused = true)]
async fn a_report_reads_only_the_rows_that_have_changed() {
    let (cluster, clients) = sales(1000, 250, CacheSwitches::default()).await;
    let (client, old) = (&clients[0], &clients[1]);
    let mut counts = vec![check(&cluster, client, REPORT).await];
    let mut expected = vec![[1000, 0]];
    run(old, "BEGIN READ ONLY; SELECT units FROM sale WHERE id = 2").await;
    // These are more versions than the range's recent writes keep.
    for _ in 0..12 {
        run(client, "UPDATE sale SET amount = amount + 1 WHERE id % 20 = 0").await;
    }
    for (session, write, query, rows) in [
        (client, "", REPORT, [0, 100]),
        (old, "", REPORT, [0, 100]),
        (client, "", REPORT, [0, 0]),
        // Only the first block was decoded without its other short columns.
        (client, "", "SELECT sum(units), sum(id) FROM sale", [250, 0]),
        (client, "", "SELECT sum(amount) FROM sale WHERE id BETWEEN 333 AND 1777", [0, 0]),
        (client, "", "SELECT sum(length(note)) FROM sale", [1000, 0]),
        (client, "INSERT INTO sale VALUES (7, 'new'); DELETE FROM sale WHERE id = 1500", REPORT, [0, 2]),
        (client, "", "SELECT sum(length(note)) FROM sale", [0, 0]),
        (client, "BEGIN; UPDATE sale SET amount = -5 WHERE id IN (2, 2000)", REPORT, [0, 0]),
        (client, "ROLLBACK", REPORT, [0, 0]),
        (client, "UPDATE sale SET amount = 0 WHERE id > 1700", REPORT, [250, 0]),
    ] {
        run(session, write).await;
        counts.push(check(&cluster, session, query).await);
        expected.push(rows);
    }
    assert_eq!(counts, expected);
}

#[tokio::test(start_paused = true)]
async fn each_switch_turns_off_its_part() {
    for (off, expected) in [
        (Caching::ColumnCache, [[100, 0], [100, 0]]),
        (Caching::NeighbourColumns, [[100, 0], [0, 1]]),
        (Caching::ColumnPatches, [[50, 0], [50, 0]]),
    ] {
        let (cluster, clients) = sales(100, 50, CacheSwitches::default().without(off)).await;
        check(&cluster, &clients[0], REPORT).await;
        let other_column = check(&cluster, &clients[0], "SELECT sum(units) FROM sale").await;
        run(&clients[0], "UPDATE sale SET amount = 0 WHERE id = 2").await;
        assert_eq!([other_column, check(&cluster, &clients[0], REPORT).await], expected, "{off:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn columns_beyond_the_memory_and_after_a_restart_come_from_their_files() {
    let knobs = Knobs { scan_page_rows: 1000, column_cache_bytes: 16 << 10, ..Knobs::default() };
    let (mut cluster, clients) = sales_with(8000, knobs).await;
    // The intents of so large a commit are resolved afterwards.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert_eq!(check(&cluster, &clients[0], REPORT).await, [8000, 0]);
    assert_eq!(check(&cluster, &clients[0], REPORT).await, [0, 0]);
    assert!(cluster.node(0).env().metrics().counted("column_blocks_read") >= 4);
    run(&clients[0], "UPDATE sale SET amount = -1 WHERE id IN (2, 9000); DELETE FROM sale WHERE id = 16000").await;
    drop(clients);
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let client = connect(&cluster, 1).await.remove(0);
    assert_eq!(check(&cluster, &client, REPORT).await, [0, 3]);
    run(&client, "ALTER TABLE sale SPLIT AT VALUES (8002)").await;
    assert_eq!(check(&cluster, &client, REPORT).await[0], 0, "blocks outlive a split");
}

#[tokio::test(start_paused = true)]
async fn without_disk_space_only_memory_is_used() {
    let knobs = Knobs { scan_page_rows: 250, column_file_bytes: Some(0), ..Knobs::default() };
    let (mut cluster, clients) = sales_with(1000, knobs).await;
    assert_eq!(check(&cluster, &clients[0], REPORT).await, [1000, 0]);
    assert_eq!(check(&cluster, &clients[0], REPORT).await, [0, 0]);
    drop(clients);
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    assert_eq!(check(&cluster, &connect(&cluster, 1).await[0], REPORT).await, [1000, 0]);
}

#[tokio::test(start_paused = true)]
async fn patched_blocks_have_the_rows_of_each_reader() {
    for (column_cache_bytes, column_file_bytes) in [(64 << 20, Some(0)), (64 << 20, None), (12 << 10, None)] {
        compare_after_random_writes(Knobs {
            scan_page_rows: 24,
            column_cache_bytes,
            column_file_bytes,
            ..Knobs::default()
        })
        .await;
    }
}

async fn compare_after_random_writes(knobs: Knobs) {
    let (cluster, clients) = sales_with(100, knobs).await;
    let (mut random, mut patched) = (SmallRng::seed_from_u64(1), 0);
    let values = ["'1', 5, 5, 'a'", "NULL, NULL, NULL, NULL", "'far', 0.25, -70000, ''", "'2', 1e30, 300, 'b'"];
    for _ in 0..100 {
        let (id, value) = (random.random_range(0..210), values[random.random_range(0..values.len())]);
        let some = format!("id BETWEEN {id} AND {id} + {}", [1, 4, 30][random.random_range(0..3_usize)]);
        let (session, write) = match random.random_range(0..12) {
            0..3 => (0, format!("INSERT INTO sale VALUES ({id}, {value}) ON CONFLICT DO NOTHING")),
            3..6 => (0, format!("UPDATE sale SET (region, amount, units, note) = ({value}) WHERE {some}")),
            6 => (0, format!("DELETE FROM sale WHERE id BETWEEN {id} AND {id} + 4")),
            7 => (0, "BEGIN".to_owned()),
            8 => (0, "COMMIT".to_owned()),
            9 => (0, "ROLLBACK".to_owned()),
            10 => (1, "COMMIT; BEGIN READ ONLY".to_owned()),
            _ => (0, format!("COMMIT; ALTER TABLE sale SPLIT AT VALUES ({})", id / 100 * 100)),
        };
        if random.random_ratio(1, 3) {
            // The commit then leaves intents, which the next scans find.
            run(&clients[session], "SET cairn.fast_paths = off").await;
        }
        for statement in write.split(';') {
            run(&clients[session], statement).await;
        }
        let query = match random.random_range(0..4) {
            0 => REPORT.to_owned(),
            1 => "SELECT * FROM sale ORDER BY id".to_owned(),
            2 => format!("SELECT id, note FROM sale WHERE id > {id} ORDER BY id"),
            _ => format!("SELECT id, units FROM sale WHERE id < {id} ORDER BY id DESC"),
        };
        patched += check(&cluster, &clients[usize::from(random.random_ratio(1, 3))], &query).await[1];
    }
    assert!(patched > 20, "{patched}");
}

#[tokio::test(start_paused = true)]
async fn the_columns_of_a_base_do_not_outlive_their_leadership() {
    let (cluster, clients) = sales(1000, 250, CacheSwitches::default()).await;
    run(&clients[0], "CREATE DATABASE twig TEMPLATE cairn").await;
    let branch = crate::sql_client::connect_to(cluster.node(0), "twig").await;
    assert_eq!(check(&cluster, &branch, REPORT).await, [1000, 0]);
    assert_eq!(check(&cluster, &branch, REPORT).await, [0, 0]);
    cluster.node(0).txn().split_at(keyspace::table_span(keyspace::TableId(999_999)).start).await.unwrap();
    assert_eq!(check(&cluster, &branch, REPORT).await, [1000, 0]);
}
