//! The step of published tables: it writes the [`change_notes`] of a batch. Most batches have none.

use std::sync::atomic::Ordering;

use sqlstate::SqlResult;
use txn::CommandId;

use super::change::{Change, differ};
use super::steps::WriteStep;
use crate::Context;
use crate::change_notes::{self, DeletedRow, InterimRow, KeyChange, KeyChanges, Kind};

/// Call it before the changes are stored.
pub(super) fn note_changes(ctx: &Context, changes: &[Change]) -> SqlResult<()> {
    let published = || changes.iter().filter(|change| change.plan.steps.has_any(WriteStep::Published));
    let Some(first) = published().next() else { return Ok(()) };
    let txn = ctx.txn();
    // An update may be sent as two messages.
    txn.reserve_positions(published().map(|change| change.old.iter().chain(&change.new).count()).sum());
    let write = |command, kind| {
        let sequence = ctx.shared.row_ids.fetch_add(1, Ordering::Relaxed);
        change_notes::write(txn, first.plan.table.database, sequence, command, kind)
    };
    let mut rows = Vec::new();
    for Change { plan, old, new, .. } in published() {
        match (old, new) {
            (Some(old), None) => {
                let key = plan.row_key(old)?;
                if let Some(command) = txn.writes().first_writer(&key)? {
                    change_notes::check_may_hold_rows(&plan.table)?;
                    let value = plan.format().primary().value_of(old).to_vec();
                    write(command, Kind::DeletedRow(DeletedRow { key: key.to_vec(), value }))?;
                }
            }
            (Some(old), Some(new)) if differ(old, new, &plan.indexes[0].columns) => {
                change_notes::check_may_hold_rows(&plan.table)?;
                rows.push(KeyChange { old_key: plan.row_key(old)?.to_vec(), new_key: plan.row_key(new)?.to_vec() });
            }
            (Some(old), Some(new))
                if plan.indexes[1..].iter().any(|it| it.descriptor().unique && differ(old, new, &it.columns)) =>
            {
                let key = plan.row_key(old)?;
                if txn.writes().first_writer(&key)?.is_some() {
                    change_notes::check_may_hold_rows(&plan.table)?;
                    let value = plan.format().primary().value_of(old).to_vec();
                    write(CommandId::default(), Kind::InterimRow(InterimRow { key: key.to_vec(), value }))?;
                }
            }
            _ => {}
        }
    }
    if rows.is_empty() { Ok(()) } else { write(CommandId::default(), Kind::KeyChanges(KeyChanges { rows })) }
}
