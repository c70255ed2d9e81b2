//! Writes rows of an incremental materialized view, whose row ids the caller chooses.

use catalog::Table;
use sqlstate::SqlResult;
use txn::LockMode;
use types::{Datum, Row};

use super::after::AfterQueue;
use super::change::Change;
use super::latest::{self, row_lock};
use super::plan::WritePlan;
use super::store::StoreOptions;
use super::writer::Writer;
use crate::Context;
use crate::large_values::ALL;

pub(crate) struct ViewRowWrite {
    pub row_id: u128,
    /// A row has this id now.
    pub exists: bool,
    /// The visible columns. `None` deletes the row.
    pub new: Option<Row>,
}

/// Returns false, and writes nothing, unless exactly the expected rows exist. With `is_load` none is looked for.
pub(crate) async fn write_view_rows(
    ctx: &Context,
    view: &Table,
    writes: Vec<ViewRowWrite>,
    is_load: bool,
) -> SqlResult<bool> {
    let plan = WritePlan::of(ctx, view)?;
    let (width, mut keys) = (plan.visible, Vec::with_capacity(writes.len()));
    let with_id = move |mut row: Row, id: u128| {
        row.resize(width, Datum::Null);
        row.push(Datum::Uuid(id.to_be_bytes()));
        row
    };
    let mut old_rows = vec![None; writes.len()];
    if !is_load && !writes.is_empty() {
        for write in &writes {
            keys.push(plan.row_key(&with_id(Row::new(), write.row_id))?);
        }
        let stored = latest::get(ctx, &keys, Some(row_lock(LockMode::Update))).await?;
        old_rows = latest::decode(ctx, plan.format(), &keys, stored, ALL).await?;
    }
    let mut changes = Vec::with_capacity(writes.len());
    for (ViewRowWrite { row_id, exists, new }, old) in writes.into_iter().zip(old_rows) {
        if old.is_some() != exists {
            return Ok(false);
        }
        changes.push(Change::new(&plan, old, new.map(|row| with_id(row, row_id))));
    }
    if !changes.is_empty() {
        let mut writer = Writer { is_load, ..Writer::new(plan, ctx.snapshot(), &[]) };
        let options = StoreOptions { allows_swaps: true, ..StoreOptions::default() };
        writer.apply(ctx, &changes, options, &mut AfterQueue::default()).await?;
    }
    Ok(true)
}
