//! The writes of a transaction, which stay in its [buffer](crate::buffer) until the commit.
//!
//! | file | contents |
//! | --- | --- |
//! | `bulk.rs` | writes in batches |
//! | `commit_order.rs` | which existing key a commit would report |
//! | `slices.rs`, `slice_demand.rs` | where a row goes whose key is free to choose |

mod bulk;
mod commit_order;
pub(crate) mod slice_demand;
mod slices;

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, Span};

use crate::buffer::{OwnPage, Write};
use crate::state::Core;
use crate::{AheadRows, CommandId, Snapshot, Transaction, TxnError, TxnResult, WrittenBy, WrittenRow};

/// Adds to the buffered writes of a transaction, and looks into them.
#[derive(Clone, Copy)]
pub struct BufferedWrites<'t> {
    txn: &'t Transaction,
}

impl Transaction {
    #[inline]
    pub fn writes(&self) -> BufferedWrites<'_> {
        BufferedWrites { txn: self }
    }
}

impl<'t> BufferedWrites<'t> {
    /// The rows that the commit of a forwarded transaction would report. `None` if it must not commit, because it has
    /// writes but none in its write scope.
    pub fn writes_in(self, write_scope: &[Span]) -> TxnResult<Option<Vec<WrittenRow>>> {
        let state = &mut *self.core().state.lock();
        state.buffer.sort_backlog()?;
        let (below, mut rows) = (state.commands.advance(), Vec::new());
        for span in write_scope {
            state.buffer.visit(span, false, below, |written| {
                rows.push(WrittenRow { key: written.to_key(), value: written.write.value.map(Bytes::copy_from_slice) });
                ControlFlow::Continue(())
            })?;
        }
        Ok((!rows.is_empty() || state.buffer.is_empty()).then_some(rows))
    }

    /// Reports a write to `key` that `snapshot` does not see, as PostgreSQL's `TM_SelfModified` does. It sends no request.
    pub fn written_since(self, snapshot: Snapshot, key: &Key) -> TxnResult<Option<WrittenBy>> {
        let author = self.core().state.lock().buffer.first_author_since(key, snapshot.command)?;
        Ok(author
            .map(|author| if author == snapshot.command { WrittenBy::ThisCommand } else { WrittenBy::LaterCommand }))
    }

    /// The first command of this transaction that wrote `key`. It sends no request.
    pub fn first_writer(self, key: &Key) -> TxnResult<Option<CommandId>> {
        self.core().state.lock().buffer.first_author_since(key, CommandId::FIRST)
    }

    /// True if `snapshot` may see own writes in `span`. False positives are possible.
    pub fn has_own_writes(self, snapshot: Snapshot, span: &Span) -> bool {
        self.core().state.lock().buffer.may_show(span, snapshot.command)
    }

    /// True if the command `since` or a later one may have written in `span`. False positives are possible.
    pub fn may_have_writes_since(self, since: CommandId, span: &Span) -> bool {
        self.core().state.lock().buffer.may_have_writes_since(span, since)
    }

    /// The newest values of the keys in `span` that the command `since` or a later one wrote. It examines up to `keys_max` keys.
    pub fn writes_since(self, since: CommandId, span: &Span, keys_max: usize) -> TxnResult<OwnPage> {
        self.core().state.lock().buffer.page_since(span, since, keys_max)
    }

    /// Like [`BufferedWrites::writes_since`] for one key. Calls in key order read each spilled block once. `Some(None)` is
    /// a deletion.
    pub fn write_since(self, since: CommandId, key: &[u8]) -> TxnResult<Option<Option<Bytes>>> {
        let state = self.core().state.lock();
        if state.buffer.first_author_since(key, since)?.is_none() {
            return Ok(None);
        }
        state.buffer.get(key, CommandId::MAX)
    }

    /// The buffered writes in `span` that the snapshot sees, as [`keyspace::PackedWrite`]s for a range to merge with its rows. `None`
    /// if they exceed `bytes_max`, or if the ranges are not asked for the span.
    pub fn own_writes(
        self,
        snapshot: Snapshot,
        span: &Span,
        bytes_max: usize,
    ) -> TxnResult<Option<keyspace::BlockBuilder>> {
        let state = &mut *self.core().state.lock();
        if state.owned.contains_span(span) {
            return Ok(None);
        }
        state.buffer.packed(span, snapshot.command, bytes_max)
    }

    /// Declares that no other transaction can know of `span` before this one commits, as for a new table or index. Reads
    /// and locks in the span are then served from the write buffer, without a request.
    ///
    /// With `ahead`, the commit may write the span first, in separate transactions.
    pub fn own(self, span: Span, ahead: Option<AheadRows>) {
        self.core().state.lock().owned.add(span, ahead);
    }

    /// Makes the commit write an owned span even if the transaction drops it, because its history will be read.
    pub fn keep(self, span: Span) {
        self.core().state.lock().owned.kept.insert(span.start);
    }

    pub fn owns(self, span: &Span) -> bool {
        self.core().state.lock().owned.contains_span(span)
    }

    /// Buffers a write of the current command; `None` deletes. `changes_key` is true if the row is deleted or a column of
    /// one of its keys changes (rule 20).
    pub fn put(self, key: Key, value: Option<Bytes>, changes_key: bool) -> TxnResult<()> {
        self.buffer(key, Write { value, changes_key, must_be_absent: false }, None)
    }

    /// Buffers a write without reading the key. The commit fails with `KeyExists` if the key has a live version.
    pub fn put_new(self, key: Key, value: Bytes) -> TxnResult<()> {
        assert!(!self.txn.may_inherit(&key), "a commit does not see inherited rows");
        self.buffer(key, Write { value: Some(value), changes_key: false, must_be_absent: true }, None)
    }

    /// [`BufferedWrites::put`] by the statement that has `snapshot`, for a key that [`BufferedWrites::written_since`] is asked about.
    pub fn put_as(self, snapshot: Snapshot, key: Key, value: Option<Bytes>, changes_key: bool) -> TxnResult<()> {
        self.buffer(key, Write { value, changes_key, must_be_absent: false }, Some(snapshot.command))
    }

    fn buffer(self, key: Key, write: Write, author: Option<CommandId>) -> TxnResult<()> {
        if self.core().modes.is_read_only() {
            return Err(TxnError::ReadOnly);
        }
        let state = &mut *self.core().state.lock();
        let runs = state.buffer.runs();
        state.put(key, write, author)?;
        if state.buffer.runs() > runs {
            self.core().client.metrics.buffer_spills.inc();
        }
        Ok(())
    }

    /// Buffers all writes of the transaction at once. `rows` are in key order.
    pub(crate) fn put_all(self, rows: Vec<(Key, Write)>) -> TxnResult<()> {
        let state = &mut *self.core().state.lock();
        state.buffer.fill(rows, state.commands.current())
    }

    /// The number of writes so far, including those that were replaced or rolled back.
    pub fn count(self) -> usize {
        self.core().state.lock().buffer.write_count
    }

    /// The memory that the buffered writes take, in bytes.
    pub fn buffered_bytes(self) -> usize {
        self.core().state.lock().buffer.bytes()
    }

    /// An estimate of what a commit stores, in bytes. It includes the writes that were spilled.
    pub fn commit_bytes(self) -> usize {
        let buffer = &self.core().state.lock().buffer;
        buffer.bytes() + buffer.spilled_bytes()
    }

    /// Declares that the writes to `span` follow from rows elsewhere, which the transaction has locked. Those rows decide its
    /// conflicts, so REPEATABLE READ may overwrite a version in `span` that is newer than its snapshot.
    pub fn mark_derived(self, span: &Span) {
        self.core().state.lock().dependencies.mark_derived(span);
    }

    #[inline]
    fn core(self) -> &'t Arc<Core> {
        self.txn.core()
    }
}
