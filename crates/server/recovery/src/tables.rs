//! Reads the names of tables from a stopped node's catalog, so that a plan can say which of them lose writes.

use std::collections::BTreeMap;

use catalog::{Descriptor, RelationKind};
use catalog_store::rows::descriptor_span;
use keyspace::{SpanSet, TableId, Timestamp, storage_span};
use mvcc::{Direction, Limits, Visit};
use storage::Snapshot;

use super::file::Report;

/// The storage id and the full name of each table and sequence. There are none without a replica of the system range.
pub fn read(snapshot: &dyn Snapshot) -> storage::Result<Vec<(u64, String)>> {
    let (mut databases, mut schemas, mut tables) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    mvcc::scan(snapshot, &descriptor_span(), Timestamp::MAX, Direction::Forward, Limits::default(), |row| {
        match Descriptor::decode(row.value) {
            Some(Descriptor::Database(database)) => drop(databases.insert(database.oid, database.name.clone())),
            Some(Descriptor::Schema(schema)) => drop(schemas.insert(schema.oid, schema.name.clone())),
            Some(Descriptor::Relation(table)) => tables.push(table),
            _ => {}
        }
        Ok::<_, storage::Error>(Visit::Take { bytes: 0 })
    })?;
    let named = tables.iter().filter_map(|table| {
        let (database, schema) = (databases.get(&table.database)?, schemas.get(&table.schema)?);
        Some((table.storage()?.0, format!("{database}.{schema}.{}", table.name)))
    });
    Ok(named.collect())
}

/// The storage ids of the sequences in the catalog at `at`.
pub fn sequences(snapshot: &dyn Snapshot, at: Timestamp) -> storage::Result<Vec<u64>> {
    let mut storages = Vec::new();
    mvcc::scan(snapshot, &descriptor_span(), at, Direction::Forward, Limits::default(), |row| {
        if let Some(Descriptor::Relation(table)) = Descriptor::decode(row.value)
            && let RelationKind::Sequence(sequence) = &table.kind
        {
            storages.push(sequence.storage.0);
        }
        Ok::<_, storage::Error>(Visit::Take { bytes: 0 })
    })?;
    Ok(storages)
}

/// The names of the tables that have keys in `spans`, in order.
pub fn within<'r>(reports: &'r [Report], spans: &SpanSet) -> Vec<&'r str> {
    let tables = reports.iter().flat_map(|report| &report.tables);
    let tables = tables.filter(|(storage, _)| spans.overlaps(&storage_span(TableId(*storage))));
    let mut names: Vec<&str> = tables.map(|(_, name)| name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names
}
