//! Lookups of publications and subscriptions, and the rules by which a publication includes a table.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::Catalog;
use crate::descriptor::*;

/// How a publication publishes the changes of a table.
#[derive(Clone, Copy)]
pub struct Published<'c> {
    /// The table under whose name and columns they appear: the table itself, or one of its ancestors.
    pub table: &'c Table,
    /// The distance to that ancestor.
    pub level: usize,
    /// Columns of `table`. An empty list stands for all.
    pub columns: &'c [ColumnId],
    pub filter: Option<&'c StoredExpr>,
}

impl Catalog {
    pub fn publication(&self, database: Oid, name: &str) -> Option<&Arc<PublicationDescriptor>> {
        self.find_named(NameClass::Publication, database, name)
    }

    /// Like [`Catalog::publication`], but fails with 42704.
    pub fn require_publication(&self, database: Oid, name: &str) -> SqlResult<&Arc<PublicationDescriptor>> {
        let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("publication \"{name}\" does not exist"));
        self.publication(database, name).ok_or_else(missing)
    }

    pub fn publication_by_oid(&self, oid: Oid) -> Option<&Arc<PublicationDescriptor>> {
        self.find(oid)
    }

    /// Sorted by name.
    pub fn publications(&self, database: Oid) -> Vec<&Arc<PublicationDescriptor>> {
        self.find_children(NameClass::Publication, database)
    }

    pub fn subscription(&self, database: Oid, name: &str) -> Option<&Arc<SubscriptionDescriptor>> {
        self.find_named(NameClass::Subscription, database, name)
    }

    pub fn subscription_by_oid(&self, oid: Oid) -> Option<&Arc<SubscriptionDescriptor>> {
        self.find(oid)
    }

    /// Sorted by name.
    pub fn subscriptions(&self, database: Oid) -> Vec<&Arc<SubscriptionDescriptor>> {
        self.find_children(NameClass::Subscription, database)
    }

    /// `None` if the publication does not include the table.
    pub fn published<'c>(&'c self, publication: &'c PublicationDescriptor, table: &'c Table) -> Option<Published<'c>> {
        let is_whole = |table: &Table| publication.all_tables || publication.has_schema(table.schema);
        let first = Some(table).filter(|table| table.is_publishable());
        let ancestors = std::iter::successors(first, |table| self.table(table.partition_of?)).enumerate();
        let topmost = ancestors.filter(|(_, it)| is_whole(it) || publication.entry(it.oid).is_some()).last()?;
        let (level, table) = if publication.via_root { topmost } else { (0, table) };
        let entry = publication.entry(table.oid).filter(|_| !is_whole(table));
        let columns = entry.map_or(&[][..], |entry| &entry.columns);
        Some(Published { table, level, columns, filter: entry.and_then(|entry| entry.filter.as_ref()) })
    }

    /// The tables that a subscriber sees (`pg_publication_tables`).
    pub fn published_tables<'c>(&'c self, publication: &'c PublicationDescriptor) -> Vec<Published<'c>> {
        let tables = self.relations(publication.database).into_iter();
        let published = tables.filter_map(|table| self.published(publication, table));
        published.filter(|it| it.level == 0 && (it.table.stores_rows() || publication.via_root)).collect()
    }

    /// Fails if an update or a delete of the table is published, and a subscriber could not tell which row it concerns.
    pub fn check_replica_identity(&self, table: &Table, action: PublishedAction) -> SqlResult<()> {
        if !table.stores_rows() {
            return Ok(());
        }
        let (verb, plural, gerund) = match action {
            PublishedAction::Delete => ("delete from", "deletes", "deleting from"),
            _ => ("update", "updates", "updating"),
        };
        let refusal = || format!("cannot {verb} table \"{}\"", table.name);
        let publications = self.publications(table.database).into_iter().filter(|it| it.actions.contains(&action));
        for published in publications.filter_map(|publication| self.published(publication, table)) {
            if let Some(detail) = published.conflict_with_identity(table) {
                return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, refusal()).with_detail(detail));
            }
            if !table.has_identity() {
                let message =
                    format!("{} because it does not have a replica identity and publishes {plural}", refusal());
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint(format!("To enable {gerund} the table, set REPLICA IDENTITY using ALTER TABLE.")));
            }
        }
        Ok(())
    }
}

impl Published<'_> {
    /// The columns that are sent. Generated columns never are.
    pub fn sent_columns(&self) -> impl Iterator<Item = &ColumnDescriptor> {
        let is_listed = |column: &&ColumnDescriptor| self.columns.is_empty() || self.columns.contains(&column.id);
        self.table.visible_columns().filter(is_listed).filter(|column| column.generated.is_none())
    }

    /// The reason why the row filter or the column list does not fit the replica identity of `leaf`.
    fn conflict_with_identity(&self, leaf: &TableDescriptor) -> Option<&'static str> {
        let of_leaf = |id: &ColumnId| leaf.column_named(&self.table.column(*id)?.name).map(|column| column.id);
        let filtered = self.filter.map(StoredExpr::columns).unwrap_or_default();
        if !filtered.iter().filter_map(of_leaf).all(|column| leaf.identifies_by(column)) {
            return Some("Column used in the publication WHERE expression is not part of the replica identity.");
        }
        let listed: Vec<ColumnId> = self.columns.iter().filter_map(of_leaf).collect();
        let mut key = leaf.identity_index().into_iter().flat_map(|index| &index.columns);
        let is_covered = listed.is_empty() || !leaf.has_full_identity() && key.all(|it| listed.contains(&it.column));
        (!is_covered).then_some("Column list used by the publication does not cover the replica identity.")
    }
}
