//! Bags of weighted rows, which are charged to the statement's memory.

use std::collections::btree_map::{BTreeMap, Entry, Values};

use env::Reservation;
use planner::optimise::incremental::Mapping;
use sqlstate::SqlResult;
use types::{Datum, Row, stored};

use crate::Context;
use crate::batch::row_bytes;

/// The memory of an entry of a map beside its contents.
pub(super) const ENTRY_BYTES: usize = 96;

/// Identical rows share an entry, and no weight is zero. `1.0` and `1.00` are different rows.
pub(super) struct Bag {
    rows: BTreeMap<Vec<u8>, (Row, i64)>,
    held: Reservation,
}

impl Bag {
    pub fn new(ctx: &Context) -> Bag {
        Bag { rows: BTreeMap::new(), held: ctx.reservation() }
    }

    pub fn add(&mut self, row: Row, weight: i64) -> SqlResult<()> {
        debug_assert_ne!(weight, 0);
        let encoded = identity(&row);
        let bytes = ENTRY_BYTES + encoded.len() + row_bytes(&row);
        match self.rows.entry(encoded) {
            Entry::Vacant(entry) => {
                self.held.grow(bytes)?;
                entry.insert((row, weight));
            }
            Entry::Occupied(entry) if entry.get().1 == -weight => {
                self.held.shrink(bytes);
                entry.remove();
            }
            Entry::Occupied(entry) => entry.into_mut().1 += weight,
        }
        Ok(())
    }

    /// Adds the rows of `other` with their weights multiplied by `factor`.
    pub fn add_all(&mut self, other: &Bag, factor: i64) -> SqlResult<()> {
        other.entries().try_for_each(|(row, weight)| self.add(row.clone(), weight * factor))
    }

    pub fn contains(&self, row: &[Datum]) -> bool {
        self.rows.contains_key(&identity(row))
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub fn entries(&self) -> Values<'_, Vec<u8>, (Row, i64)> {
        self.rows.values()
    }

    pub async fn map(&self, ctx: &Context, mapping: &Mapping) -> SqlResult<Bag> {
        let mut result = Bag::new(ctx);
        for (row, weight) in self.entries() {
            ctx.step().await?;
            match mapping {
                Mapping::Project(exprs) => result.add(ctx.compute(exprs, row).await?, *weight)?,
                Mapping::Filter(condition) => {
                    if ctx.holds(condition, row).await? {
                        result.add(row.clone(), *weight)?;
                    }
                }
            }
        }
        Ok(result)
    }
}

/// The stored form of some values. Two lists have the same one only if they are indistinguishable.
pub(super) fn identity(values: &[Datum]) -> Vec<u8> {
    let mut out = Vec::new();
    values.iter().for_each(|value| stored::put(&mut out, value));
    out
}

pub(super) fn select(row: &[Datum], positions: &[usize]) -> Row {
    positions.iter().map(|position| row[*position].clone()).collect()
}
