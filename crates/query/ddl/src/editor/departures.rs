//! Notes for change streams the written tables that a statement drops, and the tables that it makes unlogged or renames.
//!
//! A stream sees only the catalogs before and after each phase of a transaction. They do not say whether the writes came
//! before the statement, or under which definition.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use catalog::{Catalog, DescriptorId, DescriptorKind, Table};
use executor::change_notes::{self, Departure, Kind, Phase};
use keyspace::{IndexId, index_span, table_span};
use sqlstate::SqlResult;
use types::Oid;

use super::changes::Changes;

/// The phase has not written the `renamed` tables so far. They may leave a stream that selects tables by name.
pub async fn note_departures(changes: Changes<'_>, renamed: &[&Table]) -> SqlResult<()> {
    let (txn, before, database) = (changes.cx.txn, changes.before, changes.database());
    let mut tables = tables_with_edited_membership(changes);
    let unlogged = tables.iter().filter(|it| makes_unlogged(changes, it)).map(|it| it.oid.0);
    let unwritten: Vec<u32> = unlogged.chain(renamed.iter().map(|it| it.oid.0)).collect();
    if !unwritten.is_empty() {
        note_departure(changes, Departure { unwritten, ..Departure::default() })?;
    }
    tables.retain(|table| {
        changes.after.table(table.oid).is_none() && needs_note(changes, table) && has_written(changes, table)
    });
    if !tables.is_empty() && Phase::current(txn, database)?.number == 0 {
        // No consumer knows a table that the phase has created.
        let committed = changes.cx.used.cache().at(txn.timestamp(), None).await?;
        tables.retain(|table| committed.table(table.oid).is_some());
    }
    if tables.is_empty() {
        return Ok(());
    }
    tables.iter().filter_map(|table| table.storage()).for_each(|storage| txn.writes().keep(table_span(storage)));
    let needed = definitions_of(before, database, &tables);
    let mut departure = Departure { tables: tables.iter().map(|table| table.oid.0).collect(), ..Departure::default() };
    for (kind, oid) in before.changed_since(&Catalog::default()) {
        if needed.contains(&(kind, oid)) {
            departure.descriptors.extend(before.get(kind, oid).map(|(_, descriptor)| descriptor.encode()));
        } else if kind == DescriptorKind::Publication {
            departure.dropped_publications.push(oid.0);
        }
    }
    note_departure(changes, departure)
}

fn note_departure(changes: Changes<'_>, departure: Departure) -> SqlResult<()> {
    // A stream gives the noted catalog a timestamp just below the commit.
    changes.cx.txn.reserve_positions(1);
    write_note(changes, Kind::Departure(departure))
}

pub fn write_note(changes: Changes<'_>, note: Kind) -> SqlResult<()> {
    change_notes::write(
        changes.cx.txn,
        changes.database(),
        next_note(changes)?,
        changes.cx.txn.snapshot().command,
        note,
    )
}

pub fn next_note(changes: Changes<'_>) -> SqlResult<u64> {
    Ok(changes.cx.executor.shared.row_ids.fetch_add(1, Ordering::Relaxed))
}

/// The tables, as the statement found them, that it may have moved into or out of a stream.
pub fn tables_with_edited_membership(changes: Changes<'_>) -> Vec<&Table> {
    let before = changes.before;
    if changes.edited.iter().any(|(kind, _)| *kind == DescriptorKind::Publication) {
        return before.relations(changes.database());
    }
    let edited = changes.edited.iter().filter_map(|(_, oid)| before.table(*oid));
    // A publication includes a partition by the identities and schemas of its ancestors, and by nothing else of theirs.
    let place = |table: &Table| (table.schema, table.partition_of);
    let is_moved = |table: &Table| changes.after.table(table.oid).map(place) != Some(place(table));
    let tables = edited.flat_map(|table| if is_moved(table) { before.partition_tree(table) } else { vec![table] });
    let oids: BTreeSet<Oid> = tables.map(|it| it.oid).collect();
    oids.into_iter().filter_map(|oid| before.table(oid)).filter(|it| it.database == changes.database()).collect()
}

fn makes_unlogged(changes: Changes<'_>, table: &Table) -> bool {
    table.is_publishable() && changes.after.table(table.oid).is_some_and(|later| !later.is_publishable())
}

/// The consumers that need no publication read a dropped table without a note as the transaction found it.
fn needs_note(changes: Changes<'_>, table: &Table) -> bool {
    let before = changes.before;
    before.has_own_changes() && table.is_publishable()
        || before.publications(table.database).into_iter().any(|it| before.published(it, table).is_some())
}

/// A truncation or a rewrite counts, and leaves the transaction as the owner of the storage.
pub fn has_written(changes: Changes<'_>, table: &Table) -> bool {
    let (txn, rows) = (changes.cx.txn, table.storage().map(|storage| index_span(storage, IndexId::PRIMARY)));
    rows.is_some_and(|rows| {
        txn.writes().owns(&rows) || txn.writes().has_own_writes(txn.snapshot().with_own_writes(), &rows)
    })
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
