//! Chooses the anchor, the written key whose range has the transaction's record (rule 8).

use keyspace::Key;
use rpc::range::Mutation;

use super::Commit;
use crate::TxnResult;

/// The longest key that serves as the anchor without a search for a shorter one. Every intent repeats the anchor.
const SHORT_ANCHOR_BYTES_MAX: usize = 1 << 10;

impl Commit<'_> {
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
