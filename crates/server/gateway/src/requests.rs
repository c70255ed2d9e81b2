//! Handles the requests of other nodes, and collects their responses about locks and sessions.
//!
//! The first byte of a request says which module handles it. Those about locks, sessions and snapshots are handled here.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog_store::rows::table_lock_span;
use env::BoxFuture;
use futures::future::try_join_all;
use keyspace::{NodeId, Span, TableId, Timestamp};
use peers::{AdvisoryLockRow, IdleView, OwnerRow, PeerRequest, PeerResponse, SessionCounts, TransactionRow, Writers};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::idle_views::IdleViews;
use crate::providers::{SessionView, Views};
use crate::waits::WaitGraph;
use crate::{Server, distribution, monitoring, waits};

/// The most bytes of a response with the keys of locked rows. It must fit into a message between nodes.
const LOCK_LIST_BYTES_MAX: usize = 63 << 20;

impl Server {
    /// Handles a request that was sent with [`ClusterView::ask_sessions`](peers::ClusterView::ask_sessions).
    pub fn answer(self: &Arc<Self>, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            if let [crate::job::FORMAT, task @ ..] = &request[..] {
                return self.run_backup_task(task).await;
            }
            if let [peers::BROADCAST_FORMAT, message @ ..] = &request[..] {
                self.receive_broadcast(message).await;
                return Bytes::new();
            }
            if let [monitoring::FORMAT, message @ ..] = &request[..] {
                return self.answer_monitoring(message);
            }
            if let [peers::RUNNING_FORMAT, message @ ..] = &request[..] {
                return self.running.answer(&*self.sessions, message);
            }
            if let [distribution::SHUFFLE_FORMAT, message @ ..] = &request[..] {
                return self.workers.shuffles.serve(message).await;
            }
            if let [distribution::PIECES_FORMAT, message @ ..] = &request[..] {
                return self.workers.pieces.serve(message).await;
            }
            let response = match PeerRequest::decode(&request) {
                None => PeerResponse::Failed,
                Some(PeerRequest::Announce(announcement)) => match self.locks.enter_users(announcement).await {
                    Ok(()) => PeerResponse::Done,
                    Err(error) => {
                        tracing::info!(%error, "a table lock of another node cannot be prepared yet");
                        PeerResponse::Failed
                    }
                },
                Some(PeerRequest::EnterBarrier(lock)) => {
                    self.locks.enter_barrier(lock).await.map_or(PeerResponse::Failed, |()| PeerResponse::Done)
                }
                Some(PeerRequest::Withdraw { owner, tables }) => {
                    self.locks.tables.withdraw(owner, &tables.into_iter().collect());
                    PeerResponse::Done
                }
                Some(PeerRequest::Announced) => PeerResponse::Announced(self.locks.tables.of_node(self.config.node)),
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
                Some(PeerRequest::IdleViews) => PeerResponse::IdleViews(own_idle_views(self.views())),
                Some(PeerRequest::OldestWriter(writers)) => {
                    PeerResponse::OldestWriter(self.sessions.oldest_writer(&writers))
                }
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
}

/// The open transactions of all nodes that respond. Their locked rows may be only counted.
pub async fn all_transactions(views: &Views) -> Vec<TransactionRow> {
    let mut all = own_transactions(views, &table_lock_span());
    all.extend(other_transactions(views).await);
    all
}

/// Like [`all_transactions`], with the keys of all locked rows. Fails if a node that has such rows does not list them.
pub fn all_transactions_with_keys(views: &Views) -> BoxFuture<'_, SqlResult<Vec<TransactionRow>>> {
    Box::pin(async move {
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
    })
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
pub async fn all_advisory_locks(views: &Views) -> Vec<AdvisoryLockRow> {
    let mut all: Vec<_> = views.sessions.iter().flat_map(|sessions| sessions.advisory_locks()).collect();
    for response in ask_others(views, &PeerRequest::AdvisoryLocks).await {
        if let PeerResponse::AdvisoryLocks(list) = response {
            all.extend(list);
        }
    }
    all
}

/// The sessions of a role and of a database on all nodes that respond.
pub async fn count_sessions(server: &Server, role: Oid, database: Oid) -> SessionCounts {
    let mut all = server.sessions.count(role, database);
    for response in ask_others(server.views(), &PeerRequest::CountSessions { role, database }).await {
        if let PeerResponse::SessionCounts(counts) = response {
            all.of_role += counts.of_role;
            all.of_database += counts.of_database;
        }
    }
    all
}

/// The lowest timestamp of these [`Writers`] on all nodes that respond, or [`Timestamp::MAX`].
pub async fn oldest_writer(server: &Server, database: Oid, since: Timestamp, tables: Vec<TableId>) -> Timestamp {
    let writers = Writers { database, since, tables };
    let mut oldest = server.sessions.oldest_writer(&writers);
    for response in ask_others(server.views(), &PeerRequest::OldestWriter(writers)).await {
        if let PeerResponse::OldestWriter(at) = response {
            oldest = oldest.min(at);
        }
    }
    oldest
}

/// Another node that has no room for more versions of the catalog, among those that respond.
pub async fn node_with_full_catalog(views: &Views) -> Option<NodeId> {
    ask_others(views, &PeerRequest::CatalogRoom).await.into_iter().find_map(|response| match response {
        PeerResponse::CatalogFull(node) => Some(node),
        _ => None,
    })
}

/// The idle incremental views of all nodes that respond.
pub fn all_idle_views(views: &Views) -> BoxFuture<'_, IdleViews> {
    Box::pin(async move {
        let mut all = own_idle_views(views);
        for response in ask_others(views, &PeerRequest::IdleViews).await {
            if let PeerResponse::IdleViews(list) = response {
                all.extend(list);
            }
        }
        // A job that has just moved may be listed twice.
        all.sort_by_key(|idle| idle.unchanged_until);
        let latest = IdleViews::default();
        all.into_iter().for_each(|idle| latest.insert(idle));
        latest
    })
}

fn own_idle_views(views: &Views) -> Vec<IdleView> {
    views.jobs.get().map(|service| service.idle_views.list()).unwrap_or_default()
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
pub fn blockers(views: &Views, session: u32) -> BoxFuture<'_, SqlResult<Vec<u32>>> {
    Box::pin(async move {
        let (waits, owners) = futures::join!(waits::all(views), all_owners(views));
        let waiter = owners.iter().find(|owner| owner.session == session).copied();
        let waits = waits?;
        Ok(waiter.map(|waiter| WaitGraph::new(&waits, owners).blockers(waiter)).unwrap_or_default())
    })
}

async fn ask_others(views: &Views, request: &PeerRequest) -> Vec<PeerResponse> {
    let Some(cluster) = &views.cluster else { return Vec::new() };
    let responses = cluster.ask_all_sessions(request.encode()).await;
    responses.iter().filter_map(|response| PeerResponse::decode(response)).collect()
}
