//! The interface to the local replica of the system range.
//!
//! The range stores *metadata keys* for this crate: unversioned values that go through its log, because the oracle
//! cannot depend on a timestamp to persist its bound. A change names the term in which it was decided and is rejected
//! in any other, so a deposed leader changes nothing.

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{NodeId, Timestamp, TxnId};
use rpc::KvResult;
use tokio::sync::watch;

pub trait SystemRange: Send + Sync + 'static {
    /// The term in which this node leads the range and has applied an entry of its own; `None` while it does not.
    fn term(&self) -> watch::Receiver<Option<u64>>;

    /// The leader according to the local replica, if there is one.
    fn leader_hint(&self) -> Option<NodeId>;

    /// The nodes of the range's voters, according to the local replica.
    fn voters(&self) -> Vec<NodeId>;

    /// True if this node leads in `term` right now, as the sole voter or under a lease.
    fn leads_for_certain(&self, term: u64) -> bool;

    /// Proves that this node led in `term` at some moment after the call began, by asking a quorum if need be.
    fn confirm(&self, term: u64) -> BoxFuture<'_, KvResult<()>>;

    /// Begins to transfer leadership to another replica. False if none can take it now.
    fn resign(&self) -> bool;

    /// The applied value of a metadata key. At a leader it includes every acknowledged change.
    fn metadata(&self, name: &str) -> KvResult<Option<Bytes>>;

    /// The metadata entries whose names begin with `prefix`, in order.
    fn metadata_entries(&self, prefix: &str) -> KvResult<Vec<(String, Bytes)>>;

    /// Returns when the change is committed and applied.
    fn put(&self, term: u64, name: String, value: Bytes) -> BoxFuture<'_, KvResult<()>>;

    /// Raises an integer to at least `value`, so that a late entry is harmless.
    fn raise(&self, term: u64, name: &'static str, value: u64) -> BoxFuture<'_, KvResult<()>>;

    /// The integer that [`SystemRange::raise`] has stored, or 0.
    fn number(&self, name: &str) -> KvResult<u64>;

    /// The nodes that an offline recovery of this node has excluded.
    fn lost_nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// The state of the catalog's version key. With `read_to` it is first marked as read at that timestamp (rule 12),
    /// so that no catalog change can commit at or below it. That replaces the previous mark, even a higher one.
    fn catalog_key(&self, read_to: Option<Timestamp>) -> KvResult<CatalogKey>;
}

/// The state of the catalog's version key at the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CatalogKey {
    /// The commit timestamp of the last catalog change.
    pub newest: Timestamp,
    /// The transaction that made it.
    pub writer: TxnId,
    /// The transaction that has an in-flight write or an intent on the key.
    pub pending: Option<TxnId>,
}
