//! Which followers a leader's commits wait for.
//!
//! A commit needs only a quorum. Appends to the other followers may be held briefly, so that each handles many entries
//! with one wake-up and one sync. The followers are ranked by their acknowledged index, and then by which got there
//! first, so one that stalls loses its rank as soon as the held appends are acknowledged. The first append after a tick
//! goes to all at once, which lets a quicker follower win its rank back. A quiet range thus defers nothing.
//!
//! The transport holds the appends, so Raft sees only a slower network and keeps its flow control. When the quickest
//! follower stalls, commits take up to 8 ms longer. After a leader fails, the deferred follower may be unable to win
//! the election, which delays it by two ticks.

/// The ranking of one leader's voters. It only affects when messages are sent, so it may be stale.
#[derive(Default)]
pub struct VoterRanking {
    /// Replica ids with their acknowledged indexes, the quickest first.
    ranking: Vec<(u64, u64)>,
    /// The end of the log at the last tick.
    ticked_at_index: u64,
}

impl VoterRanking {
    pub fn acknowledged(&mut self, voter: u64, index: u64) {
        match self.ranking.iter_mut().find(|(id, _)| *id == voter) {
            Some((_, matched)) => *matched = index.max(*matched),
            None => self.ranking.push((voter, index)),
        }
        self.ranking.sort_by_key(|(_, matched)| std::cmp::Reverse(*matched));
    }

    pub fn tick(&mut self, last_index: u64) {
        self.ticked_at_index = last_index;
    }

    /// True if `needed` other followers are expected to acknowledge the entries after `index` first.
    pub fn may_defer(&self, follower: u64, index: u64, needed: usize) -> bool {
        index > self.ticked_at_index
            && self.ranking.get(..needed).is_some_and(|quorum| quorum.iter().all(|(id, _)| *id != follower))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_gets_each_append_at_once_and_a_stalled_follower_is_replaced() {
        let mut voter_ranking = VoterRanking::default();
        let deferred =
            |voter_ranking: &VoterRanking, index| [2, 3].map(|follower| voter_ranking.may_defer(follower, index, 1));
        assert_eq!(deferred(&voter_ranking, 5), [false, false], "no follower has responded");
        voter_ranking.acknowledged(3, 6);
        voter_ranking.acknowledged(2, 6);
        assert_eq!(deferred(&voter_ranking, 6), [true, false]);
        voter_ranking.acknowledged(2, 7);
        assert_eq!(deferred(&voter_ranking, 7), [false, true]);
        voter_ranking.tick(8);
        assert_eq!([deferred(&voter_ranking, 8), deferred(&voter_ranking, 9)], [[false, false], [false, true]]);
    }
}
