//! Verification of stored rows at the statement's snapshot: CHECK TABLE, and the validation of new constraints.
//!
//! Rows are read in batches, and each batch looks up its index entries and its parents. An index that has all entries of
//! all rows has no other entry if the counts agree. CHECK TABLE therefore holds only one page of a scan.

mod generated;
mod values;

use bytes::Bytes;
use catalog::{ForeignKeyDescriptor, IndexState, Table};
use keyspace::{IndexId, Key, Span, index_span};
use sqlstate::{ErrorKind, SqlError, SqlResult};
use txn::{KeyValue, ScanSpec};
use types::key_index::KeyIndex;
use types::rows::Layout;
use types::{Datum, Row, SqlType, Volatility, references, stored};

use self::values::fits;
use crate::Context;
use crate::large_values::{ALL, Wanted, chunk_count, is_undecodable, read_row, read_rows, rows_in_group};
use crate::row_format::IndexFormat;
use crate::spill::{Meter, WorkMemory};
use crate::vector_index::first_fault;
use crate::write::{
    ExclusionRead, ForeignKey, IndexPlan, NamedKey, RewritePlan, WritePlan, check_exclusion, missing_pointers,
};

/// 23503 unless every row of `table` satisfies the foreign key. With `former`, only the rows that have a parent under that key count.
pub async fn validate_foreign_key(
    ctx: &Context,
    table: &Table,
    key: &ForeignKeyDescriptor,
    former: Option<&ForeignKeyDescriptor>,
) -> SqlResult<()> {
    let former = former.map(|former| ForeignKey::new(ctx, table, former)).transpose()?;
    let key = ForeignKey::new(ctx, table, key)?;
    let mut scan = Entries::of(ctx, key.child.format.primary());
    // Many rows have the same parent. Their values are compared as stored, because the parent may have another collation.
    let (mut seen, mut memory) = (KeyIndex::new(vec![SqlType::BYTEA]), WorkMemory::new(ctx, &Meter::default()));
    let mut encoded = Vec::new();
    let is_in_key = |position: usize| key.child.columns.contains(&position);
    while let Some(mut rows) = scan.next_rows(ctx, key.child.format.row_layout()?, &is_in_key).await? {
        rows.retain(|row| {
            encoded.clear();
            key.child.columns.iter().for_each(|column| stored::put(&mut encoded, &row[*column]));
            seen.insert([&Datum::Bytea(encoded[..].into())]).1
        });
        if let Some(former) = &former {
            rows = former.rows_with_parent(ctx, rows).await?;
        }
        key.validate_rows(ctx, &rows).await?;
        if !memory.fits(seen.bytes()) {
            seen.clear();
        }
    }
    Ok(())
}

/// 23514 unless every row of `partition`, or of its own partitions, is within its bounds.
pub async fn validate_partition(ctx: &Context, partition: &Table) -> SqlResult<()> {
    for table in ctx.shared.catalog.partition_tree(partition).into_iter().filter(|table| table.stores_rows()) {
        let plan = WritePlan::of(ctx, table)?;
        let mut scan = Entries::of(ctx, plan.format().primary());
        while let Some(rows) = scan.next_rows(ctx, plan.format().row_layout()?, ALL).await? {
            for row in &rows {
                if !plan.is_within_bounds(ctx, row).await? {
                    let message =
                        format!("partition constraint of relation \"{}\" is violated by some row", table.name);
                    return Err(
                        SqlError::new(sqlstate::CHECK_VIOLATION, message).on_table(ctx.schema_of(table), &table.name)
                    );
                }
            }
        }
    }
    Ok(())
}

/// XX001 if a row is unreadable or violates a constraint, XX002 if an index disagrees with the rows.
pub async fn check_table(ctx: &Context, table: &Table) -> SqlResult<()> {
    for table in ctx.shared.catalog.partition_tree(table).into_iter().filter(|table| table.stores_rows()) {
        let plan = WritePlan::of(ctx, table)?;
        // The functions of one table must not choose the settings under which the next is checked.
        let _settings = ctx.session()?.preserve_settings();
        let checker = Checker { ctx, plan: &plan, only: None };
        checker.check().await?;
        // The transaction's own writes may build on copies that its snapshot does not show.
        if let Some(rewrite) = plan.rewrite.as_deref().filter(|_| !ctx.txn().is_writer()) {
            Box::pin(checker.check_rewrite(rewrite)).await?;
        }
    }
    Ok(())
}

/// Like [`check_table`], for one index of a table that stores rows. The table's other indexes and constraints are not checked.
pub async fn check_index(ctx: &Context, table: &Table, index: IndexId) -> SqlResult<()> {
    let plan = WritePlan::of(ctx, table)?;
    Checker { ctx, plan: &plan, only: Some(index) }.check().await
}

/// The errors of the first `limit` rows that are unreadable, or are not stored as their table requires.
pub async fn damaged_rows(ctx: &Context, table: &Table, limit: usize) -> SqlResult<Vec<SqlError>> {
    let plan = WritePlan::of(ctx, table)?;
    let checker = Checker { ctx, plan: &plan, only: Some(IndexId::PRIMARY) };
    let (mut scan, mut faults) = (Entries::of(ctx, plan.format().primary()), Vec::new());
    while let Some(entries) = scan.next(ctx).await? {
        for entry in &entries {
            match checker.check_row(&entry.key, &entry.value).await {
                Err(fault) if fault.state() == sqlstate::DATA_CORRUPTED => faults.push(fault),
                checked => checked.map(drop)?,
            }
            if faults.len() == limit {
                return Ok(faults);
            }
        }
    }
    Ok(faults)
}

struct Checker<'a> {
    ctx: &'a Context,
    plan: &'a WritePlan,
    /// Restricts the check to the stored form of the rows, and to this index.
    only: Option<IndexId>,
}

impl Checker<'_> {
    async fn check(&self) -> SqlResult<()> {
        let (ctx, table) = (self.ctx, &self.plan.table);
        let session = ctx.session()?;
        let keys =
            table.foreign_keys.iter().filter(|_| self.only.is_none()).filter(|key| {
                key.validated && !table.is_newer_constraint(key.oid) && !session.is_check_pending(key.oid)
            });
        let keys = keys.map(|key| ForeignKey::new(ctx, table, key)).collect::<SqlResult<Vec<_>>>()?;
        let complete = self.plan.indexes[1..].iter().filter(|index| index.descriptor().state == IndexState::Public);
        let complete = complete.filter(|index| self.only.is_none_or(|only| only == index.descriptor().id));
        let (of_vectors, others): (Vec<&IndexPlan>, Vec<&IndexPlan>) =
            complete.partition(|index| index.descriptor().method.is_vector());
        let mut indexes: Vec<(&IndexPlan, usize)> = others.into_iter().map(|index| (index, 0)).collect();
        let (mut scan, mut chunks) = (Entries::of(ctx, self.plan.format().primary()), 0);
        while let Some(entries) = scan.next(ctx).await? {
            let mut rows = Vec::with_capacity(entries.len());
            for entry in &entries {
                rows.push(self.check_row(&entry.key, &entry.value).await?);
                chunks += references::split(&entry.value)
                    .map_or(0, |(outside, _)| outside.iter().map(chunk_count).sum::<usize>());
            }
            for (index, count) in &mut indexes {
                *count += self.check_entries_exist(index, &rows).await?;
                self.check_exclusion(index, &rows).await?;
            }
            for key in &keys {
                let name = &key.descriptor.name;
                key.validate_rows(ctx, &rows).await.map_err(|error| self.violation("foreign key", name, error))?;
            }
        }
        for (index, count) in indexes {
            if Entries::of(ctx, index.format()).count(ctx).await? != count {
                self.check_entries_have_rows(index).await?;
            }
        }
        for index in of_vectors {
            if let Some((problem, key)) = first_fault(ctx, table, index.descriptor().id).await? {
                return Err(self.bad_index(index, problem, &key));
            }
        }
        if self.only.is_none() { self.check_chunks(chunks).await } else { Ok(()) }
    }

    /// Checks the storage that an online rewrite is filling: by itself, and against the rows that it has copied.
    async fn check_rewrite(&self, rewrite: &RewritePlan) -> SqlResult<()> {
        let (ctx, copies) = (self.ctx, Checker { ctx: self.ctx, plan: &rewrite.target, only: None });
        copies.check().await?;
        let (mut scan, mut count) = (Entries::within(ctx, rewrite.links.clone()), 0);
        while let Some(links) = scan.next(ctx).await? {
            count += links.len();
            let keys: Vec<Key> =
                links.into_iter().flat_map(|link| [rewrite.row_key_of(&link.key), Key::new(link.value)]).collect();
            let found = self.read(&keys).await?;
            for (keys, values) in keys.chunks(2).zip(found.chunks(2)) {
                let pair = match values {
                    [Some(row), Some(copy)] => {
                        self.decode(&keys[0], row).await?.zip(copies.decode(&keys[1], copy).await?)
                    }
                    _ => None,
                };
                if !pair.is_some_and(|(row, copy)| rewrite.agrees(&row, &copy)) {
                    return Err(self.bad_row(&keys[0], "differs from its copy in the running rewrite"));
                }
            }
        }
        let stored = Entries::of(ctx, rewrite.target.format().primary()).count(ctx).await?;
        if stored == count {
            return Ok(());
        }
        let message = format!("the running rewrite of table \"{}\" does not match its rows", self.plan.table.name);
        Err(self.error(sqlstate::DATA_CORRUPTED, message, format!("It has {stored} copies of {count} rows.")))
    }

    /// The chunks that the rows refer to have been read, so there is no other one if the counts agree.
    async fn check_chunks(&self, expected: usize) -> SqlResult<()> {
        let table = &self.plan.table;
        let span = index_span(table.storage().expect("the table stores rows"), IndexId::LARGE_VALUES);
        let found = Entries::within(self.ctx, span).count(self.ctx).await?;
        if found == expected {
            return Ok(());
        }
        let message = format!("the large values of table \"{}\" do not match its rows", table.name);
        let detail = format!("The rows refer to {expected} chunks, and {found} are stored.");
        Err(self.error(sqlstate::DATA_CORRUPTED, message, detail))
    }

    /// `None` if the row or one of its large values is damaged.
    async fn decode(&self, key: &Key, value: &[u8]) -> SqlResult<Option<Row>> {
        match read_row(self.ctx, self.plan.format().row_layout()?, key, value).await {
            Err(error) if is_undecodable(&error) => Ok(None),
            row => row.map(Some),
        }
    }

    /// Decodes an entry of the primary index and checks the row by itself.
    async fn check_row(&self, key: &Key, value: &[u8]) -> SqlResult<Row> {
        let (ctx, plan) = (self.ctx, self.plan);
        let row = self.decode(key, value).await?.ok_or_else(|| self.bad_row(key, "cannot be decoded"))?;
        for (column, value) in plan.table.row_columns().zip(&row) {
            let name = &column.name;
            if value.is_null() && plan.table.is_never_null(column.id) && !column.is_virtual {
                return Err(self
                    .bad_row(key, &format!("has a null value in not-null column \"{name}\""))
                    .on_column(name));
            }
            if !fits(ctx, value, column.ty) {
                let problem = format!("has a value in column \"{name}\" that is not of type {}", column.ty);
                return Err(self.bad_row(key, &problem).on_column(name));
            }
        }
        if plan.row_key(&row)? != *key {
            return Err(self.bad_row(key, "is not stored under its primary key"));
        }
        if self.only.is_some() {
            return Ok(row);
        }
        // A volatile condition says nothing about the time when the row was written.
        for check in
            plan.checks.iter().filter(|it| it.is_validated && it.condition.volatility() != Volatility::Volatile)
        {
            let is_newer = plan.table.check_named(&check.name).is_some_and(|it| plan.table.is_newer_constraint(it.oid));
            if !is_newer && let Datum::Bool(false) = ctx.value(&check.condition, &row).await? {
                let problem = format!("violates check constraint \"{}\"", check.name);
                return Err(self.bad_row(key, &problem).on_constraint(&check.name));
            }
        }
        for (position, expr) in &plan.generated {
            if !generated::may_hold(ctx, plan.column(*position), expr, &row, &row[*position]).await? {
                let name = &plan.column(*position).name;
                return Err(self
                    .bad_row(key, &format!("has a wrong value in generated column \"{name}\""))
                    .on_column(name));
            }
        }
        if plan.table.partition_of.is_some() && !plan.is_within_bounds(ctx, &row).await? {
            return Err(self.bad_row(key, "violates the partition constraint"));
        }
        Ok(row)
    }

    /// Returns the number of entries that the rows have.
    async fn check_entries_exist(&self, index: &IndexPlan, rows: &[Row]) -> SqlResult<usize> {
        let mut expected = Vec::with_capacity(rows.len());
        for row in rows {
            expected.extend(index.entries(self.ctx, row).await?.into_iter().map(|entry| (entry, row)));
        }
        let pointers = expected.iter().filter_map(|(_, row)| index.format().pointer_to(row).transpose());
        let pointers = pointers.collect::<SqlResult<_>>()?;
        if let Some(pointer) = missing_pointers(self.ctx, self.ctx.snapshot().with_own_writes(), pointers).await?.pop()
        {
            return Err(self.bad_index(
                index,
                "has an entry that its directory does not list",
                &Key::from(pointer.entries),
            ));
        }
        let keys: Vec<Key> = expected.iter().map(|(entry, _)| entry.key.clone()).collect();
        for ((entry, row), stored) in expected.into_iter().zip(self.read(&keys).await?) {
            if stored.as_ref().is_some_and(|stored| self.is_same_value(index, &entry.key, stored, &entry.value)) {
                continue;
            }
            let row_key = self.plan.row_key(row)?;
            let Some(stored) = stored else { return Err(self.bad_index(index, "has no entry for a row", &row_key)) };
            // A correct entry of another row means that the two rows have the same unique key.
            if entry.is_unique && self.first_without_row(index, &[(entry.key, stored)]).await?.is_none() {
                let name = &index.descriptor().name;
                let problem = format!("has the same key as another row in unique index \"{name}\"");
                return Err(self.bad_row(&row_key, &problem).on_constraint(name));
            }
            return Err(self.bad_index(index, "has a wrong entry for a row", &row_key));
        }
        Ok(keys.len())
    }

    fn is_same_value(&self, index: &IndexPlan, key: &Key, stored: &Bytes, expected: &Bytes) -> bool {
        stored == expected
            || index.format().with_current_attributes(&self.plan.table, key, stored).as_ref() == Some(expected)
    }

    async fn check_exclusion(&self, index: &IndexPlan, rows: &[Row]) -> SqlResult<()> {
        let descriptor = index.descriptor();
        let session = self.ctx.session()?;
        if index.has_exclusion() && !descriptor.constraint.is_some_and(|oid| session.is_check_pending(oid)) {
            let kind = if descriptor.unique { "unique" } else { "exclusion" };
            let checked = check_exclusion(self.ctx, index, &Vec::from_iter(rows), ExclusionRead::Snapshot).await;
            checked.map_err(|error| self.violation(kind, &descriptor.name, error))?;
        }
        Ok(())
    }

    async fn check_entries_have_rows(&self, index: &IndexPlan) -> SqlResult<()> {
        let mut scan = Entries::of(self.ctx, index.format());
        while let Some(entries) = scan.next(self.ctx).await? {
            let entries: Vec<(Key, Bytes)> = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
            if let Some(key) = self.first_without_row(index, &entries).await? {
                return Err(self.bad_index(index, "has an entry that matches no row", &key));
            }
        }
        Ok(())
    }

    /// The first of these index entries that is not exactly an entry of an existing row.
    async fn first_without_row(&self, index: &IndexPlan, entries: &[(Key, Bytes)]) -> SqlResult<Option<Key>> {
        let format = self.plan.format();
        let locator = format.locator(index.format())?;
        let mut row_keys = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            let Ok(row_key) = locator.row_key(key, value) else { return Ok(Some(key.clone())) };
            row_keys.push(row_key);
        }
        let stored = self.read(&row_keys).await?;
        for (((key, value), row_key), stored) in entries.iter().zip(&row_keys).zip(stored) {
            let Some(stored) = stored else { return Ok(Some(key.clone())) };
            let Some(row) = self.decode(row_key, &stored).await? else {
                return Ok(Some(key.clone()));
            };
            if !index
                .entries(self.ctx, &row)
                .await?
                .iter()
                .any(|own| own.key == *key && self.is_same_value(index, key, value, &own.value))
            {
                return Ok(Some(key.clone()));
            }
        }
        Ok(None)
    }

    async fn read(&self, keys: &[Key]) -> SqlResult<Vec<Option<Bytes>>> {
        self.ctx.yield_if_due().await?;
        Ok(self.ctx.txn().reads().get(self.ctx.snapshot().with_own_writes(), keys, None).await?)
    }

    fn bad_row(&self, key: &Key, problem: &str) -> SqlError {
        let message = format!("a row of table \"{}\" {problem}", self.plan.table.name);
        self.error(sqlstate::DATA_CORRUPTED, message, self.describe(key))
    }

    fn bad_index(&self, index: &IndexPlan, problem: &str, key: &Key) -> SqlError {
        let message = format!("index \"{}\" of table \"{}\" {problem}", index.descriptor().name, self.plan.table.name);
        let error = self.error(sqlstate::INDEX_CORRUPTED, message, self.describe(key));
        error.with_hint("REINDEX rebuilds the index from the rows.")
    }

    /// Reports an integrity constraint violation as corruption. Other errors pass through.
    fn violation(&self, kind: &str, name: &str, error: SqlError) -> SqlError {
        if error.kind() != ErrorKind::Constraint {
            return error;
        }
        let message = format!("a row of table \"{}\" violates {kind} constraint \"{name}\"", self.plan.table.name);
        self.error(sqlstate::DATA_CORRUPTED, message, error.0.detail.unwrap_or_default()).on_constraint(name)
    }

    fn error(&self, state: &'static str, message: String, detail: String) -> SqlError {
        let table = &self.plan.table;
        SqlError::new(state, message).with_detail(detail).on_table(self.ctx.schema_of(table), &table.name)
    }

    /// A stored key in SQL terms if it can be decoded, otherwise as bytes.
    fn describe(&self, key: &Key) -> String {
        let named = NamedKey::of([&self.plan.table], key, &self.ctx.eval());
        format!("{}.", named.and_then(|named| named.text()).unwrap_or_else(|| format!("Key {key}")))
    }
}

/// The entries of one index, in batches.
struct Entries {
    scan: txn::Scan,
    page: std::vec::IntoIter<KeyValue>,
}

impl Entries {
    fn of(ctx: &Context, index: &IndexFormat) -> Entries {
        Entries::within(ctx, index.span())
    }

    fn within(ctx: &Context, span: Span) -> Entries {
        let scan = ctx.txn().reads().scan(ScanSpec::new(ctx.snapshot().with_own_writes(), span));
        Entries { scan, page: Vec::new().into_iter() }
    }

    async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Vec<KeyValue>>> {
        ctx.yield_if_due().await?;
        if self.page.as_slice().is_empty() {
            self.page = self.scan.next_page().await?.into_iter();
        }
        let count = rows_in_group(self.page.as_slice().iter().map(|entry| &entry.value[..]));
        let batch: Vec<KeyValue> = self.page.by_ref().take(count).collect();
        Ok((!batch.is_empty()).then_some(batch))
    }

    async fn next_rows(&mut self, ctx: &Context, layout: &Layout, wanted: Wanted<'_>) -> SqlResult<Option<Vec<Row>>> {
        let Some(entries) = self.next(ctx).await? else { return Ok(None) };
        read_rows(ctx, layout, &entries, wanted).await.map(Some)
    }

    async fn count(mut self, ctx: &Context) -> SqlResult<usize> {
        let mut count = 0;
        while let Some(batch) = self.next(ctx).await? {
            count += batch.len();
        }
        Ok(count)
    }
}
