//! State shared by the parts of a statement that writes in several places: data-modifying WITH queries and the main query.
//!
//! All parts read the same snapshot. The first part that reaches a row changes it and the others skip it, so that no
//! index entry is derived from an outdated row. Foreign keys are enforced once, after the last part.

use std::collections::BTreeMap;
use std::sync::Arc;

use expr::{Datum, Oid, SqlType};
use keyspace::Key;
use parking_lot::Mutex;

use super::referential::ReferentialQueue;
use crate::Context;
use crate::hash_key::KeySet;
use catalog::SqlResult;
use planner::plan::{Node, Plan};

/// A handle to the shared state. The default is for a statement with a single write operator, which shares nothing.
#[derive(Clone, Default)]
pub struct StatementWrites(Option<Arc<Parts>>);

struct Parts {
    /// For each table that more than one part writes.
    written: BTreeMap<Oid, WrittenRows>,
    /// The foreign key work of the parts that have ended.
    queues: Mutex<Vec<ReferentialQueue>>,
}

impl StatementWrites {
    /// Creates the state for the write operators in `plans`.
    pub fn shared_by<'p>(plans: impl IntoIterator<Item = &'p Plan>) -> StatementWrites {
        let mut writers: BTreeMap<Oid, usize> = BTreeMap::new();
        let mut pending: Vec<&Plan> = plans.into_iter().collect();
        while let Some(plan) = pending.pop() {
            pending.extend(plan.node.inputs());
            let table = match &plan.node {
                Node::Insert(node) => &node.table,
                Node::Update(node) => &node.table,
                Node::Delete(node) => &node.table,
                _ => continue,
            };
            *writers.entry(table.oid).or_default() += 1;
        }
        let contended = writers.into_iter().filter(|(_, count)| *count > 1);
        let written = contended.map(|(table, _)| (table, WrittenRows::default())).collect();
        StatementWrites(Some(Arc::new(Parts { written, queues: Mutex::default() })))
    }

    pub fn is_shared(&self) -> bool {
        self.0.is_some()
    }

    /// The rows of `table` that the statement has written, if several parts write that table.
    pub(super) fn written_rows(&self, table: Oid) -> Option<WrittenRows> {
        self.0.as_ref()?.written.get(&table).cloned()
    }

    /// Ends one part. Its foreign key work runs now if it is the only part, otherwise in [`StatementWrites::finish`].
    pub(super) async fn end_part(&self, ctx: &Context, queue: ReferentialQueue) -> SqlResult<()> {
        if queue.is_empty() {
            return Ok(());
        }
        if let Some(parts) = &self.0 {
            parts.queues.lock().push(queue);
            return Ok(());
        }
        // Boxed, so that writes without foreign keys keep small futures.
        Box::pin(ReferentialQueue::run(ctx, vec![queue])).await
    }

    /// Enforces the foreign keys of all parts.
    pub async fn finish(&self, ctx: &Context) -> SqlResult<()> {
        let Some(parts) = &self.0 else { return Ok(()) };
        let queues = std::mem::take(&mut *parts.queues.lock());
        ReferentialQueue::run(ctx, queues).await
    }
}

/// Primary keys that the statement has written in one table, old and new ones. Clones share the set.
#[derive(Clone, Default)]
pub(super) struct WrittenRows(Arc<Mutex<Option<KeySet>>>);

impl WrittenRows {
    /// Returns false if the key was in the set already.
    pub fn insert(&self, ctx: &Context, key: &Key) -> SqlResult<bool> {
        let mut keys = self.0.lock();
        keys.get_or_insert_with(|| KeySet::new(ctx, [SqlType::BYTEA])).insert(&[Datum::Bytea(key.0.clone())])
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.0.lock().as_mut().is_some_and(|keys| keys.contains(&[Datum::Bytea(key.0.clone())]))
    }
}
