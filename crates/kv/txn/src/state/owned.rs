//! Spans that are private to a transaction until it commits.
//!
//! These are the storage of a table that it creates, truncates or rewrites, and the entries of an index that it builds.
//! Their ids are new, and other transactions learn them only from the committed catalog. So such a span contains
//! exactly what the transaction has buffered. Intents of a failed earlier writer are handled by the prewrites as usual.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use keyspace::{Key, Span};

use crate::lazy::Lazy;

/// The bookkeeping rows that let cleanup find what a failed commit wrote ahead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AheadRows {
    /// Committed before the first row is written ahead.
    pub note: (Key, Bytes),
    /// Inserted by the transaction's commit. Cleanup inserts the same key before it clears the span, so only one of
    /// them succeeds.
    pub claim: Key,
    /// The key that the transaction writes if it drops the span again.
    pub dropped: Key,
}

/// Disjoint spans.
#[derive(Debug, Default)]
pub(crate) struct Owned {
    /// By start key: the end key, and the bookkeeping rows if the span can be written ahead.
    spans: Lazy<BTreeMap<Key, (Key, Option<AheadRows>)>>,
    /// The start keys of the spans that are written even if the transaction drops them.
    pub kept: Lazy<BTreeSet<Key>>,
}

impl Owned {
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    pub fn add(&mut self, span: Span, rows: Option<AheadRows>) {
        if !self.contains_span(&span) {
            self.spans.insert(span.start, (span.end, rows));
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        let mut before = self.spans.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        before.next_back().is_some_and(|(_, (end, _))| *key < **end)
    }

    pub fn contains_span(&self, span: &Span) -> bool {
        self.spans.range::<Key, _>(..=&span.start).next_back().is_some_and(|(_, (end, _))| span.end <= *end)
    }

    /// The spans that can be written ahead of the commit, in key order.
    pub fn ahead(&self) -> impl Iterator<Item = (Span, &AheadRows)> {
        self.spans.iter().filter_map(|(start, (end, rows))| {
            let span = Span::new(start.clone(), end.clone());
            rows.as_ref().map(|rows| (span, rows))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> Key {
        Key::from(text)
    }

    fn span(start: &str, end: &str) -> Span {
        Span::new(key(start), key(end))
    }

    #[test]
    fn a_span_holds_its_start_and_not_its_end() {
        let mut owned = Owned::default();
        assert!(!owned.contains(&key("b")));
        owned.add(span("b", "d"), None);
        owned.add(span("f", "g"), None);
        owned.add(span("bx", "c"), None); // within another one: nothing new
        let all = ["a", "b", "c", "cz", "d", "e", "f", "g"];
        let held: Vec<_> = all.into_iter().filter(|text| owned.contains(&key(text))).collect();
        assert_eq!(held, ["b", "c", "cz", "f"]);
        assert!(owned.contains_span(&span("b", "d")));
        assert!(owned.contains_span(&span("c", "cz")));
        assert!(!owned.contains_span(&span("c", "e")));
        assert!(!owned.contains_span(&span("a", "c")));
    }
}
