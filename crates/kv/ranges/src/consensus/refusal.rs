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
//! * A sole voter never waits.

use std::time::Duration;

use env::{Mono, probe};
use raft::CAMPAIGN_TRANSFER;
use raft::prelude::{Message, MessageType};

use crate::format::state::INITIAL_TERM;

#[derive(Debug)]
pub struct Refusal {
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
        Refusal { silence, until, any_until: until }
    }

    /// Records a message from the leader of this term or a later one.
    pub fn heard(&mut self, now: Mono) {
        self.until = self.until.max(now + self.silence);
    }

    /// True if this replica must not campaign, which would be a vote for itself.
    pub fn forbids_candidacy(&self, now: Mono) -> bool {
        now < self.until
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
                now < if forced { self.any_until } else { self.until }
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
