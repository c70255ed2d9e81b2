//! Finds an exported snapshot on the node of the session that exported it.
//!
//! The timestamp itself would stay valid as an id until garbage collection, so a mistake in a script would dump another
//! point in time. Neither transaction commits at the shared timestamp, or its writes would appear in the other's
//! snapshot.

use keyspace::NodeId;
use peers::{PeerRequest, PeerResponse, SharedSnapshot, SnapshotId};
use sqlstate::SqlResult;

use crate::{Server, registry};

impl Server {
    /// The snapshot, wherever it was exported, if that transaction is still open.
    pub async fn find_snapshot(&self, id: SnapshotId) -> SqlResult<Option<SharedSnapshot>> {
        if let Some(snapshot) = self.lend_snapshot(id) {
            return Ok(Some(snapshot));
        }
        let Some(cluster) = self.views().cluster.clone() else { return Ok(None) };
        let nodes = cluster.nodes().await?;
        let others = nodes.iter().filter(|row| row.live && row.node != self.config.node.0).map(|row| NodeId(row.node));
        for node in others.filter(|node| registry::may_be_of(*node, id.session)) {
            if let PeerResponse::Snapshot(Some(snapshot)) = self.node.ask(node, &PeerRequest::Snapshot(id)).await? {
                return Ok(Some(snapshot));
            }
        }
        Ok(None)
    }

    /// Looks up a snapshot of a local session for an importer. This node protects it from garbage collection until the
    /// importer's node has reported its own reads, even if the exporting transaction ends at once.
    pub(crate) fn lend_snapshot(&self, id: SnapshotId) -> Option<SharedSnapshot> {
        let snapshot = self.sessions.snapshot(id)?;
        let env = &self.config.env;
        self.sessions.keep(snapshot.timestamp.at, env.now(), env.knobs().node_expiry);
        Some(snapshot)
    }
}
