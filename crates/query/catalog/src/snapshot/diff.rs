//! The difference between two versions of the catalog. It skips the nodes that their persistent maps share, so it costs time in
//! proportion to the changes if one version was made from the other.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::Catalog;
use super::objects::Entry;
use crate::descriptor::{Descriptor, DescriptorId};

/// The descriptors of one catalog, for a task that follows the changes. Unlike a [`Catalog`] it does not count towards the
/// limit on replaced definitions, so a task must keep only one.
#[derive(Clone, Default)]
pub struct DescriptorSet(OrdMap<DescriptorId, Entry>);

impl DescriptorSet {
    /// The earlier and the later version of each descriptor that differs, sorted by id.
    pub fn diff<'a>(
        &'a self,
        later: &'a DescriptorSet,
    ) -> impl Iterator<Item = (Option<&'a Descriptor>, Option<&'a Descriptor>)> {
        self.0.diff(&later.0).map(|item| match item {
            DiffItem::Add(_, new) => (None, Some(&new.descriptor)),
            DiffItem::Update { old: (_, old), new: (_, new) } => (Some(&old.descriptor), Some(&new.descriptor)),
            DiffItem::Remove(_, old) => (Some(&old.descriptor), None),
        })
    }
}

impl Catalog {
    pub fn descriptor_set(&self) -> DescriptorSet {
        DescriptorSet(self.all_objects().descriptors.clone())
    }

    /// The entries that `other` lacks or has with another commit timestamp.
    pub(super) fn differences_from(&self, other: &Catalog) -> impl Iterator<Item = (&DescriptorId, &Entry)> {
        other.objects.descriptors.diff(&self.objects.descriptors).filter_map(|item| match item {
            DiffItem::Add(id, entry) => Some((id, entry)),
            DiffItem::Update { old, new } => (old.1.committed != new.1.committed).then_some(new),
            DiffItem::Remove(..) => None,
        })
    }
}

/// The keys that have another value in `later`, or a value in only one of the maps.
pub(super) fn changed_keys<V: PartialEq>(
    earlier: &OrdMap<DescriptorId, V>,
    later: &OrdMap<DescriptorId, V>,
) -> impl Iterator<Item = DescriptorId> {
    earlier.diff(later).map(|item| match item {
        DiffItem::Add(id, _) | DiffItem::Update { new: (id, _), .. } | DiffItem::Remove(id, _) => *id,
    })
}
