//! Chooses the anchor, the key whose range has the transaction's record (rules 8 and 77).

use keyspace::{IndexId, Key, index_span, table_span};
use rpc::range::Mutation;

use super::Commit;
use crate::TxnResult;
use crate::placement_guard::storage_of;

/// The longest key that serves as the anchor without a search for a shorter one. Every intent repeats the anchor.
const SHORT_ANCHOR_BYTES_MAX: usize = 1 << 10;

/// No index has this id, so no row has a key in it.
const NO_INDEX: IndexId = IndexId(0);

impl Commit<'_> {
    /// The anchor of a commit that writes to a constrained storage and to another one, and `None` for any other commit.
    ///
    /// It is the first written key without constraints, so a schema change keeps its record in the system range. If there is none,
    /// or it is long, the anchor is a key that is not written and has no values.
    pub(super) fn unconstrained_anchor(&self) -> TxnResult<Option<Key>> {
        let state = self.core.state.lock();
        let constrained = state.constrained.as_deref().unwrap_or_default();
        let Some(first) = constrained.first() else {
            return Ok(None);
        };
        let unwritten = |storage| index_span(storage, NO_INDEX).start;
        let mut from = Key::MIN;
        while let Some(key) = self.first_write_from(&state.buffer, from)? {
            match storage_of(&key) {
                Some(storage) if constrained.contains(&storage) => from = table_span(storage).end,
                Some(storage) if key.len() > SHORT_ANCHOR_BYTES_MAX => return Ok(Some(unwritten(storage))),
                _ => return Ok(Some(key)),
            }
        }
        Ok((constrained.len() > 1).then(|| unwritten(*first)))
    }

    /// Returns the first written key that is short, or else the shortest one.
    pub(super) async fn short_anchor(&self, first: Key) -> TxnResult<Key> {
        let (mut anchor, mut rest) = (first, Some(Key::MIN));
        while let Some(from) = rest.filter(|_| anchor.len() > SHORT_ANCHOR_BYTES_MAX) {
            let mutations;
            (mutations, rest) = self.batch(&from)?;
            for Mutation { key, .. } in mutations {
                if key.len() < anchor.len() {
                    anchor = key;
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(anchor)
    }

    /// The short key whose range saves the most, as far as the routes are cached. In this order:
    ///
    /// 1. The range has all locks to validate, which then need no request of their own (rule 5).
    /// 2. It has the contended row, whose waiters then need only the entry that commits the record.
    /// 3. This node leads it, so the operations on the record take no message.
    pub(super) fn best_anchor(&self, mutations: &[Mutation]) -> Option<Key> {
        let (router, locked) = (&self.core.client.router, self.only_lock_page().ok()??);
        let contended = self.core.state.lock().locker.contended.clone();
        let savings = |key: &&Key| {
            router.cached(key).map(|route| {
                let has_all_locks = locked.iter().all(|locked| route.contains(&locked.key));
                (has_all_locks, contended.as_ref().is_some_and(|key| route.contains(key)), router.leads(&route))
            })
        };
        let keys = mutations.iter().map(|mutation| &mutation.key).filter(|key| key.len() <= SHORT_ANCHOR_BYTES_MAX);
        // Among equals, `max_by_key` returns the last.
        keys.rev().max_by_key(savings).cloned()
    }
}
