//! A leader that goes on purpose hands its locks over (protocol.md, rule 22: only the loss of a leader nobody planned may cost
//! a transaction its locks).
//!
//! ```text
//!   wait       it serves on until the other one's log is close behind, and stays if that takes an election timeout
//!   pause      no ticket holds and none is given out: no lock is granted any more of which anybody learns
//!   drain      what was proposed before is applied, and has ended its locks
//!   log        the table becomes the last entries of this leader
//!   transfer   raft's: TimeoutNow to a voter whose log has caught up
//!   adopt      a leader whose own first entry follows directly on the table takes it over: nobody has served in between
//! ```
//!
//! Where nothing is locked there is nothing to log. If nobody else is elected this leader goes on, but not before it has written
//! that into the log: the table there is no longer true, and the next leader must not find it at the end.

use bytes::Bytes;
use env::{Knobs, probe};
use keyspace::ReplicaId;

use super::peer::Peer;
use crate::command::{self, Body};

/// Ticks after which a transfer that was asked for is under way, or has failed.
const TRANSFER_TICKS: u64 = 2;

#[derive(Clone, Copy, Debug)]
pub enum HandOver {
    Waiting { to: ReplicaId, since_tick: u64 },
    Draining { to: ReplicaId },
    Logged { to: ReplicaId, at: u64 },
    Transferring { since_tick: u64, logged: bool },
    GoingOn { from: u64 },
}

/// What the last leader that went on purpose had locked.
pub struct LeftLocks {
    parts: Vec<Bytes>,
    /// The entry of the last of them.
    index: u64,
}

impl Peer {
    pub fn hand_over(&mut self, to: ReplicaId) {
        if self.is_handing_over() || !self.consensus.is_leader() {
            return;
        }
        if !self.may_take_over(to) {
            // Nothing could be written until raft gives it up, after an election timeout.
            probe!("did_not_hand_over_to_who_would_not_hear");
            return;
        }
        self.hand_over = Some(HandOver::Waiting { to, since_tick: self.ticks() });
    }

    /// Is the range paused for it?
    pub fn is_handing_over(&self) -> bool {
        !matches!(self.hand_over, None | Some(HandOver::Waiting { .. }))
    }

    /// One step further, if its time has come.
    pub fn advance_hand_over(&mut self, knobs: &Knobs) {
        // Until it leads, it has not taken over the locks that may have been left to itself.
        if let Some(HandOver::Waiting { to, .. }) = self.hand_over
            && self.replica.leadership.view().leads
            && self.close(knobs.election_ticks).any(|close| close == to)
        {
            self.replica.leadership.pause();
            self.hand_over = Some(HandOver::Draining { to });
        }
        self.hand_over = match self.hand_over {
            None => return,
            Some(HandOver::Waiting { since_tick, .. }) if self.ticks() > since_tick + knobs.election_ticks => None,
            Some(HandOver::Draining { to }) if self.applied.index >= self.consensus.last_index() => {
                Some(self.log_locks(to, knobs.lock_part_bytes))
            }
            Some(HandOver::Logged { to, at }) if self.applied.index >= at => Some(self.transfer(to, true)),
            Some(HandOver::Transferring { since_tick, logged })
                if self.ticks() > since_tick + TRANSFER_TICKS && !self.consensus.is_transferring() =>
            {
                probe!("a_leader_was_not_taken_over_from");
                match logged.then(|| self.log_table(vec![Bytes::new()])) {
                    None => None,
                    Some(Some(from)) => Some(HandOver::GoingOn { from }),
                    // It cannot be said now: again at the next tick.
                    Some(None) => Some(HandOver::Transferring { since_tick, logged }),
                }
            }
            Some(HandOver::GoingOn { from }) if self.applied.index >= from => None,
            waiting => waiting,
        };
        if self.hand_over.is_none() {
            self.serve_if_possible();
        }
    }

    fn log_locks(&mut self, to: ReplicaId, part_bytes: usize) -> HandOver {
        if self.replica.locks.is_empty() {
            return self.transfer(to, false);
        }
        match self.log_table(self.replica.locks.encode(part_bytes)) {
            Some(at) => HandOver::Logged { to, at },
            None => HandOver::GoingOn { from: self.applied.index },
        }
    }

    /// The index of the last entry.
    fn log_table(&mut self, parts: Vec<Bytes>) -> Option<u64> {
        let (term, epoch) = (self.consensus.term(), self.descriptor().epoch);
        let mut commands: Vec<_> = parts.into_iter().map(|part| Body::Locks(part).encode(term, epoch)).collect();
        for encoded in &mut commands {
            command::set_sequence(encoded, self.next_sequence());
        }
        self.consensus.propose(commands).ok().map(|_first| self.consensus.last_index())
    }

    fn transfer(&mut self, to: ReplicaId, logged: bool) -> HandOver {
        self.consensus.transfer_leader(to);
        HandOver::Transferring { since_tick: self.ticks(), logged }
    }

    /// A part of a table is applied; an empty one takes the table back.
    pub fn note_left_locks(&mut self, index: u64, part: Bytes) {
        let mut parts = self.locks_left_before(index).unwrap_or_default();
        if !part.is_empty() {
            parts.push(part);
            self.left_locks = Some(LeftLocks { parts, index });
        }
    }

    /// A table is of use to the entry right behind it only, and it may be large.
    pub fn forget_left_locks(&mut self) {
        self.left_locks.take_if(|left| left.index < self.applied.index);
    }

    fn locks_left_before(&mut self, index: u64) -> Option<Vec<Bytes>> {
        self.left_locks.take().filter(|left| left.index + 1 == index).map(|left| left.parts)
    }

    /// The first entry of this leader is applied, at `index`: whoever led before may have left it the locks.
    pub fn adopt_locks(&mut self, index: u64) {
        let Some(parts) = self.locks_left_before(index) else { return };
        match self.replica.locks.adopt(parts) {
            Ok(true) => probe!("locks_were_handed_over"),
            Ok(false) => tracing::debug!(range = %self.replica.range, "a crash has cut a hand-over of locks short"),
            // By a version that writes them otherwise: they are lost, and who held them finds out.
            Err(error) => {
                tracing::warn!(range = %self.replica.range, %error, "locks that were handed over cannot be read")
            }
        }
    }
}
