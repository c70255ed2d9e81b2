//! The runs and the map as one ordered sequence of keys, each with the combination of its versions.

use std::ops::ControlFlow;

use bytes::Bytes;
use keyspace::{Key, PackedWrite, SmallMapRange, Span, compare_keys};
use smallvec::SmallVec;

use super::run::RunCursor;
use super::{Buffer, Versions, Write};
use crate::{CommandId, TxnResult};

/// What a transaction has written to one key.
pub(crate) struct Written<'a> {
    pub key: &'a [u8],
    pub write: PackedWrite<'a>,
    /// The same key and value, if they can be shared instead of copied.
    shared: Option<(&'a Key, &'a Write)>,
}

impl Written<'_> {
    pub fn to_key(&self) -> Key {
        self.shared.map_or_else(|| self.key.into(), |(key, _)| key.clone())
    }

    pub fn to_value(&self) -> Option<Bytes> {
        self.shared.map_or_else(|| self.write.value.map(Bytes::copy_from_slice), |(_, write)| write.value.clone())
    }
}

/// A part of the buffer, positioned at a key.
enum Source<'a> {
    Run(RunCursor<'a>),
    Map { key: &'a Key, versions: &'a Versions, rest: SmallMapRange<'a, Key, Versions> },
}

impl Source<'_> {
    #[inline]
    fn key(&self) -> &[u8] {
        match self {
            Source::Run(cursor) => cursor.key(),
            Source::Map { key, .. } => key,
        }
    }

    /// Returns false at the end of the source.
    #[inline]
    fn advance(&mut self, reverse: bool) -> TxnResult<bool> {
        match self {
            Source::Run(cursor) if reverse => cursor.previous(),
            Source::Run(cursor) => Ok(cursor.next()),
            Source::Map { key, versions, rest } => {
                let next = if reverse { rest.next_back() } else { rest.next() };
                Ok(next.map(|next| (*key, *versions) = next).is_some())
            }
        }
    }
}

struct Merge<'a> {
    buffer: &'a Buffer,
    reverse: bool,
    /// Oldest first.
    sources: SmallVec<[Source<'a>; 1]>,
    /// The sources that have a key left. The one whose key is next comes last; among equal keys, the oldest does.
    queue: SmallVec<[usize; 8]>,
}

impl Buffer {
    /// Visits the keys of `span` that were written below the command `below`, in order, until the visitor breaks.
    pub fn visit(
        &self,
        span: &Span,
        reverse: bool,
        below: CommandId,
        visitor: impl FnMut(Written<'_>) -> ControlFlow<()>,
    ) -> TxnResult<()> {
        self.visit_recent(span, reverse, CommandId::default(), below, visitor)
    }

    /// Like [`Buffer::visit`] without the runs whose commands are all below `since`.
    pub(super) fn visit_recent(
        &self,
        span: &Span,
        reverse: bool,
        since: CommandId,
        below: CommandId,
        mut visitor: impl FnMut(Written<'_>) -> ControlFlow<()>,
    ) -> TxnResult<()> {
        if span.is_empty() {
            return Ok(());
        }
        assert!(!self.needs_backlog(span, below), "the backlog is sorted before it is visited");
        if !reverse && self.all_runs().next().is_none() {
            let _done = self.keys.range::<Key, _>(&span.start..&span.end).try_for_each(|(key, versions)| {
                let mut combined = None;
                add_mapped(&mut combined, key, versions, below);
                combined.map_or(ControlFlow::Continue(()), &mut visitor)
            });
            return Ok(());
        }
        let mut merge = Merge::new(self, span, reverse, since)?;
        let is_within = |key: &[u8]| {
            if reverse { compare_keys(key, &span.start).is_ge() } else { compare_keys(key, &span.end).is_lt() }
        };
        while merge.queue.last().is_some_and(|next| is_within(merge.sources[*next].key())) {
            let count = merge.load_next()?;
            if count == 1 && !reverse && merge.visit_block(&span.end, below, &mut visitor).is_break() {
                break;
            }
            if merge.combine(count, below).is_some_and(|written| visitor(written).is_break()) {
                break;
            }
            merge.advance(count)?;
        }
        Ok(())
    }
}

impl<'a> Merge<'a> {
    fn new(buffer: &'a Buffer, span: &Span, reverse: bool, since: CommandId) -> TxnResult<Merge<'a>> {
        let mut merge = Merge { buffer, reverse, sources: SmallVec::new(), queue: SmallVec::new() };
        for run in buffer.all_runs().filter(|run| run.last_command >= since && run.overlaps(span)) {
            let cursor =
                if reverse { RunCursor::backward(run, &span.end) } else { RunCursor::forward(run, &span.start) };
            merge.sources.push(Source::Run(cursor?));
        }
        let mut rest = buffer.keys.range::<Key, _>(&span.start..&span.end);
        if let Some((key, versions)) = if reverse { rest.next_back() } else { rest.next() } {
            merge.sources.push(Source::Map { key, versions, rest });
        }
        (0..merge.sources.len()).for_each(|source| merge.enqueue(source));
        Ok(merge)
    }

    #[inline]
    fn enqueue(&mut self, source: usize) {
        let (sources, reverse) = (&self.sources, self.reverse);
        let comes_later = |other: &usize| {
            let order = compare_keys(sources[*other].key(), sources[source].key());
            (if reverse { order.reverse() } else { order }).then(other.cmp(&source)).is_gt()
        };
        // In a sorted load, the source that has just advanced usually has the next key too.
        if self.queue.last().is_none_or(comes_later) {
            self.queue.push(source);
        } else {
            self.queue.insert(self.queue.partition_point(comes_later), source);
        }
    }

    /// Prepares the sources that have the next key, and returns their count.
    #[inline]
    fn load_next(&mut self) -> TxnResult<usize> {
        let (next, others) = self.queue.split_last().expect("a source has a key left");
        let is_equal = |other: &&usize| compare_keys(self.sources[**other].key(), self.sources[*next].key()).is_eq();
        let count = 1 + others.iter().rev().take_while(is_equal).count();
        for source in self.queue.iter().rev().take(count) {
            if let Source::Run(cursor) = &mut self.sources[*source] {
                cursor.load()?;
            }
        }
        Ok(count)
    }

    /// The fast path for a run that is the only source of the next key. If no other source has a key before the end of
    /// its block, this visits the rest of the block except its last key, without comparisons.
    fn visit_block(
        &mut self,
        end: &[u8],
        below: CommandId,
        visitor: &mut impl FnMut(Written<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let (next, others) = self.queue.split_last().expect("a source has a key left");
        let Source::Run(cursor) = &self.sources[*next] else { return ControlFlow::Continue(()) };
        let ends_before = |bound: &[u8]| compare_keys(cursor.last_key_of_block(), bound).is_lt();
        if others.last().is_none_or(|other| ends_before(self.sources[*other].key()))
            && ends_before(end)
            && let Source::Run(cursor) = &mut self.sources[*next]
        {
            for (key, versions) in cursor.skip_to_last_of_block() {
                let visible = versions.filter(|it| it.command < below && self.buffer.counts(it.command));
                if let Some(write) = visible.map(|version| version.write).reduce(|earlier, later| over(later, earlier))
                {
                    visitor(Written { key, write, shared: None })?;
                }
            }
        }
        ControlFlow::Continue(())
    }

    /// Combines the versions of the next key. `None` if none of them is visible.
    #[inline]
    fn combine(&self, count: usize, below: CommandId) -> Option<Written<'_>> {
        let mut combined = None;
        for source in self.queue.iter().rev().take(count).map(|source| &self.sources[*source]) {
            match source {
                Source::Run(cursor) => {
                    for version in cursor.versions().filter(|it| it.command < below && self.buffer.counts(it.command)) {
                        add(&mut combined, Written { key: cursor.key(), write: version.write, shared: None });
                    }
                }
                Source::Map { key, versions, .. } => add_mapped(&mut combined, key, versions, below),
            }
        }
        combined
    }

    #[inline]
    fn advance(&mut self, count: usize) -> TxnResult<()> {
        // An advanced source is behind those that are still at the key.
        for _ in 0..count {
            let source = self.queue.pop().expect("it was counted");
            if self.sources[source].advance(self.reverse)? {
                self.enqueue(source);
            }
        }
        Ok(())
    }
}

#[inline]
fn add<'a>(combined: &mut Option<Written<'a>>, mut later: Written<'a>) {
    if let Some(earlier) = combined {
        later.write = over(later.write, earlier.write);
    }
    *combined = Some(later);
}

/// Adds the versions of a key in the map that were written below the command `below`.
#[inline]
fn add_mapped<'a>(combined: &mut Option<Written<'a>>, key: &'a Key, versions: &'a Versions, below: CommandId) {
    for write in versions.iter().filter(|it| it.command < below).map(|version| &version.write) {
        add(combined, Written { key, write: write.packed(), shared: Some((key, write)) });
    }
}

/// Combines a write with an earlier one, as [`Write::over`] does.
#[inline]
fn over<'a>(later: PackedWrite<'a>, earlier: PackedWrite<'_>) -> PackedWrite<'a> {
    PackedWrite {
        changes_key: later.changes_key | earlier.changes_key,
        must_be_absent: earlier.must_be_absent,
        ..later
    }
}
