//! Chooses `--raft-threads` for each start of a node, because the default covers only this machine's count of cores.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::shape::Node;

/// With none, the log loop does the work. With more than one, entries are also applied beside Raft.
const COUNTS: [u8; 5] = [0, 1, 2, 4, 4];

pub(super) struct RaftThreads {
    seed: u64,
    /// Each node has its own generator, so that its choices do not depend on the restarts of the others.
    generators: Mutex<BTreeMap<Node, StdRng>>,
}

impl RaftThreads {
    pub fn new(seed: u64) -> RaftThreads {
        RaftThreads { seed, generators: Mutex::default() }
    }

    pub fn choose(&self, node: Node) -> u8 {
        let mut generators = self.generators.lock().unwrap_or_else(PoisonError::into_inner);
        let generator =
            generators.entry(node).or_insert_with(|| StdRng::seed_from_u64(self.seed << 8 | u64::from(node)));
        COUNTS[generator.random_range(0..COUNTS.len())]
    }
}
