//! The strong table locks that a node knows to be held or requested.
//!
//! An entry blocks nothing by itself. It only makes statements request their weak locks, so an announcement that
//! outlives its transaction costs time and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};
use std::time::Duration;

use expr::Oid;
use keyspace::{NodeId, TxnId};
use parking_lot::Mutex;
use txn::LockMode;

use crate::services::Server;
use crate::services::peers::{PeerRequest, PeerResponse};
use catalog::SqlResult;

/// The pause between two attempts to reach a node.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Attempts at a withdrawal. A node also forgets an announcement by itself once the owner's session has ended.
const WITHDRAWALS_MAX: u32 = 100;

/// `owner`, of a session on `node`, locks `table` or is about to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Announcement {
    pub table: Oid,
    pub owner: TxnId,
    pub node: NodeId,
    pub mode: LockMode,
}

#[derive(Default)]
pub(crate) struct TableLocks {
    /// The number of entries. Statements read only this.
    count: AtomicUsize,
    /// Counts removals from the list.
    ends: AtomicU64,
    listed: Mutex<BTreeMap<(Oid, TxnId), Announcement>>,
}

impl TableLocks {
    /// True if a statement that has recorded its tables must check for conflicting locks.
    pub fn are_announced(&self) -> bool {
        // Either this load sees the announcement, or the announcer sees the recorded use.
        fence(Ordering::SeqCst);
        self.count.load(Ordering::Acquire) > 0
    }

    pub fn announce(&self, announcement: Announcement) {
        let mut listed = self.listed.lock();
        listed.insert((announcement.table, announcement.owner), announcement);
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
    pub fn ends(&self) -> u64 {
        self.ends.load(Ordering::SeqCst)
    }

    /// Removes the announcements of sessions that have ended.
    pub fn forget(&self, is_over: impl Fn(&Announcement) -> bool) {
        let mut listed = self.listed.lock();
        let before = listed.len();
        listed.retain(|_, announcement| !is_over(announcement));
        if listed.len() < before {
            self.ends.fetch_add(1, Ordering::SeqCst);
        }
        self.count.store(listed.len(), Ordering::Release);
    }

    /// True if another transaction than `owner` has announced a lock that conflicts with `mode`.
    pub fn is_against(&self, table: Oid, mode: LockMode, owner: TxnId) -> bool {
        let listed = self.listed.lock();
        let of_table = listed.range((table, TxnId(0))..=(table, TxnId(u64::MAX)));
        of_table.into_iter().any(|((_, other), it)| *other != owner && !mode.is_compatible_with(it.mode))
    }

    pub fn of_node(&self, node: NodeId) -> Vec<Announcement> {
        self.listed.lock().values().filter(|it| it.node == node).copied().collect()
    }
}

/// Withdraws locally at once, and on other nodes in the background.
pub(crate) fn withdraw(server: &Arc<Server>, owner: TxnId, tables: BTreeSet<Oid>) {
    server.table_locks.withdraw(owner, &tables);
    if server.views().cluster.is_none() {
        return;
    }
    let server = server.clone();
    let env = server.config.env.clone();
    env.clone().spawn("withdraw table locks", async move {
        let request = PeerRequest::Withdraw { owner, tables: tables.into_iter().collect() };
        for _ in 0..WITHDRAWALS_MAX {
            if send_to_all(&server, &request).await.is_ok() {
                return;
            }
            env.sleep(RETRY_INTERVAL * 10).await;
        }
    });
}

async fn send_to_all(server: &Arc<Server>, request: &PeerRequest) -> SqlResult<()> {
    let Some(cluster) = server.views().cluster.clone() else { return Ok(()) };
    for node in cluster.nodes().await?.iter().filter(|row| row.live && row.node != server.config.node.0) {
        server.ask(NodeId(node.node), request).await?;
    }
    Ok(())
}

impl Server {
    /// Fetches the announcements of all other nodes, before this node's first session. Later announcers already know
    /// this node.
    pub async fn learn_table_locks(self: &Arc<Self>) -> SqlResult<()> {
        let Some(cluster) = self.views().cluster.clone() else { return Ok(()) };
        for node in cluster.nodes().await?.iter().filter(|row| row.live && row.node != self.config.node.0) {
            if let PeerResponse::Announced(list) = self.ask(NodeId(node.node), &PeerRequest::Announced).await? {
                list.into_iter().for_each(|announcement| self.table_locks.announce(announcement));
            }
        }
        Ok(())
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
        assert!(locks.is_against(Oid(7), LockMode::AccessShare, TxnId(5)));
        assert_eq!(locks.of_node(NodeId(2)).len(), 1);
        let before = locks.ends();
        locks.withdraw(TxnId(1), &BTreeSet::from([Oid(7)]));
        assert!(!locks.are_announced());
        assert_ne!(locks.ends(), before);
    }
}
