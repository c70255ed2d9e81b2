//! `CALL cairn.collect_garbage()`: discards the cluster's history, and frees its disk space.
//!
//! ```text
//!   Advance   each node moves its read horizon past the caller's timestamp
//!             the history expires, and the GC threshold follows with the next heartbeats
//!   Collect   leaders clear dropped tables and remove old versions
//!   Reclaim   each node truncates its logs and compacts its files
//! ```
//!
//! A step can take minutes, so it runs in a task of its node, which the caller polls. Every step may be repeated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use env::sync::Mutex;
use futures::future::join_all;
use keyspace::{NodeId, Timestamp};
use placement::{LeaderClient, Peers};
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::retention::retention_request::Change;
use rpc::retention::{Retention, Step, StepRequest, StepStatus};
use rpc::{Network, Request, Response};
use sqlstate::{SqlError, SqlResult};
use storage::{Engine, Family};
use tokio::sync::{Notify, watch};
use txn::{TxnError, TxnResult};

use crate::clearing::Clearing;
use crate::garbage::GarbageCollection;
use crate::history::{History, name_holders};

const POLL: Duration = Duration::from_millis(50);

/// The most heartbeats for which a step waits until older transactions have ended and their nodes have reported that.
const HEARTBEATS_MAX: u32 = 6;

/// A step that fails, as it does when a leader moves, is tried this often.
const ATTEMPTS_MAX: u32 = 3;

/// The finished steps that a node remembers for their callers.
const STEPS_MAX: usize = 64;

/// The files of a range are compacted if they exceed its size by this much.
const SURPLUS_BYTES_MIN: u64 = 256 << 10;

/// The steps that were requested from this node.
#[derive(Default)]
pub struct Steps {
    statuses: Mutex<BTreeMap<(u64, Step), StepStatus>>,
    requested: Notify,
}

/// The task that executes a node's [`Steps`].
pub struct StepRunner {
    pub history: History,
    pub engine: Arc<dyn Engine>,
    pub steps: Arc<Steps>,
}

/// The caller's side.
pub struct Collection<'a> {
    pub env: &'a Env,
    pub leader: &'a LeaderClient,
    pub network: &'a dyn Network,
    pub peers: &'a Peers,
    pub up_to: Timestamp,
}

impl Collection<'_> {
    /// Returns the sentences for the operator.
    pub async fn run(&self) -> SqlResult<String> {
        self.everywhere(Step::Advance).await?;
        self.leader.retention(Some(Change::Expire(self.up_to.0))).await.map_err(TxnError::from)?;
        let retention = settled_retention(self.env, self.leader, self.up_to).await?;
        self.everywhere(Step::Collect).await?;
        self.everywhere(Step::Reclaim).await?;
        Ok(match name_holders(&retention, self.up_to) {
            Some(holders) => format!("garbage was collected in part. {holders}"),
            None => "all garbage was collected".to_owned(),
        })
    }

    async fn everywhere(&self, step: Step) -> SqlResult<()> {
        let nodes: Vec<NodeId> = self.peers.list().into_iter().map(|info| info.node).collect();
        join_all(nodes.into_iter().map(|node| self.on_node(node, step))).await.into_iter().collect()
    }

    /// A dead node is skipped. Its replicas follow when it returns.
    async fn on_node(&self, node: NodeId, step: Step) -> SqlResult<()> {
        let failed = |why: String| {
            SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("{node} could not collect garbage: {why}"))
        };
        let (request, mut heard) = (StepRequest { up_to: self.up_to.0, step: step.into() }, self.env.now());
        while self.peers.get(node).is_some_and(|info| info.live) {
            let call = self.network.call(node, Request::Cluster(ClusterRequest::CollectionStep(request)));
            match self.env.timeout(self.env.knobs().rpc_timeout, call).await {
                Some(Ok(Response::Cluster(Ok(ClusterReply::CollectionStep(status))))) => match status.is_done {
                    true => return status.failure.map_or(Ok(()), |why| Err(failed(why))),
                    false => heard = self.env.now(),
                },
                _ if self.env.now().since(heard) >= self.env.knobs().range_unavailable => {
                    return Err(failed("it does not respond".to_owned()));
                }
                _ => {}
            }
            self.env.sleep(POLL).await;
        }
        Ok(())
    }
}

impl Steps {
    pub fn poll(&self, request: StepRequest) -> StepStatus {
        let mut statuses = self.statuses.lock();
        let status = statuses.entry((request.up_to, request.step())).or_default().clone();
        if statuses.len() > STEPS_MAX && status.is_done {
            statuses.retain(|_, status| !status.is_done);
        }
        self.requested.notify_one();
        status
    }

    async fn next(&self) -> (u64, Step) {
        loop {
            let pending = self.statuses.lock().iter().find(|(_, status)| !status.is_done).map(|(step, _)| *step);
            match pending {
                Some(step) => return step,
                None => self.requested.notified().await,
            }
        }
    }
}

impl StepRunner {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let serve = async {
            loop {
                let (up_to, step) = self.steps.next().await;
                let mut failure = None;
                for attempt in 0..ATTEMPTS_MAX {
                    self.history.env.sleep(self.history.env.knobs().node_heartbeat * attempt).await;
                    failure = self.execute(Timestamp(up_to), step).await.err().map(|error| error.to_string());
                    if failure.is_none() {
                        break;
                    }
                }
                self.steps.statuses.lock().insert((up_to, step), StepStatus { is_done: true, failure });
            }
        };
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = serve => {}
        }
    }

    async fn execute(&self, up_to: Timestamp, step: Step) -> TxnResult<()> {
        match step {
            Step::Advance => self.history.txn.advance_read_horizon().await.map(drop),
            Step::Collect => self.collect(up_to).await,
            Step::Reclaim => self.reclaim().await,
        }
    }

    async fn collect(&self, up_to: Timestamp) -> TxnResult<()> {
        let retention = settled_retention(&self.history.env, &self.history.leader, up_to).await?;
        if self.history.leads_system_range() {
            Clearing::new(self.history.clone()).round(&retention).await?;
        }
        let mut collection = GarbageCollection::new(self.history.clone());
        collection.round(&retention, true).await?;
        // The ranges that the first round has split off need a moment to elect their leaders.
        self.history.env.sleep(self.history.env.knobs().node_heartbeat).await;
        collection.round(&retention, false).await
    }

    async fn reclaim(&self) -> TxnResult<()> {
        let History { env, store, .. } = &self.history;
        store.reclaim_disk_space().await?;
        for status in store.statuses() {
            let (engine, spans) = (self.engine.clone(), status.descriptor.spans);
            let compact = move || {
                let sizes = spans.iter().map(|span| engine.approximate_bytes(Family::Data, &span.start, &span.end));
                let stored: u64 = sizes.map(|bytes| bytes.unwrap_or(0)).sum();
                // A compaction writes the live rows before it deletes anything, and a full disk stops the node.
                let fits = engine.free_space().is_none_or(|space| space.free_bytes > 2 * status.size_bytes);
                if stored > status.size_bytes + SURPLUS_BYTES_MIN && fits {
                    for span in &spans {
                        engine.compact(&span.start, &span.end);
                    }
                }
            };
            env.blocking(compact).await;
        }
        Ok(())
    }
}

/// The retention once no node reads at or below `up_to`, or else after a few heartbeats.
async fn settled_retention(env: &Env, leader: &LeaderClient, up_to: Timestamp) -> TxnResult<Retention> {
    let deadline = env.now() + env.knobs().node_heartbeat * HEARTBEATS_MAX;
    loop {
        let retention = leader.retention(None).await?;
        // A node that has not reported yet does so soon, or is declared dead.
        if retention.oldest_read > up_to.0 || retention.oldest_read > 0 && env.now() >= deadline {
            return Ok(retention);
        }
        env.sleep(POLL).await;
    }
}
