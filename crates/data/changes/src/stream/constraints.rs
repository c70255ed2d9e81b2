//! What the change of a row does to the keys of unique and foreign key constraints. Keys are known by their hashes.

use std::hash::BuildHasher;

use catalog::{Catalog, ColumnId, IndexDescriptor, StoredExpr, Table};
use foldhash::fast::FixedState;
use keyspace::encoding::take_uint;
use sqlstate::SqlResult;
use types::{Datum, Oid, Row};

use super::Selection;
use super::sorter::Record;
use super::source::TableSource;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    /// The change frees a unique key. `Takes` and `Keeps` concern unique keys too.
    Frees,
    Takes,
    Keeps,
    /// The row's interim version has the key.
    Borrows,
    /// A parent row gives up a key that may be referenced. `Provides` is the opposite.
    Removes,
    Provides,
    /// A child row stops referencing the key of its parent. `References` is the opposite.
    Releases,
    References,
}

pub(super) type Effects = Vec<(u64, Effect)>;

/// The constraints of one table that a consumer may have too.
pub(super) struct Constraints {
    /// Positions among the table's indexes, without the primary one.
    unique: Vec<usize>,
    links: Vec<Link>,
}

/// One end of a foreign key.
struct Link {
    /// The partition root of the parent table.
    parent: Oid,
    /// The parent's columns in the order of their names, each with the position of its value in a row of this end.
    columns: Vec<(String, usize)>,
    /// The effects of an old and of a new row.
    effects: [Effect; 2],
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum UniqueKey {
    Known(u64),
    /// It is not compared by equality, or needs a session. It collides with every other such key of its index that has the
    /// same hash of the parts that are compared by equality.
    Opaque(Option<u64>),
}

impl UniqueKey {
    pub fn hash_in(self, index: &IndexDescriptor) -> u64 {
        FixedState::default().hash_one((index.oid, self))
    }
}

pub(super) fn partition_root(catalog: &Catalog, table: Oid) -> Oid {
    std::iter::successors(Some(table), |table| catalog.table(*table)?.partition_of).last().unwrap_or(table)
}

impl Constraints {
    pub fn new(catalog: &Catalog, table: &Table, selection: &dyn Selection) -> Constraints {
        let is_enforced = |index: &IndexDescriptor| {
            (index.unique || !index.exclusion.is_empty())
                && !index.deferrable
                && selection.enforces(catalog, table, index)
        };
        let link = |parent: &Table, named: &[ColumnId], own: &[ColumnId], effects| {
            let column = |(named, own): (&ColumnId, &ColumnId)| {
                Some((parent.column(*named)?.name.clone(), table.row_columns().position(|it| it.id == *own)?))
            };
            let mut columns = named.iter().zip(own).map(column).collect::<Option<Vec<_>>>()?;
            columns.sort();
            Some(Link { parent: partition_root(catalog, parent.oid), columns, effects })
        };
        let as_child =
            table.foreign_keys.iter().filter(|key| !key.not_enforced && !table.is_derived_key(key)).filter_map(|key| {
                link(
                    catalog.table(key.target)?,
                    &key.target_columns,
                    &key.columns,
                    [Effect::Releases, Effect::References],
                )
            });
        let is_referenceable = |index: &&IndexDescriptor| index.unique && !table.referenced_by.is_empty();
        let as_parent = table.named_indexes().filter(is_referenceable).filter_map(|index| {
            let columns: Vec<ColumnId> = index.columns.iter().map(|part| part.column).collect();
            link(table, &columns, &columns, [Effect::Removes, Effect::Provides])
        });
        let unique = (1..table.indexes.len()).filter(|index| is_enforced(&table.indexes[*index])).collect();
        Constraints { unique, links: as_child.chain(as_parent).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.unique.is_empty() && self.links.is_empty()
    }

    /// `reuses_keys` says that the transaction may have several changes for one primary key.
    pub fn effects(&self, source: &TableSource, record: &Record, reuses_keys: bool) -> SqlResult<Effects> {
        let (mut effects, hasher) = (Effects::new(), FixedState::default());
        let mut add_unique = |keys: [Option<u64>; 2], is_kept: bool| match is_kept {
            true => effects.extend(keys[0].filter(|_| reuses_keys).map(|key| (key, Effect::Keeps))),
            false => effects.extend(present(keys, [Effect::Frees, Effect::Takes])),
        };
        if reuses_keys {
            let keys = [&record.old, &record.new].map(|entry| entry.as_ref().map(|it| hasher.hash_one(&it.key)));
            add_unique(keys, keys[0] == keys[1]);
        }
        if self.is_empty() {
            return Ok(effects);
        }
        let (rows, format) = (source.rows_of(record)?, source.format()?);
        for index in self.unique.iter().map(|index| &source.table.indexes[*index]) {
            let keys = rows.each_ref().map(|row| unique_key(source, index, row.as_ref()?));
            let is_kept = match (keys, &rows) {
                ([Some(UniqueKey::Opaque(_)), Some(UniqueKey::Opaque(_))], [Some(old), Some(new)]) => {
                    let mut positions = index.used_columns().into_iter().filter_map(|column| format.position(column));
                    positions.all(|position| old[position].is_identical(&new[position]))
                }
                _ => keys[0] == keys[1],
            };
            add_unique(keys.map(|key| key.map(|key| key.hash_in(index))), is_kept);
        }
        for link in &self.links {
            let keys = rows.each_ref().map(|row| link.key(source, row.as_ref()?));
            effects.extend(present(keys, link.effects).filter(|_| keys[0] != keys[1]));
        }
        Ok(effects)
    }
}

impl Link {
    /// Values are compared as text, because the two ends may differ in type. `None` if one is NULL.
    fn key(&self, source: &TableSource, row: &Row) -> Option<u64> {
        let mut values = Vec::new();
        for (name, position) in &self.columns {
            values.push((name, source.text_of(*position, &row[*position])?));
        }
        Some(FixedState::default().hash_one((self.parent, values)))
    }
}

fn present(keys: [Option<u64>; 2], effects: [Effect; 2]) -> impl Iterator<Item = (u64, Effect)> {
    keys.into_iter().zip(effects).filter_map(|(key, effect)| Some((key?, effect)))
}

/// `None` if the row can collide with no other.
pub(super) fn unique_key(source: &TableSource, index: &IndexDescriptor, row: &Row) -> Option<UniqueKey> {
    let predicate = index.predicate.as_ref().and_then(|predicate| evaluate(source, predicate, row));
    if matches!(predicate, Some(Datum::Null | Datum::Bool(false))) {
        return None;
    }
    let format = source.format().ok().and_then(|format| format.index(index.id));
    let Some((format, index_row)) = format.zip(index_row(source, index, row)) else {
        return Some(UniqueKey::Opaque(None));
    };
    if format.has_distinct_null(&index_row) {
        return None;
    }
    if index.unique {
        return Some(format.key_of(&index_row).map_or(UniqueKey::Opaque(None), |key| UniqueKey::Known(hash_of(&key))));
    }
    // The parts that an exclusion constraint compares by equality come first in its keys.
    let equal =
        index.exclusion.iter().filter(|oid| types::operators::by_oid(**oid).is_some_and(|it| it.name == "=")).count();
    let values: Vec<Datum> = format.key[..equal].iter().map(|(_, position)| index_row[*position].clone()).collect();
    Some(UniqueKey::Opaque(format.prefixes_of(&values).ok().map(|prefixes| hash_of(&prefixes[0]))))
}

/// The row, followed by the values of the index's expressions. `None` if one of them needs a session.
pub(super) fn index_row(source: &TableSource, index: &IndexDescriptor, row: &Row) -> Option<Row> {
    row.iter().cloned().map(Some).chain(index.expressions.iter().map(|it| evaluate(source, it, row))).collect()
}

fn evaluate(source: &TableSource, stored: &StoredExpr, row: &Row) -> Option<Datum> {
    let mut expression = stored.over_row(&source.table).ok()?;
    source.with_context(|ctx| expression.restore_part_types(ctx.environment.definitions()));
    source.with_context(|ctx| expression.eval(row, ctx)).ok()
}

/// The storage id is left out, because the changes around a rewrite have two.
fn hash_of(mut key: &[u8]) -> u64 {
    let _storage = take_uint(&mut key);
    FixedState::default().hash_one(key)
}
