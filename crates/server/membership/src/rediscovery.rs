//! Finds the other nodes again while the system range's leader does not respond.
//!
//! Addresses normally come with the response to a heartbeat. That fails if the leader has joined while this node was down, or
//! if so many nodes have new addresses that no leader can be elected. This node then greets every address that it has heard
//! of. What other nodes say may be stale, so an address is adopted only when the node there confirms it.
//!
//! A node whose peers have all moved knows no address to greet. So nodes also greet their dead peers periodically.
//!
//! The leader of the system range keeps connecting to every member, even to one without replicas. A process that starts at such an
//! address with an empty directory thereby learns that it must not create a cluster (`node/listeners/founder`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::Env;
use env::sync::Mutex;
use futures::future::{join_all, join3};
use keyspace::NodeId;
use placement::{Peers, Placement};
use rpc::cluster::{ClusterReply, ClusterRequest, NodeInfo};
use rpc::{Transport, codec};
use storage::Engine;
use tokio::sync::watch;

use crate::contact::Contact;
use crate::stored::keep_peers;

/// The rounds of connections to all members for which one list of them is used.
const ROUNDS_PER_LIST: u32 = 20;

/// The address that each node gave when it last greeted this one.
pub type Greeters = Arc<Mutex<BTreeMap<NodeId, String>>>;

pub struct Rediscovery {
    pub env: Env,
    pub cluster: u64,
    pub own: NodeInfo,
    /// The addresses of `--join`.
    pub seeds: Vec<String>,
    pub greeters: Greeters,
    /// The nodes that an offline recovery has excluded.
    pub lost_nodes: BTreeSet<NodeId>,
    pub peers: Peers,
    pub placement: Placement,
    pub transport: Arc<dyn Transport>,
    pub engine: Arc<dyn Engine>,
    pub contact: Arc<Contact>,
}

impl Rediscovery {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        if env::sabotage("learn_addresses_from_the_leader") {
            return;
        }
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            _never = join3(self.search_while_lost(), self.greet_the_dead(), self.connect_to_members()) => {}
        }
    }

    async fn search_while_lost(&self) {
        loop {
            self.env.sleep(2 * self.env.knobs().node_heartbeat).await;
            if self.contact.is_overdue(&self.env) {
                self.search().await;
            }
        }
    }

    async fn greet_the_dead(&self) {
        loop {
            self.env.sleep(self.env.knobs().node_expiry).await;
            let mut dead = self.peers.list();
            dead.retain(|info| {
                !info.live && info.rpc_address != self.own.rpc_address && !self.lost_nodes.contains(&info.node)
            });
            join_all(dead.iter().map(|info| self.greet(&info.rpc_address))).await;
        }
    }

    async fn connect_to_members(&self) {
        loop {
            let mut members = self.placement.cluster_state().map(|state| state.nodes).unwrap_or_default();
            members.retain(|info| {
                info.silent_ms != NodeInfo::GONE
                    && info.rpc_address != self.own.rpc_address
                    && info.node != self.own.node
            });
            if members.is_empty() {
                self.env.sleep(self.env.knobs().node_expiry).await;
                continue;
            }
            for _ in 0..ROUNDS_PER_LIST {
                members.iter().for_each(|info| self.transport.keep_connected(info.node));
                self.env.sleep(self.env.knobs().node_heartbeat / 2).await;
            }
        }
    }

    async fn search(&self) {
        let mut addresses: Vec<String> = self.greeters.lock().values().chain(&self.seeds).cloned().collect();
        addresses.extend(self.peers.list().into_iter().map(|info| info.rpc_address));
        let mut greeted = BTreeSet::from([self.own.rpc_address.clone()]);
        while !addresses.is_empty() {
            addresses.retain(|address| greeted.insert(address.clone()));
            let lists = join_all(addresses.iter().map(|address| self.greet(address))).await;
            addresses = lists.into_iter().flatten().map(|info| info.rpc_address).collect();
        }
    }

    /// Returns the peers of the node at `address`, if it belongs to this cluster.
    async fn greet(&self, address: &str) -> Vec<NodeInfo> {
        let response = self.transport.ask(address, hello(self.cluster, &self.own));
        match self.env.timeout(self.env.knobs().rpc_timeout, response).await {
            Some(Ok(Ok(ClusterReply::Hello { cluster, node: Some(node), nodes, .. })))
                if cluster == Some(self.cluster) && node != self.own.node && !self.lost_nodes.contains(&node) =>
            {
                if let Some(info) = nodes.iter().find(|info| info.node == node) {
                    self.adopt(info).await;
                }
                nodes
            }
            _ => Vec::new(),
        }
    }

    async fn adopt(&self, info: &NodeInfo) {
        if self.peers.get(info.node).is_some_and(|known| known.rpc_address == info.rpc_address) {
            return;
        }
        tracing::info!(node = %info.node, address = info.rpc_address, "found a node at a new address");
        let found = [NodeInfo { live: true, ..info.clone() }];
        self.transport.learn(&found);
        self.peers.learn(&found);
        if let Err(error) = keep_peers(&self.env, self.engine.clone(), &self.peers).await {
            tracing::error!(%error, "the list of nodes could not be written");
        }
    }
}

/// The greeting of a member.
pub fn hello(cluster: u64, own: &NodeInfo) -> ClusterRequest {
    ClusterRequest::Hello {
        cluster: Some(cluster),
        protocol: u32::from(codec::VERSION),
        address: own.rpc_address.clone(),
    }
}
