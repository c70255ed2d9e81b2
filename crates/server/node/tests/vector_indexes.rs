//! Vector indexes as their tables change: recall, merges in the background, and what those mean for transactions.

use std::time::Duration;

use env::Knobs;
use keyspace::{FIRST_USER_TABLE, Key, Span, index_prefix, table_span};
use tokio_postgres::Client;
use txn::{ScanSpec, TxnClient, TxnOptions};

use crate::piped_client::{connect, run, single_node};

/// With `m = 2` a thousand rows make a tree of several levels.
const SCHEMA: &str = "
    CREATE EXTENSION vector;
    CREATE FUNCTION point_of(n int) RETURNS vector IMMUTABLE LANGUAGE sql
        AS 'SELECT ARRAY[sin(n), sin(n * 2.3), sin(n * 5.71), sin(n * 0.37)]::vector';
    CREATE TABLE item (id int PRIMARY KEY, v vector(4));
    CREATE INDEX near ON item USING hnsw (v vector_l2_ops) WITH (m = 2);
    SET enable_seqscan = off; SET hnsw.ef_search = 8";

const FILL: &str = "INSERT INTO item SELECT n, point_of(n) FROM generate_series(1, 1000) n";

/// Sections of the index's keys.
const NODES: u8 = 1;
const LOCATIONS: u8 = 2;
const LOG: u8 = 4;

/// The keys in a section of the table's newest index.
async fn keys_in(client: &TxnClient, section: u8) -> Vec<Key> {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    let spec = ScanSpec::new(txn.snapshot(), Span::new(table_span(FIRST_USER_TABLE).start, Key::MAX));
    let entries = txn.reads().scan_many(vec![spec]).await.unwrap().concat();
    let prefix = [index_prefix(&entries.last().unwrap().key).unwrap(), &[section]].concat();
    entries.into_iter().map(|entry| entry.key).filter(|key| key.starts_with(&prefix)).collect()
}

async fn await_merges(client: &TxnClient) {
    for _ in 0..100 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        if keys_in(client, LOG).await.is_empty() {
            return;
        }
    }
    panic!("the log was not merged");
}

async fn assert_recall(session: &Client) {
    let mut hits = 0;
    for target in 5000..5020 {
        let query = |suffix: &str| format!("SELECT id FROM item ORDER BY (v <-> point_of({target})){suffix} LIMIT 2");
        let (found, exact) = (run(session, &query("")).await, run(session, &query(" + 1")).await);
        hits += found.iter().filter(|id| exact.contains(id)).count();
    }
    assert!(hits >= 38, "{hits} of 40");
    run(session, "CHECK TABLE item").await;
}

#[tokio::test(start_paused = true)]
async fn the_tree_grows_and_shrinks_with_its_table() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, SCHEMA).await;
    for change in [FILL, "UPDATE item SET v = point_of(-id) WHERE id % 2 = 0", "REINDEX INDEX CONCURRENTLY near"] {
        run(&session, change).await;
        await_merges(&client).await;
        assert!(keys_in(&client, NODES).await.len() > 1000 / 32);
        assert_recall(&session).await;
    }
    run(&session, "UPDATE item SET v = '[9,9,9,9]' WHERE id <= 200").await;
    run(&session, "VACUUM item").await;
    assert_recall(&session).await;
    run(&session, "DELETE FROM item").await;
    await_merges(&client).await;
    assert_eq!((keys_in(&client, NODES).await.len(), keys_in(&client, LOCATIONS).await.len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn only_a_query_with_a_limit_is_approximate() {
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, SCHEMA).await;
    for (query, uses_index) in [
        ("EXPLAIN SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 5", true),
        ("EXPLAIN SELECT id FROM item ORDER BY v <-> (SELECT v FROM item WHERE id = 1) LIMIT 5", true),
        ("EXPLAIN SELECT id FROM item ORDER BY v <-> '[0,0,0,0]'", false),
        ("EXPLAIN SELECT id FROM item ORDER BY v <=> '[0,0,0,0]' LIMIT 5", false),
        ("SET enable_indexscan = off; EXPLAIN SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 5", false),
    ] {
        assert_eq!(run(&session, query).await.concat().contains("using near"), uses_index, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_partition_is_searched_through_its_index() {
    const PARTS: &str = "
        CREATE TABLE whole (id int, v vector(1)) PARTITION BY LIST ((id % 2));
        CREATE TABLE even PARTITION OF whole FOR VALUES IN (0);
        CREATE INDEX ON whole USING hnsw (v vector_l2_ops);
        CREATE TABLE odd PARTITION OF whole FOR VALUES IN (1);
        INSERT INTO whole SELECT n, ARRAY[n] FROM generate_series(1, 20) n";
    const SEARCH: &str = "SELECT id FROM whole ORDER BY v <-> '[7.1]' LIMIT 3";
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; {PARTS}")).await;
    assert_eq!(run(&session, &format!("EXPLAIN {SEARCH}")).await.concat().matches("Nearest").count(), 2);
    assert_eq!(run(&session, SEARCH).await, ["7", "8", "6"]);
}

#[tokio::test(start_paused = true)]
async fn a_merge_fails_no_transaction_and_a_phantom_does() {
    const SEARCH: &str = "BEGIN; SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 1";
    let cluster = single_node(Knobs::default()).await;
    let sessions = connect(&cluster, 2).await;
    run(&sessions[0], &format!("{SCHEMA}; {FILL}")).await;
    run(&sessions[0], &format!("{SEARCH}; DELETE FROM item WHERE id = 1")).await;
    run(&sessions[1], "VACUUM item").await;
    run(&sessions[0], "UPDATE item SET v = point_of(0) WHERE id = 2; COMMIT").await;

    run(&sessions[0], &format!("{SEARCH}; INSERT INTO item VALUES (-1, '[0,0,0,0]')")).await;
    run(&sessions[1], &format!("{SEARCH}; INSERT INTO item VALUES (-2, '[0,0,0,0]'); COMMIT")).await;
    assert_eq!(sessions[0].simple_query("COMMIT").await.unwrap_err().code().unwrap().code(), "40001");
}

#[tokio::test(start_paused = true)]
async fn check_table_notices_a_lost_key() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, &format!("{SCHEMA}; INSERT INTO item VALUES (1, point_of(1))")).await;
    for section in [LOG, NODES, LOCATIONS] {
        let key = keys_in(&client, section).await.remove(0);
        let txn = client.begin(TxnOptions::default()).await.unwrap();
        txn.writes().put(key, None, true).unwrap();
        txn.commit().await.unwrap();
        assert_eq!(session.simple_query("CHECK TABLE item").await.unwrap_err().code().unwrap().code(), "XX002");
        run(&session, "REINDEX INDEX near; CHECK TABLE item").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_condition_above_the_scan_gets_a_row_that_the_first_round_misses() {
    const NOISE: &str = "
        CREATE FUNCTION noise(n int) RETURNS vector IMMUTABLE LANGUAGE sql
            AS 'SELECT array_agg(sin(n * sqrt(d) * 100))::vector FROM generate_series(1, 24) d';
        CREATE TABLE wide AS SELECT n AS id, noise(n)::vector(24) AS v FROM generate_series(1, 800) n;
        CREATE INDEX ON wide USING hnsw (v vector_l2_ops) WITH (m = 2); SET hnsw.ef_search = 1";
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; {NOISE}")).await;
    for seed in 1000..1100 {
        let distance = format!("(v <-> '{}')", run(&session, &format!("SELECT noise({seed})")).await[0]);
        let nearest = run(&session, &format!("SELECT id FROM wide ORDER BY {distance} + 1 LIMIT 1")).await;
        if run(&session, &format!("SELECT id FROM wide ORDER BY {distance} LIMIT 1")).await == nearest {
            continue;
        }
        let rest = format!("FROM wide WHERE (SELECT id OFFSET 0) = {} ORDER BY {distance}", nearest[0]);
        assert!(run(&session, &format!("EXPLAIN SELECT id {rest} LIMIT 1")).await.concat().contains("Nearest"));
        for setting in ["iterative_scan = relaxed_order", "iterative_scan = off", "max_scan_tuples = 1"] {
            run(&session, &format!("SET hnsw.{setting}")).await;
            for (list, end) in [
                ("id", "LIMIT 1"),
                ("id", ", id LIMIT 1"),
                ("id", "LIMIT 1 FOR UPDATE"),
                ("id + 0 * random()", "LIMIT 1"),
            ] {
                assert_eq!(
                    run(&session, &format!("SELECT {list} {rest} {end}")).await,
                    nearest,
                    "{setting}: {list} {end}"
                );
            }
        }
        return;
    }
    panic!("no search has missed a row");
}

#[tokio::test(start_paused = true)]
async fn a_search_reads_the_table_beyond_its_bounds() {
    /// The long keys of the first 2,500 rows take more than 4 MB.
    const LINE: &str = "
        CREATE TABLE line (name text PRIMARY KEY, n int, v vector(1));
        INSERT INTO line SELECT rpad(n::text, 1900, '.'), n, ARRAY[n] FROM generate_series(1, 3500) n;
        INSERT INTO line VALUES ('last', 0, NULL)";
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; {LINE}")).await;
    for (change, skipped, reads_table) in [
        ("CREATE INDEX along ON line USING hnsw (v vector_l2_ops)", 100, false),
        ("SET hnsw.max_scan_tuples = 50", 100, true),
        ("RESET hnsw.max_scan_tuples", 3400, true),
        ("SET hnsw.scan_mem_multiplier = 2", 3400, false),
        ("DROP INDEX along; CREATE INDEX ON line USING ivfflat (v)", 100, false),
        ("SET ivfflat.max_probes = 2", 100, true),
    ] {
        run(&session, change).await;
        // A volatile query has no exact plan, which would take over sooner.
        let rest = "ORDER BY v <-> '[0]' LIMIT 1";
        let search = |test: &str| format!("SELECT n + 0 * random() FROM line WHERE {test} > {skipped} {rest}");
        assert_eq!(run(&session, &search("n")).await, [(skipped + 1).to_string()], "{change}");
        // Only a pass over the table meets the last row, which divides by zero.
        assert_eq!(session.simple_query(&search("n * n / n")).await.is_err(), reads_table, "{change}");
    }
}

/// No statistics show that only the passages of one document have their mark, or that the user may read no others.
const PASSAGES: &str = "
    RESET enable_seqscan;
    CREATE TABLE passage (id int PRIMARY KEY, document int, meta jsonb, v vector(4));
    INSERT INTO passage SELECT n, n % 1000, jsonb_build_object('mark', n % 1000), point_of(n)
        FROM generate_series(1, 3000) n;
    CREATE TABLE document AS SELECT n AS id, n AS owner FROM generate_series(0, 999) n;
    ALTER TABLE document ADD PRIMARY KEY (id);
    CREATE INDEX ON passage USING hnsw (v vector_l2_ops) WITH (m = 4, ef_construction = 16);
    CREATE INDEX ON passage USING hnsw (v vector_cosine_ops) WITH (m = 4, ef_construction = 16);
    CREATE INDEX ON passage USING hnsw (v vector_ip_ops) WITH (m = 4, ef_construction = 16);
    ANALYZE; CREATE ROLE reader; GRANT SELECT ON passage, document TO reader;
    ALTER TABLE passage ENABLE ROW LEVEL SECURITY";

/// The rows of a statement, the entries that it reads, and its plan.
async fn measured(session: &Client, query: &str) -> (Vec<String>, u64, String) {
    let plan = run(session, &format!("EXPLAIN (ANALYZE, BUFFERS) {query}")).await.join("\n");
    let total = plan.lines().find(|line| line.contains("Range Reads")).unwrap();
    (run(session, query).await, total.rsplit('=').next().unwrap().parse().unwrap(), plan)
}

#[tokio::test(start_paused = true)]
async fn a_bound_on_the_distance_ends_the_search() {
    const ROUTINE: &str = "
        CREATE POLICY most ON passage USING (id > 0);
        CREATE FUNCTION matches(q vector, threshold float) RETURNS SETOF int STABLE LANGUAGE plpgsql AS
            'BEGIN RETURN QUERY SELECT id FROM passage WHERE 1 - (v <=> q) > threshold ORDER BY v <=> q LIMIT 10; END';
        PREPARE search(vector, real, vector) AS SELECT id FROM passage WHERE v <-> $1 < $2 ORDER BY v <-> $3 LIMIT 10";
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; {PASSAGES}; {ROUTINE}")).await;
    let target = format!("'{}'", run(&session, "SELECT point_of(77)").await[0]);
    let search = |test: &str, operator: &str| {
        let query = format!("SELECT id FROM passage WHERE {test} ORDER BY D LIMIT 10");
        query.replace(" D ", &format!(" (v {operator} {target}) "))
    };
    for role in ["NONE", "reader"] {
        for query in [
            search("D < 0.15", "<->"),
            search("0.15 >= D", "<->"),
            search("D BETWEEN 0 AND (SELECT 0.15 FROM document LIMIT 1) AND id > 5", "<->"),
            search("1 - D > 0.999", "<=>"),
            search("round((1 - D )::numeric * 100, 2) >= 99.9", "<=>"),
            search("D * -1 > 9", "<#>"),
            format!(
                "SELECT id FROM (SELECT id, {target} <-> v AS d FROM passage) p WHERE d < 0.15 ORDER BY d LIMIT 10"
            ),
            format!("SELECT * FROM matches({target}, 0.999)"),
            format!("EXECUTE search({target}, 0.15, {target})"),
        ] {
            run(&session, &format!("SET ROLE {role}")).await;
            let (rows, entries, plan) = measured(&session, &query).await;
            assert!(rows.len() < 10 && entries < 300, "{role}: {query}: {rows:?}\n{plan}");
            run(&session, "SET cairn.fast_paths = off").await;
            assert_eq!(run(&session, &query).await, rows, "{role}: {query}");
            run(&session, "RESET cairn.fast_paths").await;
        }
    }
    for test in ["D > 1.5", "abs( D - 2) < 0.002", "D < 0.01 OR id = 5", "v <-> '[1,1,1,1]' < 0.5"] {
        let found = run(&session, &search(test, "<->")).await;
        let exact = run(&session, &search(test, "<->").replace("LIMIT", "+ 1 LIMIT")).await;
        assert!(!found.is_empty() && found.len() == exact.len(), "{test}: {found:?} {exact:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_that_finds_few_rows_soon_runs_the_exact_plan() {
    const POLICY: &str = "
        CREATE POLICY own ON passage
            USING (EXISTS (SELECT FROM document d WHERE d.id = document AND (d.owner + d.id) / 2 < 1))";
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; {PASSAGES}; {POLICY}")).await;
    let search = |rest: &str| format!("SELECT p.id FROM passage p {rest} ORDER BY v <-> '[1,0,0,1]' LIMIT 5");
    for (role, rest, runs_exact_plan) in [
        ("NONE", "WHERE document = 7", false),
        ("NONE", "JOIN document d ON d.id = document WHERE d.owner = (SELECT 7 FROM document LIMIT 1)", false),
        ("NONE", "WHERE (meta->>'mark')::int + document < 1", true),
        ("NONE", "JOIN document d ON d.id = document WHERE (d.owner + d.id) / 2 < 1", true),
        ("reader", "", true),
    ] {
        run(&session, &format!("SET ROLE {role}; SET enable_indexscan = off")).await;
        let (exact, exact_entries, _) = measured(&session, &search(rest)).await;
        run(&session, "RESET enable_indexscan").await;
        let (rows, entries, plan) = measured(&session, &search(rest)).await;
        assert_eq!((rows.len(), &rows), (3, &exact), "{rest}");
        assert_eq!(plan.contains("Exact Search"), runs_exact_plan, "{plan}");
        assert!(entries <= exact_entries + if runs_exact_plan { 400 } else { 0 }, "{exact_entries}: {plan}");
    }
    run(&session, "RESET ROLE").await;
    for rest in ["WHERE document % 2 = 0", "JOIN document d ON d.id = document WHERE (d.owner + d.id) / 2 < 700"] {
        let (rows, _, plan) = measured(&session, &search(rest)).await;
        assert!(rows.len() == 5 && plan.contains("Nearest") && !plan.contains("Exact Search"), "{plan}");
    }

    const ROUTINE: &str = "
        CREATE INDEX ON passage USING gin (meta jsonb_path_ops); ANALYZE passage;
        CREATE FUNCTION marked(filter jsonb) RETURNS SETOF int LANGUAGE plpgsql AS
            $$BEGIN RETURN QUERY SELECT id FROM passage WHERE meta @> filter ORDER BY v <-> '[1,0,0,1]' LIMIT 5; END$$";
    run(&session, ROUTINE).await;
    for (filter, count, entries_max) in [("{}", 5, 300), (r#"{"mark": 7}"#, 3, 20), ("{}", 5, 300)] {
        let (rows, entries, _) = measured(&session, &format!("SELECT * FROM marked('{filter}')")).await;
        assert!(rows.len() == count && entries <= entries_max, "{filter}: {entries}");
    }
}

/// The tree has more deleted rows near the target than a search keeps at first.
#[tokio::test(start_paused = true)]
async fn a_search_starts_again_if_its_candidates_run_out() {
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; INSERT INTO item SELECT n, ARRAY[n, 0, 0, 0] FROM generate_series(1, 900) n"))
        .await;
    run(&session, "VACUUM item").await;
    run(&session, "BEGIN; DELETE FROM item WHERE id <= 700").await;
    assert_eq!(run(&session, "SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 2").await, ["701", "702"]);
}

#[tokio::test(start_paused = true)]
async fn merges_are_a_job_that_can_be_paused_and_canceled() {
    const STATES: &str = "SELECT state FROM cairn.jobs WHERE kind = 'vector index' ORDER BY job_id";
    const WRITE: &str = "UPDATE item SET v = v + v";
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, SCHEMA).await;
    for (statement, states, unmerged) in [
        (
            "BEGIN; INSERT INTO item SELECT n, point_of(n) FROM generate_series(1, 40) n; SELECT pg_sleep(2); COMMIT",
            "scheduled",
            0,
        ),
        ("PAUSE JOB 1", "paused", 0),
        (WRITE, "paused", 40),
        ("RESUME JOB 1", "scheduled", 0),
        ("CANCEL JOB 1", "canceled", 0),
        (WRITE, "canceled scheduled", 0),
        ("DROP INDEX near", "canceled scheduled", 0),
        ("RESUME JOB 2", "canceled succeeded", 0),
    ] {
        run(&session, statement).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(run(&session, STATES).await.join(" "), states, "{statement}");
        assert_eq!(keys_in(&client, LOG).await.len(), unmerged, "{statement}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_build_needs_less_memory_than_a_page_of_its_points() {
    const BITS: &str = "
        CREATE TABLE mask AS SELECT n, n::bit(512) AS bits FROM generate_series(1, 600) n;
        SET statement_memory = '1MB'";
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, &format!("{SCHEMA}; {BITS}")).await;
    run(&session, "CREATE INDEX ON mask USING hnsw (bits bit_hamming_ops) WITH (m = 8)").await;
    run(&session, "RESET statement_memory; CHECK TABLE mask").await;
    assert_eq!(run(&session, "SELECT n FROM mask ORDER BY bits <~> 77::bit(512) LIMIT 1").await, ["77"]);
}
