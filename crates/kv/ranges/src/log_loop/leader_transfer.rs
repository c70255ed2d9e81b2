//! A planned leader transfer, which passes the lock table to the next leader. Only the unplanned loss of a leader may
//! cost a transaction its locks (protocol.md, rule 22).
//!
//! ```text
//!   wait       keep serving until the target has caught up; abort after an election timeout
//!   pause      revoke all tickets, so that no further lock is granted to a client
//!   drain      apply the earlier proposals, which releases their locks
//!   log        write the lock table as this leader's last entries
//!   transfer   send raft's TimeoutNow to the target
//!   adopt      a leader whose first entry directly follows the table adopts it, since no leader has served in between
//! ```
//!
//! An empty lock table is not logged. If the transfer fails, the leader first logs that it continues, so that a later
//! leader does not adopt the stale table at the end of the log.
//!
//! A leader that has sent TimeoutNow has no lease for the rest of its term (rule 25). If the transfer fails, it therefore
//! hands over to itself, which gives it a new term and keeps the locks.
//!
//! No step waits for the log without a limit. A drain that stalls is abandoned and the range is served again. Once the
//! table is in the log, the range must not be served before another entry follows it, so a leader that stalls then steps down.
//! On a slow node a drain that stalls is not abandoned. The leader leaves without its locks (rule 65).

use bytes::Bytes;
use env::{Knobs, probe};
use keyspace::ReplicaId;

use super::peer::Peer;
use crate::format::command::{self, Body};

/// The ticks after which a requested transfer has either begun or failed.
const TRANSFER_TICKS: u64 = 2;
/// Election timeouts without an applied entry after which a leader whose lock table is in the log steps down.
const LOGGED_TIMEOUTS: u64 = 5;
/// Election timeouts between two attempts to get a new term, if the first was not possible.
const RENEWAL_TIMEOUTS: u64 = 10;

#[derive(Clone, Copy, Debug)]
pub enum LeaderTransfer {
    Waiting {
        to: ReplicaId,
        since_tick: u64,
    },
    Draining {
        to: ReplicaId,
        since_tick: u64,
    },
    /// The drain stalled at this applied index. No transfer pauses the range again until the log advances.
    Blocked {
        applied: u64,
    },
    Logged {
        to: ReplicaId,
        at: u64,
        since_tick: u64,
    },
    Transferring {
        since_tick: u64,
        logged: bool,
    },
    GoingOn {
        from: u64,
        since_tick: u64,
    },
}

/// The lock table that the previous leader logged for a transfer.
pub struct LeftLocks {
    parts: Vec<Bytes>,
    /// The index of the table's last entry.
    index: u64,
}

impl Peer {
    pub fn begin_transfer(&mut self, to: ReplicaId, is_node_slow: bool) {
        if !matches!(self.leader_transfer, None | Some(LeaderTransfer::Waiting { .. })) || !self.consensus.is_leader() {
            return;
        }
        if is_node_slow && !self.consensus.other_voters().any(|(voter, _)| voter == to) {
            // Raft hands over only to the voters that this replica has applied, so it leaves the choice to an election.
            if self.consensus.has_unapplied_members() {
                self.void_lease();
                self.consensus.step_down();
            }
            return;
        }
        if !self.may_take_over(to) {
            // Raft would block writes until it abandons the transfer, after an election timeout.
            probe!("transfer_to_unready_replica_refused");
            return;
        }
        self.leader_transfer = Some(LeaderTransfer::Waiting { to, since_tick: self.ticks() });
    }

    /// True while the range is paused for a transfer.
    pub fn is_paused_for_transfer(&self) -> bool {
        !matches!(self.leader_transfer, None | Some(LeaderTransfer::Waiting { .. } | LeaderTransfer::Blocked { .. }))
    }

    /// Advances the transfer by one step, if that is due.
    pub fn advance_transfer(&mut self, knobs: &Knobs, cluster_version: u32, is_node_slow: bool) {
        let (now, timeout) = (self.ticks(), knobs.election_ticks);
        if let Some(to) = self.ready_successor(timeout) {
            self.replica.leadership.pause();
            self.leader_transfer = Some(LeaderTransfer::Draining { to, since_tick: now });
        }
        let Some(step) = self.leader_transfer else { return };
        let was_paused = self.is_paused_for_transfer();
        let (applied, applied_at_tick) = (self.applied.index, self.applied_at_tick);
        let is_drained = applied >= self.consensus.last_index();
        let has_stalled = |since_tick: u64, limit: u64| now > since_tick.max(applied_at_tick) + limit;
        self.leader_transfer = match step {
            LeaderTransfer::Waiting { since_tick, .. } if now > since_tick + timeout => None,
            // The locks wait here for the merge (`merge_locks.rs`).
            LeaderTransfer::Draining { .. } if self.replica.is_frozen() && !self.replica.locks.is_empty() => None,
            LeaderTransfer::Draining { to, .. } if is_drained => {
                Some(self.log_locks(to, knobs.lock_part_bytes, cluster_version))
            }
            LeaderTransfer::Draining { to, since_tick } if is_node_slow && has_stalled(since_tick, timeout) => {
                probe!("slow_leader_left_without_locks");
                Some(self.transfer(to, false))
            }
            LeaderTransfer::Draining { since_tick, .. } if has_stalled(since_tick, timeout) => {
                tracing::warn!(range = %self.replica.range, "leader transfer abandoned: the log does not commit");
                Some(LeaderTransfer::Blocked { applied })
            }
            LeaderTransfer::Blocked { applied: blocked_at } if applied > blocked_at || is_node_slow => None,
            LeaderTransfer::Logged { to, at, .. } if applied >= at => Some(self.transfer(to, true)),
            LeaderTransfer::Transferring { since_tick, logged }
                if now > since_tick + TRANSFER_TICKS && !self.consensus.is_transferring() =>
            {
                probe!("leader_transfer_failed");
                if is_drained && self.should_renew_term() {
                    // The range stays paused until the term changes, which ends this transfer.
                    return self.consensus.renew_term();
                }
                match logged.then(|| self.log_table(vec![Bytes::new()])) {
                    None => None,
                    Some(Some(from)) => Some(LeaderTransfer::GoingOn { from, since_tick: now }),
                    // The proposal failed, and is retried at the next tick.
                    Some(None) => Some(step),
                }
            }
            LeaderTransfer::GoingOn { from, .. } if applied >= from => None,
            LeaderTransfer::Logged { since_tick, .. } | LeaderTransfer::GoingOn { since_tick, .. }
                if has_stalled(since_tick, LOGGED_TIMEOUTS * timeout) =>
            {
                tracing::warn!(range = %self.replica.range, "stepping down: the log does not commit during a leader transfer");
                self.void_lease();
                return self.consensus.step_down();
            }
            _ => Some(step),
        };
        if was_paused && !self.is_paused_for_transfer() {
            self.serve_if_possible();
        }
    }

    /// The replica for which the range is to be paused now, if any.
    fn ready_successor(&self, timeout: u64) -> Option<ReplicaId> {
        let to = match self.leader_transfer {
            Some(LeaderTransfer::Waiting { to, .. }) => self.close(timeout).find(|close| *close == to)?,
            None if self.ticks().is_multiple_of(RENEWAL_TIMEOUTS * timeout) && self.should_renew_term() => {
                self.replica.id
            }
            _ => return None,
        };
        // A leader that has not applied an entry of its term has not adopted its predecessor's locks yet.
        self.replica.leadership.view().leads.then_some(to)
    }

    fn log_locks(&mut self, to: ReplicaId, part_bytes: usize, cluster_version: u32) -> LeaderTransfer {
        if self.replica.locks.is_empty() {
            return self.transfer(to, false);
        }
        let since_tick = self.ticks();
        match self.log_table(self.replica.locks.encode(part_bytes, cluster_version)) {
            Some(at) => LeaderTransfer::Logged { to, at, since_tick },
            None => LeaderTransfer::GoingOn { from: self.applied.index, since_tick },
        }
    }

    /// Logs the lock table. Returns the index of the last entry.
    fn log_table(&mut self, parts: Vec<Bytes>) -> Option<u64> {
        let (term, epoch) = (self.consensus.term(), self.descriptor().epoch);
        let mut commands: Vec<_> = parts.into_iter().map(|part| Body::Locks(part).encode(term, epoch)).collect();
        for encoded in &mut commands {
            command::set_sequence(encoded, self.next_sequence());
        }
        self.consensus.propose(commands).ok().map(|_first| self.consensus.last_index())
    }

    fn transfer(&mut self, to: ReplicaId, logged: bool) -> LeaderTransfer {
        if to != self.replica.id {
            self.consensus.transfer_leader(to);
        }
        LeaderTransfer::Transferring { since_tick: self.ticks(), logged }
    }

    /// Records an applied part of a lock table. An empty part retracts the table.
    pub fn note_left_locks(&mut self, index: u64, part: Bytes) {
        let mut parts = self.locks_left_before(index).unwrap_or_default();
        if !part.is_empty() {
            parts.push(part);
            self.left_locks = Some(LeftLocks { parts, index });
        }
    }

    /// Frees a logged table once it is not at the end of the log, since only the next entry can adopt it.
    pub fn forget_left_locks(&mut self) {
        self.left_locks.take_if(|left| left.index < self.applied.index);
    }

    fn locks_left_before(&mut self, index: u64) -> Option<Vec<Bytes>> {
        self.left_locks.take().filter(|left| left.index + 1 == index).map(|left| left.parts)
    }

    /// Adopts the locks of the previous leader, if they directly precede this leader's first entry at `index`.
    pub fn adopt_locks(&mut self, index: u64) {
        let Some(parts) = self.locks_left_before(index) else { return };
        match self.replica.locks.adopt(parts) {
            Ok(true) => probe!("locks_transferred"),
            Ok(false) => tracing::debug!(range = %self.replica.range, "a lock transfer was interrupted by a crash"),
            // Another release wrote them in an unknown format. They are lost, which their holders detect at commit.
            Err(error) => {
                tracing::warn!(range = %self.replica.range, %error, "transferred locks cannot be decoded")
            }
        }
    }
}
