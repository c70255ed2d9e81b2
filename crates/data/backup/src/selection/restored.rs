//! The result of a selection.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Descriptor, DescriptorId, Table};
use keyspace::TableId;

use super::stored_oids::StoredOids;

#[derive(Default)]
pub(crate) struct Restored {
    /// Relations still have the storage ids of the backup.
    pub descriptors: Vec<Descriptor>,
    /// The initial objects of an empty cluster, which the restore deletes.
    pub replaced: Vec<Descriptor>,
    /// The cluster's objects that the new ones refer to.
    pub referenced: BTreeSet<DescriptorId>,
    /// See [`RestorePlan::types`](crate::protocol::RestorePlan::types).
    pub types: BTreeMap<u32, u32>,
    /// See [`Relocation::roles`](crate::protocol::Relocation::roles).
    pub roles: BTreeMap<u32, u32>,
    /// Empty if the whole cluster is restored.
    pub stored_oids: StoredOids,
    /// How many new OIDs it uses.
    pub oid_count: u32,
    /// What was left out, for the job's result.
    pub omissions: Vec<String>,
}

impl Restored {
    /// The relations that have storage, by its id.
    pub fn stored_relations(&self) -> BTreeMap<TableId, &Table> {
        let stored = self.descriptors.iter().filter_map(|descriptor| match descriptor {
            Descriptor::Relation(table) => Some((table.storage()?, table)),
            _ => None,
        });
        stored.collect()
    }
}
