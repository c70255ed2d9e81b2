//! A cluster inside the calling process, for the tests of programs that use Cairn.

use std::net::SocketAddr;

use env::{Env, Knobs};
use pgfront::{Front, Limits};
use security::{Security, SecurityConfig};
use tokio::sync::watch;

use crate::listeners::{accept_clients, bind, listen_error};
use crate::{Cluster, ClusterOptions, Disk, Node, NodeError};

const ANY_PORT: &str = "127.0.0.1:0";

/// Nodes that keep their data in memory, and that any PostgreSQL client reaches on a loopback port each.
///
/// The nodes run on the caller's tokio runtime, and are numbered from 0. A method panics if it gets the number of a
/// node that does not exist.
///
/// ```no_run
/// # async fn test() -> Result<(), Box<dyn std::error::Error>> {
/// let mut cluster = node::LocalCluster::start(3).await?;
/// let (client, connection) = tokio_postgres::connect(&cluster.url(0), tokio_postgres::NoTls).await?;
/// tokio::spawn(connection);
/// cluster.stop(2).await;
/// client.batch_execute("CREATE TABLE survivors (id int PRIMARY KEY)").await?;
/// cluster.shut_down().await;
/// # Ok(()) }
/// ```
pub struct LocalCluster {
    cluster: Cluster,
    ports: Vec<Port>,
}

/// The SQL port of one node. It outlives restarts, and refuses clients with 57P03 while the node is not ready.
struct Port {
    address: SocketAddr,
    /// `None` while the node is stopped.
    node: watch::Sender<Option<Node>>,
    /// The port closes when this is dropped.
    _listening: watch::Sender<bool>,
}

impl LocalCluster {
    /// Starts at least one node. Returns when all accept clients and, from three nodes on, any one may be lost.
    pub async fn start(nodes: usize) -> Result<LocalCluster, NodeError> {
        if nodes == 0 {
            return Err(NodeError::Config("a cluster needs at least one node".into()));
        }
        let options = ClusterOptions { nodes, disk: Disk::Memory, knobs: Knobs::default() };
        let cluster = Cluster::start(options).await?;
        let mut ports = Vec::new();
        for node in cluster.running() {
            ports.push(Port::open(node).await?);
        }
        Ok(LocalCluster { cluster, ports })
    }

    /// The URL of a node, for the user `root` and the database `cairn`. It stays the same across restarts.
    pub fn url(&self, node: usize) -> String {
        format!("postgresql://root@{}/cairn", self.ports[node].address)
    }

    /// Starts one more node, and returns which node it is when it accepts clients. This needs a quorum.
    pub async fn add(&mut self) -> Result<usize, NodeError> {
        let node = self.ports.len();
        self.cluster.grow().await?;
        self.ports.push(Port::open(self.cluster.node(node)).await?);
        Ok(node)
    }

    /// Ends the sessions of a node and stops it, if it runs. Its data stays.
    pub async fn stop(&mut self, node: usize) {
        if let Some(running) = self.ports[node].node.send_replace(None) {
            running.sql().terminate_sessions();
        }
        self.cluster.stop(node).await;
    }

    /// Stops a node if it runs, and starts it again. It accepts clients once it reaches a quorum: see
    /// [`LocalCluster::until_ready`].
    pub async fn restart(&mut self, node: usize) -> Result<(), NodeError> {
        self.stop(node).await;
        let started = self.cluster.launch(node).await?.clone();
        self.ports[node].node.send_replace(Some(started));
        Ok(())
    }

    /// Waits until a node accepts clients.
    ///
    /// # Panics
    /// If the node is stopped.
    pub async fn until_ready(&self, node: usize) {
        self.cluster.node(node).until_ready().await;
    }

    /// Drops all messages between these nodes and the others, until [`LocalCluster::heal`] or the next partition.
    /// Clients still reach every node.
    pub fn partition(&self, nodes: &[usize]) {
        let addresses: Vec<&str> = nodes.iter().map(|node| self.cluster.address(*node)).collect();
        self.cluster.network().isolate(&addresses);
    }

    pub fn heal(&self) {
        self.cluster.network().heal();
    }

    /// Stops all nodes and frees their memory. Without it they run until the runtime ends.
    pub async fn shut_down(mut self) {
        for node in 0..self.ports.len() {
            self.stop(node).await;
        }
    }
}

impl Port {
    async fn open(node: &Node) -> Result<Port, NodeError> {
        let (env, listener) = (Env::os(), bind(ANY_PORT).await?);
        let address = listener.local_addr().map_err(|error| listen_error(ANY_PORT, &error))?;
        let (node, current) = watch::channel(Some(node.clone()));
        let gateway = move || current.borrow().as_ref().and_then(Node::gateway);
        let security = Security::start(&env, SecurityConfig::default())?;
        let front = Front::new(env.clone(), gateway, security, Limits::default());
        let listening = watch::Sender::new(true);
        env.spawn("sql", accept_clients(listener, env.clone(), front, listening.subscribe()));
        Ok(Port { address, node, _listening: listening })
    }
}
