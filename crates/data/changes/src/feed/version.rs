//! A feed's tables under one version of the catalog, with the names that their columns had earlier.
//!
//! A name in a query means the column that has it. While no column does, it means what the next name of its last column means.
//! So a query follows a renamed column, until another column takes one of its earlier names.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor, Table};
use types::Oid;

use super::definition::{Feed, FeedTable};

/// The earlier names of a table's columns. It is part of the checkpoint.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FormerNames {
    /// For each name that has left the table, the next name of its column. That is empty for a dropped column.
    #[prost(btree_map = "string, string", tag = "1")]
    renames: BTreeMap<String, String>,
    /// The names that renamed columns keep in the keys of messages, by id.
    #[prost(btree_map = "uint32, string", tag = "2")]
    keys: BTreeMap<u32, String>,
}

static NO_NAMES: FormerNames = FormerNames { renames: BTreeMap::new(), keys: BTreeMap::new() };

/// The former names of each table, by OID.
pub(super) type Names = BTreeMap<u32, FormerNames>;

#[derive(Clone)]
pub(super) struct Version {
    pub catalog: Arc<Catalog>,
    pub names: Names,
}

#[derive(Clone, Copy)]
pub(super) struct TableVersion<'a> {
    pub followed: &'a FeedTable,
    pub table: &'a Table,
    pub catalog: &'a Arc<Catalog>,
    former: &'a FormerNames,
}

impl Version {
    /// The former names under `next`, which is the version after this one.
    pub fn names_under(&self, feed: &Feed, next: &Arc<Catalog>) -> Names {
        let mut names = self.names.clone();
        for followed in &feed.tables {
            if let Some(old) = followed.under(&self.catalog, &self.names)
                && let Some(new) = followed.under(next, &self.names)
                && !Arc::ptr_eq(old.table, new.table)
            {
                names.entry(followed.oid).or_default().record(old, new);
            }
        }
        names.retain(|_, former| *former != NO_NAMES);
        names
    }
}

impl FeedTable {
    /// `None` if `catalog` lacks the table.
    pub(super) fn under<'a>(&'a self, catalog: &'a Arc<Catalog>, names: &'a Names) -> Option<TableVersion<'a>> {
        let (table, former) = (catalog.table(Oid(self.oid))?, names.get(&self.oid).unwrap_or(&NO_NAMES));
        Some(TableVersion { followed: self, table, catalog, former })
    }
}

impl FormerNames {
    fn record(&mut self, old: TableVersion<'_>, new: TableVersion<'_>) {
        for column in old.table.visible_columns().filter(|it| new.table.column_named(&it.name).is_none()) {
            let renamed = new.table.visible_columns().find(|it| it.id == column.id);
            self.renames.insert(column.name.clone(), renamed.map(|it| it.name.clone()).unwrap_or_default());
        }
        let (old_key, new_key) = (old.key_columns(), new.key_columns());
        if old_key.iter().map(|it| it.id).ne(new_key.iter().map(|it| it.id)) {
            self.keys.clear();
        } else if !old.followed.columns.is_empty() {
            // Without a select list the values have the new name, and so do the keys.
            for (column, _) in old_key.iter().zip(&new_key).filter(|(was, is)| was.name != is.name) {
                self.keys.entry(column.id.0).or_insert_with(|| column.name.clone());
            }
        }
    }
}

impl<'a> TableVersion<'a> {
    /// The column that the query means by this id. Only the id tells if the name is unknown, as in a version that precedes
    /// the query.
    pub fn column(self, id: u32) -> Option<&'a ColumnDescriptor> {
        let (table, renames) = (self.table, &self.former.renames);
        match self.followed.names.get(&id) {
            Some(name) if table.column_named(name).is_some() || renames.contains_key(name) => {
                let names = std::iter::successors(Some(name), |name| renames.get(*name));
                names.take(renames.len() + 1).find_map(|name| table.column_named(name))
            }
            _ => table.row_columns().find(|column| column.id.0 == id),
        }
    }

    /// True if a column has lost this name while the feed has followed the table.
    pub fn had_name(self, name: &str) -> bool {
        self.former.renames.contains_key(name)
    }

    /// The name of a column in the keys of messages.
    pub fn key_name(self, name: &str) -> String {
        let kept = self.table.column_named(name).and_then(|column| self.former.keys.get(&column.id.0));
        kept.map_or(name, String::as_str).to_owned()
    }

    /// The columns in the primary key of the table, or in that of a partition.
    pub fn key_columns(self) -> Vec<&'a ColumnDescriptor> {
        let leaves = self.leaves();
        let is_in_key = |leaf: &Table, name: &str| {
            let mut parts = leaf.row_key().into_iter().flat_map(|index| &index.columns);
            leaf.column_named(name).is_some_and(|column| parts.any(|part| part.column == column.id))
        };
        self.table.visible_columns().filter(|column| leaves.iter().any(|leaf| is_in_key(leaf, &column.name))).collect()
    }

    /// The tables that store its rows.
    pub fn leaves(self) -> Vec<&'a Table> {
        self.catalog.partition_tree(self.table).into_iter().filter(|table| table.stores_rows()).collect()
    }

    /// The table as a later catalog has it, for [`TableVersion::column`]. The renames in between are still unknown.
    pub fn later(self, catalog: &'a Catalog) -> Option<TableVersion<'a>> {
        Some(TableVersion { table: catalog.table(self.table.oid)?, ..self })
    }
}
