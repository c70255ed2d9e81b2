//! The requests about locks, sessions and snapshots, and their responses.

use keyspace::{Key, NodeId, TableId, Timestamp, TxnId};
use txn::LockMode;
use types::Oid;

use crate::shared_snapshot::{SharedSnapshot, SnapshotId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRequest {
    /// The receiver enqueues its transactions that use the table for its lock.
    Announce(Announcement),
    /// The receiver makes those transactions hold the barrier of the announcement's owner. Nothing is announced.
    EnterBarrier(Announcement),
    Withdraw {
        owner: TxnId,
        tables: Vec<Oid>,
    },
    /// The table locks that the receiver's sessions hold or are about to take.
    Announced,
    /// The receiver's open transactions, with the keys of their locked rows unless those are too many for a response.
    Transactions,
    /// The same with only the counts of locked rows.
    TransactionSummaries,
    /// The ids under which its sessions hold locks.
    Owners,
    /// The advisory locks that sessions hold.
    AdvisoryLocks,
    /// The sessions of a role and of a database, for their connection limits.
    CountSessions {
        role: Oid,
        database: Oid,
    },
    /// Whether the receiver has room for more versions of the catalog.
    CatalogRoom,
    /// The incremental views whose jobs on the receiver have found no changes.
    IdleViews,
    /// The user of a session.
    UserOf(u32),
    Signal {
        session: u32,
        signal: Signal,
    },
    /// An exported snapshot, if its transaction is still open.
    Snapshot(SnapshotId),
    /// The lowest timestamp of the receiver's transactions that a read of these tables could make fail.
    OldestWriter(Writers),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerResponse {
    Done,
    Failed,
    Announced(Vec<Announcement>),
    Transactions(Vec<TransactionRow>),
    Owners(Vec<OwnerRow>),
    AdvisoryLocks(Vec<AdvisoryLockRow>),
    SessionCounts(SessionCounts),
    /// This node has no room for more versions of the catalog.
    CatalogFull(NodeId),
    IdleViews(Vec<IdleView>),
    /// `None`: there is no such session.
    User(Option<Oid>),
    /// `None` if the transaction has ended or the snapshot never existed.
    Snapshot(Option<SharedSnapshot>),
    /// [`Timestamp::MAX`] if there is none.
    OldestWriter(Timestamp),
}

/// The SERIALIZABLE transactions of clients in `database` that have written to one of `tables`, and those that began at `since` or
/// later and still may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Writers {
    pub database: Oid,
    pub since: Timestamp,
    pub tables: Vec<TableId>,
}

/// `owner`, of a session on `node`, locks `table` or is about to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcement {
    pub table: Oid,
    pub owner: TxnId,
    pub node: NodeId,
    pub mode: LockMode,
}

/// No source of an incremental view has changed between its stored timestamp and a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleView {
    pub view: Oid,
    pub stored: Timestamp,
    pub unchanged_until: Timestamp,
}

/// The session counts of a role and of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCounts {
    pub of_role: u64,
    pub of_database: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// The running statement ends.
    Cancel,
    /// The session ends.
    Terminate,
}

/// An open transaction and what it has locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRow {
    pub node: NodeId,
    pub session: u32,
    /// The session's database, to which its table locks refer.
    pub database: Oid,
    pub id: TxnId,
    /// The id under which the session holds advisory locks; zero if it never had one.
    pub advisory: TxnId,
    pub isolation: String,
    pub state: String,
    pub started: Option<i64>,
    pub query: String,
    pub buffered_bytes: u64,
    /// The locked keys of tables, and those of rows if they were requested.
    pub locks: Vec<(Key, LockMode)>,
    /// The count of locked rows that are not in `locks`.
    pub unlisted_locks: u64,
    /// The weak table locks that it holds by having used the tables.
    pub uses: Vec<(Oid, LockMode)>,
}

/// An advisory lock that a session holds in one mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvisoryLockRow {
    pub session: u32,
    /// The key of the lock's queue.
    pub key: Key,
    pub is_shared: bool,
}

/// The ids under which a session holds locks; zero for none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerRow {
    pub session: u32,
    pub txn: TxnId,
    pub advisory: TxnId,
}
