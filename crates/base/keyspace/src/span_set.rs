//! A set of keys that consists of spans.

use std::fmt;
use std::sync::Arc;

use crate::{Key, Span, compare_keys};

/// Spans in ascending order, of which none is empty and no two touch. Equal sets of keys are therefore equal. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct SpanSet(Arc<[Span]>);

static NO_KEY: Key = Key::MIN;

impl SpanSet {
    pub fn as_slice(&self) -> &[Span] {
        &self.0
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Span> {
        self.0.iter()
    }

    /// The number of spans.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The lowest key, or [`Key::MIN`] if there is none.
    pub fn start(&self) -> &Key {
        self.0.first().map_or(&NO_KEY, |span| &span.start)
    }

    /// The end of the last span, or [`Key::MIN`] if there is none.
    pub fn end(&self) -> &Key {
        self.0.last().map_or(&NO_KEY, |span| &span.end)
    }

    /// The smallest span that contains the set, together with the keys between its spans.
    pub fn hull(&self) -> Span {
        Span::new(self.start().clone(), self.end().clone())
    }

    /// The spans that have keys at or above `key`.
    pub fn spans_from(&self, key: &[u8]) -> &[Span] {
        &self.0[self.0.partition_point(|span| compare_keys(&span.end, key).is_le())..]
    }

    pub fn span_at(&self, key: &[u8]) -> Option<&Span> {
        self.spans_from(key).first().filter(|span| compare_keys(&span.start, key).is_le())
    }

    /// The span that holds the keys just below `end`.
    pub fn span_before(&self, end: &Key) -> Option<&Span> {
        self.0.get(self.0.partition_point(|span| span.end < *end)).filter(|span| span.start < *end)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.span_at(key).is_some()
    }

    /// Like [`SpanSet::contains`]. Two [`Key`]s compare faster than their bytes.
    #[inline]
    pub fn contains_key(&self, key: &Key) -> bool {
        let span = match &*self.0 {
            [only] => Some(only),
            spans => spans.get(spans.partition_point(|span| span.end <= *key)),
        };
        span.is_some_and(|span| span.start <= *key && *key < span.end)
    }

    /// True if one span contains all of `other`. An empty `other` may be at its end.
    pub fn contains_span(&self, other: &Span) -> bool {
        self.0.get(self.0.partition_point(|span| span.end < other.end)).is_some_and(|span| span.contains_span(other))
    }

    pub fn contains_set(&self, other: &SpanSet) -> bool {
        other.iter().all(|span| self.contains_span(span))
    }

    pub fn overlaps(&self, other: &Span) -> bool {
        self.spans_from(&other.start).first().is_some_and(|span| span.overlaps(other))
    }

    pub fn overlaps_set(&self, other: &SpanSet) -> bool {
        other.iter().any(|span| self.overlaps(span))
    }

    /// The parts of the set that are within `bounds`, in ascending order.
    pub fn within<'a>(&'a self, bounds: &'a Span) -> impl Iterator<Item = Span> + 'a {
        self.spans_from(&bounds.start).iter().map(|span| span.intersection(bounds)).take_while(|part| !part.is_empty())
    }

    pub fn union(&self, other: &SpanSet) -> SpanSet {
        self.iter().chain(other).cloned().collect()
    }

    pub fn intersection(&self, other: &SpanSet) -> SpanSet {
        other.iter().flat_map(|span| self.within(span)).collect()
    }

    pub fn difference(&self, other: &SpanSet) -> SpanSet {
        let mut kept = Vec::with_capacity(self.len());
        for span in self {
            let mut start = span.start.clone();
            for removed in other.within(span) {
                kept.push(Span::new(std::mem::replace(&mut start, removed.end), removed.start));
            }
            kept.push(Span::new(start, span.end.clone()));
        }
        kept.into_iter().collect()
    }

    /// The span with which every encoding of the set begins, and the list that follows it. A set of at most one span is encoded
    /// as that span.
    pub fn encoded_parts(&self) -> (Span, Option<&[Span]>) {
        match self.as_slice() {
            [] | [_] => (self.hull(), None),
            several => (Span::new(Key::MAX, Key::MIN), Some(several)),
        }
    }

    /// True if a list follows this span in an encoding.
    pub fn is_list_marker(span: &Span) -> bool {
        span.start == Key::MAX && span.end == Key::MIN
    }

    /// The set for a decoded list, unless [`SpanSet::encoded_parts`] cannot have returned that list.
    pub fn from_encoded_list(spans: Vec<Span>) -> Option<SpanSet> {
        let is_valid =
            spans.len() > 1 && !spans.iter().any(Span::is_empty) && spans.is_sorted_by(|a, b| a.end < b.start);
        is_valid.then(|| SpanSet(spans.into()))
    }
}

/// Accepts any spans, in any order.
impl FromIterator<Span> for SpanSet {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> SpanSet {
        let mut spans: Vec<Span> = spans.into_iter().filter(|span| !span.is_empty()).collect();
        spans.sort_unstable();
        spans.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches && next.end > kept.end {
                kept.end = std::mem::take(&mut next.end);
            }
            touches
        });
        SpanSet(spans.into())
    }
}

impl From<Span> for SpanSet {
    fn from(span: Span) -> SpanSet {
        std::iter::once(span).collect()
    }
}

impl<'a> IntoIterator for &'a SpanSet {
    type Item = &'a Span;
    type IntoIter = std::slice::Iter<'a, Span>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl fmt::Display for SpanSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((first, others)) = self.0.split_first() else { return f.write_str("no keys") };
        write!(f, "{first}")?;
        others.iter().try_for_each(|span| write!(f, " {span}"))
    }
}

impl fmt::Debug for SpanSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u8 = 6;

    fn key(number: u8) -> Key {
        Key::from(&[number][..])
    }

    /// Each bit stands for the span between two neighbouring keys.
    fn set(bits: u8) -> SpanSet {
        (0..KEYS).rev().filter(|bit| (bits >> bit) & 1 == 1).map(|bit| Span::new(key(bit), key(bit + 1))).collect()
    }

    #[test]
    fn sets_of_spans_behave_like_sets_of_bits() {
        for (a, b) in (0..1 << KEYS).flat_map(|a| (0..1 << KEYS).map(move |b| (a, b))) {
            let (left, right) = (set(a), set(b));
            assert_eq!(left.union(&right), set(a | b));
            assert_eq!(left.intersection(&right), set(a & b));
            assert_eq!(left.difference(&right), set(a & !b));
            assert_eq!(left.contains_set(&right), a & b == b);
            assert_eq!(left.overlaps_set(&right), a & b != 0);
            assert!((0..=KEYS).all(|bit| left.contains_key(&key(bit)) == ((a >> bit) & 1 == 1)));
        }
    }

    #[test]
    fn spans_that_touch_are_joined_and_found_by_their_keys() {
        let set = set(0b11_0110);
        let (low, high) = (Span::new(key(1), key(3)), Span::new(key(4), key(6)));
        assert_eq!(set.as_slice(), [low.clone(), high.clone()]);
        let (low, high) = (Some(&low), Some(&high));
        let at: Vec<_> = (0..=KEYS).map(|number| set.span_at(&key(number))).collect();
        assert_eq!(at, [None, low, low, None, high, high, None]);
        let before: Vec<_> = (0..=KEYS).map(|number| set.span_before(&key(number))).collect();
        assert_eq!(before, [None, None, low, low, None, high, high]);
    }
}
