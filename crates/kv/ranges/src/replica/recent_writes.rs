//! The last versions that a leader has applied, which let it refresh a short transaction's reads without scanning the engine
//! (protocol.md, rule 14).
//!
//! The list has every version of the range above its *horizon*, except in its *gaps*. A new leader's horizon is its low-water
//! mark, since a version above that timestamp is applied after it was fetched. Evicted versions, long keys and sorted runs widen
//! the gap of their index, so a busy table leaves the list useful for the other tables of the range.
//!
//! While a change stream follows the range, the list also keeps the versions that the stream has not read yet (rule 41).

use std::collections::VecDeque;

use env::sync::RwLock;
use keyspace::{Block, Key, Span, TRACKED_KEY_BYTES_MAX, Timestamp, compare_keys, index_prefix};
use mvcc::VersionHead;
use smallvec::SmallVec;

/// A refresh compares each of its spans with up to this many keys.
const CAPACITY: usize = 1024;

/// Beyond this many entries a commit seeks its keys in the engine instead.
const VISITED_MAX: usize = 256;

/// Beyond this many gaps, the oldest is dropped and raises the horizon.
const GAPS_MAX: usize = 16;

/// A stream that is more versions behind than this has to scan the range.
const FOLLOWED_CAPACITY: usize = 1 << 16;

/// A stream that has been silent for this long is forgotten.
const STREAM_EXPIRY_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub struct RecentWrites(RwLock<State>);

#[derive(Debug, Default)]
struct State {
    /// In the order in which they were applied.
    writes: VecDeque<Write>,
    /// The highest timestamp of a version that may be missing anywhere.
    horizon: Timestamp,
    /// False until the horizon covers the versions of earlier leaders.
    is_complete: bool,
    gaps: Vec<Gap>,
    streams: Vec<Stream>,
}

/// The keys from `first` to `last`, whose versions up to `at` may be missing.
#[derive(Debug)]
struct Gap {
    /// The prefix of the index of `first`; empty if it has none.
    index: Key,
    first: Key,
    last: Key,
    at: Timestamp,
}

/// A change stream that follows the range, with the interval that it requested last.
#[derive(Debug)]
struct Stream {
    id: u64,
    after: Timestamp,
    at: Timestamp,
}

impl State {
    /// The versions above `from`. `None` if some are missing in `spans`, or if more than `limit` entries would have to be searched.
    fn above(&self, from: Timestamp, spans: &[Span], limit: usize) -> Option<impl Iterator<Item = &Write> + use<'_>> {
        let is_in_spans = |gap: &Gap| spans.iter().any(|span| span.start <= gap.last && gap.first < span.end);
        if self.gaps.iter().any(|gap| gap.at > from && is_in_spans(gap)) {
            return None;
        }
        self.listed_above(from, limit)
    }

    /// Like [`State::above`], regardless of the gaps.
    fn listed_above(&self, from: Timestamp, limit: usize) -> Option<impl Iterator<Item = &Write> + use<'_>> {
        let beyond_limit = self.writes.len().checked_sub(limit + 1).map(|position| self.writes[position].highest);
        let is_known = self.is_complete && from >= self.horizon.max(beyond_limit.unwrap_or_default());
        let candidates = self.writes.iter().rev().take_while(move |write| write.highest > from);
        is_known.then_some(candidates.filter(move |write| write.head.at > from))
    }

    fn add_gap(&mut self, first: &[u8], last: &[u8], at: Timestamp) {
        let index = Key::from(index_prefix(first).unwrap_or_default());
        if let Some(gap) = self.gaps.iter_mut().find(|gap| gap.index == index) {
            if compare_keys(first, &gap.first).is_lt() {
                gap.first = first.into();
            }
            if compare_keys(last, &gap.last).is_gt() {
                gap.last = last.into();
            }
            gap.at = gap.at.max(at);
            return;
        }
        if self.gaps.len() == GAPS_MAX
            && let Some(oldest) = (0..GAPS_MAX).min_by_key(|gap| self.gaps[*gap].at)
        {
            self.horizon = self.horizon.max(self.gaps.swap_remove(oldest).at);
        }
        self.gaps.push(Gap { index, first: first.into(), last: last.into(), at });
    }

    /// Evicts versions until at most `kept` are left, unless a stream still needs them.
    fn evict(&mut self, kept: usize, now: Timestamp) {
        self.streams.retain(|stream| stream.at.unix_ms() + STREAM_EXPIRY_MS >= now.unix_ms());
        let read_by_all = self.streams.iter().map(|stream| stream.after).min().unwrap_or(Timestamp::MAX);
        while self.writes.len() > kept {
            let is_full = self.writes.len() >= FOLLOWED_CAPACITY;
            let Some(evicted) = self.writes.pop_front_if(|oldest| is_full || oldest.head.at <= read_by_all) else {
                break;
            };
            self.add_gap(&evicted.key, &evicted.key, evicted.head.at);
        }
        if self.writes.len() <= CAPACITY && self.writes.capacity() > 8 * CAPACITY {
            self.writes.shrink_to(CAPACITY);
        }
    }
}

#[derive(Debug)]
struct Write {
    key: SmallVec<[u8; 32]>,
    head: VersionHead,
    /// The highest timestamp of this and all earlier writes.
    highest: Timestamp,
}

impl RecentWrites {
    /// Records a version before its in-flight write or intent is removed.
    pub fn note(&self, key: &[u8], head: VersionHead) {
        let state = &mut *self.0.write();
        if key.len() > TRACKED_KEY_BYTES_MAX {
            state.add_gap(key, key, head.at);
        } else {
            let highest = state.writes.back().map_or(head.at, |last| last.highest.max(head.at));
            state.evict(CAPACITY - 1, head.at);
            state.writes.push_back(Write { key: SmallVec::from_slice(key), head, highest });
        }
    }

    /// Records a sorted run of versions.
    pub fn note_run(&self, rows: &Block, at: Timestamp) {
        let span = rows.span();
        self.0.write().add_gap(&span.start, &span.end, at);
    }

    /// Starts to serve lookups. All versions that were not recorded must be at or below `horizon`.
    pub fn begin(&self, horizon: Timestamp) {
        self.raise_horizon(horizon);
        self.0.write().is_complete = true;
    }

    /// The range has gained versions at or below `horizon` that were not recorded.
    pub fn raise_horizon(&self, horizon: Timestamp) {
        let state = &mut *self.0.write();
        state.horizon = state.horizon.max(horizon);
    }

    /// Frees the memory by evicting everything.
    pub fn collapse(&self) {
        let state = &mut *self.0.write();
        for Write { key, head, .. } in std::mem::take(&mut state.writes) {
            state.add_gap(&key, &key, head.at);
        }
    }

    /// Stops serving lookups, because this replica no longer leads.
    pub fn clear(&self) {
        *self.0.write() = State::default();
    }

    /// A version in `(from, to]` in one of `spans`, if there is one. The outer `None` means that the engine must be asked.
    pub fn changed_in(&self, spans: &[Span], from: Timestamp, to: Timestamp) -> Option<Option<(Key, VersionHead)>> {
        let state = self.0.read();
        let mut between = state.above(from, spans, CAPACITY)?.filter(|write| write.head.at <= to);
        let changed = between.find(|write| spans.iter().any(|span| span.contains(&write.key)));
        Some(changed.map(|write| (Key::from(&write.key[..]), write.head)))
    }

    /// Calls `visit` with each version above `from`. Returns false instead if the engine must be asked.
    pub fn visit_above(&self, from: Timestamp, mut visit: impl FnMut(&[u8], VersionHead)) -> bool {
        let state = self.0.read();
        let has_gap = state.gaps.iter().any(|gap| gap.at > from);
        let Some(writes) = state.listed_above(from, VISITED_MAX).filter(|_| !has_gap) else { return false };
        writes.for_each(|write| visit(&write.key, write.head));
        true
    }

    /// Keeps the versions above `after` for a change stream, in place of those that it needed before.
    pub fn follow(&self, id: u64, after: Timestamp, at: Timestamp) {
        let state = &mut *self.0.write();
        state.streams.retain(|stream| stream.id != id);
        state.streams.push(Stream { id, after, at });
        state.evict(CAPACITY, at);
    }

    /// The first `limit` keys in sorted `spans` that have a version in `(after, at]`, and whether these are all. `None` means
    /// that the engine must be scanned.
    pub fn keys_changed(
        &self,
        spans: &[Span],
        after: Timestamp,
        at: Timestamp,
        limit: usize,
    ) -> Option<(Vec<Key>, bool)> {
        let state = self.0.read();
        let is_wanted = |write: &&Write| {
            let span = spans.get(spans.partition_point(|span| span.end[..] <= write.key[..]));
            write.head.at <= at && span.is_some_and(|it| it.contains(&write.key))
        };
        let candidates = state.above(after, spans, FOLLOWED_CAPACITY)?;
        let mut keys: Vec<&[u8]> = candidates.filter(is_wanted).map(|write| &write.key[..]).collect();
        let is_complete = keys.len() <= limit;
        if !is_complete {
            keys.select_nth_unstable(limit);
            keys.truncate(limit);
        }
        keys.sort_unstable();
        keys.dedup();
        Some((keys.into_iter().map(Key::from).collect(), is_complete))
    }
}

#[cfg(test)]
mod tests {
    use keyspace::TxnId;

    use super::*;

    fn note(recent: &RecentWrites, key: &str, at: u64) {
        let head = VersionHead { at: Timestamp(at), writer: TxnId(at), deleted: false, changes_key: false };
        recent.note(key.as_bytes(), head);
    }

    fn change(recent: &RecentWrites, from: u64, to: u64) -> Option<Option<u64>> {
        let changed = recent.changed_in(&[Span::new("b".into(), "d".into())], Timestamp(from), Timestamp(to))?;
        Some(changed.map(|(_, head)| head.at.0))
    }

    #[test]
    fn it_keeps_what_a_stream_has_not_read() {
        let (recent, spans) = (RecentWrites::default(), [Span::new("b".into(), "e".into())]);
        recent.begin(Timestamp(10));
        recent.follow(1, Timestamp(10), Timestamp(11));
        [("d", 21), ("a", 22), ("c", 23), ("d", 24), ("b", 99)]
            .into_iter()
            .for_each(|(key, at)| note(&recent, key, at));
        (0..2 * CAPACITY).for_each(|_| note(&recent, "x", 50));
        assert_eq!(
            recent.keys_changed(&spans, Timestamp(11), Timestamp(60), 3),
            Some((vec!["c".into(), "d".into()], true))
        );
        assert_eq!(recent.keys_changed(&spans, Timestamp(11), Timestamp(60), 1), Some((vec!["c".into()], false)));
        assert_eq!(change(&recent, 11, 60), None, "a refresh does not search that far back");
        recent.follow(1, Timestamp(100), Timestamp(101));
        assert_eq!(
            (recent.0.read().writes.len(), recent.keys_changed(&spans, Timestamp(11), Timestamp(60), 3)),
            (CAPACITY, None)
        );
        (0..FOLLOWED_CAPACITY + 1).for_each(|_| note(&recent, "x", 200));
        assert_eq!(recent.keys_changed(&spans, Timestamp(100), Timestamp(300), 3), None, "its size is bounded");
    }

    fn run(keys: &[&str]) -> Block {
        Block::of_monotonic_keys(keys.iter().map(|key| Key::from(*key)).collect::<Vec<_>>().iter()).unwrap()
    }

    #[test]
    fn a_run_hides_only_its_own_span() {
        let recent = RecentWrites::default();
        recent.begin(Timestamp(10));
        recent.note_run(&run(&["x", "z"]), Timestamp(30));
        assert_eq!(change(&recent, 20, 40), Some(None));
        assert!(!recent.visit_above(Timestamp(20), |_, _| {}));
        recent.note_run(&run(&["a", "c"]), Timestamp(35));
        assert_eq!((change(&recent, 34, 40), change(&recent, 35, 40)), (None, Some(None)));
    }

    #[test]
    fn the_versions_of_a_long_key_are_left_to_the_engine() {
        let recent = RecentWrites::default();
        recent.begin(Timestamp(10));
        note(&recent, &"c".repeat(TRACKED_KEY_BYTES_MAX + 1), 30);
        assert!(recent.0.read().writes.is_empty());
        assert_eq!((change(&recent, 29, 40), change(&recent, 30, 40)), (None, Some(None)));
    }

    #[test]
    fn evicted_versions_hide_only_their_part_of_an_index() {
        let (recent, key) =
            (RecentWrites::default(), |index: u8, row: char| format!("\x01t\x01{}{row}", char::from(index)));
        let is_known = |index, row, from| {
            let span = Span::point(key(index, row).as_str().into());
            recent.changed_in(&[span], Timestamp(from), Timestamp::MAX).is_some()
        };
        recent.begin(Timestamp(10));
        [('c', 20), ('d', 22), ('b', 21)].into_iter().for_each(|(row, at)| note(&recent, &key(1, row), at));
        (0..2 * CAPACITY).for_each(|_| note(&recent, &key(3, 'a'), 30));
        assert_eq!(['a', 'b', 'c', 'd', 'e'].map(|row| is_known(1, row, 21)), [true, false, false, false, true]);
        assert!(is_known(1, 'd', 22) && is_known(2, 'a', 10));
        (4..3 + GAPS_MAX as u8).for_each(|index| note(&recent, &key(index, 'a'), 40));
        recent.collapse();
        assert_eq!([21, 22].map(|from| is_known(1, 'd', from)), [false, true], "the horizon covers a dropped gap");
    }

    #[test]
    fn it_answers_only_above_its_horizon() {
        let recent = RecentWrites::default();
        note(&recent, "c", 30);
        assert_eq!(change(&recent, 20, 40), None, "earlier leaders are not accounted for");
        recent.begin(Timestamp(10));
        note(&recent, "d", 35);
        note(&recent, "b", 15);
        assert_eq!(
            [(9, 40), (20, 40), (30, 40), (10, 29)].map(|(from, to)| change(&recent, from, to)),
            [None, Some(Some(30)), Some(None), Some(Some(15))]
        );
        (0..CAPACITY - 2).for_each(|_| note(&recent, "x", 50));
        assert_eq!((change(&recent, 29, 60), change(&recent, 30, 60)), (None, Some(None)));
        recent.collapse();
        assert_eq!((change(&recent, 49, 60), change(&recent, 50, 60)), (None, Some(None)));
    }
}
