//! What a cluster consists of, and the addresses of its nodes.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Nodes are numbered from 1. A node that was wiped keeps its number, and gets a new id in the cluster.
pub type Node = u8;

pub const NODES_MAX: Node = 99;

/// Leaves room for the ports of [`NODES_MAX`] nodes.
pub const PORT_STEP: u16 = 100;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Shape {
    pub count: Node,
    pub binary: PathBuf,
    /// Further flags of `cairn start`, in which `{node}` stands for the node's number.
    pub flags: Vec<String>,
    pub base_port: u16,
    /// On loopback, the distance between the SQL, RPC and HTTP ports of a node. It must exceed `count`.
    pub port_step: u16,
    /// With `Some(net)` each node has a network namespace, and the address 10.212.net.node. Otherwise all are on loopback.
    pub subnet: Option<u8>,
    /// With `Some` each node has a file system of that size.
    pub disk_mib: Option<u64>,
}

#[derive(Clone, Copy)]
pub enum Port {
    Sql = 0,
    Rpc = 1,
    Http = 2,
}

impl Shape {
    pub fn nodes(&self) -> RangeInclusive<Node> {
        1..=self.count
    }

    pub fn others(&self, node: Node) -> Vec<Node> {
        self.nodes().filter(|other| *other != node).collect()
    }

    /// The voters of each range. Fewer than three nodes do not replicate.
    pub fn voters(&self) -> u8 {
        if self.count < 3 { 1 } else { 3 }
    }

    pub fn host(&self, node: Node) -> Ipv4Addr {
        self.subnet.map_or(Ipv4Addr::LOCALHOST, |subnet| Ipv4Addr::new(10, 212, subnet, node))
    }

    pub fn address(&self, node: Node, port: Port) -> SocketAddr {
        let on_loopback = self.base_port + self.port_step * port as u16 + u16::from(node);
        (self.host(node), if self.subnet.is_some() { 15432 + port as u16 } else { on_loopback }).into()
    }

    pub fn url(&self, node: Node) -> String {
        format!("postgresql://root@{}/cairn", self.address(node, Port::Sql))
    }
}
