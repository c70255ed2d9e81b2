//! Decides whether this node can have missed an announcement.
//!
//! Announcers skip a node whose last heartbeat is older than `node_expiry`. Each acknowledged heartbeat is therefore a lease,
//! counted from when it was sent. Once the lease has lapsed, the node's list is incomplete until it has been fetched again.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Env, Mono};

#[derive(Default)]
pub(crate) struct Lease {
    /// Set by the first heartbeat. A server without heartbeats has no peers.
    env: OnceLock<Env>,
    until: AtomicU64,
    lapses: AtomicU64,
    /// The count of lapses when the last successful fetch began.
    repaired: AtomicU64,
}

impl Lease {
    /// Returns true if the lease had lapsed.
    pub fn renew(&self, env: &Env, sent: Mono) -> bool {
        let has_lapsed = self.has_lapsed();
        self.lapses.fetch_add(u64::from(has_lapsed), Ordering::SeqCst);
        self.until.store((sent + env.knobs().node_expiry).0, Ordering::SeqCst);
        self.env.get_or_init(|| env.clone());
        has_lapsed
    }

    /// True if other nodes may count this one as dead now.
    pub fn has_lapsed(&self) -> bool {
        self.env.get().is_some_and(|env| env.now().0 >= self.until.load(Ordering::SeqCst))
    }

    pub fn may_have_missed(&self) -> bool {
        self.has_lapsed() || self.lapses() > self.repaired.load(Ordering::SeqCst)
    }

    pub fn lapses(&self) -> u64 {
        self.lapses.load(Ordering::SeqCst)
    }

    pub fn repair(&self, lapses: u64) {
        self.repaired.fetch_max(lapses, Ordering::SeqCst);
    }
}
