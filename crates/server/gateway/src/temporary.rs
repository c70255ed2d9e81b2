//! Frees the storage of temporary tables whose session has ended.

use std::sync::Arc;

use catalog::Catalog;
use catalog::builtin::virtual_relations;
use catalog_store::temporary;
use env::BoxFuture;
use keyspace::NodeId;
use peers::{PeerRequest, PeerResponse};
use sqlstate::SqlResult;

use crate::Server;

impl Server {
    /// Call before the node's first session. The sessions of its previous run may have ended in a crash.
    pub fn prepare_for_sessions(self: &Arc<Self>) -> BoxFuture<'_, SqlResult<()>> {
        // They are built on first use, and take more memory than a statement may while the heap is full.
        virtual_relations::all();
        Box::pin(async move {
            self.locks.learn_table_locks().await?;
            Ok(temporary::release_node(&self.config.txn, self.config.node).await?)
        })
    }

    /// False if the session has ended or its node is dead, even if its temporary objects are not released yet.
    pub async fn is_session_open(&self, node: NodeId, session: u32) -> SqlResult<bool> {
        if node == self.config.node {
            return Ok(self.sessions.user_of(session).is_some());
        }
        let Some(cluster) = &self.views().cluster else { return Ok(false) };
        let is_live = cluster.nodes().await?.iter().any(|row| row.node == node.0 && row.live);
        Ok(is_live && self.node.ask(node, &PeerRequest::UserOf(session)).await? != PeerResponse::User(None))
    }

    /// `catalog` is the one that the session held last. What fails here is freed at the node's next start.
    pub fn release_temporary_tables(self: &Arc<Self>, session: u32, catalog: Arc<Catalog>) {
        if catalog.temporary_schema().is_none() {
            return;
        }
        let server = self.clone();
        self.config.env.spawn("release temporary tables", async move {
            if let Err(error) =
                temporary::release_session(&server.config.txn, server.config.node, session, &catalog).await
            {
                tracing::warn!(%error, "could not free the temporary tables of a session");
            }
        });
    }
}
