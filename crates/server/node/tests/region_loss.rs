//! The loss of a whole region, with `cairn.survive = 'region'` and without it.

use std::time::Duration;

use env::Knobs;
use futures::join;
use node::{Cluster, ClusterOptions, Disk};
use recovery::{PlanOptions, Stopped};
use rpc::Fate;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::cluster::start_in_virtual_time;
use crate::regions::until_placed;
use crate::sql_client::{check, connect, execute, run};

const BANK: [&str; 3] = [
    "CREATE TABLE account (id int PRIMARY KEY, balance int); CREATE TABLE transfer (id serial PRIMARY KEY)",
    "INSERT INTO account VALUES (1, 1000), (2, 1000)",
    "ALTER TABLE account SPLIT AT VALUES (1), (2)",
];
const TRANSFER: &str = "UPDATE account SET balance = balance + 3 - 2 * id; INSERT INTO transfer DEFAULT VALUES";
/// The sum of the balances, and whether the transfers explain them.
const AUDIT: &str = "SELECT sum(balance), max(balance) - 1000 = (SELECT count(*) FROM transfer) FROM account";

async fn grow(cluster: &mut Cluster, regions: &[&str]) {
    for region in regions {
        cluster.set_locality(format!("region={region}").parse().unwrap());
        cluster.grow().await.unwrap();
    }
}

async fn summary(cluster: &Cluster, node: usize) -> String {
    cluster.node(node).status().await["summary"].as_str().unwrap().to_owned()
}

/// Returns the count of acknowledged transfers.
async fn transfer_for(client: &Client, time: Duration) -> u32 {
    let (until, mut count) = (Instant::now() + time, 0);
    while Instant::now() < until {
        count += u32::from(run(client, TRANSFER).await == "1 rows");
        sleep(Duration::from_millis(50)).await;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn a_cluster_survives_its_primary_region_and_returns_to_it() {
    let mut cluster =
        start_in_virtual_time(ClusterOptions { nodes: 1, disk: Disk::Memory, knobs: Knobs::default() }).await;
    grow(&mut cluster, &["eu", "eu", "eu", "us", "us"]).await;
    let client = connect(cluster.node(4)).await;
    execute(&client, &BANK).await;
    execute(&client, &["ALTER SYSTEM SET cairn.primary_region = 'eu'"]).await;
    assert_eq!(run(&client, "ALTER SYSTEM SET cairn.survive = 'region'").await, "22023");
    grow(&mut cluster, &["ap"]).await;
    until_placed(&client, "voters <@ '{2,3,4}'").await;
    assert!(summary(&cluster, 4).await.ends_with("Would not survive the loss of region eu."));
    execute(&client, &["ALTER SYSTEM SET cairn.survive = 'region'"]).await;
    until_placed(&client, "cardinality(voters) = 5 AND NOT voters @> '{2,3,4}' AND leader BETWEEN 2 AND 4").await;
    let before = summary(&cluster, 4).await;
    assert!(before.starts_with("Healthy") && before.ends_with("Would survive the loss of any one region."), "{before}");

    let lose_region = async {
        sleep(Duration::from_millis(1020)).await;
        cluster.network().isolate(&[1, 2, 3].map(|node| cluster.address(node)));
        sleep(Duration::from_secs(15)).await;
        let other = connect(cluster.node(6)).await;
        check(&other, &[("SET statement_timeout = '500ms'", "0 rows"), (AUDIT, "2000 t")]).await;
    };
    let (acknowledged, ()) = join!(transfer_for(&client, Duration::from_secs(20)), lose_region);
    assert!(acknowledged > 100, "{acknowledged}");
    check(&client, &[(AUDIT, "2000 t"), ("SELECT count(*) FROM transfer", &acknowledged.to_string())]).await;

    cluster.network().heal();
    until_placed(&client, "leader BETWEEN 2 AND 4").await;
    assert_eq!(run(&client, AUDIT).await, "2000 t");
}

#[tokio::test(start_paused = true)]
async fn a_new_primary_region_among_three_survives_by_default() {
    let mut cluster =
        start_in_virtual_time(ClusterOptions { nodes: 1, disk: Disk::Memory, knobs: Knobs::default() }).await;
    grow(&mut cluster, &["eu", "us"]).await;
    let client = connect(cluster.node(1)).await;
    let survive_after = async |change: &str| {
        execute(&client, &[&format!("ALTER SYSTEM {change}")]).await;
        run(&client, "SHOW cairn.survive").await
    };
    assert_eq!(survive_after("SET cairn.primary_region = 'eu'").await, "zone");
    grow(&mut cluster, &["ap"]).await;
    for (change, survive) in [
        ("SET cairn.primary_region = 'eu'", "zone"),
        ("SET cairn.primary_region = 'us'", "region"),
        ("SET cairn.survive = 'zone'", "zone"),
        ("SET cairn.primary_region = 'eu'", "zone"),
        ("RESET cairn.survive", "region"),
        ("RESET ALL", "zone"),
        ("RESET cairn.survive", "zone"),
    ] {
        assert_eq!(survive_after(change).await, survive, "{change}");
    }
    // A region that is down still counts.
    until_placed(&client, "cardinality(voters) = 3").await;
    cluster.stop(3).await;
    sleep(Duration::from_secs(20)).await;
    assert_eq!(survive_after("SET cairn.primary_region = 'eu'").await, "region");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_from_non_voters_leaves_no_partial_transaction() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::Folder(folder.path().to_owned());
    let mut cluster = Cluster::start(ClusterOptions { nodes: 1, disk, knobs: Knobs::default() }).await.unwrap();
    grow(&mut cluster, &["eu", "eu", "eu"]).await;
    let client = connect(cluster.node(1)).await;
    execute(&client, &BANK).await;
    execute(&client, &["ALTER SYSTEM SET cairn.primary_region = 'eu'"]).await;
    until_placed(&client, "voters <@ '{2,3,4}' AND cardinality(voters) = 3 AND cardinality(replicas) = 4").await;
    // Only the first account has its leader on node 3.
    for (nth, node) in [(0, 2), (1, 2), (2, 3), (3, 2)] {
        let range = run(&client, &format!("SELECT range_id FROM cairn.ranges ORDER BY 1 OFFSET {nth} LIMIT 1")).await;
        execute(&client, &[&format!("ALTER RANGE {range} MOVE LEADER TO {node}")]).await;
    }
    execute(&client, &[TRANSFER, TRANSFER]).await;
    let since = Instant::now();
    let is_complete =
        || format!("SELECT lag_ms + 100 < {} FROM cairn.nodes WHERE node_id = 1", since.elapsed().as_millis());
    while run(&client, &is_complete()).await != "t" {
        sleep(Duration::from_millis(100)).await;
    }

    // The far node gets only a part of the later transfers.
    let (lagging, far) = (cluster.address(2).to_owned(), cluster.address(0).to_owned());
    cluster.network().set_message_filter(move |passage| {
        match passage.is_raft && passage.from == lagging && passage.to == far {
            true => Fate::Drop,
            false => Fate::Deliver,
        }
    });
    transfer_for(&client, Duration::from_secs(3)).await;
    let env = cluster.node(0).env().clone();
    drop(client);
    for node in 0..4 {
        cluster.stop(node).await;
    }

    let data = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).min().unwrap();
    let survivor = Stopped::open(&data, None, &env).unwrap();
    let plan = recovery::plan(&[survivor.look().unwrap()], env.wall_ms(), PlanOptions::default()).unwrap();
    assert!(plan.notes.iter().any(|note| note.contains("up to which they have every commit")), "{:?}", plan.notes);
    survivor.apply(&plan).unwrap();
    drop(survivor);
    cluster.network().heal();
    cluster.restart(0).await.unwrap();
    let client = connect(cluster.node(0)).await;
    check(&client, &[(AUDIT, "2000 t"), ("SELECT count(*) >= 2 FROM transfer", "t"), (TRANSFER, "1 rows")]).await;
    cluster.shut_down().await;
}
