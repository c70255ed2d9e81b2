//! The read set of a SERIALIZABLE transaction.
//!
//! When the transaction's timestamp advances, every span is refreshed: no other transaction may have committed into it
//! in between. Beyond [`SPANS_MAX`] spans, adjacent ones are merged, and a long key stands for all that share its
//! prefix. That can fail a refresh needlessly, but never hides a conflict.
//!
//! The reads of the running statement are kept separate, because a restart discards them.

use keyspace::{Key, Span, TRACKED_KEY_BYTES_MAX};

/// The most spans that are kept exactly.
pub(crate) const SPANS_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Read {
    Point(Key),
    Range(Span),
}

impl Read {
    fn start(&self) -> &Key {
        match self {
            Read::Point(key) => key,
            Read::Range(span) => &span.start,
        }
    }

    fn into_span(self) -> Span {
        match self {
            Read::Point(key) => Span::point(key),
            Read::Range(span) => span,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ReadSet {
    /// In the order they were made; those before `statement` belong to earlier statements.
    reads: Vec<Read>,
    statement: usize,
    /// The length at which the list is next condensed.
    condense_at: usize,
    /// Reads in these spans are not recorded for now.
    untracked: Vec<Span>,
    /// Receives the reads instead, while it is undecided whether they must stay valid until the commit.
    provisional: Option<Box<ReadSet>>,
}

impl ReadSet {
    pub fn is_empty(&self) -> bool {
        self.reads.is_empty() && self.provisional.as_ref().is_none_or(|reads| reads.is_empty())
    }

    pub fn is_provisional(&self) -> bool {
        self.provisional.is_some()
    }

    pub fn begin_provisional(&mut self) {
        assert!(!self.is_provisional(), "provisional reads do not nest");
        self.provisional = Some(Box::default());
    }

    /// Removes the provisional reads from the set.
    pub fn take_provisional(&mut self) -> Vec<Span> {
        self.provisional.take().map(|reads| reads.spans()).unwrap_or_default()
    }

    /// Makes the provisional reads, and those that follow, ordinary ones.
    pub fn keep_provisional(&mut self) {
        let Some(provisional) = self.provisional.take() else { return };
        if provisional.statement > 0 {
            self.statement = self.reads.len() + provisional.statement;
        }
        self.reads.extend(provisional.reads);
        self.bound();
    }

    /// Returns the argument for [`ReadSet::end_untracked`].
    pub fn begin_untracked(&mut self, spans: &[Span]) -> usize {
        let depth = self.untracked.len();
        self.untracked.extend_from_slice(spans);
        depth
    }

    pub fn end_untracked(&mut self, depth: usize) {
        self.untracked.truncate(depth);
    }

    pub fn is_untracked(&self, span: &Span) -> bool {
        self.untracked.iter().any(|untracked| untracked.contains_span(span))
    }

    pub fn add_key(&mut self, key: &Key) {
        if key.len() > TRACKED_KEY_BYTES_MAX {
            return self.add_span(Span::point(key.clone()));
        }
        if self.untracked.iter().any(|untracked| untracked.contains(key)) {
            return;
        }
        if let Some(provisional) = &mut self.provisional {
            return provisional.add_key(key);
        }
        self.reads.push(Read::Point(key.clone()));
        self.bound();
    }

    pub fn add_keys(&mut self, keys: &[Key]) {
        self.reads.reserve(keys.len().min(SPANS_MAX));
        keys.iter().for_each(|key| self.add_key(key));
    }

    pub fn add_span(&mut self, span: Span) {
        if span.is_empty() || self.is_untracked(&span) {
            return;
        }
        if let Some(provisional) = &mut self.provisional {
            return provisional.add_span(span);
        }
        let span = span.with_short_bounds();
        // The pages of one scan become one span.
        if self.reads.len() > self.statement
            && let Some(Read::Range(last)) = self.reads.last_mut()
        {
            if last.end == span.start {
                last.end = span.end;
                return;
            }
            if span.end == last.start {
                last.start = span.start;
                return;
            }
        }
        self.reads.push(Read::Range(span));
        self.bound();
    }

    /// Makes the reads so far permanent.
    pub fn begin_statement(&mut self) {
        if let Some(provisional) = &mut self.provisional {
            provisional.begin_statement();
        }
        self.statement = self.reads.len();
    }

    /// Discards the reads of the running statement.
    pub fn restart_statement(&mut self) {
        if let Some(provisional) = &mut self.provisional {
            provisional.restart_statement();
        }
        self.reads.truncate(self.statement);
    }

    /// All reads as ordered, disjoint spans.
    pub fn spans(&self) -> Vec<Span> {
        let mut reads = self.reads.clone();
        reads.extend(self.provisional.iter().flat_map(|provisional| provisional.reads.iter().cloned()));
        reads.sort_by(|a, b| a.start().cmp(b.start()));
        coalesce(reads.into_iter().map(Read::into_span))
    }

    /// Keeps the running statement's reads and the earlier ones each below [`SPANS_MAX`].
    fn bound(&mut self) {
        if self.reads.len() < self.condense_at.max(2 * SPANS_MAX) {
            return;
        }
        let running = self.reads.drain(self.statement..).collect();
        let earlier = std::mem::take(&mut self.reads);
        self.reads = condense(earlier);
        self.statement = self.reads.len();
        self.reads.extend(condense(running));
        self.condense_at = self.reads.len() + SPANS_MAX;
    }
}

fn condense(mut reads: Vec<Read>) -> Vec<Read> {
    reads.sort_by(|a, b| a.start().cmp(b.start()));
    reads.dedup();
    if reads.len() <= SPANS_MAX {
        return reads;
    }
    let mut spans = coalesce(reads.into_iter().map(Read::into_span));
    while spans.len() > SPANS_MAX {
        spans = merge_closest(spans, SPANS_MAX / 2);
    }
    spans.into_iter().map(Read::Range).collect()
}

/// Joins ordered spans that touch or overlap.
fn coalesce(ordered: impl Iterator<Item = Span>) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for span in ordered {
        match spans.last_mut() {
            Some(last) if span.start <= last.end => {
                if span.end > last.end {
                    last.end = span.end;
                }
            }
            _ => spans.push(span),
        }
    }
    spans
}

/// Reduces the spans to `keep` by merging the adjacent pairs with the longest common key prefix. Spans of one index are
/// thus merged before spans of different indexes or tables.
fn merge_closest(spans: Vec<Span>, keep: usize) -> Vec<Span> {
    let in_common = |pair: &[Span]| pair[0].end.iter().zip(pair[1].start.iter()).take_while(|(a, b)| a == b).count();
    let mut gaps: Vec<(usize, usize)> = spans.windows(2).enumerate().map(|(at, pair)| (in_common(pair), at)).collect();
    gaps.sort_by(|a, b| b.cmp(a));
    let mut close = vec![false; spans.len()];
    for (_, at) in gaps.into_iter().take(spans.len().saturating_sub(keep)) {
        close[at + 1] = true;
    }
    let mut merged: Vec<Span> = Vec::with_capacity(keep);
    for (at, span) in spans.into_iter().enumerate() {
        match merged.last_mut() {
            Some(last) if close[at] => last.end = span.end,
            _ => merged.push(span),
        }
    }
    merged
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
    fn pages_become_one_span_in_both_directions() {
        let mut reads = ReadSet::default();
        reads.add_span(span("a", "c"));
        reads.add_span(span("c", "f"));
        reads.add_span(span("x", "z"));
        reads.add_span(span("t", "x"));
        assert_eq!(reads.reads.len(), 2);
        assert_eq!(reads.spans(), [span("a", "f"), span("t", "z")]);
    }

    #[test]
    fn a_statement_that_runs_again_forgets_only_its_own() {
        let mut reads = ReadSet::default();
        reads.add_key(&key("k"));
        reads.add_span(span("a", "b"));
        reads.begin_statement();
        reads.add_span(span("b", "c"));
        reads.add_key(&key("m"));
        reads.restart_statement();
        assert_eq!(reads.spans(), [span("a", "b"), Span::point(key("k"))]);
    }

    #[test]
    fn long_keys_are_covered_by_short_bounds() {
        let (mut reads, long) = (ReadSet::default(), |byte: u8| Key::from(vec![byte; 2 * TRACKED_KEY_BYTES_MAX]));
        reads.add_key(&long(1));
        reads.add_span(Span::new(long(3), long(5)));
        let spans = reads.spans();
        assert!(spans[0].contains(&long(1)) && spans[1].contains_span(&Span::new(long(3), long(5))));
        assert!(spans.iter().all(|span| span.start.len().max(span.end.len()) <= TRACKED_KEY_BYTES_MAX));
    }

    #[test]
    fn the_set_is_bounded_and_still_covers_everything() {
        let mut reads = ReadSet::default();
        let name = |n: u32| Key::from(format!("{:02}/{:06}", n % 7, n).into_bytes());
        for n in 0..50_000 {
            reads.add_key(&name(n));
            assert!(reads.reads.len() <= 4 * SPANS_MAX);
        }
        let spans = reads.spans();
        let covers = |key: Key| spans[spans.partition_point(|span| span.end <= key)].contains(&key);
        assert!((0..50_000).all(|n| covers(name(n))));
        assert!(spans.windows(2).all(|pair| pair[0].end < pair[1].start));
        // Nothing was merged across the seven prefixes.
        assert!(spans.iter().all(|span| span.start[..2] == span.end[..2]));
    }
}
