//! The spans in which a scan has found no row, because the transaction has deleted them all.
//!
//! A span holds for the committed rows of one timestamp, and for the snapshots that see all writes made before it was added.
//! A later write of a row shortens it, and a rollback removes it.

use keyspace::{Key, Span, Timestamp};

use crate::CommandId;

/// Beyond this count the least recently used span is forgotten.
const SPANS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct EmptiedSpans {
    spans: Vec<EmptiedSpan>,
    last_write: CommandId,
    deletions: usize,
}

struct EmptiedSpan {
    span: Span,
    /// The direction of the scan that found it.
    reverse: bool,
    read_at: Timestamp,
    last_write: CommandId,
}

impl EmptiedSpans {
    /// The count of all deletions that were buffered.
    pub fn deletions(&self) -> usize {
        self.deletions
    }

    #[inline]
    pub fn note_write(&mut self, key: &[u8], is_deletion: bool, command: CommandId) {
        self.last_write = self.last_write.max(command);
        self.deletions += usize::from(is_deletion);
        for known in self.spans.iter_mut().filter(|known| !is_deletion && known.span.contains(key)) {
            match known.reverse {
                true => known.span.start = Key::from(key).successor(),
                false => known.span.end = Key::from(key),
            }
        }
    }

    /// A scan at `read_at` that sees the writes below the command `below` has found no row in `span`.
    pub fn add(&mut self, span: Span, reverse: bool, below: CommandId, read_at: Timestamp) {
        if span.is_empty() || below <= self.last_write {
            return;
        }
        self.spans.retain(|known| !span.contains_span(&known.span));
        if self.spans.len() == SPANS_MAX {
            self.spans.remove(0);
        }
        self.spans.push(EmptiedSpan { span, reverse, read_at, last_write: self.last_write });
    }

    /// An empty part of `span` with which a scan begins, and the timestamp up to `at` for which that is known.
    pub fn leading(&self, span: &Span, reverse: bool, below: CommandId, at: Timestamp) -> Option<(Span, Timestamp)> {
        let usable = self.spans.iter().rev().filter(|known| known.last_write < below && known.read_at <= at);
        let leads =
            |part: &Span| !part.is_empty() && if reverse { part.end == span.end } else { part.start == span.start };
        usable.map(|known| (known.span.intersection(span), known.read_at)).find(|(part, _)| leads(part))
    }

    pub fn forget(&mut self, span: &Span) {
        self.spans.retain(|known| !known.span.overlaps(span));
    }

    /// The writes from this command on are rolled back.
    pub fn undo(&mut self, from: CommandId) {
        self.spans.retain(|known| known.last_write < from);
    }
}
