//! The parent keys that a statement has deleted or changed, until their referential action runs.

use std::sync::Arc;

use catalog::ReferentialAction;
use env::PinnedCharge;
use sqlstate::SqlResult;
use types::Row;

use crate::write::plan::ForeignKey;
use crate::{Context, Spool, row_bytes};

/// Deleted keys are combined up to this many, because each search for their children may scan a table.
const COMBINED_DELETES_MAX: usize = 65_536;

/// Their size is also limited to this fraction of the free memory, because the search keeps them in a hash table.
const MEMORY_DIVISOR: usize = 8;

/// Deleted keys of one constraint, or all keys that one command has changed.
pub(super) struct QueuedKeys {
    pub key: Arc<ForeignKey>,
    pub is_update: bool,
    /// Each row is an old key, followed by the new one if there is one.
    rows: Spool,
    next: usize,
}

/// The keys of one run of an action.
pub(super) struct KeyChanges {
    pub key: Arc<ForeignKey>,
    pub old: Vec<Row>,
    /// What each key has become; `None` if the rows were deleted.
    pub new: Option<Vec<Row>>,
    _memory: PinnedCharge,
}

impl KeyChanges {
    pub fn action(&self) -> ReferentialAction {
        if self.new.is_some() { self.key.descriptor.on_update } else { self.key.descriptor.on_delete }
    }
}

impl QueuedKeys {
    pub fn new(key: Arc<ForeignKey>, is_update: bool) -> QueuedKeys {
        QueuedKeys { key, is_update, rows: Spool::default(), next: 0 }
    }

    pub fn push(&mut self, ctx: &Context, old: Row, new: Option<Row>) -> SqlResult<()> {
        self.rows.push(ctx, old.into_iter().chain(new.into_iter().flatten()))
    }

    /// Updates are never split, because parents may have exchanged their keys.
    pub fn next_changes(&mut self, ctx: &Context) -> SqlResult<Option<KeyChanges>> {
        let (mut old, mut new, mut bytes) = (Vec::new(), self.is_update.then(Vec::new), 0);
        let (mut memory, bytes_max) =
            (ctx.txn().writes().pinned_charge(), ctx.shared.memory.available_bytes() / MEMORY_DIVISOR);
        while (self.is_update || old.len() < COMBINED_DELETES_MAX && bytes <= bytes_max)
            && let Some(batch) = self.rows.batch_at(&mut self.next)?
        {
            for mut row in batch.into_rows() {
                bytes += row_bytes(&row);
                if let Some(new) = &mut new {
                    new.push(row.split_off(row.len() / 2));
                }
                old.push(row);
            }
            memory.set(bytes);
            memory.check()?;
        }
        if self.next == self.rows.len() {
            (self.rows, self.next) = (Spool::default(), 0);
        }
        Ok((!old.is_empty()).then(|| KeyChanges { key: self.key.clone(), old, new, _memory: memory }))
    }
}
