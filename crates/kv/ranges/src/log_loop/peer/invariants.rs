//! The invariants of a replica. They hold whenever it is halted, or the log loop has taken all of raft's output.
//!
//! ```text
//!   flushed ≤ applied < unapplied entries ≤ committed ≤ last
//!             applied < proposals in flight           ≤ last
//! ```

use super::Peer;

impl Peer {
    pub fn check_invariants(&self) {
        if self.halted.is_some() {
            // Its log and its state may disagree, because of a defect or a snapshot.
            assert!(self.replica.leadership.ticket().is_none(), "a halted replica does not serve");
            return;
        }
        assert!(self.applied.index <= self.consensus.committed_index(), "only committed entries are applied");
        assert!(self.consensus.committed_index() <= self.consensus.last_index(), "the log has all committed entries");
        if self.env.knobs().checks_invariants {
            self.check_positions();
            self.check_role();
        }
    }

    fn check_positions(&self) {
        let applied = self.applied.index;
        assert!(self.durable <= applied, "only applied entries are flushed");
        assert!(!self.is_initialized() || self.consensus.first_index() <= applied + 1, "the log continues the state");
        if let Some(last) = self.unapplied.back() {
            assert_eq!(last.index, applied + self.unapplied.len() as u64, "unapplied entries leave no gap");
            assert!(last.index <= self.consensus.committed_index(), "only committed entries wait to be applied");
        }
        if let Some((first, last)) = self.in_flight.front().zip(self.in_flight.back()) {
            assert!(applied < first.index, "an applied proposal has got its response");
            assert!(last.index <= self.consensus.last_index(), "a proposal in flight is in the log");
        }
    }

    fn check_role(&self) {
        let leads_in = self.consensus.is_leader().then(|| self.consensus.term());
        assert!(self.may_serve.is_none() || self.may_serve == leads_in, "a low-water mark counts for one leadership");
        assert!(
            self.in_flight.front().is_none_or(|first| Some(first.term) == leads_in),
            "proposals end with their term"
        );
        assert!(self.paused_until.is_none() || leads_in.is_some(), "only a leader pauses its range");
        if let Some(ticket) = self.replica.leadership.ticket() {
            assert_eq!(Some(ticket.term), self.may_serve, "a leader serves once its low-water mark is set");
            assert_eq!(ticket.epoch, self.descriptor().epoch, "a leader serves its applied descriptor");
            assert!(self.paused_until.is_none() && !self.is_paused_for_transfer(), "a paused range does not serve");
        }
    }
}
