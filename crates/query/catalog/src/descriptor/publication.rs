//! Publications: the tables, columns and rows that logical replication sends.

use types::Oid;

use super::{ColumnId, IndexDescriptor, Persistence, ReplicaIdentity, StoredExpr, TableDescriptor};

#[derive(Clone, Debug, PartialEq)]
pub struct PublicationDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
    pub all_tables: bool,
    pub actions: Vec<PublishedAction>,
    /// The changes of a partition are published as those of its topmost published ancestor.
    pub via_root: bool,
    pub tables: Vec<PublishedTable>,
    pub schemas: Vec<PublishedSchema>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishedAction {
    Insert,
    Update,
    Delete,
    Truncate,
}

/// A row of `pg_publication_rel`.
#[derive(Clone, Debug, PartialEq)]
pub struct PublishedTable {
    pub oid: Oid,
    pub table: Oid,
    /// In the table's order. An empty list stands for all columns.
    pub columns: Vec<ColumnId>,
    pub filter: Option<StoredExpr>,
}

/// A row of `pg_publication_namespace`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishedSchema {
    pub oid: Oid,
    pub schema: Oid,
}

impl PublishedAction {
    /// With their names in the option `publish`.
    pub const ALL: [(PublishedAction, &'static str); 4] = [
        (PublishedAction::Insert, "insert"),
        (PublishedAction::Update, "update"),
        (PublishedAction::Delete, "delete"),
        (PublishedAction::Truncate, "truncate"),
    ];
}

impl PublicationDescriptor {
    pub fn entry(&self, table: Oid) -> Option<&PublishedTable> {
        self.tables.iter().find(|entry| entry.table == table)
    }

    pub fn has_schema(&self, schema: Oid) -> bool {
        self.schemas.iter().any(|entry| entry.schema == schema)
    }

    /// The OIDs of its entries for tables and schemas.
    pub fn members(&self) -> impl Iterator<Item = Oid> {
        self.tables.iter().map(|entry| entry.oid).chain(self.schemas.iter().map(|entry| entry.oid))
    }
}

impl TableDescriptor {
    pub fn is_publishable(&self) -> bool {
        self.is_table() && self.persistence == Persistence::Permanent
    }

    /// The index whose key identifies a row in a stream of changes.
    pub fn identity_index(&self) -> Option<&IndexDescriptor> {
        self.named_indexes().find(|index| match self.replica_identity {
            None => index.primary && !index.deferrable,
            Some(_) => self.replica_index == Some(index.oid),
        })
    }

    pub fn has_full_identity(&self) -> bool {
        self.replica_identity == Some(ReplicaIdentity::Full)
    }

    pub fn has_identity(&self) -> bool {
        self.has_full_identity() || self.identity_index().is_some()
    }

    /// True if the column is part of the replica identity.
    pub fn identifies_by(&self, column: ColumnId) -> bool {
        let is_key = |index: &IndexDescriptor| index.columns.iter().any(|part| part.column == column);
        self.has_full_identity() || self.identity_index().is_some_and(is_key)
    }

    /// `pg_class.relreplident`.
    pub fn identity_letter(&self) -> char {
        match self.replica_identity {
            None => 'd',
            Some(ReplicaIdentity::Nothing) => 'n',
            Some(ReplicaIdentity::Full) => 'f',
            Some(ReplicaIdentity::Index) => 'i',
        }
    }
}
