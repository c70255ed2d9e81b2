//! A held cluster version survives restarts, lets the previous release return, and keeps newer definitions and values out.

use keyspace::cluster_version::V7;
use node::LocalCluster;
use placement::version::VERSIONS;
use rpc::cluster::Versions;

use crate::key_formats::run_script;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_previous_release_starts_until_the_version_is_released() {
    let previous = Versions { max: V7, ..VERSIONS };
    let mut cluster = LocalCluster::start_with_versions(1, previous).await.unwrap();
    run_script(&cluster.url(0), "hold").await;
    for (versions, script) in [(VERSIONS, "held"), (previous, "hold"), (VERSIONS, "released")] {
        cluster.set_versions(versions);
        cluster.restart(0).await.unwrap();
        cluster.until_ready(0).await;
        run_script(&cluster.url(0), script).await;
    }
    cluster.shut_down().await;
}
