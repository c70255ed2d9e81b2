//! What the SQL layer implements in order to announce a catalog change before it commits (`announce.rs`).

use std::sync::Arc;

use env::BoxFuture;
use keyspace::TxnId;

use crate::error::TxnResult;

/// An announcement that has reached all nodes. Dropping it withdraws it.
pub type Announced = Arc<dyn Send + Sync>;

/// Announces the catalog change of a transaction.
pub trait ChangeAnnouncer: Send + Sync + 'static {
    fn announce(&self, txn: TxnId) -> BoxFuture<'_, TxnResult<Announced>>;
}
