//! Two nodes over one cluster whose sessions reach each other.

use std::sync::Arc;

use bytes::Bytes;
use env::{BoxFuture, Budget};
use gateway::{Server, ServerConfig};
use keyspace::NodeId;
use peers::{ClusterView, NodeRow, RangeRow};
use sql::SqlResult;

use crate::support::cluster;

/// The cluster as one of the two nodes sees it.
struct Member {
    other: NodeId,
    servers: [Arc<Server>; 2],
}

impl ClusterView for Member {
    fn nodes(&self) -> BoxFuture<'_, SqlResult<Vec<NodeRow>>> {
        Box::pin(async move { Ok(vec![live_node(1), live_node(2)]) })
    }

    fn ranges(&self) -> BoxFuture<'_, SqlResult<Vec<RangeRow>>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn version(&self) -> Option<u32> {
        Some(u32::MAX)
    }

    fn peers(&self) -> Vec<NodeId> {
        vec![self.other]
    }

    fn ask_sessions(&self, node: NodeId, question: Bytes) -> BoxFuture<'_, SqlResult<Bytes>> {
        let server = self.servers[node.0 as usize - 1].clone();
        Box::pin(async move { Ok(server.answer(question).await) })
    }

    fn ask_all_sessions(&self, question: Bytes) -> BoxFuture<'_, Vec<Bytes>> {
        Box::pin(async move { self.ask_sessions(self.other, question).await.into_iter().collect() })
    }
}

pub async fn pair() -> [Arc<Server>; 2] {
    let (first, below) = cluster(Vec::new()).await;
    let second = Server::new(ServerConfig {
        env: kv_cluster::env(),
        node: NodeId(2),
        txn: below.gateway(),
        version: "0.1.0".into(),
        memory: Budget::new(1 << 30),
    });
    let servers = [first.clone(), second.clone()];
    for (server, other) in [(&first, NodeId(2)), (&second, NodeId(1))] {
        server.register_cluster(Arc::new(Member { other, servers: servers.clone() }));
    }
    [first, second]
}

pub fn live_node(node: u64) -> NodeRow {
    NodeRow {
        node,
        rpc_address: String::new(),
        sql_address: String::new(),
        http_address: String::new(),
        live: true,
        silent_ms: 0,
        replicas: 0,
        leaders: 0,
        state: "live",
        remaining: None,
        locality: None,
        disk: None,
    }
}
