//! A cluster of real processes on this machine, and the faults that it should survive.
//!
//! All its state is in one directory, so that `testbed cluster` can drive it across invocations.

pub mod capabilities;
pub mod cli;
pub mod delay_line;
mod disk;
mod distance;
mod inspect;
mod network;
mod nodes;
mod postgres;
mod raft_threads;
mod session;
mod shape;
mod storage;

use std::io::Write;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

pub use self::distance::Distance;
pub use self::network::Partition;
pub use self::postgres::Postgres;
use self::raft_threads::RaftThreads;
pub use self::session::Session;
pub use self::shape::{Node, PORT_STEP, Port, Shape};
pub use self::storage::SyncFault;
use crate::error::{Context, Result, ensure};
use crate::system::daemon::Lifetime;
use crate::system::{remove_file, wait};

const SHAPE_FILE: &str = "shape.json";

/// Lists the faults that have not been healed.
const FAULTS_FILE: &str = "faults";

/// Exists once the first nodes have formed the cluster.
const FORMED_FILE: &str = "formed";

/// An attached cluster is shut down on drop. Its directory stays.
pub struct Cluster {
    pub shape: Shape,
    dir: PathBuf,
    lifetime: Lifetime,
    /// `None` leaves the count to the nodes.
    raft_threads: Option<RaftThreads>,
}

impl Cluster {
    /// Starts nothing yet.
    pub fn create(dir: PathBuf, shape: Shape, lifetime: Lifetime) -> Result<Cluster> {
        let advice = "run `make build`, or name another one with --binary";
        ensure(shape.binary.is_file(), format_args!("there is no binary {}: {advice}", shape.binary.display()))?;
        std::fs::create_dir_all(&dir).context(dir.display())?;
        // The directory is removed with the cluster.
        ensure(dir.read_dir()?.next().is_none(), format_args!("{} is not empty", dir.display()))?;
        let cluster = Cluster { shape, dir, lifetime, raft_threads: None };
        cluster.save()?;
        Ok(cluster)
    }

    /// The cluster that an earlier invocation has left in `dir`, if there is one.
    pub fn open(dir: &Path) -> Result<Option<Cluster>> {
        let path = dir.join(SHAPE_FILE);
        let Ok(text) = std::fs::read_to_string(&path) else { return Ok(None) };
        let shape = serde_json::from_str(&text).context(format_args!("{} is damaged", path.display()))?;
        Ok(Some(Cluster { shape, dir: dir.to_owned(), lifetime: Lifetime::Detached, raft_threads: None }))
    }

    /// Gives each later start of a node another count of Raft threads, unless the environment sets one.
    pub fn vary_raft_threads(&mut self, seed: u64) {
        self.raft_threads = std::env::var_os("CAIRN_RAFT_THREADS").is_none().then(|| RaftThreads::new(seed));
    }

    fn save(&self) -> Result<()> {
        Ok(std::fs::write(self.dir.join(SHAPE_FILE), serde_json::to_string_pretty(&self.shape)? + "\n")?)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// A file or directory that belongs to one node.
    pub fn path(&self, name: &str, node: Node) -> PathBuf {
        self.dir.join(format!("{name}{node}"))
    }

    pub fn nodes(&self) -> Vec<Node> {
        self.shape.nodes().collect()
    }

    fn is_formed(&self) -> bool {
        self.dir.join(FORMED_FILE).exists()
    }

    /// Starts all nodes, and waits until every range has its replicas.
    pub fn up(&self) -> Result<()> {
        self.create_network()?;
        self.mount_disks()?;
        if self.is_formed() {
            self.start(&self.nodes())?;
        } else {
            // One at a time, so that their ids are their numbers.
            self.shape.nodes().try_for_each(|node| self.start(&[node]))?;
            std::fs::write(self.dir.join(FORMED_FILE), "")?;
        }
        self.until_replicated()
    }

    /// Lets further nodes join, up to `count`.
    pub fn grow(&mut self, count: Node) -> Result<()> {
        let new = self.shape.count + 1..=count;
        self.shape.count = self.shape.count.max(count);
        self.save()?;
        self.create_network()?;
        self.mount_disks()?;
        new.into_iter().try_for_each(|node| self.start(&[node]))?;
        self.until_replicated()
    }

    /// Ends all faults of the network and the disks, and resumes paused nodes.
    pub fn heal(&self) -> Result<()> {
        wait::check_interrupt()?;
        for node in self.shape.nodes() {
            self.heal_storage(node)?;
            self.process(node).signal(Signal::CONT);
        }
        self.heal_network()?;
        Ok(remove_file(&self.dir.join(FAULTS_FILE))?)
    }

    fn note_fault(&self, description: &str) -> Result<()> {
        let mut file = std::fs::File::options().create(true).append(true).open(self.dir.join(FAULTS_FILE))?;
        Ok(writeln!(file, "{description}")?)
    }

    /// One line for each fault that has been injected since the last [`Cluster::heal`].
    fn faults(&self) -> String {
        std::fs::read_to_string(self.dir.join(FAULTS_FILE)).unwrap_or_default()
    }

    /// Kills what still runs, and removes the network and the mounts. Works after an interruption too.
    fn shut_down(&self) -> Result<()> {
        let killed = self.kill(&self.nodes());
        self.remove_network();
        self.unmount_disks()?;
        remove_file(&self.dir.join(FAULTS_FILE))?;
        killed
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.lifetime != Lifetime::Detached
            && let Err(error) = self.shut_down().and_then(|()| self.discard_disks())
        {
            eprintln!("testbed: cannot clean up {}: {error}", self.dir.display());
        }
    }
}
