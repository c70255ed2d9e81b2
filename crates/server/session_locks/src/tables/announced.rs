//! The strong table locks that a node knows to be held or requested.
//!
//! An entry blocks nothing by itself. It only makes statements request their weak locks, so an announcement that
//! outlives its transaction costs time and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};

use env::sync::Mutex;
use keyspace::{NodeId, TxnId};
use peers::Announcement;
use txn::{Lease, LockMode};
use types::Oid;

/// Stands for the node of a prepared transaction, which has none. Its announcements last until it is decided.
pub(super) const NO_NODE: NodeId = NodeId(0);

#[derive(Default)]
pub struct TableLocks {
    /// The number of entries, which statements read without the mutex.
    count: AtomicUsize,
    /// Counts removals from the list.
    ends: AtomicU64,
    listed: Mutex<BTreeMap<(Oid, TxnId), Announcement>>,
    /// Announcers may skip this node while its lease has lapsed.
    lease: Arc<Lease>,
    /// The lease's count of lapses when the last successful fetch of the list began.
    repaired: AtomicU64,
}

impl TableLocks {
    pub fn new(lease: Arc<Lease>) -> TableLocks {
        TableLocks { lease, ..TableLocks::default() }
    }

    /// While the list may be incomplete, every table counts as locked.
    fn may_have_missed(&self) -> bool {
        self.lease.has_lapsed() || self.lease.lapses() > self.repaired.load(Ordering::SeqCst)
    }

    /// Records that the list has been fetched after this many lapses.
    pub fn repair(&self, lapses: u64) {
        self.repaired.fetch_max(lapses, Ordering::SeqCst);
    }

    /// True if a statement that has recorded its tables must check for conflicting locks.
    #[inline]
    pub fn are_announced(&self) -> bool {
        // Either this load sees the announcement, or the announcer sees the recorded use.
        fence(Ordering::SeqCst);
        self.were_announced()
    }

    /// Like [`TableLocks::are_announced`] without its fence, so it may miss an announcement that is being made.
    pub fn were_announced(&self) -> bool {
        self.may_have_missed() || self.count.load(Ordering::Acquire) > 0
    }

    /// Makes the statements that have not recorded their tables yet act as if a lock had ended.
    pub fn count_end(&self) {
        self.ends.fetch_add(1, Ordering::SeqCst);
    }

    pub fn announce(&self, announcement: Announcement) {
        let mut listed = self.listed.lock();
        // Announcements of one lock can arrive in any order.
        let known = listed.entry((announcement.table, announcement.owner)).or_insert(announcement);
        known.mode = known.mode.with(announcement.mode);
        if announcement.node == NO_NODE {
            known.node = NO_NODE;
        }
        self.count.store(listed.len(), Ordering::Relaxed);
        drop(listed);
        fence(Ordering::SeqCst);
    }

    pub fn withdraw(&self, owner: TxnId, tables: &BTreeSet<Oid>) {
        let mut listed = self.listed.lock();
        listed.retain(|(table, other), _| *other != owner || !tables.contains(table));
        // This comes first, so that a statement always finds either the lock or its end.
        self.ends.fetch_add(1, Ordering::SeqCst);
        self.count.store(listed.len(), Ordering::Release);
    }

    /// A counter that changes whenever a lock ends. A statement reads it before it fetches its timestamp and again
    /// after it has found no lock. If it has changed, the timestamp may precede the lock holder's commit.
    #[inline]
    pub fn ends(&self) -> u64 {
        self.ends.load(Ordering::SeqCst)
    }

    /// Removes the announcements of locks that have ended without a withdrawal.
    pub fn forget(&self, is_over: impl Fn(&Announcement) -> bool) {
        let mut listed = self.listed.lock();
        let before = listed.len();
        listed.retain(|_, announcement| !is_over(announcement));
        if listed.len() < before {
            self.ends.fetch_add(1, Ordering::SeqCst);
        }
        self.count.store(listed.len(), Ordering::Release);
    }

    /// True if another transaction than `owner` may have announced a lock that conflicts with `mode`.
    pub fn is_against(&self, table: Oid, mode: LockMode, owner: TxnId) -> bool {
        if self.may_have_missed() {
            return true;
        }
        let listed = self.listed.lock();
        let of_table = listed.range((table, TxnId(0))..=(table, TxnId(u64::MAX)));
        of_table.into_iter().any(|((_, other), it)| *other != owner && !mode.is_compatible_with(it.mode))
    }

    /// The nodes whose sessions have announced locks.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.listed.lock().values().map(|it| it.node).collect()
    }

    pub fn of_node(&self, node: NodeId) -> Vec<Announcement> {
        self.listed.lock().values().filter(|it| it.node == node).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_affects_only_conflicting_modes() {
        let locks = TableLocks::default();
        assert!(!locks.are_announced());
        let share = Announcement { table: Oid(7), owner: TxnId(1), node: NodeId(2), mode: LockMode::TableShare };
        locks.announce(share);
        assert!(locks.are_announced());
        assert!(locks.is_against(Oid(7), LockMode::RowExclusive, TxnId(5)));
        assert!(!locks.is_against(Oid(7), LockMode::RowExclusive, TxnId(1)), "own lock");
        assert!(!locks.is_against(Oid(7), LockMode::AccessShare, TxnId(5)), "readers proceed");
        assert!(!locks.is_against(Oid(8), LockMode::RowExclusive, TxnId(5)));
        locks.announce(Announcement { mode: LockMode::AccessExclusive, ..share });
        locks.announce(share);
        assert!(locks.is_against(Oid(7), LockMode::AccessShare, TxnId(5)));
        assert_eq!(locks.of_node(NodeId(2)).len(), 1);
        let before = locks.ends();
        locks.withdraw(TxnId(1), &BTreeSet::from([Oid(7)]));
        assert!(!locks.are_announced());
        assert_ne!(locks.ends(), before);
    }
}
