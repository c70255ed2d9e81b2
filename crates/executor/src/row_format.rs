//! How the rows of a table lie in keys and values.
//!
//! ```text
//! primary index    /table/1/key columns                     → the columns that the key does not give back exactly
//! other index      /table/i/index columns /primary key      → included columns, and likewise
//! unique index     /table/i/index columns                   → the same, and the primary key
//!   with a NULL    /table/i/index columns /primary key        (NULLs are not equal to each other)
//! ```
//!
//! In a hash-sharded index the number of the shard stands before the index columns, which decide it ([`shard_of`]). It
//! is written like an integer column, so that whoever reads keys by a [`Layout`] reads these too.
//!
//! Everything here speaks of a *table row*: the live columns in their order, the hidden row id last.

use std::sync::Arc;

use expr::keys::{self, KeyColumn};
use expr::rows::{self, Layout};
use expr::stored::Malformed;
use expr::{Datum, EvalContext, Row, SqlType};
use keyspace::{IndexId, Key, Span, encoding};
use smallvec::{SmallVec, smallvec};

use super::shard::shard_of;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{ColumnDescriptor, ColumnId, IndexDescriptor, Table, TableDescriptor};

/// Formats of a table's indexes, the primary one first.
pub struct TableFormat {
    pub table: Table,
    /// The columns of a table row.
    pub columns: Vec<ColumnId>,
    pub indexes: Vec<IndexFormat>,
}

pub struct IndexFormat {
    pub id: IndexId,
    pub unique: bool,
    /// `/table/index`.
    prefix: Vec<u8>,
    /// How many, of a hash-sharded index.
    shards: Option<u32>,
    /// Index columns, with their place in a table row.
    pub key: Vec<(KeyColumn, usize)>,
    /// Columns of the primary key that follow where the index columns alone do not name a row.
    suffix: Vec<(KeyColumn, usize)>,
    /// Columns of the value by ascending id, with their place in a table row.
    value: Vec<(ColumnId, usize)>,
}

/// The shard, as a part of the key.
const SHARD: KeyColumn = KeyColumn { ty: SqlType::INT2, descending: false, nulls_first: false };

/// The live columns in their order, the hidden row id last.
pub fn row_columns(table: &TableDescriptor) -> impl Iterator<Item = &ColumnDescriptor> {
    let hidden = table.columns.iter().filter(|column| !column.dropped && column.hidden);
    table.visible_columns().chain(hidden)
}

impl TableFormat {
    pub fn of(table: &Table) -> SqlResult<TableFormat> {
        table.check_supported()?;
        let columns: Vec<ColumnId> = row_columns(table).map(|column| column.id).collect();
        let indexes = table.indexes.iter().map(|index| IndexFormat::of(table, index, &columns));
        Ok(TableFormat { table: table.clone(), indexes: indexes.collect::<SqlResult<_>>()?, columns })
    }

    pub fn primary(&self) -> &IndexFormat {
        &self.indexes[0]
    }

    pub fn place(&self, column: ColumnId) -> Option<usize> {
        self.columns.iter().position(|id| *id == column)
    }

    /// How to read a whole table row from its entry in the primary index.
    pub fn row_layout(&self) -> SqlResult<Layout> {
        let all: Vec<usize> = (0..self.columns.len()).collect();
        self.primary().layout(&self.table, &self.columns, &all)
    }

    /// Prepares to find rows from their entries in `index`.
    pub fn locator(&self, index: &IndexFormat) -> SqlResult<RowLocator<'_>> {
        if index.is_primary() {
            return Ok(RowLocator { format: self, key_columns: None });
        }
        let positions: Vec<usize> = self.primary().key.iter().map(|(_, position)| *position).collect();
        let ids: Vec<ColumnId> = positions.iter().map(|position| self.columns[*position]).collect();
        Ok(RowLocator { format: self, key_columns: Some(index.layout(&self.table, &ids, &positions)?) })
    }
}

/// Maps the entries of one index to the keys of their rows in the primary index.
pub struct RowLocator<'f> {
    format: &'f TableFormat,
    /// Reads the primary key columns from an entry; `None` for the primary index itself.
    key_columns: Option<Layout>,
}

impl RowLocator<'_> {
    pub fn row_key(&self, entry: &Key, value: &[u8]) -> SqlResult<Key> {
        let Some(layout) = &self.key_columns else { return Ok(entry.clone()) };
        let primary = self.format.primary();
        let mut sparse = vec![Datum::Null; self.format.columns.len()];
        for ((_, position), part) in primary.key.iter().zip(decode_row(layout, entry, value)?) {
            sparse[*position] = part;
        }
        primary.key_of(&sparse)
    }
}

/// Reads the columns of `layout` from an index entry; XX001 if it is malformed.
pub fn decode_row(layout: &Layout, key: &Key, value: &[u8]) -> SqlResult<Row> {
    let mut row = Row::new();
    layout.decode(key, value, &mut row).map_err(|_| malformed(key))?;
    Ok(row)
}

impl IndexFormat {
    fn of(table: &Table, index: &IndexDescriptor, columns: &[ColumnId]) -> SqlResult<IndexFormat> {
        let storage = table.storage().ok_or_else(|| no_rows(table))?;
        let primary = table.primary().ok_or_else(|| no_rows(table))?;
        let is_primary = index.id == primary.id;
        let mut prefix = Vec::with_capacity(12);
        encoding::put_uint(&mut prefix, storage.0);
        encoding::put_uint(&mut prefix, index.id.0);
        let part = |key: &catalog::IndexColumn| {
            let place = columns.iter().position(|id| *id == key.column).ok_or_else(|| no_rows(table))?;
            let ty = table.column(key.column).ok_or_else(|| no_rows(table))?.ty;
            Ok((KeyColumn { ty, descending: key.descending, nulls_first: key.nulls_first }, place))
        };
        let key = index.columns.iter().map(part).collect::<SqlResult<Vec<_>>>()?;
        let mut suffix = Vec::new();
        if !is_primary {
            for column in &primary.columns {
                let (column, place) = part(column)?;
                if key.iter().all(|(_, taken)| *taken != place) {
                    suffix.push((column, place));
                }
            }
        }
        // What the key gives back need not be in the value. In a unique index the suffix is there only beside a NULL.
        let in_key = |place: usize| {
            let always = if index.unique { &[][..] } else { &suffix[..] };
            key.iter().chain(always).any(|(column, at)| *at == place && keys::restores(column.ty))
        };
        let is_kept = |place: usize, id: ColumnId| {
            is_primary || index.include.contains(&id) || key.iter().chain(&suffix).any(|(_, at)| *at == place)
        };
        let mut value: Vec<(ColumnId, usize)> = columns
            .iter()
            .enumerate()
            .filter(|(place, id)| is_kept(*place, **id) && !in_key(*place))
            .map(|(place, id)| (*id, place))
            .collect();
        value.sort();
        Ok(IndexFormat { id: index.id, unique: index.unique, prefix, shards: index.shards, key, suffix, value })
    }

    pub fn is_primary(&self) -> bool {
        self.suffix.is_empty() && self.id == IndexId::PRIMARY
    }

    /// `/table/index`, in front of every key.
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// The span of all entries.
    pub fn span(&self) -> Span {
        Span::prefix(Key::from(self.prefix()))
    }

    /// The key of a row's entry.
    pub fn put_key(&self, row: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend_from_slice(&self.prefix);
        let columns_at = out.len();
        let mut has_null = false;
        for (column, place) in &self.key {
            has_null |= row[*place].is_null();
            keys::put(out, &row[*place], column)?;
        }
        self.put_shard(out, columns_at);
        if !self.unique || has_null {
            for (column, place) in &self.suffix {
                keys::put(out, &row[*place], column)?;
            }
        }
        Ok(())
    }

    /// Puts the shard in front of the index columns: all of them, and nothing else, stand in `out` from `at` on.
    fn put_shard(&self, out: &mut Vec<u8>, at: usize) {
        let Some(shards) = self.shards else { return };
        let shard = shard_of(&out[at..], shards);
        let end = out.len();
        encoding::put_int(out, i64::from(shard));
        let width = out.len() - end;
        out[at..].rotate_right(width);
    }

    pub fn key_of(&self, row: &[Datum]) -> SqlResult<Key> {
        let mut out = Vec::with_capacity(self.prefix.len() + 16 * self.key.len());
        self.put_key(row, &mut out)?;
        Ok(Key::from(out))
    }

    /// The key that values of all index columns name, where they alone name a row: in a unique index, without NULLs.
    pub fn point(&self, values: &[Datum]) -> SqlResult<Option<Key>> {
        if !self.unique || values.len() < self.key.len() || values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        let mut out = Vec::with_capacity(self.prefix.len() + 16 * self.key.len());
        out.extend_from_slice(&self.prefix);
        self.put_columns(values, &mut out)?;
        self.put_shard(&mut out, self.prefix.len());
        Ok(Some(Key::from(out)))
    }

    fn put_columns(&self, values: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        for ((column, _), value) in self.key.iter().zip(values) {
            keys::put(out, value, column)?;
        }
        Ok(())
    }

    /// What the keys of all entries begin with whose first columns have these values: one prefix, or one for each shard
    /// where not all columns are given.
    pub fn prefixes_of(&self, values: &[Datum]) -> SqlResult<SmallVec<[Vec<u8>; 1]>> {
        let mut prefix = self.prefix.clone();
        self.put_columns(values, &mut prefix)?;
        if self.shards.is_none() || values.len() >= self.key.len() {
            self.put_shard(&mut prefix, self.prefix.len());
            return Ok(smallvec![prefix]);
        }
        let columns = &prefix[self.prefix.len()..];
        Ok(self.shard_prefixes().map(|shard| [&shard[..], columns].concat()).collect())
    }

    /// `/table/index/shard` of each shard; `/table/index` of an index that has none.
    pub fn shard_prefixes(&self) -> impl Iterator<Item = Vec<u8>> {
        (0..self.shards.unwrap_or(1)).map(move |shard| {
            let mut prefix = self.prefix.clone();
            if self.shards.is_some() {
                encoding::put_int(&mut prefix, i64::from(shard));
            }
            prefix
        })
    }

    /// Where rows with these values in the first columns, or greater ones, begin: in each shard.
    pub fn borders_at(&self, values: &[Datum]) -> SqlResult<Vec<Key>> {
        let mut columns = Vec::new();
        self.put_columns(values, &mut columns)?;
        Ok(self.shard_prefixes().map(|shard| Key::from([shard, columns.clone()].concat())).collect())
    }

    /// Spans cut into what lies in each shard, without shards where nothing does.
    pub fn by_shard(&self, spans: &[Span]) -> Vec<Vec<Span>> {
        let parts = |shard: Vec<u8>| {
            let shard = Span::prefix(Key::from(shard));
            spans.iter().filter(|span| span.overlaps(&shard)).map(|span| span.intersection(&shard)).collect::<Vec<_>>()
        };
        self.shard_prefixes().map(parts).filter(|parts| !parts.is_empty()).collect()
    }

    /// What decides where an entry stands in the order of the index: its key without the shard.
    pub fn order_of<'k>(&self, key: &'k Key) -> &'k [u8] {
        let mut rest = &key[self.prefix.len()..];
        if self.shards.is_some() {
            let _shard = encoding::take_int(&mut rest);
        }
        rest
    }

    /// The value of a row's entry.
    pub fn value_of(&self, row: &[Datum]) -> bytes::Bytes {
        let mut out = Vec::with_capacity(1 + 12 * self.value.len());
        rows::start(&mut out);
        for (id, place) in &self.value {
            rows::put_column(&mut out, id.0, &row[*place]);
        }
        out.into()
    }

    /// Does an entry hold all these columns of the table row?
    pub fn covers(&self, places: &[usize]) -> bool {
        places.iter().all(|place| self.value.iter().any(|(_, at)| at == place) || self.place_in_key(*place).is_some())
    }

    /// Where in the key a column is that the key gives back exactly, whatever the row.
    fn place_in_key(&self, place: usize) -> Option<usize> {
        let always = if self.unique { &[][..] } else { &self.suffix[..] };
        let mut parts = self.key.iter().chain(always);
        parts.position(|(column, at)| *at == place && keys::restores(column.ty))
    }

    /// How to read these columns of the table row, in this order, from an entry.
    pub fn layout(&self, table: &TableDescriptor, columns: &[ColumnId], places: &[usize]) -> SqlResult<Layout> {
        let always = if self.unique { &[][..] } else { &self.suffix[..] };
        let mut key: Vec<(KeyColumn, Option<usize>)> =
            self.key.iter().chain(always).map(|(column, _)| (*column, None)).collect();
        let mut value = Vec::new();
        for (wanted, (id, place)) in columns.iter().zip(places).enumerate() {
            match self.place_in_key(*place) {
                // The same column may be wanted twice; the second time it comes out of the first.
                Some(part) if key[part].1.is_none() => key[part].1 = Some(wanted),
                Some(_) => return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a scan asks for a column twice")),
                None => value.push((id.0, wanted, missing_value(table, *id)?)),
            }
        }
        value.sort_by_key(|(id, ..)| *id);
        if self.shards.is_some() {
            key.insert(0, (SHARD, None));
        }
        Ok(Layout { key, value, width: columns.len() })
    }
}

/// What rows have that are older than the column.
fn missing_value(table: &TableDescriptor, id: ColumnId) -> SqlResult<Datum> {
    let column = table.column(id).ok_or_else(|| no_rows(table))?;
    match &column.missing {
        None => Ok(Datum::Null),
        Some(text) => Ok(Datum::parse(text, column.ty, &EvalContext::detached())?),
    }
}

fn no_rows(table: &TableDescriptor) -> SqlError {
    SqlError::new(
        sqlstate::INTERNAL_ERROR,
        format!("relation \"{}\" has no rows of its own in the way it was used", table.name),
    )
}

pub fn malformed(key: &Key) -> SqlError {
    let Malformed = Malformed;
    SqlError::new(sqlstate::DATA_CORRUPTED, format!("the row at {key} cannot be read"))
}

/// Formats that a plan has made so far: a table is described once, not at each execution.
#[derive(Default)]
pub struct Formats(parking_lot::Mutex<Vec<Arc<TableFormat>>>);

impl Formats {
    pub fn of(&self, table: &Table) -> SqlResult<Arc<TableFormat>> {
        let mut known = self.0.lock();
        if let Some(format) = known.iter().find(|format| Arc::ptr_eq(&format.table, table)) {
            return Ok(format.clone());
        }
        let format = Arc::new(TableFormat::of(table)?);
        // The catalog may have been read anew since: its tables are others then, with the same contents.
        known.retain(|older| older.table.oid != table.oid);
        known.push(format.clone());
        Ok(format)
    }
}

#[cfg(test)]
mod tests {
    use expr::Oid;

    use super::*;
    use catalog::{IndexColumn, IndexState, testing};

    fn table(unique: bool, shards: Option<u32>) -> Table {
        let columns = [("a", SqlType::INT4), ("b", SqlType::NUMERIC), ("c", SqlType::TEXT)];
        let mut table = testing::table(Oid(16_400), Oid(2200), "t", &columns);
        let part = |column| IndexColumn { column: ColumnId(column), descending: false, nulls_first: false };
        table.indexes.push(IndexDescriptor {
            id: IndexId(2),
            oid: Oid(16_401),
            name: "t_b".into(),
            unique,
            primary: false,
            columns: vec![part(2)],
            include: vec![ColumnId(3)],
            constraint: None,
            state: IndexState::Public,
            shards,
        });
        Arc::new(table)
    }

    fn row(a: i32, b: Option<&str>, c: &str, id: u8) -> Row {
        let b = b.map_or(Datum::Null, |text| Datum::Numeric(text.parse().unwrap()));
        vec![Datum::Int4(a), b, Datum::text(c), Datum::Uuid([id; 16])]
    }

    #[test]
    fn rows_come_back_from_each_index() {
        for (unique, shards) in [(false, None), (true, None), (false, Some(2)), (true, Some(256))] {
            let format = TableFormat::of(&table(unique, shards)).unwrap();
            for row in [row(1, Some("1.50"), "x", 7), row(2, None, "y", 8)] {
                for index in &format.indexes {
                    let places: Vec<usize> = (0..4).filter(|place| index.covers(&[*place])).collect();
                    let columns: Vec<ColumnId> = places.iter().map(|place| format.columns[*place]).collect();
                    let layout = index.layout(&format.table, &columns, &places).unwrap();
                    let mut read = Row::new();
                    layout.decode(&index.key_of(&row).unwrap(), &index.value_of(&row), &mut read).unwrap();
                    let wanted: Row = places.iter().map(|place| row[*place].clone()).collect();
                    assert_eq!(format!("{read:?}"), format!("{wanted:?}"), "unique: {unique}, shards: {shards:?}");
                }
            }
            let secondary = &format.indexes[1];
            assert!(!secondary.covers(&[0]), "a is in the row only");
            assert!(secondary.covers(&[1, 2, 3]));
        }
    }

    #[test]
    fn a_unique_entry_is_named_by_its_columns_unless_one_is_null() {
        for shards in [None, Some(8)] {
            let format = TableFormat::of(&table(true, shards)).unwrap();
            let unique = &format.indexes[1];
            let key = |row: &Row| unique.key_of(row).unwrap();
            assert_eq!(key(&row(1, Some("1.5"), "x", 7)), key(&row(2, Some("1.50"), "y", 8)));
            assert_ne!(key(&row(1, None, "x", 7)), key(&row(1, None, "x", 8)));
            let point = unique.point(&[Datum::Numeric("1.500".parse().unwrap())]).unwrap();
            assert_eq!(point, Some(key(&row(1, Some("1.5"), "x", 7))));
            assert_eq!(unique.point(&[Datum::Null]).unwrap(), None);
        }
    }

    #[test]
    fn a_shard_is_in_front_of_what_decides_it() {
        let format = TableFormat::of(&table(false, Some(4))).unwrap();
        let (plain, sharded) = (&format.indexes[0], &format.indexes[1]);
        assert_eq!(plain.shard_prefixes().collect::<Vec<_>>(), [plain.prefix().to_vec()]);
        let prefixes: Vec<Vec<u8>> = sharded.shard_prefixes().collect();
        assert_eq!(prefixes.len(), 4);
        let mut found = [0; 4];
        for number in 0..100 {
            let digits = number.to_string();
            let (first, second) = (row(1, Some(&digits), "x", 7), row(2, Some(&digits), "y", 8));
            let (key, other) = (sharded.key_of(&first).unwrap(), sharded.key_of(&second).unwrap());
            let shard = prefixes.iter().position(|prefix| key.starts_with(prefix)).unwrap();
            assert!(other.starts_with(&prefixes[shard]), "rows with equal columns lie together");
            // All columns of the index are given, and name one shard; with none of them a row may be in any.
            let given = sharded.prefixes_of(&first[1..2]).unwrap();
            assert!(given.len() == 1 && key.starts_with(&given[0]) && other.starts_with(&given[0]));
            assert_eq!(sharded.prefixes_of(&[]).unwrap().to_vec(), prefixes);
            let border = &sharded.borders_at(&first[1..2]).unwrap()[shard];
            assert!(*border < key && key.starts_with(border));
            assert_eq!(sharded.order_of(&key), &key[prefixes[shard].len()..]);
            found[shard] += 1;
        }
        assert!(found.iter().all(|count| *count > 0), "{found:?}");
        let whole = [Span::prefix(Key::from(sharded.prefix()))];
        let parts = sharded.by_shard(&whole).concat();
        assert_eq!(parts, prefixes.iter().map(|prefix| Span::prefix(Key::from(&prefix[..]))).collect::<Vec<_>>());
        assert_eq!(sharded.by_shard(&parts[2..3]), [vec![parts[2].clone()]]);
    }
}
