//! Writes from a gateway that leads nothing: their requests, and that running them at the leader changes no result.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use rpc::Fate;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::sql_client::{connect, name, requests, run, start_cluster};

pub const GATEWAY: usize = 2;
const INCREMENT: &str = "UPDATE t SET n = n + 1 WHERE id = 1";
const COUNTER: &str = "SELECT n FROM t WHERE id = 1";
const BLOCK: &str = "BEGIN; UPDATE plain SET n = n + 1 WHERE id = 1; SELECT n FROM plain WHERE id = 1; COMMIT";
const SCHEMA: &str = "
    CREATE TABLE plain (id int PRIMARY KEY, n int); INSERT INTO plain VALUES (1, 0);
    CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n < 100), u int UNIQUE, s text);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED);
    INSERT INTO t SELECT i, 0, i, 'a' FROM generate_series(1, 4) i; INSERT INTO child VALUES (1, 3)";

/// The gateway has a spare id, and the counter is 1.
pub async fn start() -> (Cluster, Client) {
    let cluster = start_cluster(3, Knobs::default()).await;
    let client = connect(cluster.node(GATEWAY)).await;
    client.batch_execute(SCHEMA).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_eq!([run(&client, COUNTER).await, run(&client, INCREMENT).await], ["0", "1 rows"]);
    (cluster, client)
}

pub async fn forwarded(client: &Client) -> u64 {
    run(client, "SELECT uses FROM cairn.fast_paths WHERE name = 'forwarded statement'").await.parse().unwrap()
}

pub fn set_fate(cluster: &Cluster, of_response: bool, fate: Fate) {
    cluster.network().set_message_filter(move |passage| match passage.request.map(name) {
        Some("forward") if passage.is_answer == of_response => fate,
        _ => Fate::Deliver,
    });
}

#[tokio::test(start_paused = true)]
async fn an_update_is_one_request_and_a_block_begins_with_its_lock() {
    let (cluster, client) = start().await;
    let sent =
        async |text: &str| requests(&cluster, GATEWAY, async { client.batch_execute(text).await.unwrap() }).await.1;
    assert_eq!(sent(INCREMENT).await, ["forward"]);
    let prepared = client.prepare("UPDATE t SET s = $1, u = $2 WHERE id = $3 AND n = 0 RETURNING s").await.unwrap();
    let (row, of_prepared) = requests(&cluster, GATEWAY, client.query_one(&prepared, &[&"it's", &20, &2])).await;
    assert_eq!((row.unwrap().get::<_, &str>(0), of_prepared), ("it's", vec!["forward"]));
    assert_eq!(sent(BLOCK).await, ["begin with lock", "commit"]);

    sent("SET cairn.fast_paths = off").await;
    assert_eq!([sent(INCREMENT).await[0], sent(BLOCK).await[0]], ["timestamp"; 2]);
    assert_eq!([run(&client, COUNTER).await, run(&client, BLOCK).await], ["3", "3"]);
}

#[tokio::test(start_paused = true)]
async fn a_holder_of_an_advisory_lock_commits_on_its_own_node() {
    let (cluster, client) = start().await;
    client.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    let (outcome, sent) = requests(&cluster, GATEWAY, run(&client, INCREMENT)).await;
    assert_eq!((&outcome[..], sent.last()), ("1 rows", Some(&"commit")));
}

/// Each statement with its result, and whether it runs at the leader.
const CASES: &[(&str, &str, bool)] = &[
    ("UPDATE t SET n = 5 WHERE id = 9", "0 rows", true),
    ("UPDATE t SET n = 5, u = 50 WHERE id = 1 RETURNING u, id, u, n", "50 1 50 5", true),
    ("UPDATE t SET n = 6 WHERE id = 1 RETURNING n + 1", "7", false),
    ("UPDATE t SET id = 8 WHERE id = 4 RETURNING id", "8", false),
    ("UPDATE t SET n = 100 WHERE id = 1", "23514", false),
    ("UPDATE t SET u = 2 WHERE id = 1", "23505", false),
    ("UPDATE child SET parent = 9 WHERE id = 1", "23503", false),
    ("DELETE FROM t WHERE id = 3", "1 rows", true),
    ("SELECT count(*) FROM child", "0", false),
    ("CREATE TABLE v (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * n) VIRTUAL, n int)", "0 rows", false),
    ("INSERT INTO v (id, n) VALUES (1, 1)", "1 rows", true),
    ("UPDATE v SET n = twice + 1 WHERE id = 1 RETURNING n", "3", true),
    ("UPDATE v SET n = 4 WHERE id = 1 RETURNING twice", "8", false),
    // Settings are forwarded with the statement. Any other session state keeps it at the gateway.
    ("SET TimeZone = 'Asia/Tokyo'; SET app.tenant = '2'", "0 rows", false),
    ("UPDATE t SET s = to_timestamp(n) WHERE id = 1 RETURNING s", "1970-01-01 09:00:06+09", true),
    ("UPDATE t SET s = set_config('app.seen', 'yes', false) WHERE id = 1", "1 rows", false),
    ("SHOW app.seen", "yes", false),
    ("UPDATE t SET s = pg_backend_pid() WHERE id = 1", "1 rows", false),
    ("CREATE SEQUENCE q; CREATE ROLE app; GRANT SELECT, UPDATE (s) ON t TO app", "0 rows", false),
    ("UPDATE t SET n = nextval('q') WHERE id = 1", "1 rows", false),
    ("SELECT currval('q'), s::int = pg_backend_pid() FROM t WHERE id = 1", "1 t", false),
    ("SET default_transaction_read_only = on", "0 rows", false),
    ("UPDATE t SET n = 0 WHERE id = 1", "25006", false),
    ("RESET default_transaction_read_only", "0 rows", false),
    // The role and its policies are forwarded too.
    ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "0 rows", false),
    ("CREATE POLICY own ON t USING (u = current_setting('app.tenant')::int); SET ROLE app", "0 rows", false),
    ("UPDATE t SET s = current_user || session_user WHERE id = 2 RETURNING s", "approot", true),
    ("UPDATE t SET s = 'x' WHERE id = 1", "0 rows", true),
    ("UPDATE t SET n = 0 WHERE id = 2", "42501", false),
    ("RESET ROLE; CREATE TEMP TABLE t (id int PRIMARY KEY, n int)", "0 rows", false),
    ("UPDATE t SET n = 0 WHERE id = 1", "0 rows", false),
];

#[tokio::test(start_paused = true)]
async fn both_paths_give_the_same_results() {
    compare_paths(CASES).await;
}

pub async fn compare_paths(cases: &[(&str, &str, bool)]) {
    for mode in ["on", "off"] {
        let (_cluster, client) = start().await;
        client.batch_execute(&format!("SET cairn.fast_paths = {mode}")).await.unwrap();
        let mut count = forwarded(&client).await;
        for (text, result, is_forwarded) in cases {
            count += u64::from(*is_forwarded && mode == "on");
            assert_eq!((&*run(&client, text).await, forwarded(&client).await), (*result, count), "{mode}: {text}");
            if text.contains("CREATE") {
                sleep(Duration::from_millis(600)).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_or_late_message_neither_repeats_nor_loses_a_write() {
    let (mut cluster, client) = start().await;
    let increment = format!("{INCREMENT} RETURNING n");
    let faults = [(true, Fate::Refuse), (false, Fate::Refuse), (false, Fate::Delay(Duration::from_secs(3)))];
    for (expected, (of_response, fate)) in (2..).zip(faults) {
        set_fate(&cluster, of_response, fate);
        assert_eq!(run(&client, &increment).await, expected.to_string(), "{fate:?}");
    }
    sleep(Duration::from_secs(2)).await;
    assert_eq!((&*run(&client, COUNTER).await, forwarded(&client).await), ("4", 2));

    // A timeout must not claim that the statement has had no effect.
    set_fate(&cluster, true, Fate::Refuse);
    client.batch_execute("SET statement_timeout = 100").await.unwrap();
    assert_eq!([run(&client, &increment).await, run(&client, COUNTER).await], ["40003", "5"]);
    client.batch_execute("RESET statement_timeout").await.unwrap();

    set_fate(&cluster, true, Fate::Drop);
    let stop = async {
        sleep(Duration::from_millis(10)).await;
        cluster.stop(0).await;
    };
    assert_eq!([tokio::join!(run(&client, &increment), stop).0, run(&client, COUNTER).await], ["6", "6"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_write_misses_its_deadline_in_the_queue_of_a_proxy() {
    let (cluster, client) = start().await;
    let before = forwarded(&client).await;
    set_fate(&cluster, false, Fate::Delay(Duration::from_millis(800)));
    for _ in 0..5 {
        assert_eq!(run(&client, INCREMENT).await, "1 rows");
    }
    assert_eq!((&*run(&client, COUNTER).await, forwarded(&client).await - before), ("6", 4));
}

#[tokio::test(start_paused = true)]
async fn requests_for_a_busy_node_are_not_relayed() {
    let (cluster, client) = start().await;
    for millis in (600..=1_400).step_by(100) {
        let (leader, ready) = (cluster.address(0).to_owned(), Instant::now() + Duration::from_millis(millis));
        cluster.network().set_message_filter(move |passage| {
            let is_queued = passage.to == leader && passage.request.is_some() && !passage.is_answer;
            if is_queued && Instant::now() < ready { Fate::Delay(ready - Instant::now()) } else { Fate::Deliver }
        });
        for _ in 0..3 {
            client.batch_execute(BLOCK).await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
        sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(cluster.node(GATEWAY).env().metrics().counted("requests_passed_on"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_wait_can_be_seen_and_cancelled_and_other_sessions_take_effect() {
    let (cluster, client) = start().await;
    let (other, pid) = (connect(cluster.node(1)).await, run(&client, "SELECT pg_backend_pid()").await);
    other.batch_execute(&format!("BEGIN; {INCREMENT}")).await.unwrap();
    for (after_ms, condition) in
        [(50, "true".to_owned()), (500, format!("pg_blocking_pids({pid}) = ARRAY[pg_backend_pid()]"))]
    {
        let cancel = async {
            sleep(Duration::from_millis(after_ms)).await;
            run(&other, &format!("SELECT {condition}, pg_cancel_backend({pid})")).await
        };
        assert_eq!(tokio::join!(run(&client, INCREMENT), cancel), ("57014".to_owned(), "t t".to_owned()));
    }
    other.batch_execute("COMMIT; CREATE ROLE app; GRANT ALL ON t TO app").await.unwrap();
    client.batch_execute("SET ROLE app").await.unwrap();
    assert_eq!(run(&client, COUNTER).await, "2");
    other.batch_execute("REVOKE UPDATE ON t FROM app").await.unwrap();
    assert_eq!(run(&client, INCREMENT).await, "42501");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_cut_off_learns_which_table_locks_have_begun_and_ended() {
    let (cluster, _client) = start().await;
    let other = connect(cluster.node(0)).await;
    other.batch_execute("BEGIN; LOCK t").await.unwrap();
    cluster.network().isolate(&[cluster.address(GATEWAY)]);
    sleep(Duration::from_secs(8)).await;
    other.batch_execute("COMMIT; BEGIN; LOCK plain").await.unwrap();
    cluster.network().heal();
    sleep(Duration::from_secs(30)).await;

    let client = connect(cluster.node(GATEWAY)).await;
    client.batch_execute("SET lock_timeout = 100").await.unwrap();
    assert_eq!(run(&client, "INSERT INTO plain VALUES (2, 0)").await, "55P03");
    // Neither the lock that has ended nor that of another table keeps the statement at the gateway.
    assert_eq!([run(&client, COUNTER).await, run(&client, INCREMENT).await], ["1", "1 rows"]);
    assert_eq!(forwarded(&client).await, 1);
}
