//! The node's lease on the locks of its sessions (protocol.md, rule 59).
//!
//! Table locks and advisory locks end when their node is declared dead, and no commit validates them. The leader of the
//! system range declares that only `node_expiry` after a heartbeat, so each acknowledged heartbeat is a lease. While the
//! lease has lapsed, the node does not know whether its sessions have ended. The next response tells it.
//!
//! With leases off, the node never knows that by its clock. Each confirmation then requests a heartbeat, and waits for it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Env, LeaseEnd, LeaseTime};
use keyspace::Timestamp;
use tokio::sync::{Notify, watch};

use crate::{Conflict, TxnError, TxnResult};

#[derive(Default)]
pub struct Lease {
    /// Set by [`Lease::require`]. A client without heartbeats has no peers, and its lease never lapses.
    env: OnceLock<Env>,
    end: LeaseEnd,
    lapses: AtomicU64,
    ended_before: AtomicU64,
    /// The numbers of the last renewal that has begun, and of the last one that was acknowledged.
    begun: AtomicU64,
    acknowledged: watch::Sender<u64>,
    is_wanted: Notify,
}

/// A heartbeat that is about to be sent.
#[derive(Clone, Copy, Default)]
pub struct Renewal {
    number: u64,
    sent: LeaseTime,
}

impl Lease {
    /// Makes the lease depend on heartbeats. It counts as lapsed until the first one.
    pub fn require(&self, env: &Env) {
        self.env.get_or_init(|| env.clone());
    }

    /// Call it before each attempt to send a heartbeat.
    pub fn begin_renewal(&self, env: &Env) -> Renewal {
        Renewal { number: self.begun.fetch_add(1, Ordering::SeqCst) + 1, sent: env.lease_time() }
    }

    /// Completes when a confirmation needs a heartbeat before the next regular one. It serves one task.
    pub async fn until_wanted(&self) {
        self.is_wanted.notified().await;
    }

    /// Extends the lease from when an acknowledged heartbeat was sent. Call [`Lease::end_sessions`] first. Returns true if
    /// the lease had lapsed. If the response says that the node `was_dead`, it had, whatever the clocks show.
    pub fn renew(&self, renewal: Renewal, was_dead: bool) -> bool {
        let Some(knobs) = self.env.get().map(Env::knobs) else { return false };
        let has_lapsed = was_dead || self.has_lapsed();
        self.lapses.fetch_add(u64::from(has_lapsed), Ordering::SeqCst);
        let length = knobs.node_expiry * 1000u32.saturating_sub(knobs.clock_drift_permille) / 1000;
        self.end.set(renewal.sent + length);
        self.acknowledged.send_replace(renewal.number);
        has_lapsed
    }

    /// True if the clocks show that other nodes may count this one as dead now.
    pub fn has_lapsed(&self) -> bool {
        self.env.get().is_some_and(|env| self.end.get().is_none_or(|end| !env.lease_time().is_before(end)))
    }

    /// True if only [`Lease::confirm`] can show that this node does not count as dead.
    pub fn is_off(&self) -> bool {
        self.env.get().is_some_and(|env| !env.uses_leases()) && !env::sabotage("trust_a_lease_that_is_off")
    }

    fn is_valid(&self) -> bool {
        !self.is_off() && !self.has_lapsed()
    }

    /// The count of renewals that have followed a lapse.
    pub fn lapses(&self) -> u64 {
        self.lapses.load(Ordering::SeqCst)
    }

    /// Records that the locks which were taken before `before` are lost.
    pub fn end_sessions(&self, before: Timestamp) {
        self.ended_before.fetch_max(before.0, Ordering::SeqCst);
    }

    pub fn ended_before(&self) -> Timestamp {
        Timestamp(self.ended_before.load(Ordering::SeqCst))
    }

    /// True if the locks that were taken from `since` on are certainly still held.
    pub fn covers(&self, since: Timestamp) -> bool {
        self.is_valid() && since >= self.ended_before()
    }

    /// Checks that the locks which were taken from `since` on are still held. Without a valid lease it waits for a heartbeat.
    ///
    /// # Errors
    /// `Serialization` if those locks are lost, and `Unavailable` if no heartbeat succeeds.
    pub async fn confirm(&self, since: Timestamp) -> TxnResult<()> {
        if let Some(env) = self.env.get().filter(|_| !self.is_valid()) {
            let (earlier, mut acknowledged) = (self.begun.load(Ordering::SeqCst), self.acknowledged.subscribe());
            if self.is_off() {
                self.is_wanted.notify_one();
            }
            let renewed = async { acknowledged.wait_for(|number| *number > earlier || self.is_valid()).await.is_ok() };
            if env.timeout(env.knobs().range_unavailable, renewed).await != Some(true) {
                let why =
                    "could not confirm that the session still holds its locks: the node's heartbeats fail".to_owned();
                return Err(TxnError::Unavailable { why, range: None });
            }
        }
        if since < self.ended_before() {
            return Err(TxnError::serialization(Conflict::DeclaredDead, None, None));
        }
        Ok(())
    }
}
