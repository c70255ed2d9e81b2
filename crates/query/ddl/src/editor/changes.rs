//! A statement's changes so far, for the code that checks or reports them.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, Descriptor, DescriptorId, ObjectId, SearchPath};
use types::Oid;

use super::effects::Effects;
use crate::DdlContext;

#[derive(Clone, Copy)]
pub struct Changes<'e> {
    pub cx: &'e DdlContext<'e>,
    pub path: &'e SearchPath,
    /// The catalog as the statement found it.
    pub before: &'e Arc<Catalog>,
    pub after: &'e Catalog,
    /// All descriptors that the statement has saved or deleted, including temporary ones.
    pub edited: &'e BTreeSet<DescriptorId>,
    /// The permanent descriptors among them that have changed since the last flush.
    pub unwritten: &'e BTreeSet<DescriptorId>,
    pub effects: &'e Effects,
    /// The online rewrite whose statement this is.
    pub own_job: Option<u64>,
}

impl Changes<'_> {
    pub fn database(self) -> Oid {
        self.path.database
    }

    /// The descriptor after the changes.
    pub fn descriptor(self, (kind, oid): DescriptorId) -> Option<Descriptor> {
        self.after.get(kind, oid).map(|(_, descriptor)| descriptor)
    }

    /// The objects with descriptors of their own that `before` lacks, apart from the temporary schema.
    pub fn created_since(self, before: &Catalog) -> Vec<ObjectId> {
        let is_new =
            |id: &&DescriptorId| before.get(id.0, id.1).is_none() && Some(id.1) != self.after.temporary_schema();
        self.edited.iter().filter(is_new).filter_map(|id| object_of(self.after, *id)).collect()
    }

    /// The objects whose descriptors the statement has saved.
    pub fn edited_objects(self) -> Vec<ObjectId> {
        self.edited.iter().filter_map(|id| object_of(self.after, *id)).collect()
    }

    /// The earlier versions of the permanent descriptors that the statement has changed or dropped in the current database:
    /// schemas and their objects.
    pub fn replaced(self) -> impl Iterator<Item = Descriptor> {
        let before = self.before;
        let is_local = move |old: &Descriptor| {
            let schema = before.schema_by_oid(old.schema().unwrap_or_else(|| old.oid()));
            schema.is_some_and(|schema| schema.database == self.database()) && !before.is_temporary(old)
        };
        self.edited.iter().filter_map(move |id| before.get(id.0, id.1)).map(|(_, old)| old).filter(is_local)
    }
}

/// The object that has this descriptor to itself.
pub fn object_of(catalog: &Catalog, id: DescriptorId) -> Option<ObjectId> {
    catalog.object(id.1).filter(|object| object.descriptor() == id)
}
