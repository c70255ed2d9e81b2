//! Up to cluster version 9, a row TTL without the parameter `ttl` had a lifetime of zero.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::descriptor::{Descriptor, DescriptorId};
use crate::snapshot::Catalog;

pub(super) fn lacks_lifetime(descriptor: &Descriptor) -> bool {
    matches!(descriptor, Descriptor::Relation(table) if table.option("ttl_column").is_some() && table.option("ttl").is_none())
}

/// States that lifetime, in a form that the previous release reads too.
pub(super) fn convert(catalog: &mut Catalog, outdated: &BTreeSet<DescriptorId>) {
    for (kind, oid) in outdated {
        let found = catalog.get(*kind, *oid).filter(|(_, descriptor)| lacks_lifetime(descriptor));
        if let Some((committed, Descriptor::Relation(mut table))) = found {
            Arc::make_mut(&mut table).options.push(("ttl".to_owned(), "0".to_owned()));
            catalog.put(committed, Descriptor::Relation(table));
        }
    }
}
