//! Writes the statements that shard an index by hash, for a key that ascends.

use catalog::quote::quote_ident;
use catalog::{Catalog, Deparser, IndexDescriptor, IndexMethod, SearchPath, TableDescriptor};

/// Each node can lead a shard even if the shards' loads differ.
const SHARDS_PER_NODE: usize = 2;

/// The limit of the option `hash_shards`.
const SHARDS_MAX: usize = 256;

/// The statements that replace `index` with one that has shards for so many nodes. Each must run by itself, outside a
/// transaction block. There are none if the index has shards already, or cannot have any.
pub fn sharding_statements(
    catalog: &Catalog,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    nodes: usize,
) -> Vec<String> {
    // The index of a partition can be replaced only together with that of its parent.
    if let Some((table, index)) = index.parent.and_then(|parent| catalog.index(parent)) {
        return sharding_statements(catalog, table, index, nodes);
    }
    let can_have_shards = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash)
        && !index.deferrable
        && index.exclusion.is_empty();
    // The index of a table without a key has no name.
    if !can_have_shards || index.shard_count().is_some() || index.name.is_empty() {
        return Vec::new();
    }
    let shards = (SHARDS_PER_NODE * nodes.max(1)).min(SHARDS_MAX) as u32;
    let sharded = IndexDescriptor { shards: Some(shards), ..index.clone() };
    let path = SearchPath::empty(table.database);
    let (deparser, name) = (Deparser::new(catalog, &path), quote_ident(&index.name));
    if let Some(definition) = index.constraint.and_then(|constraint| deparser.constraint_definition(constraint)) {
        let options: Vec<String> =
            sharded.all_options().iter().map(|(name, value)| format!("{name} = {value}")).collect();
        let (table, options) = (catalog.qualified_name(table.schema, &table.name), options.join(", "));
        return vec![format!(
            "ALTER TABLE CONCURRENTLY {table} DROP CONSTRAINT {name}, ADD CONSTRAINT {name} {definition} WITH ({options})"
        )];
    }
    // As in PostgreSQL, the definition of a partitioned index has ONLY, and that index is neither built nor dropped concurrently.
    let (only, concurrently, warning) = match table.partition_scheme() {
        Some(_) => ("ONLY ", "", " /* Writers wait until it is built. */"),
        None => ("", "CONCURRENTLY ", ""),
    };
    let definition = deparser.index_definition(table, &sharded);
    vec![
        definition.replacen(&format!("INDEX {name} ON {only}"), &format!("INDEX {concurrently}ON "), 1) + warning,
        format!("DROP INDEX {concurrently}{}", catalog.qualified_name(table.schema, &index.name)),
    ]
}
