//! `testbed cluster`, which is also `deploy/local-cluster`: a cluster that stays between commands.

use std::path::{Path, PathBuf};

use clap::value_parser;
use rustix::process::Signal;

use super::shape::{NODES_MAX, PORT_STEP};
use super::{Cluster, Node, Partition, Port, Shape, SyncFault, capabilities};
use crate::error::{Error, Result};
use crate::system::daemon::{Lifetime, State};
use crate::system::job::Job;
use crate::system::wait;

/// Start, inspect and break a cluster that keeps running between commands
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Directory of its data, logs and process ids [default: cairn-local-cluster in the temporary directory]
    #[arg(long, global = true, env = "CAIRN_CLUSTER_DIR")]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Start the nodes, with their earlier data if there is any, and wait until every range has its replicas
    Up(UpArguments),
    /// Stop all nodes and remove their data
    Down {
        /// Keep the data for the next `up`
        #[arg(long)]
        keep: bool,
    },
    /// Show which faults work on this machine
    Can,
    #[command(flatten)]
    Action(Action),
}

#[derive(clap::Args)]
struct UpArguments {
    #[arg(value_parser = value_parser!(Node).range(1..=i64::from(NODES_MAX)))]
    count: Node,
    /// Give each node a network namespace, which the network faults need (as root)
    #[arg(long)]
    netns: bool,
    /// With --netns, the nodes have the addresses 10.212.SUBNET.NODE
    #[arg(long, env = "CAIRN_CLUSTER_NET", default_value_t = 1)]
    subnet: u8,
    /// Give each node a file system of this size, which `power-loss` and `disk fill` need (as root)
    #[arg(long, value_name = "MIB", value_parser = value_parser!(u64).range(16..1 << 30))]
    disks: Option<u64>,
    /// Flags for `cairn start`
    #[arg(last = true)]
    flags: Vec<String>,
}

#[derive(clap::Subcommand)]
enum Action {
    /// Show the nodes, the faults and the cluster's health
    Status,
    /// Print the URL of each node
    Urls,
    /// Print a node's process id
    Pid { node: Node },
    /// Print whether a node is running, paused or dead
    State { node: Node },
    /// Print a node's data directory
    Data { node: Node },
    /// Print the path of a node's log
    Log { node: Node },
    /// Start nodes that do not run
    Start(Nodes),
    /// SIGTERM
    Stop(Nodes),
    /// SIGTERM, and a start
    Restart(Nodes),
    /// SIGKILL
    Kill(Nodes),
    /// SIGSTOP
    Pause(Nodes),
    /// SIGCONT
    Resume(Nodes),
    /// SIGKILL, and what was not synced is lost
    PowerLoss(Nodes),
    /// SIGKILL, and all data is lost
    Wipe(Nodes),
    /// Let more nodes join, up to COUNT
    Grow {
        #[arg(value_parser = value_parser!(Node).range(1..=i64::from(NODES_MAX)))]
        count: Node,
    },
    /// Cut links between nodes
    #[command(subcommand)]
    Partition(Partition),
    /// Lose packets between nodes
    Loss {
        #[arg(value_parser = value_parser!(u32).range(..100))]
        percent: u32,
    },
    /// Limit what each node sends, in kbit/s
    Rate { kbit: u32 },
    /// Delay packets between nodes
    Delay { milliseconds: u32 },
    /// Break a node's disk
    #[command(subcommand)]
    Disk(DiskFault),
    /// End all faults of the network and the disks, and resume paused nodes
    Heal,
    /// Wait until every range has its replicas
    Wait,
}

#[derive(clap::Args)]
struct Nodes {
    #[arg(required = true)]
    nodes: Vec<Node>,
}

#[derive(clap::Subcommand)]
enum DiskFault {
    /// Each fdatasync and fsync takes longer
    Slow { node: Node, milliseconds: u64 },
    /// They fail with EIO, from the given call on
    Fail {
        node: Node,
        #[arg(default_value_t = 1, value_parser = value_parser!(u32).range(1..=65535))]
        from_call: u32,
    },
    /// Another file takes all free space but so many MiB
    Fill {
        node: Node,
        #[arg(default_value_t = 0)]
        mib_left: u32,
    },
}

pub fn run(Arguments { dir, verb }: Arguments, binary: PathBuf, base_port: u16) -> Result<()> {
    wait::catch_signals();
    let dir = std::path::absolute(dir.unwrap_or_else(|| std::env::temp_dir().join("cairn-local-cluster")))?;
    match (verb, Cluster::open(&dir)?) {
        (Verb::Can, _) => capabilities::print(),
        (Verb::Up(UpArguments { count, netns, subnet, disks, flags }), existing) => up(
            &dir,
            Shape {
                count,
                binary,
                flags,
                base_port,
                port_step: PORT_STEP,
                subnet: netns.then_some(subnet),
                disk_mib: disks,
            },
            existing,
        ),
        (Verb::Down { .. }, None) => Ok(()),
        (Verb::Down { keep }, Some(cluster)) => {
            let stopped = cluster.stop(&cluster.nodes());
            cluster.shut_down()?;
            if !keep {
                std::fs::remove_dir_all(dir)?;
            }
            stopped
        }
        (Verb::Action(_), None) => {
            Err(Error::Failed(format!("there is no cluster in {}: `up 3` starts one", dir.display())))
        }
        (Verb::Action(action), Some(cluster)) => act(action, cluster),
    }
}

/// An existing cluster keeps its ports and disks. It keeps its flags too, unless new ones are given.
fn up(dir: &Path, wanted: Shape, existing: Option<Cluster>) -> Result<()> {
    let Some(mut cluster) = existing else { return Cluster::create(dir.to_owned(), wanted, Lifetime::Detached)?.up() };
    let shape = &mut cluster.shape;
    let has_other_disks = wanted.disk_mib.is_some() && wanted.disk_mib != shape.disk_mib;
    if (wanted.count, wanted.subnet.is_some()) != (shape.count, shape.subnet.is_some()) || has_other_disks {
        return Err(Error::Usage(format!("{} holds a cluster of another shape: `down` removes it", dir.display())));
    }
    if !wanted.flags.is_empty() {
        shape.flags = wanted.flags;
    }
    cluster.save()?;
    cluster.up()
}

impl Action {
    /// The nodes that it names.
    fn nodes(&self) -> Vec<Node> {
        use Action::*;
        match self {
            Start(it) | Stop(it) | Restart(it) | Kill(it) | Pause(it) | Resume(it) | PowerLoss(it) | Wipe(it) => {
                it.nodes.clone()
            }
            Pid { node } | State { node } | Data { node } | Log { node } => vec![*node],
            Disk(DiskFault::Slow { node, .. } | DiskFault::Fail { node, .. } | DiskFault::Fill { node, .. }) => {
                vec![*node]
            }
            Partition(self::Partition::Isolate { node } | self::Partition::Bridge { node }) => vec![*node],
            Partition(self::Partition::OneWay { from, to }) => vec![*from, *to],
            Partition(self::Partition::Ring) | Grow { .. } | Loss { .. } | Rate { .. } | Delay { .. } => Vec::new(),
            Status | Urls | Heal | Wait => Vec::new(),
        }
    }
}

fn act(action: Action, mut cluster: Cluster) -> Result<()> {
    let (nodes, count) = (action.nodes(), cluster.shape.count);
    if let Some(node) = nodes.iter().find(|node| !cluster.shape.nodes().contains(node)) {
        return Err(Error::Usage(format!("there is no node {node}: the nodes are 1 to {count}")));
    }
    match action {
        Action::Status => print_status(&cluster)?,
        // In one write, because `urls | head -1` closes the pipe after the first line.
        Action::Urls => {
            print!("{}", cluster.shape.nodes().map(|node| cluster.shape.url(node) + "\n").collect::<String>())
        }
        Action::Pid { node } => cluster.process(node).pid().into_iter().for_each(|pid| println!("{pid}")),
        Action::State { node } => println!("{}", state_name(cluster.process(node).state())),
        Action::Data { node } => println!("{}", cluster.data_dir(node).display()),
        Action::Log { node } => println!("{}", cluster.log_path(node).display()),
        Action::Start(_) => cluster.start(&nodes)?,
        Action::Stop(_) => cluster.stop(&nodes)?,
        Action::Restart(_) => cluster.restart(&nodes)?,
        Action::Kill(_) => cluster.kill(&nodes)?,
        Action::Pause(_) => cluster.pause(&nodes),
        Action::Resume(_) => cluster.signal(&nodes, Signal::CONT),
        Action::PowerLoss(_) => cluster.lose_power(&nodes)?,
        Action::Wipe(_) => nodes.iter().try_for_each(|node| cluster.wipe(*node))?,
        Action::Grow { count: wanted } if wanted < count => {
            return Err(Error::Usage(format!(
                "there are {count} nodes already: `cairn node decommission` removes one"
            )));
        }
        Action::Grow { count } => cluster.grow(count)?,
        Action::Partition(partition) => cluster.partition(partition)?,
        Action::Loss { percent } => cluster.lose_packets(percent)?,
        Action::Rate { kbit } => cluster.limit_rate(kbit)?,
        Action::Delay { milliseconds } => cluster.delay(milliseconds)?,
        Action::Disk(DiskFault::Slow { node, milliseconds }) => {
            cluster.break_syncs(node, SyncFault::Delay { milliseconds })?
        }
        Action::Disk(DiskFault::Fail { node, from_call }) => {
            cluster.break_syncs(node, SyncFault::Fail { from_call })?
        }
        Action::Disk(DiskFault::Fill { node, mib_left }) => cluster.fill_disk(node, mib_left.into())?,
        Action::Heal => cluster.heal()?,
        Action::Wait => cluster.until_replicated()?,
    }
    Ok(())
}

fn state_name(state: State) -> &'static str {
    match state {
        State::Running => "running",
        State::Paused => "paused",
        State::Dead => "dead",
    }
}

fn print_status(cluster: &Cluster) -> Result<()> {
    println!("{:5} {:8} {:8} {:46} HTTP", "node", "state", "pid", "SQL");
    for node in cluster.shape.nodes() {
        let (process, url, http) =
            (cluster.process(node), cluster.shape.url(node), cluster.shape.address(node, Port::Http));
        let pid = process.pid().map(|pid| pid.to_string()).unwrap_or_default();
        println!("{node:<5} {:8} {pid:8} {url:46} http://{http}", state_name(process.state()));
    }
    print!("{}", cluster.faults());
    let running = cluster.shape.nodes().find(|node| cluster.process(*node).state() == State::Running);
    let node = running.ok_or_else(|| Error::Failed("no node runs: `up` starts them".to_owned()))?;
    let address = cluster.shape.address(node, Port::Http);
    let (_, report) = Job::start(&mut cluster.cairn(&format!("status --http-addr {address}")))?.outcome()?;
    println!("{}", report.lines().next().unwrap_or_default());
    Ok(())
}
