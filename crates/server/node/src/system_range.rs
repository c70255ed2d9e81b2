//! Adapts this node's replica of the system range to `placement`.

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{NodeId, SYSTEM_RANGE, Timestamp, catalog_version_key};
use placement::{CatalogKey, SystemRange};
use ranges::Store;
use rpc::range::ReplicaRole;
use rpc::{KvError, KvResult};
use tokio::sync::watch;

pub struct LocalSystemRange(pub Store);

impl SystemRange for LocalSystemRange {
    fn term(&self) -> watch::Receiver<Option<u64>> {
        self.0.system_term()
    }

    fn leader_hint(&self) -> Option<NodeId> {
        self.0.leader_view(SYSTEM_RANGE)?.leader
    }

    fn voters(&self) -> Vec<NodeId> {
        let replicas = self.0.status(SYSTEM_RANGE).into_iter().flat_map(|status| status.descriptor.replicas);
        replicas.filter(|replica| replica.role == ReplicaRole::Voter).map(|voter| voter.node).collect()
    }

    fn leads_for_certain(&self, term: u64) -> bool {
        self.0.leads_for_certain(SYSTEM_RANGE, term)
    }

    fn confirm(&self, term: u64) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(async move {
            if self.0.confirm_leadership(SYSTEM_RANGE, term).await {
                Ok(())
            } else {
                Err(KvError::NotLeader { range: SYSTEM_RANGE, leader: self.leader_hint() })
            }
        })
    }

    fn resign(&self) -> bool {
        self.0.resign(SYSTEM_RANGE)
    }

    fn metadata(&self, name: &str) -> KvResult<Option<Bytes>> {
        self.0.metadata(SYSTEM_RANGE, name.as_bytes())
    }

    fn metadata_entries(&self, prefix: &str) -> KvResult<Vec<(String, Bytes)>> {
        let metadata_entries = self.0.metadata_entries(SYSTEM_RANGE, prefix.as_bytes())?;
        let named = |(name, value): (Bytes, Bytes)| match String::from_utf8(name.into()) {
            Ok(name) => Ok((name, value)),
            Err(_) => Err(KvError::Corrupt { what: "the name of a register".into() }),
        };
        metadata_entries.into_iter().map(named).collect()
    }

    fn put(&self, term: u64, name: String, value: Bytes) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(self.0.put_metadata(SYSTEM_RANGE, term, name.into(), value))
    }

    fn raise(&self, term: u64, name: &'static str, value: u64) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(self.0.raise_metadata(SYSTEM_RANGE, term, name.into(), value))
    }

    fn number(&self, name: &str) -> KvResult<u64> {
        self.0.metadata_integer(SYSTEM_RANGE, name.as_bytes())
    }

    fn lost_nodes(&self) -> Vec<NodeId> {
        self.0.lost_nodes().iter().copied().collect()
    }

    fn catalog_key(&self, read_to: Option<Timestamp>) -> KvResult<CatalogKey> {
        let view = self.0.system_key(&catalog_version_key(), read_to)?;
        Ok(CatalogKey { newest: view.newest, writer: view.writer, pending: view.pending })
    }
}
