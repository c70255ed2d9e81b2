//! What the node implements in order to enforce placement rules (`placement.rs`).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use env::BoxFuture;
use keyspace::encoding::take_uint;
use keyspace::{Key, PlacementRules, Span, TableId};

use crate::error::{TxnError, TxnResult};

/// Knows which storages have constraints, and where their ranges are.
pub trait PlacementGuard: Send + Sync + 'static {
    /// True if the storage has constraints in the catalog that this node has loaded.
    fn is_constrained(&self, storage: TableId) -> bool;

    /// False if the storage is constrained, and its ranges are not known to obey the rules.
    fn is_placed(&self, storage: TableId) -> bool;

    /// Waits until [`PlacementGuard::is_placed`] is true.
    fn until_placed(&self, storage: TableId) -> BoxFuture<'_, TxnResult<()>>;

    /// Returns the constrained ones among the storages that `txn` has `written`, once their ranges obey their rules.
    fn admit<'a>(&'a self, txn: &'a dyn CatalogWrites, written: Vec<TableId>)
    -> BoxFuture<'a, TxnResult<Vec<TableId>>>;

    /// Waits until a storage has ranges of its own, all of whose replicas meet the constraints. `name` is for errors.
    fn await_placement<'a>(
        &'a self,
        storage: TableId,
        name: &'a str,
        rules: &'a PlacementRules,
    ) -> BoxFuture<'a, TxnResult<()>>;
}

/// The catalog rows of the transaction that a guard admits.
pub trait CatalogWrites: Sync {
    /// The buffered values in `span`, without deletions.
    fn values_in(&self, span: &Span) -> TxnResult<Vec<(Key, Bytes)>>;

    /// Inserts the [claim](crate::AheadRows::claim) of a new storage.
    fn claim(&self, key: Key) -> TxnResult<()>;
}

/// A node's guard.
#[derive(Default)]
pub(crate) struct GuardSlot {
    pub guard: OnceLock<Weak<dyn PlacementGuard>>,
    /// True once a catalog had placement rules. Until then only a catalog change can write to a constrained storage.
    pub has_seen_rules: AtomicBool,
}

impl GuardSlot {
    /// True if an absent key may be locked at once.
    #[inline]
    pub fn is_placed(&self, key: &[u8]) -> bool {
        !self.has_seen_rules.load(Ordering::Acquire)
            || self.get().is_ok_and(|guard| guard.zip(storage_of(key)).is_none_or(|(guard, it)| guard.is_placed(it)))
    }

    /// Waits until [`GuardSlot::is_placed`] is true of all keys.
    pub async fn until_placed(&self, keys: &[Key]) -> TxnResult<()> {
        if !self.has_seen_rules.load(Ordering::Acquire) {
            return Ok(());
        }
        let Some(guard) = self.get()? else { return Ok(()) };
        let storages: BTreeSet<TableId> = keys.iter().filter_map(|key| storage_of(key)).collect();
        for storage in storages {
            guard.until_placed(storage).await?;
        }
        Ok(())
    }

    pub fn get(&self) -> TxnResult<Option<Arc<dyn PlacementGuard>>> {
        let stopping = || TxnError::Unavailable { why: "the node is stopping".to_owned(), range: None };
        self.guard.get().map(|guard| guard.upgrade().ok_or_else(stopping)).transpose()
    }
}

pub(crate) fn storage_of(mut key: &[u8]) -> Option<TableId> {
    take_uint(&mut key).map(TableId)
}
