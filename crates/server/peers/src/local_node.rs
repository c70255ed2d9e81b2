//! This node, and its way to the SQL layers of the others.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use env::Env;
use keyspace::NodeId;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::TxnClient;

use crate::cluster::ClusterView;
use crate::messages::{PeerRequest, PeerResponse};
use crate::proto::Broadcast;
use crate::proto::broadcast::Event;

/// The first byte of a broadcast. A [`PeerRequest`] uses the same RPC and begins with 1.
pub const BROADCAST_FORMAT: u8 = 2;

pub struct LocalNode {
    pub env: Env,
    pub id: NodeId,
    pub txn: TxnClient,
    cluster: OnceLock<Arc<dyn ClusterView>>,
}

impl LocalNode {
    pub fn new(env: Env, id: NodeId, txn: TxnClient) -> LocalNode {
        LocalNode { env, id, txn, cluster: OnceLock::new() }
    }

    pub fn register_cluster(&self, cluster: Arc<dyn ClusterView>) {
        assert!(self.cluster.set(cluster).is_ok(), "the cluster is registered once");
    }

    /// `None` for a node that runs alone, as in some tests.
    pub fn cluster(&self) -> Option<&dyn ClusterView> {
        self.cluster.get().map(|cluster| &**cluster)
    }

    /// Sends a request to another node.
    pub async fn ask(&self, node: NodeId, request: &PeerRequest) -> SqlResult<PeerResponse> {
        let Some(cluster) = self.cluster() else {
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

    /// Best effort: a node that does not respond promptly misses the event.
    pub async fn broadcast(&self, event: Event) {
        if let Some(cluster) = self.cluster() {
            let message = [vec![BROADCAST_FORMAT], Broadcast { event: Some(event) }.encode_to_vec()].concat();
            cluster.ask_all_sessions(Bytes::from(message)).await;
        }
    }
}
