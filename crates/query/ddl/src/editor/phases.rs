//! Ends a phase of the transaction when a statement changes how a written table is sent to replication slots.
//!
//! PostgreSQL applies the publications, and the persistence of a table, to each write as they were at that moment. MVCC keeps
//! only a transaction's last version of a row. So the statement copies the writes of the phase into change notes. It copies
//! those to all tables, because their order matters for foreign keys and truncations.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, ColumnId, PublishedAction, StoredExpr, Table};
use catalog_store::rows::{descriptor_span, parse_descriptor_key};
use executor::change_notes::{DescriptorVersions, Phase, visit_writes};
use keyspace::cluster_version::V8;
use keyspace::{IndexId, TableId, index_span, table_span};
use sqlstate::{Notice, SqlError, SqlResult};
use types::Oid;

use super::Editor;

/// The actions, the table under whose name they are sent, its column list, and its row filter.
type Rule<'c> = (&'c [PublishedAction], Oid, &'c [ColumnId], Option<&'c StoredExpr>);

impl Editor<'_> {
    pub(super) async fn end_phase_if_needed(&self) -> SqlResult<()> {
        let (txn, database) = (self.cx.txn, self.database());
        let mut tables = self.tables_with_edited_membership();
        tables.retain(|table| self.has_written(table) && self.changes_sending(table, |_| true));
        if tables.is_empty() {
            return Ok(());
        }
        let committed = self.cx.used.cache().at(txn.timestamp(), None).await?;
        let phase = Phase::current(txn, database)?;
        tables.retain(|table| {
            let Some(rows) = table.storage().map(|storage| index_span(storage, IndexId::PRIMARY)) else { return false };
            let existed = committed.table(table.oid).is_some();
            let may_be_truncated = txn.owns(&rows) && (existed || phase.number > 0);
            // No consumer reads a new table through a new publication yet, so restoring a dump copies nothing.
            (may_be_truncated || txn.may_have_writes_since(phase.first_command, &rows))
                && self.changes_sending(table, |name| existed || committed.publication(database, name).is_some())
        });
        let Some(table) = tables.first() else { return Ok(()) };
        if txn.cluster_version() >= V8 {
            return Box::pin(self.end_phase(phase)).await;
        }
        let message = format!("logical replication of table \"{}\" changes after a write to it", table.name);
        let error = SqlError::new(sqlstate::WARNING, message)
            .with_detail("Before cluster version 8, the change also applies to the transaction's earlier writes.")
            .with_hint("Make the change in a transaction of its own.");
        self.cx.host.notice(Notice { severity: "WARNING", error });
        Ok(())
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
        let (txn, before) = (self.cx.txn, self.cx.catalog);
        let (mut written, mut descriptors) = (BTreeSet::new(), Vec::new());
        for (storage, table) in self.stored_tables() {
            if txn.owns(&table_span(storage)) {
                txn.keep(table_span(storage));
            }
            for index in [IndexId::PRIMARY, IndexId::LARGE_VALUES] {
                let copy = |key: &[u8], value: Option<&[u8]>| {
                    written.insert(table.0);
                    phase.copy(key, value)
                };
                visit_writes(txn, phase.first_command, index_span(storage, index), copy).await?;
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

    /// The tables that are logged or may become so, by their storage before and after the statement.
    fn stored_tables(&self) -> BTreeMap<TableId, Oid> {
        let all = self.cx.catalog.relations(self.database()).into_iter().chain(self.catalog.relations(self.database()));
        let tables = all.filter(|table| table.is_table() && !table.is_temporary());
        tables.filter_map(|table| Some((table.storage()?, table.oid))).collect()
    }
}

/// `None` if no publication of that name includes the table.
fn rule<'c>(catalog: &'c Catalog, publication: &str, table: &'c Table) -> Option<Rule<'c>> {
    let publication = catalog.publication(table.database, publication)?;
    let published = catalog.published(publication, table)?;
    Some((&publication.actions[..], published.table.oid, published.columns, published.filter))
}
