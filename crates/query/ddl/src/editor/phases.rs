//! Ends a phase of the transaction when a statement changes how a written table is sent to replication slots.
//!
//! PostgreSQL applies the publications, and the definition of a table, to each write as they were at that moment. MVCC keeps
//! only a transaction's last version of a row. So the statement copies the writes of the phase into change notes. It copies
//! those to all tables, because their order matters for foreign keys and truncations.
//!
//! The writes are copied even if no slot exists, because one may be created before the commit. Only a change of an
//! unpublished table's names or columns needs a slot that could send it. A TRUNCATE ends a phase too if no change of
//! storage would show it, as for a new table or a published root.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, ColumnId, PublishedAction, StoredExpr, Table};
use catalog_store::rows::{descriptor_span, parse_descriptor_key};
use executor::change_notes::{DescriptorVersions, Kind, Phase, Truncation, check_may_hold_rows, visit_writes};
use keyspace::{IndexId, TableId, index_span, table_span};
use sqlstate::SqlResult;
use types::Oid;

use super::appearance::{renames, tables_with_new_appearance};
use super::changes::Changes;
use super::departures::{has_written, next_note, note_departures, tables_with_edited_membership, write_note};

/// The actions, the table under whose name they are sent, its column list, and its row filter.
type Rule<'c> = (&'c [PublishedAction], Oid, &'c [ColumnId], Option<&'c StoredExpr>);

pub async fn write_change_notes(changes: Changes<'_>) -> SqlResult<()> {
    let mut altered = tables_with_new_appearance(changes);
    let begins_phase = end_phase_if_needed(changes, &altered).await?;
    note_truncation(changes, begins_phase)?;
    altered.retain(|table| renames(changes, table));
    if !begins_phase && !altered.is_empty() {
        let (phase, committed) = phase_and_committed_catalog(changes).await?;
        for table in std::mem::take(&mut altered) {
            altered.extend((!has_writes(changes, &phase, &committed, table)?).then_some(table));
        }
    }
    note_departures(changes, &altered).await
}

async fn phase_and_committed_catalog(changes: Changes<'_>) -> SqlResult<(Phase<'_>, Arc<Catalog>)> {
    let committed = changes.cx.used.cache().at(changes.cx.txn.timestamp(), None).await?;
    Ok((Phase::current(changes.cx.txn, changes.database())?, committed))
}

/// `altered` are the tables with a new appearance. Returns true if the statement begins a phase.
async fn end_phase_if_needed(changes: Changes<'_>, altered: &[&Table]) -> SqlResult<bool> {
    let mut moved = tables_with_edited_membership(changes);
    moved.retain(|table| has_written(changes, table) && changes_sending(changes, table, |_| true));
    if moved.is_empty() && altered.is_empty() && changes.effects.emptied.is_empty() {
        return Ok(false);
    }
    let (phase, committed) = phase_and_committed_catalog(changes).await?;
    let (mut affected, mut rewritten) = (Vec::<&Table>::new(), Vec::<&Table>::new());
    for table in altered.iter().copied() {
        affected.extend(has_writes(changes, &phase, &committed, table)?.then_some(table));
        rewritten.extend(new_storage(changes, table).map(|_| table));
    }
    // A stream sees a truncation as a change of storage, so the table must exist when the phase begins.
    affected.extend(changes.effects.emptied.iter().filter(|table| {
        let may_be_new = committed.table(table.oid).is_none() && (phase.number == 0 || table.truncations.is_none());
        may_be_new && table.stores_rows() && table.is_publishable()
    }));
    moved.retain(|table| {
        has_changes(changes, &phase, &committed, table)
            && changes_sending(changes, table, |name| may_be_read(&committed, name, table))
    });
    let ends = !moved.is_empty()
        || changes.effects.emptied.iter().any(|table| is_published_root(changes, table))
        || has_consumer(changes, &committed, &affected).await?;
    if has_consumer(changes, &committed, &rewritten).await? {
        rewritten.iter().filter_map(|table| new_storage(changes, table)).try_for_each(|it| phase.note_rewrite(it))?;
    }
    if ends {
        end_phase(changes, phase).await?;
    }
    Ok(ends)
}

/// True if the phase may have written, truncated or rewritten the table.
fn has_changes(changes: Changes<'_>, phase: &Phase<'_>, committed: &Catalog, table: &Table) -> bool {
    let Some(rows) = table.storage().map(|storage| index_span(storage, IndexId::PRIMARY)) else { return false };
    let may_be_truncated =
        changes.cx.txn.writes().owns(&rows) && (committed.table(table.oid).is_some() || phase.number > 0);
    may_be_truncated || changes.cx.txn.writes().may_have_writes_since(phase.first_command, &rows)
}

/// Like [`has_changes`] without noted rewrites, so that a series of ALTER TABLE statements copies no rows.
fn has_writes(changes: Changes<'_>, phase: &Phase<'_>, committed: &Catalog, table: &Table) -> SqlResult<bool> {
    let Some(storage) = table.storage() else { return Ok(false) };
    let since = match phase.after_rewrite(storage)? {
        Some(since) => since,
        // The transaction owns the storage of a new table without having truncated it.
        None if committed.table(table.oid).is_none() && table.truncations.is_none() => phase.first_command,
        None => return Ok(has_changes(changes, phase, committed, table)),
    };
    Ok(changes
        .cx
        .txn
        .writes()
        .may_have_writes_since(since.max(phase.first_command), &index_span(storage, IndexId::PRIMARY)))
}

fn new_storage(changes: Changes<'_>, table: &Table) -> Option<TableId> {
    changes.after.table(table.oid)?.storage().filter(|storage| Some(*storage) != table.storage())
}

/// True if a slot may send the earlier writes to one of the tables.
async fn has_consumer(changes: Changes<'_>, committed: &Catalog, tables: &[&Table]) -> SqlResult<bool> {
    let before = changes.before;
    let is_published = before.publications(changes.database()).into_iter().any(|it| {
        tables.iter().any(|table| may_be_read(committed, &it.name, table) && before.published(it, table).is_some())
    });
    if is_published || tables.is_empty() {
        return Ok(is_published);
    }
    // Every other plugin sends all tables, and needs no publication.
    Ok(changes.cx.replication.slot_plugins(changes.database()).await?.iter().any(|plugin| plugin != "pgoutput"))
}

/// True for a partitioned table under whose name changes are sent. It has no storage that would show its truncation.
pub fn is_published_root(changes: Changes<'_>, table: &Table) -> bool {
    let before = changes.before;
    let mut publications = before.publications(table.database).into_iter().filter(|it| it.via_root);
    !table.stores_rows() && publications.any(|it| before.published(it, table).is_some_and(|sent| sent.level == 0))
}

/// With `publish_via_partition_root`, the truncation of a partitioned table is sent, and that of its partitions is not.
fn note_truncation(changes: Changes<'_>, begins_phase: bool) -> SqlResult<()> {
    let is_in_tree = |table: &Table| table.is_publishable() && (table.partition_of.is_some() || !table.stores_rows());
    if !changes.effects.emptied.iter().any(is_in_tree) || changes.after.publications(changes.database()).is_empty() {
        return Ok(());
    }
    let parents =
        changes.effects.emptied.iter().filter(|table| is_published_root(changes, table)).map(|it| it.oid.0).collect();
    write_note(changes, Kind::Truncation(Truncation { parents, begins_phase }))
}

/// True if the table remains, with another persistence or another rule in a publication whose name `is_read`.
fn changes_sending(changes: Changes<'_>, table: &Table, is_read: impl Fn(&str) -> bool) -> bool {
    let (before, after) = (changes.before, changes.after);
    let Some(later) = after.table(table.oid) else { return false };
    let mut publications = before.publications(table.database).into_iter().chain(after.publications(table.database));
    table.is_publishable() != later.is_publishable()
        || publications.any(|it| is_read(&it.name) && rule(before, &it.name, table) != rule(after, &it.name, later))
}

async fn end_phase(changes: Changes<'_>, phase: Phase<'_>) -> SqlResult<()> {
    let (txn, before) = (changes.cx.txn, catalog_without_edits(changes));
    let (mut written, mut descriptors) = (BTreeSet::new(), Vec::new());
    for (storage, table) in stored_tables(&before, changes.database()) {
        if txn.writes().owns(&table_span(storage)) {
            txn.writes().keep(table_span(storage));
        }
        for index in [IndexId::PRIMARY, IndexId::LARGE_VALUES] {
            let copy = |key: &[u8], value: Option<&[u8]>| {
                check_may_hold_rows(table)?;
                written.insert(table.oid.0);
                phase.copy(key, value)
            };
            let span = index_span(storage, index);
            visit_writes(txn, phase.first_uncopied(&span)?, span, copy).await?;
        }
    }
    let add = |key: &[u8], after: Option<&[u8]>| -> SqlResult<()> {
        let found = parse_descriptor_key(key).and_then(|(kind, oid)| before.get(kind, oid));
        descriptors.push(DescriptorVersions {
            key: key.to_vec(),
            before: found.map(|(_, descriptor)| descriptor.encode()),
            after: after.map(<[u8]>::to_vec),
        });
        Ok(())
    };
    visit_writes(txn, phase.first_command, descriptor_span(), add).await?;
    phase.end(next_note(changes)?, written.into_iter().collect(), descriptors)
}

/// What the statement's triggers and functions have changed belongs to the phase that it ends, like their writes.
fn catalog_without_edits(changes: Changes<'_>) -> Catalog {
    let mut catalog = Catalog::clone(changes.before);
    for id in changes.after.changed_since(changes.before).into_iter().filter(|id| !changes.edited.contains(id)) {
        match changes.descriptor(id) {
            Some(descriptor) => catalog.put_own(descriptor),
            None => catalog.remove(id.0, id.1),
        }
    }
    catalog
}

/// The tables that are logged or may become so, with their storage.
fn stored_tables(catalog: &Catalog, database: Oid) -> Vec<(TableId, &Table)> {
    let tables = catalog.relations(database).into_iter().filter(|table| table.is_table() && !table.is_temporary());
    tables.filter_map(|table| Some((table.storage()?, table))).collect()
}

/// No consumer reads a new table through a new publication yet, so restoring a dump copies nothing.
fn may_be_read(committed: &Catalog, publication: &str, table: &Table) -> bool {
    committed.table(table.oid).is_some() || committed.publication(table.database, publication).is_some()
}

/// `None` if no publication of that name includes the table.
fn rule<'c>(catalog: &'c Catalog, publication: &str, table: &'c Table) -> Option<Rule<'c>> {
    let publication = catalog.publication(table.database, publication)?;
    let published = catalog.published(publication, table)?;
    Some((&publication.actions[..], published.table.oid, published.columns, published.filter))
}
