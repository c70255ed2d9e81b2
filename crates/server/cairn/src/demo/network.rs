//! The network between the nodes of the demo, which can be partitioned and delayed without root.
//!
//! Each node advertises the address of a relay in the demo's process. Across a partition the relay forwards nothing and
//! closes nothing, like a network that drops packets. It finds the node that a connection comes from in `/proc`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::regions;

/// The most chunks that a delayed connection has in flight in one direction.
const CHUNKS_MAX: usize = 256;
const CHUNK_BYTES: usize = 64 << 10;

pub struct Network {
    state: watch::Sender<State>,
    pub has_regions: bool,
}

#[derive(Default)]
struct State {
    /// The process of each node.
    pids: BTreeMap<u32, u32>,
    cut_off: Vec<u32>,
}

impl Network {
    pub fn new(has_regions: bool) -> Network {
        Network { state: watch::Sender::default(), has_regions }
    }

    pub fn region_of(&self, node: u32) -> Option<&'static str> {
        self.has_regions.then(|| regions::region_of(node))
    }

    /// Returns the address of a new relay to the node that listens on `address`.
    pub async fn open_relay(&self, node: u32, address: String) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (relay, state, has_regions) = (listener.local_addr()?, self.state.subscribe(), self.has_regions);
        tokio::spawn(async move {
            loop {
                if let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(forward(stream, node, address.clone(), state.clone(), has_regions));
                }
            }
        });
        Ok(relay.to_string())
    }

    pub fn identify(&self, node: u32, pid: Option<u32>) {
        self.state.send_modify(|state| state.pids.extend(pid.map(|pid| (node, pid))));
    }

    /// Separates `nodes` from the others. It replaces the previous partition.
    pub fn partition(&self, nodes: Vec<u32>) {
        self.state.send_modify(|state| state.cut_off = nodes);
    }

    pub fn is_cut_off(&self, node: u32) -> bool {
        self.state.borrow().cut_off.contains(&node)
    }
}

async fn forward(
    mut source: TcpStream,
    to: u32,
    address: String,
    mut state: watch::Receiver<State>,
    has_regions: bool,
) -> io::Result<()> {
    let (ends, pids) = ((source.peer_addr()?, source.local_addr()?), state.borrow().pids.clone());
    let from = tokio::task::spawn_blocking(move || owner(ends, &pids)).await?;
    let is_cut = |state: &State| from.is_some_and(|from| state.cut_off.contains(&from)) != state.cut_off.contains(&to);
    let mut copying = std::pin::pin!(async {
        let mut target = TcpStream::connect(address).await?;
        source.set_nodelay(true).and(target.set_nodelay(true))?;
        match from.filter(|_| has_regions).map(|from| regions::delay(from, to)).filter(|delay| !delay.is_zero()) {
            Some(delay) => {
                let ((from_source, to_source), (from_target, to_target)) = (source.split(), target.split());
                tokio::try_join!(copy_after(delay, from_source, to_target), copy_after(delay, from_target, to_source))
                    .map(drop)
            }
            None => tokio::io::copy_bidirectional(&mut source, &mut target).await.map(drop),
        }
    });
    while state.wait_for(|state| !is_cut(state)).await.is_ok() {
        tokio::select! {
            biased;
            Ok(_) = state.wait_for(is_cut) => {}
            outcome = &mut copying => return outcome,
        }
    }
    Ok(())
}

/// Writes each chunk `delay` after it was read.
async fn copy_after(delay: Duration, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let (sent, mut in_flight) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 || sent.send((Instant::now() + delay, buffer[..count].to_vec())).await.is_err() {
                return Ok(());
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = in_flight.recv().await {
            sleep_until(due).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

/// The node whose process has the socket with these local and remote addresses.
fn owner((local, remote): (SocketAddr, SocketAddr), pids: &BTreeMap<u32, u32>) -> Option<u32> {
    let has_port = |field: &str, address: SocketAddr| field.ends_with(&format!(":{:04X}", address.port()));
    let sockets = std::fs::read_to_string("/proc/net/tcp").ok()?;
    let socket = sockets.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, from, to, _, _, _, _, _, _, inode, ..] if has_port(from, local) && has_port(to, remote) => {
            Some(format!("socket:[{inode}]"))
        }
        _ => None,
    })?;
    let has_socket = |pid: u32| {
        let mut files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket.as_str()))
    };
    pids.iter().find(|(_, pid)| has_socket(**pid)).map(|(node, _)| *node)
}
