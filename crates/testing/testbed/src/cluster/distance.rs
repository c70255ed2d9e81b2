//! Makes one node of a cluster on loopback a distant one. Each node's peers reach it through a relay, which delays the
//! connections from and to the distant node. Unlike `delay_line`, that needs no privileges.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use super::{Cluster, Node, Port};
use crate::error::Result;

/// The delay in each direction, in microseconds. Clones share it.
#[derive(Clone, Default)]
pub struct Distance(Arc<AtomicU64>);

impl Distance {
    pub fn set_round_trip(&self, time: Duration) {
        self.0.store(time.as_micros() as u64 / 2, Ordering::Relaxed);
    }

    /// Starts the relay of `node`, which lasts as long as this process. Returns the address for the node to advertise.
    pub fn relay(&self, cluster: &Cluster, node: Node, distant: Node) -> Result<SocketAddr> {
        let listener = TcpListener::bind(cluster.shape.address(cluster.shape.count + node, Port::Rpc))?;
        let (address, target) = (listener.local_addr()?, cluster.shape.address(node, Port::Rpc));
        let (distance, process) = (self.clone(), cluster.process(distant));
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let is_distant =
                    node == distant || process.pid().is_some_and(|pid| has_opened(pid, &near).unwrap_or(false));
                let distance = if is_distant { distance.clone() } else { Distance::default() };
                let _the_peer_retries = TcpStream::connect(target).and_then(|far| {
                    distance.carry(near.try_clone()?, far.try_clone()?)?;
                    distance.carry(far, near)
                });
            }
        });
        Ok(address)
    }

    fn carry(&self, mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let (delay, (hold, held)) = (self.0.clone(), mpsc::channel::<(Instant, Vec<u8>)>());
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = from.read(&mut buffer) {
                let due = Instant::now() + Duration::from_micros(delay.load(Ordering::Relaxed));
                if hold.send((due, buffer[..length].to_vec())).is_err() {
                    return;
                }
            }
        });
        std::thread::spawn(move || {
            for (due, bytes) in held {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)?;
            }
            to.shutdown(Shutdown::Both)
        });
        Ok(())
    }
}

/// True if the other end of an accepted connection belongs to this process.
fn has_opened(pid: impl std::fmt::Display, accepted: &TcpStream) -> io::Result<bool> {
    let [source, target] =
        [accepted.peer_addr()?, accepted.local_addr()?].map(|address| format!(":{:04X}", address.port()));
    let table = std::fs::read_to_string(format!("/proc/{pid}/net/tcp"))?;
    let socket = table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, from, to, _, _, _, _, _, _, inode, ..] if from.ends_with(&source) && to.ends_with(&target) => {
            Some(std::path::PathBuf::from(format!("socket:[{inode}]")))
        }
        _ => None,
    });
    let mut files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
    Ok(socket.is_some() && files.any(|file| file.path().read_link().ok() == socket))
}
