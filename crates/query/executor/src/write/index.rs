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

use super::column_mask::ColumnMask;
use super::encoded::{Encoded, EncodedEntries, EncodedEntry};
use super::named_key::{key_names, unique_violation};
use super::plan::Exclusion;
use super::plan::{IndexPlan, position_of};
use super::planning::evaluable;
use super::steps::{WriteStep, WriteSteps};
use crate::row_format::{IndexFormat, TableFormat};
use crate::vector_index::VectorFormat;
use crate::{Context, may_wait};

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
        let steps = WriteSteps::of_index(table, descriptor);
        let exclusion = Exclusion::of(descriptor, &format.indexes[number])?;
        debug_assert_eq!(steps.has_any(WriteStep::Exclusion), exclusion.is_some());
        debug_assert_eq!(
            steps.has_any(WriteStep::PrimaryKey | WriteStep::UniqueEntries),
            format.indexes[number].unique
        );
        let predicate = descriptor.predicate.as_ref().map(|stored| evaluable(ctx, table, stored)).transpose()?;
        let expressions: Vec<Expr> =
            descriptor.expressions.iter().map(|stored| evaluable(ctx, table, stored)).collect::<SqlResult<_>>()?;
        let columns: Vec<usize> = used.chain(primary_key).collect::<SqlResult<_>>()?;
        Ok(IndexPlan {
            table: format.clone(),
            number,
            mask: ColumnMask::of(columns.iter().copied()),
            columns,
            may_wait: predicate.iter().chain(&expressions).any(may_wait),
            predicate,
            expressions,
            inverted: inverted_classes(table, descriptor),
            vector: VectorFormat::of(format, descriptor).map(Box::new),
            exclusion,
            steps,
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
        !self.steps.has_any(WriteStep::ComputedEntries)
    }

    /// Whether the values that an error shows can be decoded from a key.
    pub(super) fn has_decodable_keys(&self) -> bool {
        self.is_plain() && self.format().key.iter().all(|(column, _)| keys::restores(column.ty) && !column.ty.is_enum())
    }

    /// The entries of a table row.
    pub async fn entries(&self, ctx: &Context, row: &Row) -> SqlResult<Entries> {
        // Boxed, to keep the futures of ordinary writes small.
        let index_row =
            if self.may_wait { Box::pin(self.index_row(ctx, row)).await? } else { self.index_row_now(ctx, row)? };
        let Some(index_row) = index_row else { return Ok(Entries::new()) };
        if self.inverted.is_empty() {
            return Ok(smallvec![self.entry(&index_row)?]);
        }
        let mut bytes = Encoded::for_rows(1);
        let encoded = self.encode(ctx, &index_row, &mut bytes)?;
        let owned = |entry: &EncodedEntry| Entry {
            key: bytes.get(&entry.key).into(),
            value: Bytes::copy_from_slice(bytes.get(&entry.value)),
            is_unique: entry.is_unique,
        };
        Ok(encoded.iter().map(owned).collect())
    }

    /// Encodes the entries of a result of [`IndexPlan::index_row`].
    #[inline]
    pub(super) fn encode(&self, ctx: &Context, index_row: &[Datum], bytes: &mut Encoded) -> SqlResult<EncodedEntries> {
        match &self.vector {
            _ if self.inverted.is_empty() => Ok(SmallVec::from_buf([bytes.add_row(self.format(), index_row)?])),
            Some(vector) => Ok(SmallVec::from_buf([bytes.add_entry(&self.log_entry(ctx, vector, index_row)?)])),
            None => self.encode_terms(index_row, bytes),
        }
    }

    fn log_entry(&self, ctx: &Context, vector: &VectorFormat, index_row: &[Datum]) -> SqlResult<Entry> {
        ctx.session()?.count_unmerged(ctx, self.descriptor().oid, 1);
        let row_key = self.table.primary().key_of(index_row)?;
        let (key, value) = vector.log_entry(ctx.txn().id(), &row_key, &index_row[self.format().parts[0].0]);
        Ok(Entry { key, value, is_unique: false })
    }

    /// The entries to remove and to add, given those of the old and the new row. A vector index logs a removal instead.
    #[inline]
    pub(super) fn entries_to_write(
        &self,
        [old, mut new]: [EncodedEntries; 2],
        bytes: &mut Encoded,
    ) -> [EncodedEntries; 2] {
        if self.vector.is_none() {
            return [old, new];
        }
        if let Some(old) = old.first().filter(|old| new.iter().all(|new| bytes.get(&new.key) != bytes.get(&old.key))) {
            let key = VectorFormat::removal_key(&bytes.get(&old.key).into());
            new.push(bytes.add_entry(&Entry { key, value: Bytes::new(), is_unique: false }));
            new.sort_by(|a, b| bytes.get(&a.key).cmp(bytes.get(&b.key)));
        }
        [EncodedEntries::new(), new]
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

    /// [`IndexPlan::index_row`] of an index whose expressions cannot wait.
    #[inline]
    pub(super) fn index_row_now<'r>(&self, ctx: &Context, row: &'r Row) -> SqlResult<Option<Cow<'r, Row>>> {
        debug_assert!(!self.may_wait);
        if let Some(predicate) = &self.predicate
            && !predicate.holds(row, &ctx.eval())?
        {
            return Ok(None);
        }
        if self.expressions.is_empty() {
            return Ok(Some(Cow::Borrowed(row)));
        }
        let mut extended = Row::with_capacity(row.len() + self.expressions.len());
        extended.extend_from_slice(row);
        for expression in &self.expressions {
            extended.push(expression.eval(row, &ctx.eval())?);
        }
        Ok(Some(Cow::Owned(extended)))
    }

    fn entry(&self, index_row: &[Datum]) -> SqlResult<Entry> {
        let format = self.format();
        let is_unique = format.identifies(index_row);
        Ok(Entry { key: format.key_of(index_row)?, value: format.value_of(index_row), is_unique })
    }

    /// A term is the number of a key part, followed by one of the entries that its operator class extracts.
    fn encode_terms(&self, index_row: &[Datum], bytes: &mut Encoded) -> SqlResult<EncodedEntries> {
        let (format, mut entries, mut term) = (self.format(), EncodedEntries::new(), SmallVec::<[u8; 64]>::new());
        let value = bytes.add_value(format, index_row);
        let parts = self.inverted.iter().zip(&format.parts).enumerate();
        for (ordinal, (class, (position, ty))) in parts.skip(usize::from(format.group_column().is_some())) {
            let extracted = class.entries(&format.term_source(index_row, *position), *ty);
            entries.reserve(extracted.len());
            for part in &extracted {
                term.clear();
                term.push(ordinal as u8);
                term.extend_from_slice(part);
                let key = bytes.add_term_key(format, &term, index_row)?;
                entries.push(EncodedEntry { key, value: value.clone(), is_unique: false });
            }
        }
        Ok(entries)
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
