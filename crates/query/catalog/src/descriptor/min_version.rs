//! The cluster version that a descriptor needs.
//!
//! A reader skips fields that it does not know, so it would silently ignore a feature that it lacks. A relation therefore
//! records the cluster version that its features need, and a build that does not know that version refuses to use it.
//! The rest of the catalog stays usable.

use keyspace::cluster_version::V10;
use sqlstate::{SqlError, SqlResult};

use super::{Descriptor, TableDescriptor};

/// The newest cluster version (`placement::version`) whose relations this build understands.
pub(crate) const SUPPORTED: u32 = V10;

/// The cluster version that adds a feature, and the test of whether a relation uses it.
type Feature = (u32, fn(&TableDescriptor) -> bool);

/// The features of relations that the previous release lacks.
const NEW_FEATURES: &[Feature] = &[
    (V10, |table| table.option("ttl_time_zone").is_some()),
    (V10, calls_variant),
    (V10, |table| table.indexes.iter().any(|index| index.buckets.is_some() || index.is_grouped)),
    (V10, |table| table.option(super::VIEW_SETTINGS).is_some()),
];

/// Whether an expression of the table calls a [variant](types::procs::variant_of).
fn calls_variant(table: &TableDescriptor) -> bool {
    let stored = (table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate)))
        .chain(table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions))
        .chain(table.checks.iter().map(|check| &check.condition))
        .chain(table.columns.iter().flat_map(|column| column.generated.iter().chain(&column.default)));
    let mut trees = stored.filter_map(|stored| stored.tree());
    trees.any(|tree| tree.any(&mut |node| node.builtin_function().and_then(types::procs::original_of).is_some()))
}

impl Descriptor {
    /// The cluster version that must be active before the descriptor is written.
    pub fn required_version(&self) -> Option<u32> {
        let Descriptor::Relation(table) = self else { return None };
        table.required_version()
    }
}

impl TableDescriptor {
    /// Fails with 0A000 if the relation needs a newer build.
    pub fn check_supported(&self) -> SqlResult<()> {
        let Some(version) = self.min_version.filter(|version| *version > SUPPORTED) else { return Ok(()) };
        let message = format!("relation \"{}\" requires cluster version {version}", self.name);
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("This node supports versions up to {SUPPORTED}."))
            .with_hint("Upgrade this node."))
    }

    /// Raises `min_version` to what the relation's features need.
    pub fn record_min_version(&mut self) {
        self.min_version = self.min_version.max(self.required_version());
    }

    fn required_version(&self) -> Option<u32> {
        NEW_FEATURES.iter().filter(|(_, is_used)| is_used(self)).map(|(version, _)| *version).max()
    }
}
