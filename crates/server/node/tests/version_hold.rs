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
