//! Table locks in PostgreSQL's eight modes (docs/internals/decisions/0006-table-locks.md).
//!
//! A statement takes a weak mode (ACCESS SHARE, ROW SHARE, ROW EXCLUSIVE) just by recording the tables that it uses. Only a
//! strong mode is a real lock, on the table's key in the system range, with the waits and deadlock detection of row locks.
//!
//! ```text
//! strong: announce on every node ─► each node enqueues its transactions that use the table ─► wait for the lock
//! weak:   record the use ─► fence ─► is a lock announced? no: proceed. yes: wait for the lock
//! ```
//!
//! Either the announcement finds the use, or the statement finds the announcement. While no strong lock exists, a
//! statement pays one fence, and a few loads and readings of the clock.

mod announced;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog_store::UsedTables;
use catalog_store::rows::{barrier_key, table_lock_key};
use env::BoxFuture;
use env::sync::Mutex;
use futures::future::{join_all, try_join_all};
use keyspace::{Key, NodeId, TxnId};
use peers::{Announcement, PeerRequest, PeerResponse};
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, PreparedTxn, TxnError};
use types::Oid;

use self::announced::NO_NODE;
pub(crate) use self::announced::{CATALOG_CHANGES, NOTICE_MODE};
pub use self::announced::{DEFINITIONS, TableLocks};
use crate::Locks;

/// The pause between two attempts to reach a node.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Attempts at a withdrawal. A node that misses them all finds out in [`Locks::forget_ended_table_locks`].
const WITHDRAWALS_MAX: u32 = 100;

/// The table locks that one transaction has announced. Dropping it withdraws them.
pub struct Announcer {
    locks: Arc<Locks>,
    owner: TxnId,
    modes: Mutex<BTreeMap<Oid, LockMode>>,
    /// Those of the tables whose announcement has reached all nodes.
    announced: Mutex<BTreeSet<Oid>>,
}

impl Announcer {
    pub fn new(locks: Arc<Locks>, owner: TxnId) -> Arc<Announcer> {
        Arc::new(Announcer { locks, owner, modes: Mutex::default(), announced: Mutex::default() })
    }

    /// True if it has nothing to withdraw, so that [`Announcer::pass_to`] may follow.
    pub fn is_unused(&mut self) -> bool {
        self.modes.get_mut().is_empty() && self.announced.get_mut().is_empty()
    }

    /// Makes it the announcer of another transaction.
    pub fn pass_to(&mut self, owner: TxnId) {
        assert!(self.is_unused(), "announcements are withdrawn under the id that made them");
        self.owner = owner;
    }

    /// Tells every node that `table` is about to be locked. On return, all conflicting users are in the lock's queue.
    pub fn announce(&self, table: Oid, mode: LockMode) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            let mode = {
                let mut modes = self.modes.lock();
                let announced = modes.entry(table).or_insert(mode);
                *announced = announced.with(mode);
                *announced
            };
            let announcement = Announcement { table, owner: self.owner, node: self.locks.node.id, mode };
            // Announce locally first. A node that starts now queries all others, so it is either told or finds the
            // announcement.
            let own = self.locks.enter_users(announcement);
            own.await?;
            self.send_to_others(&PeerRequest::Announce(announcement)).await?;
            self.announced.lock().insert(table);
            Ok(())
        })
    }

    /// Makes the announcements of a transaction that has just been prepared outlast its session and its node.
    pub fn keep_until_decided<'a>(&'a self, prepared: &'a PreparedTxn) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            for announcement in announcements_of(prepared) {
                self.locks.tables.announce(announcement);
                self.send_to_others(&PeerRequest::Announce(announcement)).await?;
                self.modes.lock().remove(&announcement.table);
            }
            Ok(())
        })
    }

    /// The weak locks that `used` implies on the announced tables. A rollback of a strong lock must leave them, because
    /// transactions that are already waiting do not look for the table's users again.
    pub fn weak_locks(&self, used: &UsedTables) -> Vec<(Key, LockMode)> {
        let announced: BTreeSet<Oid> = self.modes.lock().keys().copied().collect();
        if announced.is_empty() {
            return Vec::new();
        }
        let modes = used.weak_modes().into_iter().filter(|(table, _)| announced.contains(table));
        modes.map(|(table, mode)| (table_lock_key(table), mode)).collect()
    }

    /// Tells every node that a type or a routine is about to change, so that older transactions look for the new version.
    pub async fn announce_definitions(&self) -> SqlResult<()> {
        if !self.announced.lock().contains(&DEFINITIONS) {
            self.announce(DEFINITIONS, NOTICE_MODE).await?;
        }
        Ok(())
    }

    /// Tells every node that the owner is about to commit writes to these global tables. Any earlier announcement will do.
    pub async fn announce_writes(&self, mut tables: BTreeSet<Oid>) -> SqlResult<()> {
        tables.retain(|table| !self.announced.lock().contains(table));
        try_join_all(tables.into_iter().map(|table| self.announce(table, NOTICE_MODE))).await.map(drop)
    }

    /// Makes the transactions whose use of `table` conflicts with `mode` hold the owner's [`barrier_key`] until they end.
    pub async fn enter_barrier(&self, table: Oid, mode: LockMode) -> SqlResult<()> {
        let lock = Announcement { table, owner: self.owner, node: self.locks.node.id, mode };
        self.locks.enter_barrier(lock).await?;
        self.send_to_others(&PeerRequest::EnterBarrier(lock)).await
    }

    async fn send_to_others(&self, request: &PeerRequest) -> SqlResult<()> {
        let Some(cluster) = self.locks.node.cluster() else { return Ok(()) };
        let others = cluster.liveness().await?.into_iter().filter(|(node, _)| *node != self.locks.node.id);
        let others = others.skip(usize::from(env::sabotage("announce_to_all_but_one")));
        let sends = others.map(|(node, is_live)| self.send(node, is_live, request));
        join_all(sends).await.into_iter().collect()
    }

    /// Retries until the node has responded or has been declared dead. Its open transactions then fail, and its later ones
    /// take real weak locks until it has queried the others.
    async fn send(&self, node: NodeId, mut is_live: bool, request: &PeerRequest) -> SqlResult<()> {
        let Some(cluster) = &self.locks.node.cluster() else { return Ok(()) };
        while is_live && self.locks.node.ask(node, request).await.is_err() {
            // The leader must confirm the death, because the node may have returned before this announcement began.
            if cluster.is_session_over(node, self.owner.start()) {
                is_live = cluster.liveness().await?.get(&node) == Some(&true);
            }
            self.locks.node.env.sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }
}

impl Drop for Announcer {
    fn drop(&mut self) {
        let tables: BTreeSet<Oid> = std::mem::take(self.modes.get_mut()).into_keys().collect();
        if !tables.is_empty() {
            withdraw(&self.locks, self.owner, tables);
        }
    }
}

impl Locks {
    /// Fetches the announcements of all other nodes, after a heartbeat has begun this node's lease or renewed a lapsed one.
    /// Later announcers wait for this node.
    pub fn learn_table_locks(self: &Arc<Self>) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            if self.node.cluster().is_none() {
                return Ok(());
            }
            let lapses = self.node.txn.lease().lapses();
            for node in self.live_peers().await? {
                if let PeerResponse::Announced(list) = self.node.ask(node, &PeerRequest::Announced).await? {
                    list.into_iter().for_each(|announcement| self.tables.announce(announcement));
                }
            }
            self.follow_prepared_locks().await?;
            // A lock may have been taken and released while this node was missing announcements.
            self.tables.count_end();
            self.tables.repair(lapses);
            Ok(())
        })
    }

    async fn live_peers(&self) -> SqlResult<Vec<NodeId>> {
        let Some(cluster) = self.node.cluster() else { return Ok(Vec::new()) };
        let nodes = cluster.liveness().await?.into_iter();
        Ok(nodes.filter(|(node, is_live)| *is_live && *node != self.node.id).map(|(node, _)| node).collect())
    }

    /// Brings the announcements of prepared transactions in step with the stored list.
    async fn follow_prepared_locks(&self) -> SqlResult<()> {
        let mut ended = self.tables.of_node(NO_NODE);
        let prepared = self.node.txn.list_prepared().await?;
        prepared.iter().flat_map(announcements_of).for_each(|announcement| self.tables.announce(announcement));
        ended.retain(|it| prepared.iter().all(|row| row.txn != it.owner.0));
        self.tables.forget(&ended);
        Ok(())
    }

    /// Call it once a prepared transaction has been decided.
    pub fn withdraw_prepared_locks(self: &Arc<Self>, decided: &PreparedTxn) {
        let tables: BTreeSet<Oid> = announcements_of(decided).iter().map(|it| it.table).collect();
        if !tables.is_empty() {
            withdraw(self, TxnId(decided.txn), tables);
        }
    }

    /// Removes the announcements of other nodes whose withdrawal was lost, or has overtaken them.
    pub fn forget_ended_table_locks(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(cluster) = self.node.cluster() else { return };
            self.tables.forget_owners(|node, owner| cluster.is_session_over(node, owner.start()));
            let mut owners = self.tables.nodes();
            owners.remove(&self.node.id);
            if owners.remove(&NO_NODE)
                && let Err(error) = self.follow_prepared_locks().await
            {
                tracing::debug!(%error, "could not list the prepared transactions");
            }
            for node in owners {
                // An owner lists a lock before it tells others. So its response has all of these that still exist.
                let lock = |it: &Announcement| (it.table, it.owner);
                let mut ended = self.tables.of_node(node);
                if let Ok(PeerResponse::Announced(current)) = self.node.ask(node, &PeerRequest::Announced).await {
                    let current: BTreeSet<_> = current.iter().map(lock).collect();
                    ended.retain(|it| !current.contains(&lock(it)));
                    self.tables.forget(&ended);
                }
            }
        })
    }

    /// The local part of [`Announcer::enter_barrier`].
    pub async fn enter_barrier(&self, lock: Announcement) -> SqlResult<()> {
        self.tables.count_end();
        let (users, key) = (self.sessions.users_of(lock), barrier_key(lock.owner));
        let entered = join_all(users.iter().map(|(handle, _)| handle.hold(&key, LockMode::AccessShare))).await;
        Ok(entered.into_iter().collect::<Result<(), TxnError>>()?)
    }

    /// Applies an announcement on this node. Later statements find it, and transactions that already use the table hold
    /// their weak lock when this returns.
    pub fn enter_users(
        self: &Arc<Self>,
        announcement: Announcement,
    ) -> impl Future<Output = SqlResult<()>> + Send + use<> {
        self.tables.announce(announcement);
        let users = self.sessions.users_of(announcement);
        let key = table_lock_key(announcement.table);
        async move {
            let entered = users.iter().map(|(handle, mode)| handle.hold(&key, *mode));
            let entered: Result<Vec<()>, TxnError> = join_all(entered).await.into_iter().collect();
            entered.map(|_| ()).map_err(SqlError::from)
        }
    }
}

/// The locks of a prepared transaction that conflict with a weak one.
fn announcements_of(prepared: &PreparedTxn) -> Vec<Announcement> {
    let announcement = |lock: &txn::TableLock| {
        let mode = *LockMode::ALL.get(lock.mode as usize)?;
        Some(Announcement { table: Oid(lock.table), owner: TxnId(prepared.txn), node: NO_NODE, mode })
    };
    prepared
        .tables
        .iter()
        .filter_map(announcement)
        .filter(|it| !it.mode.is_compatible_with(LockMode::RowExclusive))
        .collect()
}

/// Withdraws locally at once, and on other nodes in the background.
fn withdraw(locks: &Arc<Locks>, owner: TxnId, tables: BTreeSet<Oid>) {
    locks.tables.withdraw(owner, &tables);
    if locks.node.cluster().is_none() {
        return;
    }
    let locks = locks.clone();
    let env = locks.node.env.clone();
    env.clone().spawn("withdraw table locks", async move {
        let request = PeerRequest::Withdraw { owner, tables: tables.into_iter().collect() };
        for _ in 0..WITHDRAWALS_MAX {
            if send_to_all(&locks, &request).await.is_ok() {
                return;
            }
            env.sleep(RETRY_INTERVAL * 10).await;
        }
    });
}

async fn send_to_all(locks: &Arc<Locks>, request: &PeerRequest) -> SqlResult<()> {
    let sends = locks.live_peers().await?.into_iter().map(|node| locks.node.ask(node, request));
    join_all(sends).await.into_iter().try_for_each(|response| response.map(drop))
}
