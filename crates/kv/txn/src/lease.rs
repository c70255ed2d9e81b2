//! The node's lease on the locks of its sessions (protocol.md, rule 59).
//!
//! Table locks and advisory locks end when their node is declared dead, and no commit validates them. The leader of the
//! system range declares that only `node_expiry` after a heartbeat, so each acknowledged heartbeat is a lease. While the
//! lease has lapsed, the node does not know whether its sessions have ended. The next response tells it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Env, Mono};
use keyspace::Timestamp;
use rpc::leader::Backoff;

use crate::{Conflict, TxnError, TxnResult};

#[derive(Default)]
pub struct Lease {
    /// Set by [`Lease::require`]. A client without heartbeats has no peers, and its lease never lapses.
    env: OnceLock<Env>,
    until: AtomicU64,
    lapses: AtomicU64,
    ended_before: AtomicU64,
}

impl Lease {
    /// Makes the lease depend on heartbeats. It counts as lapsed until the first one.
    pub fn require(&self, env: &Env) {
        self.env.get_or_init(|| env.clone());
    }

    /// Extends the lease from when an acknowledged heartbeat was sent. Call [`Lease::end_sessions`] first. Returns true if
    /// the lease had lapsed.
    pub fn renew(&self, sent: Mono) -> bool {
        let Some(knobs) = self.env.get().map(Env::knobs) else { return false };
        let has_lapsed = self.has_lapsed();
        self.lapses.fetch_add(u64::from(has_lapsed), Ordering::SeqCst);
        let length = knobs.node_expiry * 1000u32.saturating_sub(knobs.clock_drift_permille) / 1000;
        self.until.store((sent + length).0, Ordering::SeqCst);
        has_lapsed
    }

    /// True if other nodes may count this one as dead now.
    pub fn has_lapsed(&self) -> bool {
        self.env.get().is_some_and(|env| env.now().0 >= self.until.load(Ordering::SeqCst))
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
        !self.has_lapsed() && since >= self.ended_before()
    }

    /// Waits until the lease [covers](Lease::covers) `since`.
    ///
    /// # Errors
    /// `Serialization` if those locks are lost, and `Unavailable` if no heartbeat succeeds.
    pub async fn confirm(&self, since: Timestamp) -> TxnResult<()> {
        let mut backoff = Backoff::new();
        while let Some(env) = self.env.get().filter(|_| self.has_lapsed()) {
            if !backoff.pause(env).await {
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
