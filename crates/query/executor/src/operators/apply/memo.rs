//! The results of a correlated subquery for the values that it has been run with.

use std::hash::BuildHasher;

use env::FastPath;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use planner::plan::{Apply, ApplyKind};
use types::{Datum, spilled};

use crate::Context;

/// A memo that has grown to this size starts again with the next batch of outer rows.
const BYTES_MAX: usize = 1 << 20;
const ENTRY_BYTES: usize = 80;

/// A memo is useless if it has had this many misses since its last hit.
const MISSES_MAX: usize = 8192;

/// Values are compared by their encodings, because equal values such as 1.0 and 1.00 can give different results.
#[derive(Default)]
pub struct Memo {
    results: HashMap<Vec<u8>, Datum, FixedState>,
    bytes: usize,
    misses: usize,
    /// The hashes of the values for which the current batch starts a run. After a collision a row runs alone.
    claimed: HashSet<u64, FixedState>,
    /// The values that were looked up last.
    key: Vec<u8>,
}

impl Memo {
    /// `None` unless the subquery's value depends on nothing but its bindings.
    pub fn of(ctx: &Context, apply: &Apply) -> Option<Memo> {
        let is_function = !apply.bindings.is_empty()
            && ctx.fast_paths().allow(FastPath::SubqueryMemo, apply.outer.rows as usize)
            && matches!(apply.kind, ApplyKind::Scalar | ApplyKind::Exists | ApplyKind::Array)
            && apply.inner.is_repeatable()
            && !apply.inner.calls_routine(&ctx.shared.catalog);
        is_function.then(Memo::default)
    }

    pub fn is_useless(&self) -> bool {
        self.misses >= MISSES_MAX
    }

    pub fn begin_batch(&mut self) {
        self.claimed.clear();
        if self.bytes > BYTES_MAX {
            (self.results, self.bytes) = (HashMap::default(), 0);
        }
    }

    /// Returns true if neither the memo nor an earlier row of the batch has these values.
    pub fn claim<'v>(&mut self, values: impl Iterator<Item = &'v Datum>) -> bool {
        self.set_key(values);
        !self.results.contains_key(&self.key) && self.claimed.insert(FixedState::default().hash_one(&self.key))
    }

    pub fn get<'v>(&mut self, values: impl Iterator<Item = &'v Datum>) -> Option<Datum> {
        self.set_key(values);
        let result = self.results.get(&self.key).cloned();
        self.misses = if result.is_some() { 0 } else { self.misses + 1 };
        result
    }

    fn set_key<'v>(&mut self, values: impl Iterator<Item = &'v Datum>) {
        self.key.clear();
        values.for_each(|value| spilled::put_row(&mut self.key, std::iter::once(value)));
    }

    /// Records the result for the values of the last [`Memo::get`].
    pub fn insert(&mut self, result: &Datum) {
        self.bytes += ENTRY_BYTES + self.key.len() + result.heap_bytes();
        self.results.insert(self.key.clone(), result.clone());
    }
}
