//! The nodes of the demo, and what `\demo` does to them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio::sync::watch;
use tokio::time::timeout;

use super::command::Command;
use super::network::Network;
use super::process::Node;
use crate::verb::Failure;

pub const NODES_MAX: u32 = 9;

/// The time that the nodes have to stop by themselves.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time `\demo restart` returns, and the node goes on waiting for a quorum.
const RESTART_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Cluster {
    folder: PathBuf,
    nodes: Vec<Node>,
    network: Network,
    sql_addresses: watch::Sender<Vec<String>>,
}

impl Cluster {
    pub fn new(folder: &Path, has_regions: bool) -> Cluster {
        let sql_addresses = watch::Sender::default();
        Cluster { folder: folder.to_owned(), nodes: Vec::new(), network: Network::new(has_regions), sql_addresses }
    }

    pub fn has_regions(&self) -> bool {
        self.network.has_regions
    }

    /// Those of all nodes, whether they run or not.
    pub fn sql_addresses(&self) -> watch::Receiver<Vec<String>> {
        self.sql_addresses.subscribe()
    }

    pub fn console_url(&self) -> String {
        self.nodes.first().map(|node| format!("http://{}", node.http)).unwrap_or_default()
    }

    /// Returns what to tell the user.
    pub async fn run(&mut self, command: Command) -> Result<String, Failure> {
        match command {
            Command::List => Ok(self.list()),
            Command::Kill(number) => {
                let node = self.node(number)?;
                node.pid().ok_or_else(|| Failure::new(format!("node {number} is down already")))?;
                node.kill().await;
                Ok(format!("Node {number} is killed. \\demo restart {number} starts it again."))
            }
            Command::Restart(number) => self.restart(number).await,
            Command::Add => {
                let number = self.add().await?;
                Ok(format!("Node {number} has joined, and replicas will move to it.\n{}", self.list()))
            }
            Command::Partition(numbers) => {
                numbers.iter().try_for_each(|number| self.node(*number).map(drop))?;
                if self.nodes.iter().all(|node| numbers.contains(&node.number)) {
                    return Err(Failure::new("a partition needs nodes on both sides"));
                }
                self.network.partition(numbers);
                Ok(format!("The network is partitioned. \\demo heal ends it.\n{}", self.list()))
            }
            Command::Heal => {
                self.network.partition(Vec::new());
                Ok("All nodes reach each other.".to_owned())
            }
        }
    }

    pub fn list(&mut self) -> String {
        let line = |node: &mut Node| {
            let process = node.pid().map_or_else(|| "down".to_owned(), |pid| format!("pid {pid}"));
            let side = if self.network.is_cut_off(node.number) { "  cut off" } else { "" };
            let region = self.network.region_of(node.number).map_or_else(String::new, |region| format!("  {region}"));
            format!(
                "  node {}{region}  {process:11}  postgresql://root@{}/cairn  http://{}{side}",
                node.number, node.sql, node.http
            )
        };
        self.nodes.iter_mut().map(line).collect::<Vec<_>>().join("\n")
    }

    /// Starts one more node, and returns which node it is when it is ready.
    pub async fn add(&mut self) -> Result<u32, Failure> {
        let number = self.nodes.len() as u32 + 1;
        if number > NODES_MAX {
            return Err(Failure::new(format!("the demo runs at most {NODES_MAX} nodes")));
        }
        let is_reached = |node: &mut Node| node.pid().is_some() && !self.network.is_cut_off(node.number);
        let seeds: Vec<String> =
            self.nodes.iter_mut().filter_map(|node| is_reached(node).then(|| node.relay.clone())).collect();
        if number > 1 && 2 * seeds.len() <= self.nodes.len() {
            return Err(Failure::new(
                "a new node must reach most of the others: use \\demo restart or \\demo heal first",
            ));
        }
        let mut node = Node::new(&self.folder, number, &self.network).await?;
        node.spawn(&seeds, &self.network)?;
        // The node is listed while it starts, so that it is killed if the demo ends meanwhile.
        if let Err(failure) = self.nodes.push_mut(node).until_ready().await {
            join_all(self.nodes.pop().map(Node::discard)).await;
            return Err(failure);
        }
        self.sql_addresses.send_replace(self.nodes.iter().map(|node| node.sql.clone()).collect());
        Ok(number)
    }

    /// Restarts one node, or all that are down.
    async fn restart(&mut self, number: Option<u32>) -> Result<String, Failure> {
        if let Some(number) = number {
            self.node(number)?.kill().await;
        }
        let mut started = Vec::new();
        for node in &mut self.nodes {
            if number.is_none_or(|number| number == node.number) && node.pid().is_none() {
                node.spawn(&[], &self.network)?;
                started.push(node);
            }
        }
        let lines = try_join_all(started.into_iter().map(until_back)).await?;
        Ok(if lines.is_empty() { "All nodes are running.".to_owned() } else { lines.join("\n") })
    }

    fn node(&mut self, number: u32) -> Result<&mut Node, Failure> {
        let count = self.nodes.len();
        let node = self.nodes.iter_mut().find(|node| node.number == number);
        node.ok_or_else(|| Failure::new(format!("node {number} does not exist; the nodes are 1 to {count}")))
    }

    /// Asks all nodes to stop, and waits. A node that takes too long is left to [`Cluster::kill`].
    pub async fn stop(&mut self) {
        let _some_are_left = timeout(STOP_TIMEOUT, join_all(self.nodes.iter_mut().map(Node::stop))).await;
    }

    /// When it returns no process is left that writes to the folder.
    pub async fn kill(&mut self) {
        join_all(self.nodes.iter_mut().map(Node::kill)).await;
    }
}

/// Returns what to tell the user about a node that has been started again.
async fn until_back(node: &mut Node) -> Result<String, Failure> {
    match timeout(RESTART_TIMEOUT, node.until_ready()).await {
        Ok(outcome) => outcome.map(|()| format!("Node {} is back.", node.number)),
        Err(_) => Ok(format!("Node {} runs, and waits for a quorum.", node.number)),
    }
}
