//! A held cluster version survives restarts and lets the previous release return.

use std::time::Duration;

use placement::version::VERSIONS;
use rpc::cluster::Versions;

use crate::cluster::{options, start_in_virtual_time, until};
use crate::sql_client::{connect, run};

#[tokio::test(start_paused = true)]
async fn the_previous_release_starts_until_the_version_is_released() {
    let (held, next) = (VERSIONS.max, Versions { max: VERSIONS.max + 1, ..VERSIONS });
    let hold = |version: u32| format!("ALTER SYSTEM SET cairn.cluster_version_max = {version}");
    let mut cluster = start_in_virtual_time(options(1)).await;
    let client = connect(cluster.node(0)).await;
    assert_eq!([run(&client, &hold(held - 1)).await, run(&client, &hold(held)).await], ["22023", "0 rows"]);
    for versions in [next, VERSIONS, next] {
        cluster.stop(0).await;
        cluster.set_versions(versions);
        cluster.restart(0).await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.node(0).cluster_version(), held);
    }
    assert_eq!(run(&connect(cluster.node(0)).await, &hold(next.max)).await, "0 rows");
    until("raising the version", || cluster.node(0).cluster_version() == next.max).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_starts_at_the_limit_of_its_founder() {
    let options = options(1);
    options.knobs.cluster_version_max.set(VERSIONS.min.into());
    let cluster = start_in_virtual_time(options).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.node(0).cluster_version(), VERSIONS.min);
    let release = format!("ALTER SYSTEM SET cairn.cluster_version_max = {}", VERSIONS.max);
    assert_eq!(run(&connect(cluster.node(0)).await, &release).await, "0 rows");
    until("raising the version", || cluster.node(0).cluster_version() == VERSIONS.max).await;
}
