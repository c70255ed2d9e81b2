//! A node caches only catalogs that were committed.

use std::collections::BTreeSet;

use catalog::{Catalog, Descriptor, DescriptorId};
use catalog_store::CatalogCache;
use keyspace::Timestamp;
use txn::CatalogTimestamp;

use crate::World;

/// Compares the newest cached catalog with the stored rows at its version, unless a fault prevents the read.
pub async fn check_catalog_cache(world: &World, cache: &CatalogCache) {
    let Some(cached) = cache.newest() else { return };
    let version = cached.base();
    let timestamp = CatalogTimestamp { at: version, catalog: version, unsettled: true };
    let Ok(stored) = CatalogCache::new(cache.client().clone()).at(timestamp, None).await else { return };
    if stored.base() != version {
        world.violation("catalog_cache", format!("version {version} is cached, but was not committed"));
    } else if let Some((id, _)) = commits(&cached).symmetric_difference(&commits(&stored)).next() {
        world.violation("catalog_cache", format!("the cached {id:?} differs from its row at version {version}"));
    }
}

fn commits(catalog: &Catalog) -> BTreeSet<(DescriptorId, Timestamp)> {
    catalog.descriptors().map(Descriptor::id).filter_map(|id| Some((id, catalog.get(id.0, id.1)?.0))).collect()
}
