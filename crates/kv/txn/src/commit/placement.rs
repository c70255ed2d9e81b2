//! Keeps the keys and values of a constrained storage on the nodes that its placement rules allow (protocol.md, rules 76 and 77).
//!
//! The node's [`PlacementGuard`] knows the rules. Before a commit it waits until the ranges that will be written obey them, and
//! names the constrained storages. The commit then keeps their keys out of all other ranges.
//!
//! The lock of an absent key waits likewise, because a leader transfer writes the locked keys to the log (rule 22). A range already
//! has the key of any other lock.

use std::ops::ControlFlow;
use std::sync::Weak;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Key, PlacementRules, Span, TableId, system_span, table_span};

use crate::placement_guard::{CatalogWrites, PlacementGuard, storage_of};
use crate::{CommandId, Transaction, TxnClient, TxnResult};

impl TxnClient {
    /// The reference is weak, because the guard uses this client.
    pub fn set_placement_guard(&self, guard: Weak<dyn PlacementGuard>) {
        assert!(self.shared.placement.guard.set(guard).is_ok(), "a node has one guard");
    }

    /// Makes all later commits consult the guard. Call it before a catalog with placement rules is used.
    pub fn expect_placement_rules(&self) {
        self.shared.placement.has_seen_rules.store(true, Ordering::Release);
    }

    /// See [`PlacementGuard::is_constrained`].
    pub fn is_constrained(&self, key: &[u8]) -> TxnResult<bool> {
        let guard = self.shared.placement.get()?;
        Ok(guard.zip(storage_of(key)).is_some_and(|(guard, storage)| guard.is_constrained(storage)))
    }

    /// See [`PlacementGuard::await_placement`]. It is for rows that are [ingested](TxnClient::ingest) outside a commit.
    pub async fn await_placement(&self, storage: TableId, name: &str, rules: &PlacementRules) -> TxnResult<()> {
        let Some(guard) = self.shared.placement.get()? else { return Ok(()) };
        guard.await_placement(storage, name, rules).await
    }
}

impl Transaction {
    /// True if the transaction may write to a constrained storage, and has not called [`Transaction::await_placement`].
    pub fn may_need_placement(&self) -> bool {
        let (core, slot) = (self.core(), &self.core().client.placement);
        let state = core.state.lock();
        let may_have_rules = slot.has_seen_rules.load(Ordering::Acquire) || state.schema.is_changed();
        may_have_rules && state.constrained.is_none() && !state.buffer.is_empty()
    }

    /// Waits until the ranges of the written storages obey their rules. The commit does that too, but cannot be cancelled. Only
    /// keys of the system range may be written afterwards. After an error or a cancellation the transaction must be rolled back.
    pub fn await_placement(&self) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let Some(guard) = self.core().client.placement.get()? else { return Ok(()) };
            let written = self.written_storages()?;
            let constrained = if written.is_empty() { written } else { guard.admit(self, written).await? };
            self.core().state.lock().constrained = Some(constrained);
            Ok(())
        })
    }

    /// Replaces [`Transaction::await_placement`] for a transaction that writes only to storages which no catalog has yet. The
    /// caller has waited for the `constrained` ones.
    pub fn assume_placement(&self, constrained: &[TableId]) -> TxnResult<()> {
        let mut written = self.written_storages()?;
        written.retain(|storage| constrained.contains(storage));
        self.core().state.lock().constrained = Some(written);
        Ok(())
    }

    /// The storages outside the system range that have buffered writes, in ascending order.
    fn written_storages(&self) -> TxnResult<Vec<TableId>> {
        let buffer = &mut self.core().state.lock().buffer;
        buffer.sort_backlog()?;
        let (mut storages, mut from) = (Vec::new(), system_span().end);
        loop {
            let mut next = None;
            buffer.visit(&Span::new(from, Key::MAX), false, CommandId::MAX, |written| {
                next = storage_of(written.key);
                ControlFlow::Break(())
            })?;
            let Some(storage) = next else { return Ok(storages) };
            storages.push(storage);
            from = table_span(storage).end;
        }
    }
}

impl CatalogWrites for Transaction {
    fn values_in(&self, span: &Span) -> TxnResult<Vec<(Key, Bytes)>> {
        if !self.changes_catalog() {
            return Ok(Vec::new());
        }
        let entries = self.writes().writes_since(CommandId::default(), span, usize::MAX)?.entries;
        Ok(entries.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
    }

    fn claim(&self, key: Key) -> TxnResult<()> {
        self.writes().put_new(key, Bytes::new())
    }
}
