//! Linguistic collations in saved descriptors. Index keys hold their sort keys, which can change between releases.

use catalog::TableDescriptor;

/// Records the version of the sort keys in each index whose entries the statement writes. `before` is the previous
/// descriptor.
pub fn record_versions(table: &mut TableDescriptor, before: Option<&TableDescriptor>) {
    let unmoved = before.filter(|before| before.storage() == table.storage());
    let versions = table.indexes.iter().map(|index| {
        let current = table.current_collation_version(index)?;
        let recorded = unmoved.and_then(|before| before.index(index.id)?.collation_version.as_deref());
        Some(recorded.unwrap_or(current).to_owned())
    });
    let versions: Vec<Option<String>> = versions.collect();
    table.indexes.iter_mut().zip(versions).for_each(|(index, version)| index.collation_version = version);
}
