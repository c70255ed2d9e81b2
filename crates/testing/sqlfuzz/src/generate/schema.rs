//! The generator's model of the database. It changes only when DDL has succeeded on both servers.

use super::types::Family;

/// A scan of a large table counts as this many scans.
pub const LARGE_SCAN: usize = 2;

#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    pub family: Family,
    pub type_name: &'static str,
    pub not_null: bool,
}

#[derive(Clone, Debug)]
pub struct Index {
    pub name: String,
    pub columns: Vec<String>,
    pub unique: bool,
    /// The index belongs to a PRIMARY KEY or UNIQUE constraint of the same name.
    pub constraint: bool,
}

/// A partial, expression, GIN or GiST index.
#[derive(Clone, Debug)]
pub struct DerivedIndex {
    pub column: Column,
    /// The key as an expression over `column`, and its family.
    pub template: &'static str,
    pub family: Family,
    /// The column that its predicate tests, if it has one.
    pub restricted: Column,
}

#[derive(Clone, Debug)]
pub struct ForeignKey {
    pub columns: Vec<String>,
    pub parent: String,
    pub referenced: Vec<String>,
    /// The ON DELETE and ON UPDATE clauses.
    pub actions: String,
}

#[derive(Clone, Debug, Default)]
pub struct Table {
    pub name: String,
    pub columns: Vec<Column>,
    pub indexes: Vec<Index>,
    /// They have different columns and the same actions, so that the order of the actions does not matter.
    pub foreign_keys: Vec<ForeignKey>,
    pub derived: Vec<DerivedIndex>,
    /// The first column is the partition key.
    pub partitioned: bool,
    pub writable_view: Option<String>,
    pub temporary: bool,
    /// The table has more rows than a batch of the executor. Its first column numbers them.
    pub large: bool,
    pub has_policies: bool,
    /// A trigger records each update, and would show the order of the actions of several foreign keys.
    pub audited: bool,
}

impl Table {
    pub fn columns_of(&self, index: &Index) -> Vec<Column> {
        index
            .columns
            .iter()
            .filter_map(|name| self.columns.iter().find(|column| column.name == *name))
            .cloned()
            .collect()
    }

    pub fn is_unique(&self, column: &Column) -> bool {
        self.indexes.iter().any(|index| index.unique && index.columns.contains(&column.name))
    }

    pub fn relation(&self) -> Relation {
        let columns = self.columns.iter().map(|column| (column.name.clone(), column.family)).collect();
        Relation { name: self.name.clone(), columns, scans: if self.large { LARGE_SCAN } else { 1 } }
    }
}

/// A table, view or common table expression, as a query sees it.
#[derive(Clone, Debug)]
pub struct Relation {
    pub name: String,
    pub columns: Vec<(String, Family)>,
    /// The number of table scans that one reference stands for.
    pub scans: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Schema {
    /// Whether statements may use what PostgreSQL 16 to 18 added.
    pub additions: bool,
    /// Whether the subject declares tenants.
    pub has_tenants: bool,
    pub tables: Vec<Table>,
    pub views: Vec<Relation>,
    pub has_sequences: bool,
}

impl Schema {
    pub fn is_large(&self) -> bool {
        self.tables.iter().any(|table| table.large)
    }

    pub fn has_policies(&self) -> bool {
        self.tables.iter().any(|table| table.has_policies)
    }

    /// Whether all columns of `earlier` still exist with their families.
    pub fn extends(&self, earlier: &Schema) -> bool {
        let mut tables = self.tables.iter().zip(&earlier.tables);
        tables.all(|(table, earlier)| table.relation().columns.starts_with(&earlier.relation().columns))
    }

    /// A copy in which `table` is added, or replaces the table of the same name.
    pub fn with_table(&self, table: Table) -> Schema {
        let mut schema = self.clone();
        match schema.tables.iter_mut().find(|other| other.name == table.name) {
            Some(old) => *old = table,
            None => schema.tables.push(table),
        }
        schema
    }

    /// Whether the columns that `key` references still exist under these names.
    pub fn resolves(&self, key: &ForeignKey) -> bool {
        let columns = || self.tables.iter().filter(|table| table.name == key.parent).flat_map(|table| &table.columns);
        key.referenced.iter().all(|name| columns().any(|column| column.name == *name))
    }
}
