//! The nodes of a cluster, and the clients of its ranges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, PinnedMemory};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span};
use placement::Deadlocks;
use placement::version::VERSIONS;
use ranges::{Store, StoreConfig};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{InProcessNetwork, Transport};
use storage::{MemoryDisk, MemoryEngine};
use txn::{MemoryScratch, TxnClient};

use crate::faults::Faults;
use crate::host::TestHost;
use crate::member::{Access, StoreService, join};
use crate::oracle::Oracle;

/// The id of the first range, which must not be that of the system range.
const FIRST_RANGE: u64 = 101;

const DEADLOCK_INTERVAL: Duration = Duration::from_millis(100);

pub struct Cluster {
    env: Env,
    network: InProcessNetwork,
    oracle: Arc<Oracle>,
    pub(crate) faults: Arc<Faults>,
    disks: Vec<MemoryDisk>,
    pub(crate) nodes: Mutex<BTreeMap<NodeId, Node>>,
    /// Those of the nodes, and then those of the gateways.
    clients: Mutex<BTreeMap<NodeId, TxnClient>>,
}

/// A running node.
#[derive(Clone)]
pub(crate) struct Node {
    host: Arc<TestHost>,
    pub engine: Arc<MemoryEngine>,
    pub store: Store,
}

impl Cluster {
    /// Starts nodes 1 to `nodes`, with ranges that begin at `split_keys` and are led by the nodes in turn. The clients run in `env`,
    /// and the stores take their knobs and seeds from it.
    pub async fn start(env: Env, nodes: u64, split_keys: impl IntoIterator<Item = Key>) -> Arc<Cluster> {
        let (network, faults) = (InProcessNetwork::default(), Arc::new(Faults::new(env.clone(), nodes)));
        let carrier = faults.clone();
        network.set_carrier(move |message| carrier.carry(message));
        let cluster = Arc::new_cyclic(|cluster| Cluster {
            oracle: Arc::new(Oracle::new(env.clone(), cluster.clone())),
            env,
            network,
            faults,
            disks: (0..nodes).map(|_| MemoryDisk::new()).collect(),
            nodes: Mutex::default(),
            clients: Mutex::default(),
        });
        let starts = Vec::from_iter(BTreeSet::from_iter(split_keys.into_iter().chain([Key::MIN])));
        let ranges = first_ranges(&starts, nodes);
        for node in (1..=nodes).map(NodeId) {
            cluster.open(node).bootstrap(ranges.clone()).await.expect("the first ranges are created");
        }
        for (start, node) in starts.iter().zip((1..=nodes).cycle()) {
            cluster.move_leader(start, NodeId(node)).await;
        }
        if nodes > 1 {
            cluster.env.spawn("deadlocks", cluster.clone().break_deadlocks());
        }
        cluster
    }

    pub fn env(&self) -> Env {
        self.env.clone()
    }

    pub fn oracle(&self) -> &Oracle {
        &self.oracle
    }

    /// The client of a node, which calls its own replicas directly, or that of a gateway.
    pub fn client(&self, node: NodeId) -> TxnClient {
        self.clients.lock()[&node].clone()
    }

    /// The client of a new gateway, which takes the next node id.
    pub fn gateway(self: &Arc<Self>) -> TxnClient {
        self.gateway_with(|client| client)
    }

    /// Like [`Cluster::gateway`], with a client that `configure` may set up further.
    pub fn gateway_with(self: &Arc<Self>, configure: impl FnOnce(TxnClient) -> TxnClient) -> TxnClient {
        let node = NodeId(self.clients.lock().len() as u64 + 1);
        self.add_client(node, self.endpoint(node), configure)
    }

    /// Cuts a node's power and starts it again. It loses its locks, and its ranges elect their leaders again.
    pub fn restart(self: &Arc<Self>, node: NodeId) {
        self.node(node).host.crash();
        self.disks[node.0 as usize - 1].crash(&mut |_| 0);
        self.open(node);
    }

    pub(crate) fn node(&self, node: NodeId) -> Node {
        self.nodes.lock()[&node].clone()
    }

    pub(crate) fn stores(&self) -> Vec<(NodeId, Store)> {
        self.nodes.lock().iter().map(|(id, node)| (*id, node.store.clone())).collect()
    }

    pub(crate) fn clients(&self) -> Vec<TxnClient> {
        self.clients.lock().values().cloned().collect()
    }

    fn endpoint(&self, node: NodeId) -> Arc<dyn Transport> {
        join(&self.network, self.env(), node, self.disks.len() as u64)
    }

    fn open(self: &Arc<Self>, node: NodeId) -> Store {
        let host = Arc::new(TestHost::with_instant_disk(self.env.random_u64()));
        let env = Env::new(host.clone(), self.env.knobs().clone());
        let engine = Arc::new(MemoryEngine::open(&self.disks[node.0 as usize - 1]));
        let endpoint = join(&self.network, env.clone(), node, self.disks.len() as u64);
        let config = StoreConfig {
            env,
            node,
            engine: engine.clone(),
            network: endpoint.clone(),
            cache_bytes: 0,
            pinned_memory: PinnedMemory::default(),
            on_fatal: Box::new(move |error| panic!("{node}: {error}")),
        };
        let store = Store::open(config).expect("the store opens");
        store.learn_cluster_version(VERSIONS.max);
        endpoint.serve(Arc::new(StoreService(store.clone())));
        self.add_client(node, endpoint, |client| client.with_local_ranges(Arc::new(store.clone())));
        store.connect(Arc::new(Access::new(self.clone(), node)));
        self.nodes.lock().insert(node, Node { host, engine, store: store.clone() });
        store
    }

    fn add_client(
        self: &Arc<Self>,
        node: NodeId,
        endpoint: Arc<dyn Transport>,
        configure: impl FnOnce(TxnClient) -> TxnClient,
    ) -> TxnClient {
        let client = TxnClient::new(self.env(), node, endpoint, self.oracle.clone(), self.clone());
        let client = configure(client.with_scratch(Arc::new(MemoryScratch::default())));
        self.clients.lock().insert(node, client.clone());
        client
    }

    /// A store finds only the deadlocks among its own waits.
    async fn break_deadlocks(self: Arc<Self>) {
        let mut deadlocks = Deadlocks::default();
        loop {
            self.env.sleep(DEADLOCK_INTERVAL).await;
            for (node, store) in self.stores() {
                deadlocks.report(node, store.wait_edges(), self.env.now());
            }
            for cycle in deadlocks.find(self.env.now()) {
                let (node, victim) = cycle.victim();
                self.node(*node).store.break_wait(victim.waiter, victim.wait, cycle.txns());
            }
        }
    }
}

fn first_ranges(starts: &[Key], nodes: u64) -> Vec<RangeDescriptor> {
    let range = |(id, (start, end)): (u64, (&Key, Key))| {
        let voter = |node| ReplicaDescriptor {
            node: NodeId(node),
            replica: ReplicaId(id * 10 + node),
            role: ReplicaRole::Voter,
        };
        RangeDescriptor {
            id: RangeId(id),
            epoch: Epoch { config: 1, span: 1 },
            spans: Span::new(start.clone(), end).into(),
            replicas: (1..=nodes).map(voter).collect(),
        }
    };
    let ends = starts[1..].iter().cloned().chain([Key::MAX]);
    (FIRST_RANGE..).zip(starts.iter().zip(ends)).map(range).collect()
}
