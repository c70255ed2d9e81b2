//! Spans without a live row, which a leader remembers so that scans can jump over them (protocol.md, rule 39).
//!
//! A job queue deletes rows at its head, and their versions stay until garbage collection. Without this cache every
//! dequeue would step over all of them.
//!
//! Scans add the runs of deleted keys that they find. A write removes its keys before it is proposed. A scan's snapshot
//! may lack writes that were in flight when it began, or began later, so their keys are removed from what it adds.
//! The cache holds for one term and one span of the range: only then do all writes pass through this replica.
//!
//! Range tombstones would survive a leader change, but every reader would have to know them. A short retention would
//! need tuning, and one long transaction would undo it.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use keyspace::{Block, Key, Span, Timestamp};
use mvcc::{DeletedRun, Direction};

use crate::replica::leadership::Ticket;

/// The most spans that are cached for one range. Those with the fewest keys are evicted first.
const SEGMENTS_MAX: usize = 4096;

/// A reader can use a segment only if it is newer than all of its deletions. So adjacent segments merge only if their
/// deletions differ in age by at most this factor. That keeps a logarithmic number of segments, and makes an old reader
/// step over a number of keys proportional to its own age.
const AGE_RATIO_MAX: u64 = 8;

#[derive(Debug, Default)]
pub struct EmptySpans {
    state: Mutex<State>,
    is_disabled: bool,
}

#[derive(Debug, Default)]
struct State {
    /// The term and the span epoch for which `segments` hold.
    valid_for: (u64, u64),
    /// Disjoint, in key order. Scans share the list; a change copies it if one is running.
    segments: Arc<Vec<Segment>>,
    next_id: u64,
    /// The keys of writes that are not applied yet.
    writes: BTreeMap<u64, Keys>,
    /// For each running scan, the keys of the writes that its snapshot may lack.
    scans: BTreeMap<u64, Vec<Keys>>,
}

#[derive(Clone, Debug)]
enum Keys {
    Listed(Arc<[Key]>),
    Run(Block),
}

impl Keys {
    fn remove_from(&self, segments: &mut Arc<Vec<Segment>>) {
        match self {
            _ if segments.is_empty() => {}
            Keys::Listed(keys) => keys.iter().for_each(|key| remove_key(segments, key)),
            Keys::Run(rows) => rows.keys().for_each(|key| remove_key(segments, &key)),
        }
    }
}

#[derive(Clone, Debug)]
struct Segment {
    run: DeletedRun,
    /// The lowest `since` of the runs that were merged into this one.
    oldest: Timestamp,
}

/// A write that is in flight. It must be kept until the write is applied or has failed.
#[derive(Debug)]
pub struct PendingWrite {
    cache: Arc<EmptySpans>,
    id: u64,
}

/// The cache as one request sees it. The default knows no spans and records none.
#[derive(Default)]
pub struct View<'c> {
    registration: Option<Registration<'c>>,
}

struct Registration<'c> {
    cache: &'c EmptySpans,
    id: u64,
    valid_for: (u64, u64),
    segments: Arc<Vec<Segment>>,
}

impl EmptySpans {
    pub fn new(is_enabled: bool) -> EmptySpans {
        EmptySpans { state: Mutex::default(), is_disabled: !is_enabled }
    }

    /// Rows are about to be written at `keys`.
    pub fn begin_write(self: &Arc<Self>, keys: Arc<[Key]>) -> PendingWrite {
        self.begin(Keys::Listed(keys))
    }

    /// Like [`EmptySpans::begin_write`] for the keys of a sorted run.
    pub fn begin_run(self: &Arc<Self>, rows: Block) -> PendingWrite {
        self.begin(Keys::Run(rows))
    }

    fn begin(self: &Arc<Self>, keys: Keys) -> PendingWrite {
        let state = &mut *self.state.lock();
        if !env::sabotage("write_into_empty_spans") {
            keys.remove_from(&mut state.segments);
        }
        state.scans.values_mut().for_each(|missed| missed.push(keys.clone()));
        let id = state.next_id();
        state.writes.insert(id, keys);
        PendingWrite { cache: self.clone(), id }
    }

    /// A reader takes its view after it has waited for writers and before it takes its snapshot.
    pub fn view(&self, ticket: &Ticket) -> View<'_> {
        self.view_for((ticket.term, ticket.epoch.span))
    }

    fn view_for(&self, valid_for: (u64, u64)) -> View<'_> {
        let state = &mut *self.state.lock();
        if self.is_disabled || valid_for < state.valid_for {
            return View::default();
        }
        if valid_for > state.valid_for {
            (state.valid_for, state.segments) = (valid_for, Arc::default());
        }
        let id = state.next_id();
        state.scans.insert(id, state.writes.values().cloned().collect());
        View { registration: Some(Registration { cache: self, id, valid_for, segments: state.segments.clone() }) }
    }

    /// Frees the memory.
    pub fn clear(&self) {
        self.state.lock().segments = Arc::default();
    }
}

impl State {
    fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}

impl View<'_> {
    /// The parts of `span` that may hold a row at or above `at`, in scan order.
    pub fn occupied_parts(&self, span: &Span, at: Timestamp, direction: Direction) -> impl Iterator<Item = Span> {
        uncovered(self.segments(), span, at, direction)
    }

    /// The other parts of `span`.
    pub fn empty_parts(&self, span: &Span, at: Timestamp) -> Vec<Span> {
        let runs = self.segments().iter().map(|segment| &segment.run);
        runs.filter(|run| run.since <= at && run.span.overlaps(span)).map(|run| run.span.intersection(span)).collect()
    }

    pub fn check_invariants(&self) {
        let segments = self.segments();
        assert!(segments.len() <= SEGMENTS_MAX, "the segments are bounded");
        assert!(segments.iter().all(|segment| segment.oldest <= segment.run.since), "`oldest` is the lowest `since`");
        assert!(
            segments.is_sorted_by(|a, b| a.run.span.end <= b.run.span.start),
            "the segments are disjoint and in order"
        );
    }

    fn segments(&self) -> &[Segment] {
        self.registration.as_ref().map_or(&[][..], |view| &view.segments[..])
    }

    /// Adds disjoint runs that were found in a snapshot taken after this view.
    pub fn record(&self, mut runs: Vec<DeletedRun>) {
        let Some(view) = self.registration.as_ref().filter(|_| !runs.is_empty()) else { return };
        let state = &mut *view.cache.state.lock();
        if state.valid_for != view.valid_for {
            return;
        }
        retain_admitted(&state.segments, &mut runs);
        if runs.is_empty() {
            return;
        }
        let segments = Arc::make_mut(&mut state.segments);
        insert(segments, &runs);
        merge_neighbours(segments);
        evict(segments);
        for keys in state.scans[&view.id].iter().filter(|_| !env::sabotage("cache_overtaken_empty_spans")) {
            keys.remove_from(&mut state.segments);
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.cache.state.lock().scans.remove(&self.id);
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.cache.state.lock().writes.remove(&self.id);
    }
}

/// The parts of `span` outside the segments that are empty at `at`.
fn uncovered(segments: &[Segment], span: &Span, at: Timestamp, direction: Direction) -> impl Iterator<Item = Span> {
    let segments = &segments[segments.partition_point(|segment| segment.run.span.end <= span.start)..];
    let overlapping = &segments[..segments.partition_point(|segment| segment.run.span.start < span.end)];
    let mut empty = overlapping.iter().filter(move |segment| segment.run.since <= at).map(|segment| &segment.run.span);
    let (is_forward, mut left) = (direction == Direction::Forward, Some(span.clone()));
    let parts = std::iter::from_fn(move || {
        let whole = left.take()?;
        let Some(next) = (if is_forward { empty.next() } else { empty.next_back() }) else { return Some(whole) };
        let (low, high) = (Span::new(whole.start, next.start.clone()), Span::new(next.end.clone(), whole.end));
        let (part, rest) = if is_forward { (low, high) } else { (high, low) };
        left = Some(rest);
        Some(part)
    });
    parts.filter(|part| !part.is_empty())
}

/// A full list takes only the runs that extend a segment or are longer than one. The others would be evicted at once.
fn retain_admitted(segments: &[Segment], runs: &mut Vec<DeletedRun>) {
    if segments.len() < SEGMENTS_MAX {
        return;
    }
    let fewest = segments.iter().map(|segment| segment.run.keys).min().unwrap_or(0);
    runs.retain(|run| {
        let next = segments.get(segments.partition_point(|segment| segment.run.span.end < run.span.start));
        run.keys > fewest || next.is_some_and(|next| next.run.span.start <= run.span.end)
    });
}

/// Adds the parts of `runs` that no segment covers.
fn insert(segments: &mut Vec<Segment>, runs: &[DeletedRun]) {
    let mut added = Vec::with_capacity(runs.len());
    for run in runs {
        for span in uncovered(segments, &run.span, Timestamp::MAX, Direction::Forward) {
            let part = DeletedRun { deleted: run.deleted.intersection(&span), span, ..*run };
            added.push(Segment { run: part, oldest: run.since });
        }
    }
    segments.append(&mut added);
    segments.sort_by(|a, b| a.run.span.start.cmp(&b.run.span.start));
}

fn merge_neighbours(segments: &mut Vec<Segment>) {
    let newest = segments.iter().map(|segment| segment.run.since).max().unwrap_or_default();
    let age = |at: Timestamp| (newest.0 - at.0).saturating_add(1);
    segments.dedup_by(|right, left| {
        let since = left.run.since.max(right.run.since);
        let with_keys = [&*left, &*right].into_iter().filter(|segment| segment.run.keys > 0);
        let oldest = with_keys.map(|segment| segment.oldest).min().unwrap_or(since);
        if left.run.span.end != right.run.span.start || age(oldest) > age(since).saturating_mul(AGE_RATIO_MAX) {
            return false;
        }
        left.run.span.end = right.run.span.end.clone();
        left.run.deleted.end = right.run.deleted.end.clone();
        left.run.keys = left.run.keys.saturating_add(right.run.keys);
        (left.run.since, left.oldest) = (since, oldest);
        true
    });
}

/// Splits the segment that contains `key`. A side without deleted keys is dropped, so that rows appended beside a
/// run leave no fragments. So is a side that would have a long key as its bound.
fn remove_key(segments: &mut Arc<Vec<Segment>>, key: &Key) {
    let position = segments.partition_point(|segment| segment.run.span.end <= *key);
    let Some(Segment { run, oldest }) = segments.get(position).filter(|next| next.run.span.contains(key)).cloned()
    else {
        return;
    };
    let sides = [Span::new(run.span.start.clone(), key.clone()), Span::new(key.successor(), run.span.end.clone())];
    let keys = if run.deleted.contains(key) { run.keys.div_ceil(2) } else { run.keys };
    let side = |span: Span| {
        let run = DeletedRun { deleted: run.deleted.intersection(&span), span, since: run.since, keys };
        (!run.deleted.is_empty() && run.has_short_bounds()).then_some(Segment { run, oldest })
    };
    let segments = Arc::make_mut(segments);
    segments.splice(position..=position, sides.into_iter().filter_map(side));
    evict(segments);
}

fn evict(segments: &mut Vec<Segment>) {
    let Some(last) = segments.len().checked_sub(SEGMENTS_MAX + 1) else { return };
    let mut sizes: Vec<(u64, usize)> = segments.iter().map(|segment| segment.run.keys).zip(1..).collect();
    let (largest_evicted, mut number) = (*sizes.select_nth_unstable(last).1, 0);
    segments.retain(|segment| {
        number += 1;
        (segment.run.keys, number) > largest_evicted
    });
}

#[cfg(test)]
mod tests;
