//! The nodes of a run: production code on simulated hosts, disks and network.
//!
//! A *seat* is a simulated machine, with its disk and its clock errors. It outlives its *processes*, each of which is
//! one run of a node from its start to its crash or stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Knobs, Metrics, Mono};
use keyspace::NodeId;
use node::{Addresses, Formation, Home, MemoryHome, Node, NodeConfig};
use rpc::cluster::ClusterState;
use rpc::range::ReplicaRole;
use storage::memory::Faults as DiskFaults;
use storage::{Batch, Durability, Engine, FreeSpace, MemoryDisk, MemoryEngine};

use crate::gateway::{Gateway, Gateways};
use crate::host::{Ambush, DiskDelay};
use crate::world::spawn;
use crate::{ClockFaults, Random, SimHost, SimNetwork, World};

/// The size that a disk reports.
pub const DISK_BYTES: u64 = 1 << 30;

const FIRST_PORT: u16 = 1;

/// Cheap to clone.
#[derive(Clone)]
pub struct SimCluster {
    inner: Arc<Inner>,
}

struct Inner {
    world: World,
    network: SimNetwork,
    knobs: Knobs,
    gateways: Gateways,
    slots: Vec<NodeSlot>,
    /// The metrics of every process that has run.
    metrics: Mutex<Vec<Metrics>>,
    /// The nodes whose disks were lost.
    lost: Mutex<Vec<NodeId>>,
    random: Mutex<Random>,
    /// The region of each seat, if the cluster has regions.
    regions: Mutex<Vec<&'static str>>,
    /// Shared by all nodes, like a network file system.
    external_dir: external::ExternalDir,
}

struct NodeSlot {
    /// The name of the machine.
    address: String,
    /// The port on which the next process listens.
    port: AtomicU16,
    /// The time that each poll of a task takes.
    step_time: Mutex<Duration>,
    disk: MemoryDisk,
    home: Mutex<MemoryHome>,
    /// No process has been started here yet, or the machine is gone.
    is_vacant: AtomicBool,
    clocks: ClockFaults,
    process: Mutex<Option<Process>>,
}

struct Process {
    host: Arc<SimHost>,
    engine: Arc<MemoryEngine>,
    /// Set once the process has found its cluster.
    node: Arc<Mutex<Option<Node>>>,
}

impl SimCluster {
    /// No process runs yet. `clocks` has one entry for each node.
    pub fn new(world: &World, knobs: Knobs, clocks: &[ClockFaults]) -> SimCluster {
        let slot = |(number, clocks): (usize, &ClockFaults)| NodeSlot {
            address: format!("node{}", number + 1),
            port: AtomicU16::new(FIRST_PORT),
            step_time: Mutex::default(),
            disk: MemoryDisk::new(),
            home: Mutex::default(),
            is_vacant: AtomicBool::new(true),
            clocks: *clocks,
            process: Mutex::default(),
        };
        let inner = Inner {
            world: world.clone(),
            network: SimNetwork::new(world),
            knobs: Knobs { checks_invariants: true, ..knobs },
            gateways: Gateways::default(),
            slots: clocks.iter().enumerate().map(slot).collect(),
            metrics: Mutex::default(),
            lost: Mutex::default(),
            regions: Mutex::default(),
            random: Mutex::new(world.split_random()),
            external_dir: external::ExternalDir::in_memory(),
        };
        let cluster = SimCluster { inner: Arc::new(inner) };
        for number in 0..clocks.len() {
            cluster.inner.gateways.set(number, None);
            cluster.set_free_bytes(number, DISK_BYTES);
        }
        cluster
    }

    /// Puts the first three nodes of a larger cluster, or else two, into the region `a`, a fifth one into `c`, and the others into `b`.
    pub fn divide_into_regions(&self) {
        let region = |node: usize| match node {
            _ if node < (self.len() - 1).min(3) => "a",
            4 => "c",
            _ => "b",
        };
        self.set_regions((0..self.len()).map(region).collect());
    }

    /// Sets the region of each seat, from its next process on.
    pub fn set_regions(&self, regions: Vec<&'static str>) {
        *self.inner.regions.lock() = regions;
    }

    pub fn region(&self, node: usize) -> Option<&'static str> {
        self.inner.regions.lock().get(node).copied()
    }

    pub fn len(&self) -> usize {
        self.inner.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.inner.slots.is_empty()
    }

    pub fn network(&self) -> &SimNetwork {
        &self.inner.network
    }

    pub fn gateways(&self) -> &Gateways {
        &self.inner.gateways
    }

    pub fn address(&self, node: usize) -> &str {
        &self.inner.slots[node].address
    }

    /// Starts a node's process. It accepts clients some time later.
    pub fn start(&self, node: usize) {
        let slot = &self.inner.slots[node];
        let host = SimHost::start(&self.inner.world, &slot.address, slot.clocks);
        host.set_step_time(*slot.step_time.lock());
        let running = Arc::new(Mutex::new(None));
        slot.is_vacant.store(false, Ordering::Relaxed);
        let engine = Arc::new(MemoryEngine::open(&slot.disk));
        let process = Process { host: host.clone(), engine: engine.clone(), node: running.clone() };
        let before = slot.process.lock().replace(process);
        assert!(before.is_none_or(|process| !process.host.is_running()), "a seat has one process at a time");
        let env = host.env(self.inner.knobs.clone());
        self.inner.metrics.lock().push(env.metrics().clone());
        let (config, home) = (self.config(node), Arc::new(slot.home.lock().clone()));
        let transport = self.inner.network.endpoint(&config.addresses.rpc, &host);
        let (cluster, life) = (self.clone(), host.clone());
        let work = async move {
            match Node::start(config, env, engine, home, transport).await {
                Ok(started) => cluster.serve(node, life, started, running).await,
                Err(error) => {
                    cluster.inner.world.milestone(format!("{} does not start: {error}", life.name()));
                    life.crash();
                }
            }
        };
        host.spawn("main", Box::pin(work));
    }

    async fn serve(&self, node: usize, host: Arc<SimHost>, started: Node, running: Arc<Mutex<Option<Node>>>) {
        *running.lock() = Some(started.clone());
        let (cluster, life, ready) = (self.clone(), host.clone(), started.clone());
        let open = async move {
            if ready.until_ready().await {
                cluster.inner.world.milestone(format!("{} is ready", life.name()));
                let txn = ready.txn().clone();
                cluster.inner.gateways.set_sql(node, ready.sql());
                cluster.inner.gateways.set(node, Some(Gateway { host: life, txn }));
            }
        };
        host.spawn("open for clients", Box::pin(open));
        let error = started.failed().await;
        self.inner.world.milestone(format!("{} stops: {error}", host.name()));
        host.crash();
    }

    fn config(&self, node: usize) -> NodeConfig {
        let address = |number: usize, part: &str| format!("{}{part}", self.inner.slots[number].address);
        let port = self.inner.slots[node].port.load(Ordering::Relaxed);
        let rpc = address(node, &format!(":{port}"));
        let addresses = Addresses { rpc, sql: address(node, "-sql"), http: address(node, "-http") };
        // A member that has not moved keeps its first list of peers, however stale. Other nodes get names that stay valid.
        let is_unmoved = port == FIRST_PORT;
        let peer_port = if is_unmoved && self.id(node).is_some() { format!(":{FIRST_PORT}") } else { String::new() };
        let formation = match node {
            0 if is_unmoved && self.lost().is_empty() => Formation::Alone,
            _ => Formation::Join((0..self.len()).map(|other| address(other, &peer_port)).collect()),
        };
        // Five nodes are in three zones, so that some placements are better than others.
        let zone = (self.len() == 5).then(|| format!("zone=z{}", node % 3));
        let region = self.inner.regions.lock().get(node).map(|region| format!("region={region}"));
        NodeConfig {
            addresses,
            formation,
            locality: region.or(zone).unwrap_or_default().parse().expect("it is a locality"),
            external_dir: Some(self.inner.external_dir.clone()),
            // The ratio is that of a real node, so that seeds have no cache, a tiny one or a large one.
            cache_bytes: 4 * self.inner.knobs.column_cache_bytes,
            ..NodeConfig::default()
        }
    }

    /// Kills the process and cuts the power. The disk keeps only what the engine's contract guarantees.
    pub fn crash(&self, node: usize) {
        let slot = &self.inner.slots[node];
        self.inner.gateways.set(node, None);
        if let Some(process) = slot.process.lock().take() {
            process.host.crash();
            if let Some(node) = process.node.lock().take() {
                node.break_cycles();
            }
        }
        let mut random = self.inner.random.lock();
        slot.disk.crash(&mut |bound| random.below(bound));
    }

    /// Crashes the process and erases its disk.
    pub fn wipe(&self, node: usize) {
        self.crash(node);
        self.inner.world.milestone(format!("the disk of {} is gone", self.address(node)));
        self.inner.lost.lock().extend(self.id(node));
        let slot = &self.inner.slots[node];
        slot.disk.wipe();
        *slot.home.lock() = MemoryHome::default();
    }

    /// Removes a machine permanently, with its disk.
    pub fn scrap(&self, node: usize) {
        self.wipe(node);
        self.inner.slots[node].is_vacant.store(true, Ordering::Relaxed);
    }

    /// The next process listens at a new address, and the old one refuses connections.
    pub fn change_address(&self, node: usize) {
        let port = self.inner.slots[node].port.fetch_add(1, Ordering::Relaxed) + 1;
        self.inner.world.milestone(format!("{} moves to port {port}", self.address(node)));
    }

    /// Sets the time that each poll of a task takes, from the next process on.
    pub fn set_step_time(&self, node: usize, step: Duration) {
        *self.inner.slots[node].step_time.lock() = step;
    }

    /// See [`SimHost::set_long_steps`].
    pub fn set_long_steps(&self, node: usize, long_steps: Option<(f64, Duration)>) {
        if let Some(host) = self.host(node) {
            host.set_long_steps(long_steps);
        }
    }

    /// The nodes whose disks were lost.
    pub fn lost(&self) -> Vec<NodeId> {
        self.inner.lost.lock().clone()
    }

    /// The node that a seat's disk belongs to.
    pub fn id(&self, node: usize) -> Option<NodeId> {
        Some(NodeId(self.identity(node)?.member?.node))
    }

    pub fn identity(&self, node: usize) -> Option<storage::Identity> {
        self.inner.slots[node].home.lock().identity()
    }

    /// The seats on which no process has been started yet.
    pub fn vacant(&self) -> impl Iterator<Item = usize> {
        (0..self.len()).filter(|node| self.is_vacant(*node))
    }

    fn is_vacant(&self, node: usize) -> bool {
        self.inner.slots[node].is_vacant.load(Ordering::Relaxed)
    }

    /// Ends the run.
    pub fn end(&self) {
        (0..self.len()).for_each(|node| self.crash(node));
    }

    /// True if the node has a process that has not exited.
    pub fn is_running(&self, node: usize) -> bool {
        self.inner.slots[node].process.lock().as_ref().is_some_and(|process| process.host.is_running())
    }

    /// Starts the node if a fault has stopped it or it has exited.
    pub fn revive(&self, node: usize) {
        if !self.is_running(node) && !self.is_vacant(node) {
            self.crash(node);
            self.start(node);
        }
    }

    pub fn pause(&self, node: usize) {
        if let Some(host) = self.host(node) {
            host.pause();
        }
    }

    pub fn resume(&self, node: usize) {
        if let Some(host) = self.host(node) {
            host.resume();
        }
    }

    pub fn step_wall_clock(&self, node: usize, by_ms: i64) {
        if let Some(host) = self.host(node) {
            host.step_wall_clock(by_ms);
        }
    }

    pub fn set_disk_delay(&self, node: usize, delay: DiskDelay) {
        if let Some(host) = self.host(node) {
            host.set_disk_delay(delay);
        }
    }

    pub fn set_ambush(&self, node: usize, ambush: Option<Ambush>) {
        if let Some(host) = self.host(node) {
            host.set_ambush(ambush);
        }
    }

    pub fn set_disk_faults(&self, node: usize, faults: DiskFaults) {
        self.inner.slots[node].disk.set_faults(faults);
    }

    pub fn set_free_bytes(&self, node: usize, free_bytes: u64) {
        self.disk(node).set_free_space(FreeSpace { free_bytes, total_bytes: DISK_BYTES });
    }

    /// Changes a running node's store directly, bypassing its log.
    pub fn write_behind_its_back(&self, node: usize, batch: &Batch) {
        if let Some(process) = &*self.inner.slots[node].process.lock() {
            let _its_disk_has_failed = process.engine.write(batch, Durability::Logged);
        }
    }

    pub fn disk(&self, node: usize) -> &MemoryDisk {
        &self.inner.slots[node].disk
    }

    /// The monotonic clock of a running process.
    pub fn clock(&self, node: usize) -> Option<Mono> {
        self.host(node).map(|host| host.mono())
    }

    fn host(&self, node: usize) -> Option<Arc<SimHost>> {
        self.inner.slots[node].process.lock().as_ref().map(|process| process.host.clone())
    }

    /// The node that runs on a seat, for inspection.
    pub fn node(&self, node: usize) -> Option<Node> {
        let process = self.inner.slots[node].process.lock();
        let process = process.as_ref().filter(|process| process.host.is_running())?;
        process.node.lock().clone()
    }

    pub fn nodes(&self) -> impl Iterator<Item = (usize, Node)> + '_ {
        (0..self.len()).filter_map(|number| Some((number, self.node(number)?)))
    }

    /// The sum of the counter `name` of `/metrics` over all processes that have run.
    pub fn counted(&self, name: &str) -> u64 {
        self.inner.metrics.lock().iter().map(|metrics| metrics.counted(name)).sum()
    }

    /// Runs `work` in the process of `node`. `None` if there is no process, or it ends first.
    pub async fn run_on<T: Send + 'static>(
        &self,
        node: usize,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let gateway = self.inner.gateways.get(node)?;
        gateway.run(work).await
    }

    /// Every replica as its node sees it, for the report of a failure. Learners have a question mark.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        for number in 0..self.len() {
            let Some(node) = self.node(number) else {
                text += &format!("\n  node {}: no process", number + 1);
                continue;
            };
            text += &format!("\n  node {} is {}: {:?}", number + 1, node.id(), node.ready());
            for status in node.store().statuses() {
                let leads = if status.is_leader { " leads" } else { "" };
                let members: Vec<String> = status
                    .descriptor
                    .replicas
                    .iter()
                    .map(|one| {
                        format!("{}/{}{}", one.node, one.replica, if one.role == ReplicaRole::Voter { "" } else { "?" })
                    })
                    .collect();
                text += &format!(
                    "\n    {} {} term {} applied {}{leads}, {} of {}",
                    status.descriptor.id,
                    status.replica,
                    status.term,
                    status.applied,
                    status.descriptor.epoch,
                    members.join(" ")
                );
            }
            for (range, replica, why) in node.store().defects() {
                text += &format!("\n    {range} {replica} is quarantined: {why}");
            }
            for edge in node.store().wait_edges() {
                text += &format!("\n    {} waits for {} at {}", edge.waiter, edge.holder, edge.range);
            }
        }
        text
    }

    /// All nodes and ranges as the leader of the system range sees them.
    pub fn cluster_state(&self) -> Option<ClusterState> {
        self.nodes().find_map(|(_, node)| node.placement().cluster_state())
    }

    /// True if every node accepts clients, and every range has a leader, `voters` voters, and no replica on a lost
    /// disk.
    pub fn is_whole(&self, voters: usize) -> bool {
        let all_ready = (0..self.len()).all(|node| self.is_vacant(node) || self.inner.gateways.get(node).is_some());
        let lost = self.lost();
        let Some(cluster_state) =
            self.cluster_state().filter(|cluster_state| all_ready && cluster_state.ranges.len() >= 2)
        else {
            return false;
        };
        cluster_state.ranges.iter().all(|range| {
            let voting = range.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
            let is_repaired = range.descriptor.replicas.iter().all(|replica| !lost.contains(&replica.node));
            range.leader.is_some() && voting.count() >= voters && is_repaired
        })
    }

    /// Waits until the cluster is whole; `false` if that takes longer than `limit`.
    pub async fn until_whole(&self, voters: usize, limit: Duration) -> bool {
        let begin = self.inner.world.elapsed();
        while !self.is_whole(voters) {
            if self.inner.world.elapsed() - begin > limit {
                return false;
            }
            self.inner.world.sleep(Duration::from_millis(50)).await;
        }
        true
    }

    /// Restarts processes that exit, as a supervisor would.
    pub fn supervise(&self, stop: crate::workload::Shift) {
        let cluster = self.clone();
        spawn(async move {
            while !stop.is_over() {
                cluster.inner.world.sleep(Duration::from_secs(1)).await;
                for node in 0..cluster.len() {
                    let ended = cluster.inner.slots[node]
                        .process
                        .lock()
                        .as_ref()
                        .is_some_and(|process| !process.host.is_running());
                    if ended {
                        cluster.revive(node);
                    }
                }
            }
        });
    }
}
