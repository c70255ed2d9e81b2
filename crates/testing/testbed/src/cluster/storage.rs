//! The data directories of a cluster, and the faults of their disks.

use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;

use super::disk::Disk;
use super::{Cluster, Node};
use crate::error::{Context, Error, Result, ensure};
use crate::system::daemon::Daemon;
use crate::system::{job, remove_file, wait};

/// What happens to a node's calls of `fdatasync` and `fsync`.
#[derive(Clone, Copy, Debug)]
pub enum SyncFault {
    Delay {
        milliseconds: u64,
    },
    /// They fail with EIO, beginning with that call of each thread.
    Fail {
        from_call: u32,
    },
}

impl Cluster {
    fn disk(&self, node: Node) -> Result<Disk> {
        let shared =
            || Error::Unsupported("the nodes share this machine's file system, and --disks separates them".into());
        self.shape.disk_mib.map(|_| Disk { mount_point: self.path("disk", node) }).ok_or_else(shared)
    }

    fn disks(&self) -> impl Iterator<Item = Disk> {
        self.shape.nodes().filter_map(|node| self.disk(node).ok())
    }

    pub fn data_dir(&self, node: Node) -> PathBuf {
        self.disk(node).map_or_else(|_| self.path("node", node), |disk| disk.mount_point.join("node"))
    }

    pub(super) fn mount_disks(&self) -> Result<()> {
        self.disks().try_for_each(|disk| disk.mount(self.shape.disk_mib.unwrap_or_default()))
    }

    pub(super) fn unmount_disks(&self) -> Result<()> {
        self.disks().try_for_each(|disk| disk.unmount())
    }

    pub(super) fn discard_disks(&self) -> Result<()> {
        Ok(self.disks().try_for_each(|disk| remove_file(&disk.image()))?)
    }

    /// Kills the nodes, and discards what they have not synced.
    pub fn lose_power(&self, nodes: &[Node]) -> Result<()> {
        let disks: Vec<Disk> = nodes.iter().map(|node| self.disk(*node)).collect::<Result<_>>()?;
        self.signal(nodes, Signal::KILL);
        disks.iter().try_for_each(Disk::cut_power)?;
        self.kill(nodes)?;
        disks.iter().try_for_each(Disk::unmount)?;
        self.mount_disks()
    }

    /// Kills a node and removes its data. When it starts again, it joins as a new node.
    pub fn wipe(&self, node: Node) -> Result<()> {
        self.kill(&[node])?;
        let data = self.data_dir(node);
        if data.exists() { std::fs::remove_dir_all(&data).context(data.display()) } else { Ok(()) }
    }

    pub fn fill_disk(&self, node: Node, mib_left: u64) -> Result<()> {
        self.disk(node)?.fill(mib_left)?;
        self.note_fault(&format!("the disk of node {node} has {mib_left} MiB left"))
    }

    fn tracer(&self, node: Node) -> Daemon {
        Daemon::at(self.path("tracer", node))
    }

    /// Attaches strace, which also slows the node's other system calls a little.
    pub fn break_syncs(&self, node: Node, fault: SyncFault) -> Result<()> {
        const NEEDS: &str = "cannot attach to the node (apt-get install strace)";
        let injection = match fault {
            SyncFault::Delay { milliseconds } => format!("delay_enter={milliseconds}ms"),
            SyncFault::Fail { from_call } => format!("error=EIO:when={from_call}+"),
        };
        self.end_sync_fault(node)?;
        let (process, tracer, trace) = (self.process(node), self.tracer(node), self.path("trace", node));
        let pid = process.pid().ok_or_else(|| Error::Failed(format!("node {node} does not run")))?;
        let mut strace = job::command(&format!(
            "strace -f -qq -e trace=fdatasync,fsync -e inject=fdatasync,fsync:{injection} -p {pid}"
        ));
        tracer
            .spawn(strace.stdout(Stdio::null()).stderr(File::create(&trace)?), self.lifetime)
            .or_unsupported(NEEDS)?;
        wait::until("strace to attach", 10, || Ok(process.is_traced() || !tracer.is_alive()))?;
        // A node whose sync has failed may have ended already.
        let is_attached = tracer.is_alive() || self.has_failed_sync(node);
        ensure(is_attached, std::fs::read_to_string(&trace)?.trim()).or_unsupported(NEEDS)?;
        self.note_fault(&format!("the syncs of node {node}: {fault:?}"))
    }

    /// True if the latest [`SyncFault::Fail`] has hit a call.
    pub fn has_failed_sync(&self, node: Node) -> bool {
        std::fs::read_to_string(self.path("trace", node)).is_ok_and(|trace| trace.contains("INJECTED"))
    }

    pub(super) fn end_sync_fault(&self, node: Node) -> Result<()> {
        let tracer = self.tracer(node);
        tracer.signal(Signal::INT);
        if tracer.ends_within(Duration::from_secs(2)) { Ok(()) } else { tracer.kill() }
    }

    pub(super) fn heal_storage(&self, node: Node) -> Result<()> {
        self.end_sync_fault(node)?;
        self.disk(node).map_or(Ok(()), |disk| disk.free())
    }
}
