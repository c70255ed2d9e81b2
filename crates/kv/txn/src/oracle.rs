//! The interfaces to the timestamp oracle and to schema validation.

use env::BoxFuture;
use keyspace::{Timestamp, TxnId};
use rpc::cluster::{IdKind, TimestampReply};
use rpc::retention::Jumps;

use crate::TxnResult;

/// A timestamp from the oracle, with the catalog version at that timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatalogTimestamp {
    pub at: Timestamp,
    /// The commit timestamp of the last catalog change at or below `at`. It is not reliable if `unsettled`.
    pub catalog: Timestamp,
    pub unsettled: bool,
}

impl From<TimestampReply> for CatalogTimestamp {
    fn from(reply: TimestampReply) -> CatalogTimestamp {
        CatalogTimestamp { at: reply.first, catalog: reply.catalog, unsettled: reply.unsettled }
    }
}

/// The source of timestamps. `node` supplies `placement`'s client.
pub trait Oracle: Send + Sync + 'static {
    /// A timestamp that is issued after this call began.
    fn fresh(&self) -> BoxFuture<'_, TxnResult<CatalogTimestamp>>;
    /// Like [`Oracle::fresh`], but returns `None` if that needs a message or a wait.
    fn try_fresh(&self) -> Option<CatalogTimestamp> {
        None
    }
    /// Makes the oracle skip at least `count` timestamps.
    fn skip(&self, count: usize) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            for _ in 0..count {
                self.fresh().await?;
            }
            Ok(())
        })
    }
    /// The oracle's latest jumps, up to every timestamp that was issued before this call.
    fn jumps(&self) -> BoxFuture<'_, TxnResult<Jumps>> {
        Box::pin(async { Ok(Jumps::default()) })
    }
    /// Tells the oracle that `txn` is about to fetch the commit timestamp of a catalog change. All timestamps are then
    /// marked unsettled until the change is staged or half a second passes (rule 31).
    fn announce_catalog_change(&self, txn: TxnId) -> BoxFuture<'_, TxnResult<()>>;
    fn allocate_ids(&self, kind: IdKind, count: u32) -> BoxFuture<'_, TxnResult<u64>>;
}

/// The transaction for which a [`SchemaGuard`] reads the catalog. It may be in the middle of its commit.
#[derive(Clone, Copy, Debug)]
pub struct GuardedTxn {
    pub id: TxnId,
    /// True if it changes the catalog. Reads on its behalf may then return its uncommitted catalog rows.
    pub changes_catalog: bool,
}

/// Consulted when a transaction moves to a timestamp with another catalog version.
pub trait SchemaGuard: Send + Sync + 'static {
    /// Describes an object that the transaction has used and that differs at `timestamp`, or returns `None`.
    fn changed_at(&self, timestamp: CatalogTimestamp, txn: GuardedTxn) -> BoxFuture<'_, TxnResult<Option<String>>>;
}
