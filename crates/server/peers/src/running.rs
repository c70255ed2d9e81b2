//! The transactions that were in progress at a timestamp, for `pg_current_snapshot`.
//!
//! A transaction's id is its start timestamp. Each node reports its open transactions, and those that have committed above the
//! timestamp. It remembers a commit only if the client has asked for the transaction's id, because no other id can be compared.
//!
//! A transaction that is listed must not commit below the timestamp. So a commit that follows a report fetches a fresh timestamp,
//! and the reader waits for the commits that a report finds in flight.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, Env};
use futures::future::try_join_all;
use keyspace::{NodeId, Timestamp, TxnId};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{NotPrepared, Preparation, Transaction, TxnResult};

use crate::cluster::ClusterView;
use crate::proto::{RunningAt, RunningTransactions};

/// The first byte of the request and of its response.
pub const RUNNING_FORMAT: u8 = 48;

const COMMITS_MAX: usize = 1 << 16;

/// How often the nodes are asked whether their commits in flight have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The sessions of this node.
pub trait OpenTransactions: Sync {
    fn open_transactions(&self) -> Vec<TxnId>;
}

#[derive(Default)]
pub struct Running {
    /// The highest timestamp for which this node has reported.
    reported: AtomicU64,
    commits: Mutex<Commits>,
}

#[derive(Default)]
struct Commits {
    in_flight: BTreeSet<TxnId>,
    recent: VecDeque<(TxnId, Timestamp)>,
    /// The highest commit timestamp that has left `recent`.
    forgotten: Timestamp,
}

struct InFlight<'a>(&'a Running, TxnId);

impl Running {
    /// True if a snapshot may have counted the transaction as finished, because no session had it yet. It must then begin again.
    pub fn has_missed(&self, txn: TxnId) -> bool {
        txn.0 < self.reported.load(Ordering::SeqCst)
    }

    pub async fn commit(&self, txn: Transaction) -> TxnResult<Timestamp> {
        if !txn.locks().is_id_revealed() {
            return txn.commit().await;
        }
        let in_flight = InFlight(self, txn.id());
        self.commits.lock().in_flight.insert(in_flight.1);
        if self.has_missed(txn.id()) {
            txn.require_later_commit();
        }
        let at = txn.commit().await?;
        self.commits.lock().add(in_flight.1, at);
        Ok(at)
    }

    /// The list of prepared transactions takes over from this node at the timestamp of its entry.
    pub async fn prepare(&self, txn: Transaction, preparation: Preparation) -> Result<(), NotPrepared> {
        if !txn.locks().is_id_revealed() {
            return txn.prepare(preparation).await.map(drop);
        }
        let in_flight = InFlight(self, txn.id());
        self.commits.lock().in_flight.insert(in_flight.1);
        let listed_at = txn.prepare(preparation).await?;
        self.commits.lock().add(in_flight.1, listed_at);
        Ok(())
    }

    /// Fails if a live node does not respond.
    pub fn in_cluster<'a>(
        &'a self,
        env: &'a Env,
        sessions: &'a dyn OpenTransactions,
        cluster: Option<&'a dyn ClusterView>,
        at: Timestamp,
    ) -> BoxFuture<'a, SqlResult<BTreeSet<u64>>> {
        Box::pin(async move {
            let mut awaited: Option<BTreeSet<u64>> = None;
            let reports = loop {
                let mut reports = vec![self.report(sessions, at)];
                if let Some(cluster) = cluster {
                    reports.extend(try_join_all(cluster.peers().into_iter().map(|node| ask(cluster, node, at))).await?);
                }
                let in_flight: BTreeSet<u64> = reports.iter().flat_map(|it| &it.in_flight).copied().collect();
                if awaited.get_or_insert_with(|| in_flight.clone()).is_disjoint(&in_flight) {
                    break reports;
                }
                env.sleep(POLL_INTERVAL).await;
            };
            if reports.iter().any(|report| !report.is_complete) {
                let message = "the transactions that were in progress at the snapshot are no longer known";
                return Err(SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, message)
                    .with_hint("Call pg_current_snapshot() earlier in the transaction."));
            }
            Ok(reports.into_iter().flat_map(|report| report.ids).collect())
        })
    }

    /// `request` is what follows [`RUNNING_FORMAT`].
    pub fn answer(&self, sessions: &dyn OpenTransactions, request: &[u8]) -> Bytes {
        RunningAt::decode(request).map(|it| framed(&self.report(sessions, Timestamp(it.timestamp)))).unwrap_or_default()
    }

    fn report(&self, sessions: &dyn OpenTransactions, at: Timestamp) -> RunningTransactions {
        self.reported.fetch_max(at.0, Ordering::SeqCst);
        // Read the sessions first: a transaction enters `in_flight` before its session stops listing it, so none is missed.
        let open = sessions.open_transactions();
        let commits = self.commits.lock();
        let began_before = |txn: &TxnId| Some(txn.0).filter(|id| *id < at.0);
        let in_flight: Vec<u64> = commits.in_flight.iter().filter_map(began_before).collect();
        let mut ids: BTreeSet<u64> = open.iter().filter_map(began_before).chain(in_flight.iter().copied()).collect();
        for (txn, committed) in &commits.recent {
            if *committed > at { ids.extend(began_before(txn)) } else { _ = ids.remove(&txn.0) }
        }
        RunningTransactions { ids: ids.into_iter().collect(), is_complete: commits.forgotten <= at, in_flight }
    }
}

impl Commits {
    fn add(&mut self, txn: TxnId, at: Timestamp) {
        if self.recent.len() == COMMITS_MAX {
            self.forgotten = self.forgotten.max(self.recent.pop_front().unwrap_or_default().1);
        }
        self.recent.push_back((txn, at));
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.commits.lock().in_flight.remove(&self.1);
    }
}

async fn ask(cluster: &dyn ClusterView, node: NodeId, at: Timestamp) -> SqlResult<RunningTransactions> {
    let response = cluster.ask_sessions(node, framed(&RunningAt { timestamp: at.0 })).await?;
    let report = response.strip_prefix(&[RUNNING_FORMAT]).and_then(|bytes| RunningTransactions::decode(bytes).ok());
    report.ok_or_else(|| SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("{node} did not list its transactions")))
}

fn framed(message: &impl Message) -> Bytes {
    [vec![RUNNING_FORMAT], message.encode_to_vec()].concat().into()
}
