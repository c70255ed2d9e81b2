//! A service for the tests of both networks. It responds to `Timestamps { count }` with the sender and the count.

use std::sync::atomic::{AtomicUsize, Ordering};

use env::sync::Mutex;
use keyspace::{NodeId, Timestamp};

use crate::cluster::{ClusterReply, ClusterRequest, ClusterState, TimestampReply};
use crate::{BoxFuture, KvError, LinkHealth, Network, NetworkError, RaftEnvelope, Request, Response, Service};

#[derive(Debug, Default)]
pub struct Echo {
    calls: AtomicUsize,
    /// The size of each, in order of arrival.
    raft_messages: Mutex<Vec<usize>>,
    link_changes: Mutex<Vec<(NodeId, LinkHealth)>>,
    /// While it is held, raft messages of more than a kilobyte wait.
    pub backlog: tokio::sync::Mutex<()>,
}

impl Echo {
    pub fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }

    pub fn raft_messages(&self) -> usize {
        self.raft_messages.lock().len()
    }

    pub fn raft_message_sizes(&self) -> Vec<usize> {
        self.raft_messages.lock().clone()
    }

    pub fn link_changes(&self) -> Vec<(NodeId, LinkHealth)> {
        self.link_changes.lock().clone()
    }

    pub async fn ask(network: &dyn Network, to: NodeId, count: u32) -> Result<(NodeId, u32), NetworkError> {
        match network.call(to, Request::Cluster(ClusterRequest::Timestamps { count })).await? {
            Response::Cluster(Ok(ClusterReply::Timestamps(reply))) => Ok((NodeId(reply.first.0), reply.count)),
            other => panic!("unexpected kind of response: {other:?}"),
        }
    }
}

impl Service for Echo {
    fn call(&self, from: NodeId, request: Request) -> BoxFuture<'_, Response> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        Box::pin(async move {
            match request {
                Request::Cluster(ClusterRequest::Timestamps { count }) => {
                    let reply =
                        TimestampReply { first: Timestamp(from.0), count, catalog: Timestamp::ZERO, unsettled: false };
                    Response::Cluster(Ok(ClusterReply::Timestamps(reply)))
                }
                Request::Cluster(ClusterRequest::ClusterState) => {
                    Response::Cluster(Ok(ClusterReply::ClusterState(ClusterState::default())))
                }
                Request::Cluster(_) => Response::Cluster(Err(KvError::OracleUnavailable)),
                Request::Range(request) => Response::Range(Err(KvError::RangeNotFound { range: request.range })),
            }
        })
    }

    fn raft(&self, _from: NodeId, envelopes: Vec<RaftEnvelope>) {
        self.raft_messages.lock().extend(envelopes.iter().map(|envelope| envelope.message.len()));
    }

    fn raft_capacity(&self, envelopes: &[RaftEnvelope]) -> Option<BoxFuture<'_, ()>> {
        envelopes.iter().find(|envelope| envelope.message.len() > 1 << 10)?;
        Some(Box::pin(async move { drop(self.backlog.lock().await) }))
    }

    fn raft_link_changed(&self, to: NodeId, health: LinkHealth) {
        self.link_changes.lock().push((to, health));
    }
}
