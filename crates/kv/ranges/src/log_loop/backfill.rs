//! Paces the old log entries that leaders read from disk for lagging followers.
//!
//! All ranges share one window for each node, and take turns in it. So a node that returns costs this one a bounded amount of
//! memory and of reading in a turn, however many ranges it has missed. Entries that are still in memory are not paced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use keyspace::{NodeId, RangeId, ReplicaId};

use super::peer::Peer;
use super::replicas::Replicas;
use crate::consensus::SentEntries;

/// The size of a window, in parts of a snapshot: 8 MiB by default. The last append may exceed it.
const WINDOW_PARTS: usize = 16;
/// The most appends in a window, each of which is checked in every turn.
const WINDOW_APPENDS: usize = 256;

#[derive(Default)]
pub struct Backfill {
    windows: BTreeMap<NodeId, Window>,
}

#[derive(Default)]
struct Window {
    waiting: BTreeSet<(RangeId, ReplicaId)>,
    last_served: Option<(RangeId, ReplicaId)>,
    in_flight: Vec<Append>,
}

struct Append {
    range: RangeId,
    entries: SentEntries,
    /// From this tick on it counts as lost.
    expires_at_tick: u64,
}

impl Backfill {
    pub fn note_requests(&mut self, peer: &mut Peer) {
        for follower in peer.consensus.take_backfill_requests() {
            if let Some(node) = peer.node_of(follower) {
                self.windows.entry(node).or_default().waiting.insert((peer.replica.range, follower));
            }
        }
    }

    /// Fills the windows. The appends leave with the next turn.
    pub fn send(&mut self, replicas: &mut Replicas) {
        self.windows.retain(|_, window| {
            window.fill(replicas);
            !window.in_flight.is_empty() || !window.waiting.is_empty()
        });
    }
}

impl Window {
    fn fill(&mut self, replicas: &mut Replicas) {
        self.in_flight.retain(|Append { range, entries, expires_at_tick }| {
            replicas.ticks < *expires_at_tick
                && replicas.peers.get(range).is_some_and(|peer| peer.consensus.is_in_flight(entries))
        });
        let knobs = replicas.shared.env.knobs();
        let (bytes_max, expires_at_tick) =
            (WINDOW_PARTS * knobs.snapshot_part_bytes, replicas.ticks + knobs.election_ticks);
        let mut bytes: usize = self.in_flight.iter().map(|append| append.entries.bytes).sum();
        while bytes < bytes_max
            && self.in_flight.len() < WINDOW_APPENDS
            && let Some((range, follower)) = self.next_follower()
        {
            let peer = replicas.touch(range).filter(|peer| peer.halted.is_none());
            if let Some(entries) = peer.and_then(|peer| peer.consensus.backfill(follower)) {
                bytes += entries.bytes;
                self.in_flight.push(Append { range, entries, expires_at_tick });
            } else {
                self.waiting.remove(&(range, follower));
            }
        }
    }

    fn next_follower(&mut self) -> Option<(RangeId, ReplicaId)> {
        let after = self.last_served.map_or(Bound::Unbounded, Bound::Excluded);
        self.last_served = self.waiting.range((after, Bound::Unbounded)).next().or(self.waiting.first()).copied();
        self.last_served
    }
}
