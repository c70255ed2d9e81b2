//! Verification of stored rows at the statement's snapshot: CHECK TABLE, and the validation of a foreign key.
//!
//! Rows are read in batches, and each batch looks up its index entries and its parents. An index that holds every row's
//! entry has no other entry if their numbers agree. Memory is therefore bounded by one page of a scan.

use bytes::Bytes;
use expr::{Datum, Row, SqlType};
use keyspace::Key;
use txn::{KeyValue, ScanSpec, Visible};

use super::row_format::{IndexFormat, TableFormat, decode_row, row_columns};
use super::write::{ForeignKey, are_identical, bind_checks, cast};
use super::{BATCH_ROWS, Context};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{ForeignKeyDescriptor, IndexState, Table};
use planner::plan::Check;
use planner::plan::expression::is_volatile;

const DATA_CORRUPTED: &str = sqlstate::DATA_CORRUPTED;
const INDEX_CORRUPTED: &str = sqlstate::INDEX_CORRUPTED;

/// 23503 unless every row of `table` satisfies the foreign key.
pub async fn validate_foreign_key(ctx: &Context, table: &Table, key: &ForeignKeyDescriptor) -> SqlResult<()> {
    let key = ForeignKey::new(ctx, table, key)?;
    let layout = key.child.format.row_layout()?;
    let mut scan = Entries::of(ctx, key.child.format.primary());
    while let Some(entries) = scan.next(ctx).await? {
        let rows = entries.iter().map(|entry| decode_row(&layout, &entry.key, &entry.value));
        let rows = rows.collect::<SqlResult<Vec<Row>>>()?;
        key.validate_rows(ctx, &rows).await?;
    }
    Ok(())
}

/// XX001 if a row is unreadable or violates a constraint, XX002 if an index disagrees with the rows.
pub async fn check_table(ctx: &Context, table: &Table) -> SqlResult<()> {
    let format = ctx.shared.formats.of(table)?;
    let mut checks = bind_checks(ctx, table, table.checks.iter().filter(|check| check.validated))?;
    // A volatile condition says nothing about the time when the row was written.
    checks.retain(|check| !is_volatile(&check.condition));
    let is_pending =
        |key: &ForeignKeyDescriptor| ctx.shared.deferred.as_ref().is_some_and(|it| it.has_pending(key.oid));
    let keys = table.foreign_keys.iter().filter(|key| key.validated && !is_pending(key));
    let keys = keys.map(|key| ForeignKey::new(ctx, table, key)).collect::<SqlResult<Vec<_>>>()?;
    let is_complete =
        |index: &&IndexFormat| table.index(index.id).is_some_and(|index| index.state == IndexState::Public);
    let indexes: Vec<&IndexFormat> = format.indexes[1..].iter().filter(is_complete).collect();
    let checker = Checker { ctx, format: &format };

    let mut row_count = 0;
    let mut scan = Entries::of(ctx, format.primary());
    while let Some(entries) = scan.next(ctx).await? {
        row_count += entries.len();
        let rows = checker.check_rows(&entries, &checks).await?;
        for index in &indexes {
            checker.check_entries_exist(index, &rows).await?;
        }
        for key in &keys {
            key.validate_rows(ctx, &rows).await.map_err(|error| checker.foreign_key_error(key, error))?;
        }
    }
    for index in indexes {
        if Entries::of(ctx, index).count(ctx).await? != row_count {
            checker.check_entries_have_rows(index).await?;
        }
    }
    Ok(())
}

struct Checker<'a> {
    ctx: &'a Context,
    format: &'a TableFormat,
}

impl Checker<'_> {
    /// Decodes entries of the primary index and checks each row by itself.
    async fn check_rows(&self, entries: &[KeyValue], checks: &[Check]) -> SqlResult<Vec<Row>> {
        let layout = self.format.row_layout()?;
        let mut rows = Vec::with_capacity(entries.len());
        for KeyValue { key, value, .. } in entries {
            let row = decode_row(&layout, key, value).map_err(|_| self.bad_row(key, "cannot be decoded"))?;
            for (column, value) in row_columns(&self.format.table).zip(&row) {
                let name = &column.name;
                if value.is_null() && column.not_null {
                    let problem = format!("has a null value in not-null column \"{name}\"");
                    return Err(self.bad_row(key, &problem).on_column(name));
                }
                if !fits(self.ctx, value, column.ty) {
                    let problem = format!("has a value in column \"{name}\" that is not of type {}", column.ty);
                    return Err(self.bad_row(key, &problem).on_column(name));
                }
            }
            if self.format.primary().key_of(&row)? != *key {
                return Err(self.bad_row(key, "is not stored under its primary key"));
            }
            for check in checks {
                if let Datum::Bool(false) = self.ctx.value(&check.condition, &row).await? {
                    let problem = format!("violates check constraint \"{}\"", check.name);
                    return Err(self.bad_row(key, &problem).on_constraint(&check.name));
                }
            }
            rows.push(row);
        }
        Ok(rows)
    }

    async fn check_entries_exist(&self, index: &IndexFormat, rows: &[Row]) -> SqlResult<()> {
        let keys = rows.iter().map(|row| index.key_of(row)).collect::<SqlResult<Vec<Key>>>()?;
        let values = self.read(&keys).await?;
        for ((row, key), value) in rows.iter().zip(&keys).zip(values) {
            if value.as_ref().is_some_and(|value| *value == index.value_of(row)) {
                continue;
            }
            let row_key = self.format.primary().key_of(row)?;
            let Some(value) = value else { return Err(self.bad_index(index, "has no entry for a row", &row_key)) };
            // A correct entry of another row means that the two rows have the same unique key.
            let entry = [(key.clone(), value)];
            if index.unique && self.first_without_row(index, &entry).await?.is_none() {
                let name = self.index_name(index);
                let problem = format!("has the same key as another row in unique index \"{name}\"");
                return Err(self.bad_row(&row_key, &problem).on_constraint(name));
            }
            return Err(self.bad_index(index, "has a wrong entry for a row", &row_key));
        }
        Ok(())
    }

    async fn check_entries_have_rows(&self, index: &IndexFormat) -> SqlResult<()> {
        let mut scan = Entries::of(self.ctx, index);
        while let Some(entries) = scan.next(self.ctx).await? {
            let entries: Vec<(Key, Bytes)> = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
            if let Some(key) = self.first_without_row(index, &entries).await? {
                return Err(self.bad_index(index, "has an entry that matches no row", &key));
            }
        }
        Ok(())
    }

    /// The first of these index entries that is not exactly the entry of an existing row.
    async fn first_without_row(&self, index: &IndexFormat, entries: &[(Key, Bytes)]) -> SqlResult<Option<Key>> {
        let (locator, layout) = (self.format.locator(index)?, self.format.row_layout()?);
        let mut row_keys = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            let Ok(row_key) = locator.row_key(key, value) else { return Ok(Some(key.clone())) };
            row_keys.push(row_key);
        }
        let stored = self.read(&row_keys).await?;
        for (((key, value), row_key), stored) in entries.iter().zip(&row_keys).zip(stored) {
            let row = stored.and_then(|stored| decode_row(&layout, row_key, &stored).ok());
            let is_own = |row: Row| index.key_of(&row).is_ok_and(|own| own == *key) && index.value_of(&row) == *value;
            if !row.is_some_and(is_own) {
                return Ok(Some(key.clone()));
            }
        }
        Ok(None)
    }

    async fn read(&self, keys: &[Key]) -> SqlResult<Vec<Option<Bytes>>> {
        self.ctx.breathe().await?;
        Ok(self.ctx.txn().get_many(keys, None, Visible::Everything, false).await?)
    }

    fn index_name(&self, index: &IndexFormat) -> &str {
        self.format.table.index(index.id).map_or("", |index| &index.name)
    }

    fn bad_row(&self, key: &Key, problem: &str) -> SqlError {
        let message = format!("a row of table \"{}\" {problem}", self.format.table.name);
        self.error(DATA_CORRUPTED, message, self.describe(key))
    }

    fn bad_index(&self, index: &IndexFormat, problem: &str, key: &Key) -> SqlError {
        let name = self.index_name(index);
        let message = format!("index \"{name}\" of table \"{}\" {problem}", self.format.table.name);
        self.error(INDEX_CORRUPTED, message, self.describe(key)).with_hint("REINDEX rebuilds the index from the rows.")
    }

    fn foreign_key_error(&self, key: &ForeignKey, error: SqlError) -> SqlError {
        if error.state() != sqlstate::FOREIGN_KEY_VIOLATION {
            return error;
        }
        let (table, name) = (&self.format.table.name, &key.descriptor.name);
        let message = format!("a row of table \"{table}\" violates foreign key constraint \"{name}\"");
        self.error(DATA_CORRUPTED, message, error.0.detail.unwrap_or_default()).on_constraint(name)
    }

    fn error(&self, state: &'static str, message: String, detail: String) -> SqlError {
        let table = &self.format.table;
        SqlError::new(state, message).with_detail(detail).on_table(self.ctx.schema_of(table), &table.name)
    }

    /// A stored key in SQL terms where it can be decoded, otherwise as it is.
    fn describe(&self, key: &Key) -> String {
        let named = super::write::NamedKey::of([&self.format.table], key, &self.ctx.eval());
        format!("{}.", named.and_then(|named| named.text()).unwrap_or_else(|| format!("Key {key}")))
    }
}

/// True if a column of type `ty` can hold the value as it is.
fn fits(ctx: &Context, value: &Datum, ty: SqlType) -> bool {
    match (value, ty.element()) {
        (Datum::Null, _) => true,
        (Datum::Array(array), Some(element)) => {
            array.elements.iter().all(|value| fits(ctx, value, element.with_typmod(ty.typmod)))
        }
        (_, Some(_)) if ty.entry().is_some_and(|entry| entry.is_array()) => false,
        _ => {
            let is_unchanged = |modified: Datum| are_identical(&modified, value);
            has_representation(value, ty) && (ty.typmod < 0 || cast(ctx, value, ty, ty).is_ok_and(is_unchanged))
        }
    }
}

fn has_representation(value: &Datum, ty: SqlType) -> bool {
    match ty.base() {
        SqlType::TEXT | SqlType::VARCHAR | SqlType::BPCHAR | SqlType::JSON => matches!(value, Datum::Text(_)),
        SqlType::BOOL
        | SqlType::INT2
        | SqlType::INT4
        | SqlType::INT8
        | SqlType::FLOAT4
        | SqlType::FLOAT8
        | SqlType::NUMERIC
        | SqlType::BYTEA
        | SqlType::DATE
        | SqlType::TIME
        | SqlType::TIMETZ
        | SqlType::TIMESTAMP
        | SqlType::TIMESTAMPTZ
        | SqlType::INTERVAL
        | SqlType::UUID
        | SqlType::OID
        | SqlType::JSONB => value.natural_type() == ty.base(),
        // The remaining types, those of the system catalogs, borrow the representation of another type.
        _ => true,
    }
}

/// The entries of one index, in batches.
struct Entries {
    scan: txn::Scan,
    page: std::vec::IntoIter<KeyValue>,
}

impl Entries {
    fn of(ctx: &Context, index: &IndexFormat) -> Entries {
        let (span, visible) = (index.span(), Visible::Everything);
        let spec = ScanSpec { span, reverse: false, rows_max: 0, program: None, lock: None, visible, untracked: false };
        Entries { scan: ctx.txn().scan(spec), page: Vec::new().into_iter() }
    }

    async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Vec<KeyValue>>> {
        ctx.breathe().await?;
        if self.page.as_slice().is_empty() {
            self.page = self.scan.next_page().await?.into_iter();
        }
        let batch: Vec<KeyValue> = self.page.by_ref().take(BATCH_ROWS).collect();
        Ok((!batch.is_empty()).then_some(batch))
    }

    async fn count(mut self, ctx: &Context) -> SqlResult<usize> {
        let mut count = 0;
        while let Some(batch) = self.next(ctx).await? {
            count += batch.len();
        }
        Ok(count)
    }
}
