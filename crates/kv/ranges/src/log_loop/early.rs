//! Messages for a range whose split this node has not applied yet.
//!
//! The leader applies a split first and campaigns in the right-hand side at once. Its vote requests can arrive before
//! this node learns that the split is committed. Dropping them would leave the new range without a leader for an
//! election timeout, so they are buffered briefly.

use std::collections::VecDeque;

use keyspace::{RangeId, ReplicaId};

use crate::consensus::RaftMessage;

/// Beyond this the oldest messages are dropped. Raft retransmits them.
const WAITING_MAX: usize = 1024;

#[derive(Default)]
pub struct EarlyMessages {
    waiting: VecDeque<Message>,
}

struct Message {
    tick: u64,
    range: RangeId,
    from: ReplicaId,
    message: RaftMessage,
}

impl EarlyMessages {
    pub fn hold(&mut self, tick: u64, range: RangeId, from: ReplicaId, message: RaftMessage) {
        if self.waiting.len() == WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back(Message { tick, range, from, message });
    }

    /// Takes the messages for `range` in order of arrival. The caller checks their replica ids.
    pub fn take(&mut self, range: RangeId) -> Vec<(ReplicaId, RaftMessage)> {
        let (now, later) = self.waiting.drain(..).partition(|held| held.range == range);
        self.waiting = later;
        let now: VecDeque<Message> = now;
        now.into_iter().map(|held| (held.from, held.message)).collect()
    }

    /// Drops the messages that arrived before `tick`. Their senders have campaigned again by now.
    pub fn forget_before(&mut self, tick: u64) {
        while self.waiting.front().is_some_and(|held| held.tick < tick) {
            self.waiting.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_wait_in_order_and_expire() {
        let mut early = EarlyMessages::default();
        let message = |term| RaftMessage { term, ..RaftMessage::default() };
        for (tick, range) in [(1, 7), (2, 8), (3, 7)] {
            early.hold(tick, RangeId(range), ReplicaId(1), message(tick));
        }
        early.forget_before(2);
        let terms = |taken: Vec<(ReplicaId, RaftMessage)>| taken.iter().map(|(_, m)| m.term).collect::<Vec<_>>();
        assert_eq!(terms(early.take(RangeId(7))), [3]);
        assert_eq!(terms(early.take(RangeId(7))), [] as [u64; 0]);
        assert_eq!(terms(early.take(RangeId(8))), [2]);
        for number in 0..=WAITING_MAX as u64 {
            early.hold(4, RangeId(9), ReplicaId(1), message(number));
        }
        assert_eq!(terms(early.take(RangeId(9))).first(), Some(&1), "the oldest made room");
    }
}
