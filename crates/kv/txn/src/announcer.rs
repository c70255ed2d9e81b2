//! What the SQL layer implements in order to announce a catalog change before it commits (`announce.rs`).

use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Key, Span, TxnId};

use crate::error::TxnResult;

/// An announcement that has reached all nodes. Dropping it withdraws it.
pub type Announced = Arc<dyn Send + Sync>;

/// Decides whether a catalog change must be announced, and announces it.
pub trait ChangeAnnouncer: Send + Sync + 'static {
    /// Returns `None` if the `writes` of `txn` need no announcement. If it `commits_prepared`, the changes are those of a prepared
    /// transaction, and are not among its own writes.
    fn announce<'a>(
        &'a self,
        txn: TxnId,
        writes: &'a dyn BufferedWrites,
        commits_prepared: bool,
    ) -> BoxFuture<'a, TxnResult<Option<Announced>>>;
}

/// The writes of a transaction that is about to commit.
pub trait BufferedWrites: Sync {
    /// The values that the commit would write in `span`. `None` is a deletion.
    fn buffered_writes(&self, span: &Span) -> TxnResult<Vec<(Key, Option<Bytes>)>>;
}
