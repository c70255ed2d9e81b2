//! Requests between the SQL layers of two nodes.
//!
//! The first byte of a request says which module handles it. Those about locks, sessions and snapshots are handled here.

mod codec;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog_store::rows::table_lock_span;
use env::BoxFuture;
use futures::future::try_join_all;
use keyspace::{NodeId, Span, TxnId};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::providers::{AdvisoryLockRow, OwnerRow, SessionView, TransactionRow, Views};
use super::shared_snapshot::{SharedSnapshot, SnapshotId};
use super::table_locks::Announcement;
use super::waits::{self, WaitGraph};
use super::{Server, SessionCounts, Signal, broadcast, monitoring, running, shuffle};

/// The most bytes of a response with the keys of locked rows. It must fit into a message between nodes.
const LOCK_LIST_BYTES_MAX: usize = 63 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerRequest {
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
    /// The user of a session.
    UserOf(u32),
    Signal {
        session: u32,
        signal: Signal,
    },
    /// An exported snapshot, if its transaction is still open.
    Snapshot(SnapshotId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerResponse {
    Done,
    Failed,
    Announced(Vec<Announcement>),
    Transactions(Vec<TransactionRow>),
    Owners(Vec<OwnerRow>),
    AdvisoryLocks(Vec<AdvisoryLockRow>),
    SessionCounts(SessionCounts),
    /// This node has no room for more versions of the catalog.
    CatalogFull(NodeId),
    /// `None`: there is no such session.
    User(Option<Oid>),
    /// `None` if the transaction has ended or the snapshot never existed.
    Snapshot(Option<SharedSnapshot>),
}

impl Server {
    /// Handles a request that was sent with [`ClusterView::ask_sessions`](super::providers::ClusterView::ask_sessions).
    pub fn answer(self: &Arc<Self>, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            if let [super::job::FORMAT, task @ ..] = &request[..] {
                return self.run_backup_task(task).await;
            }
            if let [broadcast::FORMAT, message @ ..] = &request[..] {
                self.receive_broadcast(message).await;
                return Bytes::new();
            }
            if let [monitoring::FORMAT, message @ ..] = &request[..] {
                return self.answer_monitoring(message);
            }
            if let [running::FORMAT, message @ ..] = &request[..] {
                return self.running.answer(&*self.sessions, message);
            }
            if let [shuffle::FORMAT, message @ ..] = &request[..] {
                return self.shuffle_workers.serve(message).await;
            }
            let response = match PeerRequest::decode(&request) {
                None => PeerResponse::Failed,
                Some(PeerRequest::Announce(announcement)) => match self.enter_users(announcement).await {
                    Ok(()) => PeerResponse::Done,
                    Err(error) => {
                        tracing::info!(%error, "a table lock of another node cannot be prepared yet");
                        PeerResponse::Failed
                    }
                },
                Some(PeerRequest::EnterBarrier(lock)) => {
                    self.enter_barrier(lock).await.map_or(PeerResponse::Failed, |()| PeerResponse::Done)
                }
                Some(PeerRequest::Withdraw { owner, tables }) => {
                    self.table_locks.withdraw(owner, &tables.into_iter().collect());
                    PeerResponse::Done
                }
                Some(PeerRequest::Announced) => PeerResponse::Announced(self.table_locks.of_node(self.config.node)),
                Some(PeerRequest::Transactions) => {
                    let complete = PeerResponse::Transactions(self.sessions.transactions(&Span::all())).encode();
                    if complete.len() <= LOCK_LIST_BYTES_MAX {
                        return complete;
                    }
                    PeerResponse::Transactions(self.sessions.transactions(&table_lock_span()))
                }
                Some(PeerRequest::TransactionSummaries) => {
                    PeerResponse::Transactions(self.sessions.transactions(&table_lock_span()))
                }
                Some(PeerRequest::Owners) => PeerResponse::Owners(self.sessions.owners()),
                Some(PeerRequest::AdvisoryLocks) => PeerResponse::AdvisoryLocks(self.sessions.advisory_locks()),
                Some(PeerRequest::CountSessions { role, database }) => {
                    PeerResponse::SessionCounts(self.sessions.count(role, database))
                }
                Some(PeerRequest::CatalogRoom) => match self.catalogs.newest() {
                    Some(newest) if newest.check_other_versions().is_err() => {
                        PeerResponse::CatalogFull(self.config.node)
                    }
                    _ => PeerResponse::Done,
                },
                Some(PeerRequest::UserOf(session)) => PeerResponse::User(self.sessions.user_of(session)),
                Some(PeerRequest::Signal { session, signal }) => {
                    self.sessions.signal(session, signal);
                    PeerResponse::Done
                }
                Some(PeerRequest::Snapshot(id)) => PeerResponse::Snapshot(self.lend_snapshot(id)),
            };
            response.encode()
        })
    }

    /// Sends a request to another node.
    pub(crate) async fn ask(&self, node: NodeId, request: &PeerRequest) -> SqlResult<PeerResponse> {
        let Some(cluster) = self.views().cluster.clone() else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "there is no other node"));
        };
        let response = cluster.ask_sessions(node, request.encode()).await?;
        match PeerResponse::decode(&response) {
            None | Some(PeerResponse::Failed) => {
                Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("{node} did not respond")))
            }
            Some(response) => Ok(response),
        }
    }
}

/// The open transactions of all nodes that respond. Their locked rows may be only counted.
pub(crate) async fn all_transactions(views: &Views) -> Vec<TransactionRow> {
    let mut all = own_transactions(views, &table_lock_span());
    all.extend(other_transactions(views).await);
    all
}

/// Like [`all_transactions`], with the keys of all locked rows. Fails if a node that has such rows does not list them.
pub(crate) async fn all_transactions_with_keys(views: &Views) -> SqlResult<Vec<TransactionRow>> {
    let mut all = own_transactions(views, &Span::all());
    let Some(cluster) = &views.cluster else { return Ok(all) };
    let others = other_transactions(views).await;
    let nodes: BTreeSet<NodeId> = others.iter().filter(|row| row.unlisted_locks > 0).map(|row| row.node).collect();
    all.extend(others.into_iter().filter(|row| !nodes.contains(&row.node)));
    let requests: Vec<_> =
        nodes.iter().map(|node| cluster.ask_sessions(*node, PeerRequest::Transactions.encode())).collect();
    let responses = try_join_all(requests).await?;
    for (node, response) in nodes.into_iter().zip(responses) {
        let Some(PeerResponse::Transactions(list)) = PeerResponse::decode(&response) else {
            return Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("{node} did not list its locks")));
        };
        if list.iter().any(|row| row.unlisted_locks > 0) {
            let message = format!("the keys that are locked by transactions of {node} are too large to be sent");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Run the query on that node, or read pg_locks or cairn.transactions."));
        }
        all.extend(list);
    }
    Ok(all)
}

fn own_transactions(views: &Views, listed: &Span) -> Vec<TransactionRow> {
    views.sessions.iter().flat_map(|sessions| sessions.transactions(listed)).collect()
}

async fn other_transactions(views: &Views) -> Vec<TransactionRow> {
    let mut all = Vec::new();
    for response in ask_others(views, &PeerRequest::TransactionSummaries).await {
        if let PeerResponse::Transactions(list) = response {
            all.extend(list);
        }
    }
    all
}

/// The advisory locks held on all nodes that respond.
pub(crate) async fn all_advisory_locks(views: &Views) -> Vec<AdvisoryLockRow> {
    let mut all: Vec<_> = views.sessions.iter().flat_map(|sessions| sessions.advisory_locks()).collect();
    for response in ask_others(views, &PeerRequest::AdvisoryLocks).await {
        if let PeerResponse::AdvisoryLocks(list) = response {
            all.extend(list);
        }
    }
    all
}

/// The sessions of a role and of a database on all nodes that respond.
pub(crate) async fn count_sessions(server: &Server, role: Oid, database: Oid) -> SessionCounts {
    let mut all = server.sessions.count(role, database);
    for response in ask_others(server.views(), &PeerRequest::CountSessions { role, database }).await {
        if let PeerResponse::SessionCounts(counts) = response {
            all.of_role += counts.of_role;
            all.of_database += counts.of_database;
        }
    }
    all
}

/// Another node that has no room for more versions of the catalog, among those that respond.
pub(crate) async fn node_with_full_catalog(views: &Views) -> Option<NodeId> {
    ask_others(views, &PeerRequest::CatalogRoom).await.into_iter().find_map(|response| match response {
        PeerResponse::CatalogFull(node) => Some(node),
        _ => None,
    })
}

/// The ids under which sessions of all nodes hold locks.
async fn all_owners(views: &Views) -> Vec<OwnerRow> {
    let mut all: Vec<_> = views.sessions.iter().flat_map(|sessions| sessions.owners()).collect();
    for response in ask_others(views, &PeerRequest::Owners).await {
        if let PeerResponse::Owners(list) = response {
            all.extend(list);
        }
    }
    all
}

/// `pg_blocking_pids`: the sessions on any node whose transactions block that of `session`.
pub(crate) async fn blockers(views: &Views, session: u32) -> SqlResult<Vec<u32>> {
    let (waits, owners) = futures::join!(waits::all(views), all_owners(views));
    let waiter = owners.iter().find(|owner| owner.session == session).copied();
    let waits = waits?;
    Ok(waiter.map(|waiter| WaitGraph::new(&waits, owners).blockers(waiter)).unwrap_or_default())
}

async fn ask_others(views: &Views, request: &PeerRequest) -> Vec<PeerResponse> {
    let Some(cluster) = &views.cluster else { return Vec::new() };
    let responses = cluster.ask_all_sessions(request.encode()).await;
    responses.iter().filter_map(|response| PeerResponse::decode(response)).collect()
}
