//! Tenant tables: which tables become members, where their keys are stored, and what a transaction then costs.

use std::time::Duration;

use env::Knobs;
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use crate::sql_client::{check, connect, connect_as, execute, requests, run, start_cluster};

/// A shop as Rails or Django would write it.
const TABLES: &str = "
    CREATE TABLE tenant (id bigserial PRIMARY KEY, name text NOT NULL);
    CREATE TABLE customer (id bigserial PRIMARY KEY, tenant_id bigint NOT NULL REFERENCES tenant, email text UNIQUE, balance int);
    CREATE TABLE purchase (id bigserial PRIMARY KEY, tenant_id bigint NOT NULL REFERENCES tenant,
        customer_id bigint NOT NULL REFERENCES customer, note text);
    CREATE TABLE line (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), purchase_id bigint NOT NULL REFERENCES purchase);
    CREATE TABLE country (code text PRIMARY KEY);
    CREATE INDEX ON customer (tenant_id);
    CREATE INDEX ON purchase (customer_id);
    CREATE INDEX ON line (purchase_id)";

/// The ids do not name the buckets of their tenants: customer `8 * n + t` belongs to tenant `t`.
const ROWS: &str = "
    INSERT INTO tenant (name) SELECT 't' || n FROM generate_series(1, 8) n;
    INSERT INTO customer (tenant_id, email, balance) SELECT 1 + n % 8, 'c' || n, 0 FROM generate_series(0, 79) n;
    INSERT INTO purchase (tenant_id, customer_id, note) SELECT tenant_id, id, repeat('p', 2000) FROM customer ORDER BY id";

const DECLARE: &str = "CALL cairn.set_tenant_table('tenant')";
const HOMES: &str = "SELECT DISTINCT table_name || '.' || home_column FROM cairn.tenant_members ORDER BY 1";

fn order(tenant: u32) -> String {
    let customer = 16 + tenant;
    format!(
        "BEGIN;
         SELECT name FROM tenant WHERE id = {tenant};
         UPDATE customer SET balance = balance - 1 WHERE id = {customer};
         WITH new AS (INSERT INTO purchase (tenant_id, customer_id) VALUES ({tenant}, {customer}) RETURNING id)
         INSERT INTO line (purchase_id) SELECT id FROM new;
         COMMIT"
    )
}

/// Runs one order for each tenant, and returns how many of them commit in one range.
async fn one_range_commits(client: &Client) -> u64 {
    let commits = "SELECT coalesce(sum(one_range_commits), 0) FROM cairn.statements WHERE query = 'COMMIT'";
    let before: u64 = run(client, commits).await.parse().unwrap();
    for tenant in 1..=8 {
        execute(client, &[&order(tenant)]).await;
    }
    run(client, commits).await.parse::<u64>().unwrap() - before
}

#[tokio::test(start_paused = true)]
async fn the_declaration_finds_members_and_leaves_the_schema_as_written() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let others = "
        CREATE TABLE event (id int PRIMARY KEY, owner int NOT NULL);
        CREATE TABLE optional (id int PRIMARY KEY, tenant_id bigint REFERENCES tenant);
        CREATE TABLE keyed (tenant_id bigint REFERENCES tenant, id int, PRIMARY KEY (tenant_id, id))";
    execute(&client, &[TABLES, ROWS, others]).await;
    let schema = "
        SELECT md5(string_agg(line, ';' ORDER BY line)) FROM (
            SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'
            UNION ALL SELECT conname || pg_get_constraintdef(oid) FROM pg_constraint
            UNION ALL SELECT concat(oid, relname, relnatts, reloptions) FROM pg_class WHERE oid > 16383
            UNION ALL SELECT concat(indexrelid, indkey, indisprimary) FROM pg_index
            UNION ALL SELECT concat(classid, objid, refobjid, refobjsubid) FROM pg_depend) lines (line)";
    let written = run(&client, schema).await;
    let buckets = "SELECT index_name, bucket_column, has_directory FROM cairn.tenant_members
        WHERE table_name IN ('customer', 'purchase') ORDER BY 1";
    let cases = [
        ("CALL cairn.set_tenant_table('missing')", "42P01"),
        ("CALL cairn.set_tenant_table('keyed')", "0A000"),
        ("CALL cairn.set_tenant_table(NULL)", "22004"),
        ("CALL cairn.set_tenant_table('tenant', tenant_column => 'missing')", "42703"),
        ("CALL cairn.set_tenant_table('tenant', buckets => 1)", "22023"),
        ("ALTER TABLE tenant SET TENANTS (bucket = 3)", "22023"),
        ("ALTER TABLE tenant SET TENANTS, ADD x int", "0A000"),
        ("CALL cairn.reset_tenant_table()", "0 rows"),
        (DECLARE, "0 rows"),
        (HOMES, "customer.tenant_id keyed.tenant_id line.purchase_id purchase.tenant_id tenant.id"),
        (
            buckets,
            "customer_email_key NULL f customer_pkey id f customer_tenant_id_idx tenant_id f \
             purchase_customer_id_idx tenant_id t purchase_pkey id f",
        ),
        ("SELECT count(DISTINCT group_id), count(*) FROM cairn.colocation_groups", "1 11"),
        (schema, &written),
        ("CALL cairn.set_tenant_table('tenant', 'owner', 7)", "0 rows"),
        (HOMES, "customer.tenant_id event.owner keyed.tenant_id line.purchase_id purchase.tenant_id tenant.id"),
        ("SELECT count(*), count(DISTINCT customer_id) FROM purchase WHERE customer_id IN (1, 12, 80)", "3 3"),
        ("ALTER TABLE customer SPLIT AT VALUES (1)", "0A000"),
        ("CREATE TABLE heir () INHERITS (customer)", "0A000"),
        ("CHECK TABLE tenant, customer, purchase", "0 rows"),
        ("CALL cairn.reset_tenant_table()", "0 rows"),
        (HOMES, "0 rows"),
        (schema, &written),
        ("CHECK TABLE tenant, customer, purchase", "0 rows"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_owner_of_the_database_declares_tenants() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let root = connect(cluster.node(0)).await;
    let roles = "CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN; ALTER DATABASE cairn OWNER TO ann; ALTER TABLE tenant OWNER TO bob";
    execute(&root, &[TABLES, ROWS, roles]).await;
    check(&connect_as(cluster.node(0), "bob", "cairn").await, &[(DECLARE, "42501")]).await;
    let ann = connect_as(cluster.node(0), "ann", "cairn").await;
    check(&ann, &[(DECLARE, "0 rows"), (&format!("BEGIN; {DECLARE}"), "25001")]).await;
}

#[tokio::test(start_paused = true)]
async fn later_tables_join_while_they_are_empty_and_leave_when_they_must() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    execute(&client, &[TABLES, ROWS, DECLARE]).await;
    let home =
        |table: &str| format!("SELECT DISTINCT home_column FROM cairn.tenant_members WHERE table_name = '{table}'");
    let cases = [
        ("CREATE TABLE rails (id bigserial PRIMARY KEY, tenant_id bigint NOT NULL REFERENCES tenant)", "0 rows"),
        (&home("rails"), "tenant_id"),
        ("CREATE TABLE django (id bigserial PRIMARY KEY, c bigint NOT NULL)", "0 rows"),
        ("ALTER TABLE django ADD FOREIGN KEY (c) REFERENCES customer DEFERRABLE INITIALLY DEFERRED", "0 rows"),
        (&home("django"), "c"),
        ("CREATE TABLE filled (id int PRIMARY KEY, t bigint NOT NULL); INSERT INTO filled VALUES (1, 1)", "1 rows"),
        ("ALTER TABLE filled ADD FOREIGN KEY (t) REFERENCES tenant", "0 rows"),
        (&home("filled"), "0 rows"),
        (DECLARE, "0 rows"),
        (&home("filled"), "t"),
        ("ALTER TABLE filled ALTER t DROP NOT NULL", "0 rows"),
        (&home("filled"), "0 rows"),
        ("UPDATE filled SET t = NULL RETURNING id", "1"),
        ("CREATE TABLE whole (id int PRIMARY KEY, t bigint NOT NULL) PARTITION BY HASH (id)", "0 rows"),
        (
            "CREATE TABLE part (id int PRIMARY KEY, t bigint NOT NULL REFERENCES tenant); INSERT INTO part VALUES (5, 2)",
            "1 rows",
        ),
        (&home("part"), "t"),
        ("ALTER TABLE whole ATTACH PARTITION part FOR VALUES WITH (MODULUS 1, REMAINDER 0)", "0 rows"),
        (&home("part"), "0 rows"),
        ("UPDATE whole SET t = t + 1 WHERE id = 5 RETURNING t", "3"),
        ("INSERT INTO whole VALUES (5, 1)", "23505"),
        ("CREATE TABLE base (t bigint); ALTER TABLE rails ADD t bigint; ALTER TABLE rails INHERIT base", "0 rows"),
        (&home("rails"), "0 rows"),
        ("CREATE TABLE copied (LIKE purchase INCLUDING ALL)", "0 rows"),
        (&home("copied"), "0 rows"),
        ("ALTER TABLE purchase DROP tenant_id", "0 rows"),
        (&home("purchase"), "0 rows"),
        ("SELECT count(*) FROM purchase WHERE customer_id = 9", "1"),
        ("CHECK TABLE part, rails, django, filled, copied, purchase, line", "0 rows"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_gin_index_and_an_exclusion_constraint_are_stored_with_their_tenant() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let page = "
        CREATE EXTENSION btree_gin; CREATE EXTENSION btree_gist;
        CREATE TABLE page (id int PRIMARY KEY, tenant_id bigint NOT NULL REFERENCES tenant, tags int[], during int4range,
            CONSTRAINT apart EXCLUDE USING gist (tenant_id WITH =, during WITH &&));
        CREATE INDEX search ON page USING gin (tenant_id, tags);
        INSERT INTO page SELECT n, 1 + n % 8, ARRAY[n / 8], int4range(n / 8, n / 8 + 1) FROM generate_series(0, 3999) n";
    execute(&client, &[TABLES, ROWS, page, DECLARE, "ANALYZE page"]).await;
    let search = "SELECT id FROM page WHERE tenant_id = 3 AND tags @> '{2}'";
    let cases = [
        ("SELECT count(bucket_column) FROM cairn.tenant_members WHERE index_name IN ('apart', 'search')", "2"),
        (search, "18"),
        ("SELECT sum(id) FROM page WHERE tags @> '{2}'", "156"),
        ("SELECT sum(id) FROM page WHERE during && '[2,3)'", "156"),
        ("SELECT id FROM page WHERE tenant_id = 3 AND during && '[2,3)'", "18"),
        ("UPDATE page SET tenant_id = 3 WHERE id = 16", "23P01"),
        ("UPDATE page SET tenant_id = 3, during = '[-9,0)', id = -1 WHERE id = 16", "1 rows"),
        ("SELECT sum(id) FROM page WHERE tenant_id = 3 AND tags @> '{2}'", "17"),
        ("CHECK TABLE page", "0 rows"),
    ];
    check(&client, &cases).await;
    let plan = run(&client, &format!("EXPLAIN {search}")).await;
    assert!(plan.contains("tenant_id = 3 AND tags @>"), "{plan}");
    execute(&client, &["CALL cairn.reset_tenant_table()", "CHECK TABLE page"]).await;
}

#[tokio::test(start_paused = true)]
async fn generated_keys_ascend_and_name_the_bucket_of_their_row() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let others = "
        CREATE TABLE known (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, t bigint NOT NULL REFERENCES tenant, number bigserial UNIQUE);
        CREATE TABLE narrow (id bigserial PRIMARY KEY, t bigint NOT NULL REFERENCES tenant, parent int REFERENCES narrow)";
    execute(&client, &[TABLES, ROWS, others, DECLARE]).await;
    let ascend =
        "SELECT bool_and(id > previous) FROM (SELECT id, lag(id) OVER (ORDER BY number) previous FROM known) pairs";
    let cases = [
        ("INSERT INTO customer (tenant_id) VALUES (5) RETURNING id > 80, id % 251", "t 5"),
        ("SELECT currval('customer_id_seq') = max(id), lastval() = max(id) FROM customer", "t t"),
        ("SELECT nextval('customer_id_seq') > max(id) FROM customer", "t"),
        ("SELECT setval('customer_id_seq', max(id) + 1, false) > 0 FROM customer", "t"),
        ("INSERT INTO customer (tenant_id) VALUES (5) RETURNING id > (SELECT max(id) FROM customer)", "t"),
        ("INSERT INTO known (t) SELECT 1 + n % 8 FROM generate_series(1, 3000) n", "3000 rows"),
        ("INSERT INTO known (id, t) VALUES (DEFAULT, 3), (DEFAULT, 2)", "2 rows"),
        ("SELECT bool_and(id % 251 = t), max(number) FROM known", "t 3002"),
        (ascend, "t"),
        ("INSERT INTO narrow (t) VALUES (7), (7) RETURNING id", "1 2"),
        ("BEGIN READ ONLY; INSERT INTO known (t) VALUES (1)", "25006"),
    ];
    check(&client, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn orders_commit_in_one_range_after_the_declaration() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    execute(&client, &[TABLES, ROWS, "ALTER SYSTEM SET cairn.range_bytes_max = '64kB'"]).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(one_range_commits(&client).await, 0);
    execute(&client, &[DECLARE]).await;
    for _ in 0..40 {
        sleep(Duration::from_secs(3)).await;
        let has_several =
            run(&client, "SELECT count(*) > 1 FROM cairn.ranges WHERE start_name ~ 'bucket'").await == "t";
        if has_several && one_range_commits(&client).await == 8 {
            return;
        }
    }
    panic!("{}", run(&client, "SELECT range_id, start_name FROM cairn.range_spans").await);
}

#[tokio::test(start_paused = true)]
async fn each_tenant_has_its_statements_and_its_size() {
    let cluster = start_cluster(2, Knobs::default()).await;
    let (near, far) = (connect(cluster.node(0)).await, connect(cluster.node(1)).await);
    let large = "INSERT INTO purchase (tenant_id, customer_id, note) SELECT 5, 5, repeat('p', 1000) FROM generate_series(1, 2000)";
    execute(&near, &[TABLES, ROWS, large, DECLARE, "ANALYZE"]).await;
    let counts =
        "SELECT string_agg(tenant || ':' || statements, ' ' ORDER BY tenant) FROM cairn.tenants WHERE statements > 0";
    for client in [&near, &far] {
        for _ in 0..3 {
            execute(client, &["UPDATE tenant SET name = 'two' WHERE id = 2", "SELECT 1"]).await;
            execute(client, &["SELECT count(*) FROM customer WHERE tenant_id = 3"]).await;
        }
        execute(client, &["BEGIN", "UPDATE customer SET balance = 1 WHERE id = 4", "SELECT 1", "COMMIT"]).await;
    }
    let cases = [
        (counts, "2:6 3:6 4:6"),
        ("SELECT tenant, bucket, size_bytes / 1000000 FROM cairn.tenants ORDER BY size_bytes DESC LIMIT 1", "5 5 2"),
        ("SELECT max(size_bytes) < 50000 FROM cairn.tenants WHERE tenant <> '5'", "t"),
        ("CALL cairn.reset_tenant_table()", "0 rows"),
        ("SELECT count(*) FROM cairn.tenants", "0"),
    ];
    check(&near, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_row_of_the_last_tenant_takes_one_request() {
    let cluster = start_cluster(4, Knobs::default()).await;
    cluster.until_replicated().await;
    let first = connect(cluster.node(0)).await;
    execute(&first, &[TABLES, ROWS, DECLARE, "ANALYZE"]).await;
    let leader: usize =
        run(&first, "SELECT leader FROM cairn.ranges ORDER BY range_id DESC LIMIT 1").await.parse().unwrap();
    let gateway = leader % 4;
    let client = connect(cluster.node(gateway)).await;
    let mut counts = Vec::new();
    for statement in [
        "SELECT balance FROM customer WHERE id = 19",
        "SELECT balance FROM customer WHERE id = 20",
        "UPDATE customer SET balance = 1 WHERE id = 19",
        "SELECT id FROM purchase WHERE tenant_id = 3 AND customer_id = 19",
        "SELECT id FROM purchase WHERE customer_id = 19",
        "INSERT INTO purchase (tenant_id, customer_id) VALUES (3, 19)",
    ] {
        // The first run loads the statistics.
        execute(&client, &["BEGIN", statement, "ROLLBACK", "BEGIN", "SELECT name FROM tenant WHERE id = 3"]).await;
        counts.push(requests(&cluster, gateway, run(&client, statement)).await.1.len());
        execute(&client, &["ROLLBACK"]).await;
    }
    assert_eq!(counts, [1, 3, 1, 1, 2, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_by_id_needs_no_timestamp_and_finds_a_row_that_moves() {
    let cluster = start_cluster(2, Knobs::default()).await;
    let (near, far) = (connect(cluster.node(0)).await, connect(cluster.node(1)).await);
    execute(&near, &[TABLES, ROWS, DECLARE, "ANALYZE"]).await;
    let lookup = "SELECT email FROM customer WHERE id = 19";
    let undated = async || run(&far, "SELECT uses FROM cairn.fast_paths WHERE name = 'undated read'").await;
    execute(&far, &[lookup, lookup]).await;
    let before: u64 = undated().await.parse().unwrap();
    check(&far, &[(lookup, "c18"), ("SELECT email FROM customer WHERE id = 999", "0 rows")]).await;
    assert_eq!(undated().await, (before + 2).to_string());
    let moves = async {
        for round in 0..100 {
            execute(&near, &[&format!("UPDATE customer SET tenant_id = {} WHERE id = 19", 1 + round % 8)]).await;
            sleep(Duration::from_micros(round * 3700 % 200_000)).await;
        }
    };
    let lookups = async {
        loop {
            assert_eq!(run(&far, lookup).await, "c18");
            sleep(Duration::from_millis(7)).await;
        }
    };
    tokio::select! { () = moves => {}, () = lookups => {} }
}

#[tokio::test(start_paused = true)]
async fn a_child_keeps_its_parent_whether_or_not_the_tenant_was_guessed() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (child, parent) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    execute(&child, &[TABLES, ROWS, DECLARE, "DELETE FROM purchase"]).await;
    execute(&parent, &["SET default_transaction_isolation = 'read committed'"]).await;
    // Customer 19 belongs to tenant 3.
    for tenant in [3, 4] {
        for change in ["DELETE FROM customer WHERE id = 19", "UPDATE customer SET id = 1000 WHERE id = 19"] {
            execute(
                &child,
                &["BEGIN", &format!("INSERT INTO purchase (tenant_id, customer_id) VALUES ({tenant}, 19)")],
            )
            .await;
            let mut waiting = Box::pin(run(&parent, change));
            assert!(timeout(Duration::from_secs(2), &mut waiting).await.is_err(), "{change} does not wait");
            execute(&child, &["COMMIT"]).await;
            assert_eq!(waiting.await, "23503", "{change}");
            execute(&child, &["DELETE FROM purchase"]).await;
        }
    }
    execute(&child, &["BEGIN ISOLATION LEVEL READ COMMITTED", "SELECT 1 FROM tenant WHERE id = 3"]).await;
    execute(&parent, &["UPDATE customer SET tenant_id = 5 WHERE id = 19"]).await;
    check(&child, &[("INSERT INTO purchase (tenant_id, customer_id) VALUES (3, 19); COMMIT", "0 rows")]).await;
    check(&child, &[("CHECK TABLE customer, purchase", "0 rows")]).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_first_children_do_not_conflict_and_equal_keys_do() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (one, two) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    execute(&one, &[TABLES, ROWS, DECLARE]).await;
    let child = "INSERT INTO purchase (tenant_id, customer_id) VALUES (6, 19)";
    for client in [&one, &two] {
        execute(client, &["BEGIN", child]).await;
    }
    for client in [&one, &two] {
        execute(client, &["COMMIT"]).await;
    }
    check(&one, &[("SELECT count(*) FROM purchase WHERE customer_id = 19", "3")]).await;

    execute(&one, &["BEGIN", "INSERT INTO customer (id, tenant_id) VALUES (5000, 1)"]).await;
    execute(&two, &["BEGIN ISOLATION LEVEL READ COMMITTED"]).await;
    let mut waiting = Box::pin(two.batch_execute("INSERT INTO customer (id, tenant_id) VALUES (5000, 2)"));
    assert!(timeout(Duration::from_secs(2), &mut waiting).await.is_err());
    execute(&one, &["COMMIT"]).await;
    assert_eq!(waiting.await.unwrap_err().as_db_error().unwrap().constraint(), Some("customer_pkey"));
}

#[tokio::test(start_paused = true)]
async fn a_search_through_the_directory_prevents_write_skew() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (one, two) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    execute(&one, &[TABLES, ROWS, DECLARE]).await;
    for (client, tenant) in [(&one, 5), (&two, 6)] {
        check(client, &[("BEGIN; SELECT count(*) FROM purchase WHERE customer_id = 19", "1")]).await;
        execute(client, &[&format!("INSERT INTO purchase (tenant_id, customer_id) VALUES ({tenant}, 19)")]).await;
    }
    check(&one, &[("COMMIT", "0 rows")]).await;
    check(&two, &[("COMMIT", "40001")]).await;
}
