//! Notes for change streams the written tables that a statement drops, makes unlogged, or removes from a publication.
//!
//! A stream sees only the catalogs before and after a transaction. They do not say whether the writes came before the
//! statement, or under which definition.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use catalog::{Catalog, DescriptorId, DescriptorKind, Table};
use executor::change_notes::{self, Departure, Kind};
use keyspace::cluster_version::V8;
use keyspace::{IndexId, index_span, table_span};
use sqlstate::SqlResult;
use types::Oid;

use super::Editor;

impl Editor<'_> {
    pub(super) async fn note_departures(&self) -> SqlResult<()> {
        let (txn, before, database) = (self.cx.txn, self.cx.catalog, self.database());
        if txn.cluster_version() < V8 {
            return Ok(());
        }
        let mut tables = self.tables_with_edited_membership();
        tables.retain(|table| (self.leaves_publication(table) || self.leaves_log(table)) && self.has_written(table));
        if !tables.is_empty() {
            // No consumer knows a table that the transaction has created.
            let committed = self.cx.used.cache().at(txn.timestamp(), None).await?;
            tables.retain(|table| committed.table(table.oid).is_some());
        }
        if tables.is_empty() {
            return Ok(());
        }
        tables.iter().filter_map(|table| table.storage()).for_each(|storage| txn.keep(table_span(storage)));
        let needed = definitions_of(before, database, &tables);
        let changed = before.changed_since(&Catalog::default()).into_iter().filter(|id| needed.contains(id));
        let departure = Departure {
            tables: tables.iter().map(|table| table.oid.0).collect(),
            descriptors: changed.filter_map(|(kind, oid)| Some(before.encode(&before.get(kind, oid)?.1))).collect(),
        };
        let sequence = self.cx.host.executor_context(before)?.shared.row_ids.fetch_add(1, Ordering::Relaxed);
        // A stream gives the noted catalog the timestamp just below the commit.
        txn.reserve_positions(1);
        change_notes::write(txn, database, sequence, txn.snapshot().command, Kind::Departure(departure))
    }

    /// The tables, as the statement found them, that it may have moved into or out of a stream.
    pub(super) fn tables_with_edited_membership(&self) -> Vec<&Table> {
        let before = self.cx.catalog;
        if self.edited.iter().any(|(kind, _)| *kind == DescriptorKind::Publication) {
            return before.relations(self.database());
        }
        let edited = self.edited.iter().filter_map(|(_, oid)| before.table(*oid));
        let oids: BTreeSet<Oid> = edited.flat_map(|table| before.partition_tree(table)).map(|it| it.oid).collect();
        oids.into_iter().filter_map(|oid| before.table(oid)).filter(|it| it.database == self.database()).collect()
    }

    /// A consumer names its publications, so renaming one takes its tables out of the stream.
    fn leaves_publication(&self, table: &Table) -> bool {
        let includes = |catalog: &Catalog, name: &str| {
            let both = catalog.publication(table.database, name).zip(catalog.table(table.oid));
            both.is_some_and(|(publication, table)| catalog.published(publication, table).is_some())
        };
        let publications = self.cx.catalog.publications(table.database);
        publications.iter().any(|it| includes(self.cx.catalog, &it.name) && !includes(&self.catalog, &it.name))
    }

    /// True if the table ends for the consumers that need no publication, and they cannot tell its last definition.
    fn leaves_log(&self, table: &Table) -> bool {
        self.cx.catalog.has_own_changes()
            && table.is_publishable()
            && !self.catalog.table(table.oid).is_some_and(|later| later.is_publishable())
    }

    /// A truncation or a rewrite counts, and leaves the transaction as the owner of the storage.
    pub(super) fn has_written(&self, table: &Table) -> bool {
        let (txn, rows) = (self.cx.txn, table.storage().map(|storage| index_span(storage, IndexId::PRIMARY)));
        rows.is_some_and(|rows| txn.owns(&rows) || txn.has_own_writes(txn.snapshot().with_own_writes(), &rows))
    }
}

/// The descriptors that decide how the rows of the tables are decoded, and under which names they are published.
fn definitions_of(catalog: &Catalog, database: Oid, tables: &[&Table]) -> BTreeSet<DescriptorId> {
    let publications = catalog.publications(database).into_iter();
    let mut ids: BTreeSet<DescriptorId> = publications.map(|it| (DescriptorKind::Publication, it.oid)).collect();
    for table in tables {
        for table in std::iter::successors(Some(*table), |table| catalog.table(table.partition_of?)) {
            ids.insert((DescriptorKind::Relation, table.oid));
            ids.extend(catalog.definitions_used_by(table));
        }
    }
    let schemas: Vec<Oid> = ids.iter().filter_map(|(kind, oid)| catalog.get(*kind, *oid)?.1.schema()).collect();
    ids.extend(schemas.into_iter().map(|schema| (DescriptorKind::Schema, schema)));
    ids
}
