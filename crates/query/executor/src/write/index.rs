//! How an index maps a table row to zero or more entries.
//!
//! Each entry is encoded from an *index row*: the table row followed by the values of the key expressions or, in an
//! inverted index, by one term. A row outside a partial index has no index row.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, IndexDescriptor};
use functions::Expr;
use keyspace::Key;
use planner::plan::write::inverted_classes;
use smallvec::{SmallVec, smallvec};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row, SqlType, keys};

use super::named_key::{key_names, unique_violation};
use super::plan::Exclusion;
use super::plan::{IndexPlan, position_of};
use super::planning::evaluable;
use super::stages::{Stage, Stages};
use crate::Context;
use crate::row_format::{IndexFormat, TableFormat};
use crate::vector_index::VectorFormat;

pub(crate) struct Entry {
    pub key: Key,
    pub value: Bytes,
    /// No other row may have an entry with this key. False for a key that includes the primary key.
    pub is_unique: bool,
}

/// Sorted by key.
pub(crate) type Entries = SmallVec<[Entry; 1]>;

impl IndexPlan {
    pub(super) fn all(ctx: &Context, table: &Arc<TableFormat>) -> SqlResult<Vec<IndexPlan>> {
        (0..table.indexes.len()).map(|number| IndexPlan::new(ctx, table, number)).collect()
    }

    fn new(ctx: &Context, format: &Arc<TableFormat>, number: usize) -> SqlResult<IndexPlan> {
        let (table, descriptor) = (&format.table, &format.table.indexes[number]);
        let used = descriptor.used_columns().into_iter().map(|column| position_of(table, column));
        let primary_key = format.primary().key.iter().map(|(_, position)| Ok(*position));
        let stages = Stages::of_index(table, descriptor);
        let exclusion = Exclusion::of(descriptor, &format.indexes[number])?;
        debug_assert_eq!(stages.has_any(Stage::Exclusion), exclusion.is_some());
        debug_assert_eq!(stages.has_any(Stage::PrimaryKey | Stage::UniqueEntries), format.indexes[number].unique);
        let predicate = descriptor.predicate.as_ref().map(|stored| evaluable(ctx, table, stored)).transpose()?;
        let expressions: Vec<Expr> =
            descriptor.expressions.iter().map(|stored| evaluable(ctx, table, stored)).collect::<SqlResult<_>>()?;
        Ok(IndexPlan {
            table: format.clone(),
            number,
            columns: used.chain(primary_key).collect::<SqlResult<_>>()?,
            calls_routine: predicate.iter().chain(&expressions).any(Expr::calls_routine),
            predicate,
            expressions,
            inverted: inverted_classes(table, descriptor),
            vector: VectorFormat::of(format, descriptor).map(Box::new),
            exclusion,
            stages,
        })
    }

    pub fn format(&self) -> &IndexFormat {
        &self.table.indexes[self.number]
    }

    pub fn descriptor(&self) -> &IndexDescriptor {
        &self.table.table.indexes[self.number]
    }

    pub(super) fn table(&self) -> &TableFormat {
        &self.table
    }

    pub fn has_exclusion(&self) -> bool {
        self.exclusion.is_some()
    }

    /// Whether an entry can be encoded from the table row itself.
    pub(super) fn is_plain(&self) -> bool {
        !self.stages.has_any(Stage::ComputedEntries)
    }

    /// Whether the values that an error shows can be decoded from a key.
    pub(super) fn has_decodable_keys(&self) -> bool {
        self.is_plain() && self.format().key.iter().all(|(column, _)| keys::restores(column.ty) && !column.ty.is_enum())
    }

    /// The entries of a table row.
    pub async fn entries(&self, ctx: &Context, row: &Row) -> SqlResult<Entries> {
        if self.is_plain() {
            return Ok(smallvec![self.entry(row)?]);
        }
        // Boxed, to keep the futures of ordinary writes small.
        match Box::pin(self.index_row(ctx, row)).await? {
            None => Ok(Entries::new()),
            Some(row) if self.inverted.is_empty() => Ok(smallvec![self.entry(&row)?]),
            Some(row) => match &self.vector {
                Some(vector) => Ok(smallvec![self.log_entry(ctx, vector, &row)?]),
                None => self.inverted_entries(row.into_owned()),
            },
        }
    }

    fn log_entry(&self, ctx: &Context, vector: &VectorFormat, index_row: &[Datum]) -> SqlResult<Entry> {
        ctx.session()?.count_unmerged(ctx, self.descriptor().oid, 1);
        let row_key = self.table.primary().key_of(index_row)?;
        let (key, value) = vector.log_entry(ctx.txn().id(), &row_key, &index_row[self.format().parts[0].0]);
        Ok(Entry { key, value, is_unique: false })
    }

    /// The entries to remove and to add, given those of the old and the new row. A vector index logs a removal instead.
    pub(super) fn entries_to_write(&self, [old, mut new]: [Entries; 2]) -> [Entries; 2] {
        if self.vector.is_none() {
            return [old, new];
        }
        if let Some(old) = old.first().filter(|old| new.iter().all(|new| new.key != old.key)) {
            new.push(Entry { key: VectorFormat::removal_key(&old.key), value: Bytes::new(), is_unique: false });
            new.sort_by(|a, b| a.key.cmp(&b.key));
        }
        [Entries::new(), new]
    }

    /// The table row with the values of the key expressions; `None` if it does not satisfy the predicate.
    pub(super) async fn index_row<'r>(&self, ctx: &Context, row: &'r Row) -> SqlResult<Option<Cow<'r, Row>>> {
        if let Some(predicate) = &self.predicate
            && !ctx.holds(predicate, row).await?
        {
            return Ok(None);
        }
        let mut extended = Cow::Borrowed(row);
        for expression in &self.expressions {
            extended.to_mut().push(ctx.value(expression, row).await?);
        }
        Ok(Some(extended))
    }

    fn entry(&self, index_row: &[Datum]) -> SqlResult<Entry> {
        let format = self.format();
        let is_unique = format.identifies(index_row);
        Ok(Entry { key: format.key_of(index_row)?, value: format.value_of(index_row), is_unique })
    }

    fn inverted_entries(&self, mut row: Row) -> SqlResult<Entries> {
        let mut terms = Vec::new();
        for (ordinal, (class, (position, ty))) in self.inverted.iter().zip(&self.format().parts).enumerate() {
            let value = self.format().term_source(&row, *position);
            terms.extend(class.entries(&value, *ty).iter().map(|term| [&[ordinal as u8], &term[..]].concat()));
        }
        let (format, width) = (self.format(), self.table.columns.len());
        let value = format.value_of(&row);
        let entry = |term: Vec<u8>| {
            row.truncate(width);
            row.push(Datum::Bytea(term.into()));
            Ok(Entry { key: format.key_of(&row)?, value: value.clone(), is_unique: false })
        };
        terms.into_iter().map(entry).collect()
    }

    /// `(a, lower(b))=(1, x)`, for error messages.
    pub(super) async fn describe_key(&self, ctx: &Context, row: &Row) -> SqlResult<String> {
        let index_row = self.index_row(ctx, row).await?.unwrap_or_default();
        let text = |(position, ty): &(usize, SqlType)| match index_row.get(*position) {
            None | Some(Datum::Null) => "null".to_owned(),
            Some(value) => value.describe(*ty, &ctx.eval()),
        };
        let values: Vec<String> = self.format().parts.iter().map(text).collect();
        let names = key_names(&ctx.shared.catalog, &self.table.table, self.descriptor());
        Ok(format!("({names})=({})", values.join(", ")))
    }

    /// 55006 if a nested statement has dropped the index. Its entries are no longer maintained, so they prove no conflict.
    pub(super) fn check_not_dropped(&self, ctx: &Context) -> SqlResult<()> {
        let (table, index) = (self.table.table.oid, self.descriptor());
        let has_index = |catalog: Arc<Catalog>| catalog.table(table).is_some_and(|it| it.index(index.id).is_some());
        if ctx.changed_catalog().is_none_or(has_index) {
            return Ok(());
        }
        let message =
            format!("cannot drop index \"{}\" because it is being used by active queries in this session", index.name);
        Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
    }

    /// 23505 for the key of `row`.
    pub(super) async fn duplicate(&self, ctx: &Context, row: &Row) -> SqlError {
        if let Err(error) = self.check_not_dropped(ctx) {
            return error;
        }
        match self.describe_key(ctx, row).await {
            Ok(key) => unique_violation(&ctx.shared.catalog, &self.table.table, self.descriptor(), &key),
            Err(error) => error,
        }
    }
}
