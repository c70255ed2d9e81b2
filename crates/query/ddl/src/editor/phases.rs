//! Ends a phase of the transaction when a statement changes how a written table is sent to replication slots.
//!
//! PostgreSQL applies the publications, and the definition of a table, to each write as they were at that moment. MVCC keeps
//! only a transaction's last version of a row. So the statement copies the writes of the phase into change notes. It copies
//! those to all tables, because their order matters for foreign keys and truncations.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, ColumnId, PublishedAction, StoredExpr, Table};
use catalog_store::rows::{descriptor_span, parse_descriptor_key};
use executor::change_notes::{DescriptorVersions, Kind, Phase, Truncation, visit_writes};
use keyspace::{IndexId, TableId, index_span, table_span};
use sqlstate::SqlResult;
use types::Oid;

use super::Editor;

/// The actions, the table under whose name they are sent, its column list, and its row filter.
type Rule<'c> = (&'c [PublishedAction], Oid, &'c [ColumnId], Option<&'c StoredExpr>);

impl Editor<'_> {
    pub(super) async fn write_change_notes(&self) -> SqlResult<()> {
        let mut altered = self.tables_with_new_appearance();
        let begins_phase = self.end_phase_if_needed(&altered).await?;
        self.note_truncation(begins_phase)?;
        altered.retain(|table| self.renames(table));
        if !begins_phase && !altered.is_empty() {
            let (phase, committed) = self.phase_and_committed_catalog().await?;
            for table in std::mem::take(&mut altered) {
                altered.extend((!self.has_writes(&phase, &committed, table)?).then_some(table));
            }
        }
        self.note_departures(&altered).await
    }

    async fn phase_and_committed_catalog(&self) -> SqlResult<(Phase<'_>, Arc<Catalog>)> {
        let committed = self.cx.used.cache().at(self.cx.txn.timestamp(), None).await?;
        Ok((Phase::current(self.cx.txn, self.database())?, committed))
    }

    /// `altered` are the tables with a new appearance. Returns true if the statement begins a phase.
    async fn end_phase_if_needed(&self, altered: &[&Table]) -> SqlResult<bool> {
        let mut moved = self.tables_with_edited_membership();
        moved.retain(|table| self.has_written(table) && self.changes_sending(table, |_| true));
        if moved.is_empty() && altered.is_empty() && self.emptied.is_empty() {
            return Ok(false);
        }
        let (phase, committed) = self.phase_and_committed_catalog().await?;
        let (mut affected, mut rewritten) = (Vec::<&Table>::new(), Vec::<&Table>::new());
        for table in altered.iter().copied() {
            affected.extend(self.has_writes(&phase, &committed, table)?.then_some(table));
            rewritten.extend(self.new_storage(table).map(|_| table));
        }
        // A stream sees a truncation as a change of storage, so the table must exist when the phase begins.
        affected.extend(self.emptied.iter().filter(|table| {
            let may_be_new = committed.table(table.oid).is_none() && (phase.number == 0 || table.truncations.is_none());
            may_be_new && table.stores_rows() && table.is_publishable()
        }));
        moved.retain(|table| {
            self.has_changes(&phase, &committed, table)
                && self.changes_sending(table, |name| may_be_read(&committed, name, table))
        });
        let ends = !moved.is_empty()
            || self.emptied.iter().any(|table| self.is_published_root(table))
            || self.has_consumer(&committed, &affected).await?;
        if self.has_consumer(&committed, &rewritten).await? {
            rewritten.iter().filter_map(|table| self.new_storage(table)).try_for_each(|it| phase.note_rewrite(it))?;
        }
        if ends {
            self.end_phase(phase).await?;
        }
        Ok(ends)
    }

    /// True if the phase may have written, truncated or rewritten the table.
    fn has_changes(&self, phase: &Phase<'_>, committed: &Catalog, table: &Table) -> bool {
        let Some(rows) = table.storage().map(|storage| index_span(storage, IndexId::PRIMARY)) else { return false };
        let may_be_truncated = self.cx.txn.owns(&rows) && (committed.table(table.oid).is_some() || phase.number > 0);
        may_be_truncated || self.cx.txn.may_have_writes_since(phase.first_command, &rows)
    }

    /// Like [`Editor::has_changes`] without noted rewrites, so that a series of ALTER TABLE statements copies no rows.
    fn has_writes(&self, phase: &Phase<'_>, committed: &Catalog, table: &Table) -> SqlResult<bool> {
        let Some(storage) = table.storage() else { return Ok(false) };
        let since = match phase.after_rewrite(storage)? {
            Some(since) => since,
            // The transaction owns the storage of a new table without having truncated it.
            None if committed.table(table.oid).is_none() && table.truncations.is_none() => phase.first_command,
            None => return Ok(self.has_changes(phase, committed, table)),
        };
        Ok(self.cx.txn.may_have_writes_since(since.max(phase.first_command), &index_span(storage, IndexId::PRIMARY)))
    }

    fn new_storage(&self, table: &Table) -> Option<TableId> {
        self.catalog.table(table.oid)?.storage().filter(|storage| Some(*storage) != table.storage())
    }

    /// True if a slot may send the earlier writes to one of the tables.
    async fn has_consumer(&self, committed: &Catalog, tables: &[&Table]) -> SqlResult<bool> {
        let before = self.cx.catalog;
        let is_published = before.publications(self.database()).into_iter().any(|it| {
            tables.iter().any(|table| may_be_read(committed, &it.name, table) && before.published(it, table).is_some())
        });
        Ok(is_published || !tables.is_empty() && self.cx.host.has_slot_of_all_tables().await?)
    }

    /// True for a partitioned table under whose name changes are sent. It has no storage that would show its truncation.
    pub(crate) fn is_published_root(&self, table: &Table) -> bool {
        let before = self.cx.catalog;
        let mut publications = before.publications(table.database).into_iter().filter(|it| it.via_root);
        !table.stores_rows() && publications.any(|it| before.published(it, table).is_some_and(|sent| sent.level == 0))
    }

    /// With `publish_via_partition_root`, the truncation of a partitioned table is sent, and that of its partitions is not.
    fn note_truncation(&self, begins_phase: bool) -> SqlResult<()> {
        let is_in_tree =
            |table: &Table| table.is_publishable() && (table.partition_of.is_some() || !table.stores_rows());
        if !self.emptied.iter().any(is_in_tree) || self.catalog.publications(self.database()).is_empty() {
            return Ok(());
        }
        let parents = self.emptied.iter().filter(|table| self.is_published_root(table)).map(|it| it.oid.0).collect();
        self.write_note(Kind::Truncation(Truncation { parents, begins_phase }))
    }

    /// True if the table remains, with another persistence or another rule in a publication whose name `is_read`.
    fn changes_sending(&self, table: &Table, is_read: impl Fn(&str) -> bool) -> bool {
        let (before, after) = (self.cx.catalog, &self.catalog);
        let Some(later) = after.table(table.oid) else { return false };
        let mut publications =
            before.publications(table.database).into_iter().chain(after.publications(table.database));
        table.is_publishable() != later.is_publishable()
            || publications.any(|it| is_read(&it.name) && rule(before, &it.name, table) != rule(after, &it.name, later))
    }

    async fn end_phase(&self, phase: Phase<'_>) -> SqlResult<()> {
        let (txn, before) = (self.cx.txn, self.catalog_without_edits());
        let (mut written, mut descriptors) = (BTreeSet::new(), Vec::new());
        for (storage, table) in stored_tables(&before, self.database()) {
            if txn.owns(&table_span(storage)) {
                txn.keep(table_span(storage));
            }
            for index in [IndexId::PRIMARY, IndexId::LARGE_VALUES] {
                let copy = |key: &[u8], value: Option<&[u8]>| {
                    written.insert(table.0);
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
                before: found.map(|(_, descriptor)| before.encode(&descriptor)),
                after: after.map(<[u8]>::to_vec),
            });
            Ok(())
        };
        visit_writes(txn, phase.first_command, descriptor_span(), add).await?;
        phase.end(self.next_note()?, written.into_iter().collect(), descriptors)
    }

    /// What the statement's triggers and functions have changed belongs to the phase that it ends, like their writes.
    fn catalog_without_edits(&self) -> Catalog {
        let mut catalog = Catalog::clone(self.cx.catalog);
        for id in self.catalog.changed_since(self.cx.catalog).into_iter().filter(|id| !self.edited.contains(id)) {
            match self.descriptor(id) {
                Some(descriptor) => catalog.put_own(descriptor),
                None => catalog.remove(id.0, id.1),
            }
        }
        catalog
    }
}

/// The tables that are logged or may become so, with their storage.
fn stored_tables(catalog: &Catalog, database: Oid) -> Vec<(TableId, Oid)> {
    let tables = catalog.relations(database).into_iter().filter(|table| table.is_table() && !table.is_temporary());
    tables.filter_map(|table| Some((table.storage()?, table.oid))).collect()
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
