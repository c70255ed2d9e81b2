//! Several nodes in one process, over an in-process network: for Cairn's own tests, which reach into the nodes.
//! Other programs use [`LocalCluster`](crate::LocalCluster).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Host, Knobs, Os};
use external::ExternalDir;
use keyspace::Locality;
use placement::version::VERSIONS;
use rpc::cluster::Versions;
use rpc::range::ReplicaRole;
use rpc::{InProcessNetwork, Transport};
use storage::{Engine, FreeSpace, MemoryDisk, MemoryEngine, RocksEngine, RocksOptions, StoreDirectory};

use crate::{Addresses, Formation, Home, MemoryHome, Node, NodeConfig, NodeError, RocksHome};

/// Where nodes keep their data.
#[derive(Clone, Debug)]
pub enum Disk {
    /// In memory, and lost when the process ends.
    Memory,
    /// The data directory of a single node. A [`Cluster`] creates one below it for each node.
    Folder(PathBuf),
}

#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub nodes: usize,
    pub disk: Disk,
    pub knobs: Knobs,
}

pub struct Cluster {
    options: ClusterOptions,
    host: Arc<dyn Host>,
    env: Env,
    network: InProcessNetwork,
    slots: Vec<NodeSlot>,
    /// The cluster versions that nodes started from now on support.
    versions: Versions,
    /// The locality of nodes started from now on.
    locality: Locality,
    external_dir: Option<ExternalDir>,
}

/// After this time the wait for replicas logs what it sees.
const SLOW_REPLICATION: Duration = Duration::from_secs(10);

/// The capacity that a disk in memory reports.
const DISK_BYTES: u64 = 1 << 40;

struct NodeSlot {
    address: String,
    disk: SeatDisk,
    node: Option<Node>,
}

enum SeatDisk {
    Memory(MemoryDisk, MemoryHome),
    Folder(PathBuf),
}

impl Cluster {
    /// Starts one node that creates the cluster, and the others, which join it. Returns when each can serve clients
    /// and, with three or more nodes, every range has three voters. Call it inside a tokio runtime.
    pub async fn start(options: ClusterOptions) -> Result<Cluster, NodeError> {
        Cluster::start_on(Arc::new(Os::new()), options).await
    }

    /// As [`Cluster::start`], with the clock, tasks and randomness of `host`.
    pub async fn start_on(host: Arc<dyn Host>, options: ClusterOptions) -> Result<Cluster, NodeError> {
        let mut cluster = Cluster::without_nodes(host, options);
        for _ in 0..cluster.options.nodes {
            cluster.grow().await?;
        }
        cluster.until_replicated().await;
        Ok(cluster)
    }

    /// Starts no node, so that the first one can be configured before [`Cluster::grow`].
    pub fn without_nodes(host: Arc<dyn Host>, options: ClusterOptions) -> Cluster {
        let env = Env::new(host.clone(), options.knobs.clone());
        Cluster {
            options,
            host,
            env,
            network: InProcessNetwork::default(),
            slots: Vec::new(),
            versions: VERSIONS,
            locality: Locality::default(),
            external_dir: None,
        }
    }

    pub fn network(&self) -> &InProcessNetwork {
        &self.network
    }

    /// Nodes that are started from now on act as a build that supports these versions.
    pub fn set_versions(&mut self, versions: Versions) {
        self.versions = versions;
    }

    /// Sets the clocks, tasks and randomness of the nodes that are started from now on.
    pub fn set_host(&mut self, host: Arc<dyn Host>) {
        self.host = host;
    }

    /// Sets the locality of the nodes that are started from now on.
    pub fn set_locality(&mut self, locality: Locality) {
        self.locality = locality;
    }

    /// Sets the external directory of the nodes that are started from now on.
    pub fn set_external_dir(&mut self, external_dir: ExternalDir) {
        self.external_dir = Some(external_dir);
    }

    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// # Panics
    /// If the node is stopped.
    pub fn node(&self, index: usize) -> &Node {
        self.slots[index].node.as_ref().expect("the node is running")
    }

    /// The running nodes.
    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.slots.iter().filter_map(|slot| slot.node.as_ref())
    }

    /// The node's address on the in-process network, for [`InProcessNetwork::isolate`].
    pub fn address(&self, index: usize) -> &str {
        &self.slots[index].address
    }

    /// Sets the address at which a node starts the next time.
    pub fn set_address(&mut self, index: usize, address: &str) {
        self.slots[index].address = address.to_owned();
    }

    /// Gives a stopped node an empty disk in memory, so that it joins as a new node at the same address.
    pub fn wipe(&mut self, index: usize) {
        self.slots[index].disk = SeatDisk::Memory(MemoryDisk::new(), MemoryHome::default());
    }

    /// Sets the free space that a node's disk in memory reports.
    ///
    /// # Panics
    /// If its data are in a folder.
    pub fn set_free_bytes(&self, index: usize, free_bytes: u64) {
        let SeatDisk::Memory(disk, _) = &self.slots[index].disk else {
            panic!("the free space of a folder cannot be set")
        };
        disk.set_free_space(FreeSpace { free_bytes, total_bytes: DISK_BYTES });
    }

    /// See [`MemoryDisk::contains`].
    ///
    /// # Panics
    /// If the node's disk is not in memory.
    pub fn disk_contains(&self, index: usize, needle: &[u8]) -> bool {
        let SeatDisk::Memory(disk, _) = &self.slots[index].disk else { panic!("a folder cannot be searched") };
        disk.contains(needle)
    }

    /// Starts one more node, which joins, and waits until it can serve clients.
    pub async fn grow(&mut self) -> Result<(), NodeError> {
        let index = self.slots.len();
        let disk = match &self.options.disk {
            Disk::Memory => {
                let disk = MemoryDisk::new();
                disk.set_free_space(FreeSpace { free_bytes: DISK_BYTES, total_bytes: DISK_BYTES });
                SeatDisk::Memory(disk, MemoryHome::default())
            }
            Disk::Folder(folder) => SeatDisk::Folder(folder.join(format!("node{}", index + 1))),
        };
        self.slots.push(NodeSlot { address: format!("node{}", index + 1), disk, node: None });
        self.restart(index).await
    }

    /// Stops a node gracefully.
    pub async fn stop(&mut self, index: usize) {
        if let Some(node) = self.slots[index].node.take() {
            node.stop().await;
        }
    }

    /// Starts a stopped node on what its disk holds and waits until it can serve clients.
    pub async fn restart(&mut self, index: usize) -> Result<(), NodeError> {
        self.launch(index).await?.until_ready().await;
        Ok(())
    }

    /// Starts a stopped node, without waiting for the quorum that it needs in order to serve clients.
    pub async fn launch(&mut self, index: usize) -> Result<&Node, NodeError> {
        assert!(self.slots[index].node.is_none(), "a running node is stopped first");
        let slot = &self.slots[index];
        let (engine, home) = self.open(&slot.disk).await?;
        let addresses = Addresses {
            rpc: slot.address.clone(),
            sql: format!("{}-sql", slot.address),
            http: format!("{}-http", slot.address),
        };
        let seeds: Vec<String> =
            self.slots[..index].iter().filter(|slot| slot.node.is_some()).map(|slot| slot.address.clone()).collect();
        let formation = if seeds.is_empty() { Formation::Alone } else { Formation::Join(seeds) };
        let (locality, versions, external_dir) = (self.locality.clone(), self.versions, self.external_dir.clone());
        let config = NodeConfig { addresses, locality, formation, versions, external_dir, ..NodeConfig::default() };
        // Each node has its own metrics.
        let env = Env::new(self.host.clone(), self.options.knobs.clone());
        let transport: Arc<dyn Transport> = self.network.endpoint(&slot.address, self.env.clone());
        let node = Node::start(config, env, engine, home, transport).await?;
        Ok(self.slots[index].node.insert(node))
    }

    /// Waits until every range has as many voters as it should have, and a leader.
    pub async fn until_replicated(&self) {
        let voters = if self.slots.len() >= 3 { 3 } else { 1 };
        let mut log_at = self.env.now() + SLOW_REPLICATION;
        while !self.running().any(|node| is_replicated(node, voters)) {
            if self.env.now() >= log_at {
                let cluster_state = self.running().find_map(|node| node.placement().cluster_state());
                tracing::warn!(?cluster_state, "the ranges are not replicated yet");
                log_at = self.env.now() + SLOW_REPLICATION;
            }
            self.env.sleep(Duration::from_millis(20)).await;
        }
    }

    /// Stops every node.
    pub async fn shut_down(mut self) {
        for index in 0..self.slots.len() {
            self.stop(index).await;
        }
    }

    async fn open(&self, disk: &SeatDisk) -> Result<(Arc<dyn Engine>, Arc<dyn Home>), NodeError> {
        match disk {
            SeatDisk::Memory(disk, home) => Ok((Arc::new(MemoryEngine::open(disk)), Arc::new(home.clone()))),
            SeatDisk::Folder(folder) => {
                let mut tries = 0;
                let engine = loop {
                    let opened = StoreDirectory::open(folder)
                        .and_then(|directory| RocksEngine::open(directory, &RocksOptions::default()));
                    match opened {
                        // Tasks of the previous node may still hold the directory.
                        Err(storage::Error::Unusable(_)) if tries < 100 => {
                            tries += 1;
                            self.env.sleep(Duration::from_millis(20)).await;
                        }
                        opened => break opened?,
                    }
                };
                Ok((Arc::new(engine.clone()), Arc::new(RocksHome(engine))))
            }
        }
    }
}

fn is_replicated(node: &Node, voters: usize) -> bool {
    let Some(cluster_state) = node.placement().cluster_state() else { return false };
    cluster_state.ranges.len() >= 2
        && cluster_state.ranges.iter().all(|range| {
            let voting = range.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).count();
            voting >= voters && range.leader.is_some()
        })
}
