//! The results of a correlated subquery for the values that it has been run with.

use env::{FastPath, FastPaths};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use planner::plan::{Apply, ApplyKind};
use types::{Datum, spilled};

/// A memo that has grown to this size starts again.
const BYTES_MAX: usize = 1 << 20;
const ENTRY_BYTES: usize = 80;

/// Values are compared by their encodings, because equal values such as 1.0 and 1.00 can give different results.
#[derive(Default)]
pub struct Memo {
    results: HashMap<Vec<u8>, Datum, FixedState>,
    bytes: usize,
    /// The values that were looked up last.
    key: Vec<u8>,
}

impl Memo {
    /// `None` unless the subquery's value depends on nothing but its bindings.
    pub fn of(apply: &Apply, fast_paths: &FastPaths) -> Option<Memo> {
        let is_function = !apply.bindings.is_empty()
            && fast_paths.allow(FastPath::SubqueryMemo, apply.outer.rows as usize)
            && matches!(apply.kind, ApplyKind::Scalar | ApplyKind::Exists | ApplyKind::Array)
            && apply.inner.is_repeatable()
            && !apply.inner.calls_routine();
        is_function.then(Memo::default)
    }

    pub fn get<'v>(&mut self, values: impl Iterator<Item = &'v Datum>) -> Option<Datum> {
        self.key.clear();
        values.for_each(|value| spilled::put_row(&mut self.key, std::iter::once(value)));
        self.results.get(&self.key).cloned()
    }

    /// Records the result for the values of the last [`Memo::get`].
    pub fn insert(&mut self, result: &Datum) {
        let bytes = ENTRY_BYTES + self.key.len() + result.heap_bytes();
        if self.bytes + bytes > BYTES_MAX {
            (self.results, self.bytes) = (HashMap::default(), 0);
        }
        self.bytes += bytes;
        self.results.insert(self.key.clone(), result.clone());
    }
}
