//! The waits of a node: their graph, and the channels through which they are woken, aborted or moved ahead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::BoxFuture;
use env::sync::Mutex;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::{NodeId, RangeId, Timestamp, TxnId};
use rpc::KvError;
use rpc::cluster::WaitEdge;
use smallvec::SmallVec;
use tokio::sync::oneshot;

use super::table::{Blockers, WaitId};
use super::waits_for::{Resolution, WaitsFor, Wanted};

/// How a wait ended.
#[derive(Debug)]
pub(super) enum Outcome {
    Granted,
    Deadlock(Vec<TxnId>),
    /// The transaction ended while it waited.
    Ended,
    /// This replica is no longer the leader, the key has moved to another range, or the request has been repeated.
    Gone,
}

/// The waits of a node, over all its ranges.
#[derive(Debug, Default)]
pub struct Deadlocks {
    next_id: AtomicU64,
    graph: Mutex<WaitsFor>,
    senders: Mutex<HashMap<WaitId, Senders, FixedState>>,
    /// The ended sessions, which a new replica starts with.
    pub(super) sessions_over: Mutex<SessionsOver>,
}

#[derive(Debug)]
struct Senders {
    outcome: oneshot::Sender<Outcome>,
    bypass: Option<oneshot::Sender<()>>,
}

/// The channels on which a waiter is notified.
pub(super) struct Signals {
    pub outcome: oneshot::Receiver<Outcome>,
    /// The waiter must bypass its queue. It does so itself, because a cycle is found under the mutex of any range.
    pub bypass: oneshot::Receiver<()>,
}

/// For each node, the timestamp before which its sessions have ended.
pub(super) type SessionsOver = BTreeMap<NodeId, Timestamp>;

impl Deadlocks {
    pub fn edges(&self) -> Vec<WaitEdge> {
        self.graph.lock().edges()
    }

    /// Aborts a wait as the victim of `cycle`, if it still exists. The waiter leaves the queue when it wakes.
    pub fn break_wait(&self, txn: TxnId, wait: u64, cycle: Vec<TxnId>) -> bool {
        let id = WaitId(wait);
        if self.graph.lock().stands(txn, id).is_none() {
            return false;
        }
        self.end(id, Outcome::Deadlock(cycle))
    }

    /// See [`ClusterRequest::BypassQueue`](rpc::cluster::ClusterRequest::BypassQueue).
    pub fn hard_edge_or_bypass(&self, edge: WaitEdge, cycle: &[TxnId]) -> Option<WaitEdge> {
        let id = WaitId(edge.wait);
        let holder = {
            let mut graph = self.graph.lock();
            graph.stands(edge.waiter, id)?;
            graph.hard_edge_or_bypass(id, &cycle.iter().copied().collect())
        };
        if holder.is_none() {
            self.signal_bypass(id);
        }
        holder.map(|holder| WaitEdge { holder, ..edge })
    }

    /// Registers a wait for something other than a lock, such as an intent. It ends when it is dropped.
    pub fn wait_for(
        self: &Arc<Self>,
        range: RangeId,
        waiter: TxnId,
        holder: TxnId,
        wanted: Wanted,
    ) -> Result<Wait, KvError> {
        let (id, signals) = self.begin();
        let wait = Wait { deadlocks: self.clone(), id, broken: signals.outcome };
        match self.change(|graph| graph.set(id, waiter, range, wanted, Blockers::holder(holder))) {
            Some(cycle) => Err(KvError::Deadlock { cycle }),
            None => Ok(wait),
        }
    }

    /// Registers a wait with a soft edge, which may be outdated. The result completes when a cycle has needed the edge, which is
    /// then gone. The wait also ends when the result is dropped.
    pub fn wait_softly(self: &Arc<Self>, range: RangeId, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, ()> {
        let (id, Signals { outcome, bypass }) = self.begin();
        let wait = Wait { deadlocks: self.clone(), id, broken: outcome };
        let blockers = Blockers { edges: vec![holder], holders: SmallVec::new() };
        let deadlock = self.change(|graph| graph.set(id, waiter, range, None, blockers));
        debug_assert!(deadlock.is_none(), "a soft edge closes no deadlock");
        Box::pin(async move {
            let _bypassed_or_broken = bypass.await;
            drop(wait);
        })
    }

    /// Changes the edges of a wait. Returns the deadlock that they close.
    pub(super) fn change(&self, change: impl FnOnce(&mut WaitsFor) -> Resolution) -> Option<Vec<TxnId>> {
        let Resolution { bypassing, deadlock } = change(&mut self.graph.lock());
        bypassing.into_iter().for_each(|id| self.signal_bypass(id));
        deadlock
    }

    fn signal_bypass(&self, id: WaitId) {
        if let Some(bypass) = self.senders.lock().get_mut(&id).and_then(|senders| senders.bypass.take()) {
            let _unless_it_has_ended = bypass.send(());
        }
    }

    pub(super) fn begin(&self) -> (WaitId, Signals) {
        let id = WaitId(self.next_id.fetch_add(1, Ordering::Relaxed) + 1);
        let (outcome, bypass) = (oneshot::channel(), oneshot::channel());
        self.senders.lock().insert(id, Senders { outcome: outcome.0, bypass: Some(bypass.0) });
        (id, Signals { outcome: outcome.1, bypass: bypass.1 })
    }

    pub(super) fn end(&self, id: WaitId, outcome: Outcome) -> bool {
        self.graph.lock().remove(id);
        let senders = self.senders.lock().remove(&id);
        senders.is_some_and(|senders| senders.outcome.send(outcome).is_ok())
    }
}

/// A wait in the graph. Dropping it removes it.
#[derive(Debug)]
pub struct Wait {
    deadlocks: Arc<Deadlocks>,
    id: WaitId,
    broken: oneshot::Receiver<Outcome>,
}

impl Wait {
    /// Returns only if the wait is chosen as a deadlock victim.
    pub async fn broken(&mut self) -> KvError {
        match (&mut self.broken).await {
            Ok(Outcome::Deadlock(cycle)) => KvError::Deadlock { cycle },
            Ok(Outcome::Granted | Outcome::Ended | Outcome::Gone) | Err(_) => std::future::pending().await,
        }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.deadlocks.end(self.id, Outcome::Gone);
    }
}
