//! Gives each node a network namespace on a bridge, and breaks the links between them.
//!
//! Packets are dropped in the receiver's namespace, and never those of this machine's clients.

use std::fs::File;
use std::process::Command;

use rustix::process::Signal;

use super::delay_line::READY;
use super::{Cluster, Node};
use crate::error::{Context, Error, Result, ensure};
use crate::system::daemon::Daemon;
use crate::system::job::{self, Job};
use crate::system::{is_root, namespace, remove_file, wait};

/// The host part of the bridge's address.
const BRIDGE: Node = 254;

#[derive(Clone, Copy, Debug, clap::Subcommand)]
pub enum Partition {
    /// The node and the others do not hear each other
    Isolate { node: Node },
    /// TO does not hear FROM, and FROM still hears TO
    OneWay { from: Node, to: Node },
    /// The others fall into two halves, which only this node connects
    Bridge { node: Node },
    /// Each node hears a majority, and no two the same one
    Ring,
}

impl Partition {
    /// True if `to` does not hear `from`, which is another of `count` nodes.
    fn cuts(self, count: Node, from: Node, to: Node) -> bool {
        match self {
            Partition::Isolate { node } => from == node || to == node,
            Partition::OneWay { from: sender, to: receiver } => (from, to) == (sender, receiver),
            Partition::Bridge { node } => {
                let half = |other: Node| (other - Node::from(other > node)) % 2;
                from != node && to != node && half(from) != half(to)
            }
            Partition::Ring => (from + count - to) % count > count / 2,
        }
    }
}

/// An nft script that replaces one table by rules for incoming packets.
pub(super) fn filter(table: &str, rules: &str) -> String {
    let chain = format!("chain input {{\ntype filter hook input priority 0\n{rules}}}");
    format!("table inet {table}\ndelete table inet {table}\ntable inet {table} {{\n{chain}\n}}\n")
}

pub(super) fn rate_limit(device: &str, kbit: u32) -> Command {
    job::command(&format!("tc qdisc replace dev {device} root tbf rate {kbit}kbit burst 16k latency 400ms"))
}

impl Cluster {
    fn namespace(&self, node: Node) -> Result<String> {
        let on_loopback =
            || Error::Unsupported("nodes on loopback share one network, and --netns separates them".into());
        Ok(format!("cairn-{}-{node}", self.shape.subnet.ok_or_else(on_loopback)?))
    }

    pub(super) fn in_network_of(&self, node: Node, command: Command) -> Result<Command> {
        if self.shape.subnet.is_some() { namespace::enter(&self.namespace(node)?, command) } else { Ok(command) }
    }

    /// Creates what does not exist yet.
    pub(super) fn create_network(&self) -> Result<()> {
        let Some(subnet) = self.shape.subnet else { return Ok(()) };
        ensure(is_root(), "they need root").or_unsupported("cannot create network namespaces")?;
        let batch = |mut ip: Command, script: String| Job::with_input(ip.args(["-batch", "-"]), &script)?.finish();
        let (bridge, address) = (format!("cairn{subnet}"), self.shape.host(BRIDGE));
        if !self.owns_network() {
            let script =
                format!("link add {bridge} type bridge\naddress add {address}/24 dev {bridge}\nlink set {bridge} up\n");
            batch(Command::new("ip"), script).or_unsupported(format_args!("cannot create the bridge {bridge}"))?;
            std::fs::write(self.dir.join("network"), "")?;
        }
        for node in self.shape.nodes() {
            let (name, address) = (self.namespace(node)?, self.shape.host(node));
            if !namespace::path(&name).exists() {
                let veth = format!("link add {bridge}-{node} type veth peer name eth0 netns {name}");
                batch(
                    Command::new("ip"),
                    format!("netns add {name}\n{veth}\nlink set {bridge}-{node} master {bridge} up\n"),
                )?;
                let ip = namespace::enter(&name, Command::new("ip"))?;
                batch(ip, format!("address add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"))?;
            }
        }
        Ok(())
    }

    /// False if the bridge is gone, as after a reboot, or is that of another cluster with the same subnet.
    fn owns_network(&self) -> bool {
        let exists =
            |subnet| job::command(&format!("ip link show cairn{subnet}")).output().is_ok_and(|it| it.status.success());
        self.dir.join("network").exists() && self.shape.subnet.is_some_and(exists)
    }

    pub(super) fn remove_network(&self) {
        let Some(subnet) = self.shape.subnet.filter(|_| self.owns_network()) else { return };
        for node in self.shape.nodes() {
            self.delay_line(node).signal(Signal::KILL);
            job::run_regardless(&mut job::command(&format!("ip link delete cairn{subnet}-{node}")));
            job::run_regardless(&mut job::command(&format!("ip netns delete cairn-{subnet}-{node}")));
        }
        job::run_regardless(&mut job::command(&format!("ip link delete cairn{subnet}")));
        let _may_be_gone = std::fs::remove_file(self.dir.join("network"));
    }

    /// Replaces a table of each node by its `rules`.
    fn set_filters(&self, table: &str, rules: impl Fn(Node) -> String) -> Result<()> {
        let start = |node| {
            let mut nft = namespace::enter(&self.namespace(node)?, job::command("nft -f -"))?;
            Job::with_input(&mut nft, &filter(table, &rules(node)))
        };
        let jobs: Result<Vec<Job>> = self.shape.nodes().map(start).collect();
        let applied = jobs.and_then(|jobs| jobs.into_iter().try_for_each(|job| job.finish().map(drop)));
        applied.or_unsupported("cannot filter packets (apt-get install nftables)")
    }

    /// Replaces any earlier partition.
    pub fn partition(&self, partition: Partition) -> Result<()> {
        self.set_filters("partition", |to| {
            let unheard = self.shape.others(to).into_iter().filter(|from| partition.cuts(self.shape.count, *from, to));
            unheard.map(|from| format!("ip saddr {} drop\n", self.shape.host(from))).collect()
        })?;
        self.note_fault(&format!("partition: {partition:?}"))
    }

    pub fn lose_packets(&self, percent: u32) -> Result<()> {
        let clients = self.shape.host(BRIDGE);
        self.set_filters("loss", |_| {
            format!("ip saddr != {clients} iifname eth0 numgen random mod 100 < {percent} drop\n")
        })?;
        self.note_fault(&format!("{percent}% of the packets between nodes are lost"))
    }

    pub fn limit_rate(&self, kbit: u32) -> Result<()> {
        for node in self.shape.nodes() {
            let mut tc = namespace::enter(&self.namespace(node)?, rate_limit("eth0", kbit))?;
            job::run(&mut tc).or_unsupported("cannot limit the rate")?;
        }
        self.note_fault(&format!("each node sends at most {kbit} kbit/s"))
    }

    fn delay_line(&self, node: Node) -> Daemon {
        Daemon::at(self.path("delay", node))
    }

    /// Delays the packets between nodes.
    pub fn delay(&self, milliseconds: u32) -> Result<()> {
        for node in self.shape.nodes() {
            let (line, log) = (self.delay_line(node), self.path("delay-log", node));
            // This file name stays valid if the program is rebuilt meanwhile.
            let mut command = namespace::enter(&self.namespace(node)?, Command::new("/proc/self/exe"))?;
            command.args(["delay-line", &milliseconds.to_string()]);
            command.args(self.shape.others(node).into_iter().map(|peer| self.shape.host(peer).to_string()));
            let output = File::create(&log)?;
            line.kill()?;
            line.spawn(command.stdout(output.try_clone()?).stderr(output), self.lifetime)?;
            wait::until("the delay line", 10, || {
                Ok(!line.is_alive() || std::fs::read_to_string(&log)?.starts_with(READY))
            })?;
            if !line.is_alive() {
                remove_file(&self.path("delay", node))?;
                return Err(Error::Unsupported(format!(
                    "cannot delay packets: {}",
                    std::fs::read_to_string(&log)?.trim()
                )));
            }
        }
        self.note_fault(&format!("packets between nodes are delayed by {milliseconds} ms"))
    }

    pub(super) fn heal_network(&self) -> Result<()> {
        let mut has_failed_line = false;
        for node in self.shape.nodes().filter(|_| self.shape.subnet.is_some()) {
            for words in ["nft flush ruleset", "tc qdisc delete dev eth0 root"] {
                job::run_regardless(&mut namespace::enter(&self.namespace(node)?, job::command(words))?);
            }
            has_failed_line |= self.path("delay", node).exists() && !self.delay_line(node).is_alive();
            self.delay_line(node).kill()?;
            remove_file(&self.path("delay", node))?;
        }
        ensure(!has_failed_line, "a delay line had ended early, so packets were not delayed until now")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each of five nodes, the others that it hears.
    fn heard(partition: Partition) -> Vec<Vec<Node>> {
        (1..=5).map(|to| (1..=5).filter(|from| *from != to && !partition.cuts(5, *from, to)).collect()).collect()
    }

    #[test]
    fn a_bridge_joins_two_halves_and_a_ring_has_five_majorities() {
        assert_eq!(
            heard(Partition::Bridge { node: 2 }),
            [vec![2, 4], vec![1, 3, 4, 5], vec![2, 5], vec![1, 2], vec![2, 3]]
        );
        assert_eq!(heard(Partition::Ring), [[2, 3], [3, 4], [4, 5], [1, 5], [1, 2]]);
    }
}
