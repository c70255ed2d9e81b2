//! Heartbeats between nodes. They replace the raft heartbeats of all sleeping ranges that two nodes share, and renew the leases of
//! those ranges (protocol.md, rule 79).
//!
//! ```text
//!   leader's node                                     follower's node
//!     ── Sleep ──────────────────────────────────►   the replica pledges not to vote, in its node's current epoch
//!     ◄──────────────────────── Pledged { epoch } ──
//!     ── NodeHeartbeat { request } ──────────────►
//!     ◄──────────── Supported { request, epoch } ──   "no pledge of this epoch ends within a promise from now"
//! ```
//!
//! The *support* of one node and epoch lasts as long as a lease, from when it was requested. A sleeping leader has a lease while
//! enough of its voters' pledges are supported. A follower that wants to vote again ends the epoch, and waits for the last
//! support to expire. Support is requested only while some lease relies on it, so an idle cluster sends no responses.
//!
//! Heartbeats are handled as they arrive, without the log loop. It only asks which nodes have become silent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use env::{LeaseTime, Mono};
use keyspace::NodeId;

use crate::peer_message::PeerMessage;
use crate::replica::node_lease::Support;

/// For how long support is requested after a lease has last relied on it: a minute.
const WANTED_TICKS: u64 = 600;
/// The requests whose responses are still awaited. Older ones would grant nothing.
const REQUESTS_KEPT: usize = 8;

pub struct NodeHeartbeats {
    /// A random id of this run of the process, by which peers detect a restart. Its epochs and requests count on from it.
    incarnation: u64,
    /// The nodes that share a sleeping range with this one.
    peers: BTreeSet<NodeId>,
    heard: BTreeMap<NodeId, Heard>,
    /// The support that this node gives to others.
    given: BTreeMap<NodeId, Given>,
    /// The support that it has from each node, by epoch.
    received: BTreeMap<(NodeId, u64), Arc<Support>>,
    /// The tick until which each node is asked for support.
    wanted: BTreeMap<NodeId, u64>,
    /// The latest requests, each with the time before it was sent.
    requests: VecDeque<(u64, LeaseTime)>,
}

#[derive(Default)]
struct Heard {
    /// The ticks since its last heartbeat. They do not advance while this node is stalled.
    silent_ticks: u64,
    incarnation: Option<u64>,
    has_restarted: bool,
}

struct Given {
    epoch: u64,
    /// When the node's last request was granted.
    granted_at: Mono,
}

impl NodeHeartbeats {
    pub fn new(incarnation: u64) -> NodeHeartbeats {
        let (peers, heard, given, received, wanted, requests) = Default::default();
        NodeHeartbeats { incarnation, peers, heard, given, received, wanted, requests }
    }

    /// Starts to exchange heartbeats with `node`.
    pub fn expect(&mut self, node: NodeId) {
        self.peers.insert(node);
        self.heard.entry(node).or_default().silent_ticks = 0;
    }

    pub fn set_peers(&mut self, peers: BTreeSet<NodeId>) {
        self.peers = peers;
        self.peers.extend(self.wanted.keys());
        self.received.retain(|_, support| Arc::strong_count(support) > 1);
    }

    /// The heartbeat for each peer. They must be sent after `now`.
    pub fn next_heartbeats(&mut self, tick: u64, now: LeaseTime) -> Vec<(NodeId, PeerMessage)> {
        let relied_on = self.received.iter().filter(|(_, support)| support.take_use());
        self.wanted.extend(relied_on.map(|((node, _), _)| (*node, tick + WANTED_TICKS)));
        self.wanted.retain(|_, until| tick < *until);
        let request = self.requests.back().map_or(self.incarnation, |(last, _)| last.wrapping_add(1));
        if self.requests.len() == REQUESTS_KEPT {
            self.requests.pop_front();
        }
        self.requests.push_back((request, now));
        let heartbeat = |node: &NodeId| {
            let request = self.wanted.contains_key(node).then_some(request);
            (*node, PeerMessage::NodeHeartbeat { incarnation: self.incarnation, request })
        };
        self.peers.iter().map(heartbeat).collect()
    }

    /// Records a heartbeat that has arrived at or before `now`, and returns the response to its request.
    pub fn receive(&mut self, node: NodeId, incarnation: u64, request: Option<u64>, now: Mono) -> Option<PeerMessage> {
        let heard = self.heard.entry(node).or_default();
        heard.has_restarted |= heard.incarnation.replace(incarnation).is_some_and(|before| before != incarnation);
        heard.silent_ticks = 0;
        let (request, given) = (request?, self.given_to(node));
        given.granted_at = given.granted_at.max(now);
        Some(PeerMessage::Supported { request, epoch: given.epoch })
    }

    /// Counts a tick. Returns the nodes that have restarted, or have now been silent for more than `silence` ticks.
    pub fn take_lost(&mut self, silence: u64) -> Vec<NodeId> {
        let mut lost = Vec::new();
        self.heard.retain(|node, heard| {
            heard.silent_ticks += 1;
            let is_silent = heard.silent_ticks > silence;
            lost.extend((std::mem::take(&mut heard.has_restarted) || is_silent).then_some(*node));
            !is_silent
        });
        lost
    }

    // ---- as a follower ----

    fn given_to(&mut self, node: NodeId) -> &mut Given {
        self.given.entry(node).or_insert(Given { epoch: self.incarnation, granted_at: Mono::default() })
    }

    /// The epoch for a pledge to a leader on `node`.
    pub fn epoch_for(&mut self, node: NodeId) -> u64 {
        self.given_to(node).epoch
    }

    /// Ends an epoch, unless it has ended. Returns the time from which its last support has run.
    pub fn end_epoch(&mut self, node: NodeId, epoch: u64) -> Mono {
        let given = self.given_to(node);
        if given.epoch == epoch && !env::sabotage("support_a_withdrawn_pledge") {
            given.epoch = epoch.wrapping_add(1);
        }
        given.granted_at
    }

    // ---- as a leader ----

    /// Asks a node for support from the next heartbeat on.
    pub fn want_support(&mut self, node: NodeId, tick: u64) {
        self.peers.insert(node);
        self.wanted.insert(node, tick + WANTED_TICKS);
    }

    pub fn support(&mut self, node: NodeId, epoch: u64) -> Arc<Support> {
        self.received.entry((node, epoch)).or_default().clone()
    }

    /// Records a response, which extends the node's support to `lease` after the request.
    pub fn supported(&mut self, node: NodeId, request: u64, epoch: u64, lease: Duration) {
        if let Some((_, asked)) = self.requests.iter().find(|(known, _)| *known == request) {
            self.received.entry((node, epoch)).or_default().extend(*asked + lease);
        }
    }
}
