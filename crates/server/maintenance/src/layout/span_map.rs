//! A map from disjoint spans to values.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use keyspace::{Key, Span};

/// The entries by the ends of their spans.
#[derive(Clone)]
pub struct SpanMap<T>(BTreeMap<Key, (Span, T)>);

impl<T> Default for SpanMap<T> {
    fn default() -> SpanMap<T> {
        SpanMap(BTreeMap::new())
    }
}

impl<T> SpanMap<T> {
    pub fn insert(&mut self, span: Span, value: T) {
        debug_assert!(self.overlapping(&span).next().is_none(), "the spans are disjoint");
        self.0.insert(span.end.clone(), (span, value));
    }

    /// Removes a span that was inserted.
    pub fn remove(&mut self, span: &Span) {
        self.0.remove(&span.end);
    }

    /// All entries, in key order.
    pub fn iter(&self) -> impl Iterator<Item = &(Span, T)> {
        self.0.values()
    }

    pub fn at(&self, key: &Key) -> Option<&(Span, T)> {
        self.ending_after(key).next().filter(|(span, _)| span.contains(key))
    }

    pub fn overlapping(&self, span: &Span) -> impl Iterator<Item = &(Span, T)> {
        self.ending_after(&span.start).take_while(|(own, _)| own.start < span.end)
    }

    fn ending_after(&self, key: &Key) -> impl Iterator<Item = &(Span, T)> {
        self.0.range::<Key, _>((Excluded(key), Unbounded)).map(|(_, entry)| entry)
    }
}
