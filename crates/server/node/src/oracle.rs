//! `txn`'s oracle over `placement`'s client.

use env::BoxFuture;
use keyspace::TxnId;
use placement::Placement;
use rpc::cluster::{ClusterReply, ClusterRequest, IdKind};
use rpc::retention::Jumps;
use txn::{CatalogTimestamp, Oracle, TxnError, TxnResult};

pub struct ClusterOracle(pub Placement);

impl Oracle for ClusterOracle {
    fn fresh(&self) -> BoxFuture<'_, TxnResult<CatalogTimestamp>> {
        // One caller fetches the timestamps of a whole batch.
        env::urgent(Box::pin(async move {
            self.0.timestamps().fresh().await.map(CatalogTimestamp::from).map_err(TxnError::unavailable)
        }))
    }

    fn try_fresh(&self) -> Option<CatalogTimestamp> {
        self.0.timestamps().try_fresh().map(CatalogTimestamp::from)
    }

    fn skip(&self, count: usize) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move { self.0.timestamps().skip(count).await.map_err(TxnError::unavailable) })
    }

    fn jumps(&self) -> BoxFuture<'_, TxnResult<Jumps>> {
        Box::pin(async move {
            Ok(self.0.leader().retention(None).await.map_err(TxnError::unavailable)?.jumps.unwrap_or_default())
        })
    }

    fn announce_catalog_change(&self, txn: TxnId) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move { self.0.timestamps().announce_catalog_change(txn).await.map_err(TxnError::unavailable) })
    }

    fn allocate_ids(&self, kind: IdKind, count: u32) -> BoxFuture<'_, TxnResult<u64>> {
        Box::pin(async move {
            match self.0.leader().ask(|| ClusterRequest::AllocateIds { kind, count }).await {
                Ok(ClusterReply::Ids { first }) => Ok(first),
                Ok(_) => Err(TxnError::Unavailable { why: "an answer of another kind".into(), range: None }),
                Err(error) => Err(TxnError::unavailable(error)),
            }
        })
    }
}
