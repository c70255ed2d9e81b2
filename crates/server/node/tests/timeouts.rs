//! Statements with effects outside their transaction, under timeouts that grow to hit each of their round trips.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use rpc::Fate;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{connect, execute, run, start_cluster};

/// Each message is delayed by this much, and each timeout is this much longer than the previous one.
const DELAY_MS: u64 = 5;

async fn slow_cluster(setup: &[&str]) -> (Cluster, Client) {
    let cluster = start_cluster(3, Knobs::default()).await;
    cluster.until_replicated().await;
    let client = connect(cluster.node(0)).await;
    execute(&client, setup).await;
    cluster.network().set_message_filter(|_| Fate::Delay(Duration::from_millis(DELAY_MS)));
    (cluster, client)
}

async fn connect_with_timeout(cluster: &Cluster, step: u64) -> Client {
    let client = connect(cluster.node(1)).await;
    client.batch_execute(&format!("SET statement_timeout = {}", step * DELAY_MS)).await.unwrap();
    client
}

#[tokio::test(start_paused = true)]
async fn a_call_that_times_out_consumes_no_changes_of_a_slot() {
    let (cluster, observer) = slow_cluster(&[
        "CREATE TABLE t (id int PRIMARY KEY)",
        "SELECT pg_create_logical_replication_slot('s', 'test_decoding')",
        "INSERT INTO t VALUES (1)",
    ])
    .await;
    let consume = "SELECT count(*) FROM pg_logical_slot_get_changes('s', NULL, NULL) WHERE data LIKE '%INSERT%'";
    for step in 1..1000 {
        let outcome = run(&connect_with_timeout(&cluster, step).await, consume).await;
        if outcome != "57014" {
            assert_eq!(outcome, "1");
            assert_eq!(run(&observer, "SELECT active FROM pg_replication_slots").await, "f");
            assert_eq!(run(&observer, consume).await, "0");
            return;
        }
        sleep(Duration::from_millis(500)).await;
        assert_eq!(run(&observer, "SELECT active FROM pg_replication_slots").await, "f");
    }
    panic!("no timeout was long enough");
}

#[tokio::test(start_paused = true)]
async fn a_statement_that_times_out_names_the_job_that_it_has_started() {
    let (cluster, observer) = slow_cluster(&["CREATE DATABASE b TEMPLATE cairn"]).await;
    for step in 1..1000 {
        let client = connect_with_timeout(&cluster, step).await;
        let Err(error) = client.batch_execute("CALL cairn.detach_branch('b')").await else { return };
        if error.as_db_error().and_then(|error| error.hint()).is_some_and(|hint| hint.starts_with("Job ")) {
            return;
        }
        sleep(Duration::from_millis(500)).await;
        assert_eq!(run(&observer, "SELECT count(*) FROM cairn.jobs WHERE kind = 'detach'").await, "0");
    }
    panic!("no timeout was long enough");
}

#[tokio::test(start_paused = true)]
async fn a_timeout_skips_the_remaining_splits_without_an_error() {
    let (cluster, _observer) = slow_cluster(&["CREATE TABLE t (id int PRIMARY KEY)"]).await;
    let ranges = || cluster.node(0).store().statuses().len();
    let before = ranges();
    let values: Vec<String> = (1..=1000).map(|id| format!("({id})")).collect();
    let client = connect_with_timeout(&cluster, 400).await;
    client.batch_execute(&format!("ALTER TABLE t SPLIT AT VALUES {}", values.join(", "))).await.unwrap();
    let splits = ranges() - before;
    assert!((1..500).contains(&splits), "{splits}");
}

#[tokio::test(start_paused = true)]
async fn alter_system_has_no_effect_if_it_times_out() {
    let (cluster, observer) = slow_cluster(&[]).await;
    for step in 1..1000 {
        let outcome = run(&connect_with_timeout(&cluster, step).await, "ALTER SYSTEM SET lock_timeout = '7s'").await;
        sleep(Duration::from_millis(500)).await;
        observer.batch_execute("SELECT pg_reload_conf()").await.unwrap();
        let value = run(&observer, "SHOW lock_timeout").await;
        if outcome != "57014" {
            assert_eq!((&*outcome, &*value), ("0 rows", "7s"));
            return;
        }
        assert_eq!(value, "0");
    }
    panic!("no timeout was long enough");
}

#[tokio::test(start_paused = true)]
async fn a_release_of_advisory_locks_that_times_out_continues_in_the_background() {
    let (cluster, observer) = slow_cluster(&[]).await;
    let client = connect(cluster.node(1)).await;
    client.batch_execute("SET statement_timeout = '1s'").await.unwrap();
    client.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1)").await.unwrap();
    cluster.network().set_message_filter(|_| Fate::Drop);
    // The clock is virtual.
    let outcome = tokio::time::timeout(Duration::from_secs(8), run(&client, "ROLLBACK")).await;
    assert_eq!(outcome.as_deref(), Ok("0 rows"));
    cluster.network().heal();
    sleep(Duration::from_secs(120)).await;
    assert_eq!(run(&observer, "SELECT pg_try_advisory_lock(1)").await, "t");
}

#[tokio::test(start_paused = true)]
async fn a_slot_whose_creation_times_out_is_removed() {
    let (cluster, observer) = slow_cluster(&[]).await;
    for step in 1..1000 {
        let client = connect(cluster.node(1)).await;
        // The timeout falls between two messages. As in PostgreSQL, one that follows the end of the call leaves the slot.
        client.batch_execute(&format!("SET statement_timeout = {}", step * DELAY_MS + 2)).await.unwrap();
        let outcome = run(&client, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')").await;
        if outcome != "57014" {
            assert!(outcome.starts_with("(s,"), "{outcome}");
            return;
        }
        assert_eq!(run(&observer, "SELECT count(*) FROM pg_replication_slots").await, "0");
    }
    panic!("no timeout was long enough");
}

#[tokio::test(start_paused = true)]
async fn a_slot_whose_removal_times_out_stays() {
    let (cluster, observer) = slow_cluster(&["SELECT pg_create_logical_replication_slot('s', 'test_decoding')"]).await;
    for step in 1..1000 {
        let client = connect(cluster.node(1)).await;
        client.batch_execute(&format!("SET statement_timeout = {}", step * DELAY_MS + 2)).await.unwrap();
        if run(&client, "SELECT pg_drop_replication_slot('s')").await != "57014" {
            assert_eq!(run(&observer, "SELECT count(*) FROM pg_replication_slots").await, "0");
            return;
        }
        sleep(Duration::from_millis(500)).await;
        assert_eq!(run(&observer, "SELECT temporary OR active FROM pg_replication_slots").await, "f", "step {step}");
    }
    panic!("no timeout was long enough");
}

#[tokio::test(start_paused = true)]
async fn a_slot_whose_removal_loses_its_node_is_gone_or_intact() {
    let (cluster, observer) = slow_cluster(&[]).await;
    let create = "SELECT pg_create_logical_replication_slot('s', 'test_decoding')";
    observer.batch_execute(create).await.unwrap();
    for step in 1..1000 {
        let client = connect(cluster.node(1)).await;
        let removal = tokio::spawn(async move { run(&client, "SELECT pg_drop_replication_slot('s')").await });
        sleep(Duration::from_millis(step * DELAY_MS + 2)).await;
        let lost = cluster.address(1).to_owned();
        cluster
            .network()
            .set_message_filter(move |it| if it.from == lost || it.to == lost { Fate::Drop } else { Fate::Deliver });
        let slots = run(&observer, "SELECT count(*), bool_or(temporary OR active) FROM pg_replication_slots").await;
        if slots == "0 NULL" {
            return;
        }
        assert_eq!(slots, "1 f", "step {step}");
        cluster.network().set_message_filter(|_| Fate::Delay(Duration::from_millis(DELAY_MS)));
        removal.await.unwrap();
        sleep(Duration::from_secs(10)).await;
        let _may_exist = run(&observer, create).await;
    }
    panic!("the slot was never dropped");
}

#[tokio::test(start_paused = true)]
async fn a_table_lock_whose_request_times_out_ends_with_its_savepoint() {
    let (cluster, observer) = slow_cluster(&["CREATE TABLE t (id int)", "SET lock_timeout = '1s'"]).await;
    // At least one of the nodes does not lead the system range.
    for node in [1, 2] {
        let client = connect(cluster.node(node)).await;
        for step in 1..1000 {
            let begin = format!("BEGIN; SAVEPOINT s; SET LOCAL statement_timeout = {}", step * DELAY_MS);
            client.batch_execute(&begin).await.unwrap();
            let outcome = run(&client, "LOCK t").await;
            client.batch_execute("ROLLBACK TO s").await.unwrap();
            assert_eq!(run(&observer, "SELECT count(*) FROM t").await, "0", "step {step}");
            client.batch_execute("ROLLBACK").await.unwrap();
            if outcome != "57014" {
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadlock_is_detected_after_a_handler_has_caught_the_timeout_of_an_advisory_lock() {
    let (cluster, other) = slow_cluster(&["CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)"]).await;
    other.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(2); SELECT FROM t FOR UPDATE").await.unwrap();
    let client = connect(cluster.node(1)).await;
    client.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1); SET statement_timeout = '1s'").await.unwrap();
    let handles = "DO $$ BEGIN PERFORM pg_advisory_xact_lock(2);
                   EXCEPTION WHEN query_canceled THEN PERFORM id FROM t FOR UPDATE; END $$";
    let closes_cycle = async {
        sleep(Duration::from_secs(3)).await;
        run(&other, "SELECT pg_advisory_xact_lock(1)").await
    };
    // The clock is virtual.
    let both = async { tokio::join!(run(&client, handles), closes_cycle) };
    let outcomes = tokio::time::timeout(Duration::from_secs(60), both).await.expect("the deadlock is detected");
    assert!(outcomes.0 == "40P01" || outcomes.1 == "40P01", "{outcomes:?}");
}
