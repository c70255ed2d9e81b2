//! Applies the delta of a view's query to its stored rows.
//!
//! A row's id follows from its values, so no index is needed to find it. If the query has a key, the id is a hash of that, and
//! a change of another column is an update in place. Otherwise it is a hash of the whole row plus the number of the copy.

use std::collections::BTreeMap;

use catalog::Table;
use env::Reservation;
use keyspace::Key;
use sqlstate::SqlResult;
use types::stored;

use super::bag::{Bag, ENTRY_BYTES, identity, select};
use super::consistency::require_consistent;
use super::state::{self, Section, hash, with_hash};
use crate::Context;
use crate::batch::row_bytes;
use crate::write::{ViewRowWrite, write_view_rows};

/// `is_load`: the storage is new, and the delta only adds rows.
pub(super) async fn store(
    ctx: &Context,
    view: &Table,
    key: Option<&[usize]>,
    delta: &Bag,
    is_load: bool,
) -> SqlResult<()> {
    let mut held = ctx.reservation();
    let mut writes = match key {
        Some(key) => by_key(ctx, key, delta, &mut held).await?,
        None => by_copy(ctx, view, delta, &mut held).await?,
    };
    writes.sort_unstable_by_key(|write| write.row_id);
    require_consistent(Box::pin(write_view_rows(ctx, view, writes, is_load)).await?)
}

async fn by_key(ctx: &Context, key: &[usize], delta: &Bag, held: &mut Reservation) -> SqlResult<Vec<ViewRowWrite>> {
    let mut writes = BTreeMap::new();
    for (row, weight) in delta.entries() {
        ctx.step().await?;
        held.grow(ENTRY_BYTES + row_bytes(row))?;
        let row_id = hash(&identity(&select(row, key)));
        let write = writes.entry(row_id).or_insert(ViewRowWrite { row_id, exists: false, new: None });
        require_consistent(match *weight {
            1 => write.new.replace(row.clone()).is_none(),
            -1 => !std::mem::replace(&mut write.exists, true),
            _ => false,
        })?;
    }
    Ok(writes.into_values().collect())
}

async fn by_copy(ctx: &Context, view: &Table, delta: &Bag, held: &mut Reservation) -> SqlResult<Vec<ViewRowWrite>> {
    let (prefix, mut writes) = (Section::Copies.prefix(view), Vec::new());
    let rows: BTreeMap<u128, _> = delta.entries().map(|entry| (hash(&identity(&entry.0)), entry)).collect();
    let keys: Vec<Key> = rows.keys().map(|first_id| with_hash(&prefix, *first_id)).collect();
    let counts = state::get(ctx, &keys).await?;
    for (((first_id, (row, weight)), key), count) in rows.into_iter().zip(keys).zip(counts) {
        let before = count.map_or(Ok(0), |count| stored::take_int(&mut &count[..]))?;
        let after = before + *weight;
        require_consistent(after >= 0)?;
        for copy in before.min(after)..before.max(after) {
            ctx.step().await?;
            held.grow(ENTRY_BYTES + row_bytes(row))?;
            let (row_id, exists) = (first_id.wrapping_add(copy as u128), copy < before);
            writes.push(ViewRowWrite { row_id, exists, new: (!exists).then(|| row.clone()) });
        }
        let mut encoded = Vec::new();
        stored::put_int(&mut encoded, after);
        state::put(ctx, key, (after > 0).then_some(encoded))?;
    }
    Ok(writes)
}
