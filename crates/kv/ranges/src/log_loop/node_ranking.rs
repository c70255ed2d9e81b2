//! Which nodes the commits of this node's leaders wait for.
//!
//! A commit needs only a quorum. Appends to the other followers may be held briefly, so that each handles many entries with one
//! wake-up and one sync. All ranges use one ranking, so the appends of a turn go to as few nodes as possible at once. A node moves
//! ahead of those that it beats to an acknowledgement, so one that stalls loses its rank as soon as the held appends are
//! acknowledged. The first appends after a tick go to all at once, which lets a quicker node win its rank back. A quiet node thus
//! defers nothing.
//!
//! The transport holds the appends, so Raft sees only a slower network and keeps its flow control. When the quickest
//! follower stalls, commits take up to 8 ms longer. After a leader fails, the deferred follower may be unable to win
//! the election, which delays it by two ticks.

use std::sync::Arc;

use env::sync::Mutex;
use keyspace::NodeId;

/// One thread's handle to the ranking. It only affects when messages are sent, so it may be stale.
#[derive(Default)]
pub struct NodeRanking {
    ranks: Arc<Mutex<Ranks>>,
    /// True while this thread collects the first appends after a tick.
    is_racing: bool,
}

#[derive(Default)]
struct Ranks {
    /// The nodes that have acknowledged an append, the quickest first.
    nodes: Vec<NodeId>,
    is_race_due: bool,
}

impl Ranks {
    fn of(&self, node: NodeId) -> Option<usize> {
        self.nodes.iter().position(|ranked| *ranked == node)
    }
}

impl NodeRanking {
    /// A handle for another thread.
    pub fn sibling(&self) -> NodeRanking {
        NodeRanking { ranks: self.ranks.clone(), is_racing: false }
    }

    /// Reports that `node` has acknowledged an entry before the nodes in `beaten`.
    pub fn acknowledged(&self, node: NodeId, beaten: impl Iterator<Item = NodeId>) {
        let ranks = &mut *self.ranks.lock();
        let own = ranks.of(node).unwrap_or(ranks.nodes.len());
        if own == ranks.nodes.len() {
            ranks.nodes.push(node);
        }
        let best = beaten.filter_map(|other| ranks.of(other)).fold(own, usize::min);
        ranks.nodes[best..=own].rotate_right(1);
    }

    pub fn tick(&self) {
        self.ranks.lock().is_race_due = true;
    }

    /// True if `needed` of the nodes in `voters` are expected to acknowledge an append before `node`.
    pub fn may_defer(&mut self, node: NodeId, voters: &[NodeId], needed: usize) -> bool {
        let ranks = &mut *self.ranks.lock();
        self.is_racing |= std::mem::take(&mut ranks.is_race_due);
        let own = ranks.of(node).filter(|_| voters.contains(&node)).unwrap_or(usize::MAX);
        let ahead = voters.iter().filter_map(|voter| ranks.of(*voter)).filter(|rank| *rank < own);
        !self.is_racing && ahead.count() >= needed
    }

    /// Reports that this thread has sent the messages of its turn.
    pub fn sent(&mut self) {
        self.is_racing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: [NodeId; 2] = [NodeId(2), NodeId(3)];

    fn deferred(ranking: &mut NodeRanking, voters: &[NodeId]) -> [bool; 2] {
        BOTH.map(|node| ranking.may_defer(node, voters, 1))
    }

    #[test]
    fn a_quorum_gets_each_append_at_once_and_a_stalled_follower_is_replaced() {
        let (ranking, [second, third]) = (&mut NodeRanking::default(), BOTH);
        assert_eq!(deferred(ranking, &BOTH), [false, false], "no follower has responded");
        ranking.acknowledged(third, [second].into_iter());
        ranking.acknowledged(second, [].into_iter());
        assert_eq!(deferred(ranking, &BOTH), [true, false]);
        assert_eq!(deferred(ranking, &[second]), [false, true], "in this range the quickest node lags");
        ranking.acknowledged(second, [third].into_iter());
        assert_eq!(deferred(&mut ranking.sibling(), &BOTH), [false, true]);
    }

    #[test]
    fn one_turn_after_a_tick_sends_to_all_at_once() {
        let ranking = &mut NodeRanking::default();
        ranking.acknowledged(BOTH[0], [].into_iter());
        ranking.tick();
        ranking.sent();
        assert_eq!([deferred(ranking, &BOTH), deferred(ranking, &BOTH)], [[false; 2]; 2]);
        ranking.sent();
        assert_eq!(deferred(ranking, &BOTH), [false, true]);
    }
}
