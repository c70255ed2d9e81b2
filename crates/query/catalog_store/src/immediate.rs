//! Finds out whether a transaction makes an [immediate change](catalog::is_immediate_change).

use catalog::{Descriptor, is_immediate_change};
use keyspace::{Span, catalog_changes_key};
use txn::{BufferedWrites, TxnResult};

use crate::CatalogCache;
use crate::rows::{descriptor_span, parse_descriptor_key};

/// Compares the descriptors that `txn` has written with those that they replace. Call it after the last write.
pub async fn has_immediate_changes(txn: &dyn BufferedWrites, cache: &CatalogCache) -> TxnResult<bool> {
    // Only the bootstrap writes no change record, and no session precedes it.
    if txn.buffered_writes(&Span::point(catalog_changes_key()))?.is_empty() {
        return Ok(false);
    }
    // The transaction has locked its descriptors, so it replaces their latest versions. Its snapshot may have older ones.
    let replaced = cache.latest(None).await?;
    Ok(txn.buffered_writes(&descriptor_span())?.iter().any(|(key, value)| {
        let Some((kind, oid)) = parse_descriptor_key(key) else { return true };
        let then = replaced.get(kind, oid).map(|(_, descriptor)| descriptor);
        is_immediate_change(then.as_ref(), value.as_deref().and_then(Descriptor::decode).as_ref())
    }))
}
