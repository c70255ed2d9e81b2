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
//! statement pays one fence and one load.

mod announced;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{SqlError, SqlResult, Table, TableUse};
use catalog_store::rows::table_lock_key;
use expr::Oid;
use futures::future::join_all;
use keyspace::{NodeId, TxnId};
use parking_lot::Mutex;
use txn::{LockMode, TxnError};

pub(crate) use self::announced::{Announcement, TableLocks};
use super::Server;
use super::peers::PeerRequest;

/// The tables and weak lock modes that a use of `table` implies. Foreign key checks read the referenced table.
pub(crate) fn modes_of(table: &Table, how: TableUse) -> impl Iterator<Item = (Oid, LockMode)> {
    let own = match how {
        TableUse::Read => LockMode::AccessShare,
        TableUse::Lock => LockMode::RowShare,
        TableUse::Write | TableUse::Define => LockMode::RowExclusive,
    };
    let targets = table.foreign_keys.iter().filter(move |_| how == TableUse::Write).map(|key| key.target);
    std::iter::once((table.oid, own)).chain(targets.map(|target| (target, LockMode::RowShare)))
}

/// The table locks that one transaction has announced. Dropping it withdraws them.
pub(crate) struct Announcer {
    server: Arc<Server>,
    owner: TxnId,
    modes: Mutex<BTreeMap<Oid, LockMode>>,
}

impl Announcer {
    pub fn new(server: Arc<Server>, owner: TxnId) -> Arc<Announcer> {
        Arc::new(Announcer { server, owner, modes: Mutex::default() })
    }

    /// Tells every node that `table` is about to be locked. On return, all conflicting users are in the lock's queue.
    pub async fn announce(&self, table: Oid, mode: LockMode) -> SqlResult<()> {
        let mode = {
            let mut modes = self.modes.lock();
            let announced = modes.entry(table).or_insert(mode);
            *announced = announced.with(mode);
            *announced
        };
        let announcement = Announcement { table, owner: self.owner, node: self.server.config.node, mode };
        // Announce locally first. A node that starts now queries all others, so it is either told or finds the
        // announcement.
        let own = self.server.enter_users(announcement);
        own.await?;
        let Some(cluster) = self.server.views().cluster.clone() else { return Ok(()) };
        let nodes = cluster.nodes().await?;
        let others = nodes.iter().filter(|row| row.node != self.server.config.node.0);
        let sends = others.map(|row| self.send(NodeId(row.node), row.live, announcement));
        join_all(sends).await.into_iter().collect()
    }

    /// Retries until the node has responded or its sessions are known to have ended.
    async fn send(&self, node: NodeId, is_live: bool, announcement: Announcement) -> SqlResult<()> {
        let Some(cluster) = &self.server.views().cluster else { return Ok(()) };
        loop {
            let response = self.server.ask(node, &PeerRequest::Announce(announcement)).await;
            // A node that is not live has no sessions, or is just starting and will query the others.
            if response.is_ok() || !is_live || cluster.is_session_over(node, self.owner.start()) {
                return Ok(());
            }
            self.server.config.env.sleep(announced::RETRY_INTERVAL).await;
        }
    }
}

impl Drop for Announcer {
    fn drop(&mut self) {
        let tables: BTreeSet<Oid> = std::mem::take(self.modes.get_mut()).into_keys().collect();
        if !tables.is_empty() {
            announced::withdraw(&self.server, self.owner, tables);
        }
    }
}

impl Server {
    /// Applies an announcement on this node. Later statements find it, and transactions that already use the table hold
    /// their weak lock when this returns.
    pub(crate) fn enter_users(
        self: &Arc<Self>,
        announcement: Announcement,
    ) -> impl Future<Output = SqlResult<()>> + Send + use<> {
        self.table_locks.announce(announcement);
        let users = self.sessions.users_of(announcement);
        let key = table_lock_key(announcement.table);
        async move {
            let entered = users.iter().map(|(handle, mode)| handle.hold(&key, *mode));
            let entered: Result<Vec<()>, TxnError> = join_all(entered).await.into_iter().collect();
            entered.map(|_| ()).map_err(SqlError::from)
        }
    }
}
