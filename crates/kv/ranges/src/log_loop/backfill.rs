//! Paces the old log entries that leaders read from disk for lagging followers.
//!
//! All ranges share one window for each node, and take turns in it. So a node that returns costs this one a bounded amount of
//! memory, however many ranges it has missed. Another thread does the reading. Entries that are still in memory are not paced.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{NodeId, RangeId, ReplicaId};
use storage::{LogEntry, LogStore};

use super::job::Job;
use super::replicas::Replicas;
use crate::consensus::{SentEntries, WantedEntries};

/// The size of a window, as a multiple of a snapshot's chunk: 8 MiB by default. The last append may exceed it.
const WINDOW_PARTS: usize = 16;
/// The most appends in a window, each of which is checked in every turn.
const WINDOW_APPENDS: usize = 256;

#[derive(Default)]
pub struct Backfill {
    windows: BTreeMap<NodeId, Window>,
    job: Job<Vec<Fetched>>,
}

/// The appends that may fill one node's window, in round-robin order.
struct Fetch {
    node: NodeId,
    wanted: Vec<(RangeId, WantedEntries)>,
    free_bytes: usize,
}

pub struct Fetched {
    node: NodeId,
    range: RangeId,
    wanted: WantedEntries,
    entries: storage::Result<Vec<LogEntry>>,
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
    /// The tick from which the append counts as lost.
    expires_at_tick: u64,
}

impl Backfill {
    pub fn take_requests(&mut self, replicas: &mut Replicas) {
        for (node, range, follower) in replicas.backfill_requests.drain(..) {
            self.windows.entry(node).or_default().waiting.insert((range, follower));
        }
    }

    pub fn is_idle(&self) -> bool {
        self.windows.is_empty()
    }

    /// Starts to read what fits into the windows, unless a read is running.
    pub fn fetch(&mut self, replicas: &Replicas) {
        if self.windows.is_empty() || self.job.is_running() {
            return;
        }
        let fetches: Vec<Fetch> =
            self.windows.iter_mut().filter_map(|(node, window)| window.plan(*node, replicas)).collect();
        self.windows.retain(|_, window| !window.in_flight.is_empty() || !window.waiting.is_empty());
        if !fetches.is_empty() {
            let engine = replicas.shared.engine.clone();
            let read = move || fetches.into_iter().flat_map(|fetch| fetch.read(engine.logs())).collect::<Vec<_>>();
            self.job.start(&replicas.shared.env, read);
        }
    }

    /// Waits for the running read, whose result belongs to [`Backfill::send`].
    pub async fn fetched(&mut self) -> Vec<Fetched> {
        self.job.finished().await
    }

    /// Queues the appends, which are sent in the next turn.
    pub fn send(&mut self, replicas: &mut Replicas, fetched: Vec<Fetched>) {
        let expires_at_tick = replicas.ticks + replicas.shared.env.knobs().election_ticks;
        for Fetched { node, range, wanted, entries } in fetched {
            let window = self.windows.entry(node).or_default();
            window.last_served = Some((range, wanted.to));
            if entries.is_err() {
                // The next heartbeat asks again.
                window.waiting.remove(&(range, wanted.to));
            }
            let peer = replicas.touch(range).filter(|peer| peer.halted.is_none());
            if let Some(entries) = peer.and_then(|peer| peer.consensus.backfill(&wanted, entries)) {
                window.in_flight.push(Append { range, entries, expires_at_tick });
            }
        }
    }
}

impl Window {
    fn plan(&mut self, node: NodeId, replicas: &Replicas) -> Option<Fetch> {
        self.in_flight.retain(|Append { range, entries, expires_at_tick }| {
            replicas.ticks < *expires_at_tick
                && replicas.peers.get(range).is_some_and(|peer| peer.consensus.is_in_flight(entries))
        });
        let bytes: usize = self.in_flight.iter().map(|append| append.entries.bytes).sum();
        let free_bytes = (WINDOW_PARTS * replicas.shared.env.knobs().snapshot_part_bytes).saturating_sub(bytes);
        if free_bytes == 0 || self.in_flight.len() >= WINDOW_APPENDS {
            return None;
        }
        let mut wanted = Vec::new();
        self.waiting.retain(|(range, follower)| {
            let peer = replicas.peers.get(range).filter(|peer| peer.halted.is_none());
            let Some(entries) = peer.and_then(|peer| peer.consensus.wanted_entries(*follower)) else { return false };
            wanted.push((*range, entries));
            true
        });
        let served = wanted.partition_point(|(range, entries)| Some((*range, entries.to)) <= self.last_served);
        wanted.rotate_left(served);
        wanted.truncate(WINDOW_APPENDS - self.in_flight.len());
        (!wanted.is_empty()).then_some(Fetch { node, wanted, free_bytes })
    }
}

impl Fetch {
    fn read(self, logs: &dyn LogStore) -> Vec<Fetched> {
        let (mut fetched, mut bytes) = (Vec::new(), 0);
        for (range, wanted) in self.wanted {
            let entries = wanted.read(logs);
            bytes += entries.iter().flatten().map(|entry| entry.data.len()).sum::<usize>();
            fetched.push(Fetched { node: self.node, range, wanted, entries });
            if bytes >= self.free_bytes {
                break;
            }
        }
        fetched
    }
}
