//! Finds the updates that take a unique key from another updated row of the same transaction.
//!
//! The order of statements is not stored, and after a swap of two values no order of the two updates is valid. Such an update
//! is therefore sent as a delete and a later insert.

use std::hash::BuildHasher;

use catalog::{IndexDescriptor, Map};
use foldhash::fast::FixedState;
use keyspace::{Key, Timestamp};
use sqlstate::SqlResult;
use types::Row;

use super::source::TableSource;

/// Beyond this many freed keys, every further update of a unique key counts as a collision.
const KEYS_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Collisions {
    /// The number of updates that free a key, by the hash of transaction, index and key.
    freed: Map<u64, u8>,
    /// The transactions whose keys are not all in `freed`.
    overflowed: Map<Timestamp, ()>,
}

impl Collisions {
    pub fn are_possible_in(source: &TableSource) -> bool {
        constraints(source).next().is_some()
    }

    /// Records an update. Returns true if it changes a unique key.
    pub fn note(&mut self, source: &TableSource, at: Timestamp, old: &Row, new: &Row) -> SqlResult<bool> {
        let moved = moved_keys(source, at, old, new)?;
        for (freed, _) in &moved {
            if self.freed.len() < KEYS_MAX {
                self.freed.entry(*freed).and_modify(|count| *count = 2).or_insert(1);
            } else {
                self.overflowed.insert(at, ());
            }
        }
        Ok(!moved.is_empty())
    }

    /// True if an update may collide with another one. All must have been noted.
    pub fn collides(&self, source: &TableSource, at: Timestamp, old: &Row, new: &Row) -> SqlResult<bool> {
        let is_freed_by_other =
            |(freed, taken): &(u64, u64)| self.freed.get(taken).is_some_and(|count| *count > u8::from(freed == taken));
        Ok(self.overflowed.contains_key(&at) || moved_keys(source, at, old, new)?.iter().any(is_freed_by_other))
    }
}

fn constraints(source: &TableSource) -> impl Iterator<Item = &IndexDescriptor> {
    source.table.indexes.iter().skip(1).filter(|index| index.unique || !index.exclusion.is_empty())
}

/// The hashes of the old and the new key in each constraint whose columns the update changes.
fn moved_keys(source: &TableSource, at: Timestamp, old: &Row, new: &Row) -> SqlResult<Vec<(u64, u64)>> {
    let format = source.format()?;
    let is_changed = |index: &&IndexDescriptor| {
        let mut positions = index.used_columns().into_iter().filter_map(|column| format.position(column));
        positions.any(|position| !old[position].is_identical(&new[position]))
    };
    let hash = |index: &IndexDescriptor, row| FixedState::default().hash_one((at, index.oid, key(source, index, row)));
    Ok(constraints(source).filter(is_changed).map(|index| (hash(index, old), hash(index, new))).collect())
}

/// `None` collides with every other such key. It stands for a key that is not compared by equality, or needs a session.
fn key(source: &TableSource, index: &IndexDescriptor, row: &Row) -> Option<Key> {
    let format = source.format().ok()?.index(index.id).filter(|_| index.unique)?;
    let mut index_row = row.clone();
    for stored in &index.expressions {
        let mut expression = stored.over_row(&source.table).ok()?;
        source.with_context(|ctx| expression.restore_part_types(ctx.environment.definitions()));
        index_row.push(source.with_context(|ctx| expression.eval(row, ctx)).ok()?);
    }
    format.key_of(&index_row).ok()
}
