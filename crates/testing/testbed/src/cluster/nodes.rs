//! Starts, stops and kills the processes of a cluster.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use rustix::process::{RawPid, Signal};

use super::{Cluster, Node, Port};
use crate::error::{Error, Result, ensure};
use crate::system::daemon::Daemon;
use crate::system::wait;

const START_TIMEOUT_SECONDS: u64 = 60;

/// A node's own limit for a graceful stop is 30 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(35);

impl Cluster {
    pub fn process(&self, node: Node) -> Daemon {
        Daemon::at(self.path("pid", node))
    }

    /// The processes of the nodes that are alive.
    pub fn pids(&self) -> Vec<RawPid> {
        self.shape.nodes().filter_map(|node| self.process(node).pid()).collect()
    }

    /// The processor time that each node has used.
    pub fn cpu_seconds(&self) -> Result<Vec<f64>> {
        self.shape.nodes().map(|node| self.process(node).cpu_seconds()).collect()
    }

    pub fn log_path(&self, node: Node) -> PathBuf {
        self.path("log", node)
    }

    pub fn log(&self, node: Node) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log_path(node)).unwrap_or_default()).into_owned()
    }

    /// The end of a node's log, for an error message.
    pub fn log_tail(&self, node: Node) -> String {
        let log = self.log(node);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(5)..].iter().map(|line| format!("\n  {line:.400}")).collect()
    }

    /// Starts the nodes that are not running, and waits until all accept clients.
    pub fn start(&self, nodes: &[Node]) -> Result<()> {
        nodes.iter().try_for_each(|node| self.launch(*node, |_| {}))?;
        nodes.iter().try_for_each(|node| self.until_started(*node))
    }

    /// Starts a node unless it runs. `adjust` may add flags and variables for this start.
    pub fn launch(&self, node: Node, adjust: impl FnOnce(&mut Command)) -> Result<()> {
        if self.process(node).is_alive() {
            return Ok(());
        }
        let mut command = self.in_network_of(node, Command::new(&self.shape.binary))?;
        command.arg("start").arg("--data").arg(self.data_dir(node));
        for (flag, port) in [("--sql-addr", Port::Sql), ("--rpc-addr", Port::Rpc), ("--http-addr", Port::Http)] {
            command.args([flag, &self.shape.address(node, port).to_string()]);
        }
        // Node 1 forms the cluster. Later it joins like the others, in case it has been wiped.
        let peers = if self.is_formed() { self.shape.others(node) } else { (1..node).collect() };
        for peer in peers.into_iter().take(2) {
            command.args(["--join", &self.shape.address(peer, Port::Rpc).to_string()]);
        }
        command.args(self.shape.subnet.map(|_| "--insecure"));
        command.args(self.shape.flags.iter().map(|flag| flag.replace("{node}", &node.to_string())));
        if let Some(count) = self.raft_threads.as_ref().map(|threads| threads.choose(node)) {
            println!("{:11}node {node} starts with --raft-threads {count}", "");
            command.args(["--raft-threads", &count.to_string()]);
        }
        command.stdout(File::create(self.path("out", node))?);
        command.stderr(File::options().create(true).append(true).open(self.log_path(node))?);
        adjust(&mut command);
        self.process(node).spawn(&mut command, self.lifetime)
    }

    pub fn until_started(&self, node: Node) -> Result<()> {
        if self.starts(node)? {
            Ok(())
        } else {
            Err(Error::Failed(format!("node {node} ended:{}", self.log_tail(node))))
        }
    }

    /// Waits for the `ready` line of a node that has been launched. Returns false if it ends first.
    pub fn starts(&self, node: Node) -> Result<bool> {
        let outcome = wait::poll(START_TIMEOUT_SECONDS, || {
            let is_alive = self.process(node).is_alive();
            let is_ready = std::fs::read_to_string(self.path("out", node))?.starts_with("ready");
            Ok((is_ready || !is_alive).then_some(is_ready))
        })?;
        let late = || format!("node {node} was not ready in {START_TIMEOUT_SECONDS} s:{}", self.log_tail(node));
        outcome.ok_or_else(|| Error::Failed(late()))
    }

    /// Sends SIGTERM, which lets a node transfer its leaders first. A node that does not stop is killed, which is an
    /// error.
    pub fn stop(&self, nodes: &[Node]) -> Result<()> {
        self.signal(nodes, Signal::CONT);
        self.signal(nodes, Signal::TERM);
        let stuck: Vec<Node> =
            nodes.iter().copied().filter(|node| !self.process(*node).ends_within(STOP_TIMEOUT)).collect();
        self.kill(&stuck)?;
        ensure(stuck.is_empty(), format_args!("nodes {stuck:?} did not stop, and were killed"))
    }

    pub fn restart(&self, nodes: &[Node]) -> Result<()> {
        self.stop(nodes)?;
        self.start(nodes)
    }

    /// Sends SIGKILL to all of the nodes at the same moment.
    pub fn kill(&self, nodes: &[Node]) -> Result<()> {
        self.signal(nodes, Signal::KILL);
        nodes.iter().try_for_each(|node| self.end_sync_fault(*node).and(self.process(*node).kill()))
    }

    pub fn pause(&self, nodes: &[Node]) {
        self.signal(nodes, Signal::STOP);
    }

    pub(super) fn signal(&self, nodes: &[Node], signal: Signal) {
        nodes.iter().for_each(|node| self.process(*node).signal(signal));
    }
}
