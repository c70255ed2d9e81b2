//! Colocation groups: how they are declared, and that the rows of one value come to share a range.

use std::time::Duration;

use env::Knobs;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{check, connect, execute, run, start_cluster};

const TABLES: &str = "
    CREATE TABLE tenant (id int PRIMARY KEY, total int);
    CREATE TABLE invoice (tenant bigint REFERENCES tenant, id int, due int, body text, PRIMARY KEY (tenant, id));
    CREATE TABLE note (tenant int, id int, body text, PRIMARY KEY (tenant, id)) WITH (colocate_with = 'tenant')";

const ROWS: &str = "
    INSERT INTO tenant SELECT id, 0 FROM generate_series(1, 8) id;
    INSERT INTO invoice SELECT tenant.id, n, 0, repeat('i', 1000) FROM tenant, generate_series(1, 12) n;
    INSERT INTO note SELECT tenant.id, n, repeat('n', 1000) FROM tenant, generate_series(1, 6) n";

const MEMBERS: &str = "SELECT index_name FROM cairn.colocation_groups ORDER BY 1";
const MOVES: &str = "SELECT count(*) FROM cairn.placement_log WHERE starts_with(action, 'moved keys')";
const SPANS: &str = "SELECT start_key FROM cairn.range_spans ORDER BY 1";

async fn count(client: &Client, query: &str) -> u64 {
    run(client, query).await.parse().unwrap()
}

/// Runs one transaction for each tenant, and returns how many of them commit in one range.
async fn one_range_commits(client: &Client) -> u64 {
    let commits = "SELECT coalesce(sum(one_range_commits), 0) FROM cairn.statements WHERE starts_with(query, 'WITH')";
    let before = count(client, commits).await;
    for tenant in 1..=8 {
        let statement = format!(
            "WITH invoices AS (UPDATE invoice SET due = due + 1, body = '' WHERE tenant = {tenant} AND id IN (1, 12)),
                  notes AS (UPDATE note SET body = '' WHERE tenant = {tenant} AND id IN (1, 6))
             UPDATE tenant SET total = total + 1 WHERE id = {tenant}"
        );
        execute(client, &[&statement]).await;
    }
    count(client, commits).await - before
}

async fn until_colocated(client: &Client) {
    for _ in 0..60 {
        sleep(Duration::from_secs(3)).await;
        if one_range_commits(client).await == 8 {
            return;
        }
    }
    panic!(
        "the tenants are not colocated: {}",
        run(client, "SELECT range_id, start_name FROM cairn.range_spans").await
    );
}

#[tokio::test(start_paused = true)]
async fn groups_follow_keys_and_declarations() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let indexes = "
        CREATE INDEX by_due ON invoice (tenant, due); CREATE INDEX by_id ON invoice (id);
        CREATE INDEX backwards ON invoice (tenant DESC); CREATE INDEX sharded ON invoice (tenant) WITH (hash_shards = 2)";
    execute(&client, &[TABLES, indexes]).await;
    let options = "SELECT reloptions FROM pg_class WHERE relname = 'note'";
    let cases = [
        (MEMBERS, "by_due invoice_pkey note_pkey tenant_pkey"),
        ("CREATE TABLE t (id text PRIMARY KEY) WITH (colocate_with = 'tenant')", "22023"),
        ("CREATE TABLE t (id int PRIMARY KEY WITH (hash_shards = 2)) WITH (colocate_with = 'tenant')", "22023"),
        ("CREATE TABLE t (id int PRIMARY KEY) WITH (colocate_with = 'tenant', replicas = 1)", "22023"),
        ("CREATE TABLE t (id int PRIMARY KEY) WITH (colocate_with = 'missing')", "42P01"),
        (
            "SET LOCAL check_function_bodies = off; CREATE TABLE dumped (id int) WITH (colocate_with = 'missing')",
            "0 rows",
        ),
        ("CREATE TEMP TABLE t (id int PRIMARY KEY) WITH (colocate_with = 'tenant')", "0A000"),
        ("ALTER TABLE tenant SET (colocate_with = 'note')", "22023"),
        ("ALTER TABLE tenant RENAME TO \"Customer\"", "0 rows"),
        (options, r#"{"colocate_with=public.\"Customer\""}"#),
        // A dump adds the key later, and orders the tables by pg_depend.
        ("CREATE TABLE late (id smallint) WITH (colocate_with = 'public.note')", "0 rows"),
        ("SELECT count(*) FROM pg_depend WHERE objid = 'late'::regclass AND refobjid = 'note'::regclass", "1"),
        ("ALTER TABLE late ADD PRIMARY KEY (id); TRUNCATE note", "0 rows"),
        (MEMBERS, "by_due invoice_pkey late_pkey note_pkey tenant_pkey"),
        ("ALTER TABLE late RESET (colocate_with); DROP TABLE \"Customer\" CASCADE", "0 rows"),
        (options, "NULL"),
        (MEMBERS, "by_due invoice_pkey"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn splits_by_size_keep_each_tenant_in_one_range() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    execute(&client, &[TABLES, ROWS, "ALTER SYSTEM SET cairn.range_bytes_max = '64kB'"]).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(one_range_commits(&client).await, 8);
    check(&client, &[("SELECT count(*) FROM cairn.ranges WHERE range_id > 1", "4"), (MOVES, "0")]).await;
}

#[tokio::test(start_paused = true)]
async fn existing_ranges_and_a_new_index_are_regrouped() {
    let cluster = start_cluster(4, Knobs { gc_ttl: Duration::from_secs(5), ..Knobs::default() }).await;
    cluster.until_replicated().await;
    let client = connect(cluster.node(0)).await;
    let small = "ALTER SYSTEM SET cairn.range_bytes_max = '64kB'";
    execute(&client, &["ALTER SYSTEM SET cairn.colocation = off", TABLES, ROWS, small]).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(one_range_commits(&client).await, 0);

    execute(&client, &["ALTER SYSTEM RESET cairn.colocation"]).await;
    until_colocated(&client).await;
    execute(&client, &["CREATE INDEX by_due ON invoice (tenant, due)"]).await;
    until_colocated(&client).await;
    sleep(Duration::from_secs(30)).await;
    let settled = run(&client, SPANS).await;
    sleep(Duration::from_secs(15)).await;
    let totals = "SELECT sum(total) * 2 = (SELECT sum(due) FROM invoice WHERE tenant > 0 AND due >= 0) FROM tenant";
    check(&client, &[(SPANS, &settled), (totals, "t"), ("SELECT count(*) FROM note", "48")]).await;

    let spans = "SELECT count(*) FROM cairn.range_spans";
    let before = count(&client, spans).await;
    execute(&client, &["DROP TABLE note"]).await;
    for _ in 0..60 {
        sleep(Duration::from_secs(2)).await;
        if count(&client, spans).await < before {
            return;
        }
    }
    panic!("the spans of the dropped table remain");
}

#[tokio::test(start_paused = true)]
async fn manual_splits_stay_and_idle_ranges_merge() {
    let cluster = start_cluster(1, Knobs { merge_after: Duration::from_secs(10), ..Knobs::default() }).await;
    let client = connect(cluster.node(0)).await;
    let split = "ALTER TABLE tenant SPLIT AT VALUES (3), (7)";
    execute(&client, &[TABLES, ROWS, "ALTER SYSTEM SET cairn.range_bytes_max = '64kB'", split]).await;
    until_colocated(&client).await;
    execute(&client, &["ALTER SYSTEM RESET cairn.range_bytes_max"]).await;
    sleep(Duration::from_secs(90)).await;
    let ranges =
        "SELECT count(*), count(*) FILTER (WHERE start_name ~ 'tenant.*[37]') FROM cairn.ranges WHERE range_id > 1";
    check(&client, &[(ranges, "3 2")]).await;
    assert_eq!(one_range_commits(&client).await, 8);
}
