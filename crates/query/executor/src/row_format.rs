//! How the rows of a table are encoded as keys and values.
//!
//! ```text
//! primary index    /table/1/key columns                  → the columns that the key does not reproduce exactly
//! other index      /table/i/index key /primary key       → included columns, and likewise
//! unique index     /table/i/index key                    → the same, and the primary key
//!   with a NULL    /table/i/index key /primary key         (unless NULLS NOT DISTINCT)
//! inverted index   /table/i/term /primary key
//! ```
//!
//! In a hash-sharded index the shard number precedes the index key, which determines it. It is encoded as an integer
//! column, so a [`Layout`] reads these keys too. In the tables of tenants, the number of a bucket takes that place.
//!
//! Positions refer to a *table row*: the visible columns in their order, then the hidden row id if there is one.

mod index;

use std::sync::{Arc, OnceLock};

use catalog::{Catalog, ColumnId, SearchPath, Table};
use env::sync::RwLock;
use keyspace::{IndexId, Key, Slices};
use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use types::rows::Layout;
use types::{Row, SqlType};

pub use self::index::{IndexFormat, WantedPointer};

/// The formats of a table's indexes, the primary one first.
pub struct TableFormat {
    pub table: Table,
    /// The columns of a table row.
    pub columns: Vec<ColumnId>,
    pub indexes: Vec<IndexFormat>,
    row_layout: OnceLock<Layout>,
    /// The last results of [`TableFormat::access`].
    accesses: RwLock<Vec<Arc<ColumnAccess>>>,
}

/// How some columns are read through an index.
pub struct ColumnAccess {
    index: usize,
    columns: Vec<ColumnId>,
    pub is_covering: bool,
    /// Decodes an entry of the index if that is covering, and otherwise the row that the entry points to.
    pub layout: Layout,
}

/// A statement reads a table in few ways.
const ACCESSES_MAX: usize = 16;

impl TableFormat {
    pub fn new(table: &Table, catalog: &Catalog) -> SqlResult<TableFormat> {
        table.check_supported()?;
        let path = SearchPath::empty(table.database);
        let definitions = catalog.definitions(&path);
        let columns: Vec<ColumnId> = table.row_columns().map(|column| column.id).collect();
        let indexes = table.indexes.iter().map(|index| IndexFormat::new(table, index, &columns, &definitions));
        // A composite type can contain another several times, so its layout can be exponentially larger than its definition.
        let indexes = interrupt::scope(&interrupt::never_cancelled, || indexes.collect::<SqlResult<Vec<_>>>())?;
        Ok(TableFormat {
            table: table.clone(),
            indexes,
            columns,
            row_layout: OnceLock::new(),
            accesses: RwLock::default(),
        })
    }

    /// Whether it follows from the definitions of types, which ALTER TYPE can change without changing the table.
    pub fn depends_on_types(&self) -> bool {
        let key_types = self.indexes.iter().flat_map(|index| &index.parts).map(|(_, ty)| *ty);
        self.table.visible_columns().map(|column| column.ty).chain(key_types).any(SqlType::has_parts)
    }

    pub fn primary(&self) -> &IndexFormat {
        &self.indexes[0]
    }

    /// `None` unless new rows may go to slices. The entries of another index or of a rewrite would not follow them there.
    pub fn slices(&self) -> Option<Slices> {
        let table = &self.table;
        let has_slices =
            self.indexes.len() == 1 && table.rewrite.is_none() && !table.is_temporary() && table.row_id().is_some();
        table.storage().filter(|_| has_slices).map(Slices)
    }

    pub fn index(&self, id: IndexId) -> Option<&IndexFormat> {
        self.indexes.iter().find(|index| index.id == id)
    }

    /// The position of a column in a table row.
    pub fn position(&self, column: ColumnId) -> Option<usize> {
        self.columns.iter().position(|id| *id == column)
    }

    /// How to read a whole table row from its entry in the primary index.
    pub fn row_layout(&self) -> SqlResult<&Layout> {
        if let Some(layout) = self.row_layout.get() {
            return Ok(layout);
        }
        let all: Vec<usize> = (0..self.columns.len()).collect();
        let layout = self.primary().layout(&self.table, &self.columns, &all)?;
        Ok(self.row_layout.get_or_init(|| layout))
    }

    /// How to read `columns` through the index at this position of `indexes`.
    pub fn access(&self, index: usize, columns: &[ColumnId]) -> SqlResult<Arc<ColumnAccess>> {
        if let Some(known) = self.accesses.read().iter().find(|known| known.index == index && known.columns == columns)
        {
            return Ok(known.clone());
        }
        let positions: Option<Vec<usize>> = columns.iter().map(|id| self.position(*id)).collect();
        let missing = || SqlError::new(sqlstate::INTERNAL_ERROR, "a scan reads a column that does not exist");
        let positions = positions.ok_or_else(missing)?;
        let is_covering = self.indexes[index].covers(&positions);
        let source = if is_covering { &self.indexes[index] } else { self.primary() };
        let layout = source.layout(&self.table, columns, &positions)?;
        let access = Arc::new(ColumnAccess { index, columns: columns.to_vec(), is_covering, layout });
        let mut accesses = self.accesses.write();
        accesses.truncate(ACCESSES_MAX - 1);
        accesses.insert(0, access.clone());
        Ok(access)
    }

    /// Prepares to find rows from their entries in `index`, which is one of this table's.
    pub fn locator(&self, index: &IndexFormat) -> SqlResult<RowLocator<'_>> {
        let source = if index.is_primary() {
            KeySource::Entry
        } else if index.ends_with_key_of(self.primary()) {
            KeySource::Suffix(self.index(index.id).ok_or_else(missing_index)?)
        } else {
            let ids: SmallVec<[ColumnId; 4]> =
                self.primary().key.iter().map(|(_, position)| self.columns[*position]).collect();
            let position = self.indexes.iter().position(|own| own.id == index.id).ok_or_else(missing_index)?;
            KeySource::Columns(self.access(position, &ids)?)
        };
        Ok(RowLocator { primary: self.primary(), source, values: Row::new(), encoded: Vec::new() })
    }
}

/// Maps the entries of one index to the keys of their rows in the primary index.
#[derive(Clone)]
pub struct RowLocator<'f> {
    primary: &'f IndexFormat,
    source: KeySource<'f>,
    values: Row,
    encoded: Vec<u8>,
}

/// Where an entry has its primary key.
#[derive(Clone)]
enum KeySource<'f> {
    /// The entry is one of the primary index.
    Entry,
    /// The last bytes of a key of this index are those of the primary key.
    Suffix(&'f IndexFormat),
    /// The columns are decoded, and encoded again.
    Columns(Arc<ColumnAccess>),
}

impl RowLocator<'_> {
    /// `None` if the entry is malformed. Later calls reuse the buffers of the first.
    pub fn locate(&mut self, entry: &[u8], value: &[u8]) -> Option<Key> {
        match &self.source {
            KeySource::Entry => return Some(Key::from(entry)),
            KeySource::Suffix(index) => {
                let (prefix, suffix) = (self.primary.prefix(), index.suffix_of(entry)?);
                self.encoded.clear();
                self.encoded.reserve(prefix.len() + suffix.len());
                self.encoded.extend_from_slice(prefix);
                self.encoded.extend_from_slice(suffix);
            }
            KeySource::Columns(access) => {
                access.layout.decode(entry, value, &mut self.values).ok()?;
                self.primary.put_point(&self.values, &mut self.encoded).ok().filter(|exists| *exists)?;
            }
        }
        Some(Key::from(&self.encoded[..]))
    }

    pub fn row_key(&self, entry: &Key, value: &[u8]) -> SqlResult<Key> {
        self.clone().locate(entry, value).ok_or_else(|| malformed(entry))
    }

    /// [`RowLocator::row_key`] for many entries, without allocations for each.
    pub fn row_keys<'e>(&self, entries: impl Iterator<Item = (&'e Key, &'e [u8])>) -> SqlResult<Vec<Key>> {
        let (mut locator, mut keys) = (self.clone(), Vec::with_capacity(entries.size_hint().0));
        for (entry, value) in entries {
            keys.push(locator.locate(entry, value).ok_or_else(|| malformed(entry))?);
        }
        Ok(keys)
    }
}

pub fn missing_index() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "a scan reads an index that does not exist")
}

/// Reads the columns of `layout` from an index entry; XX001 if it is malformed, or if one is a large value.
pub fn decode_row(layout: &Layout, key: &Key, value: &[u8]) -> SqlResult<Row> {
    let mut row = Row::new();
    layout.decode(key, value, &mut row).map_err(|_| malformed(key))?;
    Ok(row)
}

/// XX001 for an entry that cannot be decoded.
pub fn malformed(key: &Key) -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, format!("the row at {key} cannot be read"))
}

/// The formats that a statement has needed. It is cached with the statement's plan.
#[derive(Default)]
pub struct Formats(env::sync::Mutex<Vec<Arc<TableFormat>>>);

impl Formats {
    pub fn get(&self, table: &Table, catalog: &Catalog) -> SqlResult<Arc<TableFormat>> {
        let mut known = self.0.lock();
        if let Some(format) = known.iter().find(|format| Arc::ptr_eq(&format.table, table)) {
            return Ok(format.clone());
        }
        let format = Arc::new(TableFormat::new(table, catalog)?);
        if format.depends_on_types() {
            return Ok(format);
        }
        // An older descriptor of the table is replaced.
        known.retain(|older| older.table.oid != table.oid);
        known.push(format.clone());
        Ok(format)
    }
}
