//! When a follower's [`Pledge`] begins, and when it is withdrawn (protocol.md, rule 79).

use env::{Mono, probe};
use raft::StateRole;

use super::Consensus;
use super::refusal::Pledge;

impl Consensus {
    pub fn pledge(&mut self, pledge: Pledge) {
        self.refusal.pledge = Some(pledge).filter(|_| !env::sabotage("vote_despite_a_pledge"));
    }

    /// Withdraws the pledge of a replica that no longer hears its leader. `end_support` returns when its node has last given
    /// support, which counts like a message from that leader.
    pub fn withdraw_unused_pledge(&mut self, end_support: impl FnOnce(Pledge) -> Mono) {
        let silence = self.timing.promise_ticks.unwrap_or(self.timing.election_ticks);
        // No earlier leader has a lease any more. The epoch stays, because the pledges of other ranges need it.
        let is_leader = self.is_leader();
        self.refusal.pledge.take_if(|_| is_leader);
        let is_unused =
            self.raft.raft.state != StateRole::Follower || self.raft.raft.election_elapsed as u64 >= silence;
        if let Some(pledge) = self.refusal.pledge.take_if(|_| is_unused) {
            probe!("pledge_withdrawn");
            self.refusal.heard(end_support(pledge));
        }
    }
}
