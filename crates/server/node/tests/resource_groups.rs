//! Resource groups limit their members on every node, and their queues take part in no deadlock.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{check, connect, connect_as, run, start_cluster};

const USE: &str = "SELECT running, queued FROM cairn.resource_groups";
const DONE: &str = "0 rows";
const SECOND: Duration = Duration::from_secs(1);

async fn start_with(nodes: usize) -> (Cluster, Client) {
    let cluster = start_cluster(nodes, Knobs::default()).await;
    sleep(2 * SECOND).await;
    let root = connect(cluster.node(0)).await;
    (cluster, root)
}

/// A superuser on the first node, and two members of the group `g` on the last.
async fn start(nodes: usize, limits: &str) -> (Cluster, [Client; 3]) {
    let (cluster, root) = start_with(nodes).await;
    set(&root, limits).await;
    let schema = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); GRANT ALL ON t TO PUBLIC;
        CREATE ROLE free; CREATE ROLE analyst LOGIN IN ROLE free; ALTER ROLE analyst SET cairn.resource_group = g";
    root.batch_execute(schema).await.unwrap();
    let member = || connect_as(cluster.node(nodes - 1), "analyst", "cairn");
    let clients = [root, member().await, member().await];
    (cluster, clients)
}

async fn set(root: &Client, limits: &str) {
    root.batch_execute(&format!("CALL cairn.set_resource_group('g', {limits})")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_session_keeps_its_slot_while_it_has_locks() {
    let (cluster, [root, first, second]) = start(3, "concurrency => 1").await;
    let update = "UPDATE t SET n = n + 1";
    let waiters = "SELECT usename FROM pg_stat_activity WHERE wait_event = 'ResourceGroup'";
    for (take, conflict, release, running_and_queued) in [
        ("BEGIN; UPDATE t SET n = 1", update, "SELECT 1; COMMIT", "1 1"),
        ("BEGIN; LOCK t", update, "ROLLBACK", "1 1"),
        ("SELECT pg_advisory_lock(1)", "SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_unlock(1)", "1 1"),
        ("BEGIN; UPDATE t SET n = 1; PREPARE TRANSACTION 'x'", update, "COMMIT PREPARED 'x'", "1 0"),
    ] {
        first.batch_execute(take).await.unwrap();
        let holder = async {
            sleep(SECOND).await;
            let waiting = if running_and_queued == "1 1" { "analyst" } else { DONE };
            check(&root, &[(USE, running_and_queued), (waiters, waiting)]).await;
            first.batch_execute(release).await.unwrap();
        };
        tokio::join!(second.execute(conflict, &[]), holder).0.unwrap();
        check(&root, &[(USE, "0 0")]).await;
    }
    check(&root, &[("SELECT waits, wait_seconds > 2 FROM cairn.resource_groups", "3 t")]).await;
    assert!(cluster.node(2).metrics().await.contains("cairn_resource_group_waits_total{group=\"g\"} 3\n"));
}

#[tokio::test(start_paused = true)]
async fn no_failure_loses_a_slot() {
    let (_cluster, [root, first, second]) = start(1, "concurrency => 1").await;
    check(&second, &[("SET statement_timeout = '5s'", DONE), ("SELECT 1 / n FROM t", "22012")]).await;
    second.execute("SELECT 1 / n FROM t", &[]).await.unwrap_err();
    check(&first, &[("BEGIN", DONE)]).await;
    check(&second, &[("SELECT n FROM t WHERE id = 1", "57014")]).await;
    check(&root, &[(USE, "1 0")]).await;
    let raise = async {
        sleep(SECOND).await;
        set(&root, "concurrency => 2").await;
    };
    assert_eq!(tokio::join!(run(&second, "SELECT 7"), raise).0, "7");
    drop(first);
    sleep(SECOND).await;
    check(&root, &[(USE, "0 0")]).await;
}

#[tokio::test(start_paused = true)]
async fn members_spill_within_the_memory_of_their_group_and_cannot_leave_it() {
    let (_cluster, [root, member, _]) = start(1, "memory => '1MB'").await;
    let large = "SELECT cardinality(array_agg(n)) FROM generate_series(1, 100000) n";
    for statement in [
        "SET cairn.resource_group = ''",
        "SELECT set_config('CAIRN.resource_group', '', true)",
        "ALTER ROLE analyst RESET cairn.resource_group",
        "ALTER ROLE analyst IN DATABASE cairn SET cairn.resource_group = ''",
        "CALL cairn.set_resource_group('g')",
        "CALL cairn.drop_resource_group('g')",
    ] {
        check(&member, &[(statement, "42501")]).await;
    }
    for statement in ["ALTER ROLE analyst RESET ALL", "RESET ALL", "DISCARD ALL", "SET ROLE free"] {
        check(&member, &[(statement, DONE), (large, "53200")]).await;
    }
    check(&member, &[("SELECT n FROM generate_series(1, 50000) n ORDER BY -n OFFSET 49999", "1")]).await;
    check(&root, &[(large, "100000"), ("CALL cairn.drop_resource_group('g')", "2BP01")]).await;
    set(&root, "memory => NULL").await;
    check(&member, &[(large, "100000")]).await;
}

#[tokio::test(start_paused = true)]
async fn definitions_are_checked_and_are_not_settings() {
    let (_cluster, [root, member, _]) = start(1, "'low', 4, '1GB'").await;
    for (arguments, state) in [
        ("'g', 'high'", "22023"),
        ("'g', concurrency => 0", "22023"),
        ("'g', memory => 'much'", "22023"),
        ("'g', cores => 1", "42883"),
        ("'g', 'low', 1, '1GB', 1", "42883"),
        ("'a\"b'", "42602"),
        ("NULL", "42602"),
    ] {
        assert_eq!(run(&root, &format!("CALL cairn.set_resource_group({arguments})")).await, state, "{arguments}");
    }
    let groups = "SELECT name, priority, concurrency, memory_limit_bytes FROM cairn.resource_groups";
    let remove = "CALL cairn.drop_resource_group('g')";
    check(&root, &[("ALTER SYSTEM RESET ALL", DONE), (groups, "g low 4 1073741824")]).await;
    check(&root, &[("ALTER ROLE analyst RESET ALL", DONE), (remove, DONE), (remove, "42704"), (groups, DONE)]).await;
    check(&member, &[("SELECT 1", "1")]).await;
}
