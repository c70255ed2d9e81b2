//! A cluster forms on an overloaded machine, where any task may stall for longer than an election takes, and from nodes that
//! start at different times.

use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use env::{BoxFuture, Env, Host, Knobs, Mono};
use node::{Addresses, Cluster, Formation, MemoryHome, Node, NodeConfig};
use rpc::InProcessNetwork;
use storage::{MemoryDisk, MemoryEngine};
use tokio::time::sleep;

use crate::cluster::options;
use crate::host::TestHost;

/// The machine is overloaded for this long.
const OVERLOAD: Duration = Duration::from_secs(10);
const STALL_MS_MAX: u64 = 1_200;

struct StallingHost {
    host: Arc<TestHost>,
    /// One in this many polls of a task stalls first.
    odds: u64,
}

impl Host for StallingHost {
    fn spawn(&self, name: &'static str, mut task: BoxFuture<'static, ()>) {
        let (host, odds, mut stall) = (self.host.clone(), self.odds, None::<BoxFuture<'static, ()>>);
        let stalling = std::future::poll_fn(move |cx| {
            if stall.is_none() && host.mono() < Mono(0) + OVERLOAD && host.random_u64().is_multiple_of(odds) {
                stall = Some(host.sleep(Duration::from_millis(host.random_u64() % STALL_MS_MAX)));
            }
            if let Some(sleep) = &mut stall {
                ready!(sleep.as_mut().poll(cx));
                stall = None;
            }
            task.as_mut().poll(cx)
        });
        self.host.spawn(name, Box::pin(stalling));
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn(name, task);
    }

    fn mono(&self) -> Mono {
        self.host.mono()
    }

    fn wall_ms(&self) -> u64 {
        self.host.wall_ms()
    }

    fn random_u64(&self) -> u64 {
        self.host.random_u64()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.host.sleep(duration)
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.host.blocking(work)
    }
}

/// `SEEDS=1000` searches for longer.
#[tokio::test(start_paused = true)]
async fn three_nodes_form_a_cluster_despite_stalls() {
    let seeds = std::env::var("SEEDS").map_or(8, |count| count.parse().expect("SEEDS is a number"));
    for seed in 0..seeds {
        let host = Arc::new(TestHost::new(seed));
        let stalling = Arc::new(StallingHost { host: host.clone(), odds: 8 << (seed % 4) });
        let started = tokio::time::timeout(3 * OVERLOAD, Cluster::start_on(stalling, options(3))).await;
        started.unwrap_or_else(|_| panic!("with seed {seed} the cluster does not form")).unwrap().shut_down().await;
        host.crash();
    }
}

/// Starts the node `a` or `b` of two that form a cluster together.
async fn start_together(
    network: &InProcessNetwork,
    host: Arc<TestHost>,
    name: &str,
    (disk, home): &(MemoryDisk, MemoryHome),
) -> Node {
    let formation = Formation::Together(vec!["a".into(), "b".into()]);
    let addresses = Addresses { rpc: name.into(), ..Addresses::default() };
    let config =
        NodeConfig { addresses, join_timeout: formation.default_timeout(), formation, ..NodeConfig::default() };
    let (env, engine) = (Env::new(host, Knobs::default()), Arc::new(MemoryEngine::open(disk)));
    Node::start(config, env.clone(), engine, Arc::new(home.clone()), network.endpoint(name, env)).await.unwrap()
}

fn empty_directory() -> (MemoryDisk, MemoryHome) {
    (MemoryDisk::new(), MemoryHome::default())
}

#[tokio::test(start_paused = true)]
async fn the_first_node_waits_for_a_peer_that_starts_minutes_later() {
    let host = |seed| Arc::new(TestHost::new(seed));
    let network = InProcessNetwork::default();
    let directories = [empty_directory(), empty_directory()];
    let late = async {
        sleep(Duration::from_secs(480)).await;
        start_together(&network, host(2), "b", &directories[1]).await
    };
    let (first, second) = tokio::join!(start_together(&network, host(1), "a", &directories[0]), late);
    assert!(second.until_ready().await);
    assert_eq!(first.cluster(), second.cluster());
}
