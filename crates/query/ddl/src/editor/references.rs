//! The descriptors that a saved descriptor refers to. The statement locks them, so that they are not dropped before it commits.

use std::collections::BTreeSet;

use catalog::{Catalog, Descriptor, DescriptorId, DescriptorKind, FIRST_USER_OID, ObjectId, builtin};
use types::Oid;

/// The other descriptors that must exist as long as this one does.
pub fn of(catalog: &Catalog, database: Oid, descriptor: &Descriptor) -> BTreeSet<DescriptorId> {
    let holder = |object: ObjectId| match object.extension().and_then(|name| catalog.extension(database, name)) {
        Some(extension) => (DescriptorKind::Extension, extension.oid),
        None => object.descriptor(),
    };
    let owner = descriptor.owner().filter(|owner| *owner != builtin::ROOT).map(|owner| (DescriptorKind::Role, owner));
    let objects = descriptor.dependencies().into_iter().map(|edge| holder(edge.referenced));
    objects.chain(owner).filter(|id| *id != descriptor.id()).collect()
}

/// The permanent objects that users have created and that a temporary descriptor needs.
pub fn of_temporary(catalog: &Catalog, descriptor: &Descriptor) -> BTreeSet<DescriptorId> {
    let mut ids: BTreeSet<_> = descriptor.dependencies().iter().map(|edge| edge.referenced.descriptor()).collect();
    if let Descriptor::Relation(table) = descriptor {
        ids.extend(catalog.types_stored_in(table));
    }
    let is_temporary = |id: DescriptorId| catalog.get(id.0, id.1).is_some_and(|(_, it)| catalog.is_temporary(&it));
    ids.retain(|id| {
        id.0 != DescriptorKind::Schema && id.1.0 >= FIRST_USER_OID && !id.1.is_extension_type() && !is_temporary(*id)
    });
    ids
}
