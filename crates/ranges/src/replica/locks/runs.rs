//! Runs of row locks: many keys that one transaction holds in one mode, packed into a block.
//!
//! A run locks exactly its keys, not the gaps between them. It has no waiters, because the lock table expands a run into
//! ordinary locks before another transaction gets or awaits one of them.

use std::collections::BTreeMap;
use std::ops::Bound;

use keyspace::{Block, Key, NodeId, Span, TxnId};
use rpc::range::LockMode;

#[derive(Debug)]
pub(super) struct Run {
    pub txn: TxnId,
    pub node: NodeId,
    pub mode: LockMode,
    pub keys: Block,
}

impl Run {
    pub fn blocks(&self, txn: TxnId, mode: LockMode) -> bool {
        self.txn != txn && !self.mode.is_compatible_with(mode)
    }

    fn first_key(&self) -> &[u8] {
        self.keys.entries().key(0)
    }
}

/// Runs with disjoint spans, by their last keys.
#[derive(Debug, Default)]
pub(super) struct Runs(BTreeMap<Key, Run>);

impl Runs {
    pub fn insert(&mut self, run: Run) {
        self.0.insert(run.keys.last_key(), run);
    }

    pub fn iter(&self) -> impl Iterator<Item = &Run> {
        self.0.values()
    }

    /// The runs that end at or above `key`.
    fn ending_from<'s>(&'s self, key: &[u8]) -> impl Iterator<Item = &'s Run> + use<'s> {
        self.0.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).map(|(_, run)| run)
    }

    #[inline]
    pub fn holding(&self, key: &[u8]) -> Option<&Run> {
        if self.0.is_empty() {
            return None;
        }
        self.ending_from(key).next().filter(|run| run.keys.entries().find(key).is_some())
    }

    pub fn overlapping(&self, span: &Span) -> impl Iterator<Item = &Run> {
        self.ending_from(&span.start).take_while(move |run| *run.first_key() < *span.end)
    }

    /// True if a run's span has a key from `first` to `last`.
    pub fn reach_into(&self, first: &[u8], last: &[u8]) -> bool {
        self.ending_from(first).next().is_some_and(|run| run.first_key() <= last)
    }

    pub fn take_holding(&mut self, key: &[u8]) -> Option<Run> {
        let last = self.holding(key)?.keys.last_key();
        self.0.remove(&last)
    }

    pub fn take_if(&mut self, is_taken: impl Fn(&Run) -> bool) -> Vec<Run> {
        self.0.extract_if(.., |_, run| is_taken(run)).map(|(_, run)| run).collect()
    }

    /// Splits off the locks at and above `at`.
    pub fn split_off(&mut self, at: &Key) -> Runs {
        let mut right = Runs(self.0.split_off(at));
        if let Some((_, Run { txn, node, mode, keys })) = right.0.pop_first() {
            let (below, above) = keys.split(at);
            below.into_iter().for_each(|keys| self.insert(Run { txn, node, mode, keys }));
            above.into_iter().for_each(|keys| right.insert(Run { txn, node, mode, keys }));
        }
        right
    }
}
