//! The estimated processor time of nodes and ranges, as the views and the console show it.

use std::collections::BTreeMap;

use keyspace::Key;

/// Loads are in cores, by the id of the node or range.
#[derive(Debug, Default)]
pub struct Loads {
    pub nodes: BTreeMap<u64, f64>,
    /// Those of the leader and the followers together. Idle ranges are left out.
    pub ranges: BTreeMap<u64, f64>,
    /// A recent key of each range that is too busy, and that a split would not relieve because its keys ascend.
    pub ascending: BTreeMap<u64, Key>,
}

impl Loads {
    /// A node's part of the load of all nodes, from 0 to 1. `None` if the cluster is idle.
    pub fn share_of(&self, node: u64) -> Option<f64> {
        let all: f64 = self.nodes.values().sum();
        self.nodes.get(&node).filter(|_| all > 0.0).map(|load| load / all)
    }
}
