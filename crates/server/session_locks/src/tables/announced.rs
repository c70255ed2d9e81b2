//! The strong table locks that a node knows to be held or requested.
//!
//! An entry blocks nothing by itself. It only makes statements request their weak locks, so an announcement that
//! outlives its transaction costs time and nothing else.
//!
//! The list also has the commits that write global tables (protocol.md, rule 73). They concern only the readers of those tables,
//! so they count neither as locks nor as their ends.
//!
//! A requester announces locally before it lists the live nodes. A starting node fetches all announcements after its first
//! heartbeat, and before it accepts sessions. So it is either in the list or finds the announcement. An unresponsive node is
//! retried until it is declared dead, which fails its open transactions (rule 59). When it returns, its statements take real weak
//! locks until it has fetched the announcements again. A withdrawal can be lost, so nodes check their announcements with the
//! owners every five seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};

use env::sync::Mutex;
use keyspace::{NodeId, TxnId};
use peers::Announcement;
use tokio::sync::Notify;
use txn::{Lease, LockMode};
use types::Oid;

/// Stands for the node of a prepared transaction, which has none. Its announcements last until it is decided.
pub(super) const NO_NODE: NodeId = NodeId(0);

/// Stands for all objects that have no lock of their own. No statement uses it.
pub const DEFINITIONS: Oid = Oid(0);

/// The table under which changes of the catalog are announced. No relation has this OID.
pub(crate) const CATALOG_CHANGES: Oid = Oid(1);

/// The mode of an announcement that concerns no statement's lock.
pub(crate) const NOTICE_MODE: LockMode = LockMode::AccessShare;

fn is_global_write(announcement: &Announcement) -> bool {
    announcement.mode == NOTICE_MODE && ![DEFINITIONS, CATALOG_CHANGES].contains(&announcement.table)
}

#[derive(Default)]
pub struct TableLocks {
    /// The number of locks, which statements read without the mutex.
    count: AtomicUsize,
    /// Counts the removals of locks from the list.
    ends: AtomicU64,
    has_ended: Notify,
    listed: Mutex<Listed>,
    /// Announcers may skip this node while its lease has lapsed.
    lease: Arc<Lease>,
    /// The lease's count of lapses when the last successful fetch of the list began.
    repaired: AtomicU64,
}

#[derive(Default)]
struct Listed {
    by_table: BTreeMap<(Oid, TxnId), Announcement>,
    /// The tables of each owner. A migration may hold thousands, while statements ask only whether the owners are alive.
    by_owner: BTreeMap<(NodeId, TxnId), BTreeSet<Oid>>,
    /// The number of entries that are writes of global tables, and the number that has ended for each table.
    writes: usize,
    ended_writes: BTreeMap<Oid, u64>,
}

impl Listed {
    fn locks(&self) -> usize {
        self.by_table.len() - self.writes
    }

    fn insert(&mut self, announcement: Announcement) {
        let Announcement { table, owner, node, .. } = announcement;
        assert!(self.by_table.insert((table, owner), announcement).is_none(), "a lock is listed once");
        self.by_owner.entry((node, owner)).or_default().insert(table);
        self.writes += usize::from(is_global_write(&announcement));
    }

    fn remove(&mut self, table: Oid, owner: TxnId) -> Option<Announcement> {
        let removed = self.by_table.remove(&(table, owner))?;
        let tables = self.by_owner.get_mut(&(removed.node, owner)).expect("both maps list each lock");
        tables.remove(&table);
        if tables.is_empty() {
            self.by_owner.remove(&(removed.node, owner));
        }
        self.writes -= usize::from(is_global_write(&removed));
        Some(removed)
    }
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
        self.has_ended.notify_one();
    }

    /// Completes once an announcement has ended since the last call. It serves one task.
    pub async fn until_one_ends(&self) {
        self.has_ended.notified().await;
    }

    /// False if the lease shows that no commit is changing this global table, or the catalog.
    pub(crate) fn may_be_changing(&self, table: Oid) -> bool {
        self.lease.is_off() || self.is_against(table, LockMode::AccessExclusive, TxnId(0))
    }

    /// A number that changes whenever a commit may have changed this global table. `None` while one may be doing so.
    pub fn version_of(&self, table: Oid) -> Option<u64> {
        // After a change of the catalog the table may no longer be global. The counters are read last, so that an announcement is
        // found either pending or ended.
        if self.may_be_changing(table) || self.may_be_changing(CATALOG_CHANGES) {
            return None;
        }
        let ended_writes = self.listed.lock().ended_writes.get(&table).copied().unwrap_or(0);
        Some(ended_writes + self.ends())
    }

    pub fn announce(&self, announcement: Announcement) {
        let mut listed = self.listed.lock();
        // Announcements of one lock can arrive in any order.
        let known = listed.remove(announcement.table, announcement.owner).unwrap_or(announcement);
        let node = if announcement.node == NO_NODE { NO_NODE } else { known.node };
        listed.insert(Announcement { node, mode: known.mode.with(announcement.mode), ..known });
        self.count.store(listed.locks(), Ordering::Relaxed);
        drop(listed);
        fence(Ordering::SeqCst);
    }

    pub fn withdraw(&self, owner: TxnId, tables: &BTreeSet<Oid>) {
        let mut listed = self.listed.lock();
        let mut has_lock_ended = false;
        for table in tables {
            match listed.remove(*table, owner).filter(is_global_write) {
                Some(_) => *listed.ended_writes.entry(*table).or_default() += 1,
                None => has_lock_ended = true,
            }
        }
        // This comes first, so that a statement always finds either the lock or its end.
        self.ends.fetch_add(u64::from(has_lock_ended), Ordering::SeqCst);
        self.has_ended.notify_one();
        self.count.store(listed.locks(), Ordering::Release);
    }

    /// A counter that changes whenever a lock ends. A statement reads it before it fetches its timestamp and again
    /// after it has found no lock. If it has changed, the timestamp may precede the lock holder's commit.
    #[inline]
    pub fn ends(&self) -> u64 {
        self.ends.load(Ordering::SeqCst)
    }

    /// Removes the announcements of the owners that have ended without a withdrawal.
    pub fn forget_owners(&self, is_over: impl Fn(NodeId, TxnId) -> bool) {
        let mut ended = Vec::new();
        {
            let listed = self.listed.lock();
            for ((_, owner), tables) in listed.by_owner.iter().filter(|((node, owner), _)| is_over(*node, *owner)) {
                ended.extend(tables.iter().map(|table| listed.by_table[&(*table, *owner)]));
            }
        }
        self.forget(&ended);
    }

    /// Removes the announcements of locks that have ended without a withdrawal, unless they were prepared since they were listed.
    pub fn forget(&self, ended: &[Announcement]) {
        if ended.is_empty() {
            return;
        }
        let mut listed = self.listed.lock();
        let before = listed.by_table.len();
        for it in ended {
            if listed.by_table.get(&(it.table, it.owner)).is_some_and(|known| known.node == it.node) {
                listed.remove(it.table, it.owner);
            }
        }
        if listed.by_table.len() < before {
            self.count_end();
        }
        self.count.store(listed.locks(), Ordering::Release);
    }

    /// True if another transaction than `owner` may have announced a lock that conflicts with `mode`.
    pub fn is_against(&self, table: Oid, mode: LockMode, owner: TxnId) -> bool {
        if self.may_have_missed() {
            return true;
        }
        let listed = self.listed.lock();
        let of_table = listed.by_table.range((table, TxnId(0))..=(table, TxnId(u64::MAX)));
        of_table.into_iter().any(|((_, other), it)| *other != owner && !mode.is_compatible_with(it.mode))
    }

    /// The nodes whose sessions have announced locks.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.listed.lock().by_owner.keys().map(|(node, _)| *node).collect()
    }

    pub fn of_node(&self, node: NodeId) -> Vec<Announcement> {
        self.listed.lock().by_table.values().filter(|it| it.node == node).copied().collect()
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

    #[test]
    fn a_global_write_concerns_only_the_readers_of_its_table() {
        let locks = TableLocks::default();
        let (before, ends) = ([7, 8].map(|table| locks.version_of(Oid(table))), locks.ends());
        locks.announce(Announcement { table: Oid(7), owner: TxnId(1), node: NodeId(2), mode: NOTICE_MODE });
        assert_eq!((locks.version_of(Oid(7)), locks.are_announced()), (None, false));
        locks.withdraw(TxnId(1), &BTreeSet::from([Oid(7)]));
        assert!(locks.version_of(Oid(7)) > before[0]);
        assert_eq!((locks.version_of(Oid(8)), locks.ends()), (before[1], ends));
    }

    #[test]
    fn the_search_for_ended_owners_asks_once_for_each() {
        let locks = TableLocks::default();
        let lock = |table, owner| Announcement { table: Oid(table), owner, node: NodeId(2), mode: LockMode::Exclusive };
        (0..1000).for_each(|table| locks.announce(lock(table, TxnId(1))));
        locks.announce(lock(7, TxnId(2)));
        locks.announce(Announcement { node: NO_NODE, ..lock(8, TxnId(1)) });
        let (asked, before) = (std::cell::Cell::new(0), locks.ends());
        locks.forget_owners(|_, _| {
            asked.set(asked.get() + 1);
            false
        });
        assert_eq!((asked.get(), locks.ends()), (3, before));

        locks.forget(&[lock(8, TxnId(1))]);
        assert_eq!(locks.of_node(NO_NODE).len(), 1, "the lock of a prepared transaction outlasts its node");
        locks.forget_owners(|node, owner| (node, owner) == (NodeId(2), TxnId(1)));
        assert_eq!(locks.of_node(NodeId(2)), [lock(7, TxnId(2))]);
        assert_ne!(locks.ends(), before);
        locks.withdraw(TxnId(1), &BTreeSet::from([Oid(8)]));
        assert_eq!(locks.nodes(), BTreeSet::from([NodeId(2)]));
    }
}
