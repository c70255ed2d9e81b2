//! The periods in which a replica refuses to vote, also for itself. This is the followers' half of the leader lease
//! (`log_loop/lease_renewal.rs`; protocol.md, rules 24, 25 and 27).
//!
//! ```text
//!   follower   ──heard──────────heard──────────────────────────────► time, on its own CLOCK_BOOTTIME
//!                               └────── silence ──────┘ no vote
//!   leader        sent ─ ─ ─ ─ ─┘ (acknowledged)
//!                 └───── lease ─────┘                    ends earlier, whatever the clocks' rates within the bound
//! ```
//!
//! * **After a message from a leader**, a replica does not vote for the time that it promises. Raft has a similar rule,
//!   but counts ticks and forgets the leader when its term changes; this one uses the clock. Forced votes of a leader
//!   transfer are granted, because the sender of TimeoutNow has forfeited its lease.
//! * **After a restart**, it assumes that it has just heard from a leader. It also refuses forced votes and TimeoutNow,
//!   and tells the leader ([`PeerMessage::Unready`](crate::peer_message::PeerMessage)) so that no transfer stalls. A
//!   replica that has never been in the term of an elected leader has promised nothing.
//! * **After a [`Pledge`]**, it refuses unforced votes until the leader's log grows, a later leader appears, or it has withdrawn the
//!   pledge and its node's last support has expired (rule 79).
//! * A sole voter never waits.

use std::time::Duration;

use env::{Mono, probe};
use keyspace::NodeId;
use raft::CAMPAIGN_TRANSFER;
use raft::prelude::{Message, MessageType};

use crate::format::state::INITIAL_TERM;

/// A follower's promise not to vote while its node supports the leader's `node` in `epoch`. The leader relies on it while it
/// sleeps in `term` with a log that ends at `index`.
#[derive(Clone, Copy, Debug)]
pub struct Pledge {
    pub node: NodeId,
    pub epoch: u64,
    pub term: u64,
    pub index: u64,
}

#[derive(Debug)]
pub struct Refusal {
    pub pledge: Option<Pledge>,
    silence: Duration,
    /// Only forced votes are granted before this time.
    until: Mono,
    /// No votes are granted before this time.
    any_until: Mono,
}

impl Refusal {
    /// `term` is the one on disk.
    pub fn begin(silence: Duration, term: u64, now: Mono) -> Refusal {
        let has_promised = term > INITIAL_TERM && !env::sabotage("vote_at_once_after_a_restart");
        let until = if has_promised { now + silence } else { Mono::default() };
        Refusal { pledge: None, silence, until, any_until: until }
    }

    /// Records a message from the leader of this term or a later one.
    pub fn heard(&mut self, now: Mono) {
        self.until = self.until.max(now + self.silence);
    }

    /// Ends the pledge if this message of a leader shows that the sleep is over. A heartbeat does not: it may be older than the pledge.
    pub fn end_outdated_pledge(&mut self, message: &Message, now: Mono) {
        let has_woken = |pledge: &mut Pledge| {
            let has_grown = message.entries.last().is_some_and(|entry| entry.index > pledge.index);
            message.term > pledge.term || message.term == pledge.term && has_grown
        };
        if self.pledge.take_if(has_woken).is_some() {
            self.heard(now);
        }
    }

    /// True if this replica must not campaign, which would be a vote for itself.
    pub fn forbids_candidacy(&self, now: Mono) -> bool {
        now < self.until || self.pledge.is_some()
    }

    /// True if this replica would ignore a leader transfer.
    pub fn forbids_taking_over(&self, now: Mono) -> bool {
        now < self.any_until
    }

    /// True if the message must be ignored now. `term` is this replica's term.
    pub fn covers(&self, message: &Message, term: u64, now: Mono) -> bool {
        let forbidden = match message.msg_type() {
            // A request from an earlier term is rejected anyway, and the response tells the sender the current term.
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote if message.term >= term => {
                let forced = &message.context[..] == CAMPAIGN_TRANSFER;
                if forced { now < self.any_until } else { self.forbids_candidacy(now) }
            }
            MessageType::MsgTimeoutNow => now < self.any_until,
            _ => false,
        };
        if forbidden {
            probe!("vote_refused_during_lease");
        }
        forbidden
    }
}
