//! The waits-for graph of one node: which transaction waits for which, over all its ranges.
//!
//! A local cycle is found when its last edge is added, and that wait is the victim. The leader of the system range
//! finds cycles across nodes. It collects the [`WaitsFor::edges`] of all nodes, confirms that the waits still exist,
//! and aborts the victim's wait (protocol.md, rule 10).
//!
//! An edge to a holder is *hard*, and one to a waiter ahead in the queue is *soft*, as in PostgreSQL. If every wait of a
//! cycle has a hard edge to one of its members, the hard edges form a cycle too, and that is a deadlock. Otherwise a wait
//! without such an edge bypasses its queue, which dissolves the cycle.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{Key, RangeId, TxnId};
use rpc::cluster::WaitEdge;
use rpc::range::LockMode;

use super::table::{Blockers, WaitId};

/// The key that is waited for, and in which mode.
pub type Wanted = Option<(Key, LockMode)>;

#[derive(Debug, Default)]
pub struct WaitsFor {
    waits: BTreeMap<WaitId, Wait>,
    by_txn: BTreeMap<TxnId, BTreeSet<WaitId>>,
}

#[derive(Debug)]
struct Wait {
    txn: TxnId,
    range: RangeId,
    wanted: Wanted,
    blockers: Blockers,
    /// Set before the lock table learns of it.
    bypasses: bool,
}

impl Wait {
    fn edges(&self) -> &[TxnId] {
        if self.bypasses { &self.blockers.holders } else { &self.blockers.edges }
    }

    fn holder_among(&self, members: &BTreeSet<TxnId>) -> Option<TxnId> {
        self.blockers.holders.iter().copied().find(|holder| members.contains(holder))
    }
}

/// The actions that the new edges of a wait require.
#[derive(Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Resolution {
    /// The waits that must bypass their queues.
    pub bypassing: Vec<WaitId>,
    /// A cycle that no order of the queues dissolves. It begins with the waiter.
    pub deadlock: Option<Vec<TxnId>>,
}

impl WaitsFor {
    /// Adds a wait. It stays in the graph until it is removed, even if it is part of a deadlock.
    pub fn set(&mut self, id: WaitId, txn: TxnId, range: RangeId, wanted: Wanted, blockers: Blockers) -> Resolution {
        self.waits.insert(id, Wait { txn, range, wanted, blockers, bypasses: false });
        self.by_txn.entry(txn).or_default().insert(id);
        self.resolve(id)
    }

    /// Updates the blockers of a wait, if it is in the graph.
    pub fn update(&mut self, id: WaitId, blockers: Blockers) -> Resolution {
        let Some(wait) = self.waits.get_mut(&id) else { return Resolution::default() };
        let has_same_edges = !wait.bypasses && wait.blockers.edges == blockers.edges;
        wait.blockers = blockers;
        if has_same_edges { Resolution::default() } else { self.resolve(id) }
    }

    /// Returns the member of a cycle to which the wait has a hard edge. Without one, the wait loses its soft edges, and
    /// the caller must let it bypass its queue.
    pub fn hard_edge_or_bypass(&mut self, id: WaitId, members: &BTreeSet<TxnId>) -> Option<TxnId> {
        let wait = self.waits.get_mut(&id)?;
        let holder = wait.holder_among(members);
        wait.bypasses |= holder.is_none();
        holder
    }

    /// Each round leaves one more wait with only hard edges, so the loop ends.
    fn resolve(&mut self, id: WaitId) -> Resolution {
        let mut bypassing = Vec::new();
        while let Some(waits) = self.cycle_through(id) {
            let cycle: Vec<TxnId> = waits.iter().map(|id| self.waits[id].txn).collect();
            let members = cycle.iter().copied().collect();
            // Like PostgreSQL, it begins at the end of the cycle.
            match waits.into_iter().rfind(|id| self.hard_edge_or_bypass(*id, &members).is_none()) {
                Some(soft) => bypassing.push(soft),
                None => return Resolution { bypassing, deadlock: Some(cycle) },
            }
        }
        Resolution { bypassing, deadlock: None }
    }

    pub fn remove(&mut self, id: WaitId) {
        let Some(wait) = self.waits.remove(&id) else { return };
        let waits = self.by_txn.get_mut(&wait.txn).expect("each wait is listed under its transaction");
        waits.remove(&id);
        if waits.is_empty() {
            self.by_txn.remove(&wait.txn);
        }
    }

    /// The range of this wait, if it still exists.
    pub fn stands(&self, txn: TxnId, id: WaitId) -> Option<RangeId> {
        self.waits.get(&id).filter(|wait| wait.txn == txn).map(|wait| wait.range)
    }

    pub fn edges(&self) -> Vec<WaitEdge> {
        let mut edges = Vec::new();
        for (id, wait) in &self.waits {
            edges.extend(wait.edges().iter().map(|holder| WaitEdge {
                waiter: wait.txn,
                holder: *holder,
                range: wait.range,
                wait: id.0,
                wanted: wait.wanted.clone(),
            }));
        }
        edges
    }

    /// The waits on a path from the waiter back to itself, by depth-first search.
    fn cycle_through(&self, id: WaitId) -> Option<Vec<WaitId>> {
        let start = self.waits.get(&id)?.txn;
        let edges_of = |id: WaitId, depth: usize| self.waits[&id].edges().iter().map(move |next| (depth, id, *next));
        // An explicit stack: chains of thousands of waiters are ordinary on a hot key.
        let mut untried: Vec<(usize, WaitId, TxnId)> = edges_of(id, 0).collect();
        let (mut path, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some((depth, wait, next)) = untried.pop() {
            path.truncate(depth);
            path.push(wait);
            if next == start {
                return Some(path);
            }
            if seen.insert(next) {
                untried.extend(self.by_txn.get(&next).into_iter().flatten().flat_map(|id| edges_of(*id, depth + 1)));
            }
        }
        None
    }
}
