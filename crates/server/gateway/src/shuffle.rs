//! Carries the requests of shuffles between the executors of two nodes.

use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use executor::shuffle::{Peers, Shuffling};
use keyspace::NodeId;
use sqlstate::{SqlError, SqlResult};

use crate::Server;

/// The first byte of these requests.
pub(crate) const FORMAT: u8 = 32;

impl Server {
    pub fn shuffling(self: &Arc<Self>, rows_min: u64, resource_group: Option<Arc<str>>) -> Shuffling {
        Shuffling { rows_min, resource_group, workers: self.shuffle_workers.clone(), peers: self.clone() }
    }
}

impl Peers for Server {
    fn live(&self) -> Vec<NodeId> {
        self.views().cluster.as_ref().map(|cluster| cluster.peers()).unwrap_or_default()
    }

    fn request(&self, node: NodeId, request: Vec<u8>) -> BoxFuture<'_, SqlResult<Bytes>> {
        Box::pin(async move {
            let no_cluster = || SqlError::new(sqlstate::INTERNAL_ERROR, "there is no other node");
            let cluster = self.views().cluster.as_ref().ok_or_else(no_cluster)?;
            cluster.ask_sessions(node, [&[FORMAT], &request[..]].concat().into()).await
        })
    }
}
