//! The keys and values of one index.

mod buckets;

use std::borrow::Cow;

use catalog::{ColumnId, IndexColumn, IndexDescriptor, TableDescriptor};
use keyspace::{IndexId, Key, Span, encoding};
use planner::plan::write::{group_column, inverted_classes};
use smallvec::{SmallVec, smallvec};
use sqlstate::{SqlError, SqlResult};
use types::keys::{self, KeyColumn};
use types::range_keys::{self, Window};
use types::rows::{self, Layout};
use types::{Collation, CompositeLayout, Datum, Definitions, KeyFormat, KeyRule, PartTypes, SqlType};

use self::buckets::BucketFormat;
pub use self::buckets::WantedPointer;
use crate::shard::shard_of;

/// Positions refer to an *index row*: a table row followed by the values of the key expressions or, in an inverted
/// index, by one term.
pub struct IndexFormat {
    pub id: IndexId,
    /// The key alone identifies an entry. False for a deferrable unique index, which holds duplicates until it is checked.
    pub unique: bool,
    nulls_are_distinct: bool,
    /// `/table/index`.
    prefix: Vec<u8>,
    /// The number of its hash shards or of its buckets, which count as shards here.
    shards: Option<u32>,
    buckets: Option<BucketFormat>,
    /// The position and type of each declared key part.
    pub parts: Vec<(usize, SqlType)>,
    /// The width of a table row with the key expressions.
    pub index_row_width: usize,
    /// The encoded key parts with their positions.
    pub key: Vec<(KeyColumn, usize)>,
    /// The remaining columns of the primary key, which follow where `key` does not identify a row.
    suffix: Vec<(KeyColumn, usize)>,
    /// The columns of the value by ascending id, with their positions.
    value: Vec<(ColumnId, usize)>,
    /// The columns of the value that hold composite values, whose fields are stored with their attribute ids.
    composites: Vec<(u32, CompositeLayout)>,
    /// The columns of the value that hold rows or user-defined ranges.
    part_types: Vec<(u32, PartTypes)>,
    /// The rules of the declared key parts and of the suffix, by position. Most keys need none.
    part_rules: Vec<(usize, KeyRule)>,
    suffix_rules: Vec<(usize, KeyRule)>,
}

const fn ascending(ty: SqlType) -> KeyColumn {
    KeyColumn { ty, descending: false, nulls_first: false }
}

impl IndexFormat {
    pub(super) fn new(
        table: &TableDescriptor,
        index: &IndexDescriptor,
        columns: &[ColumnId],
        definitions: &dyn Definitions,
    ) -> SqlResult<IndexFormat> {
        let (storage, primary) = table.storage().zip(table.primary()).ok_or_else(|| not_stored(table))?;
        let mut prefix = Vec::with_capacity(12);
        encoding::put_uint(&mut prefix, storage.0);
        encoding::put_uint(&mut prefix, index.id.0);
        let declared = key_parts(table, index, columns)?;
        let parts = declared.iter().map(|(column, position)| (*position, column.ty)).collect();
        let part_rules = part_rules(table, index, &declared, definitions);
        let key = encoded_parts(table, index, declared, columns.len());
        let is_in_suffix = |((_, position), part): &((KeyColumn, usize), &IndexColumn)| {
            key.iter().all(|(_, taken)| taken != position)
                || index.key_format == KeyFormat::Typed && table.merges(index, part)
        };
        let primary_key = table.entry_suffix().map(|part| Ok((key_part(table, primary, part, columns)?, part)));
        let primary_key: Vec<_> = primary_key.collect::<SqlResult<_>>()?;
        let suffix: Vec<_> = primary_key.into_iter().filter(is_in_suffix).map(|(part, _)| part).collect();
        let suffix_rules = key_rules(&suffix, primary.key_format, definitions);
        let mut format = IndexFormat {
            id: index.id,
            unique: index.id == primary.id || (index.unique && !index.deferrable),
            nulls_are_distinct: !index.nulls_not_distinct,
            prefix,
            shards: index.shard_count(),
            buckets: BucketFormat::of(table, index, columns)?,
            parts,
            index_row_width: columns.len() + index.expressions.len(),
            key,
            suffix,
            value: Vec::new(),
            composites: Vec::new(),
            part_types: Vec::new(),
            part_rules,
            suffix_rules,
        };
        let is_needed = |(id, position): &(ColumnId, usize)| {
            let is_key_column = format.key.iter().chain(&format.suffix).any(|(_, at)| at == position);
            (index.id == primary.id || index.include.contains(id) || is_key_column)
                && format.key_part_of(*position).is_none()
        };
        let mut value: Vec<(ColumnId, usize)> = columns.iter().copied().zip(0..).filter(is_needed).collect();
        value.sort_unstable();
        let composite =
            |(id, _): &(ColumnId, usize)| Some((id.0, CompositeLayout::of(table.column(*id)?.ty, definitions)?));
        format.composites = value.iter().filter_map(composite).collect();
        let part_types = |(id, _): &(ColumnId, usize)| Some((id.0, PartTypes::of(table.column(*id)?.ty, definitions)?));
        format.part_types = value.iter().filter_map(part_types).collect();
        format.value = value;
        Ok(format)
    }

    pub fn is_primary(&self) -> bool {
        self.suffix.is_empty() && self.id == IndexId::PRIMARY
    }

    pub fn is_hash_sharded(&self) -> bool {
        self.shards.is_some() && self.buckets.is_none()
    }

    /// `/table/index`, the start of every key.
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// The span of all entries.
    pub fn span(&self) -> Span {
        match self.has_directory() {
            true => Span::new(Key::from(self.prefix()), Key::from(self.directory())),
            false => Span::prefix(Key::from(self.prefix())),
        }
    }

    /// Whether the key of an index row has a NULL that makes it different from every other key.
    pub fn has_distinct_null(&self, row: &[Datum]) -> bool {
        self.nulls_are_distinct && self.key.iter().any(|(_, position)| row[*position].is_null())
    }

    /// Whether the index key of an index row is unique without the primary key.
    #[inline]
    pub fn identifies(&self, row: &[Datum]) -> bool {
        self.unique && !self.has_distinct_null(row)
    }

    /// The key of an index row's entry.
    pub fn key_of(&self, row: &[Datum]) -> SqlResult<Key> {
        Key::build(|out| self.put_key(out, row))
    }

    /// Appends [`IndexFormat::key_of`].
    #[inline]
    pub fn put_key(&self, out: &mut Vec<u8>, row: &[Datum]) -> SqlResult<()> {
        out.extend_from_slice(&self.prefix);
        let after_prefix = out.len();
        self.key.iter().try_for_each(|part| put_part(out, &row[part.1], part, &self.part_rules))?;
        self.put_shard(out, after_prefix, self.bucket_of_row(row));
        if !self.identifies(row) {
            self.suffix.iter().try_for_each(|part| put_part(out, &row[part.1], part, &self.suffix_rules))?;
        }
        Ok(())
    }

    /// [`IndexFormat::put_key`] of an inverted index, for the index row that consists of the table row and `term`.
    pub fn put_term_key(&self, out: &mut Vec<u8>, term: &[u8], row: &[Datum]) -> SqlResult<()> {
        debug_assert!(!self.unique);
        out.extend_from_slice(&self.prefix);
        let (after_prefix, (part, group)) = (out.len(), self.key.split_last().expect("an index has a key"));
        group.iter().try_for_each(|part| put_part(out, &row[part.1], part, &self.part_rules))?;
        // The term has the position of the first key expression, and so is subject to its rule.
        match rule_at(&self.part_rules, part.1) {
            None => keys::put_ascending_bytes(out, term),
            Some(_) => put_part(out, &Datum::Bytea(term.to_vec().into()), part, &self.part_rules)?,
        }
        self.put_shard(out, after_prefix, self.bucket_of_row(row));
        self.suffix.iter().try_for_each(|part| put_part(out, &row[part.1], part, &self.suffix_rules))
    }

    /// The column by which an inverted index groups its entries, if it does.
    pub fn group_column(&self) -> Option<&KeyColumn> {
        self.key[..self.key.len() - 1].first().map(|(column, _)| column)
    }

    /// The start of all keys in the group of this one. `None` if the key is malformed.
    pub fn group_of<'k>(&self, key: &'k Key) -> Option<&'k [u8]> {
        let mut rest = self.order_of(key);
        keys::skip(&mut rest, self.group_column()?)?;
        Some(&key[..key.len() - rest.len()])
    }

    /// Inserts the shard number at `at`. For a hash shard, the rest of `out` must be the whole index key.
    #[inline]
    fn put_shard(&self, out: &mut Vec<u8>, at: usize, bucket: Option<u32>) {
        let Some(shards) = self.shards else { return };
        assert_eq!(bucket.is_some(), self.buckets.is_some(), "the key of an entry needs its bucket");
        let shard = bucket.unwrap_or_else(|| shard_of(&out[at..], shards));
        let end = out.len();
        encoding::put_int(out, i64::from(shard));
        let width = out.len() - end;
        out[at..].rotate_right(width);
    }

    /// The key of the only entry that can have these values: `None` unless they are a whole unique key without NULLs.
    pub fn point(&self, values: &[Datum]) -> SqlResult<Option<Key>> {
        let mut out = Vec::new();
        Ok(self.put_point(values, &mut out)?.then(|| Key::from(out)))
    }

    /// Replaces `out` with the bytes of [`IndexFormat::point`]. Returns false if there is none.
    pub(crate) fn put_point(&self, values: &[Datum], out: &mut Vec<u8>) -> SqlResult<bool> {
        if !self.unique || values.len() < self.key.len() || values.iter().any(Datum::is_null) {
            return Ok(false);
        }
        self.put_prefix(values, out)?;
        self.put_shard(out, self.prefix.len(), self.bucket_of_key(values));
        Ok(true)
    }

    /// Replaces `out` with the start of a key, without its shard, and reserves space for a typical remainder.
    fn put_prefix(&self, values: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        out.clear();
        out.reserve(self.prefix.len() + 16 * self.key.len());
        out.extend_from_slice(&self.prefix);
        self.put_columns(values, out)
    }

    fn put_columns(&self, values: &[Datum], out: &mut Vec<u8>) -> SqlResult<()> {
        self.key.iter().zip(values).try_for_each(|(part, value)| put_part(out, value, part, &self.part_rules))
    }

    /// The value of a key part from which an inverted index takes its terms.
    pub fn term_source<'v>(&self, row: &'v [Datum], position: usize) -> Cow<'v, Datum> {
        let value = &row[position];
        rule_at(&self.part_rules, position).map_or(Cow::Borrowed(value), |rule| Cow::Owned(rule.for_order(value)))
    }

    /// Whether the keys are in the order of their values. Range keys are not, and those of an earlier release may not be.
    pub fn is_in_value_order(&self) -> bool {
        !self
            .part_rules
            .iter()
            .any(|(_, rule)| matches!(rule, KeyRule::Untyped(_) | KeyRule::Range(_) | KeyRule::Spatial))
    }

    /// Whether the encoded key part with this number is stored as [`range_keys`].
    pub fn is_range_part(&self, number: usize) -> bool {
        let rule = self.key.get(number).and_then(|(_, position)| rule_at(&self.part_rules, *position));
        matches!(rule, Some(KeyRule::Range(_)))
    }

    /// The keys that begin with `prefix` and go on with a range in the window.
    pub fn window_span(prefix: &[u8], window: &Window) -> Span {
        let [start, end] = window.bounds().map(|bound| {
            let mut key = prefix.to_vec();
            keys::put_ordered(&mut key, &bound, SqlType::BYTEA);
            Key::from(key)
        });
        Span::new(start, end)
    }

    /// The prefix of the entries whose leading key parts have these values. If they do not determine the shard,
    /// there is one prefix for each.
    pub fn prefixes_of(&self, values: &[Datum]) -> SqlResult<SmallVec<[Vec<u8>; 1]>> {
        let mut prefix = Vec::new();
        self.put_prefix(values, &mut prefix)?;
        let bucket = self.bucket_of_key(values);
        if self.shards.is_none() || bucket.is_some() || self.is_hash_sharded() && values.len() >= self.key.len() {
            self.put_shard(&mut prefix, self.prefix.len(), bucket);
            return Ok(smallvec![prefix]);
        }
        let columns = &prefix[self.prefix.len()..];
        Ok(self.shard_prefixes().map(|shard| [&shard[..], columns].concat()).collect())
    }

    /// `/table/index/shard` of each shard; `/table/index` of an index that has none.
    pub fn shard_prefixes(&self) -> impl Iterator<Item = Vec<u8>> {
        (0..self.shards.unwrap_or(1)).map(|shard| self.shard_prefix(shard))
    }

    pub fn shard_prefix(&self, shard: u32) -> Vec<u8> {
        let mut prefix = self.prefix.clone();
        if self.shards.is_some() {
            encoding::put_int(&mut prefix, i64::from(shard));
        }
        prefix
    }

    /// In each shard, the key at which entries with these leading values, or greater ones, begin.
    pub fn split_keys(&self, values: &[Datum]) -> SqlResult<Vec<Key>> {
        let mut columns = Vec::new();
        self.put_columns(values, &mut columns)?;
        Ok(self.shard_prefixes().map(|shard| Key::from([shard, columns.clone()].concat())).collect())
    }

    /// Divides spans, which are in the order of keys, by shard. It omits the shards that they do not touch.
    pub fn by_shard(&self, spans: &[Span]) -> Vec<Vec<Span>> {
        let mut parts: Vec<(u32, Span)> = Vec::with_capacity(spans.len());
        for span in spans {
            let first = span.start.get(self.prefix.len()..).and_then(|mut rest| encoding::take_int(&mut rest));
            for number in first.and_then(|first| u32::try_from(first).ok()).unwrap_or(0)..self.shards.unwrap_or(1) {
                let shard = Span::prefix(Key::from(self.shard_prefix(number)));
                parts.extend(span.overlaps(&shard).then(|| (number, span.intersection(&shard))));
                if span.end <= shard.end {
                    break;
                }
            }
        }
        parts.chunk_by(|a, b| a.0 == b.0).map(|parts| parts.iter().map(|(_, span)| span.clone()).collect()).collect()
    }

    /// The part of a key that determines its order in the index: all but the prefix and the shard.
    pub fn order_of<'k>(&self, key: &'k Key) -> &'k [u8] {
        let mut rest = &key[self.prefix.len()..];
        if self.shards.is_some() {
            let _shard = encoding::take_int(&mut rest);
        }
        rest
    }

    /// Whether each key ends with the bytes that follow the prefix in the key of its row.
    pub(super) fn ends_with_key_of(&self, primary: &IndexFormat) -> bool {
        !self.unique
            && self.suffix == primary.key
            && self.suffix_rules.is_empty()
            && primary.part_rules.is_empty()
            && primary.shards.is_none()
    }

    /// The part of a key after the index key. `None` if the key is malformed.
    pub(super) fn suffix_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let mut rest = key.get(self.prefix.len()..)?;
        if self.shards.is_some() {
            encoding::take_int(&mut rest)?;
        }
        self.key.iter().try_for_each(|(column, _)| keys::skip(&mut rest, column))?;
        Some(rest).filter(|rest| !rest.is_empty())
    }

    /// The value of a row's entry.
    pub fn value_of(&self, row: &[Datum]) -> bytes::Bytes {
        let string_bytes = self.value.iter().map(|(_, position)| match &row[*position] {
            Datum::Text(text) => text.len(),
            Datum::Bytea(bytes) => bytes.len(),
            _ => 0,
        });
        let mut out = Vec::with_capacity(1 + 12 * self.value.len() + string_bytes.sum::<usize>());
        self.put_value(&mut out, row);
        out.into()
    }

    /// Appends [`IndexFormat::value_of`].
    #[inline]
    pub fn put_value(&self, out: &mut Vec<u8>, row: &[Datum]) {
        rows::start(out);
        for (id, position) in &self.value {
            rows::put_column(out, id.0, &self.stored_form(*id, &row[*position]));
        }
    }

    /// The value of a stored entry as it would be written now, after its composite types may have gained or lost attributes.
    /// `None` if it has no composite value, or cannot be decoded.
    pub fn with_current_attributes(&self, table: &TableDescriptor, key: &Key, value: &[u8]) -> Option<bytes::Bytes> {
        if self.composites.is_empty() {
            return None;
        }
        let (ids, positions): (Vec<ColumnId>, Vec<usize>) = self.value.iter().copied().unzip();
        let (mut values, mut out) = (Vec::new(), Vec::new());
        self.layout(table, &ids, &positions).ok()?.append(key, value, &mut values).ok()?;
        rows::start(&mut out);
        for (id, value) in ids.iter().zip(&values) {
            rows::put_column(&mut out, id.0, &self.stored_form(*id, value));
        }
        Some(out.into())
    }

    /// The columns of an entry's value by ascending id, with their positions.
    pub fn value_columns(&self) -> &[(ColumnId, usize)] {
        &self.value
    }

    /// A value as [`IndexFormat::put_value`] encodes it.
    #[inline]
    pub fn stored_form<'v>(&self, column: ColumnId, value: &'v Datum) -> Cow<'v, Datum> {
        match self.composites.iter().find(|(id, _)| *id == column.0) {
            Some((_, layout)) => Cow::Owned(layout.to_stored(value)),
            None => Cow::Borrowed(value),
        }
    }

    /// Whether an entry has all these columns of the table row.
    pub fn covers(&self, positions: &[usize]) -> bool {
        let is_in_value = |position: &usize| self.value.iter().any(|(_, at)| at == position);
        positions.iter().all(|position| is_in_value(position) || self.key_part_of(*position).is_some())
    }

    /// The key parts that every entry has. In a unique index the suffix is present only beside a NULL.
    fn constant_parts(&self) -> impl Iterator<Item = &(KeyColumn, usize)> {
        self.key.iter().chain(if self.unique { &[][..] } else { &self.suffix[..] })
    }

    /// The key part that reproduces a column exactly, in every entry.
    fn key_part_of(&self, position: usize) -> Option<usize> {
        self.constant_parts().position(|(column, at)| *at == position && keys::restores(column.ty))
    }

    /// How to read these columns, which are at `positions` of a table row, from an entry.
    pub fn layout(&self, table: &TableDescriptor, columns: &[ColumnId], positions: &[usize]) -> SqlResult<Layout> {
        let mut key: Vec<(KeyColumn, Option<usize>)> =
            self.constant_parts().map(|(column, _)| (*column, None)).collect();
        let mut value = Vec::new();
        for (output, (id, position)) in columns.iter().zip(positions).enumerate() {
            match self.key_part_of(*position) {
                Some(part) if key[part].1.is_none() => key[part].1 = Some(output),
                Some(_) => return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a scan reads a column twice")),
                None => value.push((id.0, output, missing_value(table, *id)?)),
            }
        }
        value.sort_by_key(|(id, ..)| *id);
        if self.shards.is_some() {
            key.insert(0, (ascending(SqlType::INT2), None));
        }
        let is_read = |id: &u32| value.iter().any(|(read, ..)| read == id);
        let composites = self.composites.iter().filter(|(id, _)| is_read(id)).cloned().collect();
        let part_types = self.part_types.iter().filter(|(id, _)| is_read(id)).cloned().collect();
        let zoned = table.columns.iter().filter(|column| column.was_timestamp).map(|column| column.id.0);
        let zoned = zoned.filter(is_read).collect();
        Ok(Layout { key, value, composites, part_types, zoned, width: columns.len() })
    }
}

#[inline]
fn put_part(
    out: &mut Vec<u8>,
    value: &Datum,
    (column, position): &(KeyColumn, usize),
    rules: &[(usize, KeyRule)],
) -> SqlResult<()> {
    keys::check_order(value)?;
    match rule_at(rules, *position) {
        None => keys::put(out, value, column),
        Some(rule) => keys::put(out, &rule.for_order(value), column),
    }
}

#[inline]
fn rule_at(rules: &[(usize, KeyRule)], position: usize) -> Option<&KeyRule> {
    rules.iter().find(|(at, _)| *at == position).map(|(_, rule)| rule)
}

fn key_rules(parts: &[(KeyColumn, usize)], format: KeyFormat, definitions: &dyn Definitions) -> Vec<(usize, KeyRule)> {
    parts.iter().filter_map(|(column, position)| Some((*position, format.rule(column.ty, definitions)?))).collect()
}

fn part_rules(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    declared: &[(KeyColumn, usize)],
    definitions: &dyn Definitions,
) -> Vec<(usize, KeyRule)> {
    let has_range_keys = index.has_range_keys() && inverted_classes(table, index).is_empty();
    let spatial = table.spatial_parts(index);
    let rule = |part: &IndexColumn, ty: SqlType| match has_range_keys && range_keys::is_range(ty) {
        _ if spatial.contains(&part.column) => Some(KeyRule::Spatial),
        true => Some(KeyRule::of_range(ty, definitions)),
        false => index.part_format(ty).rule(ty, definitions),
    };
    let parts = index.columns.iter().zip(declared);
    parts.filter_map(|(part, (column, position))| Some((*position, rule(part, column.ty)?))).collect()
}

/// The declared key parts of an index, with their positions.
fn key_parts(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    columns: &[ColumnId],
) -> SqlResult<Vec<(KeyColumn, usize)>> {
    index.columns.iter().map(|part| key_part(table, index, part, columns)).collect()
}

fn key_part(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    part: &IndexColumn,
    columns: &[ColumnId],
) -> SqlResult<(KeyColumn, usize)> {
    let found = match part.column.expression_position() {
        Some(number) => index.expressions.get(number).map(|expression| (expression.ty(), columns.len() + number)),
        None => table.column(part.column).map(|column| column.ty).zip(columns.iter().position(|id| *id == part.column)),
    };
    let (ty, position) = found.ok_or_else(|| not_stored(table))?;
    let ty = part.collation.map_or(ty, |oid| ty.with_collation(Collation::from_oid(oid)));
    Ok((KeyColumn { ty, descending: part.descending, nulls_first: part.nulls_first }, position))
}

/// What a key consists of. An inverted index has one term, after its group if it has groups. An exclusion constraint has its `=`
/// parts first.
fn encoded_parts(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    declared: Vec<(KeyColumn, usize)>,
    width: usize,
) -> Vec<(KeyColumn, usize)> {
    if !inverted_classes(table, index).is_empty() {
        let group = group_column(table, index).map(|_| (ascending(declared[0].0.ty), declared[0].1));
        return group.into_iter().chain([(ascending(SqlType::BYTEA), width)]).collect();
    }
    if index.exclusion.is_empty() {
        return declared;
    }
    let mut parts: Vec<_> = index.exclusion.iter().zip(declared).collect();
    parts.sort_by_key(|(oid, _)| types::operators::by_oid(**oid).is_none_or(|operator| operator.name != "="));
    parts.into_iter().map(|(_, (column, position))| (ascending(column.ty), position)).collect()
}

/// The value of a column in rows that were written before it was added.
fn missing_value(table: &TableDescriptor, id: ColumnId) -> SqlResult<Datum> {
    table.column(id).ok_or_else(|| not_stored(table))?.missing_value()
}

fn not_stored(table: &TableDescriptor) -> SqlError {
    let message = format!("relation \"{}\" lacks the storage or a column that an index needs", table.name);
    SqlError::new(sqlstate::INTERNAL_ERROR, message)
}
