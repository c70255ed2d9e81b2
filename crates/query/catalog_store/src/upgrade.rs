//! Stores the descriptors that [`catalog::upgrade`] has converted, so that they are converted only once.

use std::time::Duration;

use catalog::Descriptor;
use catalog::upgrade::is_outdated;
use keyspace::Key;
use txn::{LockMode, LockSpec, LockWait, TxnOptions, TxnResult};

use crate::rows::descriptor_key;
use crate::{CatalogCache, record_changes};

/// The longest time for which an open transaction with DDL can delay the start of a node.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// Rewrites the descriptors of older releases in one transaction, and returns their count.
///
/// Nodes may call it concurrently, and then all but one may fail. A failure does no harm, because a descriptor is converted
/// whenever it is loaded in an older form.
pub async fn store_conversions(cache: &CatalogCache) -> TxnResult<usize> {
    cache.latest(None).await?;
    let ids = cache.converted();
    if ids.is_empty() {
        return Ok(0);
    }
    let txn = cache.client().begin(TxnOptions::default()).await?;
    let catalog = cache.at(txn.timestamp(), None).await?;
    let keys: Vec<Key> = ids.iter().map(|(kind, oid)| descriptor_key(*kind, *oid)).collect();
    let wait = LockWait::Block { timeout: Some(LOCK_TIMEOUT) };
    let lock = LockSpec { mode: LockMode::Update, wait, absent_too: false };
    let rows = txn.reads().get(txn.snapshot(), &keys, Some(lock)).await?;
    let mut written = Vec::new();
    for ((id, key), row) in ids.into_iter().zip(keys).zip(rows) {
        let stored = row.and_then(|row| Descriptor::decode(&row)).filter(is_outdated);
        // An expression that cannot be bound keeps its old form.
        if let Some((stored, (_, converted))) = stored.zip(catalog.get(id.0, id.1))
            && stored != converted
        {
            txn.writes().put(key, Some(converted.encode().into()), false)?;
            written.push(id);
        }
    }
    if written.is_empty() {
        txn.rollback().await;
        return Ok(0);
    }
    record_changes(&txn, written.iter().copied()).await?;
    txn.commit().await?;
    Ok(written.len())
}
