//! What a node has last heard from the system range's leader.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use env::sync::Mutex;
use env::{Env, Mono};
use keyspace::{Locality, NodeId, Timestamp};
use rpc::cluster::Versions;
use rpc::disks::SlowNode;
use tokio::sync::Notify;

/// The state that this node shares with the system range's leader.
#[derive(Debug, Default)]
pub struct Contact {
    last: Mutex<Option<Mono>>,
    pub(crate) restored: Notify,
    pub(crate) life: Mutex<Timestamp>,
    /// The cluster version that the store has recorded, or 0.
    pub(crate) stored_version: AtomicU32,
    /// The lowest cluster version that this build supports.
    version_min: u32,
    /// The reason why the leader rejects this node.
    pub(crate) refusal: Mutex<Option<String>>,
    /// For each node, the timestamp before which its sessions have ended.
    pub(crate) sessions_over: Mutex<BTreeMap<NodeId, Timestamp>>,
    /// The localities that nodes have declared.
    localities: Mutex<Vec<(NodeId, Locality)>>,
    /// Nodes whose disks are nearly full, with their free bytes.
    pub(crate) low_disks: Mutex<Vec<(NodeId, u64)>>,
    /// The slow nodes, and when the leader reported them.
    pub(crate) slow_nodes: Mutex<(Vec<SlowNode>, Mono)>,
}

impl Contact {
    /// `stored_version` is the result of [`load_version`](crate::load_version).
    pub fn new(stored_version: u32, build: Versions) -> Contact {
        Contact { stored_version: AtomicU32::new(stored_version), version_min: build.min, ..Contact::default() }
    }

    /// When the leader last responded.
    pub fn last(&self) -> Option<Mono> {
        *self.last.lock()
    }

    /// True if the leader has not responded to the last heartbeats.
    pub fn is_overdue(&self, env: &Env) -> bool {
        self.last().is_none_or(|last| env.now().since(last) >= 2 * env.knobs().node_heartbeat)
    }

    /// Records a response of the leader.
    pub fn note_response(&self, now: Mono) {
        *self.last.lock() = Some(now);
    }

    /// Waits for the first heartbeat after a silence so long that the node may have counted as dead. Only one task may
    /// call it.
    pub async fn until_restored(&self) {
        self.restored.notified().await;
    }

    /// The cluster version as far as this node knows it. Newer formats and messages are not used yet.
    pub fn version(&self) -> u32 {
        self.stored_version.load(Ordering::Relaxed).max(self.version_min)
    }

    pub fn refusal(&self) -> Option<String> {
        self.refusal.lock().clone()
    }

    pub fn is_session_over(&self, node: NodeId, began: Timestamp) -> bool {
        self.sessions_over.lock().get(&node).is_some_and(|before| began < *before)
    }

    /// The localities of the nodes, as last reported by the leader.
    pub fn localities(&self) -> Vec<(NodeId, Locality)> {
        self.localities.lock().clone()
    }

    pub fn set_localities(&self, localities: Vec<(NodeId, Locality)>) {
        *self.localities.lock() = localities;
    }

    /// The nodes with nearly full disks and their free bytes, as last reported by the leader.
    pub fn low_disks(&self) -> Vec<(NodeId, u64)> {
        self.low_disks.lock().clone()
    }

    /// The nodes that the leader has last reported as slow, unless their time has run out since.
    pub fn slow_nodes(&self, now: Mono) -> Vec<SlowNode> {
        let (nodes, reported_at) = &*self.slow_nodes.lock();
        let age = now.since(*reported_at);
        nodes
            .iter()
            .filter_map(|slow| Some(SlowNode { remaining: slow.remaining.checked_sub(age)?, ..*slow }))
            .collect()
    }

    /// Sets the incarnation: a timestamp that was issued before this process's first session.
    pub fn set_life(&self, life: Timestamp) {
        *self.life.lock() = life;
    }
}
