//! Allocates the hidden row ids of tables without a primary key. [`Slices`] describes their format.

use std::sync::atomic::Ordering;

use catalog::TableDescriptor;
use keyspace::{Key, Slices, TxnId};
use types::Datum;

use super::change::Change;
use crate::Context;

/// Only the first rows of a transaction may go to a slice. A bulk load gains nothing there, and keeps its order in the tail.
const ROWS_IN_SLICES_MAX: u64 = 64;

/// A plain row id: the start timestamp of the inserting transaction and a counter. Such rows are stored in insertion order.
pub fn row_id(txn: TxnId, counter: u64) -> Datum {
    Datum::Uuid((u128::from(txn.0) << 64 | u128::from(counter)).to_be_bytes())
}

/// The plain form of the row id that a primary key ends with, which ascends with the time of insertion. `None` if the table has
/// a key of its own.
pub fn insertion_order(table: &TableDescriptor, key: &Key) -> Option<u128> {
    let (row_id, primary) = (table.row_id()?, table.primary()?);
    let id = key.last_chunk().filter(|_| primary.columns.iter().all(|part| part.column == row_id.id))?;
    let id = u128::from_be_bytes(*id);
    Some(if Slices::holds(key) { (id >> 24 << 64) | (id & 0xff_ffff) } else { id })
}

/// True if the commit must check that new hidden row ids are absent. They are unique by construction, so only checked builds do.
pub(super) fn checks_row_ids(ctx: &Context) -> bool {
    ctx.shared.env.knobs().checks_invariants
}

/// Fills in the hidden row id of a new row, if its table has one.
#[inline]
pub(super) fn assign_row_id(ctx: &Context, Change { plan, old, new, .. }: &mut Change) {
    if let Some(row) = new.as_mut().filter(|_| old.is_none() && plan.stores_rows() && plan.width > plan.visible) {
        let (txn, counter) = (TxnId::from(ctx.txn().began_at()), ctx.shared.row_ids.fetch_add(1, Ordering::Relaxed));
        // The gateway of a forwarded statement looks for its rows among the plain ids.
        let is_plain = counter >= ROWS_IN_SLICES_MAX || ctx.shared.is_schema_change || ctx.shared.discards_errors;
        let slices = if is_plain { None } else { plan.format().slices() };
        row[plan.visible] = match slices.and_then(|slices| ctx.txn().writes().slice_for_row(slices)) {
            Some(number) => Datum::Uuid(Slices::row_id(number, txn, counter)),
            None => row_id(txn, counter),
        };
    }
}
