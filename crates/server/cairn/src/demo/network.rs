//! The network between the nodes of the demo, which can be partitioned without root.
//!
//! Each node advertises the address of a relay in the demo's process. Across a partition the relay forwards nothing and
//! closes nothing, like a network that drops packets. It finds the node that a connection comes from in `/proc`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

#[derive(Default)]
pub struct Network(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// The process of each node.
    pids: BTreeMap<u32, u32>,
    cut_off: Vec<u32>,
}

impl Network {
    /// Returns the address of a new relay to the node that listens on `address`.
    pub async fn open_relay(&self, node: u32, address: String) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (relay, state) = (listener.local_addr()?, self.0.subscribe());
        tokio::spawn(async move {
            loop {
                if let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(forward(stream, node, address.clone(), state.clone()));
                }
            }
        });
        Ok(relay.to_string())
    }

    pub fn identify(&self, node: u32, pid: Option<u32>) {
        self.0.send_modify(|state| state.pids.extend(pid.map(|pid| (node, pid))));
    }

    /// Separates `nodes` from the others. It replaces the previous partition.
    pub fn partition(&self, nodes: Vec<u32>) {
        self.0.send_modify(|state| state.cut_off = nodes);
    }

    pub fn is_cut_off(&self, node: u32) -> bool {
        self.0.borrow().cut_off.contains(&node)
    }
}

async fn forward(mut source: TcpStream, to: u32, address: String, mut state: watch::Receiver<State>) -> io::Result<()> {
    let (ends, pids) = ((source.peer_addr()?, source.local_addr()?), state.borrow().pids.clone());
    let from = tokio::task::spawn_blocking(move || owner(ends, &pids)).await?;
    let is_cut = |state: &State| from.is_some_and(|from| state.cut_off.contains(&from)) != state.cut_off.contains(&to);
    let mut copying = std::pin::pin!(async {
        let mut target = TcpStream::connect(address).await?;
        source.set_nodelay(true).and(target.set_nodelay(true))?;
        tokio::io::copy_bidirectional(&mut source, &mut target).await.map(drop)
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
